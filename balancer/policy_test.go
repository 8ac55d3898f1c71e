package balancer

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"jetway/test/harness"
)

// shares sends requests, of which load are always in flight, and returns the
// share of each member.
func (w *world) shares(requests, load int, hash func(k int) uint64) []float64 {
	counts := make([]float64, len(w.view.slots))
	var under []int
	for k := range requests {
		i := w.pick(hash(k))
		counts[i] += 1 / float64(requests)
		if under = append(under, i); len(under) > load {
			at := w.rand.IntN(len(under))
			w.end(under[at], 200)
			under[at] = under[len(under)-1]
			under = under[:len(under)-1]
		}
	}
	for _, i := range under {
		w.end(i, 200)
	}
	return counts
}

// TestWeights: with every policy, members get their share by weight, in small
// and large clusters, with many requests in flight and with almost none.
func TestWeights(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for _, p := range Policies() {
		policy := p.Name
		for _, n := range []int{4, 40, 100} {
			for _, load := range []int{0, 1, n / 2, 20 * n} {
				if policy == "hash" && load == 1 {
					continue // with two requests, the load limit allows only one for each member
				}
				list := workers(n)
				for i := range list {
					list[i].Weight = 1 + i%2*3 // 1 and 4
				}
				w := newWorld(t, policy, list, uint64(n))
				for _, e := range w.view.Endpoints() {
					e.Upstream.recordLatency(w.nanos(), 1e6) // equally fast
				}
				shares := w.shares(20000, load, func(k int) uint64 { return mix(uint64(k) + 1) })
				light, heavy := 0.0, 0.0
				for i, s := range shares {
					if i%2 == 0 {
						light += s
					} else {
						heavy += s
					}
				}
				most := 4.6
				if load < 20*n {
					most = 5.2 // with few requests, one more makes a large difference
				}
				if ratio := heavy / light; ratio < 3.4 || ratio > most {
					t.Errorf("%s, %d members, %d in flight: those of weight 4 get %.2f times what those of weight 1 get", policy, n, load, ratio)
				}
			}
		}
	}
}

// TestEvenWithoutOne: the share of a draining member goes to all others
// equally, also with little traffic.
func TestEvenWithoutOne(t *testing.T) {
	w := newWorld(t, "least_requests", workers(4), 1)
	if _, err := w.SetDrained("w001", true); err != nil {
		t.Fatal(err)
	}
	for i, s := range w.shares(6000, 0, func(int) uint64 { return 0 }) {
		if i == 1 && s > 0 || i != 1 && (s < 0.3 || s > 0.37) {
			t.Errorf("member %d of 4, of which 1 drains, gets %.3f of the requests", i, s)
		}
	}
}

// TestStickyPicksCount: with round robin, a member with requests of sessions
// gets fewer new ones, but still some.
func TestStickyPicksCount(t *testing.T) {
	w := newWorld(t, "round_robin", workers(4), 1)
	counts := [4]int{}
	for range 1000 { // every second request belongs to a session on the first member
		w.view.RecordSessionRequest(w.view.slots[0].endpoint)
		i := w.pick(0)
		w.end(i, 200)
		counts[i]++
	}
	if counts[0] > 10 {
		t.Fatalf("of 1,000 new requests the member with 1,000 bound ones gets %v", counts)
	}
	for range 1000 {
		w.view.RecordSessionRequest(w.view.slots[0].endpoint) // many requests of sessions at once
	}
	counts = [4]int{}
	for range 8 {
		i := w.pick(0)
		w.end(i, 200)
		counts[i]++
	}
	if counts[0] == 0 {
		t.Fatalf("a burst of bound requests starves the member: %v", counts)
	}
}

// TestRoundRobinSkipsEvenly: all others share the turns of a member that is
// out.
func TestRoundRobinSkipsEvenly(t *testing.T) {
	w := newWorld(t, "round_robin", workers(5), 1)
	w.view.RecordUnreachable(w.view.slots[1].endpoint, w.nanos(), w.nanos(), "refused")
	for i, s := range w.shares(4000, 0, func(int) uint64 { return 0 }) {
		if want := map[bool]float64{true: 0, false: 0.25}[i == 1]; math.Abs(s-want) > 0.001 {
			t.Fatalf("member %d gets %.3f, want %.2f", i, s, want)
		}
	}
}

// TestHashIsSteady: equal keys go to the same member, also after a rebuild. If
// a member fails, only its keys move.
func TestHashIsSteady(t *testing.T) {
	for _, n := range []int{5, 80} {
		w := newWorld(t, "hash", workers(n), 1)
		home := map[int]*Upstream{}
		at := func(k int) *Upstream {
			return w.view.Pick(w.nanos(), mix(uint64(k)+1), nil).Upstream
		}
		for k := range 2000 {
			home[k] = at(k)
		}
		picker := w.view.picker
		w.SetMembers(workers(n))
		w.view = view(t, w.Router, "as.test")
		if w.view.picker != picker {
			t.Error("the table was built again for the same members")
		}
		for k := range 2000 {
			if at(k) != home[k] {
				t.Fatalf("%d members: key %d moved", n, k)
			}
		}
		out := w.view.slots[3].endpoint
		w.view.RecordUnreachable(out, w.nanos(), w.nanos(), "refused")
		to := map[*Upstream]int{}
		for k := range 2000 {
			switch got := at(k); {
			case home[k] == out.Upstream && got == out.Upstream:
				t.Fatalf("key %d stays with a member that is out", k)
			case home[k] == out.Upstream:
				to[got]++
			case got != home[k]:
				t.Fatalf("%d members: key %d moved, though its member is well", n, k)
			}
		}
		if len(to) < min(4, n-1) {
			t.Errorf("%d members: all keys of one went to %d others", n, len(to))
		}
	}
}

func TestHashRequest(t *testing.T) {
	hash := func(by string, path, client string) uint64 {
		cfg := example(t)
		cfg.Clusters[0].Balance, cfg.Clusters[0].HashBy = "hash", by
		r := newRouter(t, cfg, workers(3)...)
		var d RoutingDecision
		req := Request{Host: []byte("as.test"), Path: []byte(path), Listener: "http", PublicPort: 80, Client: netip.MustParseAddr(client), Fields: fieldsOf{"x-key": path}}
		if reason := r.Table().Route(&req, &d); reason != OK {
			t.Fatal(reason)
		}
		return d.Hash
	}
	f := func(by string, pathA, clientA, pathB, clientB string, equal bool) {
		t.Helper()
		a, b := hash(by, pathA, clientA), hash(by, pathB, clientB)
		if (a == b) != equal || a == 0 {
			t.Fatalf("%v: %x and %x", by, a, b)
		}
	}
	f("tenant", "/t/t7/a", "10.0.0.1", "/t/t7/b", "10.0.0.2", true)
	f("tenant", "/t/t7/a", "10.0.0.1", "/t/t8/a", "10.0.0.1", false)
	f("path", "/a", "10.0.0.1", "/a", "10.0.0.2", true)
	f("path", "/a", "10.0.0.1", "/b", "10.0.0.1", false)
	f("source", "/a", "10.0.0.1", "/b", "10.0.0.1", true)
	f("source", "/a", "10.0.0.1", "/a", "10.0.0.2", false)
	f("header:x-key", "/a", "10.0.0.1", "/a", "10.0.0.2", true)
	f("header:x-key", "/a", "10.0.0.1", "/b", "10.0.0.2", false)
	if h := hash("header:x-none", "/a", "10.0.0.1"); h != 0 {
		t.Fatalf("a request without the field has hash %x", h)
	}
	if h := hash("tenant", "/a", "10.0.0.1"); h != 0 {
		t.Fatalf("a request without tenant has hash %x", h)
	}
}

// fieldsOf has headers by name.
type fieldsOf map[string]string

// Field implements tenant.Fields.
func (f fieldsOf) Field(name string, from int) ([]byte, int) {
	if v, ok := f[name]; ok && from == 0 {
		return []byte(v), 1
	}
	return nil, -1
}

// TestHashQuality: if one bit of a key changes, half of the bits of the hash
// do.
func TestHashQuality(t *testing.T) {
	flips, n := 0, 0
	for k := range 2000 {
		a := []byte(fmt.Sprintf("key-%d", k))
		for bit := range 8 * len(a) {
			b := append([]byte{}, a...)
			b[bit/8] ^= 1 << (bit % 8)
			for x := hashBytes(0, a) ^ hashBytes(0, b); x != 0; x &= x - 1 {
				flips++
			}
			n++
		}
	}
	if mean := float64(flips) / float64(n); mean < 31.9 || mean > 32.1 {
		t.Fatalf("%.2f of 64 bits flip", mean)
	}
}

// TestLatencyIsForgottenWithTime: a member that was slow once is tried again,
// although it has not responded since.
func TestLatencyIsForgottenWithTime(t *testing.T) {
	w := newWorld(t, "peak_ewma", workers(2), 1)
	slow, fast := w.view.slots[0].endpoint.Upstream, w.view.slots[1].endpoint.Upstream
	slow.recordLatency(w.nanos(), int64(2*time.Second))
	picked := func() (n int) {
		for range 100 {
			fast.recordLatency(w.nanos(), int64(20*time.Millisecond))
			if i := w.pick(0); i == 0 {
				n++
				w.end(i, 200)
			} else {
				w.end(i, 200)
			}
		}
		return n
	}
	if n := picked(); n > 0 {
		t.Fatalf("the slow member is picked %d times of 100", n)
	}
	w.now += 60
	if n := picked(); n == 0 {
		t.Fatal("the member that was slow a minute ago is not tried again")
	}
	slow.recordLatency(w.nanos(), 5e6)
	slow.recordLatency(w.nanos(), 9e8)
	if got := slow.latency.at(w.nanos(), latencyDecay); math.Abs(got-9e8) > 100 {
		t.Fatalf("a peak counts as %v", got)
	}
}

func TestPicksAllocateNothing(t *testing.T) {
	for _, p := range Policies() {
		policy := p.Name
		for _, n := range []int{5, 100} {
			list := workers(n)
			list[0].Weight = 3
			w := newWorld(t, policy, list, 1)
			w.view.randomSource = rand.Uint64
			w.view.RecordUnreachable(w.view.slots[1].endpoint, w.nanos(), w.nanos(), "refused")
			w.view.slots[2].endpoint.Upstream.addRecentFailure(w.nanos())
			now, c := w.nanos(), Candidates{View: w.view}
			if got := testing.AllocsPerRun(200, func() {
				c.Hash++
				e := c.Pick(now, nil)
				e.BeginRequest()
				w.view.RecordResponseHeaders(e, 200, 1e6, now)
				w.view.RecordSuccess(e, now, now)
				e.EndRequest()
			}); got != 0 {
				t.Errorf("%s, %d members: %v allocations", policy, n, got)
			}
		}
	}
}

// TestWeightsWithoutOne: with little traffic, the others divide the share of a draining member by their weights.
func TestWeightsWithoutOne(t *testing.T) {
	for _, policy := range []string{"least_requests", "random", "round_robin"} {
		for _, drained := range []int{5, 1000} {
			list := workers(3)
			list[0].Weight, list[1].Weight, list[2].Weight = drained, 3, 2
			w := newWorld(t, policy, list, 1)
			if _, err := w.SetDrained("w000", true); err != nil {
				t.Fatal(err)
			}
			if s := w.shares(4000, 0, func(int) uint64 { return 0 }); s[0] > 0 || math.Abs(s[1]-0.6) > 0.03 {
				t.Errorf("%s without %d: members of weight 3 and 2 get %.2f and %.2f of the requests", policy, drained, s[1], s[2])
			}
		}
	}
}

// TestHashWithOneMore: a new member takes its share of the keys, and all others stay where they are.
func TestHashWithOneMore(t *testing.T) {
	const keys = 1000
	for _, n := range []int{2, 4, 8, 16, 32} {
		list := workers(n + 1)
		list[0].Weight = 3
		before, after, taken := newWorld(t, "hash", list[:n], 1), newWorld(t, "hash", list, 1), 0
		for k := range uint64(keys) {
			was, is := before.view.Pick(before.nanos(), mix(k+1), nil).Upstream, after.view.Pick(after.nanos(), mix(k+1), nil).Upstream
			if is.key.id == list[n].ID {
				taken++
			} else if is.key != was.key {
				t.Fatalf("%d members and one more: key %d moved from %s to %s", n, k, was.name, is.name)
			}
		}
		if share := keys / (n + 3); taken < share/2 || taken > share*3/2 {
			t.Errorf("%d members and one more: it has %d keys, want about %d", n, taken, share)
		}
	}
}

// TestHashWithUnusedMember: the keys that a member does not take are where they would be without it.
func TestHashWithUnusedMember(t *testing.T) {
	f := func(what string, change func(m *Member)) {
		t.Helper()
		list := workers(5)
		change(&list[4])
		without, with := newWorld(t, "hash", list[:4], 1), newWorld(t, "hash", list[:4], 1)
		with.now += 60
		with.SetMembers(list)
		v := view(t, with.Router, "as.test")
		for k := range uint64(300) {
			was, is := without.view.Pick(without.nanos(), mix(k+1), nil).Upstream, v.Pick(with.nanos(), mix(k+1), nil).Upstream
			if is.key.id != list[4].ID && is.key != was.key {
				t.Errorf("%s: key %d moved from %s to %s", what, k, was.name, is.name)
				return
			}
		}
	}
	f("slow start", func(*Member) {})
	f("backup", func(m *Member) { m.Backup = true })
	f("draining", func(m *Member) { m.Draining = true })
}
