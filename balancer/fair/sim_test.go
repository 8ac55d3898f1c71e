package fair

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"jetway/test/harness"
)

// direct is a load balancer that does not share.
type direct struct{ w *world }

func (d direct) arrive(j *job) {
	d.w.choose(j, func(i int) float64 { return float64(d.w.servers[i].inFlight[j.balancer]) })
	d.w.send(j, d)
}
func (direct) linger(*job) {}
func (direct) end(*job)    {}
func (direct) giveUp(*job) {}
func (direct) tick()       {}

func noSharing(w *world) []sharing { return slices.Repeat([]sharing{direct{w}}, w.scene.balancers) }

// simBalancer uses this package as package balancer does.
type simBalancer struct {
	w        *world
	cluster  Cluster
	members  []Member
	peer     *simBalancer
	waiting  int
	syncedAt float64
}

// withSharing returns load balancers that share. If given is set, they know the size of the members.
func withSharing(given bool) func(*world) []sharing {
	return func(w *world) (list []sharing) {
		for range w.scene.balancers {
			b := &simBalancer{w: w, members: make([]Member, len(w.workers))}
			b.cluster.Begin(w.nanos())
			for i, n := range w.workers {
				if given {
					b.members[i].Give(n, w.nanos())
				}
			}
			if list = append(list, b); len(list) == 2 {
				b.peer = list[0].(*simBalancer)
				b.peer.peer = b
			}
		}
		return list
	}
}

func (b *simBalancer) arrive(j *job) {
	if j.isOver {
		return
	}
	w, now := b.w, b.w.nanos()
	t, ruled := b.cluster.Use(int64(j.tenant), now), j.flood != nil && j.flood.ruled
	w.choose(j, func(i int) float64 {
		inFlight := float64(w.servers[i].inFlight[j.balancer])
		if b.waiting == 0 {
			return inFlight
		}
		cost, _ := b.members[i].Cost(Claim{Tenant: int64(j.tenant), Path: j.path, Waits: t.Waits(), Work: ruled}, now)
		return cost
	})
	m, claim := &b.members[j.member], Claim{Tenant: int64(j.tenant), Path: j.path, Client: uint64(j.client), Weight: w.tenants[j.tenant].weight, Waits: t.Waits(), Work: ruled, In: t}
	if ruled && j.poll || m.Start(&j.request, claim, b.cluster.IsShared(now), now) {
		w.send(j, b)
		return
	}
	crowded := b.waiting >= 500
	count := func(n int) {
		b.waiting += n
		t.Waiting.Add(int32(n))
	}
	count(1)
	waiter := &Waiter{Claim: claim, Movable: !j.session && j.moves < MovesMax, Done: func(r Result) {
		switch count(-1); r {
		case Started:
			w.send(j, b)
		case Moved:
			j.member, j.moves = -1, j.moves+1
			w.events.add(w.now, func() { b.arrive(j) })
		default:
			w.refuse(j)
		}
	}}
	j.cancel = func() {
		if m.Cancel(waiter) {
			count(-1)
		}
	}
	if !m.Wait(&j.request, waiter, crowded, now) {
		count(-1)
		w.refuse(j)
	}
}

func (b *simBalancer) giveUp(j *job) {
	if j.cancel != nil {
		j.cancel()
	}
	j.request.Abandon(b.w.nanos())
}

func (b *simBalancer) linger(j *job) { j.request.Linger(b.w.nanos()) }
func (b *simBalancer) end(j *job)    { j.request.End(true, b.w.nanos()) }

func (b *simBalancer) tick() {
	w, now := b.w, b.w.nanos()
	if b.waiting > 0 {
		var available []*Member
		for i := range b.members {
			if w.servers[i].dead {
				b.members[i].EndQueue(now)
			} else {
				available = append(available, &b.members[i])
			}
		}
		b.cluster.Tick(available, nil, true, 5*time.Second, now)
	}
	if b.peer != nil && w.now-b.syncedAt >= .5 {
		b.syncedAt = w.now
		b.cluster.Add(b.peer.cluster.Report(now), now)
		for i := range b.members {
			use := b.peer.members[i].Status(now).Use
			use.Count = 1
			b.members[i].SetPeers(use)
		}
	}
}

func quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	return slices.Sorted(slices.Values(values))[max(int(math.Ceil(q*float64(len(values))))-1, 0)]
}

// p99 is that of the quiet tenants' requests that came at least so many seconds into the event.
func (r *result) p99(from float64) float64 {
	var times []float64
	for _, q := range r.quiet {
		if q[0] >= from {
			times = append(times, q[1])
		}
	}
	return quantile(times, .99)
}

// mean is like p99 for a span of the event.
func (r *result) mean(from, to float64) float64 {
	var sum, n float64
	for _, q := range r.quiet {
		if q[0] >= from && q[0] < to {
			sum, n = sum+q[1], n+1
		}
	}
	return sum / n
}

// figures has one value of each scene of a kind.
type figures struct {
	whole, from3, busy, delay, lastTimeout []float64
	afterFirst, stall                      []float64
	quietRefused, refused, idleRefused     int // scenes with any
}

// measure plays so many scenes of a kind, beginning with a seed. See scene.slices.
func measure(kind string, seed uint64, scenes int, rateMax float64, slices bool, balancers func(*world) []sharing) (f figures) {
	for ; len(f.whole) < scenes; seed++ {
		s := newScene(kind, seed, rateMax)
		s.slices = slices
		calm := play(s, true, noSharing)
		if len(calm.quiet) < 30 && kind != streamsOfAll {
			continue // too few for a figure
		}
		none, r := play(s, false, noSharing), play(s, false, balancers)
		f.whole, f.from3 = append(f.whole, r.p99(0)/calm.p99(0)), append(f.from3, r.p99(3)/calm.p99(3))
		if ratio := r.p99(r.firstEndAt) / calm.p99(r.firstEndAt); !math.IsNaN(ratio) { // the first ones can outlast the scene
			f.afterFirst = append(f.afterFirst, ratio)
		}
		f.stall, f.idleRefused = append(f.stall, r.largeStall), f.idleRefused+min(r.idleRefused, 1)
		f.busy, f.lastTimeout = append(f.busy, r.busy/none.busy), append(f.lastTimeout, r.lastQuietTimeout)
		f.delay = append(f.delay, r.largeTime/float64(r.large)-none.largeTime/float64(none.large))
		f.quietRefused, f.refused = f.quietRefused+min(r.quietRefused, 1), f.refused+min(r.largeRefused, 1)
	}
	return f
}

// within returns how many percent of the values are at most limit.
func within(values []float64, limit float64) int {
	n := 0
	for _, v := range values {
		if v <= limit {
			n++
		}
	}
	return 100 * n / max(len(values), 1)
}

func (f *figures) add(g figures) {
	f.whole, f.from3, f.busy = append(f.whole, g.whole...), append(f.from3, g.from3...), append(f.busy, g.busy...)
	f.afterFirst, f.stall, f.idleRefused = append(f.afterFirst, g.afterFirst...), append(f.stall, g.stall...), f.idleRefused+g.idleRefused
	f.delay, f.lastTimeout = append(f.delay, g.delay...), append(f.lastTimeout, g.lastTimeout...)
	f.quietRefused, f.refused = f.quietRefused+g.quietRefused, f.refused+g.refused
}

func (f *figures) floodRow(kind string) string {
	return fmt.Sprintf("| %s | %.2f | %d %% | %d %% | %d %% | %d %% | %.2f | %d | %d %% |", kind, quantile(f.from3, .5), within(f.from3, 1.5), within(f.whole, 1.25),
		within(f.whole, 2), 100-within(f.busy, .9), quantile(f.busy, .5), f.quietRefused, within(f.lastTimeout, 15))
}

// sceneCount returns the first seed, the number of scenes of each kind, and the highest rate of their members.
// JETWAY_SEED sets another first seed.
func sceneCount() (seed uint64, scenes int, rateMax float64) {
	seed, _ = strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	if os.Getenv("JETWAY_LONG") == "1" {
		return seed, 100, 600
	}
	return seed, 3, 150
}

// TestFloods plays random floods. Ratios are the p99 of the quiet tenants to that without the flood.
func TestFloods(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	seed, scenes, rateMax := sceneCount()
	for name, given := range map[string]bool{"measured": false, "given": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Log("| flood | median ratio from 3 s | within 1.5 from 3 s | within 1.25 | within 2 | members 90 % as busy | median | scenes with quiet refusals | no timeout after 15 s |")
			var all figures
			for _, kind := range floodKinds() {
				f := measure(kind, seed, scenes, rateMax, false, withSharing(given))
				t.Log(f.floodRow(kind))
				all.add(f)
			}
			slow := measure(slowPages, seed, scenes, rateMax, false, withSharing(given))
			t.Log(all.floodRow("all these"))
			t.Log(slow.floodRow(slowPages))
			median, most := 1.1, 90
			if scenes < 100 { // a few scenes vary more, and have only small members
				median, most = 1.2, 80
			}
			if quantile(all.from3, .5) > median || within(all.from3, 1.5) < most || within(all.whole, 2) < most || given && within(all.whole, 1.25) < most-5 {
				t.Error("the quiet tenants are not protected")
			}
			if quantile(all.busy, .5) < .95 || 100*all.quietRefused > len(all.whole) || within(slow.lastTimeout, 15) < 90 {
				t.Error("the members are not used, or requests of quiet tenants fail")
			}
		})
	}
}

// TestLongWork plays floods of long work at members of a given size. With a rule, they do no harm from their first request on.
// Without one, they do none after the first ones have ended.
//
// "The first ones" are all long requests that were sent before any had ended.
func TestLongWork(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	t.Parallel()
	seed, scenes, _ := sceneCount()
	t.Log("| flood | within 1.25 from the start | after the first have ended | members as busy, median | scenes with quiet refusals | with idle ones | longest wait of an own page, median, s |")
	var ruled, unruled figures
	for _, kind := range longKinds() {
		f := measure(kind, seed, scenes, 150, false, withSharing(true))
		t.Logf("| %s | %d %% | %d %% | %.2f | %d | %d | %.1f |", kind, within(f.whole, 1.25), within(f.afterFirst, 1.25), quantile(f.busy, .5), f.quietRefused,
			f.idleRefused, quantile(f.stall, .5))
		if isRuled(kind) {
			ruled.add(f)
		} else if kind != amongPolls && kind != ofSeveral && kind != besideOwn {
			unruled.add(f)
		}
	}
	most := 90
	if scenes < 100 {
		most = 60
	}
	if quantile(ruled.whole, .5) > 1.1 || within(ruled.whole, 1.25) < most || ruled.idleRefused > 0 {
		t.Error("with a rule, the quiet tenants are not protected")
	}
	if quantile(unruled.afterFirst, .5) > 1.1 || within(unruled.afterFirst, 1.25) < most-5 || 10*unruled.idleRefused > len(unruled.whole) {
		t.Error("without a rule, the quiet tenants are not protected, or idle streams are refused")
	}
}

// TestWorkOfSeveral: tenants that begin long work at once take all workers, but give some back when the first requests end.
func TestWorkOfSeveral(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for seed := range uint64(6) {
		s := &scene{seed: seed, workers: []int{8}, speed: []float64{1}, mean: .05, load: .025, slowBy: 1, surge: 1, database: 1, balancers: 1, end: eventBegin + 100,
			tenants: []simTenant{{.5, 1, 1}, {.5, 1, 1}}}
		for range 2 + seed/2 {
			s.floods = append(s.floods, flood{tenant: len(s.tenants), clients: 1, connections: 6, work: 20, ramp: .2, streams: seed%2 == 0})
			s.tenants = append(s.tenants, simTenant{0, 1, 1})
		}
		if p99 := play(s, false, withSharing(true)).p99(45); !(p99 < 1) {
			t.Errorf("beside %d tenants, the others wait for %.1f s", len(s.floods), p99)
		}
	}
}

// TestResponsesSeenLate: a response that is seen after its worker has begun the next request does not show a free worker.
func TestResponsesSeenLate(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for seed := range uint64(20) {
		s := &scene{seed: seed, workers: []int{8}, speed: []float64{1}, mean: .05, load: .025, jitter: .0005, slowBy: 1, surge: 1, database: 1, balancers: 1, end: eventBegin + 45,
			tenants: []simTenant{{.5, 1, 1}, {.5, 1, 1}, {0, 1, 1}}, floods: []flood{{tenant: 2, clients: 1, connections: 24, work: 8 + 12*float64(seed%2)}}}
		if p99 := play(s, false, withSharing(true)).p99(0); !(p99 < 1) {
			t.Errorf("seed %d: the others wait for %.1f s", seed, p99)
		}
	}
}

// TestWorkAtBusyMember: among hundreds of witnesses a second, some are very quick, very slow or out of order. They do not make work seem idle.
func TestWorkAtBusyMember(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for seed := range uint64(12) {
		s := &scene{seed: seed, workers: []int{100}, speed: []float64{1}, mean: .25, spread: 2 + int(seed%3), load: .6, jitter: .001, connect: .002, slowBy: 1, surge: 1, database: 1, balancers: 1,
			end: eventBegin + 50, tenants: append([]simTenant{{0, 1, 1}}, slices.Repeat([]simTenant{{.02, 1, 1}}, 50)...), floods: []flood{{clients: 1, rate: 20, work: 10}}}
		r, calm := play(s, false, withSharing(true)), play(s, true, noSharing)
		if p99 := r.p99(0); !(p99 < 2) {
			t.Errorf("seed %d: the others wait for %.1f s", seed, p99)
		}
		for from := 0.0; from <= 40; from += 2 { // nor does finding that out make them wait much
			if added := r.mean(from, from+10) - calm.mean(from, from+10); added > .06 {
				t.Errorf("seed %d: after %.0f s, the others wait for %.3f s", seed, from, added)
			}
		}
	}
}

// TestOvertakingProvesNoWorkers: requests that begin together reach the member in any order. And one for a file, which
// needs no worker, can take as long as a page, because it waits for its connection.
func TestOvertakingProvesNoWorkers(t *testing.T) {
	harness.SingleGoroutine(t)
	for seed := range uint64(3) {
		s := &scene{seed: seed, workers: []int{100}, speed: []float64{1}, mean: .25, spread: 2, load: .6, connect: .015, files: float64(seed / 2), slowBy: 1, surge: 1, database: 1, balancers: 1,
			end: eventBegin + 10, tenants: slices.Repeat([]simTenant{{.01, 1, 1}}, 100), floods: []flood{{clients: 1, rate: 800}}}
		if size := measuredSize(s); size < 90 || size > 110 {
			t.Errorf("seed %d: 100 workers are taken for %.0f", seed, size)
		}
	}
}

// TestQuickPagesProveNoWorkers: responses that are too quick to count do not leave a floor where they were cut off.
func TestQuickPagesProveNoWorkers(t *testing.T) {
	harness.SingleGoroutine(t)
	s := &scene{seed: 1, workers: []int{100}, speed: []float64{1}, mean: .25, spread: 4, load: .6, slowBy: 1, surge: 1, database: 1, balancers: 1,
		end: eventBegin + 15, tenants: slices.Repeat([]simTenant{{.01, 1, 1}}, 100), floods: []flood{{clients: 1, rate: 800}}}
	if size := measuredSize(s); size < 95 || size > 105 {
		t.Errorf("100 workers are taken for %.0f", size)
	}
}

// measuredSize plays a scene, and returns what its first member is taken for.
func measuredSize(s *scene) float64 {
	var list []sharing
	play(s, false, func(w *world) []sharing {
		list = withSharing(false)(w)
		return list
	})
	return list[0].(*simBalancer).members[0].size.known
}

// TestFloodsAtProcessors plays floods at members that have no queue. Most get far better than without sharing.
func TestFloodsAtProcessors(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	seed, scenes, rateMax := sceneCount()
	none := measure("open", seed, 3*scenes, rateMax, true, noSharing)
	measured, given := measure("open", seed, 3*scenes, rateMax, true, withSharing(false)), measure("open", seed, 3*scenes, rateMax, true, withSharing(true))
	t.Log("\n"+none.floodRow("no sharing"), "\n"+measured.floodRow("measured"), "\n"+given.floodRow("given"))
	if quantile(measured.from3, .5) > quantile(none.from3, .5)/2 || quantile(given.from3, .5) > 1.25 {
		t.Error("the quiet tenants are not protected")
	}
}

// TestCeilingInVain: in these scenes pages become slow for another reason than the processor, and the rate of responses hides that.
func TestCeilingInVain(t *testing.T) {
	harness.SingleGoroutine(t)
	for _, seed := range []uint64{150020, 150146, 150290} {
		if r := play(newScene("database", seed, 600), false, withSharing(false)); r.largeRefused > 0 {
			t.Errorf("seed %d: %d of %d requests are refused", seed, r.largeRefused, r.large)
		}
	}
}

// TestRoomIsUsed: in these scenes a tenant needs some of the spare workers, or idle streams of others have all places.
func TestRoomIsUsed(t *testing.T) {
	harness.SingleGoroutine(t)
	for kind, seeds := range map[string][]uint64{"jump": {150232}, streamsOfAll: {70053, 70072, 140042}} {
		for _, seed := range seeds {
			if r := play(newScene(kind, seed, 600), false, withSharing(true)); r.largeRefused > 0 {
				t.Errorf("%s, seed %d: %d of %d requests are refused", kind, seed, r.largeRefused, r.large)
			}
		}
	}
}

// onlyStreams is a member of unknown size. One tenant has had a page and has a request that stays open, and another one opens 60.
func onlyStreams(open, crowd flood) *scene {
	open.tenant, open.connections, open.clients, open.work, open.polls = 1, 1, 1, 100, true
	crowd.connections, crowd.clients, crowd.work = 60, 1, 100
	return &scene{workers: []int{8}, speed: []float64{1}, mean: .05, load: 1e-9, slowBy: 1, surge: 1, database: 1, balancers: 1, end: eventBegin + 2,
		tenants: []simTenant{{0, 1, 1}, {1, 1, 1}}, floods: []flood{open, crowd}}
}

// TestOnlyStreams: a crowd of streams passes although no response ends, also beside an open request of another tenant. If the member
// does not begin the responses, the crowd waits, because the other tenant may then wait for a worker.
func TestOnlyStreams(t *testing.T) {
	harness.SingleGoroutine(t)
	f := func(open, crowd flood, least, most int) {
		t.Helper()
		var sent int
		play(onlyStreams(open, crowd), false, func(w *world) []sharing {
			w.events.add(eventBegin+8, func() { sent = w.servers[0].inFlight[0] - 1 })
			return withSharing(false)(w)
		})
		if sent < least || sent > most {
			t.Errorf("%+v beside %+v: after 8 s the member has %d, want %d to %d", crowd, open, sent, least, most)
		}
	}
	grpc, events, download := flood{polls: true, streams: true, silent: true, twoWay: true}, flood{polls: true, streams: true, silent: true}, flood{polls: true, streams: true}
	later := func(f flood) flood {
		f.after = .5
		return f
	}
	f(grpc, later(grpc), 60, 60)
	f(later(grpc), grpc, 60, 60)
	f(events, later(events), 60, 60)
	f(download, later(download), 60, 60)
	f(flood{}, later(events), 60, 60)           // beside a long poll
	f(later(flood{}), events, 8, 9)             // this one may be in a queue
	f(grpc, later(flood{}), 8, 9)               // slow pages
	f(grpc, later(flood{streams: true}), 8, 18) // streams that work get one step beyond the 8 workers
}

// TestNoHarm plays random scenes in which there is room for all.
func TestNoHarm(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	const rateMax = 600 // some kinds have little usual traffic
	seed, scenes, _ := sceneCount()
	for name, given := range map[string]bool{"measured": false, "given": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Log("| harmless | scenes with refusals | mean added delay under 0.5 s | median, s | worst tenth, s | longest wait of a page, worst tenth, s |")
			var all figures
			for _, kind := range harmlessKinds() {
				f := measure(kind, seed, scenes, rateMax, false, withSharing(given))
				t.Logf("| %s | %d | %d %% | %.2f | %.2f | %.1f |", kind, f.refused, within(f.delay, .5), quantile(f.delay, .5), quantile(f.delay, .9), quantile(f.stall, .9))
				if kind != manyStreams && kind != commonPolls && kind != streamsOfAll {
					all.add(f)
				} else if 50*f.refused > scenes || quantile(f.delay, .9) > lingerAfter+5 || kind == streamsOfAll && quantile(f.stall, .5) > pollAge {
					t.Error("idle requests are refused, or wait for long")
				}
			}
			if 100*all.refused > len(all.whole) || within(all.delay, .5) < 80 || quantile(all.delay, .95) > 5 {
				t.Error("harmless tenants are refused, or wait for long")
			}
		})
	}
}
