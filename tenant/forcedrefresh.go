package tenant

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"
)

// forcedMemory is how long a forced refresh is remembered. No lookup takes longer.
const forcedMemory = time.Minute

// forcedRefreshes has when the last successful Refresh of each name began.
type forcedRefreshes struct {
	mu       sync.RWMutex // guards all below; held while a result is saved
	beganAt  map[string]time.Time
	tidiedAt time.Time
}

// Refresh looks a tenant up at once, whatever the cache has. After an error, the entry stays as it is.
func (c *Cache) Refresh(ctx context.Context, name string) error {
	began := time.Now()
	e, err := c.queryForRefresh(ctx, name)
	if errors.Is(err, ErrNotFound) && !c.sourceSeemsComplete(ctx, began.UnixNano()) && c.hasOtherThan(name) {
		err = errIncomplete
	}
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	f := &c.forced
	f.mu.Lock()
	defer f.mu.Unlock()
	if !began.Before(f.beganAt[name]) {
		f.noteLocked(name, began)
		c.save(name, e, err, true)
	}
	return nil
}

func (f *forcedRefreshes) noteLocked(name string, began time.Time) {
	if f.beganAt == nil {
		f.beganAt = map[string]time.Time{}
	}
	if time.Since(f.tidiedAt) > forcedMemory {
		f.tidiedAt = time.Now()
		maps.DeleteFunc(f.beganAt, func(_ string, at time.Time) bool { return time.Since(at) > forcedMemory })
	}
	f.beganAt[name] = began
}

func (c *Cache) hasOtherThan(name string) bool { return len(c.sampleKnownNames(1, name)) > 0 }

// saveUnlessOlder is save for a lookup that began at some time. It does not undo a Refresh that began later.
func (c *Cache) saveUnlessOlder(began time.Time, name string, e Entry, err error, mayRemove bool) (Facts, Outcome) {
	c.forced.mu.RLock()
	defer c.forced.mu.RUnlock()
	if began.Before(c.forced.beganAt[name]) {
		if f, o := c.Lookup([]byte(name), time.Now().UnixNano()); o != NotCached {
			return f, o
		}
		return Facts{}, LookupFailed
	}
	return c.save(name, e, err, mayRemove)
}

// Forget makes the next request of a tenant wait for a lookup, unless it was just refreshed.
func (c *Cache) Forget(name string) {
	c.forced.mu.RLock()
	defer c.forced.mu.RUnlock()
	if time.Since(c.forced.beganAt[name]) >= forcedMemory/6 {
		c.forget(name)
	}
}

func (c *Cache) forget(name string) {
	var k key
	sh := c.keyAndShard(&k, []byte(name))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.known.remove(&k)
}

// ForgetAll makes the next use of each name wait for a lookup. Peers that have an entry from here look it up again. c can be nil.
func (c *Cache) ForgetAll() {
	if c == nil {
		return
	}
	var names []string
	c.Each(func(name []byte, _ Facts) bool { names = append(names, string(name)); return true })
	for _, name := range names {
		c.forget(name)
		if peers := c.exchange.Load(); peers != nil {
			peers.add(name)
		}
	}
	c.ForgetUnknown()
}

// ForgetUnknown makes the next use of each name that the source has lacked wait for a lookup. c can be nil.
func (c *Cache) ForgetUnknown() {
	for i := 0; c != nil && i < len(c.shards); i++ {
		sh := &c.shards[i]
		sh.mu.Lock()
		entries := sh.unknown.table.Load().entries
		for n := range entries {
			entries[n].freshUntil.Store(0)
		}
		sh.mu.Unlock()
	}
}
