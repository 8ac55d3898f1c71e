package proxy

import (
	"bufio"
	"crypto/tls"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/certs"
	"jetway/proxy/filter"
)

// TestRedirectOfHost: a host is redirected even if no member accepts plain
// HTTP.
func TestRedirectOfHost(t *testing.T) {
	p := startCluster(t, nil, balancer.ClusterConfig{RedirectPort: 443}, nil)
	f := func(request, want string) {
		t.Helper()
		if got := say(t, p.address, request+"\r\nHost: A.test:80\r\nConnection: close\r\n\r\n"); !strings.Contains(got, want) {
			t.Fatalf("%q got %q, want %q in it", request, got, want)
		}
	}
	f("GET /x?y=/z HTTP/1.1", "\r\nLocation: https://A.test/x?y=/z\r\n")
	f("GET http://a.test/x HTTP/1.1", "\r\nLocation: https://A.test/x\r\n")
	f("GET /.well-known/acme-challenge/x HTTP/1.1", " 503 ")
	f("OPTIONS * HTTP/1.1", " 503 ")
}

// TestHSTSOfEarlyRefusals: a request that is refused before its host is read gets that of its server name.
func TestHSTSOfEarlyRefusals(t *testing.T) {
	t.Parallel()
	cert := newTestCert(t, "a.test")
	p := startProxy(t, func(c *Config) {
		c.Listeners[0].TLS = &TLSConfig{Certificates: []certs.Certificate{{CertFile: cert.certFile, KeyFile: cert.keyFile}}}
	})
	c := testRouting(t, balancer.ClusterConfig{})
	chainsOf(t, c.Clusters[0].Key, filter.HSTS(time.Hour)).Fill(&c)
	c.Listeners[0].TLS = true
	p.router.Configure(c)
	f := func(request, status string, has bool) {
		t.Helper()
		c := tls.Client(dial(t, p.address), &tls.Config{RootCAs: cert.pool, ServerName: "a.test"})
		io.WriteString(c, request+"\r\n")
		if got, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || got.Status[:3] != status || has != (got.Header.Get("Strict-Transport-Security") != "") {
			t.Errorf("%.40q got %v, %v", request, got, err)
		}
	}
	long, many := strings.Repeat("A", 40000), strings.Repeat("X: y\r\n", 101)
	f("GET /"+long+" HTTP/1.1\r\nHost: a.test\r\n", "414", true)
	f("GET / HTTP/1.1\r\nHost: a.test\r\nX: "+long+"\r\n", "431", true)
	f(long[:33]+" / HTTP/1.1\r\nHost: a.test\r\n", "400", true)
	f("GET / HTTP/1.1\r\nHost: A.test:443\r\n"+many, "431", true)
	f("GET / HTTP/1.1\r\nHost: other.example\r\n"+many, "431", false)
	c.Clusters = slices.Clone(c.Clusters)
	c.Clusters[0].Hosts = []string{"a.test/app"}
	p.router.Configure(c)
	f("GET /app/"+long+" HTTP/1.1\r\nHost: a.test\r\n", "414", true)
	f("TRACE /app/a HTTP/1.1\r\nHost: a.test\r\n", "405", true)
}

// TestHTTP10InHandshake: a client that names HTTP/1.0 in its handshake is served, as curl --http1.0 does it.
func TestHTTP10InHandshake(t *testing.T) {
	t.Parallel()
	cert := newTestCert(t, "a.test")
	p := startProxy(t, func(c *Config) {
		c.Listeners[0].TLS = &TLSConfig{Certificates: []certs.Certificate{{CertFile: cert.certFile, KeyFile: cert.keyFile}}}
	})
	c := tls.Client(dial(t, p.address), &tls.Config{RootCAs: cert.pool, ServerName: "a.test", NextProtos: []string{"http/1.0"}})
	io.WriteString(c, "GET / HTTP/1.0\r\nHost: a.test\r\n\r\n")
	if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
		t.Error(err)
	}
}

// TestLongServerName: a name that no host can have ends the handshake. Its requests would be too long for the access log.
func TestLongServerName(t *testing.T) {
	t.Parallel()
	cert := newTestCert(t, "a.test")
	p := startProxy(t, func(c *Config) {
		c.Listeners[0].TLS = &TLSConfig{Certificates: []certs.Certificate{{CertFile: cert.certFile, KeyFile: cert.keyFile}}}
	})
	for size, works := range map[int]bool{253: true, 254: false, 33_000: false} {
		c := tls.Client(dial(t, p.address), &tls.Config{InsecureSkipVerify: true, ServerName: strings.Repeat("a", size)})
		if err := c.Handshake(); works != (err == nil) {
			t.Errorf("a name of %d bytes: %v", size, err)
		}
	}
}
