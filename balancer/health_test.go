package balancer

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"
)

// ward is a router in virtual time with a checked cluster.
type ward struct {
	*Router
	now  int64
	told []StateChange
}

const second = int64(time.Second)

func newWard(t testing.TB, h HealthConfig, members ...Member) *ward {
	t.Helper()
	w := &ward{now: 1000 * second}
	cfg := example(t)
	for i := range cfg.Clusters {
		cfg.Clusters[i].Health = h
	}
	r, err := NewRouter(cfg, Options{Now: func() int64 { return w.now }, OnStateChange: func(tr StateChange) { w.told = append(w.told, tr) }})
	if err != nil {
		t.Fatal(err)
	}
	w.Router = r
	r.SetMembers(members)
	return w
}

func (w *ward) state(i int) string { return w.Table().Upstreams()[i].Status(w.now).State }

func standard() HealthConfig {
	return HealthConfig{Interval: 2 * time.Second, Timeout: time.Second, Fall: 3, Rise: 2, Failures: 5, MaxEjected: 0.5, SlowStart: 30 * time.Second}
}

// origin returns one of many different clients, tenants and paths.
func origin(i int) RequestOrigin { return RequestOrigin{uint64(i) + 1, uint64(i) + 1, uint64(i) + 1} }

func (w *ward) want(t *testing.T, i int, state string) {
	t.Helper()
	if got := w.state(i); got != state {
		t.Fatalf("member %d is %s, want %s", i, got, state)
	}
}

func TestEjectionByConnect(t *testing.T) {
	w := newWard(t, standard(), workers(2)...)
	v := view(t, w.Router, "as.test")
	e := v.slots[0].endpoint
	for n := 1; n <= 12; n++ {
		v.RecordUnreachable(e, w.now, w.now, "refused")
		w.want(t, 0, StateEjected)
		want := min(time.Duration(n)*ejectStep, ejectMax)
		if got := w.told[len(w.told)-1].EjectedFor; got != want {
			t.Fatalf("ejection %d is for %v, want %v", n, got, want)
		}
		v.RecordUnreachable(e, w.now, w.now, "refused") // other requests that were in flight change nothing
		w.now += int64(want)
		w.want(t, 0, StateUp)
		if share := e.Upstream.Status(w.now).SlowStartFactor; share > 0.11 {
			t.Fatalf("it is back with a share of %v", share)
		}
		w.now++
	}
	w.now += 12 * int64(ejectionDecay)
	v.RecordUnreachable(e, w.now, w.now, "refused")
	if got := w.told[len(w.told)-1].EjectedFor; got != ejectStep {
		t.Fatalf("after a long time in service it is ejected for %v", got)
	}
	if got := e.Upstream.Status(w.now).Ejections; got != (Ejections{Unreachable: 13}) {
		t.Fatalf("ejections are counted as %+v", got)
	}
}

func TestEjectionByFailures(t *testing.T) {
	w := newWard(t, standard(), workers(3)...)
	v := view(t, w.Router, "as.test")
	e := v.slots[0].endpoint
	for i := range 4 {
		v.RecordBrokenAttempt(e, origin(i), w.now, w.now, "reset")
	}
	v.RecordSuccess(e, w.now, w.now)
	for i := range 4 {
		v.RecordBrokenAttempt(e, origin(i), w.now, w.now, "reset")
	}
	w.want(t, 0, StateUp)
	v.RecordBrokenAttempt(e, origin(4), w.now, w.now, "reset")
	w.want(t, 0, StateEjected)
	begun := w.now - 1 // in flight when it was ejected
	v.RecordSuccess(e, begun, w.now)
	w.want(t, 0, StateEjected)
	w.now += second
	v.RecordSuccess(e, w.now, w.now) // used as the last resort
	w.want(t, 0, StateUp)
	for i := range 10 {
		v.RecordBrokenAttempt(e, origin(i), begun, w.now, "reset") // began as early
	}
	w.want(t, 0, StateUp)
	if got := e.Upstream.Status(w.now).Ejections; got != (Ejections{Failing: 1}) {
		t.Fatalf("ejections are counted as %+v", got)
	}
}

func TestServerErrors(t *testing.T) {
	f := func(on bool, status int, want string) {
		t.Helper()
		h := standard()
		h.ServerErrors = on
		w := newWard(t, h, workers(3)...)
		v := view(t, w.Router, "as.test")
		for i := range 5 {
			if e := v.slots[1].endpoint; v.IsFailureStatus(status) {
				v.RecordFailure(e, origin(i), w.now, w.now, "server error")
			} else {
				v.RecordSuccess(e, w.now, w.now)
			}
		}
		w.want(t, 1, want)
	}
	f(true, 503, StateEjected)
	f(true, 501, StateUp)
	f(true, 404, StateUp)
	f(false, 503, StateUp)
}

// TestMaxEjected: if more than half of the members are out, those that respond
// with errors are used again. Those that cannot be reached are not.
func TestMaxEjected(t *testing.T) {
	w := newWard(t, standard(), workers(6)...)
	v := view(t, w.Router, "as.test")
	fail := func(i int) {
		for n := range 5 {
			v.RecordBrokenAttempt(v.slots[i].endpoint, origin(n), w.now, w.now, "reset")
		}
		w.now += second
	}
	picked := func() (ids []int) {
		w.now += 12 * second // failures no longer count as load
		for range 600 {
			ids = append(ids, slices.Index(v.Endpoints(), v.Pick(w.now, 0, nil)))
		}
		slices.Sort(ids)
		return slices.Compact(ids)
	}
	fail(0)
	fail(1)
	v.RecordUnreachable(v.slots[2].endpoint, w.now, w.now, "refused")
	if got := picked(); !slices.Equal(got, []int{3, 4, 5}) {
		t.Fatalf("half is out, picked %v", got)
	}
	w.now = 1003 * second
	fail(3)
	if got := picked(); !slices.Equal(got, []int{0, 1, 3, 4, 5}) {
		t.Fatalf("more than half is out, picked %v", got)
	}
}

// TestPeerThatLostItsNetwork: a peer whose network fails ejects all members. A
// load balancer to which they respond continues to use them.
func TestPeerThatLostItsNetwork(t *testing.T) {
	h := standard()
	h.Type = CheckTCP
	w := newWard(t, h, workers(2)...)
	v := view(t, w.Router, "as.test")
	e, c := v.slots[0].endpoint, w.Table().Checks()[0]
	f := func(want string) {
		t.Helper()
		w.Table().Upstreams()[0].applyPeerEjection(w.now)
		w.want(t, 0, want)
		w.Restore("w000")
	}
	respond := func() {
		w.now++
		v.RecordResponseHeaders(e, 200, 1, w.now)
		v.RecordSuccess(e, w.now, w.now)
	}
	c.RecordResult(w.now, CheckResult{RequestSent: true})
	f(StateEjected) // it has not responded to a request yet
	respond()
	f(StateUp)
	c.StartResponseWatch()
	f(StateUp) // it has responded a moment ago
	c.StartResponseWatch()
	f(StateEjected) // but not recently
	respond()
	v.RecordBrokenAttempt(e, origin(0), w.now, w.now, "reset")
	f(StateEjected)
}

func TestOperatorsAndPeers(t *testing.T) {
	w := newWard(t, standard(), workers(3)...)
	v := view(t, w.Router, "as.test")
	e := v.slots[0].endpoint
	if !w.Table().Upstreams()[0].applyPeerEjection(w.now) {
		t.Fatal("advice was not taken")
	}
	w.want(t, 0, StateEjected)
	w.now += int64(peerEjectionMax)
	w.want(t, 0, StateUp)
	w.Table().Upstreams()[0].applyPeerEjection(w.now)
	w.now++
	v.RecordSuccess(e, w.now, w.now)
	w.want(t, 0, StateUp)

	if _, err := w.Eject("w000", time.Hour); err != nil {
		t.Fatal(err)
	}
	w.now++
	v.RecordSuccess(e, w.now, w.now)
	v.RecordUnreachable(e, w.now, w.now, "refused")
	w.now += int64(50 * time.Minute)
	w.want(t, 0, StateEjected) // only the operator or the time ends it
	w.Restore("w000")
	w.want(t, 0, StateUp)

	w.SetDrained("w000", true)
	w.want(t, 0, StateDraining)
	if !v.keepsSessions(0, w.now) {
		t.Fatal("a drained member loses its sessions")
	}
	w.now++
	v.RecordUnreachable(e, w.now, w.now, "refused")
	w.now += int64(unreachablePatience)
	v.RecordResponseHeaders(v.slots[1].endpoint, 200, 1, w.now)
	if v.keepsSessions(0, w.now) {
		t.Fatal("a drained member that is ejected keeps its sessions")
	}
	w.SetDrained("w000", false)
	w.Restore("w000")

	if _, err := w.SetWeight("w001", 7); err != nil {
		t.Fatal(err)
	}
	if got := w.Table().Upstreams()[1].Weight(); got != 7 {
		t.Fatalf("weight %d", got)
	}
	w.SetMembers(workers(3))
	if got := w.Table().Upstreams()[1].Weight(); got != 7 {
		t.Fatalf("weight %d after new members", got)
	}
	w.SetWeight("shared/w001", 0)
	w.SetMembers(workers(3))
	if got := w.Table().Upstreams()[1].Weight(); got != 1 {
		t.Fatalf("weight %d after it was forgotten", got)
	}
}

// TestChecks follows a member with health checks from its start.
func TestChecks(t *testing.T) {
	h := standard()
	h.Type = CheckTCP
	list := workers(3)
	for i := range list {
		list[i].Source = SourceGossip
	}
	w := newWard(t, h, list...)
	v := view(t, w.Router, "as.test")
	checks := w.Table().Checks()
	if len(checks) != 3 {
		t.Fatalf("%d checks", len(checks))
	}
	c, e := checks[0], v.slots[0].endpoint
	bad := CheckResult{Err: errors.New("timed out"), NoResponse: true}
	w.want(t, 0, StateChecking)
	c.RecordResult(w.now, CheckResult{})
	w.want(t, 0, StateUp)
	if picked := v.Pick(w.now, 0, nil); picked != e {
		t.Fatalf("picked %s though it is not checked yet", picked.Upstream.Member().ID)
	}
	checks[1].RecordResult(w.now, bad)
	w.want(t, 1, StateDown) // new: one bad check is enough
	checks[1].RecordResult(w.now, CheckResult{})
	w.want(t, 1, StateDown)
	checks[1].RecordResult(w.now, CheckResult{})
	w.want(t, 1, StateUp)

	next := c.RecordResult(w.now, bad)
	if next > 500*time.Millisecond {
		t.Fatalf("the check after a bad one is in %v", next)
	}
	if !c.MustSendRequest() {
		t.Fatal("if its client has left, a connection alone would count as a response")
	}
	c.RecordResult(w.now, bad)
	w.want(t, 0, StateUp)
	c.RecordResult(w.now, bad)
	w.want(t, 0, StateDown)
	if !c.MustSendRequest() {
		t.Fatal("a connection alone would bring it back")
	}
	silent := w.SilentMembers()
	c.RecordResult(w.now, CheckResult{})
	c.RecordResult(w.now, CheckResult{}) // as in the next process of an upgrade
	w.want(t, 0, StateUp)
	w.InheritSilentMembers(silent)
	w.want(t, 0, StateDown)
	w.want(t, 1, StateUp)
	c.RecordResult(w.now, CheckResult{RequestSent: true})
	c.RecordResult(w.now, CheckResult{RequestSent: true})
	w.want(t, 0, StateUp)

	w.now++
	v.RecordRefused(e, w.now, w.now)
	w.now += second
	c.RecordResult(w.now, CheckResult{}) // a connection that began before
	c.RecordResult(w.now, CheckResult{})
	w.want(t, 0, StateEjected)
	c.RecordResult(w.now, CheckResult{RequestSent: true})
	w.want(t, 0, StateUp)
	if s := e.Upstream.Status(w.now); s.SlowStartFactor > 0.11 || len(s.Checks) != 1 || !s.Checks[0].OK {
		t.Fatalf("%+v", s)
	}
	c.RecordResult(w.now, CheckResult{Err: errors.New("refused"), Refused: true})
	w.want(t, 0, StateEjected)

	// A trusted member is used after one second without any check.
	w.want(t, 2, StateChecking)
	w.now += second
	w.want(t, 2, StateChecking) // gossip without signature waits
	fixed := workers(4)[3]
	fixed.Source = SourceStatic
	w.SetMembers(append(list, fixed))
	w.want(t, 3, StateChecking)
	w.now += second
	w.want(t, 3, StateUp)

	// If checks are switched off, their results do not count any more.
	cfg := example(t)
	w.Configure(cfg)
	if n := len(w.Table().Checks()); n != 0 {
		t.Fatalf("%d checks are left", n)
	}
	w.want(t, 2, StateUp)
}

// TestChecksByPart: the check of one sub-domain does not affect the others.
func TestChecksByPart(t *testing.T) {
	h := standard()
	h.Type = CheckHTTP
	w := newWard(t, h, member("shared", "both", 8000, "worker", "mgt"))
	var mgt, worker *Check
	for _, c := range w.Table().Checks() {
		if c.status.SubDomain == "mgt" {
			mgt = c
		} else {
			worker = c
		}
	}
	v := view(t, w.Router, "as.test")
	worker.RecordResult(w.now, CheckResult{})
	mgt.RecordResult(w.now, CheckResult{Err: errors.New("status 500")})
	if !v.keepsSessions(0, w.now) {
		t.Fatal("the worker is not available")
	}
	w.want(t, 0, StateUp)
	for range 3 {
		worker.RecordResult(w.now, CheckResult{Err: errors.New("status 500")})
	}
	w.want(t, 0, StateDown)
}

// TestFastFailureIsNotAttractive: a member that fails immediately has no
// requests in flight, but still gets no more than its share.
func TestFastFailureIsNotAttractive(t *testing.T) {
	for _, n := range []int{5, 40} {
		w := newWard(t, standard(), workers(n)...)
		v := view(t, w.Router, "as.test")
		bad := v.slots[0].endpoint
		var under []*Endpoint
		count, all := 0, 20000
		for range all {
			w.now += second / 1000
			e := v.Pick(w.now, 0, nil)
			e.BeginRequest()
			if e == bad {
				v.RecordResponseHeaders(e, 503, 1000, w.now)
				e.EndRequest()
				count++
				continue
			}
			if under = append(under, e); len(under) > 5*n {
				under[0].EndRequest()
				under = under[1:]
			}
		}
		if share := float64(count) / float64(all); share > 1/float64(n) {
			t.Fatalf("of %d members, one that fails fast gets %.3f of the requests", n, share)
		}
	}
}

// TestOldSubDomain: the health check of a sub-domain ends when the member leaves this sub-domain.
func TestOldSubDomain(t *testing.T) {
	h := standard()
	h.Type = CheckTCP
	w := newWard(t, h, member("shared", "w1", 8001, "worker", "mgt"))
	if n := len(w.Table().Checks()); n != 2 {
		t.Fatalf("%d checks, want 2", n)
	}
	w.SetMembers([]Member{member("shared", "w1", 8001, "worker")})
	checks := w.Table().Checks()
	if len(checks) != 1 {
		t.Fatalf("%d checks, want 1", len(checks))
	}
	checks[0].RecordResult(w.now, CheckResult{Took: 1})
	if s := w.Table().Upstreams()[0].Status(w.now); s.State != StateUp || len(s.Checks) != 1 {
		t.Errorf("the member is %s with the checks %+v", s.State, s.Checks)
	}
}

// TestEjectionOutlastsAbsence: a member cannot end an operator's ejection by a restart, or with another port.
func TestEjectionOutlastsAbsence(t *testing.T) {
	w, moved := newWard(t, HealthConfig{}, workers(2)...), workers(2)
	moved[0].HTTP++
	leaveAndReturn := func(meanwhile func(), state string) {
		t.Helper()
		w.Eject("w000", time.Hour)
		w.SetMembers(moved[1:])
		meanwhile()
		w.SetMembers(workers(2))
		w.want(t, 0, state)
		w.SetMembers(moved)
		w.want(t, 0, state)
		w.want(t, 1, StateUp)
	}
	leaveAndReturn(func() { w.now += int64(59 * time.Minute) }, StateEjected)
	w.now += int64(time.Minute)
	w.want(t, 0, StateUp)
	leaveAndReturn(func() { w.now += int64(time.Hour) }, StateUp)
	leaveAndReturn(func() { w.Restore("w000") }, StateUp)
	leaveAndReturn(func() { // an upgrade
		ejected := w.EjectedByOperators()
		w = newWard(t, HealthConfig{})
		w.InheritEjections(ejected)
	}, StateEjected)
}

// TestCheckBesideEjection: a check that brings a member back does not end the ejection that an operator makes at that moment.
func TestCheckBesideEjection(t *testing.T) {
	w := newWard(t, HealthConfig{Type: CheckTCP, Interval: time.Second, Fall: 1, Rise: 1}, workers(1)...)
	c := w.Table().Checks()[0]
	c.upstream.onStateChange = nil
	for range 2000 {
		c.RecordResult(w.now, CheckResult{Err: errors.New("refused"), Refused: true})
		var both sync.WaitGroup
		both.Go(func() { w.Eject("w000", time.Hour) })
		both.Go(func() { c.RecordResult(w.now, CheckResult{RequestSent: true}) })
		both.Wait()
		w.want(t, 0, StateEjected)
		w.Restore("w000")
	}
}

func TestFailuresAfterClockWasSetBack(t *testing.T) {
	w := newWard(t, standard(), workers(2)...)
	v := view(t, w.Router, "as.test")
	w.now += 3600 * second
	for i := range 2 {
		v.RecordUnreachable(v.slots[i].endpoint, w.now, w.now, "refused")
	}
	w.now += int64(ejectStep)
	w.want(t, 0, StateUp)
	w.want(t, 1, StateUp)
	w.now -= 3600 * second
	if n := v.countFailure(v.slots[1].endpoint, origin(0), w.now, w.now); n != 1 {
		t.Errorf("%d failures count, want 1", n)
	}
	v.RecordUnreachable(v.slots[0].endpoint, w.now, w.now, "refused")
	w.want(t, 0, StateEjected)
}

func TestEjectionEndsAfterClockWasSetBack(t *testing.T) {
	w := newWard(t, standard(), workers(2)...)
	v := view(t, w.Router, "as.test")
	ahead := w.now + 3600*second
	v.RecordUnreachable(v.slots[0].endpoint, ahead, ahead, "refused")
	v.slots[1].endpoint.Upstream.eject(w.now, flagEjectedByOperator, time.Hour, "by an operator")
	w.want(t, 0, StateUp)
	w.want(t, 1, StateEjected)
}
