package balancer

import (
	"errors"
	"slices"
	"testing"
	"time"
)

func TestSlowStart(t *testing.T) {
	w := newWard(t, standard(), workers(4)...)
	v := view(t, w.Router, "as.test")
	if s := v.slots[0].endpoint.Upstream.Status(w.now); s.SlowStartFactor != 1 {
		t.Fatal("slow start while all are new")
	}
	w.now += 30 * second // before, all members are new
	w.SetMembers(workers(5))
	v = view(t, w.Router, "as.test")
	f := func(age int64, load int, lo, hi float64) {
		t.Helper()
		now := w.now + age*second
		count, all := 0, 20000
		var under []*Endpoint
		for range all { // each request ends after as many others have come as should be in flight
			e := v.Pick(now, 0, nil)
			e.BeginRequest()
			if under = append(under, e); len(under) > load {
				under[0].EndRequest()
				under = under[1:]
			}
			if e == v.slots[4].endpoint {
				count++
			}
		}
		for _, e := range under {
			e.EndRequest()
		}
		if share := float64(count) / float64(all); share < lo || share > hi {
			t.Fatalf("after %d s with %d in flight it gets %.3f of the requests, want %v..%v", age, load, share, lo, hi)
		}
	}
	f(0, 1, 0.005, 0.04)
	f(0, 50, 0.01, 0.06)
	f(15, 1, 0.05, 0.2)
	f(15, 50, 0.08, 0.2)
	f(30, 1, 0.15, 0.25)
	f(30, 50, 0.15, 0.25)
}

// TestSlowStartWhileOthersAreBusy: a new member is nearly always the only idle one then, which must not multiply its share.
func TestSlowStartWhileOthersAreBusy(t *testing.T) {
	const members, requests = compareAllMax, 8000
	w := newWard(t, standard(), workers(members-1)...)
	w.now += 30 * second
	w.SetMembers(workers(members))
	v, count := view(t, w.Router, "as.test"), 0
	var under [members]*Endpoint
	for i := range requests {
		e := v.Pick(w.now, 0, nil)
		e.BeginRequest()
		if oldest := under[i%members]; oldest != nil {
			oldest.EndRequest()
		}
		if under[i%members] = e; e == v.slots[members-1].endpoint {
			count++
		}
	}
	if share := float64(count*members) / requests; share < 0.02 || share > 0.2 {
		t.Errorf("it gets %.2f of its share, want a tenth", share)
	}
}

// TestNewMemberWaitsForCheck: in a domain that is in service, a server that is still starting
// gets no requests, however long its first health check takes. After a start of Jetway, all
// members are new, and a slow check must not leave the load to the others.
func TestNewMemberWaitsForCheck(t *testing.T) {
	h := standard()
	h.Type = CheckHTTP
	w := newWard(t, h, workers(2)...)
	w.Table().Checks()[0].RecordResult(w.now, CheckResult{})
	requests := func(id string) (n int) {
		for range 300 {
			e := view(t, w.Router, "as.test").Pick(w.now, 0, nil)
			e.BeginRequest()
			if e.Upstream.Member().ID == id {
				n++
			}
		}
		return n
	}
	w.now += 2 * second
	if requests("w001") == 0 {
		t.Error("after a start, a member with a slow check gets no requests")
	}
	w.now += 60 * second
	w.SetMembers(workers(3))
	w.now += 5 * second
	if n := requests("w002"); n > 0 {
		t.Errorf("a server that is still starting gets %d requests", n)
	}
	w.SetMembers(nil)
	w.SetMembers(workers(1)) // the first one of an elastic cluster
	w.now += 5 * second
	w.want(t, 0, StateChecking)
}

func TestMemberGetsItsShareAfterClockWasSetBack(t *testing.T) {
	w := newWard(t, standard(), workers(2)...)
	u, ahead := view(t, w.Router, "as.test").slots[0].endpoint.Upstream, w.now+3600*second
	u.beginSlowStartLocked(ahead, time.Minute)
	var failures decayingValue
	failures.update(ahead, time.Second, func(_, _ float64) float64 { return 100 })
	if share, n := u.slowStartShare(ahead-second), failures.at(ahead-second, time.Second); share != slowStartShareMin || n != 100 {
		t.Errorf("a request that has begun earlier finds the share %v and %v failures", share, n)
	}
	if share, n := u.slowStartShare(w.now), failures.at(w.now, time.Second); share != 1 || n > 0.01 {
		t.Errorf("the share is %v, and %v failures count", share, n)
	}
}

// TestStartingMembersAreNotOut: however many new members fail their checks while they start, they
// get no requests. Those that have worked before, or may have, count for max_ejected.
func TestStartingMembersAreNotOut(t *testing.T) {
	h := standard()
	h.Type = CheckHTTP
	w := newWard(t, h, workers(1)...)
	check := func(err error, members ...int) {
		for range h.Fall {
			for _, i := range members {
				w.Table().Checks()[i].RecordResult(w.now, CheckResult{Err: err, RequestSent: true})
			}
		}
		w.now += 60 * second
	}
	want := func(what string, members int) {
		t.Helper()
		used := map[*Endpoint]bool{}
		for range 300 {
			used[view(t, w.Router, "as.test").Pick(w.now, 0, nil)] = true
		}
		if len(used) != members {
			t.Errorf("%s: %d members get requests, want %d", what, len(used), members)
		}
	}
	notReady := errors.New("unexpected status 503")
	check(nil, 0)
	w.SetMembers(workers(4))
	check(notReady, 1, 2, 3)
	want("three of four start", 1)
	check(nil, 1)
	want("two of four start", 2)
	check(nil, 2, 3)
	check(notReady, 1, 2, 3)
	want("three of four fail later", 4)

	w = newWard(t, h, workers(4)...)
	check(nil, 0)
	check(notReady, 1, 2, 3)
	want("three of four fail since Jetway has started", 4)

	w.SetMembers(workers(13)[3:])
	check(nil, 0)
	check(notReady, 1, 2, 3, 4, 5, 6, 7, 8, 9)
	want("nine of ten start", 1)
	w.now += 10 * 60 * second
	want("nine of ten never pass", 10)

	w.SetMembers(workers(17)[13:])
	check(notReady, 0, 1, 2, 3)
	want("all are new and fail", 4)
	if view(t, w.Router, "as.test").HashEndpoint(1, w.now, nil) == nil {
		t.Error("all are new and fail: none gets sessions")
	}
}

// TestSlowStartAfterDrain: a member that was restarted while it drained is still cold when the drain ends.
func TestSlowStartAfterDrain(t *testing.T) {
	h := standard()
	h.Type = CheckHTTP
	w := newWard(t, h, workers(2)...)
	c := w.Table().Checks()[0]
	c.RecordResult(w.now, CheckResult{})
	f := func(restarts bool, want float64) {
		t.Helper()
		w.now += 60 * second
		if _, err := w.SetDrained("w000", true); err != nil {
			t.Fatal(err)
		}
		if w.now += second; restarts {
			c.RecordResult(w.now, CheckResult{Err: errors.New("connection refused"), Refused: true})
			for range h.Rise {
				c.RecordResult(w.now, CheckResult{RequestSent: true})
			}
		}
		w.now += 60 * second
		if _, err := w.SetDrained("w000", false); err != nil {
			t.Fatal(err)
		}
		if got := c.upstream.Status(w.now).SlowStartFactor; got != want {
			t.Errorf("it begins with %v of its share, want %v", got, want)
		}
	}
	f(true, slowStartShareMin)
	f(false, 1)
}

// TestSlowStartOfHostName: a machine is not new when its name gets a second address or loses it, although its ID changes.
func TestSlowStartOfHostName(t *testing.T) {
	h := standard()
	h.Type, h.SlowStart = CheckHTTP, 30*time.Second
	w := newWard(t, h)
	f := func(after int64, hosts []string, want ...float64) {
		t.Helper()
		w.now += after * second
		members := slices.Repeat(workers(1), len(hosts))
		for i, host := range hosts {
			m := &members[i]
			if m.ID, m.DNSName, m.Host = "web", "web.test", host; len(hosts) > 1 {
				m.ID = AddressID(m.ID, host)
			}
		}
		w.SetMembers(members)
		var got []float64
		for _, c := range w.Table().Checks() {
			c.RecordResult(w.now, CheckResult{RequestSent: true})
			got = append(got, c.upstream.Status(w.now).SlowStartFactor)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v have %v of their share, want %v", hosts, got, want)
		}
	}
	both := []string{"10.0.0.1", "10.0.0.2"}
	f(0, both[:1], 1)
	f(60, both, 1, slowStartShareMin)
	f(15, both[1:], 0.5)
	f(60, both, slowStartShareMin, 1)
	for range h.Fall {
		w.Table().Checks()[1].RecordResult(w.now, CheckResult{Err: errors.New("status 503"), RequestSent: true})
	}
	f(60, both[1:], slowStartShareMin) // it returns
}

// TestStartingMembersNeedNoBackup: the old members have carried the load without them.
func TestStartingMembersNeedNoBackup(t *testing.T) {
	h := standard()
	h.Type = CheckHTTP
	list := workers(5)
	list[0].Backup = true
	w := newWard(t, h, list[:2]...)
	f := func(what string, err error, members []int, want float64) {
		t.Helper()
		for range h.Fall {
			for _, i := range members {
				w.Table().Checks()[i].RecordResult(w.now, CheckResult{Err: err, RequestSent: true})
			}
		}
		w.now += 60 * second
		if got := view(t, w.Router, "as.test").backupShare(w.now); got != want {
			t.Errorf("%s: the backup member has %v of its weight, want %v", what, got, want)
		}
	}
	notReady := errors.New("unexpected status 503")
	f("one serves", nil, []int{0, 1}, 0)
	w.SetMembers(list)
	f("three of four start", notReady, []int{2, 3, 4}, 0)
	f("the old one fails", notReady, []int{1}, 1)
	f("it returns", nil, []int{1}, 0)
	w.now += 10 * 60 * second
	f("three of four never pass", notReady, []int{2, 3, 4}, 1)
}
