package proxy

import (
	"net/netip"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// requestOf parses a request from peer, with these trusted proxies.
func requestOf(t *testing.T, raw, peer string, trusted ...string) *request {
	t.Helper()
	set := newActiveConfig(Config{TenantHeaders: TenantHeaders{ID: "X-Tenant-Id", Name: "X-Tenant-Name"}}, nil, nil)
	for _, p := range trusted {
		set.TrustedProxies = append(set.TrustedProxies, netip.MustParsePrefix(p))
	}
	l, err := (&Server{log: testLog()}).newListener(ListenerConfig{Name: "http", Address: ":80"})
	if err != nil {
		t.Fatal(err)
	}
	c := &clientConn{listener: l, addr: netip.MustParseAddr(peer), addrText: peer}
	x := &request{requestBuffers: requestBuffers{filters: new(filter.Runner)}}
	x.begin(c, set)
	copy(x.generatedID[:], strings.Repeat("0", len(x.generatedID)))
	if err := x.head.Parse([]byte(raw), c.headerRulesFor(set)); err != 0 {
		t.Fatal(fault(err).code())
	}
	if c.headerRules.Trusted {
		x.forwarding = x.head.Forwarding(c.addr, set.trusts)
	}
	return x
}

func TestForwardedFields(t *testing.T) {
	const raw = "GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: 192.0.2.1\r\nx-forwarded-for: 10.0.0.7\r\n" +
		"X-Forwarded-Proto: https\r\nX-Forwarded-Server: s\r\nForwarded: for=x\r\nX-Real-IP: 192.0.2.9\r\nX-Request-Id: abc\r\n" +
		"X-Tenant-Id: 7\r\nX-Client-Cert-Subject: CN=evil\r\nX_Forwarded_For: 6.6.6.6\r\n\r\n"
	f := func(want string, trusted ...string) {
		t.Helper()
		x := requestOf(t, raw, "10.0.0.1", trusted...)
		x.writeHead()
		if got := string(x.toMember); got != want {
			t.Fatalf("got\n%s\nwant\n%s", got, want)
		}
	}
	f("GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: 10.0.0.1\r\nX-Real-IP: 10.0.0.1\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Host: a.test\r\n" +
		"X-Forwarded-Port: 80\r\nX-Request-Id: " + strings.Repeat("0", 32) + "\r\n\r\n")
	f("GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-Server: s\r\nX-Real-IP: 192.0.2.9\r\n"+
		"X-Tenant-Id: 7\r\nX-Forwarded-For: 192.0.2.1, 10.0.0.7, 10.0.0.1\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Host: a.test\r\n"+
		"X-Request-Id: abc\r\n\r\n", "10.0.0.0/8")
}

func TestVia(t *testing.T) {
	x := requestOf(t, "GET / HTTP/1.0\r\nHost: a.test\r\n\r\n", "10.0.0.1")
	x.config.Via = true
	x.writeHead()
	if want := "\r\nVia: 1.0 jetway\r\n"; !strings.Contains(string(x.toMember), want) {
		t.Errorf("with via, %q has no %q", x.toMember, want)
	}
	if got := string(x.config.appendVia(nil, "HTTP/1.1")); got != "Via: 1.1 jetway\r\n" {
		t.Errorf("with via, the response gets %q", got)
	}
}

func TestManyForwardedEntriesAreCut(t *testing.T) {
	x := requestOf(t, "GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: "+strings.Repeat("1.1.1.1, ", 500)+"2.2.2.2\r\n\r\n", "10.0.0.1", "10.0.0.0/8")
	got := string(x.head.AppendForwardedFor(nil, false))
	if n := strings.Count(got, ","); n != 20 || !strings.HasSuffix(got, "2.2.2.2, ") {
		t.Fatalf("%d entries: %q", n, got)
	}
}

func TestRewrite(t *testing.T) {
	var listeners []ListenerConfig
	var trusted []string
	member := balancer.Member{ID: "m", Domain: "d", Host: "10.0.0.21", HTTP: 9763, HTTPS: 9443, Weight: 1}
	f := func(host, name, value, want string, tls bool) {
		t.Helper()
		x := requestOf(t, "GET / HTTP/1.1\r\nHost: "+host+"\r\nX-Forwarded-Proto: https\r\n\r\n", "192.0.2.1", trusted...)
		x.conn.tls, x.config.Listeners = tls, listeners
		router := testRouter(t, member, balancer.ClusterConfig{RewriteLocation: true, RewriteCookies: true})
		req := balancer.Request{Host: []byte("a.test"), Path: []byte("/"), PublicPort: 80}
		if reason := router.Table().Route(&req, &x.decision); reason != balancer.OK {
			t.Fatal(reason)
		}
		a := &attempt{attemptFacts: attemptFacts{request: x, endpoint: x.decision.Pick(1, nil)}}
		a.head.AddLine([]byte(name + ": " + value + "\r\n"))
		a.translateHead()
		a.editCookies(false)
		if got := string(a.head.Fields[0].Line); got != name+": "+want+"\r\n" {
			t.Fatalf("%s: %s from %s: %q, want %q", name, value, host, got, want)
		}
	}
	loc := func(host, value, want string) { t.Helper(); f(host, "Location", value, want, false) }
	loc("a.test", "/x", "/x")
	loc("a.test", "x?y", "x?y")
	loc("a.test", "http://10.0.0.21:9763/x?y#z", "http://a.test/x?y#z")
	loc("a.test", "https://10.0.0.21:9443/x", "http://a.test/x")
	loc("a.test", "http://10.0.0.21/x", "http://a.test/x")
	loc("a.test", "http://10.0.0.21:1/x", "http://10.0.0.21:1/x") // something else on that host
	loc("a.test:8280", "http://a.test:9763/x", "http://a.test:8280/x")
	loc("a.test:8280", "http://A.test:9763", "http://a.test:8280")
	loc("a.test", "https://a.test/x", "https://a.test/x") // the application wants HTTPS, but the member uses plain HTTP
	loc("a.test", "http://a.test/x", "http://a.test/x")
	loc("a.test", "//10.0.0.21:9763/x", "http://a.test/x")
	loc("a.test", "http://other.test/x", "http://other.test/x")
	loc("a.test", "http://10.0.0.21.evil.test/x", "http://10.0.0.21.evil.test/x")
	loc("a.test", "http://u@10.0.0.21:9763/x", "http://u@10.0.0.21:9763/x")
	for port, want := range map[uint16]string{443: "https://a.test/x", 8243: "https://a.test:8243/x"} {
		listeners = []ListenerConfig{{PublicPort: 80}, {PublicPort: port, TLS: &TLSConfig{}}}
		loc("a.test:8280", "https://10.0.0.21:9443/x", want) // the application wants HTTPS; the opposite would be an endless loop
		loc("a.test:8280", "https://a.test:9443/x", want)
		loc("a.test:8280", "http://a.test:9763/x", "http://a.test:8280/x")
	}
	f("a.test", "Location", "http://a.test/x", "https://a.test/x", true)
	f("a.test", "Content-Location", "http://10.0.0.21:9763/", "https://a.test/", true)
	cookie := func(value, want string, tls bool) { t.Helper(); f("a.test", "Set-Cookie", value, want, tls) }
	cookie("a=b; Domain=10.0.0.21; Path=/", "a=b; Path=/", false)
	cookie("a=b; domain=.10.0.0.21", "a=b", false)
	cookie("a=b; Domain=a.test", "a=b; Domain=a.test", false)
	cookie("a=b; HttpOnly", "a=b; HttpOnly; Secure", true)
	cookie("a=b; secure", "a=b; secure", true)
	trusted = []string{"192.0.2.1/32"} // it ended the client's TLS
	loc("a.test", "http://a.test/x", "https://a.test/x")
	loc("a.test", "http://10.0.0.21:9763/x", "https://a.test/x")
	cookie("a=b", "a=b; Secure", false)

	trusted, member.Host = nil, "127.0.0.1"
	loc("a.test", "http://127.0.0.1/callback", "http://127.0.0.1/callback") // a program on the client's machine
	loc("a.test", "http://127.0.0.1:9763/x", "http://a.test/x")
	f("127.0.0.1:8243", "Location", "http://127.0.0.1:8243/x", "https://127.0.0.1:8243/x", true)
	f("a.test", "Location", "http://a.test:80/x", "https://a.test/x", true)
	f("a.test", "Location", "http://a.test:443/x", "https://a.test/x", true)
	member.HTTP, member.HTTPS = 80, 443
	listeners = []ListenerConfig{{PublicPort: 8280}, {PublicPort: 8243, TLS: &TLSConfig{}}}
	loc("a.test:8280", "http://a.test/x", "http://a.test:8280/x")
	loc("a.test:8280", "http://127.0.0.1/x", "http://a.test:8280/x")
	loc("a.test:8280", "https://a.test/", "https://a.test:8243/")
	f("a.test:8243", "Location", "http://a.test/x", "https://a.test:8243/x", true)
	f("a.test:8243", "Location", "http://a.test/", "http://a.test/", true) // the same URL again would be an endless loop
	listeners = listeners[:1]
	loc("a.test:8280", "https://a.test/x", "https://a.test/x")
}
