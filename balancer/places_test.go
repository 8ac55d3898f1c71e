package balancer

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer/fair"
	"jetway/tenant"
	"jetway/test/harness"
)

// shareOf routes a request of a tenant, and begins its share.
func shareOf(t *testing.T, r *Router, name string, client byte) *RoutingDecision {
	t.Helper()
	table, d := r.Table(), &RoutingDecision{}
	request := &Request{Host: []byte("as.test"), Path: []byte("/t/" + name + "/"), Listener: "http", PublicPort: 80, Client: netip.AddrFrom4([4]byte{10, 0, 0, client}), Now: r.now()}
	if name == "" {
		request.Path = []byte("/")
	}
	if reason := table.Route(request, d); reason != OK {
		t.Fatal(reason)
	}
	if !table.BeginShare(d, nil, r.now()) {
		t.Fatal("the cluster has no member")
	}
	return d
}

// fill gives a tenant places at a member until it must wait, and returns their number. The next request waits.
func fill(t *testing.T, r *Router, name string, e *Endpoint) (n int, result *fair.Result) {
	t.Helper()
	for result = new(fair.Result(-1)); n < 1000; n++ {
		d := shareOf(t, r, name, byte(n))
		if !d.TakePlace(e, r.now()) {
			d.AwaitPlace(e, true, 1, r.now(), func(is fair.Result) { *result = is })
			if *result != fair.Started {
				break
			}
			*result = -1
		}
		e.BeginRequest()
	}
	return n, result
}

// TestPlaces: only the tenant that has filled a member waits, and only for this one.
func TestPlaces(t *testing.T) {
	cfg := example(t)
	cfg.Tenants.SetPlans([]tenant.Plan{{Name: "gold", Tenants: []string{"t1"}, Weight: 1, Guaranteed: 30}}, nil)
	cfg.Clusters[0].MemberCapacity, cfg.Clusters[0].GuaranteedLoadOnly, cfg.Clusters[0].Elastic = 10, true, true
	members := workers(2)
	members[1].Capacity = 20
	r := newRouter(t, cfg, members...)
	first, second := view(t, r, "as.test").Endpoints()[0], view(t, r, "as.test").Endpoints()[1]
	other := shareOf(t, r, "t3", 1)
	if n, _ := fill(t, r, "t2", first); n != 10-1 { // they could be long work
		t.Errorf("a tenant gets %d places of a member, want all but one of member_capacity", n)
	}
	if !other.TakePlace(first, r.now()) {
		t.Error("a tenant within its share waits")
	}
	d := shareOf(t, r, "t2", 1)
	for range 10 {
		if d.Pick(r.now(), nil) != second || d.Predict(func() *Endpoint { return d.Pick(r.now(), nil) }).Choice != second {
			t.Fatal("a request goes to a member at which it would wait")
		}
	}
	if n, _ := fill(t, r, "t2", second); n != 20-1 {
		t.Errorf("a tenant gets %d places of a member, want all but one of its own capacity", n)
	}
	for d.TakeRetryToken() {
	}
	if !other.TakeRetryToken() {
		t.Error("a tenant that repeats many requests uses up the budget of another one")
	}
	if n, _ := fill(t, r, "t1", first); n < 30 || n > 31 {
		t.Errorf("a tenant gets %d places of a full member, want the guaranteed ones", n)
	}
	if n := d.Cluster.State.LoadTotals(time.Unix(0, r.now())).InFlight; n != 30 {
		t.Errorf("%d requests count as load, want the guaranteed ones", n)
	}
	if kind, size := r.Table().Sharing(d.Cluster, r.now()); kind != SharingGiven || size != 10 {
		t.Errorf("the cluster is shared by a size that is %s, %d", kind, size)
	}
}

// TestTunnelsLeaveGuarantee: they need no worker. But where only guaranteed requests order members, the guarantee limits these.
func TestTunnelsLeaveGuarantee(t *testing.T) {
	f := func(isIdle, ordersMembers, want bool) {
		t.Helper()
		cfg := example(t)
		cfg.Tenants.SetPlans([]tenant.Plan{{Name: "gold", Tenants: []string{"t1"}, Weight: 1, Guaranteed: 1}}, nil)
		cfg.Clusters[0].GuaranteedLoadOnly, cfg.Clusters[0].Elastic = ordersMembers, ordersMembers
		r := newRouter(t, cfg, workers(1)...)
		e, long := view(t, r, "as.test").Endpoints()[0], shareOf(t, r, "t1", 1)
		long.TakePlace(e, r.now())
		long.LeavePlace(e, isIdle, r.now())
		page := shareOf(t, r, "t1", 1)
		if page.claim.Guaranteed != want {
			t.Errorf("the next request is guaranteed: %v", !want)
		}
		long.EndShare(func() time.Time { return time.Unix(0, r.now()) })
		if n := page.share.tenant.InFlight.Load(); n != 1 {
			t.Errorf("%d requests count for the guarantee, want 1", n)
		}
	}
	f(true, false, true)
	f(false, false, false) // a stream can be work
	f(true, true, false)
}

// TestUnknownTenants: requests without a known tenant are one tenant, however many names and clients they have.
// Only where there are no tenants, the clients share.
func TestUnknownTenants(t *testing.T) {
	r := newRouter(t, example(t), workers(1)...)
	tenants := func(name func(int) string) int {
		ids := map[int64]bool{}
		for i := range 200 {
			ids[shareOf(t, r, name(i), byte(i)).claim.Tenant] = true
		}
		return len(ids)
	}
	none, invented := func(int) string { return "" }, func(i int) string { return fmt.Sprint("nobody", i) }
	if a, b := tenants(none), tenants(invented); a < clientGroups/2 || b != 1 {
		t.Errorf("before a known tenant came: 200 clients are %d tenants, and with invented names %d", a, b)
	}
	shareOf(t, r, "t1", 1)
	if n := tenants(none); n != 1 {
		t.Errorf("beside a known tenant, 200 clients are %d tenants", n)
	}
}

// TestWaitingForLostMember: a request does not wait for a member that has left.
func TestWaitingForLostMember(t *testing.T) {
	cfg := example(t)
	cfg.Clusters[0].MemberCapacity = 5
	r := newRouter(t, cfg, workers(2)...)
	shareOf(t, r, "t3", 1)
	_, result := fill(t, r, "t2", view(t, r, "as.test").Endpoints()[1])
	if r.SetMembers(workers(1)); *result != fair.Moved || r.Table().Clusters()[0].State.Waiting() != 0 {
		t.Errorf("the result is %d", *result)
	}
}

// TestRestoredSizes: a size that the previous process has measured is known, also of a member that comes later.
func TestRestoredSizes(t *testing.T) {
	r := newRouter(t, example(t), workers(1)...)
	name := func(i int) string { return workers(2)[i].Domain + "/" + workers(2)[i].ID }
	r.RestoreSizes(map[string]int64{name(0): 20, name(1): 30, "gone/gone": 40})
	r.SetMembers(workers(2))
	kind, size := r.Table().Sharing(shareOf(t, r, "t1", 1).Cluster, r.now())
	if sizes := r.MeasuredSizes(); len(sizes) != 2 || sizes[name(1)] != 30 || kind != SharingMeasured || size != 20 {
		t.Errorf("the sizes are %v; the cluster has one that is %s, %d", sizes, kind, size)
	}
}

// TestPlacesWithPeers: one tenant floods a load balancer. The tenants of the other one still get the
// places that they need, and both together do not overload the members.
func TestPlacesWithPeers(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		p, rnd := newSharingPair(t), rand.New(rand.NewPCG(1, 1))
		for _, r := range []*Router{p.a, p.b} {
			cfg := r.cfg
			cfg.Clusters[0].MemberCapacity = 50
			r.Configure(cfg)
			r.SetMembers(workers(2))
		}
		type running struct {
			d    *RoutingDecision
			e    *Endpoint
			ends time.Time
		}
		var requests []running
		start := func(r *Router, name string) bool {
			d := shareOf(t, r, name, 1)
			e := d.Pick(r.now(), nil)
			if !d.TakePlace(e, r.now()) {
				return false
			}
			e.BeginRequest()
			requests = append(requests, running{d, e, time.Now().Add(time.Duration(rnd.ExpFloat64() * 0.25e9))})
			return true
		}
		waits, all, largest := 0, 0, 0
		for step := range 3000 {
			for i := 0; i < len(requests); i++ {
				if q := requests[i]; !q.ends.After(time.Now()) {
					q.e.EndRequest()
					q.d.ReleasePlace(true, time.Now)
					requests[i] = requests[len(requests)-1]
					requests = requests[:len(requests)-1]
					i--
				}
			}
			if step > 1000 { // 50 places are in use at b
				for range 10 {
					start(p.a, "t1")
				}
			}
			for range 2 {
				if !start(p.b, fmt.Sprint("t", 2+rnd.IntN(40))) && step > 1500 {
					waits++
				}
				all++
			}
			if step%20 == 0 {
				p.turn(t)
			} else {
				time.Sleep(10 * time.Millisecond)
			}
			if step > 1500 {
				largest = max(largest, len(requests))
			}
		}
		t.Logf("%d of %d requests of the other tenants wait; at most %d requests at the same time", waits, all, largest)
		if waits > all/50 || largest > 130 {
			t.Error("want nearly no waiting, and about 100 requests")
		}
	})
}

// TestWaitingForFailedMember: also a request with a session leaves its queue, unless it has chosen the member in spite of that.
func TestWaitingForFailedMember(t *testing.T) {
	f := func(members int, isBackup, hasFailedBefore, moves bool) {
		t.Helper()
		cfg, list := example(t), workers(2)
		cfg.Clusters[0].MemberCapacity, list[1].Backup = 5, isBackup
		r := newRouter(t, cfg, list[:members]...)
		shareOf(t, r, "t3", 1)
		e := view(t, r, "as.test").Endpoints()[0]
		if fill(t, r, "t2", e); hasFailedBefore {
			r.Eject(list[0].ID, time.Hour)
		}
		d, result := shareOf(t, r, "t2", 1), fair.Result(-1)
		d.AwaitPlace(e, false, 1, r.now(), func(is fair.Result) { result = is })
		r.Eject(list[0].ID, time.Hour)
		later := r.now() + healthCountsInterval
		if d.Cluster.UpdateQueue(later); (result == fair.Moved) != moves || d.IsStranded(later) != moves {
			t.Errorf("the result is %d, stranded: %v", result, d.IsStranded(later))
		}
	}
	f(2, false, false, true)
	f(2, true, false, true)
	f(2, false, true, false)
	f(1, false, false, false)
}

func TestWaitingBesideBackup(t *testing.T) {
	for _, share := range []float64{0, 1} {
		cfg, list := example(t), workers(2)
		cfg.Clusters[0].MemberCapacity, list[1].Backup = 5, true
		r := newRouter(t, cfg, list...)
		shareOf(t, r, "t3", 1)
		e := view(t, r, "as.test").Endpoints()[0]
		fill(t, r, "t2", e)
		d, result := shareOf(t, r, "t2", 1), fair.Result(-1)
		d.AwaitPlace(e, true, 1, r.now(), func(is fair.Result) { result = is })
		d.Cluster.State.backups.update(r.now(), share, 0)
		if d.Cluster.UpdateQueue(r.now() + int64(time.Second)); (result == fair.Moved) != (share > 0) {
			t.Errorf("with the share %v, the result is %d", share, result)
		}
	}
}

func TestSessionWaitsOnlyWhileItsMemberKeepsIt(t *testing.T) {
	r := newRouter(t, example(t), workers(2)...)
	v, at := view(t, r, "as.test"), r.now()
	e := v.Endpoints()[0]
	v.RecordUnreachable(e, at, at, "refused")
	over := at + int64(unreachablePatience)
	early, late := e.Upstream.failsAfter(at+1, DefaultSubDomain), e.Upstream.failsAfter(over, DefaultSubDomain)
	if early(over-1) || !early(over) || late(over+1) {
		t.Error(early(over-1), early(over), late(over+1))
	}
}
