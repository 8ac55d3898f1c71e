package tenant

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Fetch implements Directory.
func (c *Cache) Fetch(name []byte, client uint64) (Facts, Outcome) {
	if f, o := c.Lookup(name, time.Now().UnixNano()); o != NotCached {
		return f, o
	}
	f, o, _ := c.fetchAgain(name, client)
	return c.orRefusal(name, f, o)
}

// fetchAgain waits for a lookup, whatever the cache has. isConfirmed says that the source has just had the name.
func (c *Cache) fetchAgain(name []byte, client uint64) (_ Facts, _ Outcome, isConfirmed bool) {
	if l := c.awaitLookup(name, client); l != nil {
		return l.facts, l.outcome, l.isConfirmed
	}
	return Facts{}, LookupFailed, false
}

// awaitLookup returns a lookup that has ended; nil: there was none in time.
func (c *Cache) awaitLookup(name []byte, client uint64) *nameLookup {
	now := time.Now().UnixNano()
	if c.ctx.Err() != nil || now < c.sourceRetryAt.Load() {
		c.stats.refusedDown.Add(1)
		return nil
	}
	l, start := c.queue.join(name, client, c.hadNoRoom(name), now)
	if l == nil {
		c.stats.refusedRate.Add(1)
		return nil
	}
	if start {
		go c.runLookups()
	}
	t := time.NewTimer(c.cfg.Timeout)
	defer t.Stop()
	timedOut := false
	select {
	case <-l.done:
	case <-t.C:
		timedOut = true
	}
	switch {
	case !l.started.Load():
		c.stats.refusedBusy.Add(1)
		return nil
	case timedOut:
		c.stats.waitTimeouts.Add(1)
		return nil
	}
	return l
}

// recheckMissing reports whether the last lookup of a name, however old, has found no tenant. If so, it starts another
// one, and does not wait for it.
func (c *Cache) recheckMissing(name []byte, client uint64, now int64) bool {
	var k key
	sh := c.keyAndShard(&k, name)
	sh.mu.Lock()
	wasMissing := sh.unknown.get(&k) != nil
	sh.mu.Unlock()
	if wasMissing && now >= c.sourceRetryAt.Load() {
		if _, start := c.queue.join(name, client, false, now); start {
			go c.runLookups()
		}
	}
	return wasMissing
}

// runLookups looks up the names in the queue until there are none.
func (c *Cache) runLookups() {
	for l := c.queue.next(); l != nil; l = c.queue.next() {
		c.lookUp(l)
		c.queue.end(l)
	}
}

// lookupTriesMax is how often a name is looked up for those who wait, if the tenant changes each time.
const lookupTriesMax = 3

func (c *Cache) lookUp(l *nameLookup) {
	for range lookupTriesMax {
		if isOutdated := c.lookUpOnce(l); !isOutdated {
			return
		}
	}
}

func (c *Cache) lookUpOnce(l *nameLookup) (isOutdated bool) {
	began := time.Now()
	started := began.UnixNano()
	if c.ctx.Err() != nil || !c.allowSourceQuery(started) {
		c.stats.refusedDown.Add(1)
		return false
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.cfg.Timeout)
	defer cancel()
	wasUp := c.sourceRetryAt.Load() == 0
	e, err := c.query(ctx, l.name)
	ctx, cancel = context.WithTimeout(c.ctx, c.cfg.Timeout) // the name can have used up the time
	defer cancel()
	isMissing := errors.Is(err, ErrNotFound)
	if isMissing && !c.sourceSeemsComplete(ctx, started) {
		err = errIncomplete
	} else if c.canBeDueToName(err, wasUp) {
		// Its result decides whether the source is down.
		if c.probeSource(ctx, started) && c.lastSuccessStartedAt.Load() >= started {
			c.stats.badRows.add(l.name, err)
		}
	}
	facts, outcome := c.saveUnlessOlder(began, l.name, e, err, c.believesMissing)
	if outcome == NotCached {
		return true
	}
	l.facts, l.outcome, l.isMissing, l.isConfirmed = facts, outcome, isMissing, err == nil && errorOf(outcome) == nil
	return false
}

// canBeDueToName reports whether only the lookup of a known tenant can tell an outage from a name or a row that the source
// cannot handle. Any client can choose a name. After an unspecific error, this matters only if the source has just been
// reported as failing, or would soon count as down.
func (c *Cache) canBeDueToName(err error, wasUp bool) bool {
	if err == nil || errors.Is(err, ErrNotFound) {
		return false
	}
	failures := c.failures.Load()
	return errors.Is(err, ErrInvalidResponse) || wasUp && (failures == 1 || failures >= downAfterFailures-1)
}

// allowSourceQuery returns true if the source is up. If it is down, it returns
// true once per downRetryInterval. This uses up the try, so call it only before
// a query.
func (c *Cache) allowSourceQuery(now int64) bool {
	till := c.sourceRetryAt.Load()
	return till == 0 || now >= till && c.sourceRetryAt.CompareAndSwap(till, now+int64(downRetryInterval))
}

// sourceSeemsComplete reports whether the source seems complete, after it did
// not have a tenant. started is when that query began. The source must have at
// least one of the known tenants. Otherwise, if a table was emptied, tenants
// with their own domain would end in the shared one.
func (c *Cache) sourceSeemsComplete(ctx context.Context, started int64) bool {
	if c.believesMissing || started <= c.lastSuccessStartedAt.Load() {
		return true
	}
	if time.Now().UnixNano() < c.incompleteUntil.Load() && c.hasOtherThan("") { // else the entries that it lacked were rightly removed since
		return false
	}
	return c.probeSource(ctx, started)
}

// sourceProbe is a search for a known tenant in the source. found is valid when done is closed.
type sourceProbe struct {
	startedAt int64 // in Unix nanoseconds
	done      chan struct{}
	found     bool
}

// probeSource returns the result of a hasKnownTenant that began after a time. Lookups that began together share one.
func (c *Cache) probeSource(ctx context.Context, after int64) bool {
	for {
		p := c.probe.Load()
		if p != nil && p.startedAt > after {
			select {
			case <-p.done:
				return p.found
			case <-ctx.Done():
				return false
			}
		}
		if own := (&sourceProbe{startedAt: time.Now().UnixNano(), done: make(chan struct{})}); c.probe.CompareAndSwap(p, own) {
			defer close(own.done)
			own.found = c.hasKnownTenant(ctx)
			return own.found
		}
	}
}

// hasKnownTenant reports whether the source has one of a few known tenants, or none is known.
func (c *Cache) hasKnownTenant(ctx context.Context) bool {
	known, isDoubtful := c.sampleKnownNames(quickKnownNamesSampleSize, ""), false
	for _, name := range known {
		switch _, err := c.query(ctx, name); {
		case err == nil:
			return true
		case errors.Is(err, ErrInvalidResponse) || errors.Is(err, errRefusedKnown): // it can be about this one alone
			isDoubtful = true
		case !errors.Is(err, ErrNotFound):
			return false
		}
	}
	if isDoubtful {
		return false
	}
	if len(known) > 0 && !c.believesMissing {
		c.markIncomplete()
	}
	return len(known) == 0
}

// markIncomplete makes the cache ignore for a while that tenants are missing.
func (c *Cache) markIncomplete() {
	c.incompleteUntil.Store(time.Now().UnixNano() + int64(incompleteFor))
	c.stats.incomplete.Add(1)
}

// errRefusedKnown marks the refusal of a name that the source has accepted before. It counts as a failure of the source, until
// another tenant is found.
var errRefusedKnown = errors.New("")

// query queries the source for one name, and updates the state of the source.
func (c *Cache) query(ctx context.Context, name string) (e Entry, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("internal error (panic): %v; please report this bug", p)
			c.stats.panics.Add(1)
		}
		if errors.Is(err, ErrRefusedName) && c.isKnown(name) {
			err = fmt.Errorf("%s%w", strings.TrimPrefix(err.Error(), ErrRefusedName.Error()+": "), errRefusedKnown)
		}
		c.recordResult(name, err)
		c.stats.badRows.record(name, err)
	}()
	started := time.Now().UnixNano()
	defer func() {
		if err == nil && started > c.lastSuccessStartedAt.Load() {
			c.lastSuccessStartedAt.Store(started)
		}
	}()
	if e, err = c.source.Lookup(ctx, name); err == nil {
		err = c.checkID(&e)
	}
	return e, err
}

// isKnown reports whether the cache has a tenant. It starts no refresh.
func (c *Cache) isKnown(name string) bool {
	var k key
	sh := c.keyAndShard(&k, []byte(name))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.known.get(&k) != nil
}

// recordResult updates the state of the source after a query.
func (c *Cache) recordResult(name string, err error) {
	switch {
	case err == nil:
		c.stats.found.Add(1)
	case errors.Is(err, ErrNotFound):
		c.stats.notFound.Add(1)
	case c.ctx.Err() != nil:
		return // Jetway is stopping
	default:
		c.stats.failed.Add(1)
		c.stats.lastFailed.Store(new(name))
		c.stats.lastError.Store(&SourceError{Time: time.Now(), Text: errorText(err)})
		if errors.Is(err, ErrInvalidResponse) {
			if !errors.Is(err, ErrRefusedName) || c.lastSuccessStartedAt.Load() == 0 {
				c.stats.invalidResponse.Store(true)
			}
			return // the source works: a pause would not help
		}
		if c.failures.Add(1) >= downAfterFailures {
			c.sourceRetryAt.Store(time.Now().Add(downRetryInterval).UnixNano())
		}
		return
	}
	c.failures.Store(0)
	c.stats.invalidResponse.Store(false)
	if c.sourceRetryAt.Load() != 0 {
		c.sourceRetryAt.Store(0)
	}
}
