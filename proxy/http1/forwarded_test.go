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
	f("2001:db8::1", "2001:db8::1")
	f("[2001:db8::1]", "2001:db8::1")
	f("[2001:db8::1]:4711", "2001:db8::1")
	for _, text := range []string{"", "[]", "[", "unknown", ":80", "192.0.2.1:", "192.0.2.1:65536", "[192.0.2.1]:80", "[2001:db8::1"} {
		f(text, "")
	}
}
