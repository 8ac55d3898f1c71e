package orders

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// startPair starts two peers with the tenant bolt, which has a quota. The second one leaves the list when it stops.
func startPair(t *testing.T) (f *fleet, a, b *balancer) {
	t.Parallel()
	f = newFleet(t, "eu", "eu")
	f.moreTenants, f.all[1].Unlisted = "bolt,20,small\n", true
	f.start()
	return f, f.all[0], f.all[1]
}

// must runs a command that must succeed.
func (b *balancer) must(t *testing.T, line string) string {
	t.Helper()
	out, err := b.command(t, strings.Fields(line)...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return strings.TrimSpace(out)
}

// edit replaces a text in a file, and reloads.
func (b *balancer) edit(t *testing.T, file, old, next string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(b.Dir, file))
	if err != nil || !strings.Contains(string(text), old) {
		t.Fatalf("%s lacks %q: %v", file, old, err)
	}
	b.WriteFile(t, file, strings.Replace(string(text), old, next, 1))
	b.must(t, "reload")
}

func (b *balancer) expect(t *testing.T, tenant, want string) {
	t.Helper()
	if got := b.get(tenant + ".app.test"); got != want {
		t.Errorf("%s at %s gets %q, want %q", tenant, b.Name, got, want)
	}
}

// TestRename: orders follow the ID, also if a peer starts with an older file.
func TestRename(t *testing.T) {
	harness.Thorough(t)
	f, a, b := startPair(t)
	a.must(t, "tenants state bolt suspended")
	a.edit(t, "tenants.csv", "bolt,20,small\n", "volt,20,small\nbolt,21\n")
	f.settle()
	b.KillAll()
	b.restart(t)
	f.settle()
	b.must(t, "tenants state bolt suspended") // there it is still the old one
	a.expect(t, "volt", "403")
	a.expect(t, "bolt", "a")
	b.expect(t, "bolt", "403")
}

// TestAnotherID: the orders hold until the operator says what was meant.
func TestAnotherID(t *testing.T) {
	harness.Thorough(t)
	_, a, _ := startPair(t)
	a.must(t, "tenants state bolt suspended")
	a.edit(t, "tenants.csv", "bolt,20", "bolt,21")
	a.expect(t, "bolt", "403")
	if out, _ := a.command(t, "status"); !strings.Contains(out, "jetway tenants orders drop bolt") {
		t.Errorf("the status does not ask:\n%s", out)
	}
	a.must(t, "tenants orders drop bolt")
	a.expect(t, "bolt", "a")
}

// TestLeaving: a peer takes over the usage of one that leaves. When that returns with its old files, it undoes nothing.
func TestLeaving(t *testing.T) {
	harness.Thorough(t)
	f, a, b := startPair(t)
	for range 10 {
		b.request("GET", "acme.app.test", "/", key(0))
	}
	ids := map[string]bool{}
	add := func(at *balancer, name string) {
		if id := at.must(t, "tenants add --plan basic "+name); ids[id] {
			t.Errorf("the ID %s is given twice", id)
		} else {
			ids[id] = true
		}
	}
	for _, lb := range f.all {
		harness.Eventually(t, lb.Name+" has a digit", func() bool { return digitsIn(lb) == 2 })
	}
	b.Stop()
	if out := a.must(t, "peers forget lb2"); !strings.Contains(out, "bills now lack") || strings.Contains(out, "still need it") {
		t.Errorf("it does not say what follows: %s", out)
	}
	var bill struct{ Usage []struct{ Requests int } }
	if json.Unmarshal([]byte(a.must(t, "usage --tenant acme -o json")), &bill); len(bill.Usage) != 1 || bill.Usage[0].Requests != 10 {
		t.Errorf("the bill is %+v", bill)
	}
	add(b, "offline")
	for _, name := range strings.Fields("c d e f g h i j k l") {
		add(a, name)
	}

	a.must(t, "move bolt --service app --to b --cutover -- true")
	a.edit(t, "loadbalancer.conf", " b: {tenant_range: none}", " b: {tenants: [bolt]}")
	harness.Eventually(t, "the configuration decides", func() bool { return !strings.Contains(a.must(t, "orders"), "bolt") })
	b.restart(t)
	f.settle()
	b.expect(t, "bolt", "b")
}

// TestRenameDuringCutover: its owner ends it with the name that it began with.
func TestRenameDuringCutover(t *testing.T) {
	harness.Thorough(t)
	_, a, b := startPair(t)
	for _, name := range []string{"bolt", "cut0"} {
		if err := a.post("/tenants/" + name + "/cutover?service=app&to=b&id=the-same-id").err(); err != nil {
			t.Fatal(err)
		}
	}
	a.edit(t, "tenants.csv", "bolt,20", "volt,20")
	if err := a.post("/tenants/bolt/cutover/finish?id=the-same-id").err(); err != nil {
		t.Fatal(err)
	}
	a.expect(t, "volt", "b")
	b.expect(t, "bolt", "b")
	if out := a.must(t, "orders"); !strings.Contains(out, "jetway tenants resume cut0") {
		t.Error(out)
	}
}

// TestPeerWithOlderNames: it makes no token for the former tenant of a name, and the figures of both stay apart.
func TestPeerWithOlderNames(t *testing.T) {
	harness.Thorough(t)
	_, a, b := startPair(t)
	a.edit(t, "tenants.csv", "bolt,20,small\n", "volt,20,small\nbolt,21\n")
	if out, err := b.command(t, "tokens", "create", "own", "--tenant", "bolt"); err == nil || !strings.Contains(out, "has the ID 21, not 20") {
		t.Errorf("%v %s", err, out)
	}
	b.request("GET", "bolt.app.test", "/secret", "")
	harness.Eventually(t, "the path is counted", func() bool { return strings.Contains(b.must(t, "tenants show bolt"), "/secret") })
	if out := a.must(t, "tenants show bolt"); strings.Contains(out, "/secret") || strings.Contains(out, "1 request") {
		t.Error(out)
	}
}
