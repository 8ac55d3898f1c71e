package tenant

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestPlans(t *testing.T) {
	r, err := NewResolver(Config{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var numbers PlanNumbers
	gold := numbers.FindOrAdd("gold")
	r.SetPlans([]Plan{{Name: "gold", Limits: Limits{InFlight: Inherit, Rate: 100, Burst: Inherit, Body: 0}},
		{Name: "vip", Tenants: []string{"acme"}, Limits: Limits{InFlight: 7, Rate: Inherit, Burst: 9, Body: Inherit}}}, &numbers)
	base := Limits{InFlight: 1, Rate: 2, Burst: 3, Body: 4}
	f := func(plan uint8, name string, want Limits) {
		t.Helper()
		var found Found
		found.setName([]byte(name))
		found.Plan = plan
		if got := r.Plan(&found).Replace(base); got != want {
			t.Fatalf("%+v, want %+v", got, want)
		}
	}
	f(0, "x", base)
	f(gold, "x", Limits{InFlight: 1, Rate: 100})
	f(gold, "acme", Limits{InFlight: 7, Rate: 2, Burst: 9, Body: 4}) // the list in the plan overrides the directory
	f(numbers.FindOrAdd("unheard-of"), "x", base)
	for i := range 300 {
		numbers.FindOrAdd(fmt.Sprint(i))
	}
	if numbers.FindOrAdd("one too many") != 0 || numbers.FindOrAdd("gold") != gold {
		t.Fatal("plans are not bounded")
	}
}

func TestMissingPlanIsAProblem(t *testing.T) {
	r, _ := NewResolver(Config{}, nil)
	numbers := new(PlanNumbers)
	r.SetPlans([]Plan{{Name: "pro", Tenants: []string{"bolt"}}}, numbers)
	f := func(name, plan, settings, want string) {
		t.Helper()
		found := r.Peek(name)
		found.Plan, found.Own = numbers.FindOrAdd(plan), ownOf(settings)
		if got := r.SettingsProblem(&found); got != want {
			t.Errorf("the problem is %q", got)
		}
	}
	const missing = "tenants.plans has no free, so the limits, quotas and allow_from of its plan do not count"
	f("acme", "free", "", missing)
	f("acme", "free", "weight=3", missing)
	f("acme", "Pro", "", "")
	f("acme", "", "", "")
	f("bolt", "free", "", "") // another plan lists it
}

func TestCacheNamesMissingPlans(t *testing.T) {
	s := newFakeSource(0)
	s.tenants["acme"], s.tenants["bolt"], s.tenants["core"] = Entry{ID: 1, Plan: "gold"}, Entry{ID: 2, Plan: "Pro"}, Entry{ID: 3, Plan: "free"}
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		f := func(want string, plans ...Plan) {
			t.Helper()
			r, _ := NewResolver(Config{}, c)
			r.SetPlans(plans, c.Numbers())
			if got := fmt.Sprint(c.MissingPlans(r)); got != want {
				t.Errorf("%s, want %s", got, want)
			}
		}
		for name := range s.tenants {
			ask(c, name)
		}
		f("map[]")
		f("map[gold:acme]", Plan{Name: "pro", Tenants: []string{"core"}})
		s.set(func(s *fakeSource) { s.tenants["acme"] = Entry{ID: 1, Plan: "pro"} })
		time.Sleep(time.Hour)
		ask(c, "acme")
		synctest.Wait()
		f("map[free:core]", Plan{Name: "pro"})
	})
}
