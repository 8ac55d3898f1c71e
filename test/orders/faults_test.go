package orders

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"jetway/tenant"
	"jetway/test/harness"
)

// table plays the rows of all kinds at a pair.
type table struct {
	*fleet
	a, b   *balancer
	last   map[string]int // the number of the order that is in effect, by kind
	ids    []int64
	usedUp []string // tenants whose quota is
}

func newTable(t *testing.T) *table {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "eu", "eu")
	f.moreTenants = "small0,30,small\nsmall1,31,small\n"
	f.start()
	return &table{fleet: f, a: f.all[0], b: f.all[1], last: map[string]int{}}
}

// giveAll gives the next order of each kind. The response must name exactly those that lack it.
func (x *table) giveAll(at *balancer, lacking ...string) {
	x.t.Helper()
	results := make([]result, len(kinds()))
	var all sync.WaitGroup
	for i, k := range kinds() {
		all.Go(func() { results[i] = k.give(at, x.last[k.name]+1) })
	}
	x.page.Add(1)
	purge := at.post("/cache/purge?all=1")
	all.Wait()
	for i, k := range append(kinds(), kind{name: "purge"}) {
		r := append(results, purge)[i]
		isEnd := k.name == "pause" && x.last[k.name]%2 == 1 && r.status == 200
		if k.needsAll && len(lacking) > 0 && !isEnd {
			if r.status == 200 || !strings.Contains(r.text, lacking[0]) && !strings.Contains(r.text, "cannot save") {
				x.t.Errorf("%s without %s: %d %s", k.name, lacking, r.status, r.text)
			} else if k.name == "pause" && strings.Contains(r.text, "the tenant stays paused") {
				x.last[k.name] |= 1
			}
			continue
		}
		if x.last[k.name]++; r.status != 200 || !slices.Equal(r.Lacking, lacking) || len(lacking) > 0 && !strings.Contains(r.text, `"notes"`) {
			x.t.Errorf("%s at %s, without %s: %d %s", k.name, at.Name, lacking, r.status, r.text)
		}
	}
	if id := at.newID(fmt.Sprint("new", len(x.ids))); id != 0 && slices.Contains(x.ids, id) || id == 0 && len(lacking) == 0 {
		x.t.Errorf("the ID is %d, after %v", id, x.ids)
	} else {
		x.ids = append(x.ids, id)
	}
}

// useQuota uses up the quota of the next tenant. That is no order with a response, so it counts only after awaitSaved.
func (x *table) useQuota(at *balancer) (awaitSaved func(*balancer)) {
	x.t.Helper()
	name := fmt.Sprint("small", len(x.usedUp))
	for range 10 {
		if got := at.getWithKey(name); got != "a" {
			x.t.Errorf("%s gets %s within its quota", name, got)
		}
	}
	return func(b *balancer) {
		harness.Eventually(x.t, b.Name+" has saved the quota of "+name, func() bool {
			return spentIn(b, name, tenant.ID(30+len(x.usedUp))) == 10
		})
		x.usedUp = append(x.usedUp, name)
	}
}

// differences returns those between the orders and their effects.
func (x *table) differences(b *balancer) error {
	var wrong []string
	for _, k := range kinds() {
		if got, want := k.look(b), k.effect(x.last[k.name]); got != want {
			wrong = append(wrong, fmt.Sprintf("%s is %q, want %q", k.name, got, want))
		}
	}
	if got := b.request("GET", "acme.app.test", "/cached", ""); got != fmt.Sprint(x.page.Load()) {
		wrong = append(wrong, "the cache has page "+got)
	}
	for _, name := range x.usedUp {
		if got := b.getWithKey(name); got != "429" {
			wrong = append(wrong, name+" gets "+got+" beyond its quota")
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("at %s: %s", b.Name, strings.Join(wrong, "; "))
	}
	return nil
}

// holds checks the effects at once.
func (x *table) holds(all ...*balancer) {
	x.t.Helper()
	for _, b := range all {
		if err := x.differences(b); err != nil {
			x.t.Error(err)
		}
	}
}

func (x *table) await(all ...*balancer) {
	x.t.Helper()
	for _, b := range all {
		harness.EventuallyNil(x.t, "all orders are in effect", func() error { return x.differences(b) })
	}
}

func (x *table) killAll() {
	x.a.KillAll()
	x.b.KillAll()
}

// TestCrash: what is confirmed survives a crash of all, in the folder of each.
func TestCrash(t *testing.T) {
	x := newTable(t)
	for range 2 {
		x.giveAll(x.a)
		x.useQuota(x.a)(x.b)
		x.holds(x.a, x.b)
		x.killAll()
		x.b.restart(t)
		x.holds(x.b)
		x.a.restart(t)
		x.settle()
	}
	x.a.post("/members/shopb1/drain")
	if line := regexp.MustCompile(`records_applied_total.*"overrides".*`).FindString(x.b.admin("GET", "/metrics").text); !strings.HasSuffix(line, "} 1") {
		t.Errorf("the metrics do not count the drain: %q", line)
	}
	if out, err := x.a.command(t, "orders"); err != nil || !strings.Contains(out, "revoked for good") || strings.Contains(out, "maintenance") {
		t.Errorf("jetway orders: %v\n%s", err, out)
	}
}

// TestFullDisk: the response names who could not save, and so does its status. It saves when it can.
func TestFullDisk(t *testing.T) {
	x := newTable(t)
	for _, at := range x.all {
		x.b.fillDisk(t, true)
		x.giveAll(at, x.b.Name)
		x.holds(x.a, x.b)
		x.useQuota(x.b)(x.a)
		if out, _ := x.b.command(t, "status"); !strings.Contains(out, "cannot save orders") {
			t.Errorf("the status does not show the full disk:\n%s", out)
		}
		x.b.fillDisk(t, false)
		x.settle()
		x.killAll()
		x.b.restart(t)
		x.holds(x.b)
		x.a.restart(t)
		x.settle()
	}
}

// TestPeerAway: the response names the peer, which has all before it serves again.
func TestPeerAway(t *testing.T) {
	x := newTable(t)
	for range 2 {
		x.b.KillAll()
		x.giveAll(x.a, x.b.Name)
		awaitQuota := x.useQuota(x.a)
		x.holds(x.a)
		x.b.restart(t)
		x.holds(x.b)
		awaitQuota(x.b)
		x.holds(x.a, x.b)
		x.settle()
	}
}

// TestPeerReturnsLate: neither a peer that was cut off nor an old folder brings back what has ended.
func TestPeerReturnsLate(t *testing.T) {
	x := newTable(t)
	x.giveAll(x.b)
	x.holds(x.a, x.b)
	old := t.TempDir()
	if err := os.CopyFS(old+"/store", os.DirFS(x.b.state()+"/store")); err != nil {
		t.Fatal(err)
	}
	x.useQuota(x.b)(x.a)
	x.cut(harness.Closed, x.a, x.b)
	x.giveAll(x.a, x.b.Name)
	x.ids = append(x.ids, x.b.newID("other"))
	if n := len(x.ids); x.ids[n-1] != 0 && x.ids[n-1] == x.ids[n-2] {
		t.Errorf("both sides gave out one ID: %v", x.ids)
	}
	x.heal()
	x.settle()
	x.holds(x.a, x.b)

	x.b.KillAll()
	if err := os.RemoveAll(x.b.state() + "/store"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(old+"/store", x.b.state()+"/store"); err != nil {
		t.Fatal(err)
	}
	x.b.restart(t)
	x.settle()
	x.holds(x.a, x.b)
}

// TestApplyIsDecided: of two that have prepared at the same time, one goes on.
func TestApplyIsDecided(t *testing.T) {
	x := newTable(t)
	if first, second := x.a.post("/config/decide?version=one"), x.b.post("/config/decide?version=two"); first.status != 200 || second.status != 409 {
		t.Errorf("%+v\n%+v", first, second)
	}
	x.killAll()
	x.b.restart(t)
	if r := x.b.post("/config/decide?version=two"); r.status != 409 {
		t.Errorf("after a crash: %+v", r)
	}
}
