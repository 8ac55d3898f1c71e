package tenant

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/replica"
)

// twoCaches runs f with the caches of two load balancers, in virtual time. Each
// has its own directory.
func twoCaches(t *testing.T, sa, sb Source, f func(a, b *Cache, fromA, fromB *DirectoryExchange)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{}, 2)
		run := func(s Source) (*Cache, *DirectoryExchange) {
			c := NewCache(testCacheConfig(), s, &PlanNumbers{})
			answers := &DirectoryExchange{}
			answers.SetCache(c)
			go func() { c.Run(ctx); ended <- struct{}{} }()
			return c, answers
		}
		a, fromA := run(sa)
		b, fromB := run(sb)
		f(a, b, fromA, fromB)
		cancel()
		<-ended
		<-ended
	})
}

// carry sends all records of from to the other, like a full sync.
func carry(t *testing.T, from, to *DirectoryExchange) (changed int) {
	t.Helper()
	b := replica.NewBatch()
	for at, more := uint64(0), true; more; {
		at, more = from.Walk(0, at, b)
		changed += apply(t, to, b)
	}
	return changed
}

// apply applies the records of a batch, and empties it.
func apply(t *testing.T, to *DirectoryExchange, b *replica.Batch) int {
	t.Helper()
	changed, err := to.Apply(0, b.Count(), b.Records())
	if err != nil {
		t.Fatal(err)
	}
	b.Reset(100, replica.BatchSizeMax)
	return changed
}

// TestAnswersOfPeers: a load balancer whose directory is down knows the tenants
// that a peer has looked up. Its own results count more than those of a peer.
func TestAnswersOfPeers(t *testing.T) {
	sa, sb := newFakeSource(5), newFakeSource(5)
	sa.tenants["gold"] = Entry{ID: 99, Plan: "gold"}
	sb.set(func(s *fakeSource) { s.err = errors.New("down"); s.tenants["t2"] = Entry{ID: 22} })
	twoCaches(t, sa, sb, func(a, b *Cache, fromA, fromB *DirectoryExchange) {
		for _, name := range []string{"t1", "t2", "gold"} {
			if _, o := ask(a, name); o != Known {
				t.Fatalf("%s is %v", name, o)
			}
		}
		if _, o := ask(b, "t1"); o != LookupFailed {
			t.Fatalf("with its directory down b says %v", o)
		}
		if n := carry(t, fromA, fromB); n != 3 {
			t.Fatalf("%d of 3 were news", n)
		}
		id, o := lookup(b, "t1")
		want(t, id, o, 1, Known)
		k := b.Inspect([]byte("gold"), time.Now().UnixNano())
		if !k.FromPeer || !k.Fresh || b.planNumbers.PlanOf(&k.Facts) != "gold" {
			t.Errorf("gold is known as %+v", k)
		}
		if n := carry(t, fromB, fromA); n != 0 {
			t.Errorf("what a said came back as news, %d times", n)
		}
		// When its directory works again, the ID that it returns counts.
		sb.set(func(s *fakeSource) { s.err = nil })
		time.Sleep(2 * time.Minute) // all is stale
		lookup(b, "t2")
		time.Sleep(time.Second)
		id, o = lookup(b, "t2")
		want(t, id, o, 22, Known)
		lookup(a, "t2")
		time.Sleep(time.Second)
		if n := carry(t, fromA, fromB); n != 0 {
			t.Errorf("a peer's answer replaced %d of ours", n)
		}
		id, o = lookup(b, "t2")
		want(t, id, o, 22, Known)
		if k := b.Inspect([]byte("t2"), time.Now().UnixNano()); k.FromPeer {
			t.Error("our own answer counts as a peer's")
		}
	})
}

// TestAnswersRemoved: if a peer reports that a tenant was removed, we look it
// up again. A peer cannot add a tenant that our directory does not have.
func TestAnswersRemoved(t *testing.T) {
	sa, sb := newFakeSource(5), newFakeSource(4)
	twoCaches(t, sa, sb, func(a, b *Cache, fromA, fromB *DirectoryExchange) {
		ask(a, "t1")
		carry(t, fromA, fromB)
		if _, o := ask(b, "t5"); o != Unknown {
			t.Fatalf("t5 is %v", o)
		}
		ask(a, "t5")
		list := replica.NewBatch()
		upTo, ok := fromA.LocalChanges(0, 1, list)
		if list.Count() != 1 || upTo != 2 || !ok || apply(t, fromB, list) != 0 {
			t.Errorf("%d records up to %d: whom our directory denies came from a peer", list.Count(), upTo)
		}
		if _, o := lookup(b, "t5"); o != Unknown {
			t.Errorf("t5 is %v", o)
		}
		before := sb.asked.Load()
		list.Append(directoryRecord{Entry: Entry{Name: "t1"}, removed: true}.encode())
		if apply(t, fromB, list) != 1 {
			t.Error("a removal is no news")
		}
		id, o := lookup(b, "t1") // in use until the lookup is complete
		want(t, id, o, 1, Known)
		time.Sleep(time.Second)
		if sb.asked.Load() == before {
			t.Error("our directory was not asked")
		}
		for _, bad := range []directoryRecord{{}, {Entry: Entry{Name: "A B", ID: 1}}, {Entry: Entry{Name: "x", ID: 0}}, {Entry: Entry{Name: "x", ID: -4}}} {
			list.Append(bad.encode())
			if apply(t, fromB, list) != 0 {
				t.Errorf("%+v was taken", bad)
			}
		}
	})
}

// TestAnswersWalk: a walk returns all tenants, also if the table grows in the
// meantime. LocalChanges returns those that were looked up, and reports if it
// does not remember them any more.
func TestAnswersWalk(t *testing.T) {
	c := NewCache(testCacheConfig(), newFakeSource(0), &PlanNumbers{})
	a := &DirectoryExchange{}
	a.SetCache(c)
	for i := range 3000 {
		c.save(fmt.Sprintf("t%d", i), Entry{ID: ID(i + 1)}, nil, false)
	}
	seen := map[string]bool{}
	at, more := uint64(0), true
	b := &replica.Batch{}
	for n := 0; more; n++ {
		b.Reset(50, replica.BatchSizeMax)
		at, more = a.Walk(0, at, b)
		for d := (replica.Decoder{Bytes: b.Records()}); len(d.Bytes) > 0; {
			seen[decodeRecord(&d).Name] = true
		}
		for i := range 40 { // grows tables under the walk
			c.save(fmt.Sprintf("new-%d-%d", n, i), Entry{ID: 1}, nil, false)
		}
		if n > 10_000 {
			t.Fatal("it does not end")
		}
	}
	missing := 0
	for i := range 3000 {
		if !seen[fmt.Sprintf("t%d", i)] {
			missing++
		}
	}
	// Entries that move to the other end of the table while it grows can be
	// missing.
	if missing > 30 {
		t.Errorf("the walk missed %d of 3000", missing)
	}
	_, newest := a.Digest(0)
	b.Reset(5, replica.BatchSizeMax)
	if upTo, ok := a.LocalChanges(0, newest-10, b); b.Count() != 5 || upTo != newest-5 || !ok {
		t.Errorf("%d changes up to %d of %d, %v", b.Count(), upTo, newest, ok)
	}
	for range recentNamesMax {
		a.add("x")
	}
	if _, ok := a.LocalChanges(0, 5, b); ok {
		t.Error("changes are remembered for ever")
	}
	if _, ok := a.LocalChanges(0, newest+recentNamesMax+1, b); ok {
		t.Error("there are changes of the future")
	}
}

// TestTenantRecords: encoded records can be decoded again, and invalid ones are
// errors.
func TestTenantRecords(t *testing.T) {
	f := func(a directoryRecord) {
		t.Helper()
		d := &replica.Decoder{Bytes: a.encode()}
		if got := decodeRecord(d); got != a || !d.Done() {
			t.Errorf("%+v is read as %+v", a, got)
		}
	}
	f(directoryRecord{Entry: Entry{Name: "acme.com", ID: 42, Plan: "gold", Inactive: true}, freshFor: 90 * time.Second})
	f(directoryRecord{Entry: Entry{Name: "gone.com"}, removed: true})
	a := &DirectoryExchange{}
	good := directoryRecord{Entry: Entry{Name: "acme.com", ID: 42}}.encode()
	if _, err := a.Apply(0, 1, good); err != nil {
		t.Error(err)
	}
	for n := range good {
		if _, err := a.Apply(0, 1, good[:n]); err == nil {
			t.Errorf("%d of %d bytes are taken for a record", n, len(good))
		}
	}
	if _, err := a.Apply(0, 1, append(good, 0)); err == nil {
		t.Error("a byte too many is taken")
	}
}

// TestPeersDisagree: two entries are about equally fresh, and the older one comes last.
func TestPeersDisagree(t *testing.T) {
	s := newFakeSource(0)
	s.tenants["acme"] = Entry{ID: 1, Inactive: true}
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		for i, inactive := range []bool{true, false} {
			c.applyRecord(&directoryRecord{Entry: Entry{Name: "acme", ID: 1, Inactive: inactive}, freshFor: c.cfg.TTL/2 + time.Duration(i)}, time.Now().UnixNano())
		}
		time.Sleep(time.Second)
		id, o := lookup(c, "acme")
		want(t, id, o, 1, Inactive)
	})
}
