package directory

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptrace"
	neturl "net/url"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"jetway/internal/outbound"
	"jetway/internal/pemfile"
	"jetway/internal/problem"
	"jetway/tenant"
)

const (
	// responseMax is the largest size of a response body, headMax that of its
	// headers.
	responseMax = 64 << 10
	headMax     = 32 << 10
	// tenantPlaceholder is the placeholder for the name in the URL.
	tenantPlaceholder = "{tenant}"
	// hostPlaceholder is the same for the host in HostsURL.
	hostPlaceholder = "{host}"
)

// httpSource is a Source that queries an HTTP service.
type httpSource struct {
	url      string
	hostsURL string // with tenantPlaceholder; empty: tenants have no own hosts
	token    string
	client   *http.Client
	columns  tenant.Columns
}

func openHTTP(cfg HTTP, cache tenant.CacheConfig) (*httpSource, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	verify := &tls.Config{MinVersion: tls.VersionTLS12}
	if cfg.CAFile != "" {
		roots, _, err := pemfile.ReadAuthorities(cfg.CAFile)
		if err != nil {
			return nil, fmt.Errorf("cannot use ca_file: %w", err)
		}
		verify.RootCAs = roots
	}
	most := cache.Concurrency + 8 // plus connections for refreshes
	connecting := max(10*cache.Timeout, time.Second)
	return &httpSource{url: cfg.URL, hostsURL: strings.ReplaceAll(cfg.HostsURL, hostPlaceholder, tenantPlaceholder), token: cfg.Token, client: &http.Client{
		// Do not follow redirects: the operator has named this address.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: outbound.Watch(&http.Transport{DialContext: outbound.Dial(connecting), TLSClientConfig: verify, TLSHandshakeTimeout: connecting,
			MaxConnsPerHost: most, MaxIdleConns: most, MaxIdleConnsPerHost: most, IdleConnTimeout: time.Minute,
			MaxResponseHeaderBytes: headMax, DisableCompression: true}),
	}}, nil
}

// Check returns an error if the configuration is invalid.
func (c *HTTP) Check() error {
	if c.HostsURL != "" {
		if !strings.Contains(c.HostsURL, hostPlaceholder) {
			return problem.New("cannot use hosts_url", "{host} in its path or query")
		}
		hosts := HTTP{URL: strings.ReplaceAll(c.HostsURL, hostPlaceholder, tenantPlaceholder)}
		if err := hosts.Check(); err != nil {
			return err
		}
	}
	u, err := neturl.Parse(strings.ReplaceAll(c.URL, tenantPlaceholder, "t"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || !outbound.HasValidPort(u) || u.User != nil || u.Fragment != "" {
		return problem.New("cannot use the URL", `http:// or https://, a host and a path, such as "https://directory.example.com/tenants/{tenant}"`)
	}
	before, _, ok := strings.Cut(c.URL, tenantPlaceholder)
	if _, rest, _ := strings.Cut(before, "://"); !ok || !strings.ContainsAny(rest, "/?") {
		return problem.New("cannot use the URL", "{tenant} in its path or query")
	}
	if strings.ContainsAny(c.Token, "\r\n\x00") {
		return problem.New("cannot use the token", "one line")
	}
	return nil
}

// urlFor returns the URL for a name, with the right escapes for path or query.
func (s *httpSource) urlFor(name string) string { return fillIn(s.url, name) }

// fillIn replaces tenantPlaceholder in a URL.
func fillIn(url, name string) string {
	var b strings.Builder
	query := false
	for rest := url; ; {
		before, after, more := strings.Cut(rest, tenantPlaceholder)
		query = query || strings.Contains(before, "?")
		b.WriteString(before)
		switch {
		case !more:
			return b.String()
		case query:
			b.WriteString(neturl.QueryEscape(name))
		default:
			b.WriteString(neturl.PathEscape(name))
		}
		rest = after
	}
}

// Close implements Source.
func (s *httpSource) Close() error {
	s.client.CloseIdleConnections()
	return nil
}

// Lookup implements tenant.Source. Status 200 with {"id": 42, "active": true,
// "plan": "gold"} is a tenant; active and plan are optional. 404 means that
// there is no such tenant.
func (s *httpSource) Lookup(ctx context.Context, name string) (tenant.Entry, error) {
	body, err := s.get(ctx, s.urlFor(name))
	if status, ok := errors.AsType[statusError](err); ok {
		return tenant.Entry{}, status.forName()
	} else if err != nil {
		return tenant.Entry{}, err
	}
	e, err := parseEntry(name, body)
	if err == nil {
		err = readPlace(&e, &s.columns, body)
	}
	if stem, ok := strings.CutSuffix(name, ".json"); ok && err == nil {
		err = s.checkNotOf(ctx, stem, body)
	}
	return e, err
}

// checkNotOf returns tenant.ErrNotFound if a response is that for another name. Django and Rails take the ending .json for a format.
func (s *httpSource) checkNotOf(ctx context.Context, name string, body []byte) error {
	e, err := parseEntry(name, body)
	if err != nil { // it has its own name
		return nil
	}
	if body, err = s.get(ctx, s.urlFor(name)); errors.Is(err, tenant.ErrNotFound) {
		return nil
	} else if err != nil {
		return refusal{err}
	}
	if other, _ := parseEntry(name, body); other == e {
		return tenant.ErrNotFound
	}
	return nil
}

// LookupHost implements tenant.HostSource.
func (s *httpSource) LookupHost(ctx context.Context, host string) (tenant.OwnHost, error) {
	body, err := s.get(ctx, fillIn(s.hostsURL, host))
	if status, ok := errors.AsType[statusError](err); ok {
		return tenant.OwnHost{}, refusal{status}
	} else if err != nil {
		return tenant.OwnHost{}, err
	}
	var a struct{ Tenant, Target string }
	if err := json.Unmarshal(body, &a); err != nil {
		return tenant.OwnHost{}, invalidResponse("%v", err)
	}
	return parseTarget(host, a.Tenant, a.Target)
}

// get returns the body of a response with status 200. For status 404 or 410, it returns
// tenant.ErrNotFound.
func (s *httpSource) get(ctx context.Context, url string) ([]byte, error) {
	var wasSent atomic.Bool
	ctx, limit, cancel := forWaiting(ctx)
	defer cancel()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	late := time.AfterFunc(math.MaxInt64, func() { end(context.DeadlineExceeded) })
	defer late.Stop()
	trace := &httptrace.ClientTrace{GetConn: func(string) { wasSent.Store(false) }, GotConn: func(httptrace.GotConnInfo) { late.Reset(limit) },
		WroteHeaders: func() { wasSent.Store(true) }}
	failure := func(err error) error {
		if wasSent.Load() && ctx.Err() == nil { // the service can have closed the connection because of the value
			return refusal{err}
		}
		return err
	}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, outbound.Escape(url), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json")
	if s.token != "" {
		req.Header.Set("Authorization", "Bearer "+s.token)
	}
	res, err := s.client.Do(req)
	if err != nil {
		return nil, failure(outbound.WithoutQuery(err))
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, responseMax+1))
	switch {
	case err != nil:
		return nil, failure(err)
	case res.StatusCode == http.StatusNotFound, res.StatusCode == http.StatusGone:
		return nil, tenant.ErrNotFound
	case res.StatusCode != http.StatusOK:
		return nil, statusError(res.StatusCode)
	case len(body) > responseMax:
		return nil, invalidResponse("it is larger than %d KiB", responseMax>>10)
	}
	return bytes.TrimPrefix(body, []byte("\ufeff")), nil
}

// response is the response of the service. Other keys are ignored.
type response struct {
	ID     json.RawMessage `json:"id"` // a number, a text or null
	Name   *string         `json:"name"`
	Active *bool           `json:"active"`
	Plan   string          `json:"plan"`
}

func parseEntry(name string, body []byte) (tenant.Entry, error) {
	var a response
	err := json.Unmarshal(body, &a)
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is && wrong.Field != "" {
		return tenant.Entry{}, invalidResponse(`its %s is a JSON %s; expected values as in {"id": 42, "active": true, "plan": "gold"}`, wrong.Field, wrong.Value)
	} else if err != nil {
		return tenant.Entry{}, invalidResponse("%v", err)
	}
	if a.ID == nil {
		return tenant.Entry{}, invalidResponse("it has no id")
	}
	e, id := tenant.Entry{Name: name, Plan: strings.TrimSpace(a.Plan), Inactive: a.Active != nil && !*a.Active}, ""
	if json.Unmarshal(a.ID, &id) != nil {
		if id = string(a.ID); !isPlainInteger(id) {
			return tenant.Entry{}, invalidResponse("the id is %.60q", id)
		}
	}
	if strings.ContainsRune(id, utf8.RuneError) { // encoding/json puts it in place of any invalid byte, so two tenants could get one ID
		return tenant.Entry{}, invalidResponse("its id is not UTF-8")
	}
	if err := e.SetID(id); err != nil {
		return tenant.Entry{}, invalidResponse("%v", err)
	}
	if a.Name != nil && (len(*a.Name) != len(name) || !strings.EqualFold(*a.Name, name)) { // the sign for Kelvin is no k
		return tenant.Entry{}, invalidResponse("its name is not the one that was looked up; expected that one, or no field \"name\"")
	}
	return e, nil
}
