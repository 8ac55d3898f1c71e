package balancer

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"
)

// TestFailuresOfOne: without health checks, failures that concern one client,
// one tenant or one path do not eject a member, unless no request succeeds for
// a while.
func TestFailuresOfOne(t *testing.T) {
	f := func(what string, from func(i int) RequestOrigin, want string) {
		t.Helper()
		w := newWard(t, standard(), workers(3)...)
		v := view(t, w.Router, "as.test")
		e := v.slots[0].endpoint
		for i := range 20 {
			v.RecordBrokenAttempt(e, from(i), w.now, w.now, "closed")
		}
		if got := w.state(0); got != want {
			t.Fatalf("%s: the member is %s, want %s", what, got, want)
		}
		w.now += int64(noSuccessMax)
		v.RecordBrokenAttempt(e, from(0), w.now, w.now, "closed")
		w.want(t, 0, StateEjected)
	}
	n := func(i int) uint64 { return uint64(i) + 1 }
	f("one client", func(i int) RequestOrigin { return RequestOrigin{1, n(i), n(i)} }, StateUp)
	f("one tenant", func(i int) RequestOrigin { return RequestOrigin{n(i), 1, n(i)} }, StateUp)
	f("one path", func(i int) RequestOrigin { return RequestOrigin{n(i), n(i), 1} }, StateUp)
	f("all", origin, StateEjected)

	w := newWard(t, standard(), workers(3)...)
	v := view(t, w.Router, "as.test")
	for id := range int64(2) { // two tenants use the cluster
		v.state.sharing.tenants.Use(id, w.now)
	}
	for i := range 20 {
		v.RecordBrokenAttempt(v.slots[0].endpoint, RequestOrigin{n(i), 1, n(i)}, w.now, w.now, "closed")
		w.now += int64(time.Second)
	}
	w.want(t, 0, StateUp)
	v.RecordBrokenAttempt(v.slots[0].endpoint, RequestOrigin{1, 2, 1}, w.now, w.now, "closed")
	w.want(t, 0, StateEjected)
}

// TestClientGoesElsewhere: a client whose requests fail at a member goes to
// others, and only this client.
func TestClientGoesElsewhere(t *testing.T) {
	w := newWard(t, standard(), workers(3)...)
	v := view(t, w.Router, "as.test")
	e := v.slots[0].endpoint
	scanner, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	if e.HasAvoidingClients() {
		t.Fatal("avoided without any failure")
	}
	replace := func(client netip.Addr) *Endpoint {
		return (&Candidates{View: v, now: w.now}).ReplaceIfAvoided(e, client)
	}
	fail := func(e *Endpoint) {
		for range 5 {
			v.RecordBrokenAttempt(e, (&RoutingDecision{}).Origin(&Request{Client: scanner, Path: []byte("/a.php")}), w.now, w.now, "closed")
		}
	}
	fail(e)
	if !e.HasAvoidingClients() || replace(other) != e {
		t.Fatal("another client goes elsewhere, too")
	}
	for range 50 {
		if replace(scanner) == e {
			t.Fatal("the client still goes to the member at which its requests fail")
		}
	}
	fail(v.slots[1].endpoint)
	fail(v.slots[2].endpoint)
	if replace(scanner) != e {
		t.Fatal("a client that fails everywhere must go somewhere")
	}
	w.now += int64(avoidMemberFor)
	if replace(scanner) != e || e.HasAvoidingClients() {
		t.Fatal("it is avoided for ever")
	}
}

// TestCheckDecides: with health checks, a check decides after failures in a row.
func TestCheckDecides(t *testing.T) {
	h := standard()
	h.Type = CheckTCP
	w := newWard(t, h, workers(3)...)
	asked := 0
	for _, u := range w.Table().Upstreams() {
		u.checkNow = func() { asked++ }
	}
	for _, c := range w.Table().Checks() {
		c.RecordResult(w.now, CheckResult{})
	}
	v := view(t, w.Router, "as.test")
	e, c := v.slots[0].endpoint, w.Table().Checks()[0]
	fail := func(n, want int) {
		t.Helper()
		w.now += 2 * second
		asked = 0
		for i := range n {
			v.RecordBrokenAttempt(e, RequestOrigin{1, 1, uint64(i) + 1}, w.now, w.now, "closed")
		}
		w.want(t, 0, StateUp)
		if asked != want || c.Urgent() != (want > 0) || (c.Target().FailingEndpoint == e) != (want > 0) {
			t.Fatalf("%d failures: %d urgent checks, want %d", n, asked, want)
		}
	}
	fail(4, 0)
	fail(9, 1)

	told := len(w.told)
	c.RecordResult(w.now, CheckResult{}) // began before the failures
	if !c.Urgent() {
		t.Fatal("a connection alone decided")
	}
	c.RecordResult(w.now, CheckResult{RequestSent: true, TestedFailingEndpoint: true})
	w.want(t, 0, StateUp)
	if list := w.told[told:]; len(list) != 1 || list[0].State != StateUp || !strings.Contains(list[0].Reason, "closed; still using it, because it passes") {
		t.Fatalf("reported %+v", list)
	}
	for i := range 100 {
		v.RecordBrokenAttempt(e, RequestOrigin{1, 1, uint64(i) + 1}, w.now, w.now, "closed")
	}
	if c.Urgent() {
		t.Fatal("the next check comes within a second")
	}
	w.want(t, 0, StateUp)
	v.RecordSuccess(e, w.now, w.now)

	// A success makes the check unnecessary.
	fail(5, 1)
	v.RecordSuccess(e, w.now, w.now)
	if c.Target().FailingEndpoint != nil || c.Urgent() {
		t.Fatal("the check is still urgent after a success")
	}

	// The member responds to the check, but with a server error too.
	fail(5, 1)
	closed := CheckResult{RequestSent: true, TestedFailingEndpoint: true, Status: 503}
	c.target.Health.ServerErrors = true
	c.RecordResult(w.now, closed)
	w.want(t, 0, StateEjected)
	if got := e.Upstream.Status(w.now).Reason; !strings.HasSuffix(got, "closed; check: it responded with status 503") {
		t.Fatalf("reason %q", got)
	}
	for range 5 {
		w.now += second
		c.RecordResult(w.now, closed)
		c.RecordResult(w.now, CheckResult{RequestSent: true, TestedFailingEndpoint: true, DropsRequests: true})
	}
	w.want(t, 0, StateEjected)
	c.RecordResult(w.now, CheckResult{RequestSent: true, TestedFailingEndpoint: true})
	w.want(t, 0, StateUp)
	if s := e.Upstream.Status(w.now); s.SlowStartFactor > 0.11 {
		t.Fatalf("it had really failed, and is back with a share of %v", s.SlowStartFactor)
	}

	fail(5, 1)
	c.RecordResult(w.now, CheckResult{Err: errors.New("no response"), NoResponse: true, RequestSent: true, TestedFailingEndpoint: true})
	w.want(t, 0, StateEjected)

	// Many failures of several clients say more than a check that passes.
	e = v.slots[1].endpoint
	for i := range 19 {
		v.RecordBrokenAttempt(e, origin(i), w.now, w.now, "closed")
		w.Table().Checks()[1].RecordResult(w.now, CheckResult{RequestSent: true, TestedFailingEndpoint: true})
	}
	w.want(t, 1, StateUp)
	v.RecordBrokenAttempt(e, origin(19), w.now, w.now, "closed")
	w.want(t, 1, StateEjected)
}

// TestReasonOfDownMember: a member is ejected and down. A request succeeds, which ends only
// the ejection. So the reason is still that of the health checks, also after an operator has
// drained the member for a while.
func TestReasonOfDownMember(t *testing.T) {
	h := standard()
	h.Type = CheckTCP
	w := newWard(t, h, workers(2)...)
	v, c := view(t, w.Router, "as.test"), w.Table().Checks()[0]
	c.RecordResult(w.now, CheckResult{})
	for range 3 {
		c.RecordResult(w.now, CheckResult{Err: errors.New("refused"), Refused: true})
	}
	w.now += second
	v.RecordSuccess(v.slots[0].endpoint, w.now, w.now)
	if s := w.Table().Upstreams()[0].Status(w.now); s.State != StateDown || !s.EjectedUntil.IsZero() || s.Reason != "check: refused" {
		t.Fatalf("%s, ejected until %v, reason %q", s.State, s.EjectedUntil, s.Reason)
	}
	f := func(drain bool, state, reason string) {
		t.Helper()
		if _, err := w.SetDrained("w000", drain); err != nil {
			t.Fatal(err)
		}
		if s := w.Table().Upstreams()[0].Status(w.now); s.State != state || s.Reason != reason {
			t.Errorf("%s, reason %q, want %s, %q", s.State, s.Reason, state, reason)
		}
		if last := w.told[len(w.told)-1]; last.State != state || last.Reason != reason {
			t.Errorf("the log says %s, reason %q, want %s, %q", last.State, last.Reason, state, reason)
		}
	}
	f(true, StateDraining, "by an operator")
	f(false, StateDown, "check: refused")
}

// TestReturnIsOneChange: a member that is ejected and down returns in one step,
// so the log does not say that it is ejected because its checks pass.
func TestReturnIsOneChange(t *testing.T) {
	h := standard()
	h.Type = CheckTCP
	w := newWard(t, h, workers(2)...)
	v, c := view(t, w.Router, "as.test"), w.Table().Checks()[0]
	c.RecordResult(w.now, CheckResult{})
	w.now += second
	v.RecordRefused(v.slots[0].endpoint, w.now, w.now)
	for range 3 {
		c.RecordResult(w.now, CheckResult{Err: errors.New("refused"), Refused: true})
	}
	w.want(t, 0, StateDown)
	told := len(w.told)
	c.RecordResult(w.now, CheckResult{RequestSent: true})
	c.RecordResult(w.now, CheckResult{RequestSent: true})
	if list := w.told[told:]; len(list) != 1 || list[0].Before != StateDown || list[0].State != StateUp {
		t.Fatalf("reported %+v", list)
	}
}

// TestFalseAlarm: a member needs no slow start if the checks pass at once after
// its ejection.
func TestFalseAlarm(t *testing.T) {
	h := standard()
	h.Type = CheckTCP
	f := func(slow bool, fail func(v *ListenerView, e *Endpoint, c *Check, now int64)) {
		t.Helper()
		w := newWard(t, h, workers(2)...)
		for _, c := range w.Table().Checks() {
			c.RecordResult(w.now, CheckResult{})
		}
		v := view(t, w.Router, "as.test")
		e, c := v.slots[0].endpoint, w.Table().Checks()[0]
		w.now += second
		fail(v, e, c, w.now)
		w.want(t, 0, StateEjected)
		w.now += second
		c.RecordResult(w.now, CheckResult{RequestSent: true})
		c.RecordResult(w.now, CheckResult{RequestSent: true})
		w.want(t, 0, StateUp)
		if share := e.Upstream.Status(w.now).SlowStartFactor; share < 1 != slow {
			t.Fatalf("it is back with a share of %v", share)
		}
	}
	f(false, func(v *ListenerView, e *Endpoint, c *Check, now int64) {
		v.RecordUnreachable(e, now, now, "a connection timed out")
	})
	f(true, func(v *ListenerView, e *Endpoint, c *Check, now int64) { v.RecordRefused(e, now, now) })
	f(true, func(v *ListenerView, e *Endpoint, c *Check, now int64) {
		v.RecordUnreachable(e, now, now, "a connection timed out")
		c.RecordResult(now, CheckResult{Err: errors.New("timed out"), NoResponse: true})
	})
}

// TestAllNew: slow start needs a member that can take more load meanwhile.
func TestAllNew(t *testing.T) {
	w := newWard(t, standard(), workers(1)...)
	w.now += 20 * second
	w.SetMembers(workers(2))
	if share := w.Table().Upstreams()[1].Status(w.now).SlowStartFactor; share != 1 {
		t.Fatalf("a member that joins one of 20 s begins with a share of %v", share)
	}
	w.now += 10 * second
	w.SetMembers(workers(3))
	if share := w.Table().Upstreams()[2].Status(w.now).SlowStartFactor; share > 0.11 {
		t.Fatalf("a member that joins older ones begins with a share of %v", share)
	}

	// The members return at different times, as after a restart of the whole
	// cluster.
	w = newWard(t, standard(), workers(2)...)
	v := view(t, w.Router, "as.test")
	count := func() (n int) {
		for range 1000 {
			if v.Pick(w.now, 0, nil) == v.slots[1].endpoint {
				n++
			}
		}
		return n
	}
	w.now += 60 * second
	v.RecordRefused(v.slots[0].endpoint, w.now, w.now)
	w.now += 15 * second
	v.RecordRefused(v.slots[1].endpoint, w.now, w.now)
	w.now += 30 * second // the first one is back for 15 s
	if n := count(); n < 400 || n > 600 {
		t.Fatalf("the newer of two new members gets %d of 1000 requests", n)
	}
	w.now += 16 * second
	if n := count(); n < 400 || n > 600 {
		t.Fatalf("a few seconds before both are warm, it gets %d of 1000 requests", n)
	}
}
