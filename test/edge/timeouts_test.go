package edge

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestTimeoutHeader: the time counts from the first byte, so a slow client gets
// 408. The connection of a silent one closes without a response.
func TestTimeoutHeader(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, _, m := edge(t, nil, func(s *site) { s.timeouts = "header: 2s" })
	t.Cleanup(func() {
		if n := len(m.Requests()); n > 1 {
			t.Errorf("%d requests at the member, want the whole one", n)
		}
	})
	f := func(name string, before func(*harness.Client), first string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			start := time.Now()
			c := harness.Dial(t, s.addr())
			before(c)
			c.Send(first)
			sent := drip(c, "a", 50*time.Millisecond, forever)
			a, err := c.Await("GET", harness.ClientTimeout)
			if err != nil || a.Status != 408 {
				t.Errorf("%v %+v, want 408", err, a)
			}
			between(t, "408", time.Since(start), 1900*time.Millisecond, 3*time.Second)
			c.Close()
			<-sent
		})
	}
	nothing := func(*harness.Client) {}
	f("request line", nothing, "GET /")
	f("field", nothing, "GET / HTTP/1.1\r\nHost: a.test\r\nX: ")
	f("second request", func(c *harness.Client) { ask(t, c, get("/")) }, "GET / HTTP/1.1\r\nX: ")
	start := time.Now()
	c := harness.Dial(t, s.addr())
	if err := c.AwaitEOF(harness.ClientTimeout); err != nil {
		t.Errorf("silent connection: %v, want its end", err)
	}
	between(t, "silence", time.Since(start), 1900*time.Millisecond, 3*time.Second)
}

// TestTimeoutBodyMinRate: if connections are short, a body must reach its rate
// on average, after a grace period of timeouts.header.
func TestTimeoutBodyMinRate(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, _, m := edge(t, nil, func(s *site) {
		s.timeouts, s.limits = "header: 1s, body_min_rate: 1KiB", "connections: 20"
	})
	for range 15 { // three quarters of the limit
		harness.Eventually(t, "the client is served", func() bool { // a busy machine can send its request too late
			_, status := ask(t, harness.Dial(t, s.addr()), get("/"))
			return status == 200
		})
	}
	t.Cleanup(func() {
		harness.Eventually(t, "all connections to the member but idle ones are freed", func() bool { return m.OpenConns() <= 1 })
	})
	f := func(name, head, piece string, times, status int, least, most time.Duration) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Dial(t, s.addr())
			start := time.Now()
			c.Send(head)
			sent := drip(c, piece, 100*time.Millisecond, times)
			a, err := c.Await("POST", harness.ClientTimeout)
			if err != nil || a.Status != status {
				t.Errorf("%v %+v, want %d", err, a, status)
			}
			between(t, "the response", time.Since(start), least, most)
			c.Close()
			<-sent
		})
	}
	chunked := strings.Replace(get("/", "Transfer-Encoding: chunked"), "GET", "POST", 1)
	// At 500 B/s, the body is too slow after 1 s / (1 - 500/1024), or earlier
	// if the machine has delayed this test.
	least := 900 * time.Millisecond
	if harness.Long() {
		least = 1200 * time.Millisecond
	}
	f("dripped", post(1<<20), strings.Repeat("x", 50), forever, 408, least, 3500*time.Millisecond)
	f("dripped in chunks", chunked, "32\r\n"+strings.Repeat("x", 50)+"\r\n", forever, 408, least, 3500*time.Millisecond)
	f("nothing", post(10), "", 1, 408, 900*time.Millisecond, 2500*time.Millisecond)
	f("fast enough", post(20*4000), strings.Repeat("x", 4000), 20, 200, 1800*time.Millisecond, 4*time.Second)
}

// TestSlowUpload: while connections are not short, only silence ends a body. So
// a client can send a short line from time to time.
func TestSlowUpload(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	chunked := strings.Replace(get("/", "Transfer-Encoding: chunked"), "GET", "POST", 1)
	f := func(name, timeouts, head, line string, times int, end string, status int) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _, m := edge(t, nil, func(s *site) { s.timeouts = "header: 1s, body_min_rate: 1KiB" + timeouts })
			c := harness.Dial(t, s.addr())
			c.Send(head)
			<-drip(c, line, 250*time.Millisecond, times)
			if a, got := ask(t, c, end); got != status {
				t.Errorf("%d %s, want %d", got, a.Body, status)
			}
			harness.Eventually(t, "the member is free", func() bool { return m.OpenConns() <= 1 })
		})
	}
	f("lines", "", chunked, "5\r\nline\n\r\n", 10, "0\r\n\r\n", 200)
	f("known length", "", post(51), "line\n", 10, "x", 200)
	f("silence", ", idle: 1s", post(10), "line\n", 1, "", 408)
	f("silence in chunks", ", idle: 1s", chunked, "5\r\nline\n\r\n", 1, "", 408)
}

// TestTimeoutBodySlowMember: if the member is slow, the client is not to blame.
// The rate counts only while Jetway waits for the client.
func TestTimeoutBodySlowMember(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	pause, rate := 6*time.Second, "3MiB" // twice the time that the rate allows for the buffers between client and member
	if !harness.Full() {
		pause, rate = 3*time.Second, "6MiB"
	}
	s, _, _ := edge(t, func(c *harness.MemberConn, r *harness.Request) {
		time.Sleep(pause) // reads nothing in this time
		harness.Echo(c, r)
	}, func(s *site) { s.timeouts, s.limits = "header: 1s, body_min_rate: "+rate, "connections: 1" }) // so the rate counts
	const size = 40 << 20
	request := []byte(post(size) + strings.Repeat("x", size)) // before connecting, because allocating this memory takes time
	// If this process is paused, the client is too slow.
	harness.EventuallyNil(t, "200, because the client sends as fast as it is let", func() error {
		c := harness.Dial(t, s.addr())
		defer c.Close()
		go c.Conn.Write(request)
		if a, err := c.Await("POST", harness.ClientTimeout); err != nil || a.Status != 200 {
			return fmt.Errorf("%v %d %s", err, a.Status, a.Body)
		}
		return nil
	})
}

// TestTimeoutIdle: an idle connection closes without a response.
func TestTimeoutIdle(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, _, _ := edge(t, nil, func(s *site) { s.timeouts = "idle: 2s" })
	var c *harness.Client
	var start time.Time                                                     // time of the last request
	harness.Eventually(t, "a connection serves two requests", func() bool { // a busy machine can send the second one too late
		c = harness.Dial(t, s.addr())
		_, first := ask(t, c, get("/"))
		start = time.Now()
		_, second := ask(t, c, get("/"))
		return first == 200 && second == 200
	})
	if err := c.AwaitEOF(harness.ClientTimeout); err != nil {
		t.Errorf("idle connection: %v, want its end", err)
	}
	between(t, "idle", time.Since(start), 1800*time.Millisecond, 4*time.Second)
}

// deaf returns the port of a listener whose queue is full. Connections to it
// get no response at all.
func deaf(t testing.TB) int {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	port := harness.FreePort(t)
	syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) // connections of an earlier test can linger on the port
	if err := errors.Join(syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}), syscall.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	for failed := 0; failed < 3; { // one can also fail because this process was paused
		c, err := net.DialTimeout("tcp", harness.Loopback(port), 100*time.Millisecond)
		if err != nil {
			failed++
			continue
		}
		failed = 0
		t.Cleanup(func() { c.Close() })
	}
	return port
}

// TestTimeoutConnect: the client gets 504, and this counts as a failure of the
// member.
func TestTimeoutConnect(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t, nil)
	s.member, s.timeouts = deaf(t), "connect: 500ms"
	s.start(t)
	start := time.Now()
	a := want(t, s.addr(), get("/", "Accept: application/json"), 504)
	between(t, "connect", time.Since(start), 400*time.Millisecond, 2*time.Second)
	if !strings.Contains(string(a.Body), "connect_timeout") {
		t.Errorf("body %s, want reason connect_timeout", a.Body)
	}
}

// TestTimeoutResponseHeader: the client gets 504, and the connection to the
// member closes.
func TestTimeoutResponseHeader(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	gone := make(chan time.Duration, 1)
	s, _, m := edge(t, func(c *harness.MemberConn, r *harness.Request) {
		r.ReadBody()
		closed(c, gone)
	}, func(s *site) { s.timeouts = "response_header: 2s" })
	c := harness.Dial(t, s.addr())
	start := time.Now()
	if a, status := ask(t, c, post(3)+"abc"); status != 504 {
		t.Errorf("%d %s, want 504", status, a.Body)
	}
	if _, ok := <-gone; !ok {
		t.Error("the member's connection is still open")
	}
	between(t, "response_header", time.Since(start), 1900*time.Millisecond, 3*time.Second)
	if n := len(m.Requests()); n != 1 {
		t.Errorf("%d requests at the member, want 1: a time-out is not repeated", n)
	}
	m.SetScript(nil)
	if _, status := ask(t, c, get("/")); status != 200 {
		t.Errorf("the client's connection after 504: %d, want 200", status)
	}
}

// TestTimeoutResponseIdle: a member that stops in the middle of a body, and a
// client that does not read it.
func TestTimeoutResponseIdle(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(name, head string, endless, reads bool) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gone := make(chan time.Duration, 1)
			s, _, _ := edge(t, func(c *harness.MemberConn, _ *harness.Request) {
				c.Send(head)
				for block := strings.Repeat("x", 64<<10); endless; {
					if _, err := io.WriteString(c, block); err != nil {
						break
					}
				}
				closed(c, gone)
			}, func(s *site) { s.timeouts = "response_idle: 1s" })
			c := harness.Dial(t, s.addr())
			start := time.Now()
			c.Send(get("/"))
			if reads {
				if a, err := c.Await("GET", harness.ClientTimeout); !ended(err) || a.Complete || a.Status != 200 {
					t.Errorf("%v, %d, complete %v, want an answer that is cut", err, a.Status, a.Complete)
				}
				between(t, "the cut", time.Since(start), 900*time.Millisecond, 2500*time.Millisecond)
			}
			if _, ok := <-gone; !ok {
				t.Error("the member's connection is still open")
			}
			between(t, "the member is free", time.Since(start), 800*time.Millisecond, 4*time.Second)
		})
	}
	f("length", "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nabc", false, true)
	f("chunked", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n", false, true)
	f("until the end", "HTTP/1.1 200 OK\r\n\r\nabc", false, true)
	f("client does not read", fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", 1<<40), true, false)
}

// TestTimeoutTotal: the time limits the whole request, in every phase.
func TestTimeoutTotal(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(name string, status int, request string, script func(*harness.MemberConn)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gone := make(chan time.Duration, 1)
			s, _, _ := edge(t, func(c *harness.MemberConn, _ *harness.Request) {
				script(c)
				closed(c, gone)
			}, func(s *site) { s.timeouts = "total: 2s" })
			start := time.Now()
			c := harness.Dial(t, s.addr())
			go c.Send(request)
			if status >= 0 {
				a, err := c.Await("GET", harness.ClientTimeout)
				if a.Status != status || status == 200 && !ended(err) {
					t.Errorf("%v, %d, want %d", err, a.Status, status)
				}
				between(t, "answer", time.Since(start), 1900*time.Millisecond, 6*time.Second)
			}
			if _, ok := <-gone; !ok {
				t.Error("the member's connection is still open")
			}
			between(t, "the member", time.Since(start), 1800*time.Millisecond, 6*time.Second)
		})
	}
	f("no head", 504, get("/"), func(*harness.MemberConn) {})
	f("body goes on", 200, get("/"), func(c *harness.MemberConn) {
		c.Send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for c.Send("1\r\nx\r\n") == nil {
			<-tick.C
		}
	})
	f("body goes up slowly", 408, post(100_000)+"abc", func(*harness.MemberConn) {})
	f("the client does not read", -1, get("/"), func(c *harness.MemberConn) {
		c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", 1<<40))
		for block := strings.Repeat("x", 64<<10); ; {
			if _, err := io.WriteString(c, block); err != nil {
				return
			}
		}
	})
	held := make(chan struct{})
	t.Cleanup(func() { close(held) })
	f("the member does not read", 504, post(40<<20)+strings.Repeat("x", 40<<20), func(c *harness.MemberConn) {
		select {
		case <-held:
		case <-time.After(3 * time.Second): // longer than timeouts.total
		}
	})
}

// TestTimeoutUpgradeIdle: a tunnel stays open while data moves in one
// direction. In the quick form, TestTunnelIdle of test/traffic tests this.
func TestTimeoutUpgradeIdle(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, j, _ := edge(t, func(c *harness.MemberConn, _ *harness.Request) {
		c.Send(switching)
		c.EchoTunnel("")
	}, func(s *site) { s.timeouts = "upgrade_idle: 4s" })
	c := harness.Dial(t, s.addr())
	if _, status := ask(t, c, upgrade); status != 101 {
		t.Fatalf("status %d, want 101", status)
	}
	var start time.Time // when the silence began
	for range 10 {
		start = time.Now()
		c.Send("ping")
		if got := c.Raw(4, harness.ClientTimeout); got != "ping" {
			t.Fatalf("after %v: %q", time.Since(start), got)
		}
		time.Sleep(500 * time.Millisecond) // shorter than the timeout, but all together longer
	}
	if err := c.AwaitEOF(harness.ClientTimeout); err != nil && !ended(err) {
		t.Errorf("silent tunnel: %v, want its end", err)
	}
	between(t, "upgrade_idle", time.Since(start), 3500*time.Millisecond, 8*time.Second)
	harness.Eventually(t, "no tunnel is counted", func() bool { return j.Metric("jetway_tunnels") == "0" })
}

const (
	upgrade   = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
	switching = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
)
