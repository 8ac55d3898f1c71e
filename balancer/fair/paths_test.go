package fair

import "testing"

// eightWorkers is a member whose two tenants have a few pages a second. A third has none.
func eightWorkers(seed uint64, floods ...flood) *scene {
	return &scene{seed: seed, workers: []int{8}, speed: []float64{1}, mean: .05, load: .05, slowBy: 1, surge: 1, database: 1, balancers: 1, end: eventBegin + 120,
		tenants: []simTenant{{.5, 1, 1}, {.5, 1, 1}, {0, 1, 1}}, floods: floods}
}

// TestPagesPassLongRequests: the pages of a tenant wait neither for its exports nor for its streams in doubt.
func TestPagesPassLongRequests(t *testing.T) {
	for seed := range uint64(8) {
		f := flood{clients: 1, connections: 24, work: 20, streams: seed%2 == 0, polls: seed%4 < 2}
		s := eightWorkers(seed, f)
		s.end = eventBegin + 12
		if r := play(s, false, withSharing(true)); r.large < 50 || r.largeStall > 2*oldAge {
			t.Errorf("%+v: a page waits for %.1f s", f, r.largeStall)
		}
	}
}

// TestWorkBesideOwnStreams: the idle streams of a tenant do not let its exports pass.
func TestWorkBesideOwnStreams(t *testing.T) {
	for seed := range uint64(4) {
		idle := flood{tenant: 2, clients: 1, connections: 200, work: 300, polls: true, streams: true, silent: true, ramp: float64(seed)}
		work := flood{tenant: 2, clients: 1, connections: 24, work: 8, ramp: 10 * float64(seed)}
		if r := play(eightWorkers(seed, idle, work), false, withSharing(true)); !(r.p99(40) < oldAge) || r.idleRefused > 0 {
			t.Errorf("seed %d: the others wait for %.1f s, and %d idle streams are refused", seed, r.p99(40), r.idleRefused)
		}
	}
}

// TestPathsLeaveNothing: after any scene with long requests, no count is left, whichever flows they were moved between.
func TestPathsLeaveNothing(t *testing.T) {
	for seed, kind := range longKinds() {
		var b *simBalancer
		s := newScene(kind, uint64(seed), 50)
		s.end = eventBegin + 20
		play(s, false, func(w *world) []sharing {
			list := withSharing(true)(w)
			b = list[0].(*simBalancer)
			return list
		})
		for i := range b.members {
			m, now := &b.members[i], b.w.nanos()+3600*second
			m.EndQueue(now)
			if m.Status(now); m.held != 0 || m.work != 0 || m.heavy != 0 || len(m.flows)+len(m.byTenant)+len(m.apart)+len(m.judged) != 0 {
				t.Errorf("%s: %d places are in use, and %d flows are left, of %d tenants apart", kind, m.held, len(m.flows), len(m.apart))
			}
		}
	}
}

// TestSizeCorrected: work seems idle at a member that has more workers than was said, but only until its size is corrected.
func TestSizeCorrected(t *testing.T) {
	s := eightWorkers(1, flood{tenant: 2, clients: 1, connections: 6, work: 100})
	play(s, false, func(w *world) []sharing {
		list := withSharing(true)(w)
		m := &list[0].(*simBalancer).members[0]
		m.Give(4, w.nanos())
		w.events.add(eventBegin+40, func() {
			_, before := m.heldIdle()
			m.Give(8, w.nanos())
			if _, after := m.heldIdle(); !before || after {
				t.Errorf("the work seems idle with a size of 4: %v, and of 8: %v", before, after)
			}
		})
		return list
	})
}

// TestPollsWithOwnPaths: if many tenants have a few long polls, none waits for long, although each tenant has another path.
func TestPollsWithOwnPaths(t *testing.T) {
	s := eightWorkers(1)
	for i := range 10 {
		s.tenants = append(s.tenants, simTenant{0, 1, 1})
		s.floods = append(s.floods, flood{tenant: 3 + i, clients: 1, connections: 6, work: 20, polls: true, ramp: 5, path: uint64(100 + i)})
	}
	if r := play(s, false, withSharing(true)); r.idleRefused > 0 || r.largeTime/float64(r.large) > 22 {
		t.Errorf("polls of 20 s take %.1f s, and %d are refused", r.largeTime/float64(r.large), r.idleRefused)
	}
}
