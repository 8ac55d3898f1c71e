package proxy

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"

	"golang.org/x/net/http2"
)

// getFrame is a HEADERS frame with GET http://a.test/ for a stream.
func getFrame(b []byte, id byte) []byte {
	return append(append(b, 0, 0, 11, 1, 5, 0, 0, 0, id), "\x82\x86\x84\x01\x06a.test"...)
}

func startParkingProxy(t *testing.T, idle time.Duration, member func(net.Conn)) *testProxy {
	t.Helper()
	p := startProxy(t, func(c *Config) { c.Listeners[0].HTTP2, c.Timeouts.Idle = HTTP2Always, idle }, startMember(t, member))
	if p.loops == nil {
		t.Skip("only event loops park a connection at once")
	}
	return p
}

func (p *testProxy) awaitParked(t *testing.T, requests int64) {
	t.Helper()
	harness.Eventually(t, "all connections are parked", func() bool { return p.InFlight() == requests && p.connsWithGoroutine.Load() == 0 })
}

// TestParkedWithRequests: an HTTP/2 connection has no goroutine while its requests wait, and still notices everything.
func TestParkedWithRequests(t *testing.T) {
	t.Parallel()
	f := func(name string, idle time.Duration, scene func(t *testing.T, p *testProxy, c *framed.HTTP2Client, respond func())) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mayRespond := make(chan struct{}, 2)
			defer close(mayRespond)
			p := startParkingProxy(t, idle, func(c net.Conn) {
				for b := make([]byte, 1<<10); ; io.WriteString(c, plainAnswer) {
					if _, err := c.Read(b); err != nil {
						return
					}
					<-mayRespond
				}
			})
			c := framed.NewHTTP2Client(dial(t, p.address))
			c.Get(1, "a.test", "/")
			p.awaitParked(t, 1)
			scene(t, p, c, func() { mayRespond <- struct{}{} })
		})
	}
	served := func(t *testing.T, c *framed.HTTP2Client, id uint32) {
		t.Helper()
		if r, err := c.Await(id, func(r *framed.HTTP2Response) bool { return r.Complete }); err != nil || r.Status != 200 {
			t.Fatalf("stream %d: %d, %v", id, r.Status, err)
		}
	}
	f("half a frame", far, func(t *testing.T, p *testProxy, c *framed.HTTP2Client, respond func()) {
		frame := getFrame(nil, 3)
		unlock := c.Lock()
		c.Write(frame[:12])
		harness.Eventually(t, "a goroutine waits for the rest", func() bool { return p.connsWithGoroutine.Load() == 1 })
		c.Write(frame[12:])
		unlock()
		p.awaitParked(t, 2)
		respond()
		respond()
		served(t, c, 1)
		served(t, c, 3)
	})
	f("cancel", far, func(t *testing.T, p *testProxy, c *framed.HTTP2Client, _ func()) {
		unlock := c.Lock()
		c.WriteRSTStream(1, http2.ErrCodeCancel)
		unlock()
		p.awaitParked(t, 0)
	})
	f("cancel after a long wait", far, func(t *testing.T, p *testProxy, c *framed.HTTP2Client, _ func()) {
		time.Sleep(quietWaitMax + clientWatchDelay) // then it watches its stream in another way
		unlock := c.Lock()
		c.WriteRSTStream(1, http2.ErrCodeCancel)
		unlock()
		p.awaitParked(t, 0)
	})
	f("the client leaves", far, func(t *testing.T, p *testProxy, c *framed.HTTP2Client, _ func()) {
		c.Close()
		harness.Eventually(t, "nothing is left", func() bool { return p.conns.len() == 0 && p.clientMemory() == 0 })
	})
	f("stop", far, func(t *testing.T, p *testProxy, c *framed.HTTP2Client, respond func()) {
		p.stop()
		harness.Eventually(t, "the client knows before the response", func() bool { return len(c.GoAways()) == 2 })
		respond()
		served(t, c, 1)
		c.AwaitEnd()
		c.Close()
	})
	f("memory is short", far, func(t *testing.T, p *testProxy, c *framed.HTTP2Client, respond func()) {
		shed := func() int64 {
			p.memory.mu.Lock()
			defer p.memory.mu.Unlock()
			return p.shedLocked(connMemory)
		}
		if shed() > 0 {
			t.Fatal("it was closed although its request waits for the member")
		}
		respond()
		served(t, c, 1)
		harness.Eventually(t, "the idle connection is closed", func() bool { return shed() > 0 })
		harness.Eventually(t, "nothing is left", func() bool { return p.conns.len() == 0 && p.clientMemory() == 0 })
	})
	const idle = 300 * time.Millisecond
	f("the idle time begins with the response", idle, func(t *testing.T, _ *testProxy, c *framed.HTTP2Client, respond func()) {
		time.Sleep(idle / 2)
		began := time.Now()
		respond()
		served(t, c, 1)
		if goAways, took := c.AwaitEnd(), time.Since(began); len(goAways) != 2 || took < idle || harness.Long() && took > 2*idle {
			t.Errorf("%v after %v", goAways, took)
		}
		c.Close()
	})
}

// TestQuietHTTP2Garbage counts what the whole process allocates for requests on many connections that are parked in between.
func TestQuietHTTP2Garbage(t *testing.T) {
	harness.Thorough(t)
	if raceEnabled {
		t.Skip("the race detector allocates")
	}
	const size, bytesMax = 10 << 10, 1 << 10
	p := startParkingProxy(t, far, echoMember(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nVary: Cookie\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size))))
	conns := make([]net.Conn, 100)
	for i := range conns {
		conns[i] = dial(t, p.address)
		io.WriteString(conns[i], http2.ClientPreface+"\x00\x00\x00\x04\x00\x00\x00\x00\x00") // and SETTINGS
	}
	b, least := make([]byte, 2*size), uint64(math.MaxUint64)
	for round := range byte(5) { // so many responses fit into the first window
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for _, c := range conns {
			c.Write(getFrame(b[:0], 2*round+1))
			for last := false; !last; {
				_, err := io.ReadFull(c, b[:9])
				if last = b[3] == byte(http2.FrameData) && b[4] == byte(http2.FlagDataEndStream); err == nil {
					_, err = io.ReadFull(c, b[:int(b[1])<<8|int(b[2])])
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		runtime.ReadMemStats(&after)
		least = min(least, (after.TotalAlloc-before.TotalAlloc)/uint64(len(conns)))
		p.awaitParked(t, 0)
	}
	if t.Logf("%d bytes per request", least); least > bytesMax {
		t.Errorf("want at most %d", bytesMax)
	}
}

// TestShortRest: the client gets all that has arrived of a body that is a little longer than the buffer, also if its end is missing.
func TestShortRest(t *testing.T) {
	t.Parallel()
	const size = bufferSize + 3000
	for _, missing := range []int{0, 1, 2000, 4000} {
		received := make(chan struct{})
		p := startParkingProxy(t, far, func(c net.Conn) {
			c.Read(make([]byte, 1<<10))
			fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size-missing))
			select {
			case <-received:
				io.WriteString(c, strings.Repeat("y", missing))
			case <-t.Context().Done():
			}
		})
		c := dial(t, p.address)
		io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err == nil {
			_, err = io.ReadFull(res.Body, make([]byte, size-missing))
		}
		if err != nil {
			t.Fatalf("%d bytes are missing: %v", missing, err)
		}
		close(received)
		if rest, err := io.ReadAll(res.Body); err != nil || string(rest) != strings.Repeat("y", missing) {
			t.Fatalf("%d bytes of the last %d: %v", len(rest), missing, err)
		}
	}
}
