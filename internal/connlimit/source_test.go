package connlimit

import (
	"net/netip"
	"testing"
)

func TestSourceOf(t *testing.T) {
	f := func(address, want string) {
		t.Helper()
		if got := SourceOf(netip.MustParseAddr(address)).String(); got != want {
			t.Errorf("%s counts as %s, want %s", address, got, want)
		}
	}
	f("192.0.2.7", "192.0.2.7/32")
	f("::ffff:192.0.2.7", "192.0.2.7/32")
	f("2001:db8:1:2:3::4", "2001:db8:1:2::/64")
	f("fe80::1%eth0", "fe80::/64")
	f("64:ff9b::192.0.2.7", "64:ff9b::c000:207/128")
	f("64:ff9b:1::192.0.2.7", "64:ff9b:1::c000:207/128")
	if got := SourceOf(netip.Addr{}); got.IsValid() {
		t.Errorf("no address counts as %s", got)
	}
}
