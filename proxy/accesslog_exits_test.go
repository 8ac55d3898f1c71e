package proxy

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/accesslog"
	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// TestAccessLogOfOtherEnds: requests without a normal response also have a
// line: one whose handler panics, and one whose client leaves before its
// headers are complete. A connection without a request has none.
func TestAccessLogOfOtherEnds(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "access.log")
	member := startMember(t, func(c net.Conn) { c.Close() })
	// An endpoint without a connection pool is a mistake in Jetway, and causes
	// a panic.
	bad := func(*balancer.Endpoint) io.Closer { return io.NopCloser(nil) }
	router := limitedRouter(t, bad, member)
	s, stop := startServer(t, Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", PublicPort: 80}},
		Timeouts:  Timeouts{Header: far, Idle: far, Connect: far, ResponseHeader: far, Drain: far},
		AccessLog: accesslog.Config{Path: path, Format: accesslog.JSON}}, router)
	say := func(text string, answered bool) {
		t.Helper()
		c := dial(t, s.Addresses()[0].String())
		defer c.Close()
		io.WriteString(c, text)
		if answered {
			if b, err := io.ReadAll(c); err != nil || !strings.HasPrefix(string(b), "HTTP/1.1 500 ") || !strings.Contains(string(b), "(internal_error, request ") {
				t.Errorf("%q is answered %q (%v)", text, b, err)
			}
		}
	}
	say("GET /panics HTTP/1.1\r\nHost: a.test\r\n\r\n", true)
	say("POST /panics HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhalf", true)
	say("GET /half HTTP/1.1\r\nHos", false)
	say("", false)
	harness.Eventually(t, "three lines", func() bool {
		b, _ := os.ReadFile(path)
		return strings.Count(string(b), "\n") >= 3
	})
	stop()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]int{}
	for line := range strings.Lines(string(b)) {
		var v struct {
			Status                    int
			Reason, Phase, ID, Domain string
		}
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Fatalf("%v in %s", err, line)
		}
		switch {
		case v.Status == 500 && v.Reason == "internal_error" && v.Phase == "connect" && v.Domain == "d":
			found["panic"]++
		case v.Status == 499 && v.Reason == "client_gone" && v.Phase == "headers":
			found["half"]++
		default:
			t.Errorf("unexpected line: %s", line)
		}
	}
	if found["panic"] != 2 || found["half"] != 1 {
		t.Errorf("lines: %v\n%s", found, b)
	}
	if n := s.stats.panics.Load(); n != 2 || s.InFlight() != 0 {
		t.Errorf("%d panics, %d in flight", n, s.InFlight())
	}
}

func TestAccessLogOfEarlyEnds(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "access.log")
	p := startProxy(t, func(c *Config) { c.AccessLog = accesslog.Config{Path: path, Format: accesslog.JSON} }, startMember(t, func(c net.Conn) { c.Close() }))
	type line struct {
		Method, Target, Host, Proto string
		BytesIn                     int `json:"bytes_in"`
	}
	seen := 0
	f := func(request, method, target, host string) (got line) {
		t.Helper()
		c := dial(t, p.address)
		io.WriteString(c, request)
		c.(*net.TCPConn).CloseWrite()
		defer c.Close()
		seen++
		harness.Eventually(t, "a line", func() bool {
			b, _ := os.ReadFile(path)
			lines := strings.Split(string(b), "\n")
			return len(lines) > seen && json.Unmarshal([]byte(lines[seen-1]), &got) == nil
		})
		if got.Method != method || !strings.HasPrefix(got.Target, target) || got.Host != host {
			t.Errorf("%.40q is logged as %.40v", request, got)
		}
		return got
	}
	long := strings.Repeat("x", 40000)
	f("GET /big HTTP/1.1\r\nhost: A.test:80\r\nCookie: "+long+"\r\n\r\n", "GET", "/big", "a.test")
	f("PUT /"+long, "PUT", "/xxx", "")
	f("GET /bad HTTP/1.1\r\nA b: c\r\nHost: a.test\r\n\r\n", "GET", "/bad", "a.test")
	f("GET /half HTTP/1.1\r\nHost: a.te", "GET", "/half", "")
	f("GET /none HTTP/1.1\r\n\r\nHost: body.test\r\n", "GET", "/none", "")
	if got := f("GET /old HTTP/1.0\r\nCookie: "+long, "GET", "/old", ""); got.Proto != "HTTP/1.0" {
		t.Errorf("HTTP/1.0 is logged as %q", got.Proto)
	}
	upload := "POST /cut HTTP/1.1\r\nHost: a.test\r\nContent-Length: 60000\r\n\r\n" + long
	if got := f(upload, "POST", "/cut", "a.test"); got.BytesIn != len(upload) {
		t.Errorf("%d of %d bytes are logged", got.BytesIn, len(upload))
	}
}

func TestAccessLogOfRefusedStreams(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "access.log")
	p := startCluster(t, func(c *Config) {
		c.Listeners[0].HTTP2, c.AccessLog = HTTP2Always, accesslog.Config{Path: path, Format: accesslog.JSON}
	}, balancer.ClusterConfig{}, nil)
	c := framed.DialHTTP2(t, p.address, "")
	c.Get(1, "A.test:80", "/big", "cookie", strings.Repeat("x", 20000), "cookie", strings.Repeat("y", 20000))
	c.Get(3, "b.test", "/bad", "connection", "close")
	harness.Eventually(t, "both lines", func() bool {
		b, _ := os.ReadFile(path)
		return strings.Count(string(b), "\n") == 2
	})
	b, _ := os.ReadFile(path)
	for line := range strings.Lines(string(b)) {
		type asked struct {
			Method, Target, Host string
			Status               int
		}
		var got asked
		if json.Unmarshal([]byte(line), &got); got != (asked{"GET", "/big", "a.test", 431}) && got != (asked{"GET", "/bad", "b.test", 400}) {
			t.Error(line)
		}
	}
}

// TestHalfHeaders: a client that sends only a part of its headers gets a response
// when their time is over, also while Jetway stops. The line of the access log
// says what has arrived, and that Jetway has waited.
func TestHalfHeaders(t *testing.T) {
	harness.Thorough(t)
	const half, wait = "GET /half HTTP/1.1\r\nHos", 100 * time.Millisecond
	f := func(stops bool) {
		t.Helper()
		path := filepath.Join(t.TempDir(), "access.log")
		p := startProxy(t, func(c *Config) {
			c.AccessLog, c.Timeouts.Header = accesslog.Config{Path: path, Format: accesslog.JSON}, wait
		})
		c := dial(t, p.address)
		defer c.Close()
		io.WriteString(c, half)
		if stops {
			harness.Eventually(t, "Jetway waits for the rest", func() (waits bool) {
				p.conns.each(func(c *clientConn) { waits = c.waitingForClientSince.Load() != 0 })
				return waits || p.stats.faults[headerTimeout].Load() > 0
			})
			p.stop()
		}
		if b, err := io.ReadAll(c); !strings.HasPrefix(string(b), "HTTP/1.1 408 ") {
			t.Fatalf("response %q (%v), want 408", b, err)
		}
		var v struct {
			Status  int
			EndedBy string  `json:"ended_by"`
			In      int     `json:"bytes_in"`
			Client  float64 `json:"t_client"`
			Total   float64 `json:"t_total"`
		}
		harness.Eventually(t, "a line", func() bool {
			b, _ := os.ReadFile(path)
			return json.Unmarshal(b, &v) == nil
		})
		if v.Status != 408 || v.EndedBy != "jetway" || v.In != len(half) || v.Client < wait.Seconds() || v.Total < v.Client {
			t.Errorf("line %+v, want 408 by jetway, %d bytes in, %s", v, len(half), wait)
		}
	}
	f(false)
	f(true)
}

// TestCutOff: the log says that Jetway has cut off a request at the end of a stop, and not
// that its client has left.
func TestCutOff(t *testing.T) {
	harness.Thorough(t)
	f := func(request string) {
		t.Helper()
		path, arrived := filepath.Join(t.TempDir(), "access.log"), make(chan bool, 1)
		member := startMember(t, func(c net.Conn) {
			c.Read(make([]byte, 4<<10))
			arrived <- true
			io.Copy(io.Discard, c)
		})
		s, stop := startServer(t, Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", PublicPort: 80, HTTP2: HTTP2Always}},
			Limits:    Limits{HeaderBytes: 1 << 14, HeaderFields: 10},
			Timeouts:  Timeouts{Header: far, Idle: far, Connect: far, ResponseHeader: far, Drain: time.Millisecond},
			AccessLog: accesslog.Config{Path: path, Format: accesslog.JSON}}, limitedRouter(t, NewPools(testLog()).NewEndpointPool, member))
		c := dial(t, s.Addresses()[0].String())
		defer c.Close()
		io.WriteString(c, request)
		<-arrived
		stop()
		if b, err := os.ReadFile(path); err != nil || !strings.Contains(string(b), `"reason":"drain_timeout","ended_by":"jetway"`) {
			t.Errorf("%v\n%s", err, b)
		}
	}
	f("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	f("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" + // empty SETTINGS
		"\x00\x00\x0b\x01\x05\x00\x00\x00\x01\x82\x84\x86\x41\x06a.test") // HEADERS of GET /
}

// startServer runs a Server until stop is called or the test ends.
func startServer(t *testing.T, cfg Config, router *balancer.Router) (s *Server, stop func()) {
	t.Helper()
	s, err := New(cfg, router, testLog())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Listen(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	done := false
	stop = func() {
		if !done {
			done = true
			cancel()
			<-ended
		}
	}
	t.Cleanup(stop)
	return s, stop
}
