package balancer

import (
	"testing"
	"time"

	"jetway/balancer/session"
)

// TestBackupMember: with each policy, a backup member takes over if the four
// others fail, and stops when they return.
func TestBackupMember(t *testing.T) {
	for _, policy := range Policies() {
		list := workers(5)
		list[4].Backup = true
		w := newWorld(t, policy.Name, list, 1)
		w.cluster.Config.Health.SlowStart = 10 * time.Second
		for _, e := range w.view.Endpoints() {
			e.Upstream.recordLatency(w.nanos(), 1e6) // equally fast
		}
		share := func(after, low, high float64, what string) {
			t.Helper()
			w.now += after
			got := w.shares(1500, 8, func(k int) uint64 { return mix(uint64(k) + 1) })[4]
			if got < low || got > high {
				t.Errorf("%s, %s: the backup member gets %.3f of the requests, want %v to %v", policy.Name, what, got, low, high)
			}
		}
		fail := func(i int) { w.view.RecordUnreachable(w.view.slots[i].endpoint, w.nanos(), w.nanos(), "refused") }
		share(0, 0, 0, "all are well")
		fail(0)
		fail(1)
		share(1, 0, 0, "half of them are out")
		fail(2)
		share(1, 0.01, 0.15, "more are out, just now")
		share(10, 0.4, 0.6, "more are out")
		fail(3)
		share(1, 0.999, 1.001, "all are out")
		share(31, 0.5, 0.95, "they return")
		share(5, 0.05, 0.5, "they are back for 5 seconds")
		share(6, 0, 0, "they are back")
		for _, id := range []string{"w000", "w001", "w002", "w003"} {
			w.SetDrained(id, true)
		}
		share(1, 0.999, 1.001, "all others are draining")
	}
}

// TestBackupOfElasticCluster: a backup member gets the requests above the
// target of the others.
func TestBackupOfElasticCluster(t *testing.T) {
	list := workers(3)
	list[2].Backup = true
	w := newWorld(t, "least_requests", list, 1)
	w.cluster.Config.Queue.MemberInFlight = 10
	f := func(inFlight int, low, high float64) {
		t.Helper()
		w.now += 60
		started := make([]int, inFlight)
		for k := range started {
			started[k] = w.pick(0)
		}
		w.now += 60
		backups := 0
		for range 1000 {
			i := w.pick(0)
			w.end(i, 200)
			backups += i / 2
		}
		for _, i := range started {
			w.end(i, 200)
		}
		if got := float64(backups) / 1000; got < low || got > high {
			t.Errorf("%d in flight: the backup member gets %.3f of the requests, want %v to %v", inFlight, got, low, high)
		}
	}
	f(18, 0, 0)
	f(40, 0.5, 1) // it has none in flight yet
	f(5, 0, 0)
}

// TestOnlyBackupMembers: without other members, they serve like any others. A failing
// member is not used again while a backup member is available, however many are out.
func TestOnlyBackupMembers(t *testing.T) {
	list := workers(2)
	list[0].Backup, list[1].Backup = true, true
	w := newWorld(t, "least_requests", list, 1)
	if s := w.shares(1000, 4, func(int) uint64 { return 0 }); s[0] < 0.4 || s[1] < 0.4 {
		t.Errorf("two backup members get %v", s)
	}
	list[0].Backup = false
	w.now += 60
	w.SetMembers(list) // a reload
	w.view = view(t, w.Router, "as.test")
	if s := w.shares(1000, 4, func(int) uint64 { return 0 }); s[1] != 0 {
		t.Errorf("one is no backup member any more, and they get %v", s)
	}
	w = newWorld(t, "least_requests", list, 1)
	w.view.slots[0].endpoint.Upstream.eject(w.nanos(), flagEjectedFailing, 0, "test")
	if s := w.shares(100, 1, func(int) uint64 { return 0 }); s[1] < 0.999 {
		t.Errorf("a failing member and its backup get %v", s)
	}
}

// TestBackupSessions: a backup member keeps its sessions when it is not needed any more,
// like a draining one. Clients that stay by their address return to the others.
func TestBackupSessions(t *testing.T) {
	now := 1000 * second
	cfg := example(t)
	for i := range cfg.Clusters {
		cfg.Clusters[i].Affinity = Affinity{Mode: AffinityLearn, Timeout: time.Hour, DrainTimeout: 5 * time.Minute}
	}
	r, err := NewRouter(cfg, Options{Now: func() int64 { return now }})
	if err != nil {
		t.Fatal(err)
	}
	list := workers(2)
	list[1].Backup = true
	r.SetMembers(list)
	v := view(t, r, "as.test")
	want := func(what string, kept, byAddress bool) {
		t.Helper()
		if got := v.SessionEndpoint(session.MemberID("shared", "w001"), now) != nil; got != kept {
			t.Errorf("%s: the backup member has its sessions: %v, want %v", what, got, kept)
		}
		if got := v.HashEndpoint(7, now, nil) == v.slots[1].endpoint; got != byAddress {
			t.Errorf("%s: the backup member has clients by their address: %v, want %v", what, got, byAddress)
		}
	}
	r.SetDrained("w000", true)
	want("needed", true, true)
	now += int64(time.Hour)
	want("still needed", true, true)
	r.SetDrained("w000", false)
	now += int64(time.Minute)
	want("not needed", true, false)
	now += int64(5 * time.Minute)
	want("not needed for long", false, false)
}

// TestBackupAtStart: after a start of Jetway, a backup member gets no requests only because
// its first health check is faster. One that already serves continues until another member
// has passed its first check.
func TestBackupAtStart(t *testing.T) {
	list := workers(2)
	list[1].Backup = true
	h := standard()
	h.Type = CheckHTTP
	w := newWard(t, h, list...)
	passed := func(id string) {
		for _, c := range w.Table().Checks() {
			if c.Target().Member.ID == id {
				c.RecordResult(w.now, CheckResult{})
			}
		}
	}
	want := func(what, id string) {
		t.Helper()
		w.now += second / 5
		if got := view(t, w.Router, "as.test").Pick(w.now, 0, nil).Upstream.Member().ID; got != id {
			t.Errorf("%s: %s gets the request, want %s", what, got, id)
		}
	}
	passed("w001")
	want("only the backup member is checked", "w000")
	passed("w000")
	want("both are checked", "w000")
	w.SetMembers(list[1:])
	want("the backup member is alone", "w001")
	w.SetMembers(list)
	want("the other one is new", "w001")
}

// TestBackupWithHTTPS: a backup member with an HTTPS port does not take the requests of
// HTTPS clients from members that only have a plain port.
func TestBackupWithHTTPS(t *testing.T) {
	cfg := example(t)
	for i := range cfg.Clusters {
		cfg.Clusters[i].MemberScheme = SchemeAuto
	}
	list := workers(2)
	list[1].Backup, list[1].HTTPS = true, 9443
	var d RoutingDecision
	req := Request{Host: []byte("as.test"), Path: []byte("/"), Listener: "https", PublicPort: 443, TLS: true}
	if reason := newRouter(t, cfg, list...).Table().Route(&req, &d); reason != OK {
		t.Fatal(reason)
	}
	if got := d.Pick(1, nil).Upstream.Member().ID; got != "w000" {
		t.Errorf("%s gets the request", got)
	}
}

func TestBackupShareWithTimesOutOfOrder(t *testing.T) {
	var b backupUse
	for _, now := range []int64{2, 1, 1, 3} {
		if share := b.update(now, 0, 0); share != 0 {
			t.Errorf("at %d: the share is %v", now, share)
		}
	}
}

func TestBackupFadesAfterQuietTime(t *testing.T) {
	list := workers(2)
	list[1].Backup = true
	w := newWorld(t, "least_requests", list, 1)
	w.cluster.Config.Health.SlowStart = 10 * time.Second
	e := w.view.slots[0].endpoint
	w.view.RecordUnreachable(e, w.nanos(), w.nanos(), "refused")
	w.now++
	w.view.backupShare(w.nanos())
	w.now += 20
	e.Upstream.confirmFailure()
	e.Upstream.unejectUnlessByOperator(w.nanos(), 10*time.Second, "it is back")
	for _, want := range []float64{0.5, 0} {
		w.now += 5
		if got := w.view.backupShare(w.nanos()); got != want {
			t.Errorf("the backup member has %v of its weight, want %v", got, want)
		}
	}
}
