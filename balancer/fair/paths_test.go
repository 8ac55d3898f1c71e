package fair

import (
	"slices"
	"testing"

	"jetway/test/harness"
)

// eightWorkers is a member whose two tenants have a few pages a second. A third has none.
func eightWorkers(seed uint64, floods ...flood) *scene {
	return &scene{seed: seed, workers: []int{8}, speed: []float64{1}, mean: .05, load: .05, jitter: .001, slowBy: 1, surge: 1, database: 1, balancers: 1, end: eventBegin + 120,
		tenants: []simTenant{{.5, 1, 1}, {.5, 1, 1}, {0, 1, 1}}, floods: floods}
}

// TestPagesPassLongRequests: the pages of a tenant wait neither for its exports nor for its streams in doubt.
func TestPagesPassLongRequests(t *testing.T) {
	harness.SingleGoroutine(t)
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
	harness.SingleGoroutine(t)
	for seed := range uint64(4) {
		idle := flood{tenant: 2, clients: 1, connections: 200, work: 300, polls: true, streams: true, silent: true, ramp: float64(seed)}
		work := flood{tenant: 2, clients: 1, connections: 24, work: 8, ramp: 10 * float64(seed)}
		if r := play(eightWorkers(seed, idle, work), false, withSharing(true)); !(r.p99(40) < oldAge) || r.idleRefused > 0 {
			t.Errorf("seed %d: the others wait for %.1f s, and %d idle streams are refused", seed, r.p99(40), r.idleRefused)
		}
	}
}

// slowPercent returns how many requests of the quiet tenants took longer than a second.
func (r *result) slowPercent() int {
	var times []float64
	for _, q := range r.quiet {
		times = append(times, q[1])
	}
	return 100 - within(times, 1)
}

// TestWorkOnSeveralPaths: the paths of a tenant get no more workers together than one would. Tries of several can hurt, but not for good.
func TestWorkOnSeveralPaths(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for paths, most := range map[int]int{2: 2, 3: 4, 5: 12} { // as an average, because a try hurts in one scene of ten
		const seeds = 8
		slow := 0
		for seed := range uint64(seeds) {
			s := eightWorkers(seed)
			for path := range uint64(paths) {
				s.floods = append(s.floods, flood{tenant: 2, clients: 1, connections: 24 / paths, work: 20, streams: seed%2 == 0, path: 10 + path, ramp: float64(seed & 2)})
			}
			slow += play(s, false, withSharing(true)).slowPercent()
		}
		if slow > most*seeds {
			t.Errorf("%d paths: %d %% of the others' requests are slow", paths, slow/seeds)
		}
	}
}

// TestWorkAfterFewStreams: exports are not taken for idle because the same tenant had a few streams before.
func TestWorkAfterFewStreams(t *testing.T) {
	harness.SingleGoroutine(t)
	for seed := range uint64(4) {
		idle := flood{tenant: 2, clients: 1, connections: 3, work: 25, polls: true, streams: seed%2 == 0, silent: true}
		work := flood{tenant: 2, clients: 1, connections: 24, work: 20, ramp: 10}
		if slow := play(eightWorkers(seed, idle, work), false, withSharing(true)).slowPercent(); slow > 20 { // one try
			t.Errorf("seed %d: %d %% of the others' requests are slow", seed, slow)
		}
	}
}

// TestWorkAfterIdlePaths: the idle requests of a tenant make neither its exports seem idle, nor idle requests seem common.
func TestWorkAfterIdlePaths(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for _, each := range [][]int{{1}, {1, 1}, {2, 0, 2}, {1, 1, 1}, {2, 2, 2}, {3, 3, 3}} {
		for _, c := range []struct {
			work    float64
			streams bool
			slowMax int // in percent; requests that could be long polls are tried once
		}{{8, true, 1}, {8, false, 6}, {20, false, 30}} {
			s := eightWorkers(3, flood{tenant: 2, clients: 1, connections: 24, work: c.work, streams: c.streams, after: 30})
			for i, n := range each {
				s.floods = append(s.floods, flood{tenant: 2, clients: 1, connections: n, work: []float64{300, 20, 300}[i], polls: true, streams: i != 1, silent: true, path: uint64(10 + i)})
			}
			if r := play(s, false, withSharing(true)); r.slowPercent() > c.slowMax || r.quietRefused > 0 {
				t.Errorf("%v idle, exports %+v: %d %% of the others' requests are slow, and %d refused", each, c, r.slowPercent(), r.quietRefused)
			}
		}
	}
}

// TestWorkAfterIdleBesidePages: what a try has shown about the streams of a tenant with pages does not count for its later exports.
func TestWorkAfterIdleBesidePages(t *testing.T) {
	harness.SingleGoroutine(t)
	s := eightWorkers(0, flood{clients: 1, connections: 24, work: 8, streams: true, after: 30})
	s.load, s.tenants = .025, []simTenant{{.5, 1, 1}, {.25, 1, 1}, {.25, 1, 1}}
	for path := range uint64(3) {
		s.floods = append(s.floods, flood{clients: 1, connections: 2, work: 300, polls: true, streams: true, silent: true, path: 10 + path})
	}
	if slow := play(s, false, withSharing(true)).slowPercent(); slow > 1 {
		t.Errorf("%d %% of the others' requests are slow", slow)
	}
}

// TestPathsLeaveNothing: after any scene with long requests, no count is left, whichever flows they were moved between.
func TestPathsLeaveNothing(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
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
	harness.SingleGoroutine(t)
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
	harness.SingleGoroutine(t)
	s := eightWorkers(1)
	for i := range 10 {
		s.tenants = append(s.tenants, simTenant{0, 1, 1})
		s.floods = append(s.floods, flood{tenant: 3 + i, clients: 1, connections: 6, work: 20, polls: true, ramp: 5, path: uint64(100 + i)})
	}
	if r := play(s, false, withSharing(true)); r.idleRefused > 0 || r.largeTime/float64(r.large) > 22 {
		t.Errorf("polls of 20 s take %.1f s, and %d are refused", r.largeTime/float64(r.large), r.idleRefused)
	}
}

// TestPollsOfSomeSeconds: a crowd of long polls passes, also if each ends after little more than pollAge.
func TestPollsOfSomeSeconds(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for seed := range uint64(12) {
		f := flood{tenant: 2, clients: 1, connections: []int{20, 60, 500}[seed%3], work: float64(7 + seed/3), polls: true, ramp: float64(seed & 1 * 6)}
		if r := play(eightWorkers(seed, f), false, withSharing(true)); r.idleRefused > 0 {
			t.Errorf("%+v: %d are refused", f, r.idleRefused)
		}
	}
}

// TestTryOfEqualPages: pages that begin and end together are tried only in their last moments.
func TestTryOfEqualPages(t *testing.T) {
	harness.SingleGoroutine(t)
	for seed := range uint64(20) {
		s := eightWorkers(seed, flood{tenant: 2, clients: 1, connections: 24, work: 8, ramp: .24})
		s.load, s.end = .0125, eventBegin+30
		if slow := play(s, false, withSharing(true)).slowPercent(); slow > 1 {
			t.Errorf("seed %d: %d %% of the others' requests are slow", seed, slow)
		}
	}
}

// TestWorkAtTwoBalancers: work that begins at both at once leaves a worker free.
func TestWorkAtTwoBalancers(t *testing.T) {
	harness.SingleGoroutine(t)
	for seed := range uint64(8) {
		s := eightWorkers(seed, flood{tenant: 2, clients: 1, connections: 24, work: 8, ruled: true, ramp: float64(seed%4) / 4})
		s.balancers, s.end = 2, eventBegin+30
		if slow := play(s, false, withSharing(true)).slowPercent(); slow > 0 {
			t.Errorf("seed %d: %d %% of the others' requests are slow", seed, slow)
		}
	}
}

// TestPagesBesidePolls: the long polls of one tenant do not make the pages of another one count as work.
func TestPagesBesidePolls(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for seed := range uint64(6) {
		s := eightWorkers(seed, flood{tenant: 3, clients: 1, rate: 27.5, work: .2}, flood{tenant: 2, clients: 1, connections: 100, work: 25, polls: true, after: -18})
		s.tenants, s.load = append(s.tenants, simTenant{0, 1, 1}), .025
		if r := play(s, false, withSharing(true)); r.largeRefused > 0 || r.slowPercent() > 0 {
			t.Errorf("seed %d: %d requests are refused, and %d %% of the others' are slow", seed, r.largeRefused, r.slowPercent())
		}
	}
}

// TestLoanEnds: a tenant that was lent spare workers for its pages does not keep them for its exports.
func TestLoanEnds(t *testing.T) {
	harness.SingleGoroutine(t)
	const exportsAfter = 20
	for seed := range uint64(16) {
		pages := flood{tenant: 2, clients: 1, connections: 2, work: 1}
		exports := flood{tenant: 2, clients: 1, connections: 7, work: 20, after: exportsAfter, path: seed % 2 * 10, ramp: float64(seed&2) * 4}
		s := eightWorkers(seed, pages, exports)
		s.load, s.end = .0125, eventBegin+exportsAfter+40
		play(s, false, func(w *world) []sharing {
			list := withSharing(true)(w)
			m := &list[0].(*simBalancer).members[0]
			w.events.add(eventBegin+exportsAfter, func() { slices.MaxFunc(m.flows, func(a, b *flow) int { return a.held - b.held }).lent = 9 })
			w.events.add(eventBegin+exportsAfter+30, func() {
				if slices.ContainsFunc(m.flows, func(f *flow) bool { return f.lent > 0 }) {
					t.Errorf("seed %d: the loan lasts", seed)
				}
			})
			return list
		})
	}
}
