package tenant

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// forcedMemory is how long a forced refresh is remembered. No lookup takes longer.
const forcedMemory = time.Minute

// forcedRefreshes has the last successful Refresh, Drop or Forget of each name.
type forcedRefreshes struct {
	mu       sync.RWMutex // guards all below; held while a result is saved
	last     map[string]forcedRefresh
	tidiedAt time.Time

	allForgottenAt time.Time
}

// forcedRefresh outdates the lookups that have begun before it.
type forcedRefresh struct {
	began    time.Time
	isForget bool
}

// Refresh looks a tenant up at once, whatever the cache has. After an error, the entry stays as it is.
func (c *Cache) Refresh(ctx context.Context, name string) error {
	err := errOutdated
	for try := 0; err == errOutdated && try < lookupTriesMax; try++ {
		err = c.refreshOnce(ctx, name)
	}
	return err
}

var errOutdated = errors.New("the tenant has changed during each lookup")

func (c *Cache) refreshOnce(ctx context.Context, name string) error {
	began := time.Now()
	e, err := c.queryForRefresh(ctx, name)
	if errors.Is(err, ErrInvalidResponse) {
		c.probeOther(ctx, name)
	}
	if errors.Is(err, ErrNotFound) && !c.sourceSeemsComplete(ctx, began.UnixNano()) && c.hasOtherThan(name) {
		err = errIncomplete
	}
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	f := &c.forced
	f.mu.Lock()
	defer f.mu.Unlock()
	switch last := f.last[name]; {
	case began.Before(f.allForgottenAt), last.isForget && began.Before(last.began):
		return errOutdated
	case !began.Before(last.began):
		f.noteLocked(name, forcedRefresh{began: began})
		c.save(name, e, err, true)
	}
	return nil
}

// NamesOf returns the cached names that have one of the IDs. A former name stays until it is used or refreshed, so a
// renamed tenant can have several. It reads all entries.
func (c *Cache) NamesOf(ids ...ID) (names []string) {
	if !slices.ContainsFunc(ids, func(id ID) bool { return id > 0 }) { // the others follow from one name
		return nil
	}
	ids = slices.Sorted(slices.Values(ids))
	for i := range c.shards {
		sh := &c.shards[i]
		sh.mu.Lock()
		t := sh.known.table.Load()
		for n := range t.entries {
			l := &t.entries[n]
			if _, has := slices.BinarySearch(ids, ID(l.id.Load())); has && l.meta.Load() != 0 {
				names = append(names, string(t.nameAt(n, nil)))
			}
		}
		sh.mu.Unlock()
	}
	return names
}

func (f *forcedRefreshes) noteLocked(name string, r forcedRefresh) {
	if f.last == nil {
		f.last = map[string]forcedRefresh{}
	}
	if time.Since(f.tidiedAt) > forcedMemory {
		f.tidiedAt = time.Now()
		maps.DeleteFunc(f.last, func(_ string, r forcedRefresh) bool { return time.Since(r.began) > forcedMemory })
	}
	f.last[name] = r
}

func (c *Cache) hasOtherThan(name string) bool { return len(c.sampleKnownNames(1, name)) > 0 }

// saveUnlessOlder is save for a lookup that began at some time. It does not undo what has been forced since,
// and returns NotCached if that has left no entry.
func (c *Cache) saveUnlessOlder(began time.Time, name string, e Entry, err error, mayRemove bool) (Facts, Outcome) {
	c.forced.mu.RLock()
	defer c.forced.mu.RUnlock()
	if began.Before(c.forced.allForgottenAt) { // an entry can be one that is about to go
		return Facts{}, NotCached
	}
	if began.Before(c.forced.last[name].began) {
		return c.Lookup([]byte(name), time.Now().UnixNano())
	}
	return c.save(name, e, err, mayRemove)
}

// Forget makes the next request of a tenant wait for a new lookup, unless it was just refreshed.
func (c *Cache) Forget(name string) {
	c.forced.mu.Lock()
	defer c.forced.mu.Unlock()
	if last := c.forced.last[name]; last.isForget || time.Since(last.began) >= forcedMemory/6 {
		c.forget(name)
		c.forced.noteLocked(name, forcedRefresh{began: time.Now(), isForget: true})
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
	c.forced.mu.Lock()
	c.forced.allForgottenAt = time.Now()
	c.forced.mu.Unlock()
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
		sh.unknown.expireAll()
		sh.mu.Unlock()
	}
}
