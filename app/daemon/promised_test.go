package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/migrate"
	"jetway/app/order"
	"jetway/internal/metrics"
	"jetway/proxy/filter"
	"jetway/test/promised"
)

func loadOffline(t *testing.T, dir string) (*config.Config, *loadBalancer) {
	t.Helper()
	cfg, err := config.Load(filepath.Join(dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	lb, err := newOffline(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return cfg, lb
}

func TestPromisedMetrics(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"peer.key": strings.Repeat("A", 43) + "=\n", "loadbalancer.conf": everything} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, lb := loadOffline(t, dir)
	var names, reasons []string
	for _, c := range lb.admin.Metrics() {
		for _, d := range c.Describe() {
			if !strings.HasPrefix(d.Name, "jetway_") { // the manual does not name those of Go and of the process
				continue
			}
			names = append(names, d.Name)
			for _, label := range d.Labels {
				names = append(names, d.Name+"{"+label+"}")
			}
		}
	}
	text := lb.server.Metrics().AppendTo(nil, metrics.Filter{})
	for _, m := range regexp.MustCompile(`jetway_requests_refused_total\{reason="(\w+)"`).FindAllSubmatch(text, -1) {
		reasons = append(reasons, string(m[1]))
	}
	promised.Names(t, "metric", names)
	promised.Names(t, "reason", append(reasons, filter.LoginReasons()...))
}

// TestPromisedSamples: a load balancer that starts a moment after a release has stopped knows all
// that this one has stored.
func TestPromisedSamples(t *testing.T) {
	for _, s := range promised.Samples(t) {
		t.Run(s.Release, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(s.Time) + time.Second)
				testSample(t, s)
			})
		})
	}
}

func testSample(t *testing.T, s promised.Sample) {
	want := func(what string, got, want any) {
		t.Helper()
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	steps := strings.NewReplacer("embedded: {}", "file: tenants.csv", "calm:", "scale_down_delay:")
	writeOldFile(t, s.Dir, "loadbalancer.conf", steps.Replace(s.Read(t, "loadbalancer.conf")))
	if text, err := migrate.TenantsOfDB(filepath.Join(s.Dir, "state/tenants.db")); err == nil {
		writeOldFile(t, s.Dir, "tenants.csv", text)
	}
	cfg, lb := loadOffline(t, s.Dir)
	want("newer files", migrate.CheckStored(cfg.StateDir), nil)
	want("node", nodeName("lb1", cfg.StateDir, ""), "lb1-"+s.Read(t, "state/node"))
	lb.orders.restore(cfg.StateDir)
	defer lb.orders.folder.Close()
	lb.members.SetStatic(cfg.AllStaticMembers())
	lb.sessions.restore()
	for file, url := range map[string]string{"cookie": "http://shop.test/", "learned": "http://a.learn.test/"} {
		v, err := lb.findSession(admin.ExplainRequest{URL: url, Headers: [][2]string{{"Cookie", s.Read(t, file)}}})
		if err != nil || v.Result != "kept" || v.Member.ID != "w2" {
			t.Errorf("session of %s: %+v, %v", file, v, err)
		}
	}
	for name, facts := range map[string]string{"acme.com": "known 1 gold", "jet.com": "known 42 ", "off.com": "inactive 43 ", "gone.com": "unknown 0 "} {
		v, _ := lb.tenant(t.Context(), name)
		want(name, fmt.Sprint(v.State, " ", v.ID, " ", v.Plan), facts)
	}
	scaled := lb.scaler.Status()
	want("pause", scaled[0].Domain == "paused" && scaled[0].Paused != "" && scaled[0].Alarm, true)
	want("size", scaled[1].ManualSize != nil && *scaled[1].ManualSize == 2, true)
	if s.Release == "0.1.0" {
		return
	}
	want("last start", s.Read(t, "state/"+lastStart)+"\n", startRecord("/etc/jetway/loadbalancer.conf", false))
	want("moves", len(lb.router.Moves()), 1)
	if s.Release != "0.2.0" {
		testOrdersOfSample(t, lb)
		lb.orders.oldFiles.Finish(t.Context())
		want("note", migrate.HasStore(cfg.StateDir), true)
		_, again := loadOffline(t, s.Dir)
		again.orders.restore(cfg.StateDir)
		testOrdersOfSample(t, again)
		lb = again
	}
	for _, c := range lb.certificates.List() {
		if c.Hosts[0] == "shop.test" {
			want("certificate", c.State, "valid")
			return
		}
	}
	t.Error("there is no certificate")
}

// testOrdersOfSample wants all orders that TestRecord gives.
func testOrdersOfSample(t *testing.T, lb *loadBalancer) {
	t.Helper()
	var got []string
	for _, item := range allOrders(lb.orders) {
		text, _, _ := strings.Cut(item.Text, ",")
		got = append(got, item.Subject+": "+text)
	}
	const want = `signed: closed
next: from next to next2 at 10%
learn/w1: drained
shop/w1: drained
learn/w2: weight 7
sized/worker: 2 members
held.com: paused
cut.com: placed in jet in service shop
cut.com: suspended in service learn
acme.com: from shop to jet
abababababab: revoked for good`
	if got := strings.Join(got, "\n"); !slices.Equal(slices.Sorted(strings.Lines(got+"\n")), slices.Sorted(strings.Lines(want+"\n"))) || lb.orders.Store.Problems() != nil {
		t.Errorf("the orders are:\n%s\n%q", got, lb.orders.Store.Problems())
	}
}

// allOrders returns what "jetway orders" shows.
func allOrders(k *orderKeeper) []order.Item {
	ops := k.Ops()
	op := ops[slices.IndexFunc(ops, func(op *order.Op) bool { return op.Path == "/api/v1/orders/all" })]
	v, _ := op.Run(&order.Call{Env: &k.Env, Param: func(order.Param) string { return "" }})
	return v.(*order.ItemList).Orders
}
