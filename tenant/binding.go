package tenant

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// This file binds what a cache has of a tenant, such as a key or a host, to the tenant's ID. A source returns only the
// name, and a new tenant can have the name of a removed one.

// binding is a result of a source, and the tenant for which it counts.
type binding[T comparable] struct {
	value     T
	tenant    string
	who       Who         // zero: not known yet
	outdated  atomic.Bool // the source must confirm it before its next use
	isDoubted atomic.Bool // it is outdated, and does not count during an outage either
	isOrphan  atomic.Bool // its tenant was missing at the last use, which has outdated it or the binding before it
}

// bindings gives each binding a number, from 1, which a Cache has as the ID of an entry. It never forgets one.
type bindings[T comparable] struct {
	mu        sync.Mutex // guards the maps, and changes of list
	latest    map[T]ID
	doubtedAt map[T]time.Time
	list      atomic.Pointer[[]*binding[T]]
}

func (b *bindings[T]) all() []*binding[T] {
	if p := b.list.Load(); p != nil {
		return *p
	}
	return nil
}

// number returns the number for a result that the source has just given. A zero who stands for the last known one.
func (b *bindings[T]) number(value T, tenant string, who Who) ID {
	b.mu.Lock()
	defer b.mu.Unlock()
	list, isOrphan := b.all(), false
	if n := b.latest[value]; n > 0 {
		last := list[n-1]
		if who = cmp.Or(who, last.who); who == last.who && !last.outdated.Load() {
			return n
		}
		last.outdated.Store(true)
		isOrphan = who == last.who && last.isOrphan.Load()
	}
	if b.latest == nil {
		b.latest = map[T]ID{}
	}
	next := &binding[T]{value: value, tenant: tenant, who: who}
	next.isOrphan.Store(isOrphan)
	list = append(list, next) // readers of the old slice do not see it
	b.list.Store(&list)
	b.latest[value] = ID(len(list))
	return ID(len(list))
}

func (b *bindings[T]) has(value T) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.latest[value] > 0
}

// doubt makes the entries with a value wait for the source at their next use. It is for credentials, which can have been deleted.
func (b *bindings[T]) doubt(value T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.doubtedAt == nil {
		b.doubtedAt = map[T]time.Time{}
	}
	maps.DeleteFunc(b.doubtedAt, func(_ T, at time.Time) bool { return time.Since(at) > forcedMemory })
	b.doubtedAt[value] = time.Now()
	for _, e := range b.all()[:b.latest[value]] { // entries that were not used lately can have an earlier one
		if e.value == value {
			e.isDoubted.Store(true)
			e.outdated.Store(true)
		}
	}
}

func (b *bindings[T]) isDoubtedSince(value T, since time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.doubtedAt[value].After(since)
}

// find returns the binding of an alias, or else nil, and the outcome of its last lookup: that of the tenant if there is a
// binding. It takes no lock if both caches have fresh entries that agree.
func (b *bindings[T]) find(r *Resolver, c *Cache, alias []byte, client uint64, now int64) (*binding[T], Outcome) {
	f, outcome := c.Lookup(alias, now)
	isConfirmed := outcome == NotCached
	if isConfirmed {
		f, outcome = c.Fetch(alias, client)
	}
	if outcome != Known {
		return nil, outcome
	}
	found := b.all()[f.ID-1]
	owner, outcome := found.findOwner(r, isConfirmed, client, now)
	isOutdated := found.outdated.Load()
	if outcome == Unknown && (isConfirmed || !isOutdated) { // otherwise the tenant can have a new name
		return found.unlessDeleted(r, outcome)
	}
	if outcome == LookupFailed || owner.Who() == found.who && !isOutdated {
		return found, outcome
	}
	if !isConfirmed {
		l := c.awaitLookup(alias, client)
		switch {
		case l != nil && l.outcome == Unknown:
			return nil, Unknown
		case l != nil && l.isConfirmed:
			f = l.facts
		case l != nil && l.isMissing: // a change was announced, or its tenant is gone: so it ends even if others are missing too
			c.save(string(alias), Entry{}, ErrNotFound, true)
			return nil, Unknown
		case outcome == Unknown || owner.Who() == found.who && !found.isDoubted.Load(): // entries outlast an outage
			return found.unlessDeleted(r, outcome)
		default:
			return nil, LookupFailed
		}
		found = b.all()[f.ID-1]
		if owner, outcome = found.findOwner(r, false, client, now); errorOf(outcome) != nil {
			return found.unlessDeleted(r, outcome)
		}
	}
	if found.isDoubted.Load() { // since the source has answered
		return found, outcome
	}
	n := b.number(found.value, found.tenant, owner.Who())
	c.saveLocal(string(alias), Entry{ID: n}, nil, false)
	return b.all()[n-1], outcome
}

// findOwner is findTenant for the tenant of b. If that has gone, it can have a new name, so the source is asked once more.
func (b *binding[T]) findOwner(r *Resolver, anew bool, client uint64, now int64) (Facts, Outcome) {
	owner, outcome := r.findTenant(b.tenant, anew, client, now)
	if isOrphan := outcome == Unknown && b.who.ID != 0; isOrphan != b.isOrphan.Load() && outcome != LookupFailed {
		if isOrphan {
			b.outdated.Store(true)
		}
		b.isOrphan.Store(isOrphan)
	}
	return owner, outcome
}

// unlessDeleted returns what find does, given the outcome of the lookup of the tenant.
func (b *binding[T]) unlessDeleted(r *Resolver, outcome Outcome) (*binding[T], Outcome) {
	if outcome == Unknown && r.isDeleted(b.tenant, b.who) {
		return nil, Unknown
	}
	return b, outcome
}

// findTenant looks up a tenant, and can wait for the directory. A new alias can be the first sign of a new tenant with
// an old name, so anew asks the directory even if the cache has the name.
func (r *Resolver) findTenant(name string, anew bool, client uint64, now int64) (Facts, Outcome) {
	if r.directory == nil {
		return Facts{}, Unknown
	}
	buffer := r.borrow()
	defer r.buffers.Put(buffer)
	b := append(buffer[:0], name...)
	f, outcome := r.directory.Lookup(b, now)
	if outcome == NotCached {
		f, outcome = r.directory.Fetch(b, client)
	} else if c, isCache := r.directory.(*Cache); anew && isCache {
		if newer, o, isConfirmed := c.fetchAgain(b, client); isConfirmed {
			f, outcome = newer, o
		}
	}
	return r.afterDeletions(b, f, outcome)
}
