package proxy

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/test/harness"
)

// mirror responds with the whole request, after the client's address.
func mirror(w http.ResponseWriter, r *http.Request) {
	text, _ := httputil.DumpRequest(r, true)
	fmt.Fprintf(w, "%s %s", r.RemoteAddr, text)
}

func startMirror(t *testing.T) []balancer.Member {
	s := httptest.NewServer(http.HandlerFunc(mirror))
	t.Cleanup(s.Close)
	return []balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: portOf(t, s.Listener.Addr().String()), Weight: 1}}
}

const lastRequest = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"

func TestNoKeepAlive(t *testing.T) {
	t.Parallel()
	m := harness.StartMember(t, "m", nil)
	p := startCluster(t, nil, balancer.ClusterConfig{NoKeepAlive: true}, []balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: uint16(m.Port), Weight: 1}})
	say(t, p.address, lastRequest)
	if got := harness.Values(m.Requests()[0].Fields, "Connection"); len(got) != 1 || got[0] != "close" {
		t.Errorf("Connection: %q", got)
	}
	if n := p.router.Table().Upstreams()[0].Endpoints()[0].ConnPool.(*endpointPool).pools.openConns.Load(); n != 0 {
		t.Errorf("%d connections are open", n)
	}
}

// TestCollectBody sends bodies in random chunks, one request directly after the other.
func TestCollectBody(t *testing.T) {
	t.Parallel()
	const limit = 200_000
	p := startCluster(t, nil, balancer.ClusterConfig{CollectBody: limit}, startMirror(t))
	r, c := rand.New(rand.NewPCG(1, 2)), dial(t, p.address)
	var bodies []string
	var all strings.Builder
	for _, size := range []int{0, 1, r.IntN(4000), limit, r.IntN(limit), 7, limit + 1} {
		body := make([]byte, size)
		for i := range body {
			body[i] = byte(r.IntN(256))
		}
		bodies = append(bodies, string(body))
		all.WriteString("POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n")
		for len(body) > 0 {
			n := 1 + r.IntN(len(body))
			fmt.Fprintf(&all, "%x\r\n%s\r\n", n, body[:n])
			body = body[n:]
		}
		all.WriteString("0\r\n\r\n")
	}
	go io.WriteString(c, all.String())
	in := bufio.NewReader(c)
	for _, body := range bodies {
		var got []byte
		for _, want := range []int{100, map[bool]int{true: 200, false: 413}[len(body) <= limit]} {
			resp, err := http.ReadResponse(in, nil)
			if err != nil || resp.StatusCode != want {
				t.Fatalf("%d bytes: %v, %v, want %d", len(body), resp, err, want)
			}
			got, _ = io.ReadAll(resp.Body)
		}
		head, mirrored, _ := strings.Cut(string(got), "\r\n\r\n")
		if len(body) <= limit && (mirrored != body || !strings.Contains(head, fmt.Sprintf("Content-Length: %d\r\n", len(body))) || strings.Contains(head, "chunked")) {
			t.Errorf("%d bytes: the member got %d after %q", len(body), len(mirrored), head)
		}
	}
	c.Close()
	harness.Eventually(t, "no memory is counted", func() bool { return p.clientMemory() == 0 })
}

// TestUnixSocket: only a static member can have one. Requests wait while it restarts.
func TestUnixSocket(t *testing.T) {
	t.Parallel()
	path := harness.SocketPath(t)
	serve := func() *http.Server {
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		s := &http.Server{Handler: http.HandlerFunc(mirror)}
		go s.Serve(l)
		return s
	}
	member := serve()
	start := func(source string, port uint16) *testProxy {
		return startCluster(t, nil, balancer.ClusterConfig{}, []balancer.Member{{ID: "m", Domain: "d", Host: "unix:" + path, HTTP: port, Weight: 1, Source: source}})
	}
	if got := say(t, start(balancer.SourceGossip, 0).address, lastRequest); !strings.HasPrefix(got, "HTTP/1.1 503") {
		t.Errorf("a socket from gossip: %q", got)
	}
	p, body := start(balancer.SourceStatic, 0), strings.Repeat("x", 300_000)
	post, got := fmt.Sprintf("POST / HTTP/1.0\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", len(body), body), make(chan string)
	if got := say(t, p.address, post); !strings.HasSuffix(got, body) {
		t.Errorf("%.200q", got)
	}
	member.Close()
	go func() { got <- say(t, p.address, post) }()
	harness.Eventually(t, "the member is missing", func() bool { return p.router.Table().Upstreams()[0].Status(time.Now().UnixNano()).State != "up" })
	defer serve().Close()
	if got := <-got; !strings.HasSuffix(got, body) {
		t.Errorf("after a restart: %.200q", got)
	}
}

// TestOtherHost: a member is reached at whichever of its addresses it listens on.
func TestOtherHost(t *testing.T) {
	t.Parallel()
	for _, hosts := range [][2]string{{"127.0.0.1", "::1"}, {"::1", "127.0.0.1"}} {
		list := startMirror(t)
		list[0].Host, list[0].OtherHost = hosts[0], hosts[1]
		p := startCluster(t, nil, balancer.ClusterConfig{NoKeepAlive: true}, list)
		for range 2 {
			if got := say(t, p.address, lastRequest); !strings.HasPrefix(got, "HTTP/1.1 200") {
				t.Errorf("%s: %q", hosts, got)
			}
		}
	}
}

// TestTLSInFront: only the configuration and the PROXY protocol can say that a client uses TLS.
func TestTLSInFront(t *testing.T) {
	t.Parallel()
	f := func(l ListenerConfig, ssl []byte, want string) {
		t.Helper()
		p := startCluster(t, func(c *Config) {
			c.Listeners[0].TLSInFront, c.Listeners[0].ProxyProtocol, c.Listeners[0].RedirectPort = l.TLSInFront, l.ProxyProtocol, 443
		}, balancer.ClusterConfig{}, startMirror(t))
		var header []byte
		if l.ProxyProtocol {
			h := proxyproto.HeaderProxyFromAddrs(2, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 8443})
			if ssl != nil {
				h.SetTLVs([]proxyproto.TLV{{Type: proxyproto.PP2_TYPE_SSL, Value: ssl}})
			}
			header, _ = h.Format()
		}
		if got := say(t, p.address, string(header)+"GET / HTTP/1.0\r\nHost: a.test\r\nX-Forwarded-Proto: https\r\n\r\n"); !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f(ListenerConfig{}, nil, " 308 ")
	f(ListenerConfig{TLSInFront: true}, nil, "X-Forwarded-Port: 80\r\nX-Forwarded-Proto: https\r\n")
	f(ListenerConfig{ProxyProtocol: true}, nil, " 308 ")
	f(ListenerConfig{ProxyProtocol: true}, []byte{0, 0, 0, 0, 0}, " 308 ")
	f(ListenerConfig{ProxyProtocol: true}, []byte{1, 0, 0, 0, 0}, "X-Forwarded-Port: 8443\r\nX-Forwarded-Proto: https\r\n")
}

func TestClusterTimeouts(t *testing.T) {
	t.Parallel()
	member := startMember(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		time.Sleep(100 * time.Millisecond)
		io.WriteString(c, plainAnswer)
	})
	const short = 5 * time.Millisecond
	f := func(header, total time.Duration, own balancer.Timeouts, want string) {
		t.Helper()
		p := startCluster(t, func(c *Config) { c.Timeouts.ResponseHeader, c.Timeouts.Total = header, total }, balancer.ClusterConfig{Timeouts: own},
			[]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: portOf(t, member), Weight: 1}})
		if got := say(t, p.address, lastRequest); !strings.HasPrefix(got, "HTTP/1.1 "+want) {
			t.Errorf("%+v: %q", own, got)
		}
		if p.activeConfig.Load().Timeouts.ResponseHeader != header {
			t.Error("the timeout of the load balancer has changed")
		}
	}
	f(short, short, balancer.Timeouts{ResponseHeader: balancer.Timeout(far), Total: balancer.NoTimeout}, "200")
	member = startMember(t, func(c net.Conn) { io.Copy(io.Discard, c) })
	f(short, 0, balancer.Timeouts{Total: balancer.Timeout(far)}, "504")
	f(far, 0, balancer.Timeouts{ResponseHeader: balancer.Timeout(short)}, "504")
	f(far, 0, balancer.Timeouts{Total: balancer.Timeout(short)}, "504")
}

func TestCookieDomain(t *testing.T) {
	t.Parallel()
	for domain, want := range map[string]bool{"a.test": true, "test": true, "est": false, "b.a.test": false, "": false} {
		p := startSite(t, "eu", siteKey(t), session.KeyringOf([]byte("secret")), func(c *balancer.Config) { c.Clusters[0].Affinity.Cookie.Domain = domain })
		if got := say(t, p.address, lastRequest); !strings.Contains(got, "Set-Cookie") || strings.Contains(got, "; Domain="+domain+";") != want {
			t.Errorf("%q: %q", domain, got)
		}
	}
}
