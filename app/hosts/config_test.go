package hosts

import (
	"net/netip"
	"strings"
	"testing"
)

// TestMayConnect judges addresses, and connects to none.
func TestMayConnect(t *testing.T) {
	f := func(c Config, addresses string, want bool) {
		t.Helper()
		for text := range strings.FieldsSeq(addresses) {
			if c.mayConnect(netip.MustParseAddr(text)) != want {
				t.Errorf("%s with %v: want %v", text, c.AllowNetworks, want)
			}
		}
	}
	f(Config{}, "192.0.2.1 2001:db8::1 ::ffff:192.0.2.1 64:ff9b::c000:201", true)
	f(Config{}, "127.0.0.1 0.0.0.0 0.1.2.3 10.0.0.1 172.16.0.1 192.168.0.1 169.254.1.1 100.64.0.1 224.0.0.1 255.255.255.255 240.0.0.1 "+
		":: ::1 fd00::1 fe80::1%lo fec0::1 ff02::1 ::ffff:10.0.0.1 ::a00:1 64:ff9b::a00:1 64:ff9b:1::1 2002:a00:1::", false)
	allowed := Config{AllowNetworks: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}}
	f(allowed, "10.1.2.3 ::ffff:10.1.2.3", true)
	f(allowed, "10.2.0.1", false)
	if allowed.mayConnect(netip.Addr{}) {
		t.Error("it may connect to no address")
	}
}

// TestCNAMEProves: only a name that no other tenant has, or has had, is a proof.
func TestCNAMEProves(t *testing.T) {
	f := func(cname string, c Claim, want string, isProof bool) {
		t.Helper()
		c.Tenant = "acme"
		if got, proves := c.cname(&Config{CNAME: cname}); got != want || proves != isProof {
			t.Errorf("%q, %+v: %s, %v", cname, c, got, proves)
		}
	}
	f("", Claim{Target: "acme.app.test/shop", NamesTenant: true}, "acme.app.test", true)
	f("", Claim{Target: "acme.app.test", NamesTenant: true, IsNameReused: true}, "acme.app.test", false)
	f("", Claim{Target: "app.test/t/acme"}, "app.test", false)
	f("all.app.test", Claim{Target: "acme.app.test", NamesTenant: true}, "all.app.test", false)
	f("{tenant}.to.test", Claim{Target: "app.test"}, "acme.to.test", true)
}
