package balancer

import (
	"fmt"
	"math"
	"testing"

	"jetway/tenant"
)

// TestWhomAReleaseTakes: a percentage is stable, only grows, and depends on the name; lists and plans add to it; residency counts more.
func TestWhomAReleaseTakes(t *testing.T) {
	const n = 10000
	var entries []tenant.Entry
	for i := range tenant.ID(n) {
		entries = append(entries, tenant.Entry{Name: fmt.Sprint("t", i), ID: i + 1, Plan: []string{"free", "", "", ""}[i%4]})
	}
	numbers := new(tenant.PlanNumbers)
	list, _ := tenant.NewList(entries, numbers)
	resolver, _ := tenant.NewResolver(tenant.Config{Residency: []tenant.Residency{{Sites: []string{"far"}, Tenants: []string{"t0"}}, {Sites: []string{"here"}, Tenants: []string{"t4"}}}}, list)
	resolver.SetPlans([]tenant.Plan{{Name: "free"}}, numbers)
	table := &Table{tenants: resolver}
	taken := func(name string, stages ...Stage) map[string]bool {
		a, all := newActiveRelease(Release{Service: "s", Name: name, From: "old", To: "new", Site: "here", Stages: stages}), map[string]bool{}
		resolver.Each(func(f *tenant.Found) {
			if a.stageOf(table, f) < len(stages) {
				all[string(f.Name())] = true
			}
		})
		return all
	}
	common := func(a, b map[string]bool) (n int) {
		for name := range a {
			if b[name] {
				n++
			}
		}
		return n
	}
	var before map[string]bool
	for _, p := range []float64{0, 0.5, 1, 10, 50, 99.99} {
		now := taken("a", Stage{Percent: p})
		if common(before, now) != len(before) || math.Abs(float64(len(now))-n*p/100) > 1+4*math.Sqrt(n*p/100*(1-p/100)) {
			t.Errorf("%g%%: %d tenants, %d of the %d before", p, len(now), common(before, now), len(before))
		}
		before = now
	}
	if both := common(taken("a", Stage{Percent: 10}), taken("b", Stage{Percent: 10})); both > 150 {
		t.Errorf("two releases begin with %d common tenants", both)
	}
	if all := taken("a", Stage{Tenants: []string{"t0", "t1"}}, Stage{Plans: []string{"free"}}); len(all) != n/4 || all["t0"] || !all["t1"] || !all["t4"] {
		t.Errorf("%d tenants by list and plan", len(all))
	}
	// Peers of all versions and platforms must agree.
	if got := len(taken("a", Stage{Percent: 10})); got != 998 {
		t.Errorf("the hash has changed: %d tenants", got)
	}
}
