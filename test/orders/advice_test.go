package orders

import (
	"encoding/json"
	"strings"
	"testing"

	"jetway/app/order"
	"jetway/test/harness"
)

// TestAdvisedCommandsEndOrders runs what "jetway orders" prints, until it lists nothing.
func TestAdvisedCommandsEndOrders(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newFleet(t, "").start().all[0]
	listed := func() []order.Item {
		var list order.ItemList
		b.must(t, "move") // ends those that are complete
		if err := json.Unmarshal([]byte(b.api("GET", "/orders/all").text), &list); err != nil {
			t.Fatal(err)
		}
		return list.Orders
	}
	follow := func() {
		t.Helper()
		command := strings.TrimPrefix(listed()[0].End, "jetway ")
		if strings.HasPrefix(command, "move") {
			command += " --stay 0s"
		}
		b.must(t, command)
		if left := listed(); len(left) > 0 {
			t.Fatalf("still in effect: %+v", left)
		}
	}
	for _, k := range kinds() {
		if k.name == "keys" || k.name == "cutover" { // one has no end, and the other needs the operator's own command
			continue
		}
		if err := k.give(b, 1).err(); err != nil {
			t.Fatal(k.name, err)
		}
		if follow(); k.look(b) != k.usual {
			t.Errorf("%s: %s, want %s", k.name, k.look(b), k.usual)
		}
	}
	b.must(t, "move moved --to b")
	b.must(t, "move moved --to c")
	follow()

	b.edit(t, "loadbalancer.conf", "{a: {}, b: {tenant_range: none}", "{a: {}, b: {tenants: [acme]}")
	b.must(t, "reload")
	release := func(to string) {
		b.must(t, "release start app --from b --percent 100 --to "+to)
		b.must(t, "release finish app")
	}
	release("c")
	for range 2 { // start and finish
		all := listed()
		b.must(t, strings.TrimPrefix(all[len(all)-1].End, "jetway "))
	}
	if own, shared := b.get("acme.app.test"), b.get("moved.app.test"); own != "b" || shared != "a" {
		t.Fatalf("the private tenant is in %s, and the shared ones in %s", own, shared)
	}
	release("a")
	for _, item := range listed() {
		if item.End != "" {
			t.Errorf("%q would take the shared tenants along", item.End)
		}
	}
}
