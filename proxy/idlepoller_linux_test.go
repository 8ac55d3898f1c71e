package proxy

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// idle opens n connections. Every second one has had a request.
func idle(t *testing.T, p *testProxy, n int) []net.Conn {
	t.Helper()
	if p.idleConns == nil {
		t.Skip("this system parks nothing")
	}
	conns := make([]net.Conn, n)
	for i := range conns {
		conns[i] = dial(t, p.address)
		if i%2 == 1 { // also the last one, so all were accepted
			askPlain(t, conns[i])
		}
	}
	return conns
}

// TestParkedConnections: idle connections give up their goroutine, get one
// again for a request, and close with the server.
func TestParkedConnections(t *testing.T) {
	t.Parallel()
	p := startProxy(t, nil, startMember(t, echoMember(plainAnswer)))
	conns := idle(t, p, 50)
	harness.Eventually(t, "all connections are parked", func() bool { return p.connsWithGoroutine.Load() == 0 })
	for _, c := range conns[:40] {
		askPlain(t, c)
		askPlain(t, c) // with or without a goroutine, it is served
	}
	if n := p.conns.len(); n != len(conns) {
		t.Fatalf("%d connections, want %d", n, len(conns))
	}
}

// TestParkedConnectionsEnd: idle connections without a goroutine close after
// the idle timeout.
func TestParkedConnectionsEnd(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const end = 3 * moveToPollerAfter // a connection that closes earlier still has its goroutine
	start := time.Now()
	p := startProxy(t, func(c *Config) { c.Timeouts.Header, c.Timeouts.Idle = end, end }, startMember(t, echoMember(plainAnswer)))
	conns := idle(t, p, 10)
	harness.Eventually(t, "all connections are parked", func() bool { return p.connsWithGoroutine.Load() == 0 })
	if n := p.conns.len(); n != len(conns) && time.Since(start) < end { // later, they can have ended
		t.Errorf("only %d of %d were parked", n, len(conns))
	}
	for _, c := range conns {
		if _, err := c.Read(make([]byte, 1)); err != io.EOF {
			t.Fatalf("an idle connection ended with %v", err)
		}
	}
	if took := time.Since(start); took < end || harness.Long() && took > 2*end {
		t.Fatalf("idle connections ended after %v", took)
	}
}

// TestStopAwaitsNewConnections: a client has connected, and sends its first request when
// Jetway already stops.
func TestStopAwaitsNewConnections(t *testing.T) {
	t.Parallel()
	harness.Eventually(t, "a new client is served", func() bool { // it must be quick, which a busy machine may not allow
		p := startProxy(t, nil, startMember(t, echoMember(plainAnswer)))
		if p.idleConns == nil {
			t.Skip("this system parks nothing")
		}
		c := dial(t, p.address)
		harness.Eventually(t, "the connection is parked", func() bool { return p.conns.len() == 1 && p.connsWithGoroutine.Load() == 0 })
		p.stop()
		harness.Eventually(t, "Jetway stops", p.draining.Load)
		time.Sleep(lastRequestWait * 3 / 2)
		io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
		answer, _ := io.ReadAll(c)
		return strings.Contains(string(answer), " 200 OK\r\n")
	})
}
