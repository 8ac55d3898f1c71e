package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/cgroup"
	"jetway/proxy/tcp"
	"jetway/test/harness"
)

// smallProxy starts a proxy with this memory limit.
func smallProxy(t *testing.T, limit int64, members ...string) *testProxy {
	t.Helper()
	t.Setenv("GOMEMLIMIT", "set")
	before := debug.SetMemoryLimit(limit)
	defer debug.SetMemoryLimit(before)
	return startProxy(t, nil, members...)
}

// halfSent opens a connection that sends 20 KB of headers without their end.
func halfSent(t *testing.T, p *testProxy) net.Conn {
	t.Helper()
	c := dial(t, p.address)
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nCookie: "+strings.Repeat("a", 20<<10))
	return c
}

// idleClients counts the connections that wait for another request.
func idleClients(p *testProxy) (n int) {
	p.conns.each(func(c *clientConn) {
		socket, hasLoop := c.socket.(*tcp.Socket)
		if _, idle := c.waitsForClient(); idle && (!hasLoop || socket.Awaited()) {
			n++
		}
	})
	return n
}

// TestShortMemoryClosesTheSlowest: the oldest unfinished headers are closed
// first. A request in progress and a client that is idle for a moment stay.
func TestShortMemoryClosesTheSlowest(t *testing.T) {
	release := make(chan struct{})
	echo := echoMember(plainAnswer)
	p := smallProxy(t, 1<<20, startMember(t, func(c net.Conn) {
		buf := make([]byte, 4096)
		n, _ := c.Read(buf)
		if bytes.Contains(buf[:n], []byte("/slow")) {
			<-release
		}
		io.WriteString(c, plainAnswer)
		echo(c)
	}))
	slow := dial(t, p.address)
	io.WriteString(slow, strings.Replace(plainRequest, "/services/echo", "/slow", 1))
	harness.Eventually(t, "a request is in progress", func() bool { return p.InFlight() == 1 })
	before := p.memory.estimate.Load()
	first := halfSent(t, p)
	harness.Eventually(t, "the first half-sent headers are read", func() bool { return p.memory.estimate.Load() > before+(20<<10) })
	idle := dial(t, p.address)
	askPlain(t, idle)
	harness.Eventually(t, "Jetway waits for the next request", func() bool { return idleClients(p) == 1 })
	for p.memory.closed.Load() == 0 {
		halfSent(t, p)
		if p.clientMemory() > 1<<20 {
			t.Fatal("no connection was closed")
		}
	}
	if _, err := first.Read(make([]byte, 1)); err == nil || tcp.TimedOut(err) {
		t.Errorf("the oldest half-sent headers: %v, want a closed connection", err)
	}
	askPlain(t, idle)
	close(release)
	if n, err := slow.Read(make([]byte, 4096)); err != nil || n == 0 {
		t.Errorf("the request in progress: %v", err)
	}
	if what := p.memory.warning(time.Now()); !strings.Contains(what, "memory is short") {
		t.Errorf("warning %q", what)
	}
}

// TestShortMemoryClosesTheIdlest: if idle clients need most of the memory,
// those that are idle for longest are closed. Unfinished headers stay.
func TestShortMemoryClosesTheIdlest(t *testing.T) {
	p := smallProxy(t, 1<<20, startMember(t, echoMember(plainAnswer)))
	half := dial(t, p.address)
	io.WriteString(half, plainRequest[:20])
	var conns []net.Conn
	for p.memory.closed.Load() == 0 {
		c := dial(t, p.address)
		askPlain(t, c)
		if conns = append(conns, c); len(conns) > 200 {
			t.Fatal("no connection was closed")
		}
		harness.Eventually(t, "Jetway waits for the next requests", func() bool { return idleClients(p) == len(conns) || p.memory.closed.Load() > 0 })
	}
	if _, err := conns[0].Read(make([]byte, 1)); err == nil || tcp.TimedOut(err) {
		t.Errorf("the idlest connection: %v, want a closed one", err)
	}
	askPlain(t, conns[len(conns)-1])
	io.WriteString(half, plainRequest[20:])
	if n, err := half.Read(make([]byte, 4096)); err != nil || n == 0 {
		t.Errorf("the unfinished headers: %v", err)
	}
}

// closeFunc is a socket that calls a function when it is closed.
type closeFunc struct {
	net.Conn
	f func()
}

func (c closeFunc) Close() error { c.f(); return nil }

// TestShortMemoryKeepsNewRequests: choosing among many connections takes time.
// A client that sends a request in the meantime keeps its connection.
func TestShortMemoryKeepsNewRequests(t *testing.T) {
	s := &Server{}
	s.memory.start(1 << 30)
	var conns []*clientConn
	for i := range 4 {
		c := &clientConn{server: s}
		c.setWaitingForClientSince(time.Now().Add(time.Duration(i-10) * time.Second))
		c.addMemory(connMemory)
		s.conns.add(c, 0)
		conns = append(conns, c)
		c.socket = closeFunc{f: func() { conns[1].setWaitingForClientSince(time.Time{}) }} // its request arrives
	}
	s.shedLocked(2 * connMemory)
	for i, want := range []bool{true, false, true, false} {
		if got := conns[i].closedFor.Load() != 0; got != want {
			t.Errorf("connection %d closed: %v", i, got)
		}
	}
}

// TestShortMemoryRefuses: if all clients wait for members, Jetway closes none,
// and refuses new ones until there is memory again.
func TestShortMemoryRefuses(t *testing.T) {
	harness.Thorough(t)
	release := make(chan struct{})
	var reached atomic.Int64 // requests at the member
	p := smallProxy(t, 1<<20, startMember(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		reached.Add(1)
		<-release
		io.WriteString(c, plainAnswer)
	}))
	var waiting []net.Conn
	for refused := false; !refused; {
		c := dial(t, p.address)
		io.WriteString(c, plainRequest)
		harness.Eventually(t, "the request is at the member or refused", func() bool {
			answer := make([]byte, 4096)
			c.SetReadDeadline(time.Now().Add(time.Millisecond))
			n, _ := c.Read(answer)
			refused = bytes.HasPrefix(answer[:n], []byte("HTTP/1.1 503 "))
			return refused || reached.Load() > int64(len(waiting))
		})
		if !refused {
			waiting = append(waiting, c)
		}
	}
	if n := p.memory.closed.Load(); n > 0 || len(waiting) < 10 {
		t.Errorf("%d connections were closed, %d requests are in progress", n, len(waiting))
	}
	close(release)
	for _, c := range waiting {
		c.SetReadDeadline(time.Now().Add(harness.ClientTimeout))
		if n, err := c.Read(make([]byte, 4096)); err != nil || n == 0 {
			t.Fatalf("a request in progress: %v", err)
		}
		c.Close()
	}
	harness.Eventually(t, "there is room again", func() bool { return !p.memory.full.Load() })
	askPlain(t, dial(t, p.address))
}

// TestMemoryIsCounted: the estimate returns to zero when all clients are gone,
// whatever they did.
func TestMemoryIsCounted(t *testing.T) {
	t.Parallel()
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, plainAnswer)
		io.Copy(io.Discard, c)
	}))
	halfSent(t, p).Close()
	c := dial(t, p.address)
	askPlain(t, c)
	io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n20000\r\n"+strings.Repeat("a", 100<<10))
	harness.Eventually(t, "the body is counted", func() bool { return p.memory.estimate.Load() > connMemory+awakeMemory+largeBufferSize })
	c.Close()
	harness.Eventually(t, "nothing is counted", func() bool { return p.memory.estimate.Load() == 0 && p.conns.len() == 0 })
}

// TestRealUseOfMemory: memory that the estimate does not include counts, too.
func TestRealUseOfMemory(t *testing.T) {
	p := startProxy(t, nil, startMember(t, echoMember(plainAnswer)))
	for range 20 {
		halfSent(t, p)
	}
	harness.Eventually(t, "all are counted", func() bool { return p.memory.estimate.Load() > 20*(20<<10) })
	g := &cgroup.Group{Limit: 100 << 30, Usage: filepath.Join(t.TempDir(), "usage")}
	f := func(percent int64, closes bool) {
		t.Helper()
		if err := os.WriteFile(g.Usage, fmt.Append(nil, g.Percent(percent)), 0o644); err != nil {
			t.Fatal(err)
		}
		before := p.memory.closed.Load()
		p.checkMemory(g, time.Now())
		if n := p.memory.closed.Load() - before; n > 0 != closes || n > 10 {
			t.Errorf("%d%% in use: %d connections closed", percent, n)
		}
	}
	f(85, false)
	f(95, true)
	g.Stat = filepath.Join(t.TempDir(), "stat")
	if err := os.WriteFile(g.Stat, fmt.Appendf(nil, "anon %d\n", g.Percent(60)), 0o644); err != nil {
		t.Fatal(err)
	}
	f(95, false) // other processes use most of it
}

// TestShortMemorySparesWhoWaitsForJetway: in a flood, a request can lie in its socket for long before Jetway reads it.
func TestShortMemorySparesWhoWaitsForJetway(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs event loops")
	}
	c := &clientConn{socket: new(tcp.Socket)}
	if !c.awaitsItsTurn(turnWaitMax/2) || c.awaitsItsTurn(2*turnWaitMax) {
		t.Error("a connection that nobody reads must be spared, but only for a while")
	}
}

func TestCrowdWaitsInTheKernel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, brake := &Server{}, acceptBrake{}
		s.memory.start(1 << 30)
		f := func(percent int64, clients int, want time.Duration) {
			t.Helper()
			s.memory.estimate.Store(s.memory.percent(percent))
			begun := time.Now()
			for range clients {
				brake.wait(s)
			}
			if time.Since(begun) != want {
				t.Errorf("at %d %%: waited for %v, want %v", percent, time.Since(begun), want)
			}
		}
		f(50, 5000, turnWaitMax) // then it lets go
		f(30, 100, 0)
		f(50, 100, 100*time.Millisecond)
	})
}

// TestCollectedBodiesStayInTheBudget: they are admitted while they are small, and fast clients are not closed.
func TestCollectedBodiesStayInTheBudget(t *testing.T) {
	p := smallProxy(t, 10<<20)
	c, bodies, refused := &clientConn{server: p.Server}, make([][]byte, 20), 0
	for range 100 {
		for i := range bodies {
			if c.growCounted(&bodies[i], 10<<10, 1<<20) {
				bodies[i] = append(bodies[i], make([]byte, 10<<10)...)
			} else {
				refused++
			}
		}
	}
	held := int64(0)
	for _, body := range bodies {
		held += int64(cap(body))
	}
	if counted := p.memory.estimate.Load(); refused == 0 || counted != held || held > p.memory.percent(refusePercent) || held < p.memory.percent(clientsPercent) {
		t.Errorf("%d pieces are refused, %d bytes held and %d counted", refused, held, counted)
	}
}
