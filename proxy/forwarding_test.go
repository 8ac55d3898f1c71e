package proxy

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
)

func TestClientBehindProxies(t *testing.T) {
	f := func(fields, want string, trusted ...string) {
		t.Helper()
		x := requestOf(t, "GET / HTTP/1.1\r\nHost: a.test\r\n"+fields+"\r\n", "10.0.0.1", trusted...)
		if got := x.forwarding.Client.String(); got != want {
			t.Fatalf("%q: %s, want %s", fields, got, want)
		}
	}
	f("X-Forwarded-For: 192.0.2.1\r\n", "10.0.0.1")
	f("X-Forwarded-For: 192.0.2.1\r\n", "192.0.2.1", "10.0.0.0/8")
	f("X-Forwarded-For: 6.6.6.6, 192.0.2.1, 10.0.0.2\r\n", "192.0.2.1", "10.0.0.0/8")
	f("X-Forwarded-For: 6.6.6.6\r\nX-Forwarded-For: 192.0.2.1\r\n", "192.0.2.1", "10.0.0.0/8")
	f("X-Forwarded-For: 192.0.2.1, nonsense\r\n", "10.0.0.1", "10.0.0.0/8")
	f("X-Forwarded-For: 192.0.2.1, unknown, 10.0.0.2\r\n", "10.0.0.2", "10.0.0.0/8") // like a proxy that sends no header
	f("X-Forwarded-For: 10.0.0.3\r\n", "10.0.0.3", "10.0.0.0/8")
	f("X-Forwarded-For: [2001:db8::1]:443\r\n", "2001:db8::1", "10.0.0.0/8")
	f("X-Forwarded-For: \r\n", "10.0.0.1", "10.0.0.0/8")
	f("Forwarded: for=192.0.2.1\r\n", "10.0.0.1")
	f("Forwarded: for=192.0.2.1\r\n", "192.0.2.1", "10.0.0.0/8")
	f("Forwarded: for=6.6.6.6, for=192.0.2.1;proto=https, For=\"10.0.0.2:4711\"\r\n", "192.0.2.1", "10.0.0.0/8")
	f("Forwarded: for=\"[2001:db8::1]\"\r\n", "2001:db8::1", "10.0.0.0/8")
	f("Forwarded: for=\"6.6.6.6\r\nForwarded: for=192.0.2.1\r\n", "192.0.2.1", "10.0.0.0/8")
	f("Forwarded: for=\"[2001:db8::1]:_a1\"\r\n", "2001:db8::1", "10.0.0.0/8")
	f("Forwarded: for=192.0.2.1, for=unknown\r\n", "10.0.0.1", "10.0.0.0/8")
	f("Forwarded: for=6.6.6.6\r\nX-Forwarded-For: 192.0.2.1\r\n", "192.0.2.1", "10.0.0.0/8")
	for _, list := range []string{`host="a;for=6.6.6.6;";for=192.0.2.1`, `for=192.0.2.1;host="a,for=6.6.6.6"`, `for=192.0.2.1;host="a,b"`,
		`for=192.0.2.1;host="a,for=6.6.6.6;\"\\"`, `for="6.6.6.6, for=192.0.2.1;host="a"`, `for=6.6.6.6;a="\, for="192.0.2.1"`} { // the client chooses the host
		f("Forwarded: "+list+"\r\n", "192.0.2.1", "10.0.0.0/8")
	}
}

// TestForwardingByHops: the value of the outermost trusted proxy counts, in
// every form that proxies use, and not that of the client.
func TestForwardingByHops(t *testing.T) {
	f := func(fields, want string) {
		t.Helper()
		x := requestOf(t, "GET / HTTP/1.1\r\nHost: a.test\r\n"+strings.ReplaceAll(fields, "|", "\r\n")+"\r\n\r\n", "10.0.0.1", "10.0.0.0/8")
		x.writeHead()
		_, got, _ := strings.Cut(string(x.toMember), "X-Forwarded-Proto: ")
		got, _, _ = strings.Cut(got, "\r\nX-Request-Id")
		if got = strings.ReplaceAll(got, "\r\nX-Forwarded-", " "); got != want {
			t.Errorf("%s: %q, want %q", fields, got, want)
		}
		if strings.Contains(string(x.toMember), "evil") {
			t.Errorf("%s: the member gets %q", fields, x.toMember)
		}
		if https := strings.HasPrefix(strings.ToLower(want), "https") || strings.HasPrefix(want, "wss"); x.clientUsesHTTPS() != https {
			t.Errorf("%s: https is %v, want %v", fields, !https, https)
		}
	}
	const one = "X-Forwarded-For: 192.0.2.1|"
	const two = "X-Forwarded-For: 192.0.2.1, 10.0.0.2|"
	// One proxy replaces the client's value, adds to it, or adds a line.
	f(one+"X-Forwarded-Proto: https", "https Host: a.test")
	f(one+"X-Forwarded-Proto: https, http", "http Host: a.test")
	f(one+"X-Forwarded-Proto: https|X-Forwarded-Proto: http", "http Host: a.test")
	f(one+"X-Forwarded-Host: evil.test, b.test", "http Host: b.test Port: 80")
	f(one+"X-Forwarded-Host: evil.test|X-Forwarded-Host: b.test", "http Host: b.test Port: 80")
	f(one+"X-Forwarded-Proto: http,https|X-Forwarded-Port: 1, 443", "https Host: a.test Port: 443")
	// Two proxies: the outer one ended the client's TLS.
	f(two+"X-Forwarded-Proto: https", "https Host: a.test")
	f(two+"X-Forwarded-Proto: https, http", "https Host: a.test")
	f(two+"X-Forwarded-Proto: https|X-Forwarded-Proto: http", "https Host: a.test")
	f(two+"X-Forwarded-Proto: https, http, http|X-Forwarded-Host: evil.test, b.test, c.test", "http Host: b.test")
	// The client claims that there were more proxies.
	f("X-Forwarded-For: 10.0.0.2, 192.0.2.1|X-Forwarded-Proto: https, http", "http Host: a.test")
	// Nothing known.
	f(one+"X-Forwarded-Proto: https, ", "http Host: a.test Port: 80")
	f(one+"X-Forwarded-Proto:", "http Host: a.test Port: 80")
	// Connection can name these headers, but the values of the proxy still
	// count.
	f(one+"X-Forwarded-Proto: https|Connection: X-Forwarded-Proto", "https Host: a.test")
	f(one+"X-Forwarded-Proto: wss", "wss Host: a.test")
	// Forwarded counts alone. Otherwise it is the client's.
	f("Forwarded: for=192.0.2.1;proto=https", "https Host: a.test")
	f("Forwarded: for=192.0.2.1;Proto=\"HTTPS\"; host=\"b.test:81\"", "HTTPS Host: b.test:81")
	f("Forwarded: proto=https;host=evil.test, for=192.0.2.1;proto=http", "http Host: a.test")
	f("Forwarded: proto=https;host=\"evil.test|Forwarded: for=192.0.2.1;proto=http", "http Host: a.test")
	f("Forwarded: for=192.0.2.1;proto=https, for=10.0.0.2;proto=http", "https Host: a.test")
	f(one+"X-Forwarded-Proto: http|Forwarded: for=192.0.2.1;proto=https;host=evil.test", "http Host: a.test")
	f(one+"Forwarded: for=192.0.2.1;proto=https;host=evil.test", "http Host: a.test Port: 80")
}

// TestForwardedOnly: members get the client's address from Forwarded in the form
// that they know.
func TestForwardedOnly(t *testing.T) {
	x := requestOf(t, "GET / HTTP/1.1\r\nHost: a.test\r\nForwarded: for=192.0.2.1;proto=https\r\n\r\n", "10.0.0.1", "10.0.0.0/8")
	x.writeHead()
	if want := "\r\nX-Forwarded-For: 192.0.2.1, 10.0.0.1\r\n"; !strings.Contains(string(x.toMember), want) {
		t.Errorf("%q has no %q", x.toMember, want)
	}
}

// TestPathsWithoutTenants: if no path decides anything, members get those that they could read in different ways.
func TestPathsWithoutTenants(t *testing.T) {
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		line, _ := bufio.NewReader(c).ReadString('\n')
		io.WriteString(c, "HTTP/1.1 200 "+line+"Connection: close\r\nContent-Length: 0\r\n\r\n")
	}))
	f := func(want string, paths ...string) {
		t.Helper()
		for _, path := range paths {
			got := say(t, p.address, "GET "+path+" HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
			if !strings.HasPrefix(got, "HTTP/1.1 "+strings.ReplaceAll(want, "PATH", path)) {
				t.Errorf("%s: %.60q", path, got)
			}
		}
	}
	f("200 GET PATH ", "/files/t%2Fbasic.t/raw", "/x%2Ft%2F42%5Ca", "/a/../b", "/a/b/..%2Fc", "/a/.")
	f("200 GET /a/b ", "/a/%2E/./b")
	f("400", "/../x", "/a/.%2e/%2e%2e/x", "/a%2Fb/../../x", "/a/..%5C..%5Cx", "/a//..;b/../x", "/a/../%00", "/a/../%zz", "/.well-known/acme-challenge/../../x")
}

// TestHiddenClientStaysHidden: without "unknown", the member would take the proxy for the client.
func TestHiddenClientStaysHidden(t *testing.T) {
	f := func(field, want string) {
		t.Helper()
		x := requestOf(t, "GET / HTTP/1.1\r\nHost: a.test\r\n"+field+"\r\n\r\n", "10.0.0.1", "10.0.0.0/8")
		x.conn.addrText = "10.0.0.1"
		if x.writeHead(); !strings.Contains(string(x.toMember), "X-Forwarded-For: "+want+"\r\n") {
			t.Errorf("%s: the member gets %q, want %s", field, x.toMember, want)
		}
		if strings.Contains(string(x.toMember), "X-Real-IP: 0.0.0.0\r\n") != strings.Contains(want, "unknown") {
			t.Errorf("%s: the member gets %q", field, x.toMember)
		}
	}
	f("X-Forwarded-For: 192.0.2.1, ", "192.0.2.1, unknown, 10.0.0.1")
	f("X-Forwarded-For: unknown", "unknown, 10.0.0.1")
	f("Forwarded: for=unknown", "unknown, 10.0.0.1")
	f("Forwarded: for=_a, for=10.0.0.2", "unknown, 10.0.0.2, 10.0.0.1")
	f("Forwarded: for=unknown, for=192.0.2.1", "192.0.2.1, 10.0.0.1")
	f("Forwarded: proto=https", "10.0.0.1")
}
