package ingress

import (
	"fmt"
	"regexp"
	"testing"

	"jetway/proxy/filter"
)

// TestAnchorsOfGRPCMethods: the expressions of a GRPCRoute are for the names, so they can have ^ and $.
func TestAnchorsOfGRPCMethods(t *testing.T) {
	f := func(service, method, path string, want bool) {
		t.Helper()
		var m filter.Match
		if err := setGRPCMethod(&m, fmt.Appendf(nil, `{"type": "RegularExpression", "service": %q, "method": %q}`, service, method)); err != nil {
			t.Fatal(err)
		}
		if err := checkMatch(&m); err != nil || regexp.MustCompile(m.Regex).MatchString(path) != want {
			t.Errorf("%s for %s: %v, want %v", m.Regex, path, err, want)
		}
	}
	f(`^shop\.Cart$`, `^Get.*$`, "/shop.Cart/GetItem", true)
	f(`^shop\.Cart$`, "", "/shop.Carts/Get", false)
	f("", `^Get$|^List$`, "/shop.Cart/List", true)
	f("", `^Get$|^List$`, "/shop.Cart/ListAll", false)
	f(`[^a]+`, `Get`, "/shop/Get", true)
}
