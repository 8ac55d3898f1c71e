package proxy

import (
	"crypto/tls"
	"net/netip"
	"testing"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/proxy/certs"
)

// TestExplainTellsOutOfReach: a client that may not use a host gets the same
// response as for an unknown host. The explanation names the pattern.
func TestExplainTellsOutOfReach(t *testing.T) {
	p := startCluster(t, nil, balancer.ClusterConfig{AllowFrom: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}, nil)
	f := func(host, client string, status int, pattern string) {
		t.Helper()
		e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", host}}, Client: netip.MustParseAddr(client)})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if e.ForbiddenHost != nil {
			got = e.ForbiddenHost.Pattern
		}
		if e.Status != status || got != pattern || e.Client.String() != client {
			t.Errorf("%s from %s: %d %s, %q out of reach, client %s; want %d, %q", host, client, e.Status, e.Reason, got, e.Client, status, pattern)
		}
	}
	f("a.test", "127.0.0.1", 404, "a.test")
	f("a.test", "10.0.0.1", 503, "") // allowed, but there is no member
	f("b.test", "127.0.0.1", 404, "")
}

// TestExplainNamesClientOfProxy: also for a response that comes before routing.
func TestExplainNamesClientOfProxy(t *testing.T) {
	s, err := New(Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", RedirectPort: 443}},
		TrustedProxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.4/32")}}, newTestRouter(t, balancer.ClusterConfig{}), zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	e, err := s.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}, {"X-Forwarded-For", "192.0.2.1"}}, Client: netip.MustParseAddr("10.0.0.4")})
	if err != nil || e.Status != 308 || e.Client.String() != "192.0.2.1" {
		t.Errorf("%v, %+v", err, e)
	}
}

// TestExplainHasServerNameOfHost: with another one, a listener with TLS could respond with 421.
func TestExplainHasServerNameOfHost(t *testing.T) {
	p := startCluster(t, nil, balancer.ClusterConfig{}, nil)
	for _, host := range []string{"A.test.:8443", "[::1]:8443"} {
		x, _, err := p.simulate(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", host}}, Client: netip.MustParseAddr("127.0.0.1")})
		if err != nil {
			t.Fatal(err)
		}
		if r := &x.request; r.conn.sni != string(r.head.Host) {
			t.Errorf("the host %s has the server name %s", r.head.Host, r.conn.sni)
		}
	}
}

// TestExplainOrdersNoCertificate: that would publish the name of a tenant, and count for the limits of the authority.
func TestExplainOrdersNoCertificate(t *testing.T) {
	s, err := New(Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", PublicPort: 80, RedirectPort: 443},
		{Name: "https", Address: "127.0.0.2:0", PublicPort: 443, TLS: &TLSConfig{}}}}, newTestRouter(t, balancer.ClusterConfig{}), zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	for _, issued := range []bool{false, true} {
		s.UseOrderedCertificates(certs.Ordered{Certificate: func(name string, client netip.Addr, _ bool) (*tls.Certificate, bool) {
			if client.IsValid() {
				t.Errorf("explain orders a certificate for %q", name)
			}
			return new(tls.Certificate), issued
		}})
		e, err := s.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
		if err != nil || (e.Status == 308) != issued {
			t.Errorf("issued %v: %v, %+v", issued, err, e)
		}
	}
}

// TestExplainHTTPSBehindProxy: if a proxy in front ends TLS, the URLs of all users begin with https, but no listener has TLS.
func TestExplainHTTPSBehindProxy(t *testing.T) {
	plain := ListenerConfig{Name: "plain", Address: "127.0.0.1:0", PublicPort: 8280, RedirectPort: 443}
	withHeader := ListenerConfig{Name: "header", Address: "127.0.0.2:0", PublicPort: 8281, RedirectPort: 443, ProxyProtocol: true}
	secure := ListenerConfig{Name: "secure", Address: "127.0.0.3:0", PublicPort: 8443, TLSInFront: true}
	trusted := []netip.Prefix{netip.MustParsePrefix("10.0.0.4/32")}
	f := func(c Config, q ExplainRequest, want string) {
		t.Helper()
		s, err := New(c, newTestRouter(t, balancer.ClusterConfig{}), zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		q.Method, q.Target, q.Headers, q.Client = "GET", "/", [][2]string{{"Host", "a.test"}}, netip.MustParseAddr("192.0.2.1")
		got := "no listener"
		if e, err := s.Explain(q); err == nil {
			got = e.Listener + " " + e.Reason
		}
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	https, behindProxy := ExplainRequest{TLS: true, PublicPort: 443}, Config{Listeners: []ListenerConfig{plain}, TrustedProxies: trusted}
	f(behindProxy, https, "plain no_member")
	f(behindProxy, ExplainRequest{TLS: true, PublicPort: 443, Listener: "plain"}, "plain no_member")
	f(behindProxy, ExplainRequest{TLS: true, PublicPort: 443, Listener: "other"}, "no listener")
	f(behindProxy, ExplainRequest{PublicPort: 80}, "plain redirect_https")
	f(Config{Listeners: []ListenerConfig{plain}}, https, "no listener")
	f(Config{Listeners: []ListenerConfig{plain, withHeader}}, https, "header no_member")
	f(Config{Listeners: []ListenerConfig{plain, secure}, TrustedProxies: trusted}, https, "secure no_member")
}
