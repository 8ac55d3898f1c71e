package fair

import (
	"testing"

	"jetway/test/harness"
)

// TestImpatientClients: requests whose clients have left still keep their workers.
func TestImpatientClients(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for f, most := range map[flood]int{ // percent of the others' requests that may be slow
		{connections: 6, work: 20, givesUp: 10, ruled: true}:                              0,
		{connections: 24, work: 20, givesUp: 3, ruled: true}:                              0,
		{connections: 6, work: 100, givesUp: 60, ruled: true}:                             0,
		{connections: 24, work: 20, givesUp: 5, ruled: true, streams: true, silent: true}: 0,
		{connections: 24, work: 1, givesUp: .5}:                                           1,
		{connections: 24, work: 3, givesUp: 2}:                                            1,
		{connections: 24, work: 8, givesUp: 10}:                                           6,
		{connections: 24, work: 20, givesUp: 10}:                                          30, // these could be long polls, and are tried
	} {
		const seeds = 3
		f.tenant, f.clients = 2, 1
		slow := 0
		for seed := range uint64(seeds) {
			var b *simBalancer
			slow += play(eightWorkers(seed, f), false, func(w *world) []sharing {
				b = withSharing(true)(w)[0].(*simBalancer)
				return []sharing{b}
			}).slowPercent()
			m := &b.members[0]
			if m.Status(b.w.nanos() + 3600*second); m.held+m.work+m.heavy+len(m.abandoned) != 0 {
				t.Errorf("%+v: %d places stay in use", f, m.held)
			}
		}
		if slow > most*seeds {
			t.Errorf("%+v: %d %% of the others' requests are slow", f, slow/seeds)
		}
	}
}

// TestShortWorkIsNotKeptLong: once work has ended, its time is the estimate.
func TestShortWorkIsNotKeptLong(t *testing.T) {
	var m Member
	var ends, left Request
	now, c := int64(1000*second), Claim{Tenant: 1, Work: true}
	m.Give(8, now)
	m.Start(&ends, c, true, now)
	m.Start(&left, c, true, now+second)
	ends.End(true, now+2*second)
	left.Abandon(now + 2*second)
	for after, want := range []int{1, 0} {
		if m.Status(now + (5+2*int64(after))*second/2); m.held != want {
			t.Errorf("%d places are in use, want %d", m.held, want)
		}
	}
}

// TestCancelsCostLittle: a few early cancels keep their workers only for moments, and a stream that flows keeps none.
func TestCancelsCostLittle(t *testing.T) {
	for _, c := range []struct{ tenants, pieces, age, freeAfter int64 }{{1, 0, 300, 2500}, {6, 0, 300, 400}, {6, 0, 5000, 5100}, {1, 50, 5000, 0}} {
		var m Member
		var requests [6]Request
		now := int64(1000 * second)
		m.Give(20, now)
		for i := range requests {
			m.Start(&requests[i], Claim{Tenant: int64(i) % c.tenants, Work: true}, true, now)
			requests[i].pieces.Store(int32(c.pieces))
		}
		now += c.age * second / 1000
		for i := range requests {
			requests[i].Abandon(now)
		}
		if m.Status(now + c.freeAfter*second/1000); m.held != 0 {
			t.Errorf("%+v: %d places are in use", c, m.held)
		}
	}
}

// TestPeersEchoNoSharing: a tenant that is left alone at two load balancers shares with nobody.
func TestPeersEchoNoSharing(t *testing.T) {
	var a, b Cluster
	for step := range int64(200) {
		now := 1000*second + step*second/2
		a.Use(1, now)
		if b.Use(1, now); step < 10 {
			b.Use(2, now+second/4)
		}
		now += second / 3
		a.Add(b.Report(now), now)
		b.Add(a.Report(now), now)
		if want := step < 60; (want || step > 80) && (a.IsShared(now) != want || b.IsShared(now) != want) {
			t.Fatalf("after %d s, shared: %v and %v", step/2, a.IsShared(now), b.IsShared(now))
		}
	}
}

// TestOtherTenantAtAPeer: the first request of a second tenant finds the cluster shared.
func TestOtherTenantAtAPeer(t *testing.T) {
	var a, b Cluster
	now := int64(1000 * second)
	b.Use(1, now)
	a.Add(b.Report(now), now)
	if a.Use(2, now+second); !a.IsShared(now + second) {
		t.Error("it is not shared")
	}
	if a.Use(2, now+40*second); a.IsShared(now + 40*second) {
		t.Error("it stays shared")
	}
}

// TestWorkBesideOneTenant: a tenant uses the cluster for as long as its requests wait.
func TestWorkBesideOneTenant(t *testing.T) {
	harness.SingleGoroutine(t)
	s := eightWorkers(1, flood{tenant: 1, clients: 1, connections: 9, work: 50, ruled: true})
	s.tenants = []simTenant{{1, 1, 1}, {0, 1, 1}}
	if slow := play(s, false, withSharing(true)).slowPercent(); slow > 0 {
		t.Errorf("%d %% of the other's requests are slow", slow)
	}
}
