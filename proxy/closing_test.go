package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/certs"
	"jetway/test/harness"
)

// TestStopBeforeStartAcceptsNobody: the routes and orders for these clients may not have arrived.
func TestStopBeforeStartAcceptsNobody(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 {
		s, err := New(Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", PublicPort: 80}}}, newTestRouter(t, balancer.ClusterConfig{}), testLog())
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Listen(); err != nil {
			t.Fatal(err)
		}
		dial(t, s.Addresses()[0].String())
		if s.Run(ctx); s.stats.acceptedConnections.Load() > 0 {
			t.Fatal("a client is accepted")
		}
	}
}

func TestEmptyLineAfterBodyLeavesConnectionIdle(t *testing.T) {
	t.Parallel()
	p := startProxy(t, nil, startMember(t, confirming(func(*http.Request) {})))
	c := dial(t, p.address)
	io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\nx\r\n")
	if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "it is idle", func() (isIdle bool) {
		p.conns.each(func(c *clientConn) { isIdle = c.awaitsRequest.Load() })
		return isIdle
	})
}

// TestSlowReaderGetsLastResponse: what it sends meanwhile must cause no reset.
func TestSlowReaderGetsLastResponse(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells what it has not sent")
	}
	harness.Thorough(t)
	t.Parallel()
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		http.ReadRequest(bufio.NewReader(c))
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 200000\r\n\r\n")
		c.Write(make([]byte, 200000))
	}))
	c := dial(t, p.address)
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
	time.Sleep(3 * lingerIdle / 2) // the client's silence
	io.WriteString(c, "\r\n")
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err == nil {
		_, err = io.Copy(io.Discard, response.Body)
	}
	if err != nil {
		t.Error(err)
	}
}

// TestClientStopsUploadAtLastResponse: it may, and then waits for the end of the connection. It may also go on.
func TestClientStopsUploadAtLastResponse(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells when it has last sent data")
	}
	harness.Thorough(t)
	t.Parallel()
	for _, stray := range []string{"", "\r\n"} {
		for _, isSecure := range []bool{false, true} {
			t.Run(fmt.Sprintf("%q after the response, TLS %t", stray, isSecure), func(t *testing.T) {
				t.Parallel()
				pauseUploadAtLastResponse(t, stray, isSecure)
			})
		}
	}
}

func pauseUploadAtLastResponse(t *testing.T, stray string, isSecure bool) {
	cert, got, isRead := newTestCert(t, "a.test"), make(chan int64, 1), make(chan struct{})
	p := startProxy(t, func(c *Config) {
		c.Timeouts.Header, c.Timeouts.Idle, c.Timeouts.ResponseIdle = time.Hour, time.Hour, time.Hour
		if isSecure {
			c.Listeners[0].TLS = &TLSConfig{Certificates: []certs.Certificate{{CertFile: cert.certFile, KeyFile: cert.keyFile}}}
		}
	}, startMember(t, func(c net.Conn) {
		if q, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
			io.WriteString(c, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok")
			<-isRead
			io.WriteString(c, stray)
			c.(*net.TCPConn).CloseWrite()
			n, _ := io.Copy(io.Discard, q.Body)
			got <- n
		}
	}))
	var c net.Conn = dial(t, p.address)
	if isSecure {
		routing := testRouting(t, balancer.ClusterConfig{MemberScheme: balancer.SchemeHTTP})
		routing.Listeners[0].TLS = true
		p.router.Configure(routing)
		c = tls.Client(c, &tls.Config{RootCAs: cert.pool, ServerName: "a.test"})
	}
	io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2000000\r\n\r\nx")
	c.Read(make([]byte, 1))
	close(isRead)
	if text, err := io.ReadAll(c); err != nil || !strings.HasSuffix(string(text), "ok") {
		t.Fatalf("got %q, %v", text, err)
	}
	c.Write(make([]byte, 2000000-1))
	if n := <-got; n != 2000000 {
		t.Errorf("after the pause, the member has got %d bytes", n)
	}
}

func TestReloadKeepsListenersWithAnyPortApart(t *testing.T) {
	t.Parallel()
	var cfg Config
	p := startProxy(t, func(c *Config) {
		c.Listeners = append(c.Listeners, ListenerConfig{Name: "inner", Address: "127.0.0.1:0", PublicPort: 81})
		cfg = *c
	})
	for removed := range 2 {
		want := fmt.Sprint(p.Addresses()[removed:])
		cfg.Listeners = cfg.Listeners[removed:]
		commit, _, err := p.Prepare(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if commit(); fmt.Sprint(p.Addresses()) != want {
			t.Errorf("the addresses are %v, want %s", p.Addresses(), want)
		}
	}
}

// TestListenerLosesItsName: a reload gives it to an inner listener, and changes the routes first.
func TestListenerLosesItsName(t *testing.T) {
	t.Parallel()
	var own ListenerConfig
	p := startProxy(t, func(c *Config) { own = c.Listeners[0] })
	for address, status := range map[string]string{own.Address: "503", "127.0.0.2:81": "404"} { // it has no members
		routing := testRouting(t, balancer.ClusterConfig{MemberScheme: balancer.SchemeHTTP, Listeners: []string{own.Name}})
		routing.Addresses = map[string]string{own.Name: address}
		p.router.Configure(routing)
		c := dial(t, p.address)
		io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
		if text, _ := io.ReadAll(c); !strings.HasPrefix(string(text), "HTTP/1.1 "+status) {
			t.Errorf("with the name at %s: %q", address, text)
		}
	}
}

// TestNewRoutesGetNewSettings: they allow an address that the client can claim only under the old ones.
func TestNewRoutesGetNewSettings(t *testing.T) {
	t.Parallel()
	var cfg Config
	p := startProxy(t, func(c *Config) {
		c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
		cfg = *c
	})
	c, routing := dial(t, p.address), testRouting(t, balancer.ClusterConfig{MemberScheme: balancer.SchemeHTTP, AllowFrom: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}})
	p.router.Configure(routing)
	const begin, end = "GET / HTTP/1.1\r\nHost: a.test\r\n", "X-Forwarded-For: 10.0.0.1\r\n\r\n"
	in := bufio.NewReader(c)
	want := func(text string, status int) {
		t.Helper()
		io.WriteString(c, text)
		res, err := http.ReadResponse(in, nil)
		if err != nil || res.StatusCode != status {
			t.Fatalf("%v, %v; want %d", res, err, status)
		}
		res.Body.Close()
	}
	want(begin+end+begin, 503) // it has no members
	cfg.TrustedProxies, cfg.Origin = nil, new(balancer.Origin)
	commit, _, err := p.Prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer commit()
	routing.Origin = cfg.Origin
	p.router.Configure(routing)
	want(end, 404)
}

// TestPauseWaitsForWriteOfLostConnection: unlike a member that has closed it, that one may still work.
func TestPauseWaitsForWriteOfLostConnection(t *testing.T) {
	t.Parallel()
	p := startProxy(t, nil)
	for want, isLost := range []bool{false, true} {
		r := new(request)
		r.server, r.table, r.conn = p.Server, p.router.Table(), new(clientConn)
		r.flight.tenant, r.flight.writes = []byte("acme"), true
		p.flights.enter(&r.flight, 0)
		r.endFlightAttempt(memberDisconnected, true, isLost)
		if r.flight.leave(); len(p.flights.abandoned) != want {
			t.Errorf("lost: %t; a pause waits for %v", isLost, p.flights.abandoned)
		}
	}
}

func TestAbandonedFor(t *testing.T) {
	s := new(Server)
	s.flights.abandon(&flight{tenant: []byte("over")}, -time.Second)
	if d := s.AbandonedFor(); d != 0 {
		t.Errorf("a stop waits %s for nothing", d)
	}
	s.flights.abandon(&flight{tenant: []byte("acme")}, time.Hour)
	if d := s.AbandonedFor(); d < time.Hour/2 {
		t.Errorf("a stop waits only %s", d)
	}
}
