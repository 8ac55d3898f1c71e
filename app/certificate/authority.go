package certificate

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/mholt/acmez/v3/acme"

	"jetway/internal/outbound"
	"jetway/internal/pemfile"
)

const (
	responseSizeMax = 1 << 20 // of the authority
	connectTimeout  = 10 * time.Second
	requestTimeout  = 30 * time.Second
	retryAfterMax   = 7 * 24 * time.Hour // the longest pause that an authority can ask for
	errorSizeMax    = 300                // bytes of an error that are kept
)

// client is the part of acme.Client that Jetway needs. A simulation of many months has another one.
type client interface {
	GetDirectory(context.Context) (acme.Directory, error)
	GetAccount(context.Context, acme.Account) (acme.Account, error)
	NewAccount(context.Context, acme.Account) (acme.Account, error)
	NewOrder(context.Context, acme.Account, acme.Order) (acme.Order, error)
	GetOrder(context.Context, acme.Account, acme.Order) (acme.Order, error)
	GetAuthorization(ctx context.Context, a acme.Account, url string) (acme.Authorization, error)
	InitiateChallenge(context.Context, acme.Account, acme.Challenge) (acme.Challenge, error)
	PollAuthorization(context.Context, acme.Account, acme.Authorization) (acme.Authorization, error)
	FinalizeOrder(ctx context.Context, a acme.Account, o acme.Order, request []byte) (acme.Order, error)
	GetCertificateChain(ctx context.Context, a acme.Account, url string) ([]acme.Certificate, error)
	GetRenewalInfo(context.Context, *x509.Certificate) (acme.RenewalInfo, error)
	RevokeCertificate(ctx context.Context, a acme.Account, c *x509.Certificate, key crypto.Signer, reason int) error
}

// authority is the client of a certificate authority. It is safe for concurrent use.
type authority struct {
	cfg     *Config
	client  client
	network *http.Transport

	mu      sync.Mutex   // guards account
	account acme.Account // without a location, it is not registered yet

	lastFailure reason // why the last request got no response; empty: it got one
}

// newAuthority reads ca_file. It sends nothing.
func newAuthority(cfg *Config) (*authority, error) {
	t := outbound.NewTransport(nil)
	t.DialContext = outbound.Dial(connectTimeout)
	t.TLSHandshakeTimeout, t.ResponseHeaderTimeout, t.MaxIdleConnsPerHost = connectTimeout, requestTimeout, ordersAtOnce
	if cfg.CAFile != "" {
		roots, _, err := pemfile.ReadAuthorities(cfg.CAFile)
		if err != nil {
			return nil, fmt.Errorf("cannot use acme.ca_file: %w", err)
		}
		t.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	a := &authority{cfg: cfg, network: t}
	a.client = realClient{&acme.Client{Directory: cfg.Directory, UserAgent: "jetway", HTTPClient: &http.Client{Transport: transport{outbound.Watch(t), a}, Timeout: 2 * requestTimeout}}}
	return a, nil
}

// register returns the account with this key. If the authority does not know it, it
// creates it.
func (a *authority) register(ctx context.Context, key *account) (acme.Account, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.account.Location != "" && a.account.PrivateKey == key.signer {
		return a.account, nil
	}
	wanted := acme.Account{TermsOfServiceAgreed: true, PrivateKey: key.signer}
	if a.cfg.Email != "" {
		wanted.Contact = []string{"mailto:" + a.cfg.Email}
	}
	if a.cfg.EABKeyID != "" { // it can be good for one request only, so first look for the account
		if existing, err := a.client.GetAccount(ctx, wanted); err == nil {
			a.account = existing
			return existing, nil
		} else if !isProblem(err) {
			return wanted, fmt.Errorf("cannot look for the account: %w", err)
		}
		if err := wanted.SetExternalAccountBinding(ctx, a.client.(realClient).Client, acme.EAB{KeyID: a.cfg.EABKeyID, MACKey: strings.TrimRight(a.cfg.EABKey, "=")}); err != nil {
			return wanted, fmt.Errorf("cannot use acme.eab: %w", err)
		}
	}
	registered, err := a.client.NewAccount(ctx, wanted)
	if err != nil {
		return wanted, fmt.Errorf("cannot register the account: %w", err)
	}
	a.account = registered
	return registered, nil
}

// forgetAccount makes register ask the authority again.
func (a *authority) forgetAccount() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.account = acme.Account{}
}

// transport limits the size of responses, and reports how long the authority wants us to
// wait, and whether it can be reached.
type transport struct {
	http.RoundTripper
	authority *authority
}

// retryAfterKey is the key of a *time.Duration in the context of requests. It gets the
// longest Retry-After of responses with an error.
type retryAfterKey struct{}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		if !errors.Is(r.Context().Err(), context.Canceled) {
			// Only the limit of the whole request ends the wait for a tunnel, and its error does not name the proxy.
			if proxy, _ := t.authority.network.Proxy(r); proxy != nil && !outbound.IsOfProxy(err) {
				err = fmt.Errorf("through the proxy %s: %w", proxy.Host, err)
			}
			t.authority.lastFailure.Store(fmt.Sprintf("cannot reach %s: %v", r.URL.Hostname(), err))
		}
		return nil, err
	}
	t.authority.lastFailure.Store("")
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.LimitReader(resp.Body, responseSizeMax), resp.Body}
	if pause, ok := r.Context().Value(retryAfterKey{}).(*time.Duration); ok && resp.StatusCode >= http.StatusBadRequest {
		*pause = max(*pause, outbound.RetryAfter(resp.Header, retryAfterMax))
	}
	if end, ok := r.Context().Value(refusalKey{}).(context.CancelCauseFunc); ok && resp.StatusCode/100 == 4 {
		end(acme.Problem{Status: resp.StatusCode})
	}
	if has, ok := r.Context().Value(nonceKey{}).(*bool); ok {
		*has = r.Method == http.MethodPost && resp.Header.Get("Replay-Nonce") != ""
	}
	if r.Method == http.MethodPost {
		simplifyRetryAfter(resp.Header)
	}
	if d, ok := r.Context().Value(downloadKey{}).(*download); ok && r.Method == http.MethodPost && resp.StatusCode/100 == 2 {
		if err := d.receive(resp); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// refusalKey is the key of a context.CancelCauseFunc in the context of requests. It gets a refusal as an acme.Problem.
type refusalKey struct{}

// GetRenewalInfo implements client. The library would repeat a refused request, and return only the text of its error.
func (c realClient) GetRenewalInfo(ctx context.Context, leaf *x509.Certificate) (acme.RenewalInfo, error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	advice, err := c.Client.GetRenewalInfo(context.WithValue(ctx, refusalKey{}, end), leaf)
	if refusal := context.Cause(ctx); isProblem(refusal) {
		return advice, refusal
	}
	return advice, err
}

// nonceKey is the key of a *bool in the context of requests. It says whether the last response was to a POST and had a nonce.
type nonceKey struct{}

// RevokeCertificate implements client. The library takes any status 200 for success, also that of a proxy's own page.
// The response of an authority has no body, but always a nonce (RFC 8555, 6.5).
func (c realClient) RevokeCertificate(ctx context.Context, a acme.Account, leaf *x509.Certificate, key crypto.Signer, reason int) error {
	var hasNonce bool
	err := c.Client.RevokeCertificate(context.WithValue(ctx, nonceKey{}, &hasNonce), a, leaf, key, reason)
	if err == nil && !hasNonce {
		return errors.New("the response has no Replay-Nonce, so it may be from a proxy and not from the authority; try again")
	}
	return err
}

// simplifyRetryAfter leaves the library only a pause in seconds. It would poll without any pause after 0 or after a date
// that has passed by our clock, and give up after a value that it cannot read.
func simplifyRetryAfter(h http.Header) {
	if pause := outbound.RetryAfter(h, retryAfterMax); pause >= time.Second {
		h.Set("Retry-After", strconv.Itoa(int(pause/time.Second)))
	} else {
		h.Del("Retry-After") // the library has its own pause
	}
}

// isProblem reports whether the authority itself has refused a request, and not a
// network, a timeout or a failure of its server.
func isProblem(err error, types ...string) bool {
	var p acme.Problem
	if !errors.As(err, &p) || p.Status >= http.StatusInternalServerError || p.Type == acme.ProblemTypeServerInternal {
		return false
	}
	for _, t := range types {
		if p.Type == acme.ProblemTypeNamespace+t {
			return true
		}
	}
	return len(types) == 0
}

// describe returns an error in one short line. Its text can be from the authority, or
// from a program.
func describe(err error) string { return describeWith("the authority says: ", err) }

// describeWith is describe with another introduction for the words of the authority.
func describeWith(intro string, err error) string {
	text := err.Error()
	var p acme.Problem
	if unreachable, ok := errors.AsType[*url.Error](err); ok {
		text = fmt.Sprintf("cannot reach %s: %v", unreachable.URL, unreachable.Err)
	}
	if errors.As(err, &p) && p.Detail != "" {
		text = intro + p.Detail
		for _, s := range p.Subproblems {
			text += "; " + s.Detail
		}
		if p.Instance != "" { // the page on which to accept new terms, for example
			text += "; see " + p.Instance
		}
	}
	if c, is := errors.AsType[*checkError](err); is && c.before != nil {
		return oneLine(c.before.Error()) + "; with " + c.challenge + ", " + oneLine(text)
	}
	return oneLine(text)
}

func oneLine(text string) string {
	text = strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
	if len(text) > errorSizeMax {
		text = strings.ToValidUTF8(text[:errorSizeMax], "") + "..."
	}
	return text
}
