package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness/framed"
)

// TestHealthCheckOfClosedMember: a member may close its connection at any moment.
func TestHealthCheckOfClosedMember(t *testing.T) {
	p := &endpointPool{pools: NewPools(testLog())}
	p.http2 = &http2Conns{pool: p}
	for range 1000 {
		ours, theirs := net.Pipe()
		theirs.Close()
		conn := BeginHTTP2(ours, &balancer.Endpoint{ConnPool: p})
		if _, err := conn.Write([]byte("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")); err == nil {
			if _, err = conn.Read(make([]byte, 1)); err == nil {
				t.Fatal("there is a response")
			}
		}
		conn.Close()
	}
}

// TestHTTP2Kinds: most requests share a connection to a member. Those that could end it, or
// hold up the others on it, have their own.
func TestHTTP2Kinds(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	member := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.RemoteAddr) })}
	member.Protocols.SetUnencryptedHTTP2(true)
	go member.Serve(l)
	defer member.Close()
	addr := l.Addr().(*net.TCPAddr)
	p := startCluster(t, nil, balancer.ClusterConfig{MemberProtocol: balancer.MemberHTTP2},
		[]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: uint16(addr.Port), Weight: 1}})
	connOf := func(method, header string) string {
		got := say(t, p.address, fmt.Sprintf("%s / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n%s\r\n\r\n", method, header))
		_, conn, _ := strings.Cut(got, "\r\n\r\n")
		if !strings.HasPrefix(conn, "127.0.0.1:") {
			t.Fatalf("%s with %.20s: %q", method, header, got)
		}
		return conn
	}
	usual, large, upload := connOf("GET", "A: b"), connOf("GET", "A: "+strings.Repeat("b", 9000)), connOf("POST", "Content-Length: 100000")
	if again := connOf("GET", "A: c"); again != usual {
		t.Errorf("requests use %s and %s", usual, again)
	}
	if connOf("GET", "A: "+strings.Repeat("b", 5000)) == large {
		t.Error("a header that nginx takes shares its connection with one that it refuses")
	}
	if large == usual || upload == usual || upload == large {
		t.Errorf("a usual request uses %s, one with large headers %s, and an unfinished one %s", usual, large, upload)
	}
}

// TestWebSocketToHTTP2Member: the member gets the request on a stream if it offers this, otherwise with HTTP/1.1.
func TestWebSocketToHTTP2Member(t *testing.T) {
	start := func(http1 bool) *net.TCPAddr {
		member := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if c, in, err := http.NewResponseController(w).Hijack(); err == nil {
				io.WriteString(c, "HTTP/1.1 101 Yes\r\nConnection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
				io.Copy(c, in.Reader)
				c.Close()
			}
		}))
		member.Config.Protocols = new(http.Protocols)
		member.Config.Protocols.SetHTTP1(http1)
		member.Config.Protocols.SetUnencryptedHTTP2(true)
		member.Start()
		t.Cleanup(member.Close)
		return member.Listener.Addr().(*net.TCPAddr)
	}
	ask := func(p *testProxy) string {
		c := dial(t, p.address)
		io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
		in := bufio.NewReader(c)
		r, err := http.ReadResponse(in, nil)
		if err != nil || r.StatusCode != 101 {
			return fmt.Sprint(r.StatusCode, err)
		}
		io.WriteString(c, "hello")
		c.(*net.TCPConn).CloseWrite()
		echo, err := io.ReadAll(in)
		return fmt.Sprint(r.Header.Get("Sec-WebSocket-Accept"), " ", string(echo), err)
	}
	const want = "s3pPLMBiTxaQ9kYGzzhZRbK+xOo= hello<nil>" // the example of RFC 6455
	inner := startHTTP2Proxy(t, nil, start(true).String())
	if got := ask(inner); got != want {
		t.Errorf("with HTTP/1.1: %s", got)
	}
	if got := ask(startHTTP2Proxy(t, nil, inner.address)); got != want || inner.stats.http2Connections.Load() != 1 {
		t.Errorf("on a stream: %s", got)
	}
	neither := startHTTP2Proxy(t, nil, start(false).String())
	for range 10 {
		if got := ask(neither); got != "502 <nil>" {
			t.Errorf("without WebSocket: %s", got)
		}
	}
	if s := neither.router.Table().Upstreams()[0].Status(time.Now().UnixNano()); s.State != "up" {
		t.Errorf("the member without WebSocket is %s", s.State)
	}
}

// TestUploadsDoNotShare: a member that accepts no more of any body while it does not read one gets each upload on
// a connection of its own.
func TestUploadsDoNotShare(t *testing.T) {
	conns := make(chan string)
	member := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		conns <- r.RemoteAddr
		<-r.Context().Done()
	}))
	member.Config.Protocols = new(http.Protocols)
	member.Config.Protocols.SetUnencryptedHTTP2(true)
	member.Start()
	t.Cleanup(member.Close)
	p := startHTTP2Proxy(t, nil, member.Listener.Addr().String())
	f := func(contentType string, want int) {
		t.Helper()
		c, seen := framed.DialHTTP2(t, p.address, ""), map[string]bool{}
		for id := uint32(1); id <= 7; id += 2 {
			c.Request(id, false, ":method", "POST", ":scheme", "http", ":authority", "a.test", ":path", "/", "content-type", contentType)
			seen[<-conns] = true
		}
		if len(seen) != want {
			t.Errorf("%s: %d connections, want %d", contentType, len(seen), want)
		}
	}
	f("a/b", 4)
	f(grpcType, 1)
}

// TestIdleHTTP2ConnectionsMakeRoom: at the limit of all pools, they close as those of HTTP/1.1 do. A busy one stays.
func TestIdleHTTP2ConnectionsMakeRoom(t *testing.T) {
	member := httptest.NewUnstartedServer(http.NotFoundHandler())
	member.Config.Protocols = new(http.Protocols)
	member.Config.Protocols.SetUnencryptedHTTP2(true)
	member.Start()
	defer member.Close()
	pools := NewPools(testLog())
	pools.limit = 2
	streamOfNewPool := func() *memberConn {
		e := &balancer.Endpoint{Address: member.Listener.Addr().String()}
		e.HTTP2 = true
		p := pools.newPool(e, nil)
		t.Cleanup(func() { p.Close() })
		return mustGet(t, p)
	}
	busy := streamOfNewPool()
	defer busy.discard()
	for range 3 {
		streamOfNewPool().discard()
	}
	io.WriteString(busy, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	if line, err := bufio.NewReader(busy.Conn.Conn).ReadString('\n'); !strings.Contains(line, " 404") {
		t.Errorf("the busy connection gives %q, %v", line, err)
	}
}
