package edge

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

// rewriteSite has two listeners and one member, which responds with the headers
// in X-Give. It replaces PORT by its port.
type rewriteSite struct {
	*site
	secure int // port of the TLS listener
	ca     *authority
	member *harness.TestMember
}

func startRewriting(t *testing.T, rewrite string) *rewriteSite {
	t.Helper()
	m := harness.StartMember(t, "m", func(c *harness.MemberConn, r *harness.Request) {
		r.ReadBody()
		lines := ""
		for _, f := range r.Fields {
			if f.Name == "X-Give" {
				lines += f.Value + "\r\n"
			}
		}
		c.Send("HTTP/1.1 302 Found\r\n" + lines + "Content-Length: 0\r\n\r\n")
	})
	r := &rewriteSite{site: newSite(t, m), secure: harness.FreePort(t), ca: newAuthority(t, "ca"), member: m}
	r.listeners = fmt.Sprintf("    - {name: tls, address: \"127.0.0.1:%d\", tls: {certificates: [{cert_file: site.crt, key_file: site.key}]}}\n", r.secure)
	r.service = "    member_scheme: http\n" + rewrite
	r.start(t, r.ca.issue(t, nil, "a.test").files("site")...)
	return r
}

// lines sends a request whose response has these headers, and returns the
// values of one of them.
func (r *rewriteSite) lines(t testing.TB, secure bool, host, field string, give ...string) []string {
	t.Helper()
	var c *harness.Client
	if secure {
		c, _ = dialTLS(t, harness.Loopback(r.secure), r.ca.trusting("a.test"))
	} else {
		c = harness.Dial(t, r.addr())
	}
	defer c.Close()
	request := "GET / HTTP/1.1\r\nHost: " + host + "\r\n"
	for _, line := range give {
		request += "X-Give: " + strings.ReplaceAll(line, "PORT", fmt.Sprint(r.site.member)) + "\r\n"
	}
	a, status := ask(t, c, request+"\r\n")
	if status != 302 {
		t.Fatalf("status %d", status)
	}
	return harness.Values(a.Fields, field)
}

// TestRewriteLocation: an address of the member becomes the one that the client
// uses. Everything else stays the same.
func TestRewriteLocation(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	r := startRewriting(t, "") // the default
	f := func(secure bool, host, in, want string) {
		t.Helper()
		in = strings.ReplaceAll(in, "PORT", fmt.Sprint(r.site.member))
		if want == "" {
			want = in
		}
		want = strings.ReplaceAll(want, "PORT", fmt.Sprint(r.site.member))
		for _, field := range []string{"Location", "Content-Location"} {
			if got := r.lines(t, secure, host, field, field+": "+in); len(got) != 1 || got[0] != want {
				t.Errorf("client %s (TLS %v), %s %q: %q, want %q", host, secure, field, in, got, want)
			}
		}
	}
	// The member's address.
	f(false, "a.test", "http://127.0.0.1:PORT/x?y#z", "http://a.test/x?y#z")
	f(false, "a.test:8280", "http://127.0.0.1:PORT/x", "http://a.test:8280/x")
	f(true, "a.test", "http://127.0.0.1:PORT/x", "https://a.test/x")
	f(true, "a.test:8443", "HTTP://127.0.0.1:PORT", "https://a.test:8443")
	f(false, "a.test", "http://127.0.0.1:PORT?y", "http://a.test?y")
	f(false, "a.test", "http://127.0.0.1/callback", "") // a program on the client's machine
	f(false, "A.test", "http://127.0.0.1:PORT/", "http://A.test/")
	// The member's port with the client's host.
	f(false, "a.test", "http://a.test:PORT/x", "http://a.test/x")
	f(false, "a.test:8280", "http://A.TEST:PORT/x", "http://a.test:8280/x")
	f(true, "a.test", "http://a.test:PORT/x", "https://a.test/x")
	f(false, "a.test", "http://a.test.:PORT/x", "http://a.test/x")
	// The member's scheme.
	f(true, "a.test", "http://a.test/x", "https://a.test/x")
	f(true, "a.test:8443", "http://a.test:8443/x", "https://a.test:8443/x")
	f(true, "a.test", "https://a.test/x", "")
	f(false, "a.test", "http://a.test/x", "")
	f(false, "a.test", "https://a.test/login", "") // the application wants TLS; the opposite would be an endless loop
	f(false, "a.test:8280", "https://a.test:8280/login", "")
	f(false, "a.test:8280", "https://a.test:PORT/login", fmt.Sprintf("https://a.test:%d/login", r.secure))
	// The client has just requested http://a.test/ over HTTPS, so the
	// application wants plain HTTP. Changing this would be an endless loop.
	f(true, "a.test", "http://a.test/", "")
	f(true, "a.test", "http://a.test", "")
	f(true, "a.test", "http://a.test/?x", "https://a.test/?x")
	f(false, "a.test", "http://127.0.0.1/", "")
	f(false, "a.test", "http://127.0.0.1:PORT/", "http://a.test/")
	// A URL without a scheme.
	f(true, "a.test", "//127.0.0.1:PORT/x", "https://a.test/x")
	f(false, "a.test", "//a.test:PORT/x", "http://a.test/x")
	f(false, "a.test", "//other.test/x", "")
	f(true, "a.test", "//a.test/x", "https://a.test/x")
	// Other hosts.
	for _, foreign := range []string{"http://other.test/x", "http://other.test:PORT/x", "http://127.0.0.1:1/x", "http://127.0.0.2:PORT/x",
		"http://a.test:1/x", "http://a.test.evil.test:PORT/x", "http://evil-a.test:PORT/", "http://127.0.0.1.evil.test:PORT/",
		"/x", "x/y", "../x", "?q", "#f", "/http://127.0.0.1:PORT/", "", "ftp://127.0.0.1:PORT/x", "mailto:a@a.test",
		"http:/127.0.0.1:PORT/", "http:///x", "http://", "https://", "//", "http://[::1]:PORT/x", "http://[::1",
		"http://user@127.0.0.1:PORT/x", "http://127.0.0.1:PORT@evil.test/x", "http://a.test:PORT@evil.test/", "http://127.0.0.1:PORT\\@evil.test/"} {
		f(false, "a.test", foreign, "")
	}
	// All other headers stay.
	if got := r.lines(t, false, "a.test", "Link", "Link: <http://127.0.0.1:PORT/x>"); len(got) != 1 || !strings.Contains(got[0], "127.0.0.1") {
		t.Errorf("Link: %q", got)
	}
	cookie := "Set-Cookie: a=b; Domain=127.0.0.1"
	if got := r.lines(t, true, "a.test", "Set-Cookie", cookie); len(got) != 1 || "Set-Cookie: "+got[0] != cookie {
		t.Errorf("cookies are not to be rewritten: %q", got)
	}
}

// TestRewriteKeepsPublicPorts: an application can redirect clients to an HTTPS
// port that Jetway also has, even if the member has the same port.
func TestRewriteKeepsPublicPorts(t *testing.T) {
	t.Parallel()
	secure := harness.FreePort(t)
	location := fmt.Sprintf("https://c.test:%d/console", secure)
	m := harness.StartMember(t, "m", func(c *harness.MemberConn, r *harness.Request) {
		c.Send("HTTP/1.1 302 Found\r\nLocation: " + location + "\r\nContent-Length: 0\r\n\r\n")
	})
	s := newSite(t, nil)
	s.listeners = fmt.Sprintf("    - {name: other, address: \"127.0.0.1:%d\", tls: {certificates: [{cert_file: o.crt, key_file: o.key}]}}\n"+
		"    - {name: tls, address: \"127.0.0.1:%d\", tls: {certificates: [{cert_file: o.crt, key_file: o.key}]}}\n", harness.FreePort(t), secure)
	s.services = "  v:\n    hosts: [c.test]\n    domains: {e: {}}\n"
	s.static = fmt.Sprintf("    - {id: e, domain: e, host: 127.0.0.1, http: %d, https: %d}\n", m.Port, secure)
	s.start(t, newAuthority(t, "ca").issue(t, nil, "c.test").files("o")...)
	a := want(t, s.addr(), "GET / HTTP/1.1\r\nHost: c.test\r\n\r\n", 302)
	if got := harness.Values(a.Fields, "Location"); len(got) != 1 || got[0] != location {
		t.Errorf("Location %q, want %q", got, location)
	}
}

// TestRewriteOff: with location false, nothing changes.
func TestRewriteOff(t *testing.T) {
	t.Parallel()
	r := startRewriting(t, "    rewrite: {location: false}\n")
	for _, line := range []string{"Location: http://127.0.0.1:PORT/x", "Set-Cookie: a=b; Domain=127.0.0.1; Path=/"} {
		name, value, _ := strings.Cut(strings.ReplaceAll(line, "PORT", fmt.Sprint(r.site.member)), ": ")
		if got := r.lines(t, true, "a.test", name, line); len(got) != 1 || got[0] != value {
			t.Errorf("%s: %q, want %q", name, got, value)
		}
	}
}

// TestRewriteCookies: a Domain that is the member's host is removed. Secure is
// added if only the client uses TLS.
func TestRewriteCookies(t *testing.T) {
	t.Parallel()
	r := startRewriting(t, "    rewrite: {location: false, cookies: true}\n")
	f := func(secure bool, in, want string) {
		t.Helper()
		if got := r.lines(t, secure, "a.test", "Set-Cookie", "Set-Cookie: "+in); len(got) != 1 || got[0] != want {
			t.Errorf("TLS %v, %q: %q, want %q", secure, in, got, want)
		}
	}
	f(false, "a=b; Domain=127.0.0.1; Path=/", "a=b; Path=/")
	f(false, "a=b; Path=/; domain=.127.0.0.1", "a=b; Path=/")
	f(false, "a=b;DOMAIN = 127.0.0.1 ;HttpOnly", "a=b;HttpOnly")
	f(true, "a=b; Domain=127.0.0.1", "a=b; Secure")
	f(true, "a=b; Path=/; secure", "a=b; Path=/; secure")
	f(true, "a=b", "a=b; Secure")
	f(false, "a=b", "a=b")
	f(false, "a=b; Domain=a.test", "a=b; Domain=a.test")
	f(false, "a=b; Domain=27.0.0.1", "a=b; Domain=27.0.0.1")
	f(false, "Domain=127.0.0.1; Path=/", "Domain=127.0.0.1; Path=/") // a cookie with this name
	f(true, "Secure=1; Path=/", "Secure=1; Path=/; Secure")
	f(false, "a=b; Expires=Wed, 21 Oct 2026 07:28:00 GMT; Max-Age=1; SameSite=Lax", "a=b; Expires=Wed, 21 Oct 2026 07:28:00 GMT; Max-Age=1; SameSite=Lax")
	f(false, "a=\"x y\"; Domain=127.0.0.1", "a=\"x y\"")
	f(false, "a; Domain", "a; Domain")
	two := r.lines(t, true, "a.test", "Set-Cookie", "Set-Cookie: a=1; Domain=127.0.0.1", "Set-Cookie: b=2")
	if strings.Join(two, " and ") != "a=1; Secure and b=2; Secure" {
		t.Errorf("two cookies: %q", two)
	}
	if got := r.lines(t, false, "a.test", "Location", "Location: http://127.0.0.1:PORT/x"); len(got) != 1 || !strings.Contains(got[0], "127.0.0.1") {
		t.Errorf("locations are not to be rewritten: %q", got)
	}
}

// TestRedirectToSamePageOfRewrittenHost: the client cannot reach the name that the member has got.
func TestRedirectToSamePageOfRewrittenHost(t *testing.T) {
	t.Parallel()
	r := startRewriting(t, "    url_rewrite: {hostname: inner.test}\n")
	f := func(secure bool, in, want string, more ...string) {
		t.Helper()
		if got := r.lines(t, secure, "a.test", "Location", append(more, "Location: "+in)...); len(got) != 1 || got[0] != want {
			t.Errorf("TLS %v, Location %q: %q, want %q", secure, in, got, want)
		}
	}
	f(false, "http://inner.test/", "http://a.test/", "Set-Cookie: a=b")
	f(true, "http://inner.test/", "https://a.test/", "Set-Cookie: a=b")
	f(true, "http://inner.test/", "http://inner.test/") // it has read X-Forwarded-Host or -Proto, which would stay the same
	f(false, "https://inner.test/", fmt.Sprintf("https://a.test:%d/", r.secure))
	// The member wants another scheme or port, and would never get it.
	f(true, "https://inner.test/", "https://inner.test/")
	f(false, "http://inner.test:81/", "http://inner.test:81/")
}

// TestRewrittenHostAsksForHTTPS: a member with TLS sees in X-Forwarded-Proto that the client has none.
func TestRewrittenHostAsksForHTTPS(t *testing.T) {
	t.Parallel()
	m := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", "a=b")
		http.Redirect(w, r, "https://"+r.Host+"/", http.StatusFound)
	}))
	defer m.Close()
	r := &rewriteSite{site: newSite(t, harness.StartMember(t, "m", nil)), secure: harness.FreePort(t), ca: newAuthority(t, "ca")}
	r.listeners = fmt.Sprintf("    - {name: tls, address: \"127.0.0.1:%d\", tls: {certificates: [{cert_file: site.crt, key_file: site.key}]}}\n", r.secure)
	r.static += fmt.Sprintf("    - {id: b, domain: b, host: 127.0.0.1, https: %d}\n", m.Listener.Addr().(*net.TCPAddr).Port)
	r.services += "  b: {hosts: [b.test], member_scheme: https, member_tls: {insecure: true}, url_rewrite: {hostname: inner.test}, domains: {b: {}}}\n"
	r.start(t, r.ca.issue(t, nil, "b.test").files("site")...)
	if got, want := r.lines(t, false, "b.test", "Location"), fmt.Sprintf("https://b.test:%d/", r.secure); !slices.Equal(got, []string{want}) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestRedirectBelowPrefixAndFromSocket: only the client's path tells whether it would ask again. And a socket has no port to name.
func TestRedirectBelowPrefixAndFromSocket(t *testing.T) {
	t.Parallel()
	secure := httptest.NewTLSServer(http.RedirectHandler("https://b.test/page", http.StatusFound))
	defer secure.Close()
	socket, err := net.Listen("unix", harness.SocketPath(t))
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	go http.Serve(socket, http.RedirectHandler("http://c.test/folder/", http.StatusFound))
	s := newSite(t, harness.StartMember(t, "m", nil))
	s.static += fmt.Sprintf("    - {id: b, domain: b, host: 127.0.0.1, https: %d}\n", secure.Listener.Addr().(*net.TCPAddr).Port)
	s.services += "  b: {hosts: [b.test/app], member_scheme: https, member_tls: {insecure: true}, url_rewrite: {replace_prefix_match: /}, domains: {b: {}}}\n"
	s.services += fmt.Sprintf("  c: {hosts: [c.test], members: [\"unix:%s\"]}\n", socket.Addr())
	s.start(t)
	f := func(host, path, want string) {
		t.Helper()
		q, _ := http.NewRequest("GET", "http://"+s.addr()+path, nil)
		q.Host, q.Close = host, true
		r, err := new(http.Transport).RoundTrip(q)
		if err != nil || r.Header.Get("Location") != want {
			t.Fatalf("%v, %v; want %s", r, err, want)
		}
		r.Body.Close()
	}
	f("b.test", "/app/page", "https://b.test/app/page")
	f("c.test:8080", "/folder", "http://c.test:8080/folder/")
}

// TestResponseHeadersOfUpgrade: the response that begins a WebSocket is one of the member, too.
func TestResponseHeadersOfUpgrade(t *testing.T) {
	t.Parallel()
	const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	s := newSite(t, harness.StartMember(t, "m", func(c *harness.MemberConn, _ *harness.Request) {
		c.Send("HTTP/1.1 101 Switching Protocols\r\nServer: m\r\n" + upgrade)
	}))
	s.service = "    response_headers: {Server: \"\", X-A: b}\n"
	s.start(t)
	c := harness.Dial(t, s.addr())
	defer c.Close()
	a, status := ask(t, c, "GET / HTTP/1.1\r\nHost: a.test\r\n"+upgrade)
	if status != 101 || len(harness.Values(a.Fields, "Server")) != 0 || !slices.Equal(harness.Values(a.Fields, "X-A"), []string{"b"}) {
		t.Errorf("status %d, headers %v", status, a.Fields)
	}
}

// TestResponseHeaders: response_headers replaces the headers of the member, and hsts adds no
// second one.
func TestResponseHeaders(t *testing.T) {
	t.Parallel()
	r := startRewriting(t, "    hsts: 1d\n    response_headers: {X-Frame-Options: DENY, server: \"\", Strict-Transport-Security: max-age=1; includeSubDomains}\n")
	f := func(name string, want ...string) {
		t.Helper()
		if got := r.lines(t, true, "a.test", name, "X-Frame-Options: a", "x-frame-options: b", "Server: c", "X-Other: d"); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	f("X-Frame-Options", "DENY")
	f("Server")
	f("Strict-Transport-Security", "max-age=1; includeSubDomains")
	f("X-Other", "d")
}

// TestRewriteMember: a member with an IPv6 address, and one whose name is
// written in another case.
func TestRewriteMember(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(listen, host string, locations ...string) {
		ln, err := net.Listen("tcp", listen)
		if err != nil {
			t.Skipf("no %s here: %v", listen, err)
		}
		defer ln.Close()
		port := ln.Addr().(*net.TCPAddr).Port
		give := make(chan string, 1)
		go func() {
			for {
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				conn.Read(make([]byte, 4096))
				fmt.Fprintf(conn, "HTTP/1.1 302 Found\r\nLocation: %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", <-give)
				conn.Close()
			}
		}()
		s := newSite(t, nil)
		s.services = "  v:\n    rewrite: {location: true}\n    hosts: [v.test]\n    domains: {e: {}}\n"
		s.static = fmt.Sprintf("    - {id: e, domain: e, host: %q, http: %d}\n", host, port)
		s.start(t)
		for _, l := range locations {
			give <- strings.ReplaceAll(l, "PORT", fmt.Sprint(port))
			a := want(t, s.addr(), "GET / HTTP/1.1\r\nHost: v.test\r\n\r\n", 302)
			if got := harness.Values(a.Fields, "Location"); len(got) != 1 || got[0] != "http://v.test/x" {
				t.Errorf("member %s, Location %q: %q, want http://v.test/x", host, l, got)
			}
		}
	}
	f("[::1]:0", "::1", "http://[::1]:PORT/x", "//[::1]:PORT/x", "http://v.test:PORT/x")
	f("127.0.0.1:0", "LocalHost", "http://localhost:PORT/x", "http://LOCALHOST:PORT/x")
}
