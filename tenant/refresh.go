package tenant

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/loop"
)

// Run refreshes stale entries that are in use, until ctx ends. Then it waits
// for running queries and starts no new ones.
func (c *Cache) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for range refreshGoroutines {
		wg.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case name := <-c.namesToRefresh:
					c.refreshOne(ctx, name)
				}
			}
		})
	}
	wg.Go(func() { c.watchOutage(ctx) })
	c.watchClock(ctx)
	wg.Wait()
	c.cancel()
	for !c.queue.idle() { // their context has ended
		time.Sleep(time.Millisecond)
	}
	return nil
}

// outageCheckEvery is shorter than the time that an alert waits.
const outageCheckEvery = 30 * time.Second

// watchOutage notices that the source is back even if no request needs it.
func (c *Cache) watchOutage(ctx context.Context) {
	for loop.Pause(ctx, outageCheckEvery) {
		if last := c.stats.lastError.Load(); c.failures.Load() > 0 && last != nil && time.Since(last.Time) >= outageCheckEvery {
			if c.probeOther(ctx, ""); !c.hasOtherThan("") {
				c.queryForRefresh(ctx, *c.stats.lastFailed.Load())
			}
		}
	}
}

// refreshOne looks up a known tenant again.
func (c *Cache) refreshOne(ctx context.Context, name string) {
	if !c.allowSourceQuery(time.Now().UnixNano()) {
		c.stats.refreshFailures.Add(1)
		c.postponeRefresh(name, time.Now().UnixNano())
		return
	}
	began, wasUp := time.Now(), c.sourceRetryAt.Load() == 0
	e, err := c.queryForRefresh(ctx, name)
	if c.canBeDueToName(err, wasUp) {
		if c.probeOther(ctx, name); c.lastSuccessStartedAt.Load() >= began.UnixNano() { // so no outage shows that its entry is kept
			c.stats.badRows.put(BadRow{name, errorText(err), true, time.Now()})
		}
	}
	gone := errors.Is(err, ErrNotFound) && (c.believesMissing || c.othersExist(ctx, name))
	if err != nil && !gone {
		c.stats.refreshFailures.Add(1)
	}
	c.saveUnlessOlder(began, name, e, err, gone)
}

// probeOther looks up other known tenants after one has failed, so that its row alone is no outage.
func (c *Cache) probeOther(ctx context.Context, but string) {
	for _, name := range c.sampleKnownNames(quickKnownNamesSampleSize, but) {
		if _, err := c.queryForRefresh(ctx, name); !errors.Is(err, ErrInvalidResponse) && !errors.Is(err, errRefusedKnown) {
			return
		}
	}
}

func (c *Cache) queryForRefresh(ctx context.Context, name string) (Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, max(refreshTimeout, c.cfg.Timeout))
	defer cancel()
	return c.query(ctx, name)
}

// othersExist looks up other known tenants, after one was missing. So it can
// distinguish a deleted tenant from a source that is empty or the wrong one. It
// returns true if most of them exist. Otherwise no tenant is removed from the
// cache.
func (c *Cache) othersExist(ctx context.Context, but string) bool {
	if c.Witness != nil && !c.hasOtherThan(but) {
		ctx, cancel := context.WithTimeout(ctx, max(refreshTimeout, c.cfg.Timeout))
		defer cancel()
		if c.Witness.hasKnownTenant(ctx) {
			return true
		}
	}
	now := time.Now().UnixNano()
	if now < c.incompleteUntil.Load() {
		return false
	}
	found, missing, isDoubtful := 0, 0, false
	for _, name := range c.sampleKnownNames(knownNamesSampleSize, but) {
		switch _, err := c.queryForRefresh(ctx, name); {
		case err == nil:
			found++
		case errors.Is(err, ErrNotFound):
			missing++
		case isOfRow(err): // its entry stays in the cache, so it must not keep all others there
			isDoubtful = true
		default:
			return false
		}
	}
	if found <= missing && !isDoubtful {
		c.markIncomplete()
	}
	return found > missing
}

// sampleKnownNames returns up to n known names, except but. They are from
// different shards if possible.
func (c *Cache) sampleKnownNames(n int, but string) []string {
	start, not := rand.IntN(cacheShards), []string{but}
	for range n {
		for i := range c.shards {
			sh := &c.shards[(start+i)%cacheShards]
			sh.mu.Lock()
			name := sh.known.anyBut(not...)
			sh.mu.Unlock()
			if name != "" {
				not = append(not, name)
			}
			if len(not) > n {
				return not[1:]
			}
		}
	}
	return not[1:]
}

// cacheStats are the counters and the last error of a Cache.
type cacheStats struct {
	found, notFound, failed, panics                        atomic.Uint64
	waitTimeouts, refusedDown, refusedBusy, refusedRate    atomic.Uint64
	refreshesDropped, refreshFailures, evicted, incomplete atomic.Uint64
	fromPeers                                              atomic.Uint64
	invalidResponse                                        atomic.Bool
	lastError, badSettings                                 atomic.Pointer[SourceError]
	lastFailed                                             atomic.Pointer[string] // the name in the query of lastError
	badRows                                                badRows
	lastOfPlan                                             [plansMax + 1]atomic.Pointer[string] // a tenant, by Facts.Plan
}

// SourceError is the last error of a source.
type SourceError struct {
	Time   time.Time
	Text   string
	Tenant string // that it is about; empty: none
}

// CacheStatus is the state of a Cache and its source.
type CacheStatus struct {
	Up         bool // the latest queries got valid responses
	Incomplete bool // too many known tenants are missing; none is removed
	Known      int  // number of tenants in the cache
	Unknown    int  // number of names that do not exist
	Found      uint64
	NotFound   uint64
	Failed     uint64
	// Number of requests without a result, because a limit did not allow the
	// lookup or it took too long.
	RefusedDown, RefusedBusy, RefusedRate, WaitTimeouts uint64
	RefreshFailures                                     uint64 // refreshes without success, which kept the old entry
	Evicted                                             uint64
	FromPeers                                           uint64       // number of tenants received from peers
	LastError                                           *SourceError // nil: no error yet
	BadSettings                                         *SourceError // the last ones that could not be read; nil: none yet
	BadRows                                             []BadRow     // the latest few; empty unless Up
}

// Status returns the current state.
func (c *Cache) Status() CacheStatus {
	st := &c.stats
	s := CacheStatus{
		Up:         c.failures.Load() == 0 && !st.invalidResponse.Load(),
		Incomplete: time.Now().UnixNano() < c.incompleteUntil.Load(),
		Found:      st.found.Load(), NotFound: st.notFound.Load(), Failed: st.failed.Load(),
		RefusedDown: st.refusedDown.Load(), RefusedBusy: st.refusedBusy.Load(), RefusedRate: st.refusedRate.Load(),
		WaitTimeouts: st.waitTimeouts.Load(), RefreshFailures: st.refreshFailures.Load(), Evicted: st.evicted.Load(), FromPeers: st.fromPeers.Load(), LastError: st.lastError.Load(), BadSettings: st.badSettings.Load(),
	}
	if s.Up {
		s.BadRows = st.badRows.recent()
	}
	for i := range c.shards {
		sh := &c.shards[i]
		sh.mu.Lock()
		s.Known += sh.known.len()
		s.Unknown += sh.unknown.len()
		sh.mu.Unlock()
	}
	return s
}
