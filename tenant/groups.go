package tenant

import (
	"errors"
	"slices"
	"sync"
	"time"
)

// This file finds the tenants among the groups of a user. Most groups, such as "Everyone", are none, and must neither
// delay the user nor keep them out while the directory is down.

// Groups is the texts of a token that can be tenants.
type Groups struct {
	List         []string
	AreIssuerIDs bool
	Wanted       []byte    // the tenant that the request names; empty: none
	Issued       time.Time // of the token; names that earlier tenants had then do not count
}

// Matches is what the directory has of Groups. The search ends with the wanted tenant, or without one with the second.
type Matches struct {
	Tenant     string // the wanted one if it is there; empty: there is none
	HasSeveral bool
	HasFailed  bool // a lookup has failed, so there can be more
}

func (m *Matches) add(name string, err error, wanted []byte) {
	switch {
	case err != nil:
		m.HasFailed = m.HasFailed || !errors.Is(err, ErrNotFound)
	case m.Tenant == "" || name == string(wanted):
		m.Tenant = name
	case name != m.Tenant:
		m.HasSeveral = true
	}
}

func (m *Matches) isFinal(wanted []byte) bool {
	if len(wanted) == 0 {
		return m.HasSeveral
	}
	return m.Tenant == string(wanted)
}

// MatchGroups finds the tenants among groups. If the cache has all of them, it allocates nothing. Otherwise it can wait
// for the directory.
func (r *Resolver) MatchGroups(g Groups, client uint64, now int64) (m Matches) {
	cache, areIDs := r.cacheOf(g.AreIssuerIDs), g.AreIssuerIDs
	b := r.borrow()
	defer r.buffers.Put(b)
	var open []string
	for _, group := range g.List {
		if !areIDs {
			if was, err := r.WasOfEarlierTenant(group, g.Issued, client); was {
				m.HasFailed = m.HasFailed || err != nil
				continue
			}
		}
		if cache != nil {
			if _, outcome := cache.Lookup(append(b[:0], group...), now); outcome == NotCached {
				open = append(open, group)
				continue
			}
		}
		name, err := r.TenantOfGroup(group, areIDs, client, now)
		if m.add(name, err, g.Wanted); m.isFinal(g.Wanted) {
			return m
		}
	}
	if m.Tenant != "" && len(g.Wanted) == 0 { // the others could only cause a refusal
		open = slices.DeleteFunc(open, func(group string) bool { return cache.recheckMissing([]byte(group), client, now) })
	}
	for len(open) > 0 && !m.isFinal(g.Wanted) {
		n := min(len(open), max(cache.cfg.Concurrency/2, 1)) // more would wait in the queue until they time out
		names, errs := r.fetchGroups(open[:n], areIDs, client, now)
		for i, name := range names {
			m.add(name, errs[i], g.Wanted)
		}
		open = open[n:]
	}
	return m
}

// TenantOfGroup returns the tenant that has a name, or an issuer's ID. It can block until the timeout of the directory.
func (r *Resolver) TenantOfGroup(group string, isIssuerID bool, client uint64, now int64) (string, error) {
	if isIssuerID {
		return r.TenantOfIssuerID(group, client, now)
	}
	return group, r.RequireTenant(group, client, now)
}

// cacheOf returns the cache of the names or of the issuer's IDs; nil: there is none.
func (r *Resolver) cacheOf(issuerIDs bool) *Cache {
	if !issuerIDs {
		cache, _ := r.directory.(*Cache)
		return cache
	} else if a := r.credentials.IssuerIDs; a != nil {
		return a.cache
	}
	return nil
}

// fetchGroups looks up all groups at the same time.
func (r *Resolver) fetchGroups(groups []string, areIDs bool, client uint64, now int64) ([]string, []error) {
	names, errs := make([]string, len(groups)), make([]error, len(groups))
	var lookups sync.WaitGroup
	for i, group := range groups {
		lookups.Go(func() { names[i], errs[i] = r.TenantOfGroup(group, areIDs, client, now) })
	}
	lookups.Wait()
	return names, errs
}
