package session

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"jetway/internal/replica"
	"jetway/test/harness"
)

// pull copies all changes of a shard to another store, with LocalChanges or, if
// these are not remembered, with Walk.
func pull(t *testing.T, from, to *Store, cursors *[Shards]uint64, now time.Time) (walked int) {
	t.Helper()
	b := &replica.Batch{}
	apply := func() {
		if _, err := to.applyAll(b.Count(), b.Records(), now); err != nil {
			t.Fatal(err)
		}
		b.Reset(100, 1<<20)
	}
	apply()
	for i := range Shards {
		_, newest := from.Digest(i)
		for cursors[i] < newest {
			upTo, ok := from.localChanges(i, cursors[i], now, b)
			if !ok {
				walked++
				upTo = newest
				for at, more := uint64(0), true; more; apply() {
					at, more = from.walk(i, at, now, b)
				}
			}
			apply()
			cursors[i] = upTo
		}
	}
	return walked
}

// digestsDiffer returns the first shard that differs between two stores, -1 if
// they are equal.
func digestsDiffer(a, b *Store) int {
	for i := range Shards {
		x, _ := a.Digest(i)
		if y, _ := b.Digest(i); x != y {
			return i
		}
	}
	return -1
}

// TestReplicate: two stores with random changes are equal after they have
// exchanged them, in any order.
func TestReplicate(t *testing.T) {
	a := newStore(t, Options{Node: 1, Replicated: true})
	b := newStore(t, Options{Node: 2, Replicated: true})
	both := []*Store{a, b}
	var ab, ba [Shards]uint64
	now := time.Now()
	r := rand.New(rand.NewPCG(3, 4))
	for range 40 {
		for range 2000 {
			now = now.Add(time.Duration(r.IntN(10)) * time.Millisecond)
			s, k := both[r.IntN(2)], key(r.IntN(3000))
			switch r.IntN(4) {
			case 0:
				s.Delete(k, now)
			case 1:
				s.GetAndExtend(k, now, time.Hour)
			default:
				s.Learn(Session{Key: k, Member: uint64(1 + r.IntN(5)), Tenant: uint32(r.IntN(5)), Timeout: time.Hour}, now)
			}
		}
		if r.IntN(2) == 0 {
			pull(t, a, b, &ab, now)
		}
		if r.IntN(2) == 0 {
			pull(t, b, a, &ba, now)
		}
	}
	pull(t, a, b, &ab, now)
	pull(t, b, a, &ba, now)
	if i := digestsDiffer(a, b); i >= 0 {
		t.Fatalf("shard %d: digests differ", i)
	}
	for i := range 3000 {
		m, ok := a.Get(key(i), now)
		n, ok2 := b.Get(key(i), now)
		if m != n || ok != ok2 {
			t.Fatalf("session %d: %d %v here, %d %v there", i, m, ok, n, ok2)
		}
	}
	checkCounts(t, a)
	checkCounts(t, b)
}

// TestRelay: a session that the old process of an upgrade learns reaches the peers as a change of the new one, once.
func TestRelay(t *testing.T) {
	old, next := newStore(t, Options{Node: 1, Replicated: true}), newStore(t, Options{Node: 1, Replicated: true})
	peer := newStore(t, Options{Node: 2, Replicated: true})
	now, shard, b := time.Now(), int(key0(1)%Shards), replica.NewBatch()
	old.Learn(Session{Key: key(1), Member: 1, Timeout: time.Minute}, now)
	old.LocalChanges(shard, 0, b)
	for range 2 {
		next.Relay(shard, b.Count(), b.Records())
	}
	var cursors [Shards]uint64
	pull(t, next, peer, &cursors, now)
	if _, ok := peer.Get(key(1), now); !ok || cursors[shard] != 1 {
		t.Errorf("the peer has it: %v, after %d changes", ok, cursors[shard])
	}
}

// TestDeletedStaysDeleted: a peer that was away sends an old copy of a deleted
// session.
func TestDeletedStaysDeleted(t *testing.T) {
	a := newStore(t, Options{Node: 1, Replicated: true})
	b := newStore(t, Options{Node: 2, Replicated: true})
	var ab, ba [Shards]uint64
	now := time.Now()
	a.Learn(Session{Key: key(1), Member: 1, Timeout: time.Minute}, now)
	pull(t, a, b, &ab, now)
	a.Delete(key(1), now.Add(time.Second))
	now = now.Add(50 * time.Second)
	copied := replica.NewBatch()
	b.walk(int(key0(1)%Shards), 0, now, copied)
	if n, err := a.applyAll(1, copied.Records(), now); n != 0 || err != nil {
		t.Fatalf("the copy of a deleted session counts: %d records, %v", n, err)
	}
	if _, ok := a.Get(key(1), now); ok {
		t.Fatal("a deleted session is back")
	}
	pull(t, a, b, &ab, now)
	if _, ok := b.Get(key(1), now); ok {
		t.Fatal("the peer was not told of the end")
	}
	// When no peer can send it any more, it is removed completely.
	now = now.Add(time.Minute)
	for i := range Shards {
		a.Sweep(i, 0, now)
	}
	if got := a.Stats().Sessions; got != 0 {
		t.Fatalf("%d entries are left", got)
	}
	pull(t, b, a, &ba, now)
}

func key0(n int) byte { k := key(n); return k[0] }

// TestOrder: rank decides first, then stamp, then origin, in any order of
// arrival.
func TestOrder(t *testing.T) {
	now := time.Now()
	stamp := replica.StampOf(now)
	one := func(member uint64, rank uint8, stamp replica.Stamp, origin uint32) record {
		return record{key: key(1), member: member, rank: rank, stamp: stamp, origin: origin, left: time.Hour, timeout: time.Hour}
	}
	all := []record{one(1, 3, stamp, 5), one(2, 3, stamp, 6), one(3, 2, stamp+9, 9), one(4, 3, stamp-1, 9)}
	r := rand.New(rand.NewPCG(5, 6))
	for range 50 {
		s := newStore(t, Options{Node: 1, Replicated: true})
		mixed := slices.Clone(all)
		r.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
		for i := range mixed {
			s.apply(&mixed[i], now)
		}
		if m, _ := s.Get(key(1), now); m != 2 {
			t.Fatalf("member %d won", m)
		}
	}
}

// TestFarClock: a peer whose clock is an hour ahead does not change our clock,
// and we can still change its sessions.
func TestFarClock(t *testing.T) {
	s := newStore(t, Options{Node: 1, Replicated: true})
	now := time.Now()
	far := replica.StampOf(now.Add(time.Hour))
	s.apply(&record{key: key(1), member: 7, rank: 3, stamp: far, origin: 2, left: time.Hour, timeout: time.Hour}, now)
	if s.clock.StampsAhead() != 1 {
		t.Fatal("a far clock went unnoticed")
	}
	stampOf := func(n int) replica.Stamp {
		k := key(n)
		_, e := s.shard(&k).find(&k)
		return e.stamp
	}
	s.Learn(Session{Key: key(2), Member: 1, Timeout: time.Hour}, now)
	if stampOf(2) > replica.StampOf(now.Add(time.Minute)) {
		t.Fatal("the clock was dragged along")
	}
	s.Learn(Session{Key: key(1), Member: 8, Timeout: time.Hour}, now)
	if stampOf(1) <= far {
		t.Fatal("a change made here is older than what it replaces")
	}
}

// TestCursorFallsOff: a peer that was away for too long needs the whole shard.
func TestCursorFallsOff(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	a := newStore(t, Options{Node: 1, Replicated: true})
	b := newStore(t, Options{Node: 2, Replicated: true})
	now := time.Now()
	for i := range Shards * changesMax * 2 {
		a.Learn(Session{Key: key(i % 10_000), Member: uint64(1 + i%7), Timeout: time.Hour}, now)
	}
	var ab [Shards]uint64
	if walked := pull(t, a, b, &ab, now); walked != Shards {
		t.Fatalf("%d shards were walked, expected %d", walked, Shards)
	}
	if i := digestsDiffer(a, b); i >= 0 {
		t.Fatalf("shard %d: digests differ", i)
	}
}

// TestHostileRecords: the values that a peer sends have limits.
func TestHostileRecords(t *testing.T) {
	s := newStore(t, Options{Node: 1, Replicated: true, Max: 100})
	now := time.Now()
	f := func(r record, want bool) {
		t.Helper()
		r.key = key(rand.Int())
		if got := s.apply(&r, now); got != want {
			t.Fatalf("%+v: applied is %v, expected %v", r, got, want)
		}
	}
	good := record{member: 1, rank: 3, stamp: 1 << 40, origin: 2, left: time.Hour, timeout: time.Hour}
	f(good, true)
	bad := good
	bad.rank = 4
	f(bad, false)
	bad = good
	bad.left = -time.Hour
	f(bad, false)
	bad = good
	bad.stamp = 0
	f(bad, false)
	bad = good
	bad.left, bad.timeout = 1<<62, time.Minute
	f(bad, true)
	if _, err := s.Apply(0, 2, good.append(nil)); !errors.Is(err, replica.ErrInvalidRecord) {
		t.Errorf("one record is taken for two: %v", err)
	}
	for i := range Shards {
		s.Sweep(i, 0, now.Add(2*time.Minute))
	}
	if got := s.Stats().Sessions; got != 1 {
		t.Fatalf("%d sessions are left, expected the one of an hour", got)
	}
}

// TestToldInTime: a peer that receives all changes has every session that is in
// use, but does not get a change for each request.
func TestToldInTime(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, 10 * time.Second, 30 * time.Minute, 40 * time.Hour} {
		a := newStore(t, Options{Node: 1, Replicated: true})
		b := newStore(t, Options{Node: 2, Replicated: true})
		var ab [Shards]uint64
		r := rand.New(rand.NewPCG(7, 8))
		now := time.Now()
		a.Learn(Session{Key: key(1), Member: 1, Timeout: timeout}, now)
		pull(t, a, b, &ab, now)
		began, uses := now, 0
		for ; uses < 3000; uses++ {
			now = now.Add(time.Duration(r.Float64() * r.Float64() * float64(timeout-2*expiryUnit)))
			if _, ok := b.Get(key(1), now); !ok {
				t.Fatalf("timeout %s, use %d: the peer has let it expire", timeout, uses)
			}
			if _, ok := a.GetAndExtend(key(1), now, timeout); !ok {
				t.Fatalf("timeout %s, use %d: expired", timeout, uses)
			}
			pull(t, a, b, &ab, now)
		}
		_, told := a.Digest(int(key0(1) % Shards))
		if most := uint64(now.Sub(began)/(timeout/8)) + 2; timeout > 10*time.Second && told > min(most, uint64(uses)*9/10) {
			t.Errorf("timeout %s: told %d times, expected at most %d", timeout, told, most)
		}
		checkCounts(t, a)
	}
}

// TestVisitInSlices: copying a whole shard releases the lock regularly, because
// requests need it.
func TestVisitInSlices(t *testing.T) {
	harness.Thorough(t)
	s := newStore(t, Options{Node: 1, Replicated: true})
	now := time.Now()
	for i := range Shards * 4 * sweepSlotsMax {
		s.Learn(Session{Key: key(i), Member: 1, Timeout: time.Hour}, now)
	}
	sh := &s.shards[0]
	harness.Eventually(t, "a request need not wait until all slots are visited", func() bool { // unless it gets no CPU time
		began, visited := make(chan struct{}), 0
		go sh.visit(0, func(slot uint32) bool {
			if slot == 0 {
				close(began)
			}
			visited++
			time.Sleep(10 * time.Microsecond)
			return true
		})
		<-began
		sh.mu.Lock()
		defer sh.mu.Unlock()
		return visited < int(sh.slotsUsed)
	})
}

// TestWrongClock: peers exchange remaining times, with a limit. So a clock that
// is a year ahead neither extends nor ends a session.
func TestWrongClock(t *testing.T) {
	now := time.Now()
	a := newStore(t, Options{Node: 1, Replicated: true})
	b := newStore(t, Options{Node: 2, Replicated: true})
	ahead := now.Add(365 * 24 * time.Hour)
	for n := range 20 {
		a.Learn(Session{Key: key(n), Member: 1, Timeout: 10 * time.Minute}, ahead) // its time, and its stamps
	}
	tell := func() {
		for shard := range Shards {
			records := replica.NewBatch()
			a.walk(shard, 0, ahead, records)
			b.applyAll(records.Count(), records.Records(), now)
		}
	}
	tell()
	for n := range 20 {
		if _, ok := b.Get(key(n), now.Add(9*time.Minute)); !ok {
			t.Fatalf("session %d is gone before its time", n)
		}
		if _, ok := b.Get(key(n), now.Add(13*time.Minute)); ok { // 10 min, and a quarter until an extension is reported
			t.Fatalf("session %d outlives its time", n)
		}
	}
	b.Delete(key(1), now) // our change came later, so it is newer, whatever the clocks say
	tell()
	if _, ok := b.Get(key(1), now); ok {
		t.Error("a deletion lost against an older record of a clock that is ahead")
	}
}

func TestPeerLearnsRaisedTimeout(t *testing.T) {
	a := newStore(t, Options{Node: 1, Replicated: true})
	b := newStore(t, Options{Node: 2, Replicated: true})
	var cursors [Shards]uint64
	now := time.Now()
	a.Learn(Session{Key: key(1), Member: 7, Timeout: time.Minute}, now)
	pull(t, a, b, &cursors, now)
	a.GetAndExtend(key(1), now.Add(time.Second), time.Hour)
	pull(t, a, b, &cursors, now.Add(time.Second))
	if member, _ := b.GetAndExtend(key(1), now.Add(10*time.Minute), time.Hour); member != 7 {
		t.Errorf("the peer has member %d", member)
	}
}
