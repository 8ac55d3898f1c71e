package proxy

import (
	"cmp"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/tcp"
	"jetway/tenant"
	"jetway/test/harness"
	"jetway/test/harness/framed"

	"golang.org/x/net/http2"
)

// TestUnreadEnd: when the response is complete, the request counts for no limit of its
// members and tenant any more, even if the client does not read the end.
func TestUnreadEnd(t *testing.T) {
	host, port, _ := net.SplitHostPort(startMember(t, echoMember(plainAnswer)))
	n, _ := net.LookupPort("tcp", port)
	p := startCluster(t, func(c *Config) { c.Listeners[0].HTTP2 = HTTP2Always }, balancer.ClusterConfig{TenantLimits: tenant.Limits{Body: 4}},
		[]balancer.Member{{ID: "m", Domain: "d", Host: host, HTTP: uint16(n), Weight: 1}})
	c := framed.DialHTTP2(t, p.address, "", http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	c.Get(1, "a.test", "/")
	c.Request(3, false, ":method", "POST", ":scheme", "http", ":authority", "a.test", ":path", "/", "content-length", "5")
	for id, status := range map[uint32]int{1: 200, 3: 413} {
		if _, err := c.Await(id, func(r *framed.HTTP2Response) bool { return r.Status == status }); err != nil {
			t.Fatal(err)
		}
	}
	if n := p.router.Table().Clusters()[0].State.InFlight.Load(); n != 0 || p.InFlight() != 2 {
		t.Errorf("%d requests at the members, %d unfinished responses, want 0 and 2", n, p.InFlight())
	}
}

func TestEmptyLineBeforeFirstRequest(t *testing.T) {
	p := startCluster(t, func(c *Config) { c.Listeners[0].HTTP2 = HTTP2Always }, balancer.ClusterConfig{}, nil)
	c, err := net.Dial("tcp", p.address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, "\r\nGET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
	if got, _ := io.ReadAll(c); !strings.HasPrefix(string(got), "HTTP/1.1 503 ") {
		t.Errorf("got %q", got)
	}
}

// TestHTTP2StaysInHandover: a client is sent away only once, when it cannot come back to this process.
func TestHTTP2StaysInHandover(t *testing.T) {
	f := func(sendAway func(*Server)) {
		t.Helper()
		host, port, _ := net.SplitHostPort(startMember(t, echoMember(plainAnswer)))
		n, _ := net.LookupPort("tcp", port)
		p := startCluster(t, func(c *Config) { c.Listeners[0].HTTP2 = HTTP2Always }, balancer.ClusterConfig{},
			[]balancer.Member{{ID: "m", Domain: "d", Host: host, HTTP: uint16(n), Weight: 1}})
		p.DisableKeepAlives(true)
		c, id := framed.DialHTTP2(t, p.address, ""), uint32(1)
		ask := func() error {
			c.Get(id, "a.test", "/")
			_, err := c.Await(id, nil)
			id += 2
			return err
		}
		for range 3 {
			if err := ask(); err != nil || len(c.GoAways()) > 0 {
				t.Fatalf("while the address is still here: %v, GOAWAY %v", err, c.GoAways())
			}
		}
		sendAway(p.Server)
		harness.Eventually(t, "the client is asked to leave", func() bool { return len(c.GoAways()) > 0 || ask() != nil && len(c.GoAways()) > 0 })
	}
	f((*Server).CloseIdleClientConnections)
	f(func(s *Server) { go s.LeaveClients(t.Context(), func() {}) })
}

// TestIdleHTTP2LeavesInUpgrade: some clients fail a request that is followed by a GOAWAY, so it must not wait for one.
func TestIdleHTTP2LeavesInUpgrade(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(loops tcp.Mode) {
		t.Run(cmp.Or(string(loops), "default"), func(t *testing.T) {
			t.Parallel()
			host, port, _ := net.SplitHostPort(startMember(t, echoMember(plainAnswer)))
			n, _ := net.LookupPort("tcp", port)
			p := startCluster(t, func(c *Config) { c.Listeners[0].HTTP2, c.EventLoops = HTTP2Always, loops }, balancer.ClusterConfig{},
				[]balancer.Member{{ID: "m", Domain: "d", Host: host, HTTP: uint16(n), Weight: 1}})
			c := framed.DialHTTP2(t, p.address, "")
			c.Get(1, "a.test", "/")
			if _, err := c.Await(1, nil); err != nil {
				t.Fatal(err)
			}
			harness.Eventually(t, "no timer will wake the connection", func() (sleeps bool) {
				p.conns.each(func(c *clientConn) { sleeps = c.hadRequest.Load() && c.estimatedMemory.Load() == connMemory })
				return sleeps
			})
			go p.LeaveClients(t.Context(), func() {})
			if codes := c.AwaitEnd(); len(codes) != 2 || codes[0] != http2.ErrCodeNo || codes[1] != http2.ErrCodeNo {
				t.Errorf("it ends with %v, want two steps", codes)
			}
		})
	}
	f("")
	f(tcp.Runtime) // the connection is in the IdlePoller
}

// TestUnreadResponse: the memory of a long response is counted before the client reads it.
func TestUnreadResponse(t *testing.T) {
	s := &Server{}
	s.memory.start(1 << 30)
	ours, theirs := net.Pipe()
	c := &clientConn{server: s, socket: ours, stream: tcp.Conn{Conn: ours}}
	w := response{conn: c, memory: streamMemory}
	sent := make(chan fault)
	go func() { sent <- w.write(make([]byte, 2*bufferSize)) }()
	theirs.Read(make([]byte, 1)) // Jetway waits for the client
	if n := c.estimatedMemory.Load(); n != streamMemory {
		t.Errorf("%d bytes were counted", n)
	}
	theirs.Close()
	<-sent
}

// TestPingsKeepNothingAlive: a connection without requests ends, also if its client is never silent and ignores GOAWAY.
func TestPingsKeepNothingAlive(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	p := startCluster(t, func(c *Config) {
		c.Listeners[0].HTTP2, c.Timeouts.Idle, c.Timeouts.Header = HTTP2Always, 100*time.Millisecond, 300*time.Millisecond
	}, balancer.ClusterConfig{}, nil)
	const settings, ping = "\x00\x00\x00\x04\x00\x00\x00\x00\x00", "\x00\x00\x08\x06\x00\x00\x00\x00\x0012345678"
	for _, parts := range [][]string{{ping}, {ping[:5], ping[5:]}} {
		c := dial(t, p.address)
		io.WriteString(c, http2.ClientPreface+settings)
		go func() {
			for i := 0; t.Context().Err() == nil; i++ {
				if _, err := io.WriteString(c, parts[i%len(parts)]); err != nil {
					return
				}
				time.Sleep(5 * time.Millisecond)
			}
		}()
		c.SetReadDeadline(time.Now().Add(harness.ClientTimeout))
		if _, err := io.Copy(io.Discard, c); tcp.TimedOut(err) {
			t.Errorf("with PINGs in %d parts, the connection stays", len(parts))
		}
		c.Close()
	}
}
