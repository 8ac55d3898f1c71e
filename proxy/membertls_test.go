package proxy

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/test/harness"
)

// corked collects the written data until release.
type corked struct {
	net.Conn
	data []byte
	on   bool
}

func (c *corked) Write(b []byte) (int, error) {
	if !c.on {
		return c.Conn.Write(b)
	}
	c.data = append(c.data, b...)
	return len(b), nil
}

// TestExtraDataOverTLS: if a member sends more than its response, package tls can
// have read it already. The next request must not get it as its response.
func TestExtraDataOverTLS(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	f := func(extra string, reused bool) {
		t.Helper()
		var conns atomic.Int32
		address := startMember(t, func(c net.Conn) {
			conns.Add(1)
			cork := &corked{Conn: c}
			member, buf := tls.Server(cork, &tls.Config{Certificates: server.TLS.Certificates}), make([]byte, 4096)
			for n := 0; ; n = 0 {
				for !strings.HasSuffix(string(buf[:n]), "\r\n\r\n") {
					m, err := member.Read(buf[n:])
					if err != nil {
						return
					}
					n += m
				}
				cork.on = true
				member.Write([]byte(plainAnswer))
				if extra != "" {
					member.Write([]byte(extra))
				}
				cork.on = false
				c.Write(cork.data) // in one piece
				cork.data = nil
			}
		})
		host, port, _ := net.SplitHostPort(address)
		n, _ := net.LookupPort("tcp", port)
		p := startCluster(t, nil, balancer.ClusterConfig{MemberScheme: balancer.SchemeHTTPS, MemberTLS: balancer.MemberTLS{Insecure: true}},
			[]balancer.Member{{ID: "m", Domain: "d", Host: host, HTTPS: uint16(n), Weight: 1}})
		client := dial(t, p.address)
		for range 3 {
			askPlain(t, client)
		}
		if n := conns.Load(); (n < 3) != reused { // if a connection takes long, Jetway opens another one
			t.Errorf("extra data %q: %d connections for 3 requests", extra, n)
		}
	}
	f("", true)
	f(plainAnswer, false)
}

// askPlain sends a plain request and reads the response.
func askPlain(t *testing.T, c net.Conn) {
	t.Helper()
	io.WriteString(c, plainRequest)
	buf := make([]byte, 4096)
	for n := 0; !bytes.HasSuffix(buf[:n], []byte("0123456789")); {
		m, err := c.Read(buf[n:])
		if err != nil {
			t.Fatal(err)
		}
		n += m
	}
}

// testCert is a certificate that has signed itself.
type testCert struct {
	tls.Certificate
	certFile, keyFile string
	pool              *x509.CertPool
}

func newTestCert(t *testing.T, names ...string) testCert {
	t.Helper()
	leaf, certPEM, keyPEM := harness.Certificate(t, names...)
	dir := t.TempDir()
	c := testCert{certFile: filepath.Join(dir, "crt"), keyFile: filepath.Join(dir, "key"), pool: x509.NewCertPool()}
	c.pool.AddCert(leaf)
	os.WriteFile(c.certFile, []byte(certPEM), 0o600)
	os.WriteFile(c.keyFile, []byte(keyPEM), 0o600)
	var err error
	if c.Certificate, err = tls.LoadX509KeyPair(c.certFile, c.keyFile); err != nil {
		t.Fatal(err)
	}
	return c
}

// startTLSCluster starts a proxy for all hosts. Its member responds with the server name and the client's port.
func startTLSCluster(t *testing.T, member *tls.Config, c balancer.ClusterConfig) *testProxy {
	t.Helper()
	c.MemberScheme = balancer.SchemeHTTPS
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.TLS.ServerName, " ", r.RemoteAddr) }))
	s.TLS, s.EnableHTTP2, s.Config.ErrorLog = member, c.MemberProtocol == balancer.MemberHTTP2, log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	p := startCluster(t, nil, c, []balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTPS: portOf(t, s.Listener.Addr().String()), Weight: 1}})
	routing := testRouting(t, c)
	routing.Clusters[0].Hosts = []string{"*"}
	p.router.Configure(routing)
	return p
}

// askHost returns the status and the body of the response for a host.
func askHost(t *testing.T, p *testProxy, host string) string {
	t.Helper()
	head, body, _ := strings.Cut(say(t, p.address, "GET / HTTP/1.0\r\nHost: "+host+"\r\n\r\n"), "\r\n\r\n")
	return head[9:13] + body
}

// TestRefusedTLS: the first request for which one side refuses the certificate of the other one lets the
// health check decide, and names the cause.
func TestRefusedTLS(t *testing.T) {
	t.Parallel()
	member, own := newTestCert(t, "m.test"), newTestCert(t, "jetway.test")
	f := func(c balancer.MemberTLS, cause string) {
		t.Helper()
		for _, protocol := range []balancer.MemberProtocol{balancer.MemberHTTP1, balancer.MemberHTTP2} {
			c.CAFile = member.certFile
			p := startTLSCluster(t, &tls.Config{Certificates: []tls.Certificate{member.Certificate}, ClientCAs: own.pool, ClientAuth: tls.RequireAndVerifyClientCert},
				balancer.ClusterConfig{MemberTLS: c, MemberProtocol: protocol, Health: balancer.HealthConfig{Type: balancer.CheckTCP, Failures: 5, Fall: 3, Interval: time.Hour}})
			passChecks(p)
			got, check := askHost(t, p, "a.test"), p.router.Table().Checks()[0]
			if cause == "" {
				if !strings.HasPrefix(got, "200") {
					t.Errorf("%s: %q", protocol, got)
				}
				continue
			}
			check.RecordResult(time.Now().UnixNano(), balancer.CheckResult{Err: io.EOF, TestedFailingEndpoint: check.Urgent()})
			if s := p.router.Table().Upstreams()[0].Status(time.Now().UnixNano()); !strings.HasPrefix(got, "502") || !strings.Contains(s.Reason, cause) {
				t.Errorf("%s: %q, and the member is %s: %q", protocol, got, s.State, s.Reason)
			}
		}
	}
	f(balancer.MemberTLS{ServerName: "m.test", CertFile: own.certFile, KeyFile: own.keyFile}, "")
	f(balancer.MemberTLS{ServerName: "other.test"}, "not other.test")
	f(balancer.MemberTLS{ServerName: "m.test"}, "certificate required")
}

// TestRefusedRenegotiation: the log names the cause, but the member is not taken for one that refuses all requests.
func TestRefusedRenegotiation(t *testing.T) {
	t.Parallel()
	e := startProxy(t, nil, startMember(t, func(net.Conn) {})).router.Table().Upstreams()[0].Endpoints()[0]
	var logged bytes.Buffer
	p := &endpointPool{pools: NewPools(zerolog.New(&logged)), endpoint: e, tls: &memberTLS{Config: &tls.Config{}, endpointTLS: &endpointTLS{}}}
	for range 2 {
		p.noteTLSError(&net.OpError{Op: "local error", Err: tls.AlertError(100)})
	}
	if strings.Count(logged.String(), "no renegotiation") != 1 {
		t.Errorf("want the cause once in %q", &logged)
	}
	if r := p.tls.refusal.Load(); r != nil && r.err != nil {
		t.Errorf("it counts as a refusal: %v", r.err)
	}
}

func TestCertificateThatCannotBeParsed(t *testing.T) {
	t.Parallel()
	broken := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{{0x30, 0}}, PrivateKey: newTestCert(t, "m.test").PrivateKey}}}
	e := startProxy(t, nil, startMember(t, func(c net.Conn) { tls.Server(c, broken).Handshake() })).router.Table().Upstreams()[0].Endpoints()[0]
	var logged bytes.Buffer
	p := &endpointPool{pools: NewPools(zerolog.New(&logged)), endpoint: e, tls: &memberTLS{Config: &tls.Config{InsecureSkipVerify: true}, endpointTLS: &endpointTLS{}}}
	conn, err := net.Dial("tcp", e.Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := p.handshake(t.Context(), conn); err == nil || !strings.Contains(logged.String(), "x509: malformed") {
		t.Errorf("%v, and the log has %q", err, &logged)
	}
}

// TestHostAsSNI: each host has connections of its own, with a certificate for it or for the member.
func TestHostAsSNI(t *testing.T) {
	t.Parallel()
	cert := newTestCert(t, "a.test", "b.test", "m.test")
	for _, protocol := range []balancer.MemberProtocol{balancer.MemberHTTP1, balancer.MemberHTTP2} {
		start := func(c balancer.MemberTLS) *testProxy {
			c.HostAsSNI = true
			return startTLSCluster(t, &tls.Config{Certificates: []tls.Certificate{cert.Certificate}}, balancer.ClusterConfig{MemberProtocol: protocol, MemberTLS: c})
		}
		f := func(p *testProxy, host, want string) string {
			t.Helper()
			got := askHost(t, p, host)
			if !strings.HasPrefix(got, want) {
				t.Errorf("%s, %s: %q, want %q", protocol, host, got, want)
			}
			return got
		}
		p := start(balancer.MemberTLS{CAFile: cert.certFile})
		first := f(p, "a.test", "200 a.test ")
		f(p, "B.test:80", "200 b.test ")
		f(p, "c.test", "502")
		f(p, "a.test", first) // the same connection
		f(start(balancer.MemberTLS{CAFile: cert.certFile, ServerName: "m.test"}), "c.test", "200 c.test ")
		f(start(balancer.MemberTLS{CAFile: newTestCert(t, "a.test").certFile}), "a.test", "502")
		if protocol == balancer.MemberHTTP1 {
			pool := p.router.Table().Upstreams()[0].Endpoints()[0].ConnPool.(*endpointPool)
			pool.closeExpired(time.Now().Add(idleTimeoutDefault))
			pool.eachHostPool(func(own *endpointPool) { t.Errorf("%s still has a pool", own.tls.host) })
		}
	}
}

// TestCauseOfUntrustedMember: a further name, which the certificate lacks, does not hide it.
func TestCauseOfUntrustedMember(t *testing.T) {
	cert, _, _ := harness.Certificate(t, "a.test")
	err := verifyMember(tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}, x509.NewCertPool(), "a.test", "b.test")
	if _, is := errors.AsType[x509.UnknownAuthorityError](err); !is {
		t.Error(err)
	}
}
