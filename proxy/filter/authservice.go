package filter

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/valyala/fasthttp"

	"jetway/balancer"
	"jetway/internal/loop"
	"jetway/internal/outbound"
	"jetway/internal/pemfile"
	"jetway/internal/problem"
	"jetway/proxy/http1"
)

// Members is how filters reach members.
type Members struct {
	Dial func(context.Context, *balancer.Endpoint) (net.Conn, error)
	TLS  func(e *balancer.Endpoint, host string, ownHosts []string) (*tls.Config, error)
}

// UseMembers sets how filters reach members. Call it before the first request.
func (s *Set) UseMembers(m Members) { s.members = m }

// authService sends the requests of ForwardAuth, to a URL or to the members of a domain.
type authService struct {
	name, host, target string // host is empty for a domain, whose members get that of the client
	timeout            time.Duration
	log                zerolog.Logger
	loggedAt           atomic.Int64
	bodyMax            int
	hasPages           bool // see Pages.From; any status is a result then

	client  *fasthttp.HostClient // nil: it is a domain
	cluster balancer.ClusterID
	members *Members
	clients sync.Map // from clientKey to *fasthttp.HostClient
}

type clientKey struct {
	endpoint *balancer.Endpoint
	host     string // only with member_tls.sni host
}

// The limits for a service.
const (
	authHeaderBytes = 32 << 10
	authBodyBytes   = 64 << 10
	authConnections = 512 // to one address
	authAttempts    = 3   // at different members
)

// errNotConnected says that the service has got nothing.
var errNotConnected = errors.New("cannot connect")

// ClusterID returns the cluster that is asked, if there is a Domain.
func (s *ForwardAuth) ClusterID() balancer.ClusterID {
	return balancer.ClusterID{Domain: s.Domain, SubDomain: cmp.Or(s.SubDomain, balancer.DefaultSubDomain)}
}

func newAuthService(s *ForwardAuth, env *Env) (*authService, error) {
	a := &authService{timeout: s.Timeout, bodyMax: authBodyBytes, log: env.Log, members: &env.set.members}
	if s.Domain != "" {
		a.name, a.cluster, a.target = "domain "+s.Domain, s.ClusterID(), cmp.Or(s.Path, "/")
		return a, nil
	}
	u, err := url.Parse(outbound.Escape(s.URL))
	if err != nil || u.Hostname() == "" || !outbound.HasValidPort(u) || u.User != nil {
		return nil, problem.New("url is no address of a service", "one without a password, such as http://127.0.0.1:4180/oauth2/auth")
	}
	a.name, a.host, a.target = u.Scheme+"://"+u.Host+u.EscapedPath(), u.Host, u.RequestURI()
	var secure *tls.Config
	port := "80"
	if u.Scheme == "https" {
		secure, port = &tls.Config{MinVersion: tls.VersionTLS12, ServerName: u.Hostname()}, "443"
		if secure.RootCAs, err = env.readAuthorities(s.CAFile); err != nil {
			return nil, err
		}
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	a.client = a.newClient(a.timeout, secure, func(ctx context.Context) (net.Conn, error) { return outbound.Dial(a.timeout)(ctx, "tcp", address) })
	return a, nil
}

// readAuthorities reads a ca_file, in New; nil: the path is empty, so those of the system count.
func (e *Env) readAuthorities(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	if _, err := e.ReadFile(path); err != nil {
		return nil, err
	}
	roots, _, err := pemfile.ReadAuthorities(path)
	return roots, err
}

// newClient returns a client for one address. secure is nil for plain HTTP.
func (a *authService) newClient(connectTimeout time.Duration, secure *tls.Config, dial func(context.Context) (net.Conn, error)) *fasthttp.HostClient {
	c := &fasthttp.HostClient{Addr: "auth:80", NoDefaultUserAgentHeader: true, DisablePathNormalizing: true, MaxConns: authConnections, MaxConnWaitTimeout: a.timeout,
		ReadBufferSize: authHeaderBytes, MaxResponseBodySize: a.bodyMax, MaxIdemponentCallAttempts: 3}
	c.Dial = func(string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
		defer cancel()
		socket, err := dial(ctx)
		conn := socket
		if err == nil && secure != nil {
			encrypted := tls.Client(conn, secure)
			if conn, err = encrypted, encrypted.HandshakeContext(ctx); err != nil {
				conn.Close()
			}
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errNotConnected, err)
		}
		return &serviceConn{Conn: conn, socket: socket}, nil
	}
	c.RetryIfErr = func(_ *fasthttp.Request, _ int, err error) (resetTimeout, retry bool) {
		if errors.Is(err, errNotConnected) || errors.Is(err, fasthttp.ErrTimeout) || errors.Is(err, fasthttp.ErrBodyTooLarge) {
			return false, false
		}
		c.CloseIdleConnections() // after a restart of the service, all are closed
		return false, true
	}
	return c
}

// ask sends a request. Status 5xx is an error.
func (a *authService) ask(x *Exchange, req *fasthttp.Request, res *fasthttp.Response) (err error) {
	req.Header.SetHost("auth")
	req.UseHostHeader = true
	for _, name := range [...]string{"Authorization", "Proxy-Authorization"} {
		if slices.ContainsFunc(req.Header.PeekAll(name), http1.IsLoginOfConnection) {
			req.SetConnectionClose() // the service would take the next client on it for this user
		}
	}
	x.Proxy.AskService(func(by time.Time, traceparent, tracestate string) int {
		if own := time.Now().Add(a.timeout); by.IsZero() || own.Before(by) {
			by = own
		}
		if traceparent != "" {
			req.Header.Del("Traceparent")
			req.Header.Add("Traceparent", traceparent)
			if req.Header.Del("Tracestate"); tracestate != "" {
				req.Header.Add("Tracestate", tracestate)
			}
		}
		if a.client != nil {
			err = a.send(a.client, req, res, by)
		} else {
			err = a.askMembers(x, req, res, by)
		}
		if err != nil {
			return 0
		}
		return res.StatusCode()
	})
	if last := a.loggedAt.Load(); err != nil && !x.DryRun && x.Now.Unix()-last >= 10 && a.loggedAt.CompareAndSwap(last, x.Now.Unix()) {
		a.log.Warn().Str("service", a.name).Err(err).Msg("the auth service has failed; its requests are refused")
		if a.client != nil {
			a.client.CloseIdleConnections() // after a failover, all lead to the former server
		}
	}
	return err
}

func (a *authService) send(c *fasthttp.HostClient, req *fasthttp.Request, res *fasthttp.Response, by time.Time) error {
	err := c.DoDeadline(req, res, by)
	if errors.Is(err, fasthttp.ErrTimeout) {
		c.CloseIdleConnections() // a firewall can have forgotten them all
	}
	switch status := res.StatusCode(); {
	case errors.Is(err, fasthttp.ErrBodyTooLarge):
		return fmt.Errorf("its response is larger than %d KiB", a.bodyMax>>10)
	case errors.Is(err, errNotConnected), errors.Is(err, fasthttp.ErrTimeout), errors.Is(err, fasthttp.ErrNoFreeConns):
		return err
	case errors.Is(err, fasthttp.ErrConnectionClosed):
		return errors.New("it has closed the connection without a whole response; with TLS, it may want a client certificate")
	case err != nil: // its text can quote cookies
		return fmt.Errorf("its response is invalid, incomplete, or has more than %d KiB of headers", authHeaderBytes>>10)
	case status < 200 || status >= 500 && !a.hasPages:
		return fmt.Errorf("it responded with status %d", status)
	}
	return nil
}

// askMembers tries members until one decides. Each but the last gets half of the time that is left.
func (a *authService) askMembers(x *Exchange, req *fasthttp.Request, res *fasthttp.Response, by time.Time) error {
	err, table := errors.New("it has no available member"), x.Table
	var tried []*balancer.Upstream
	for len(tried) < authAttempts && time.Now().Before(by) {
		// Another server can have the address of a member that has left. A cluster that is gone may just have a new name.
		newest := x.Proxy.NewestTable()
		if newest.HasCluster(a.cluster) {
			table = newest
		}
		members := table.CandidatesOf(a.cluster, x.HTTPS, x.PublicPort)
		if members.View == nil {
			break
		}
		begun, until := time.Now(), by
		unfit := a.unfit(&members)
		e := members.Pick(begun.UnixNano(), append(unfit, tried...))
		if e == nil {
			break
		}
		if tried = append(tried, e.Upstream); len(tried) < min(members.Len()-len(unfit), authAttempts) {
			until = begun.Add(by.Sub(begun) / 2)
		}
		if table != newest && newest.HasLeftLogin(e.Upstream, table) {
			continue
		}
		var c *fasthttp.HostClient
		if c, err = a.clientFor(e, x.Request.Host, members.View.Hosts()); err != nil {
			continue
		}
		if e.NoKeepAlive {
			req.SetConnectionClose()
			req.Header.Set("Connection", "close") // a question has no special headers
		}
		e.BeginRequest()
		err = a.send(c, req, res, until)
		if e.EndRequest(); err == nil {
			break
		}
		if errors.Is(err, errNotConnected) && !x.DryRun {
			members.View.RecordUnreachable(e, begun.UnixNano(), time.Now().UnixNano(), "forward_auth cannot connect")
		}
	}
	return err
}

// unfit returns the members that must not decide about a login. A backup can be a page that gives everybody 200.
func (a *authService) unfit(members *balancer.Candidates) (list []*balancer.Upstream) {
	for i := range members.Len() {
		if u := members.Member(i); u.Member().Backup && !a.hasPages {
			list = append(list, u)
		}
	}
	return list
}

func (a *authService) clientFor(e *balancer.Endpoint, host []byte, ownHosts []string) (*fasthttp.HostClient, error) {
	key := clientKey{endpoint: e}
	if e.TLS && e.MemberTLS.HostAsSNI {
		key.host = string(host)
	}
	c, ok := a.clients.Load(key)
	if !ok {
		var secure *tls.Config
		if e.TLS {
			var err error
			if secure, err = a.members.TLS(e, key.host, ownHosts); err != nil {
				return nil, err
			}
		}
		c, _ = a.clients.LoadOrStore(key, a.newClient(a.timeout/2, secure, func(ctx context.Context) (net.Conn, error) { return a.members.Dial(ctx, e) }))
	}
	return c.(*fasthttp.HostClient), nil
}

// closeUnused forgets the clients of members that have gone, until ctx ends. Idle connections close by themselves.
func (a *authService) closeUnused(ctx context.Context) {
	for loop.Pause(ctx, time.Minute) {
		for key, c := range a.clients.Range {
			if c.(*fasthttp.HostClient).ConnsCount() == 0 {
				a.clients.Delete(key)
			}
		}
	}
}
