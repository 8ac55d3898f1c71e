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

// TestMovesOfBothSides: after a partition, a tenant is in each service where the last move for that service has sent it.
func TestMovesOfBothSides(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "", "").start()
	a, b := f.all[0], f.all[1]
	order := func(at *balancer, path string) {
		t.Helper()
		if err := at.post(path).err(); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	order(a, "/tenants/moved/move?to=b")
	f.cut(harness.Closed, a, b)
	order(a, "/tenants/acme/move?to=b")
	order(b, "/tenants/acme/move?to=shopc")
	order(a, "/tenants/moved/move?to=c")
	order(b, "/tenants/moved/move?to=shopb")
	f.heal()
	f.settle()
	for _, at := range f.all {
		for host, want := range map[string]string{"acme.app": "b", "acme.shop": "c", "moved.app": "c", "moved.shop": "b"} {
			if got := at.get(host + ".test"); got != want {
				t.Errorf("%s sends %s to %s, want %s", at.Name, host, got, want)
			}
		}
	}
}
