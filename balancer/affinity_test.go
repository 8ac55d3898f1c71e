package balancer

import (
	"errors"
	"slices"
	"testing"
	"time"

	"jetway/balancer/session"
)

// TestDrainDeadline: a draining member keeps its sessions until the deadline,
// whoever has drained it. Further reports do not change the deadline. If the
// member stops draining, it has its sessions again.
func TestDrainDeadline(t *testing.T) {
	for _, most := range []time.Duration{0, 5 * time.Minute} {
		now := 1000 * second
		cfg := example(t)
		for i := range cfg.Clusters {
			cfg.Clusters[i].Affinity = Affinity{Mode: AffinityLearn, Timeout: time.Hour, DrainTimeout: most}
		}
		r, err := NewRouter(cfg, Options{Now: func() int64 { return now }})
		if err != nil {
			t.Fatal(err)
		}
		members := workers(2)
		r.SetMembers(members)
		id := session.MemberID(members[0].Domain, members[0].ID)
		want := func(what string, kept bool) {
			t.Helper()
			if got := view(t, r, "as.test").SessionEndpoint(id, now) != nil; got != kept {
				t.Fatalf("deadline %s, %s: kept %v, expected %v", most, what, got, kept)
			}
		}
		if _, err := r.SetDrained("w000", true); err != nil {
			t.Fatal(err)
		}
		now += 4 * int64(time.Minute)
		want("within it", true)
		announced := workers(2)
		announced[0].Draining = true
		r.SetMembers(announced)
		r.SetDrained("w000", false)
		now += int64(time.Minute) - 1
		want("its own word besides", true)
		now++
		want("after it", most == 0)
		r.SetMembers(members)
		want("drains no more", true)
		r.SetMembers(announced)
		want("drains again", true)
		now += 10 * int64(time.Minute)
		want("after that", most == 0)
	}
}

// TestSessionsOfHostName: a machine keeps its sessions when its name gets a second address or loses it, although its ID changes.
func TestSessionsOfHostName(t *testing.T) {
	cfg := example(t)
	for i := range cfg.Clusters {
		cfg.Clusters[i].Affinity = Affinity{Mode: AffinityRoute}
	}
	r, err := NewRouter(cfg, Options{Now: func() int64 { return second }})
	if err != nil {
		t.Fatal(err)
	}
	domain := workers(1)[0].Domain
	resolve := func(hosts ...string) {
		members := slices.Repeat(workers(1), len(hosts))
		for i, host := range hosts {
			m := &members[i]
			if m.ID, m.DNSName, m.Host = "web", "web.test", host; len(hosts) > 1 {
				m.ID = AddressID(m.ID, host)
			}
		}
		r.SetMembers(members)
	}
	f := func(id, want string) {
		t.Helper()
		v, number := view(t, r, "as.test"), session.MemberID(domain, id)
		e, got := v.SessionEndpoint(number, second), ""
		if e != nil {
			got = e.Upstream.Member().Host
		}
		byRoute, _ := v.CookieRouteEndpoint([]byte(cookieRouteOf(number)), second)
		if got != want || byRoute != e {
			t.Errorf("sessions of %s are on %q, want %q; the same by route: %v", id, got, want, byRoute == e)
		}
	}
	resolve("10.0.0.2")
	resolve("10.0.0.1", "10.0.0.2")
	f("web", "10.0.0.2")
	resolve("10.0.0.1", "10.0.0.2", "10.0.0.3")
	f("web", "10.0.0.2")
	resolve("10.0.0.1", "10.0.0.3")
	f("web", "")
	resolve("10.0.0.3")
	f("web@10.0.0.3", "10.0.0.3")
	f("web@10.0.0.1", "")
}

// TestSessionsAfterOwnOutage: if a member became unreachable while no member responded,
// the network of this load balancer was down, so the sessions stay until the member is
// available again. A member that is unreachable alone loses its sessions.
func TestSessionsAfterOwnOutage(t *testing.T) {
	now := 1000 * second
	cfg := example(t)
	for i := range cfg.Clusters {
		cfg.Clusters[i].Affinity = Affinity{Mode: AffinityLearn, Timeout: time.Hour}
	}
	r, err := NewRouter(cfg, Options{Now: func() int64 { return now }})
	if err != nil {
		t.Fatal(err)
	}
	members := workers(3)
	r.SetMembers(members)
	v := view(t, r, "as.test")
	want := func(what string, kept ...bool) {
		t.Helper()
		for i, k := range kept {
			if got := v.SessionEndpoint(session.MemberID(members[i].Domain, members[i].ID), now) != nil; got != k {
				t.Errorf("%s: sessions of member %d kept: %v, want %v", what, i, got, k)
			}
		}
	}
	fail := func(i int) { v.RecordUnreachable(v.slots[i].endpoint, now, now, "a connection timed out") }
	respond := func(i int) {
		e := v.slots[i].endpoint
		v.RecordResponseHeaders(e, 200, 1, now)
		v.RecordSuccess(e, now, now+1)
	}
	wait := func(d time.Duration, responds ...int) { // these members respond all the time
		for end := now + int64(d); now < end; now += second / 4 {
			for _, i := range responds {
				respond(i)
			}
		}
	}
	wait(time.Second, 0, 1, 2)
	fail(0)
	want("one is unreachable for a moment", true, true, true)
	wait(unreachablePatience, 1, 2)
	want("one is unreachable", false, true, true)
	wait(30*time.Second, 0, 1, 2)

	wait(2 * time.Second) // the network is down
	fail(0)
	wait(time.Second)
	want("no member responds", true, true, true)
	wait(time.Second, 1) // only this one gets requests
	wait(unreachablePatience, 1)
	want("the network has returned", true, true, true)
	wait(networkReturnTime, 1)
	want("the member did not return", false, true, true)

	wait(time.Minute, 0, 1, 2)
	for i := range members {
		fail(i)
	}
	wait(10 * time.Second)
	want("all members are unreachable for long", true, true, true)
	wait(time.Second, 2)
	want("one of them is available again", true, true, true)
	wait(networkReturnTime, 2)
	want("the others did not return", false, false, true)

	for i := range cfg.Clusters {
		cfg.Clusters[i].Health.Interval = 10 * time.Second
	}
	r.Configure(cfg)
	v = view(t, r, "as.test")
	wait(time.Minute, 0, 1, 2)
	wait(8 * time.Second) // no requests
	fail(0)
	wait(unreachablePatience, 1)
	want("one is unreachable after a pause between two health checks", false, true, true)
}

// TestSlowMemberKeepsSessions: one long request can keep its only worker busy.
func TestSlowMemberKeepsSessions(t *testing.T) {
	slow := CheckResult{Err: errors.New("no response"), NoResponse: true, Slow: true, RequestSent: true,
		TestedFailingEndpoint: true}
	f := func(after func(w *ward, v *ListenerView, c *Check), keeps bool) {
		t.Helper()
		w := newWard(t, HealthConfig{Type: CheckTCP, Interval: 2 * time.Second, Timeout: time.Second,
			Fall: 3, Rise: 2, Failures: 5}, workers(2)...)
		cfg := w.cfg
		cfg.Clusters, cfg.ResponseHeader = slices.Clone(cfg.Clusters), time.Minute
		cfg.Clusters[0].Affinity.Mode = AffinityRoute
		w.Configure(cfg)
		checks, v := w.Table().Checks(), view(t, w.Router, "as.test")
		e := v.slots[0].endpoint
		checks[0].RecordResult(w.now, CheckResult{})
		w.now += second
		for range 5 { // of a scanner
			v.RecordBrokenAttempt(e, RequestOrigin{1, 1, 1}, w.now, w.now, "closed")
		}
		for range 50 {
			w.now += second
			checks[0].RecordResult(w.now, slow)
			checks[1].RecordResult(w.now, CheckResult{Took: 1})
		}
		w.want(t, 0, StateDown)
		after(w, v, checks[0])
		checks[1].RecordResult(w.now, CheckResult{Took: 1})
		if (&Candidates{View: v}).Pick(w.now, nil) == e {
			t.Error("it gets a new session")
		}
		if kept := v.SessionEndpoint(e.Upstream.SessionMemberID(), w.now) == e; kept != keeps {
			t.Errorf("it keeps its sessions: %t", kept)
		}
	}
	f(func(*ward, *ListenerView, *Check) {}, true)
	f(func(w *ward, _ *ListenerView, _ *Check) { w.now += 11 * second }, false)
	f(func(w *ward, _ *ListenerView, c *Check) { c.RecordResult(w.now, CheckResult{RequestSent: true}) }, true)
	f(func(w *ward, _ *ListenerView, c *Check) {
		c.RecordResult(w.now, CheckResult{Err: slow.Err, Refused: true})
	}, false)
	f(func(w *ward, v *ListenerView, _ *Check) {
		v.RecordUnreachable(v.slots[0].endpoint, w.now, w.now, "timeout")
	}, false)
}
