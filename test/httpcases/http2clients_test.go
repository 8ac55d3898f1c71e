package httpcases

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"

	"golang.org/x/net/http2"
)

const host = "a.test"

// site is a Jetway with a member, and two listeners: one for HTTP/2 without TLS, one
// with TLS.
type site struct {
	*harness.Jetway
	clear, secure string
	member        *harness.TestMember
}

// startSite starts a site. more has lines for the section loadbalancer.
func startSite(t testing.TB, script harness.Script, more string, options ...harness.Option) *site {
	t.Helper()
	_, cert, key := harness.Certificate(t, host, "b.test")
	s := &site{clear: harness.Loopback(harness.FreePort(t)), secure: harness.Loopback(harness.FreePort(t)), member: harness.StartMember(t, "m", script)}
	s.Jetway = harness.Start(t, s.config(harness.FreePort(t), more), append(options, harness.WithFile("cert.pem", cert), harness.WithFile("key.pem", key))...)
	return s
}

func (s *site) config(adminPort int, more string) string {
	return fmt.Sprintf(`loadbalancer:
  listeners:
    - {name: http, address: "%s", http2: always}
    - {name: https, address: "%s", tls: {certificates: [{cert_file: cert.pem, key_file: key.pem}]}}
  admin: {address: "%s"}
  access_log: {path: access.log}
%s
membership:
  static:
    - {id: m, domain: d, host: 127.0.0.1, http: %d}
services:
  defaults: {member_scheme: http, affinity: {mode: none}, health: {type: none, failures: 0}}
  s: {hosts: [a.test, b.test, c.test], domains: {d: {tenant_range: "*"}}}
`, s.clear, s.secure, harness.Loopback(adminPort), more, s.member.Port)
}

// wantEcho checks that the response on a stream is that of harness.Echo.
func wantEcho(t testing.TB, c *framed.HTTP2Client, id uint32, request string) {
	t.Helper()
	if r, err := c.Await(id, nil); err != nil || r.Status != 200 || string(r.Body) != "m "+request {
		t.Errorf("stream %d: %v, status %d, %q", id, err, r.Status, r.Body)
	}
}

// TestHTTP2Conformance runs h2spec with and without TLS.
func TestHTTP2Conformance(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	h2spec := harness.GoTool(t, "h2spec")
	s := startSite(t, nil, "")
	s.member.SetScript(harness.Echo)
	config, err := os.ReadFile(s.Dir + "/loadbalancer.conf")
	if err != nil {
		t.Fatal(err)
	}
	s.Reload(t, strings.Replace(string(config), "a.test, b.test", `"*", a.test, b.test`, 1)) // h2spec sends the address as host
	harness.Eventually(t, "there is a host for every name", func() bool {
		c := framed.DialHTTP2(t, s.clear, "")
		defer c.Close()
		c.Get(1, "127.0.0.1", "/")
		r, _ := c.Await(1, nil)
		return r.Status == 200
	})
	for _, listener := range [][]string{{s.clear}, {s.secure, "-t", "-k"}} {
		_, port, _ := strings.Cut(listener[0], ":")
		out, err := exec.Command(h2spec, append([]string{"-h", "127.0.0.1", "-p", port, "--timeout", "20"}, listener[1:]...)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "145 passed, 0 skipped, 0 failed") {
			t.Errorf("h2spec %v: %v\n%s", listener, err, out[max(0, len(out)-4000):])
		}
	}
}

// TestHTTP2Requests: bodies, trailers and errors in both directions.
func TestHTTP2Requests(t *testing.T) {
	t.Parallel()
	s := startSite(t, func(c *harness.MemberConn, r *harness.Request) {
		if strings.HasPrefix(r.Line, "GET /chunks ") {
			c.Send("HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\nX-Mixed-Case: Yes\r\n\r\n3\r\nabc\r\n3\r\ndef\r\n0\r\nX-Sum: 6\r\n\r\n")
			return
		}
		if strings.HasPrefix(r.Line, "GET /cut ") {
			c.Send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nabc")
			c.Close()
			return
		}
		if r.ReadBody() != nil {
			return
		}
		text := fmt.Sprintf("%s %d", r.Line, len(r.Body))
		c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(text), text))
	}, "")
	for _, c := range []*framed.HTTP2Client{framed.DialHTTP2(t, s.clear, ""), framed.DialHTTP2(t, s.secure, host)} {
		c.Get(1, host, "/chunks", "te", "trailers")
		r, err := c.Await(1, nil)
		if err != nil || string(r.Body) != "abcdef" || len(r.Interim) != 1 || r.Interim[0] != 103 || strings.Join(harness.Values(r.Trailers, "x-sum"), "") != "6" ||
			strings.Join(harness.Values(r.Fields, "x-mixed-case"), "") != "Yes" || len(harness.Values(r.Fields, "transfer-encoding")) > 0 {
			t.Errorf("chunks: %v, %+v", err, r)
		}
		c.Get(3, host, "/cut")
		if r, err := c.Await(3, nil); err == nil || !r.IsReset || r.Status != 200 {
			t.Errorf("a response that is cut off: %v, %+v", err, r)
		}
		scheme := "http"
		if c.RemoteAddr().String() == s.secure {
			scheme = "https"
		}
		post := []string{":method", "POST", ":scheme", scheme, ":authority", host, ":path", "/"}
		c.Request(5, false, post...)
		c.Request(7, false, append(post, "content-length", "5")...)
		for i := range 5 { // in pieces, on both streams in turn
			time.Sleep(time.Millisecond)
			unlock := c.Lock()
			c.WriteData(5, i == 4, []byte("x"))
			c.WriteData(7, i == 4, []byte("x"))
			unlock()
		}
		for _, id := range []uint32{5, 7} {
			if r, err := c.Await(id, nil); err != nil || string(r.Body) != "POST / HTTP/1.1 5" {
				t.Errorf("body: %v, %+v", err, r)
			}
		}
		c.Get(9, host, "/%2e%2e/")
		if r, err := c.Await(9, nil); err != nil || r.Status != 400 || !strings.Contains(string(r.Body), "bad_path") {
			t.Errorf("ambiguous path: %v, %+v", err, r)
		}
		c.Get(11, host, "/", "connection", "close")
		if r, err := c.Await(11, nil); err != nil || r.Status != 400 {
			t.Errorf("forbidden header: %v, %+v", err, r)
		}
		c.Get(13, host, "/", "x-a", strings.Repeat("b", 40<<10))
		if r, err := c.Await(13, nil); err != nil || r.Status != 431 {
			t.Errorf("large headers: %v, %+v", err, r)
		}
	}
	harness.Eventually(t, "the access log has the protocol", func() bool {
		log, err := os.ReadFile(s.Dir + "/access.log")
		return err == nil && strings.Count(string(log), `"proto":"HTTP/2.0"`) >= 10
	})
}

// TestHTTP2Coalescing: a connection serves all hosts of its certificate, and no others.
func TestHTTP2Coalescing(t *testing.T) {
	t.Parallel()
	s := startSite(t, nil, "")
	c := framed.DialHTTP2(t, s.secure, host)
	for i, want := range []int{200, 200, 421} {
		id := uint32(2*i + 1)
		c.Get(id, []string{"a.test", "b.test", "c.test"}[i], "/")
		if r, err := c.Await(id, nil); err != nil || r.Status != want {
			t.Errorf("request %d: %v, status %d, want %d", i, err, r.Status, want)
		}
	}
}

// TestHTTP2WebSocket: a stream becomes a WebSocket connection (RFC 8441), and the others
// continue.
func TestHTTP2WebSocket(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startSite(t, func(c *harness.MemberConn, r *harness.Request) {
		if len(harness.Values(r.Fields, "Sec-WebSocket-Key")) != 1 || strings.HasPrefix(r.Line, "GET /page ") {
			harness.Echo(c, r)
			return
		}
		c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: x\r\nSec-WebSocket-Protocol: chat\r\n\r\n")
		c.EchoTunnel(">")
	}, "")
	c := framed.DialHTTP2(t, s.secure, host)
	c.Request(1, false, ":method", "CONNECT", ":protocol", "websocket", ":scheme", "https", ":authority", host, ":path", "/ws", "sec-websocket-version", "13")
	r, err := c.Await(1, func(r *framed.HTTP2Response) bool { return r.Status != 0 })
	if err != nil || r.Status != 200 || len(harness.Values(r.Fields, "sec-websocket-accept")) > 0 || strings.Join(harness.Values(r.Fields, "sec-websocket-protocol"), "") != "chat" {
		t.Fatalf("%v, %+v", err, r)
	}
	said := func(want string) {
		t.Helper()
		if r, err := c.Await(1, func(r *framed.HTTP2Response) bool { return len(r.Body) >= len(want) }); err != nil || string(r.Body) != want {
			t.Errorf("%v, %q, want %q", err, r.Body, want)
		}
	}
	send := func(text string, end bool) {
		defer c.Lock()()
		c.WriteData(1, end, []byte(text))
	}
	send("hello", false)
	said(">hello")
	c.Get(3, host, "/")
	wantEcho(t, c, 3, "GET /")
	c.Request(5, false, ":method", "CONNECT", ":protocol", "websocket", ":scheme", "https", ":authority", host, ":path", "/page")
	if r, err := c.Await(5, nil); err != nil || r.Status != 502 {
		t.Errorf("a member without WebSocket: %v, status %d", err, r.Status)
	}
	send("again", false)
	said(">hello>again")
	send("", true)
	if r, err := c.Await(1, nil); err != nil || string(r.Body) != ">hello>againbye" {
		t.Errorf("at the end: %v, %q", err, r.Body)
	}
}

// TestHTTP2Stop: when Jetway stops, it serves the requests that are on their way, and the
// client learns that it must connect again.
func TestHTTP2Stop(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	release := make(chan struct{})
	s := startSite(t, func(c *harness.MemberConn, r *harness.Request) {
		if strings.HasPrefix(r.Line, "GET /slow") {
			<-release
		}
		harness.Echo(c, r)
	}, "")
	busy, idle := framed.DialHTTP2(t, s.secure, host), framed.DialHTTP2(t, s.clear, "")
	idle.Get(1, host, "/")
	wantEcho(t, idle, 1, "GET /")
	busy.Get(1, host, "/slow")
	harness.Eventually(t, "the request is at the member", func() bool { return len(s.member.Requests()) == 2 })
	s.Signal(syscall.SIGTERM)
	harness.Eventually(t, "there is a GOAWAY", func() bool { return len(busy.GoAways()) > 0 })
	if codes := idle.AwaitEnd(); len(codes) != 2 || codes[0] != http2.ErrCodeNo || codes[1] != http2.ErrCodeNo {
		t.Errorf("the idle connection ends with %v, want two steps", codes)
	}
	close(release)
	wantEcho(t, busy, 1, "GET /slow")
	if codes := busy.AwaitEnd(); len(codes) != 2 {
		t.Errorf("the busy connection ends with %v, want two steps", codes)
	}
	busy.Close()
	idle.Close()
	select {
	case <-s.Gone():
	case <-time.After(harness.ClientTimeout):
		t.Error("Jetway does not end")
	}
}

// TestHTTP2SilentClients: Jetway closes connections without requests, and those with an
// incomplete one.
func TestHTTP2SilentClients(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	s := startSite(t, nil, "  timeouts: {idle: 5s, header: 4s}") // after a second, idle connections have no goroutine
	idle, used, half := framed.DialHTTP2(t, s.clear, ""), framed.DialHTTP2(t, s.secure, host), framed.DialHTTP2(t, s.clear, "")
	used.Get(1, host, "/")
	wantEcho(t, used, 1, "GET /")
	half.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82}}) // without its end
	for _, c := range []*framed.HTTP2Client{idle, used} {
		if codes := c.AwaitEnd(); len(codes) != 2 || codes[1] != http2.ErrCodeNo {
			t.Errorf("an idle connection ends with %v, want two steps", codes)
		}
	}
	half.AwaitEnd()
	harness.Eventually(t, "there are no connections", func() bool { return s.Metric("jetway_http2_connections") == "0" })
}

// unread is a connection from which nothing is read until the test ends.
type unread struct {
	net.Conn
	end <-chan struct{}
}

func (u unread) Read([]byte) (int, error) {
	<-u.end
	return 0, io.EOF
}

// TestHTTP2ClientReadsNothing: the connection of such a client ends, because it would accept
// requests and lose their responses.
func TestHTTP2ClientReadsNothing(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startSite(t, func(c *harness.MemberConn, _ *harness.Request) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n")
		for piece := strings.Repeat("x", 1<<20); c.Send(piece) == nil; {
		}
	}, "  timeouts: {response_idle: 300ms}")
	conn, err := net.Dial("tcp", s.clear)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := framed.NewHTTP2Client(unread{conn, t.Context().Done()})
	c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30})
	c.WriteWindowUpdate(0, 1<<30)
	c.Get(1, host, "/")
	harness.Eventually(t, "the request is at the member", func() bool { return len(s.member.Requests()) == 1 })
	harness.Eventually(t, "there is no connection", func() bool { return s.Metric("jetway_http2_connections") == "0" })
}

// TestHTTP2RequestsPerConnection: the limit counts streams, and none is lost.
func TestHTTP2RequestsPerConnection(t *testing.T) {
	t.Parallel()
	s := startSite(t, nil, "  limits: {requests_per_connection: 3}")
	c := framed.DialHTTP2(t, s.clear, "")
	for id := uint32(1); id < 8; id += 2 { // the last one is sent before the client can know the end
		c.Get(id, host, "/")
	}
	for id := uint32(1); id < 8; id += 2 {
		wantEcho(t, c, id, "GET /")
	}
	if codes := c.AwaitEnd(); len(codes) != 2 {
		t.Errorf("the connection ends with %v", codes)
	}
}

// TestHTTP2NoRequestIsLost: connections end again and again under load, because of a limit and
// of an upgrade of Jetway, and it reloads its configuration. A client that repeats a POST request only if Jetway has not
// looked at it notices nothing.
func TestHTTP2NoRequestIsLost(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startSite(t, nil, "  limits: {requests_per_connection: 20}")
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	client := &http.Client{Transport: &http.Transport{Protocols: protocols}, Timeout: harness.ClientTimeout}
	var all sync.WaitGroup
	requests := harness.Scale(100, 5000)
	if harness.Full() {
		requests = max(requests, 1000)
	}
	var reloaded atomic.Bool
	t.Cleanup(func() { reloaded.Store(true) })
	for range 8 {
		all.Go(func() {
			for i := 0; i < requests || !reloaded.Load(); i++ {
				q, _ := http.NewRequest("POST", "http://"+s.clear+"/", strings.NewReader("x"))
				q.Host = host
				r, err := client.Do(q)
				if err != nil {
					t.Error(err)
					return
				}
				if body, err := io.ReadAll(r.Body); err != nil || r.StatusCode != 200 {
					t.Errorf("%v, status %d: %s", err, r.StatusCode, body)
				}
				r.Body.Close()
			}
		})
	}
	config, err := os.ReadFile(s.Dir + "/loadbalancer.conf")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		s.Reload(t, strings.Replace(string(config), "requests_per_connection: 20", fmt.Sprintf("requests_per_connection: %d", 21+i), 1))
		harness.Eventually(t, "the configuration is reloaded", func() bool { return strings.Count(s.Log(), "configuration reloaded") > i })
	}
	reloaded.Store(true)
	if harness.Full() {
		if out, err := s.Upgrade(t); err != nil {
			t.Errorf("jetway upgrade: %v: %s", err, out)
		}
	}
	all.Wait()
}

// TestHTTP2SmallBesideLarge: a small response does not wait for the end of a large one.
func TestHTTP2SmallBesideLarge(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const size = 256 << 20
	s := startSite(t, func(c *harness.MemberConn, r *harness.Request) {
		if !strings.HasPrefix(r.Line, "GET /large") {
			harness.Echo(c, r)
			return
		}
		c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", size))
		for piece := strings.Repeat("x", 1<<20); c.Send(piece) == nil; {
		}
	}, "")
	c := framed.DialHTTP2(t, s.clear, "")
	c.Get(1, host, "/large")
	if _, err := c.Await(1, func(r *framed.HTTP2Response) bool { return len(r.Body) > 1<<20 }); err != nil {
		t.Fatal(err)
	}
	c.Get(3, host, "/")
	wantEcho(t, c, 3, "GET /")
	if r, err := c.Await(1, func(*framed.HTTP2Response) bool { return true }); err != nil || len(r.Body) > size/2 {
		t.Errorf("the small response came after %d MiB of the large one (%v)", len(r.Body)>>20, err)
	}
}
