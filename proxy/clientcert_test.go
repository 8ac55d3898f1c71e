package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/proxy/certs"
	"jetway/proxy/http2"
	"jetway/proxy/tcp"
	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// TestClientCertHeader: members get the verified certificate and nothing that the client claims, also at
// another site.
func TestClientCertHeader(t *testing.T) {
	t.Parallel()
	cert, key, member := newTestCert(t, "a.test"), siteKey(t), startMirror(t)
	text, _ := os.ReadFile(cert.certFile)
	start := func(site string, form balancer.CertHeader, other *testProxy) *testProxy {
		p := startProxy(t, func(c *Config) {
			c.Listeners[0].TLS = &TLSConfig{Certificates: []certs.Certificate{{CertFile: cert.certFile, KeyFile: cert.keyFile}}, ClientCAFile: cert.certFile}
			c.Site, c.SiteLink = site, &SiteLink{Listen: "127.0.0.1:0", KeyFile: key}
		})
		c, members := testRouting(t, balancer.ClusterConfig{ClientCertHeader: form, MemberScheme: balancer.SchemeHTTP}), member
		if c.Listeners[0].TLS = true; other != nil {
			c.Clusters, members = append(c.Clusters, balancer.SiteCluster("us", key)), balancer.SiteMembers("us", []string{other.Addresses()[1].String()})
		}
		p.router.Configure(c)
		p.router.SetMembers(members)
		passChecks(p)
		return p
	}
	f := func(form balancer.CertHeader, shown []tls.Certificate, want string) {
		t.Helper()
		us := start("us", form, nil)
		for _, p := range []*testProxy{us, start("eu", "none", us)} {
			c := tls.Client(dial(t, p.address), &tls.Config{RootCAs: cert.pool, ServerName: "a.test", Certificates: shown})
			io.WriteString(c, "GET / HTTP/1.0\r\nHost: a.test\r\nClient_Cert: forged\r\nclient-cert-chain: forged\r\nX-WSO2-Client-Certificate: forged\r\n"+
				"Jetway-Site: certificate forged00\r\n\r\n")
			b, _ := io.ReadAll(c)
			got, _ := url.PathUnescape(string(b))
			if !strings.Contains(got, want) || strings.Contains(got, "forged") ||
				shown == nil && strings.Contains(got, "Client-Cert") {
				t.Errorf("%s: %q", form, got)
			}
		}
	}
	own := []tls.Certificate{cert.Certificate}
	f(balancer.CertHeaderRFC9440, own, "\r\nClient-Cert: :"+base64.StdEncoding.EncodeToString(cert.Leaf.Raw)+":\r\n")
	f(balancer.CertHeaderWSO2, own, "\r\nX-Wso2-Client-Certificate: "+string(text)+"\r\n")
	f(balancer.CertHeaderRFC9440, nil, " 200 ")
	f("none", own, " 200 ")
}

// TestOtherCheckOfCertificates: no connection outlives the rules by which its handshake was accepted.
func TestOtherCheckOfCertificates(t *testing.T) {
	t.Parallel()
	cert, other := newTestCert(t, "a.test"), newTestCert(t, "b.test")
	optional := TLSConfig{Certificates: []certs.Certificate{{CertFile: cert.certFile, KeyFile: cert.keyFile}}, ClientCAFile: cert.certFile}
	required, replaced := optional, optional
	required.RequireClientCert, replaced.ClientCAFile = true, other.certFile
	for _, next := range []*TLSConfig{&required, &replaced} {
		p := startProxy(t, func(c *Config) { c.Listeners[0].TLS = &optional })
		reload := func(to *TLSConfig) {
			cfg := p.activeConfig.Load().Config
			cfg.Listeners = slices.Clone(cfg.Listeners)
			cfg.Listeners[0].TLS = to
			commit, _, err := p.Prepare(cfg)
			if err != nil {
				t.Fatal(err)
			}
			commit()
		}
		one := harness.NewClient(tls.Client(dial(t, p.address), &tls.Config{RootCAs: cert.pool, ServerName: "a.test", Certificates: []tls.Certificate{cert.Certificate}}))
		two := framed.DialHTTP2(t, p.address, "a.test")
		for id := uint32(1); id < 7; id += 2 {
			one.Send("GET / HTTP/1.1\r\nHost: b.test\r\n\r\n")
			two.Get(id, "a.test", "/")
			_, err := one.Await("GET", harness.ClientTimeout)
			if r, _ := two.Await(id, nil); err != nil || r.Status == 0 || len(two.GoAways()) > 0 {
				t.Fatalf("with the same rules: %v, %+v", err, r)
			}
			reload(&optional)
		}
		reload(next)
		if err := one.AwaitEOF(harness.ClientTimeout); err != nil {
			t.Errorf("HTTP/1.1: %v", err)
		}
		harness.Eventually(t, "the client with HTTP/2 must leave", func() bool { return len(two.GoAways()) > 0 })
	}
}

// TestOtherCheckOfConnections: the same holds for all else that only the beginning of a connection checks or says.
func TestOtherCheckOfConnections(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(p *testProxy, conn net.Conn, change func(*Config)) {
		t.Helper()
		c := harness.NewClient(conn)
		for _, change := range []func(*Config){func(*Config) {}, func(*Config) {}, change} {
			c.Send("GET / HTTP/1.1\r\nHost: b.test\r\n\r\n")
			if _, err := c.Await("GET", harness.ClientTimeout); err != nil {
				t.Fatalf("with the same rules: %v", err)
			}
			cfg := p.activeConfig.Load().Config
			cfg.Listeners = slices.Clone(cfg.Listeners)
			change(&cfg)
			commit, _, err := p.Prepare(cfg)
			if err != nil {
				t.Fatal(err)
			}
			commit()
		}
		if err := c.AwaitEOF(harness.ClientTimeout); err != nil {
			t.Error(err)
		}
	}
	key := siteKey(t)
	asSite, err := siteTLS(key)
	if err != nil {
		t.Fatal(err)
	}
	p := startProxy(t, func(c *Config) { c.Site, c.SiteLink = "eu", &SiteLink{Listen: "127.0.0.1:00", KeyFile: key} }) // a reload tells listeners apart by this text
	f(p, tls.Client(dial(t, p.Addresses()[1].String()), asSite), func(*Config) {
		if err := os.Rename(siteKey(t), key); err != nil {
			t.Fatal(err)
		}
	})

	p = startProxy(t, func(c *Config) { c.Listeners[0].ProxyProtocol = true })
	claims := dial(t, p.address)
	io.WriteString(claims, "PROXY TCP4 10.0.0.1 10.0.0.2 1 80\r\n")
	f(p, claims, func(c *Config) { c.Listeners[0].ProxyProtocol = false })
	f(p, dial(t, p.address), func(c *Config) { c.Listeners[0].TLSInFront = true })

	p = startProxy(t, func(*Config) {})
	f(p, dial(t, p.address), func(c *Config) { c.Listeners[0].TLS = &TLSConfig{} })
}

// TestExpiredCertificateEndsConnection: a client that keeps its connection busy never has another handshake.
func TestExpiredCertificateEndsConnection(t *testing.T) {
	t.Parallel()
	cert := newTestCert(t, "a.test")
	p := startProxy(t, func(c *Config) {
		c.Listeners[0].TLS = &TLSConfig{Certificates: []certs.Certificate{{CertFile: cert.certFile, KeyFile: cert.keyFile}}, ClientCAFile: cert.certFile}
	})
	good, old := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}, &x509.Certificate{NotAfter: time.Now().Add(-time.Hour)}
	f := func(closes bool, chains ...[]*x509.Certificate) {
		t.Helper()
		c := &clientConn{server: p.Server, listener: p.listeners[0]}
		c.setTLSInfo(c.listener.state.Load(), tls.ConnectionState{PeerCertificates: chains[0], VerifiedChains: chains})
		if c.acceptsNoRequests() != closes {
			t.Errorf("it must close: %v", closes)
		}
	}
	f(false, []*x509.Certificate{good, good})
	f(true, []*x509.Certificate{old, good})
	f(true, []*x509.Certificate{good, old, good})
	f(false, []*x509.Certificate{good, old}, []*x509.Certificate{good, good})
}

// TestSilentConnectionEndsWithCertificate: otherwise its next requests count, however long ago the certificate has expired.
func TestSilentConnectionEndsWithCertificate(t *testing.T) {
	t.Parallel()
	p := startProxy(t, func(c *Config) { c.Timeouts.Idle = 2 * time.Hour })
	cfg, now := p.activeConfig.Load(), time.Now()
	ours, theirs := net.Pipe()
	theirs.Close()
	c := &clientConn{server: p.Server, listener: p.listeners[0], socket: ours, stream: tcp.Conn{Conn: ours}, requestCount: 1, recentTime: now,
		cert: &clientCert{end: now.Add(time.Hour)}}
	c.in.Pool = &p.headBuffers
	if c.awaitRequest(cfg); c.idleUntil.After(c.cert.end) {
		t.Errorf("HTTP/1.1 waits until %v", c.idleUntil)
	}
	frames := &frameTransport{conn: c}
	for running := range 2 {
		frames.update(fixedState{state: http2.State{Total: 2, Running: running}}, cfg, now)
		frames.waited = cfg.Timeouts.Idle
		if wait := frames.patience(cfg, now, false); wait > time.Hour || c.idleUntil.After(c.cert.end) {
			t.Errorf("with %d streams, it waits for %v, or until %v", running, wait, c.idleUntil)
		}
	}
}

type fixedState struct {
	streamCarrier
	state http2.State
}

func (f fixedState) State() http2.State { return f.state }

func TestRefusedCertificateIsLogged(t *testing.T) {
	t.Parallel()
	own, other := newTestCert(t, "a.test"), newTestCert(t, "b.test")
	var logged strings.Builder
	st := &listenerState{}
	client := startMember(t, func(c net.Conn) { // only TLS cares which side has dialed
		io.ReadAll(tls.Client(c, &tls.Config{RootCAs: own.pool, ServerName: "a.test",
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &other.Certificate, nil }}))
	})
	c := &clientConn{server: &Server{log: zerolog.New(&logged)}, addrText: "192.0.2.1"}
	for range 2 * failureLogsMax {
		near := dial(t, client)
		server := &tls.Config{Certificates: []tls.Certificate{own.Certificate}, ClientCAs: own.pool, ClientAuth: tls.VerifyClientCertIfGiven}
		c.logRefusedCert(st, tls.Server(near, server).Handshake())
		c.logRefusedCert(st, io.EOF)
		near.Close()
	}
	if got := logged.String(); strings.Count(got, "unknown authority") != failureLogsMax || strings.Count(got, "\n") != failureLogsMax || !strings.Contains(got, "192.0.2.1") {
		t.Errorf("logged %s", got)
	}
}
