package balancer

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// TestMoveKeepsRestrictions: a tenant that moves to a domain with allow_from does not open it for
// other clients.
func TestMoveKeepsRestrictions(t *testing.T) {
	cfg := example(t)
	cfg.Clusters[1].AllowFrom = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	r := newRouter(t, cfg, member("shared", "w1", 8001), member("jet", "j1", 8002))
	r.SetMove(Move{ID: 5, Tenant: "t5", Begun: true, Since: time.Now(), From: "shared", To: "jet", StayTill: time.Now().Add(time.Hour)}, true)
	for client, want := range map[string]RouteResult{"10.0.0.1": OK, "192.0.2.1": UnknownHost} {
		var d RoutingDecision
		req := Request{Host: []byte("as.test"), Path: []byte("/t/t5/x"), PublicPort: 80, Client: netip.MustParseAddr(client)}
		if got := r.Table().Route(&req, &d); got != OK || !d.IsMoving() {
			t.Fatal(got)
		}
		if got := d.FollowMove(&req); got != want {
			t.Errorf("%s: %q, want %q", client, got, want)
		}
	}
}

// TestMoveToSubDomain: a move ends also if several sub-domains of the new domain have the host.
func TestMoveToSubDomain(t *testing.T) {
	cfg := example(t)
	cfg.Clusters = append(cfg.Clusters, cluster(t, "as", "jet", "second", "5", "as.test", "*.as.test"))
	r := newRouter(t, cfg, member("shared", "w1", 8001), member("jet", "j1", 8002, "worker", "second"))
	r.SetMove(Move{ID: 5, Tenant: "t5", Begun: true, Since: time.Now(), From: "shared", To: "jet"}, true)
	if moves := r.Moves(); !r.Table().IsComplete(&moves[0].Move) {
		t.Errorf("%+v", moves)
	}
}

// TestMoveFromRemovedDomain: no session can be there, and no order can go back, so the move ends as soon as it decides nothing.
func TestMoveFromRemovedDomain(t *testing.T) {
	r := newRouter(t, example(t), member("shared", "w1", 8001), member("jet", "j1", 8002))
	f := func(from, to string, want bool) {
		t.Helper()
		if got := r.Table().IsComplete(&Move{ID: 5, Tenant: "t5", Begun: true, From: from, To: to, StayTill: time.Now().Add(time.Hour)}); got != want {
			t.Errorf("from %s to %s: complete is %v", from, to, got)
		}
	}
	f("removed", "shared", true)
	f("removed", "jet", false) // the tenant is placed in shared
	f("jet", "shared", false)
	f("removed", "also removed", false) // their service can come back
}

// TestMoveWaitsForService: its stay is over, but the configuration has not followed it.
func TestMoveWaitsForService(t *testing.T) {
	r := newRouter(t, example(t), member("shared", "w1", 8001), member("jet", "j1", 8002))
	for _, m := range []Move{{From: "removed", To: "also removed"}, {Service: "removed", From: "shared", To: "jet"}} {
		m.ID, m.Tenant, m.Begun = 5, "t5", true
		r.SetMove(m, true)
		undo, err := r.Table().PlanMove(MoveOrder{Tenant: "t5", ID: 5})
		if r.Table().IsComplete(&m) || err != nil || !slices.Equal(undo.Ended, []Move{m}) {
			t.Errorf("%+v: complete: %t; an undo gives %+v, %v", m, r.Table().IsComplete(&m), undo, err)
		}
		r.SetMove(m, false)
	}
	if !r.Table().IsComplete(&Move{ID: 5, Tenant: "t5", Begun: true, From: "shared", To: "removed"}) {
		t.Error("a move outlives its new domain")
	}
}

// TestMoveToEmptyElasticDomain: a dry run starts no member.
func TestMoveToEmptyElasticDomain(t *testing.T) {
	for _, isDryRun := range []bool{false, true} {
		cfg := example(t)
		cfg.Clusters[1].Elastic, cfg.Clusters[1].StartsNone = true, isDryRun
		_, err := newRouter(t, cfg, member("shared", "w1", 8001)).Table().PlanMove(MoveOrder{Tenant: "t5", ID: 5, To: "jet"})
		if (err != nil) != isDryRun {
			t.Errorf("dry run: %t; %v", isDryRun, err)
		}
	}
}

func threeServices(t *testing.T) (Config, map[string][]string, []Member) {
	cfg, domains := example(t), map[string][]string{"a": {"shared", "x", "a1"}, "b": {"shared", "x", "b1"}, "c": {"c0", "x"}}
	cfg.Clusters = nil
	var members []Member
	for _, service := range []string{"a", "b", "c"} {
		for i, domain := range domains[service] {
			cfg.Clusters = append(cfg.Clusters, cluster(t, service, domain, service, []string{"*", "none", "none"}[i], service+".test"))
			members = append(members, member(domain, domain+service, uint16(8001+len(members)), service))
		}
	}
	return cfg, domains, members
}

// TestMovesOfBothSides: one for all services and one for a single one meet after a partition. The earlier one never returns.
func TestMovesOfBothSides(t *testing.T) {
	cfg, _, members := threeServices(t)
	for _, later := range []time.Duration{-time.Second, time.Second} {
		r, all := newRouter(t, cfg, members...), Move{ID: 5, Tenant: "t5", Begun: true, Since: time.Now(), From: "shared", To: "x"}
		one := Move{ID: 5, Tenant: "t5", Begun: true, Since: all.Since.Add(later), Service: "a", From: "shared", To: "a1"}
		r.SetMove(all, true)
		r.SetMove(one, true)
		if r.Table().IsReplaced(&all) || r.Table().IsReplaced(&one) != (later < 0) {
			t.Errorf("%v: the wrong one is replaced", later)
		}
		c, err := r.Table().PlanMove(MoveOrder{ID: 5, Tenant: "t5", Service: "b"})
		if err != nil || slices.ContainsFunc(c.Kept, func(m Move) bool { return m.Service == "a" }) != (later < 0) {
			t.Errorf("%v: an undo in another service keeps %+v: %v", later, c.Kept, err)
		}
	}
}

// TestMovesPerService gives seeded orders. After each, every service sends the tenant where its own
// last order said, and looks for sessions where it came from. Planning changes nothing.
func TestMovesPerService(t *testing.T) {
	cfg, domains, members := threeServices(t)
	for seed := range uint64(30) {
		random, r := rand.New(rand.NewPCG(seed, 1)), newRouter(t, cfg, members...)
		want := map[string][2]string{"a": {"", "shared"}, "b": {"", "shared"}, "c": {"", "c0"}} // from, to
		check := func(o MoveOrder) {
			t.Helper()
			for service, w := range want {
				var d RoutingDecision
				var got [2]string
				req := Request{Host: []byte(service + ".test"), Path: []byte("/t/t5/"), PublicPort: 80}
				if r.Table().Route(&req, &d); d.IsMoving() {
					got[0] = d.Cluster.Config.Key.Domain
					d.FollowMove(&req)
				}
				if got[1] = d.Cluster.Config.Key.Domain; got != w {
					t.Fatalf("seed %d, after %+v: service %s has %q, want %q; %+v", seed, o, service, got, w, r.Moves())
				}
			}
		}
		for range 15 {
			o := MoveOrder{ID: 5, Tenant: "t5", Stay: time.Hour, Service: []string{"", "", "a", "b", "c"}[random.IntN(5)],
				To: []string{"", "shared", "x", "a1", "b1", "c0"}[random.IntN(6)]}
			r.Table().PlanMove(o)
			check(o)
			err := giveMove(r, o)
			if err != nil && strings.Contains(err.Error(), "several moves") {
				continue
			}
			for service, w := range want {
				if to := cmp.Or(o.To, w[0]); cmp.Or(o.Service, service) == service && slices.Contains(domains[service], to) && to != w[1] {
					want[service] = [2]string{w[1], to}
				}
			}
			check(o)
		}
	}
}

// TestSecondMoveInOneService: a move for other hosts of the same service does not end the first one.
func TestSecondMoveInOneService(t *testing.T) {
	cfg := example(t)
	cfg.Clusters = []ClusterConfig{cluster(t, "s", "shared", "worker", "*", "a.test", "b.test"), cluster(t, "s", "a", "worker", "none", "a.test"), cluster(t, "s", "b", "worker", "none", "b.test")}
	r := newRouter(t, cfg, member("shared", "w", 8001), member("a", "a", 8002), member("b", "b", 8003))
	for _, step := range [][2]string{{"a", "<nil>"}, {"b", "a service has one move at a time"}, {"", "<nil>"}} {
		if err := giveMove(r, MoveOrder{ID: 5, Tenant: "t5", To: step[0], Stay: time.Hour}); !strings.Contains(fmt.Sprint(err), step[1]) {
			t.Errorf("to %q: %v", step[0], err)
		}
	}
}

func giveMove(r *Router, o MoveOrder) error {
	c, err := r.Table().PlanMove(o)
	for _, m := range c.Started {
		m.Begun = true
		r.SetMove(m.Move, true)
	}
	for _, m := range c.Kept {
		r.SetMove(m, true)
	}
	for _, m := range c.Ended {
		r.SetMove(m, false)
	}
	return err
}

// TestOrdersNeedNoAllocation routes a tenant with all kinds of orders, and one without, among many.
func TestOrdersNeedNoAllocation(t *testing.T) {
	book := orders.NewBook(store.New(store.Options{}))
	r, err := NewRouter(example(t), Options{Orders: book})
	if err != nil {
		t.Fatal(err)
	}
	r.SetMembers([]Member{member("shared", "w1", 8001), member("jet", "j1", 8002)})
	for id := range tenant.ID(2000) {
		if name := fmt.Sprint("t", id); id != 7 && id != 0 {
			r.SetMove(Move{ID: id, Tenant: name, Begun: true, From: "shared", To: "jet", After: 9, StayTill: time.Now().Add(time.Hour)}, true)
			book.Merge(func(string) tenant.ID { return id }, &orders.Record{Tenant: name, ChangedAt: 1, Pause: orders.Pause{Number: 1, Phase: orders.Resumed},
				Places: map[string]orders.Place{"as": {Number: 2, Domain: "shared"}}, States: map[string]orders.State{"": {Number: 3, State: tenant.ReadOnly, Message: "Soon."}}})
		}
	}
	for path, hasOrders := range map[string]bool{"/t/t300/": true, "/t/t5/": true, "/t/t7/": false} {
		var d RoutingDecision
		req := Request{Host: []byte("as.test"), Path: []byte(path), PublicPort: 80}
		n := testing.AllocsPerRun(10, func() {
			r.Table().Route(&req, &d)
			if c := r.Table().ConditionOf(&d.Tenant, d.Orders, "as"); c.ByOrder != hasOrders || d.Orders.Holds("as", false) {
				t.Errorf("%s: %+v", path, c.State)
			}
		})
		if n > 0 {
			t.Errorf("%s: %v allocations", path, n)
		}
	}
}

func TestMoveNamesSessionsOfRelease(t *testing.T) {
	cfg := example(t)
	cfg.Clusters = append(cfg.Clusters, cluster(t, "as", "next", "worker", "none", "as.test", "*.as.test"))
	r := newRouter(t, cfg, member("shared", "w1", 8001), member("jet", "j1", 8002))
	f := func(to string, percent float64, stay time.Duration, want int) {
		t.Helper()
		r.SetReleases([]Release{{Service: "as", From: "shared", To: "next", State: Running, Stages: []Stage{{Percent: percent, StayTill: time.Now().Add(stay)}}}})
		c, err := r.Table().PlanMove(MoveOrder{Tenant: "t5", ID: 5, To: to})
		if err != nil || strings.Count(fmt.Sprint(c.Notes), "still in shared end") != want {
			t.Errorf("%q, %v", c.Notes, err)
		}
	}
	f("jet", 100, time.Hour, 1)
	f("jet", 100, -time.Hour, 0)
	f("jet", 0, time.Hour, 0)
	f("shared", 100, time.Hour, 0)
}

func TestMoveIgnoresHeirOfName(t *testing.T) {
	for idOfName, isComplete := range map[tenant.ID]bool{5: true, 6: false} {
		cfg, _, members := threeServices(t)
		cfg.Clusters[2].Tenants = []string{"acme"}
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: idOfName}}, nil)
		cfg.Tenants, _ = tenant.NewResolver(tenant.Config{}, list)
		m := Move{ID: 5, Tenant: "acme", Begun: true, Service: "a", From: "shared", To: "a1"}
		if newRouter(t, cfg, members...).Table().IsComplete(&m) != isComplete {
			t.Errorf("the name has ID %d, want complete: %v", idOfName, isComplete)
		}
	}
}

func TestMoveFollowsRename(t *testing.T) {
	for listed, isComplete := range map[string]bool{"acme": false, "apex": true} {
		cfg, _, members := threeServices(t)
		cfg.Clusters[2].Tenants = []string{listed}
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 6}, {Name: "apex", ID: 5}}, nil)
		cfg.Tenants, _ = tenant.NewResolver(tenant.Config{}, list)
		r, m := newRouter(t, cfg, members...), Move{ID: 5, Tenant: "acme", Begun: true, Service: "a", From: "shared", To: "a1"}
		r.SetMove(m, true)
		for range 2 {
			if r.FindRenamedMovers(); r.Table().IsComplete(&m) != isComplete {
				t.Errorf("the new domain lists %s, want complete: %v", listed, isComplete)
			}
		}
	}
}

func TestEndedCutoverVoidsEarlierMove(t *testing.T) {
	cfg, _, members := threeServices(t)
	r, now := newRouter(t, cfg, members...), time.Now()
	r.opts.Orders = orders.NewBook(store.New(store.Options{}))
	r.rebuildLocked()
	at := now.UnixMilli()
	r.opts.Orders.Merge(func(string) tenant.ID { return 5 }, &orders.Record{Tenant: "t5", ChangedAt: at, Places: map[string]orders.Place{"a": {Number: at, Cutover: at, Was: "x"}}})
	f := func(later time.Duration, after int64, isVoid bool) {
		t.Helper()
		m := Move{ID: 5, Tenant: "t5", Since: now.Add(later), After: after, Service: "a", From: "shared", To: "a1"}
		if r.Table().IsComplete(&m) != isVoid {
			t.Errorf("a move %v after the cutover, which knows the order %d", later, after)
		}
	}
	f(-time.Second, 0, true)
	f(time.Second, 0, true) // at a load balancer that was away
	f(time.Second, at, false)
}

func TestStandInCutover(t *testing.T) {
	cfg, _, members := threeServices(t)
	r, book, at := newRouter(t, cfg, members...), orders.NewBook(store.New(store.Options{})), time.Now().UnixMilli()
	r.opts.Orders = book
	r.rebuildLocked()
	book.Merge(func(string) tenant.ID { return 5 }, &orders.Record{Tenant: "t5", ChangedAt: at, Places: map[string]orders.Place{"a": {Number: at, Cutover: at, Was: "a1", FilesAt: at}}})
	for filesAt, want := range map[int64]string{at - 1: "a1", at: ""} {
		book.FilesAt.Store(filesAt)
		if got := r.Table().StandInCutover(book.Of([]byte("t5"), 5)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestCutoverDuringMove: a domain that only the move has chosen can be empty, and its copy would replace the data.
func TestCutoverDuringMove(t *testing.T) {
	stay := time.Hour
	f := func(to, from string, isDoubtful bool, moves ...string) {
		t.Helper()
		cfg := example(t)
		cfg.Clusters = []ClusterConfig{cluster(t, "s", "home", "worker", "*", "a.test"), cluster(t, "s", "a", "worker", "none", "a.test"), cluster(t, "s", "b", "worker", "none", "a.test")}
		r := newRouter(t, cfg, member("home", "w", 8001), member("a", "a", 8002), member("b", "b", 8003))
		for _, move := range moves {
			if err := giveMove(r, MoveOrder{ID: 5, Tenant: "t5", To: move, Stay: stay}); err != nil {
				t.Fatal(err)
			}
		}
		if p := r.Table().PlanCutover(new(r.Table().Tenants().Peek("t5")), to, ""); p.From["s"] != from || (p.Several != "") != isDoubtful {
			t.Errorf("to %s after the moves %q: %+v", to, moves, p)
		}
	}
	f("a", "home", false)
	f("a", "home", false, "a")
	f("b", "a", true, "a")
	f("home", "a", true, "a")
	f("home", "a", true, "a", "")
	f("a", "home", true, "a", "")
	stay = 0
	f("a", "home", true, "a")
}
