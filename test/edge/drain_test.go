package edge

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// longLived responds to an upgrade with a tunnel, to /long with a piece every
// 100 ms until stop is closed, and to everything else immediately.
func longLived(stop <-chan struct{}) harness.Script {
	return func(c *harness.MemberConn, r *harness.Request) {
		switch {
		case strings.Contains(string(r.Head), "Upgrade:"):
			c.Send(switching)
			c.EchoTunnel("")
		case strings.HasPrefix(r.Line, "GET /long "):
			c.Send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for c.Send("1\r\nx\r\n") == nil {
				select {
				case <-stop:
					c.Send("0\r\n\r\n")
					return
				case <-tick.C:
				}
			}
		default:
			harness.Echo(c, r)
		}
	}
}

// alive has a WebSocket, a long response in progress, and an idle connection.
type alive struct{ tunnel, answer, idle *harness.Client }

func startAlive(t testing.TB, addr string, m *harness.TestMember) *alive {
	t.Helper()
	before := len(m.Requests())
	a := &alive{harness.Dial(t, addr), harness.Dial(t, addr), harness.Dial(t, addr)}
	if _, status := ask(t, a.tunnel, upgrade); status != 101 {
		t.Fatalf("upgrade: %d", status)
	}
	if _, status := ask(t, a.idle, get("/")); status != 200 {
		t.Fatalf("idle: %d", status)
	}
	a.answer.Send(get("/long"))
	harness.Eventually(t, "the long answer is under way", func() bool { return len(m.Requests()) == before+3 })
	return a
}

// ping sends data through the tunnel and checks the reply.
func (a *alive) ping(t testing.TB, when string) {
	t.Helper()
	a.tunnel.Send("ping")
	if got := a.tunnel.Raw(4, harness.ClientTimeout); got != "ping" {
		t.Errorf("%s the tunnel gives %q", when, got)
	}
}

// TestDrainOnStop: running requests and tunnels continue, idle connections
// close, and new ones are refused.
func TestDrainOnStop(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	stop := make(chan struct{})
	m := harness.StartMember(t, "m", longLived(stop))
	s := newSite(t, m)
	j := s.start(t)
	a := startAlive(t, s.addr(), m)
	j.Signal(syscall.SIGTERM)
	if err := a.idle.AwaitEOF(harness.ClientTimeout); err != nil {
		t.Errorf("idle connection: %v, want its end", err)
	}
	harness.Eventually(t, "nothing new is accepted", func() bool { return refused(s.addr()) })
	if status, body := j.Get("/ready"); status != 503 {
		t.Errorf("/ready: %d %s, want 503 while draining", status, body)
	}
	for range 5 {
		a.ping(t, "while draining")
		time.Sleep(200 * time.Millisecond) // over more than a second
	}
	close(stop)
	if got, err := a.answer.Await("GET", harness.ClientTimeout); err != nil || !got.Complete || got.Status != 200 {
		t.Errorf("the long answer: %v, complete %v", err, got.Complete)
	}
	a.ping(t, "after the long answer")
	a.tunnel.Close()
	awaitEnd(t, j)
}

func awaitEnd(t testing.TB, j *harness.Jetway) {
	t.Helper()
	select {
	case <-j.Gone():
	case <-time.After(harness.ClientTimeout):
		t.Fatal("Jetway does not end")
	}
}

// refused reports whether connections to addr are refused.
func refused(addr string) bool {
	c, err := tryDial(addr)
	if err == nil {
		c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// TestDrainCut: at the end of timeouts.drain, Jetway cuts off everything and
// exits with 1.
func TestDrainCut(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := harness.StartMember(t, "m", longLived(nil))
	s := newSite(t, m)
	s.timeouts = "drain: 1s"
	j := s.start(t, harness.ExitCode(1))
	a := startAlive(t, s.addr(), m)
	start := time.Now()
	j.Signal(syscall.SIGTERM)
	got, err := a.answer.Await("GET", harness.ClientTimeout)
	if !ended(err) || got.Complete {
		t.Error("the long answer looks whole")
	}
	between(t, "drain", time.Since(start), 900*time.Millisecond, 2500*time.Millisecond)
	if err := a.tunnel.AwaitEOF(harness.ClientTimeout); err != nil && !strings.Contains(err.Error(), "reset") {
		t.Errorf("tunnel: %v, want its end", err)
	}
	awaitEnd(t, j)
	between(t, "stop", time.Since(start), 900*time.Millisecond, 4*time.Second)
}

// TestDrainSlowClients: unfinished headers or TLS handshakes do not delay the
// stop for longer than timeouts.drain, and neither does a request that was cut
// off.
func TestDrainSlowClients(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, j, _ := edge(t, nil, func(s *site) { s.timeouts = "drain: 1s" })
	half := harness.Dial(t, s.addr())
	half.Send("GET / HTTP/1.1\r\nHost: ")
	silent := harness.Dial(t, s.addr())
	harness.Eventually(t, "both are open", func() bool { return j.Metric("jetway_open_connections") == "2" })
	start := time.Now()
	j.Signal(syscall.SIGTERM)
	if err := silent.AwaitEOF(harness.ClientTimeout); err != nil {
		t.Errorf("silent connection: %v", err)
	}
	awaitEnd(t, j)
	between(t, "stop", time.Since(start), 0, 2500*time.Millisecond)
}

// TestDrainOnReload: tunnels and long responses continue when a reload changes
// the whole configuration.
func TestDrainOnReload(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	stop := make(chan struct{})
	m, other := harness.StartMember(t, "m", longLived(stop)), harness.StartMember(t, "other", nil)
	s := newSite(t, m)
	j := s.start(t)
	a := startAlive(t, s.addr(), m)
	changed := *s
	changed.member, changed.limits, changed.timeouts = other.Port, "header_bytes: 8KiB", "total: 5s"
	begun := time.Now()
	for range 3 {
		mustReload(t, j, changed.String())
		if got := want(t, s.addr(), get("/"), 200); string(got.Body) != "other GET /" {
			t.Errorf("after the reload: %s", got.Body)
		}
		a.ping(t, "after a reload")
		mustReload(t, j, s.String())
		a.ping(t, "after a reload back")
	}
	if _, status := ask(t, a.idle, get("/")); status != 200 {
		t.Errorf("the idle connection: %d", status)
	}
	time.Sleep(max(0, 5500*time.Millisecond-time.Since(begun))) // by now, the long response has taken longer than the total timeout of the other file
	close(stop)
	if got, err := a.answer.Await("GET", harness.ClientTimeout); err != nil || !got.Complete {
		t.Errorf("the long answer: %v, complete %v", err, got.Complete)
	}
	a.tunnel.Close()
}

// removed is a site after a reload has removed a listener in use.
type removed struct {
	*site
	*alive
	stop  chan struct{} // ends the long response
	since time.Time     // shortly before the reload
}

func removeListener(t testing.TB, timeouts string) removed {
	t.Helper()
	r := removed{stop: make(chan struct{})}
	m := harness.StartMember(t, "m", longLived(r.stop))
	r.site = newSite(t, m)
	r.timeouts = timeouts
	extra := harness.FreePort(t)
	both := *r.site
	both.listeners = fmt.Sprintf("    - {name: extra, address: \"127.0.0.1:%d\"}\n", extra)
	j := both.start(t)
	r.alive = startAlive(t, harness.Loopback(extra), m)
	r.since = time.Now()
	mustReload(t, j, r.site.String())
	if !refused(harness.Loopback(extra)) {
		t.Error("the removed listener still accepts")
	}
	return r
}

// TestDrainRemovedListener: if a reload removes a listener, its requests and
// tunnels continue to their end, and no new ones begin.
func TestDrainRemovedListener(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	r := removeListener(t, "")
	r.ping(t, "after the removal")
	if err := r.idle.AwaitEOF(harness.ClientTimeout); err != nil {
		t.Errorf("idle connection of the removed listener: %v, want its end", err)
	}
	close(r.stop)
	if got, err := r.answer.Await("GET", harness.ClientTimeout); err != nil || !got.Complete {
		t.Errorf("the long answer: %v, complete %v", err, got.Complete)
	}
	if err := r.answer.AwaitEOF(harness.ClientTimeout); err != nil {
		t.Errorf("connection of the removed listener after its answer: %v, want its end", err)
	}
	r.ping(t, "after all others ended")
	want(t, r.addr(), get("/"), 200)
	r.tunnel.Close()
}

// TestDrainRemovedListenerCut: its tunnels end after timeouts.drain.
func TestDrainRemovedListenerCut(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	r := removeListener(t, "drain: 1s")
	if err := r.tunnel.AwaitEOF(harness.ClientTimeout); err != nil && !strings.Contains(err.Error(), "reset") {
		t.Errorf("tunnel of the removed listener: %v, want its end at timeouts.drain", err)
	}
	between(t, "the tunnel's end", time.Since(r.since), 900*time.Millisecond, 3*time.Second)
	want(t, r.addr(), get("/"), 200)
	close(r.stop)
}

// TestRemovedListenerInUse: clients repeat no request, and send the next one as
// soon as they have a response. Removing their listener loses no request,
// because the last response has Connection: close. Connections that have been
// idle for long close immediately.
func TestRemovedListenerInUse(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := harness.StartMember(t, "m", nil)
	s := newSite(t, m)
	extra := harness.FreePort(t)
	both := *s
	both.listeners = fmt.Sprintf("    - {name: extra, address: \"127.0.0.1:%d\"}\n", extra)
	j := both.start(t)
	for round := 1; ; round++ {
		idle := harness.Dial(t, harness.Loopback(extra))
		if _, status := ask(t, idle, get("/")); status != 200 {
			t.Fatalf("idle: %d", status)
		}
		time.Sleep(1200 * time.Millisecond) // from here on it has no goroutine
		var lost atomic.Int32
		var clients sync.WaitGroup
		for range 40 {
			c := harness.Dial(t, harness.Loopback(extra))
			clients.Go(func() {
				for {
					c.Send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0\r\n\r\n")
					got, err := c.Await("POST", harness.ClientTimeout)
					if err != nil {
						lost.Add(1)
						return
					}
					if len(harness.Values(got.Fields, "Connection")) > 0 {
						return
					}
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		mustReload(t, j, s.String())
		if err := idle.AwaitEOF(harness.ClientTimeout); err != nil {
			t.Errorf("idle connection: %v, want its end", err)
		}
		clients.Wait()
		if lost.Load() == 0 {
			return
		}
		if round == 5 { // one round can fail because the machine paused
			t.Fatalf("%d of 40 clients lost a request", lost.Load())
		}
		mustReload(t, j, both.String())
	}
}
