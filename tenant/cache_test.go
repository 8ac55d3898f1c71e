package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/test/harness"
)

// fakeSource is a Source that can fail in several ways.
type fakeSource struct {
	mu      sync.Mutex // guards all below
	tenants map[string]Entry
	err     error
	errOf   map[string]error // by name
	delay   time.Duration

	asked, running, most atomic.Int64
}

func newFakeSource(n int) *fakeSource {
	s := &fakeSource{tenants: map[string]Entry{}}
	for i := 1; i <= n; i++ {
		s.tenants[fmt.Sprintf("t%d", i)] = Entry{ID: ID(i)}
	}
	return s
}

func (s *fakeSource) set(change func(*fakeSource)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
}

func (s *fakeSource) Lookup(ctx context.Context, name string) (Entry, error) {
	s.asked.Add(1)
	n := s.running.Add(1)
	defer s.running.Add(-1)
	for m := s.most.Load(); n > m && !s.most.CompareAndSwap(m, n); m = s.most.Load() {
	}
	s.mu.Lock()
	e, ok := s.tenants[name]
	err, delay := cmp.Or(s.err, s.errOf[name]), s.delay
	s.mu.Unlock()
	if delay > 0 {
		select {
		case <-ctx.Done():
			return Entry{}, ctx.Err()
		case <-time.After(delay):
		}
	}
	if err == nil && !ok {
		err = ErrNotFound
	}
	return e, err
}

func testCacheConfig() CacheConfig {
	return CacheConfig{TTL: time.Minute, NegativeTTL: 10 * time.Second, Timeout: 250 * time.Millisecond,
		Entries: 10_000, Concurrency: 8, Rate: 1_000_000}
}

// inCache runs f with a cache for s, in virtual time.
func inCache(t *testing.T, cfg CacheConfig, s Source, f func(c *Cache)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := NewCache(cfg, s, &PlanNumbers{})
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() { c.Run(ctx); close(ended) }()
		defer func() {
			cancel()
			<-ended // the test fails if a goroutine is left after this
		}()
		f(c)
	})
}

func lookup(c *Cache, name string) (ID, Outcome) {
	f, o := c.Lookup([]byte(name), time.Now().UnixNano())
	return f.ID, o
}

func ask(c *Cache, name string) (ID, Outcome) { return askFrom(c, 1, name) }

func askFrom(c *Cache, client uint64, name string) (ID, Outcome) {
	f, o := c.Fetch([]byte(name), client)
	return f.ID, o
}

func want(t *testing.T, id ID, o Outcome, wantID ID, wantOutcome Outcome) {
	t.Helper()
	if id != wantID || o != wantOutcome {
		t.Fatalf("%d %v, want %d %v", id, o, wantID, wantOutcome)
	}
}

func TestCacheRemembers(t *testing.T) {
	s := newFakeSource(3)
	s.tenants["off"] = Entry{ID: 9, Inactive: true}
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		f := func(got ID, o Outcome, wantID ID, wantO Outcome) { t.Helper(); want(t, got, o, wantID, wantO) }
		id, o := lookup(c, "t1")
		f(id, o, 0, NotCached)
		id, o = ask(c, "t1")
		f(id, o, 1, Known)
		id, o = lookup(c, "t1")
		f(id, o, 1, Known)
		id, o = ask(c, "off")
		f(id, o, 9, Inactive)
		id, o = ask(c, "nobody")
		f(id, o, 0, Unknown)
		id, o = lookup(c, "nobody")
		f(id, o, 0, Unknown)
		if n := s.asked.Load(); n > 4 { // one of them checks whether the source is complete
			t.Fatalf("%d questions, want 3", n)
		}
		time.Sleep(11 * time.Second) // the entry for the missing name has expired
		id, o = lookup(c, "nobody")
		f(id, o, 0, NotCached)

		s.set(func(s *fakeSource) { s.tenants["t1"] = Entry{ID: 77} })
		time.Sleep(time.Minute)
		id, o = lookup(c, "t1") // stale: it is used and refreshed in the background
		f(id, o, 1, Known)
		synctest.Wait()
		id, o = lookup(c, "t1")
		f(id, o, 77, Known)
	})
}

func TestCacheAsksOncePerName(t *testing.T) {
	s := newFakeSource(1)
	s.delay = 100 * time.Millisecond
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() {
				if id, o := ask(c, "t1"); id != 1 || o != Known {
					t.Errorf("%d %v", id, o)
				}
			})
		}
		wg.Wait()
		if n := s.asked.Load(); n != 1 {
			t.Fatalf("%d questions, want 1", n)
		}
	})
}

// TestCacheDistantSource: the query that confirms a missing name has its own time.
func TestCacheDistantSource(t *testing.T) {
	s := newFakeSource(1)
	s.delay = 150 * time.Millisecond
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		ask(c, "t1")
		ask(c, "nobody")
		time.Sleep(s.delay)
		if _, o := lookup(c, "nobody"); o != Unknown || c.Status().Failed != 0 {
			t.Fatalf("%v, %+v", o, c.Status())
		}
	})
}

func TestCacheRefreshesWithLongTimeout(t *testing.T) {
	s, cfg := newFakeSource(1), testCacheConfig()
	s.delay, cfg.Timeout = 3*time.Second, 5*time.Second
	inCache(t, cfg, s, func(c *Cache) {
		ask(c, "t1")
		s.set(func(s *fakeSource) { s.tenants["t1"] = Entry{ID: 2} })
		time.Sleep(2 * cfg.TTL)
		lookup(c, "t1")
		time.Sleep(cfg.Timeout)
		if id, o := lookup(c, "t1"); id != 2 {
			t.Errorf("%d %v after a refresh", id, o)
		}
	})
}

// TestCacheSlowSource: no request waits longer than the timeout, a source that
// is down gets few queries, and cached tenants stay valid.
func TestCacheSlowSource(t *testing.T) {
	s := newFakeSource(3)
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		ask(c, "t1")
		s.set(func(s *fakeSource) { s.delay = 10 * time.Second })
		var wg sync.WaitGroup
		for i := range 500 {
			wg.Go(func() {
				start := time.Now()
				if _, o := ask(c, fmt.Sprintf("x%d", i)); o != LookupFailed {
					t.Errorf("outcome %v, want failed", o)
				}
				if d := time.Since(start); d > 300*time.Millisecond {
					t.Errorf("waited %v", d)
				}
			})
		}
		wg.Wait()
		synctest.Wait() // the queries end at the same time as the requests
		if m := s.most.Load(); m > 8+refreshGoroutines {
			t.Fatalf("%d questions at a time", m)
		}
		asked, start := s.asked.Load(), time.Now()
		for range 100 {
			if _, o := ask(c, "t2"); o != LookupFailed {
				t.Fatalf("outcome %v", o)
			}
		}
		if d := time.Since(start); d > 10*time.Millisecond || s.asked.Load() > asked+1 {
			t.Fatalf("a source that is down: %v and %d questions for 100 requests", d, s.asked.Load()-asked)
		}
		for range 60 {
			time.Sleep(time.Second)
			if id, o := lookup(c, "t1"); id != 1 || o != Known {
				t.Fatalf("what is known became %d %v", id, o)
			}
			ask(c, "t2")
		}
		if st := c.Status(); st.Up || st.LastError == nil {
			t.Fatalf("%+v", st)
		}
		s.set(func(s *fakeSource) { s.delay = 0 })
		time.Sleep(5 * time.Second)
		id, o := ask(c, "t2")
		want(t, id, o, 2, Known)
		if !c.Status().Up {
			t.Fatal("not up again")
		}
	})
}

func TestCacheGarbage(t *testing.T) {
	s := newFakeSource(2)
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		ask(c, "t1")
		s.set(func(s *fakeSource) { s.tenants["t1"], s.tenants["t2"] = Entry{ID: -1}, Entry{} })
		for range 30 {
			time.Sleep(5 * time.Second)
			if id, o := lookup(c, "t1"); id != 1 || o != Known {
				t.Fatalf("%d %v", id, o)
			}
			if _, o := ask(c, "t2"); o != LookupFailed {
				t.Fatalf("garbage is %v", o)
			}
		}
	})
}

// TestCacheForgets: a deleted tenant is removed, but not if the whole source
// was emptied.
func TestCacheForgets(t *testing.T) {
	s := newFakeSource(100)
	all := s.tenants
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		use := func() (known int) {
			for i := 1; i <= 100; i++ {
				if _, o := lookup(c, fmt.Sprintf("t%d", i)); o == Known {
					known++
				}
			}
			return known
		}
		for i := 1; i <= 100; i++ {
			ask(c, fmt.Sprintf("t%d", i))
		}
		s.set(func(s *fakeSource) { s.tenants = map[string]Entry{} })
		for range 300 {
			time.Sleep(time.Second)
			if n := use(); n != 100 {
				t.Fatalf("an emptied source left %d of 100", n)
			}
			if _, o := ask(c, "t101"); o != LookupFailed { // it can be a real tenant
				t.Fatalf("an emptied source made %v of a name", o)
			}
		}
		if st := c.Status(); !st.Incomplete {
			t.Fatalf("not visible: %+v", st)
		}
		s.set(func(s *fakeSource) { s.tenants = all; delete(all, "t7") })
		for range 120 {
			time.Sleep(time.Second)
			use()
		}
		id, o := ask(c, "t7")
		want(t, id, o, 0, Unknown)
		if n := use(); n != 99 {
			t.Fatalf("%d known, want 99", n)
		}
	})
}

// TestCacheFlood: unknown names need limited memory and a limited number of
// queries, and do not push out known tenants.
func TestCacheFlood(t *testing.T) {
	harness.Thorough(t)
	cfg := testCacheConfig()
	cfg.Rate, cfg.Entries = 1000, 64*20
	s := newFakeSource(100)
	inCache(t, cfg, s, func(c *Cache) {
		for i := 1; i <= 100; i++ {
			ask(c, fmt.Sprintf("t%d", i))
		}
		const names, seconds = 40_000, 20
		asked := s.asked.Load()
		for i := range names {
			if i%(names/seconds) == 0 {
				time.Sleep(time.Second)
			}
			ask(c, fmt.Sprintf("nobody-%d", i))
		}
		if n := s.asked.Load() - asked; n > 2*(seconds+1)*1000+200 {
			t.Fatalf("%d questions in %d s", n, seconds)
		}
		st := c.Status()
		if st.Unknown > negativeEntries(cfg) || st.Known != 100 || st.RefusedRate == 0 {
			t.Fatalf("%+v", st)
		}
	})
}

func TestCacheIsBounded(t *testing.T) {
	cfg := testCacheConfig()
	cfg.Entries = cacheShards * 4
	s := newFakeSource(5000)
	inCache(t, cfg, s, func(c *Cache) {
		for i := 1; i <= 5000; i++ {
			if id, o := ask(c, fmt.Sprintf("t%d", i)); int(id) != i || o != Known {
				t.Fatalf("t%d: %d %v", i, id, o)
			}
			if _, o := lookup(c, "t1"); o == NotCached { // in use all the time
				t.Fatalf("t1 was evicted after %d others", i)
			}
		}
		if n := c.Len(); n > cfg.Entries {
			t.Fatalf("%d entries, the cap is %d", n, cfg.Entries)
		}
		if !c.hadNoRoom([]byte("t2")) || c.hadNoRoom([]byte("nobody")) {
			t.Fatal("the next lookup of an evicted tenant is like that of an invented one")
		}
	})
}

// TestCacheConcurrently is for the race detector.
func TestCacheConcurrently(t *testing.T) {
	cfg := testCacheConfig()
	cfg.TTL, cfg.Entries = time.Millisecond, 256
	s := newFakeSource(1000)
	c := NewCache(cfg, s, &PlanNumbers{})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() { c.Run(ctx); close(ended) }()
	var wg sync.WaitGroup
	var known atomic.Int64
	for g := range 8 {
		wg.Go(func() {
			for i := range 2000 {
				n := (i*7+g)%1000 + 1
				if f, o := c.Fetch(fmt.Appendf(nil, "t%d", n), uint64(g)); o == Known {
					known.Add(1)
					if int(f.ID) != n {
						t.Errorf("t%d is %d", n, f.ID)
					}
				}
				if i%500 == 0 {
					s.set(func(s *fakeSource) {
						if s.err = nil; i%1000 == 0 {
							s.err = errors.New("down")
						}
					})
				}
			}
		})
	}
	wg.Wait()
	if known.Load() == 0 {
		t.Error("no tenant was found")
	}
	cancel()
	<-ended
}

// TestCacheCopyFrom: after a reload with other limits, tenants are still served, also
// if the source is down.
func TestCacheCopyFrom(t *testing.T) {
	s := newFakeSource(100)
	inCache(t, testCacheConfig(), s, func(old *Cache) {
		for i := 1; i <= 100; i++ {
			ask(old, fmt.Sprintf("t%d", i))
		}
		s.set(func(s *fakeSource) { s.err = errors.New("down") })
		c := NewCache(testCacheConfig(), s, old.planNumbers)
		c.CopyFrom(old)
		for i := 1; i <= 100; i++ {
			id, o := lookup(c, fmt.Sprintf("t%d", i))
			want(t, id, o, ID(i), Known)
		}
	})
}

func TestOutageEndsWithoutLookups(t *testing.T) {
	for _, first := range []string{"t1", "unknown"} {
		s := newFakeSource(1)
		inCache(t, testCacheConfig(), s, func(c *Cache) {
			ask(c, first)
			s.set(func(s *fakeSource) { s.err = errors.New("away") })
			ask(c, "typo")
			if time.Sleep(5 * time.Minute); c.Status().Up {
				t.Error("it is up during the outage")
			}
			s.set(func(s *fakeSource) { s.err = nil })
			if time.Sleep(61 * time.Second); !c.Status().Up {
				t.Errorf("after a lookup of %s, it stays down", first)
			}
			before := s.asked.Load()
			if time.Sleep(time.Hour); s.asked.Load() != before {
				t.Error("it asks a source that is up")
			}
		})
	}
}
