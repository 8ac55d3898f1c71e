package http1

import (
	"net/netip"
	"testing"

	"jetway/test/harness"
)

func TestParseForwarded(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		b := []byte(text)
		if got, ok := parseForwarded(b); ok != (want != "") || ok && got != netip.MustParseAddr(want) {
			t.Errorf("%q is %v, want %q", text, got, want)
		}
		if n := testing.AllocsPerRun(10, func() { parseForwarded(b) }); n > 0 && want != "" && !harness.Race() {
			t.Errorf("%q: %v allocations", text, n)
		}
	}
	f("192.0.2.1", "192.0.2.1")
	f("192.0.2.1:4711", "192.0.2.1")
	f("192.0.2.1:_port", "192.0.2.1")
	f("::ffff:192.0.2.1", "192.0.2.1")
	f("::ffff:192.0.2.1:54321", "192.0.2.1")
	f("2001:db8::1", "2001:db8::1")
	f("2001:db8::1:47111", "2001:db8::1")
	f("2001:db8::1:4711", "2001:db8::1:4711")
	f("2001:db8:1:2:3:4:5:6:4711", "2001:db8:1:2:3:4:5:6")
	f("[2001:db8::1]", "2001:db8::1")
	f("[2001:db8::1]:4711", "2001:db8::1")
	for _, text := range []string{"", "[]", "[", "unknown", ":80", "192.0.2.1:", "192.0.2.1:65536", "[192.0.2.1]:80", "[2001:db8::1"} {
		f(text, "")
	}
}

// FuzzForwarding: the client that a trusted proxy names has a form that networks can contain, and that Jetway reads again.
func FuzzForwarding(f *testing.F) {
	f.Add("X-Forwarded-For: 192.0.2.1:4711, [2001:db8::1], unknown\r\nX-Forwarded-Proto: https")
	f.Add(`Forwarded: for="[2001:db8::1]:_port";proto=https;host=a.test, for=10.0.0.2`)
	f.Add("X-Real-IP: 192.0.2.1")
	f.Add("[fe80::1%eth0]:80")
	proxies := netip.MustParsePrefix("10.0.0.0/8")
	f.Fuzz(func(t *testing.T, text string) {
		if a, ok := parseForwarded([]byte(text)); ok {
			if again, _ := parseForwarded([]byte(a.String())); again != a {
				t.Errorf("%q is %v, and then %v", text, a, again)
			}
		}
		raw := []byte("GET / HTTP/1.1\r\nHost: a\r\n" + text + "\r\n\r\n")
		_, n, err := new(RequestScanner).Scan(raw, 1<<20)
		h := new(Request)
		if err != 0 || n == 0 || h.Parse(raw[:n], testRules()) != 0 {
			return
		}
		if client := h.Forwarding(proxies.Addr(), proxies.Contains).Client; !client.IsValid() || client.Is4In6() || client.Zone() != "" {
			t.Errorf("%q has the client %v, which no network contains", text, client)
		}
	})
}
