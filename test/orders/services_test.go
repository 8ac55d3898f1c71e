package orders

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestPeerLacksService: an order for one service is refused while a peer has another name for it, because it would go on serving.
func TestPeerLacksService(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "", "").start()
	a, b := f.all[0], f.all[1]
	text, err := os.ReadFile(filepath.Join(b.Dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(string(text), "  shop: {", "  store: {", 1))
	if err := b.post("/reload").err(); err != nil {
		t.Fatal(err)
	}
	for _, order := range []string{"pause?service=shop", "state?state=suspended&service=shop"} {
		if r := a.post("/tenants/acme/" + order); !strings.Contains(r.text, "lb2 has no service shop") {
			t.Errorf("%s: %s", order, r.text)
		}
	}
	if got := a.get("acme.shop.test"); got != b.get("acme.shop.test") {
		t.Errorf("only one load balancer says %s", got)
	}
	if r := a.post("/tenants/acme/state?state=active&service=shop"); !r.isConfirmed() {
		t.Errorf("cannot end a state: %s", r.text)
	}
}
