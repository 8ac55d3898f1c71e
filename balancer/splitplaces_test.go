package balancer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// TestCutoverAgainstRouting: with any rules and releases, an accepted cutover goes from the domain that has served the
// tenant to the new one, and its place ends only if no request then goes elsewhere.
func TestCutoverAgainstRouting(t *testing.T) {
	harness.Thorough(t)
	domains, counts := []string{"one", "two", "three", "search"}, map[string]int{}
	cfg := example(t)
	for seed := range uint64(600) {
		random := rand.New(rand.NewPCG(seed, 7))
		var rules []SplitRule
		for i := range random.IntN(3) {
			s := SplitRule{MatchesAll: i == 0 && random.IntN(3) > 0, ByRequest: random.IntN(4) == 0}
			for _, j := range random.Perm(4)[:1+random.IntN(2)] {
				s.Split = append(s.Split, Portion{domains[j], 1})
			}
			rules = append(rules, s)
		}
		cfg.Clusters = []ClusterConfig{cluster(t, "app", "search", "worker", "*")}
		for i, ranges := range []string{"*", "1-50", "51-100"} {
			c := cluster(t, "app", domains[i], "worker", ranges, "app.test")
			c.SplitRules = rules
			cfg.Clusters = append(cfg.Clusters, c)
		}
		r := newRouter(t, cfg, member("one", "a", 8001), member("two", "b", 8002), member("three", "c", 8003), member("search", "d", 8004))
		release := Release{Service: "app", From: "one", To: "two", State: Running, Stages: []Stage{{Percent: 50, StayTill: time.Unix(1, 0)}}}
		kind := random.IntN(4)
		if kind == 0 {
			r.SetReleases([]Release{release})
		} else if kind == 1 {
			release.State, release.Replaced = Finished, map[string]string{"one": "two"}
			r.SetReleases([]Release{release})
		}
		name, to := fmt.Sprint("t", 1+random.IntN(300)), domains[random.IntN(3)]
		// served returns the domains of the requests for each rule, and for none if that can be.
		served := func() (all []string) {
			for i := range len(rules) + 1 {
				req, seen := Request{Host: []byte("app.test"), Path: []byte("/t/" + name + "/"), Listener: "http", PublicPort: 80}, []string{}
				if i < len(rules) {
					req.Rule = &Rule{Split: rules[i].Split, SplitByRequest: rules[i].ByRequest}
				} else if i > 0 && rules[0].MatchesAll {
					break
				}
				for range 40 {
					var d RoutingDecision
					r.Table().Route(&req, &d)
					if seen = append(seen, d.Cluster.Config.Key.Domain); d.Place.By == ByRelease && d.Portion < 0 {
						seen[len(seen)-1] = d.Place.domain() // the first cluster is where its sessions can be
					}
				}
				slices.Sort(seen)
				all = append(all, fmt.Sprint(slices.Compact(seen)))
			}
			return all
		}
		f := r.Table().Tenants().Peek(name)
		before, plan := served(), r.Table().PlanCutover(&f, to, "")
		route, shown := r.Table().RoutesOf(&f)[0], []string{}
		for _, d := range route.Host.Detours(&f, route.Place) {
			shown = append(shown, fmt.Sprint(d.Domains))
		}
		if elsewhere := slices.DeleteFunc(slices.Clone(before), func(s string) bool { return s == "["+route.domain()+"]" }); !slices.Equal(shown, elsewhere) {
			t.Fatalf("seed %d: the detours are %v, but requests go to %v", seed, shown, before)
		}
		hadRelease := kind == 0 && f.Outcome == tenant.Known && f.ID > 100
		book := orders.NewBook(store.New(store.Options{}))
		r.opts.Orders = book
		r.rebuildLocked()
		book.Merge(func(string) tenant.ID { return 0 }, &orders.Record{Tenant: name, ChangedAt: time.Now().UnixMilli(), Places: map[string]orders.Place{"app": {Number: 1, Domain: to, Cutover: 1}}})
		after := served()
		scene := fmt.Sprintf("seed %d, %+v: %s to %s goes from %v to %v", seed, rules, name, to, before, after)
		if _, settled := r.Table().PlacesOf(&f); len(settled) > 0 {
			if counts["settled"]++; !slices.Equal(before, after) || hadRelease {
				t.Fatalf("%s, and its place ends", scene)
			}
		}
		if plan.Error != "" {
			if counts["refused"]++; len(rules) == 0 {
				t.Fatalf("%s: %s", scene, plan.Error)
			}
			continue
		}
		counts["accepted"]++
		from, moves := "["+plan.From["app"]+"]", false
		for i := range before {
			isMoved := before[i] == from && after[i] == "["+to+"]"
			if moves = moves || isMoved; !isMoved && (before[i] != after[i] || before[i] == from || i == len(rules) || rules[i].MatchesAll) {
				t.Fatalf("%s, but the plan says from %s", scene, from)
			}
		}
		if now := r.Table().DomainNow(r.Table().HostsOf("app"), &f, plan.From["app"]); now != to && from != "[search]" { // that one lacks the host, and may have load from elsewhere
			t.Fatalf("%s, but its load is in %s", scene, now)
		}
		if !moves {
			t.Fatalf("%s, and nothing from %s", scene, from)
		}
	}
	if min(counts["settled"], counts["refused"], counts["accepted"]) < 30 {
		t.Errorf("too few of a kind: %v", counts)
	}
}

// TestFollowerKeepsPlace: the place of a cutover stays while a service that follows it needs it.
func TestFollowerKeepsPlace(t *testing.T) {
	f := func(oneOfAPI, twoOfAPI string, want int) {
		t.Helper()
		cfg := example(t)
		cfg.Clusters = []ClusterConfig{cluster(t, "web", "one", "worker", "1-2", "web.test"), cluster(t, "web", "two", "worker", "*", "web.test"),
			cluster(t, "api", "one", "worker", oneOfAPI, "api.test"), cluster(t, "api", "two", "worker", twoOfAPI, "api.test")}
		cfg.Clusters[2].Key.Guest, cfg.Clusters[3].Key.Guest = "api", "api"
		r := newRouter(t, cfg, member("one", "a", 8001), member("two", "b", 8002))
		r.opts.Orders = orders.NewBook(store.New(store.Options{}))
		r.rebuildLocked()
		r.opts.Orders.Merge(func(string) tenant.ID { return 0 }, &orders.Record{Tenant: "t7", ChangedAt: time.Now().UnixMilli(), Places: map[string]orders.Place{"web": {Number: 1, Domain: "two", Cutover: 1}}})
		found := r.Table().Tenants().Peek("t7")
		if domains, settled := r.Table().PlacesOf(&found); domains["api.test"] != "two" || len(settled) != want {
			t.Errorf("the tenant is in %v, and the places in %v end", domains, settled)
		}
	}
	f("1-2", "*", 1)
	f("*", "1-2", 0)
}

// TestCutoverBesideRuleWithoutSplit: that rule has sent a part of the tenant's data to its place.
func TestCutoverBesideRuleWithoutSplit(t *testing.T) {
	for rule, isRefused := range map[[2]string]bool{{"two", "/upload"}: true, {"two", ""}: false, {"one", "/upload"}: false} {
		cfg := example(t)
		cfg.Clusters = []ClusterConfig{cluster(t, "app", "one", "worker", "*", "app.test"), cluster(t, "app", "two", "worker", "1", "app.test"), cluster(t, "app", "cell", "worker", "2", "app.test")}
		for i := range cfg.Clusters {
			cfg.Clusters[i].SplitRules = []SplitRule{{MatchesAll: true, Split: Split{{"one", 0}, {"two", 0}}, Unsplit: rule[1]}}
			cfg.Clusters[i].SplitRules[0].Split[slices.Index([]string{"one", "two"}, rule[0])].Weight = 1
		}
		table := newRouter(t, cfg, member("one", "a", 8001), member("two", "b", 8002), member("cell", "c", 8003)).Table()
		found := table.Tenants().Peek("t7")
		if plan := table.PlanCutover(&found, "cell", ""); (plan.Error != "") != isRefused {
			t.Errorf("%v: %+v", rule, plan)
		}
	}
}
