package balancer

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestLeastRequests(t *testing.T) {
	// With up to 16 members, the least loaded one gets the request, so no
	// member has more than one request more than another. With more members,
	// the better of two random ones gets it. The seed is fixed, so the result
	// is always the same. The maximum above the average grows with log log n
	// (Azar et al. 1994). With purely random members, it would be above 40.
	f := func(n int, most int64) {
		t.Helper()
		r, err := NewRouter(example(t), Options{Random: rand.New(rand.NewPCG(1, uint64(n))).Uint64})
		if err != nil {
			t.Fatal(err)
		}
		r.SetMembers(workers(n))
		v := view(t, r, "as.test")
		for range 100 * n {
			v.Pick(1, 0, nil).BeginRequest()
		}
		lo, hi := int64(1<<60), int64(0)
		for _, u := range r.Table().Upstreams() {
			lo, hi = min(lo, u.InFlight()), max(hi, u.InFlight())
		}
		if hi-lo > most {
			t.Fatalf("%d members: between %d and %d in flight", n, lo, hi)
		}
	}
	f(3, 0) // a multiple of n requests
	f(16, 0)
	f(40, 8)
	f(200, 8)
}

func TestLeastRequestsWeighted(t *testing.T) {
	list := workers(2)
	list[1].Weight = 3
	r := newRouter(t, example(t), list...)
	v := view(t, r, "as.test")
	for range 400 {
		v.Pick(1, 0, nil).BeginRequest()
	}
	if got := r.Table().Upstreams()[1].InFlight(); got != 300 {
		t.Fatalf("the heavy member has %d of 400, want 300", got)
	}
}

func TestRoundRobin(t *testing.T) {
	f := func(weights []int, want string) {
		t.Helper()
		cfg := example(t)
		cfg.Clusters[0].Balance = "round_robin"
		list := workers(len(weights))
		for i, w := range weights {
			list[i].Weight = w
		}
		v := view(t, newRouter(t, cfg, list...), "as.test")
		got := ""
		for range len(want) {
			got += v.Pick(1, 0, nil).Upstream.Member().ID[3:]
		}
		if twice := want + want; !slices.ContainsFunc(rotations(twice), func(s string) bool { return s[:len(want)] == got }) {
			t.Fatalf("weights %v: %s, want a rotation of %s", weights, got, want)
		}
	}
	f([]int{1, 1, 1}, "012")
	f([]int{5, 1, 1}, "0010200")
	f([]int{2, 4}, "101")
}

func rotations(twice string) (all []string) {
	for i := range len(twice) / 2 {
		all = append(all, twice[i:i+len(twice)/2])
	}
	return all
}

func TestPickOrder(t *testing.T) {
	list := workers(4)
	list[3].Suspect = true
	r := newRouter(t, example(t), list...)
	v := view(t, r, "as.test")
	ups := r.Table().Upstreams()
	now := int64(1000)
	v.RecordUnreachable(v.slots[2].endpoint, now, now, "refused")
	f := func(want ...string) {
		t.Helper()
		for range 200 {
			if e := v.Pick(now+1, 0, nil); !slices.Contains(want, e.Upstream.Member().ID) {
				t.Fatalf("picked %s, want one of %v", e.Upstream.Member().ID, want)
			}
		}
	}
	f("w000", "w001")
	if _, err := r.SetDrained("w000", true); err != nil {
		t.Fatal(err)
	}
	f("w001")
	r.SetDrained("shared/w001", true)
	f("w003") // gossip lost it, but there is no better one
	if e := v.Pick(now+1, 0, []*Upstream{ups[3]}); e.Upstream != ups[2] {
		t.Fatal("the ejected member is the last resort")
	}
	if e := v.Pick(now+1, 0, []*Upstream{ups[3], ups[2]}); e != nil {
		t.Fatalf("picked %s though only drained members are left", e.Upstream.Member().ID)
	}
	if _, err := r.SetDrained("nobody", true); err == nil {
		t.Fatal("an unknown member was drained")
	}
}
