package admission

import (
	"cmp"
	"slices"
	"sync"

	"jetway/tenant"
)

const (
	usageShards = 16
	// usageTenantsMax is how many tenants a shard counts separately. It counts all
	// others together. This is far more than Top returns, so the busiest tenants
	// are rarely replaced.
	usageTenantsMax = 64
	// replacementCandidates is how many tenants are compared to find one to
	// replace.
	replacementCandidates = 8
)

// UsageCounter counts requests by tenant. It counts the busiest tenants
// separately and all others together, so its size is constant. It is safe for
// concurrent use.
type UsageCounter struct {
	// NameOf returns the name of a tenant that can have been renamed; empty: the one of its last request. May be nil.
	NameOf func(tenant.ID) string

	shards [usageShards]usageShard
}

type usageShard struct {
	mu              sync.Mutex // guards all below
	counts          []*usageCount
	byID            map[tenant.ID]*usageCount
	other           Usage
	replacePosition int
}

// usageCount includes the name itself, so that replacing a tenant allocates
// nothing.
type usageCount struct {
	id                  tenant.ID
	requests, overLimit uint64
	nameLength          uint8
	name                [tenant.MaxName]byte
}

// Usage is the number of requests of one tenant.
type Usage struct {
	Name      string
	ID        tenant.ID
	Requests  uint64
	OverLimit uint64 // over a limit, including dry runs
}

func (u *UsageCounter) init() {
	for i := range u.shards {
		u.shards[i].byID = map[tenant.ID]*usageCount{}
	}
}

// Count counts one request of a tenant. It does not keep a reference to name.
func (u *UsageCounter) Count(id tenant.ID, name []byte, overLimit bool) {
	sh := &u.shards[uint64(id)*0x9e3779b97f4a7c15>>60]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.byID[id]
	if c == nil {
		c = sh.newCount()
		c.id, c.requests, c.overLimit = id, 0, 0
		sh.byID[id] = c
	}
	c.nameLength = uint8(copy(c.name[:], name)) // any directory can rename a tenant
	c.requests++
	if overLimit {
		c.overLimit++
	}
}

// Forget counts a tenant among the others.
func (u *UsageCounter) Forget(id tenant.ID) {
	sh := &u.shards[uint64(id)*0x9e3779b97f4a7c15>>60]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if c := sh.byID[id]; c != nil {
		sh.other.Requests += c.requests
		sh.other.OverLimit += c.overLimit
		sh.counts = slices.DeleteFunc(sh.counts, func(other *usageCount) bool { return other == c })
		delete(sh.byID, id)
	}
}

// newCount returns a usageCount for a new tenant. If there is none left, it
// takes that of the least busy of a few tenants, and adds its requests to the
// others.
func (sh *usageShard) newCount() *usageCount {
	if len(sh.counts) < usageTenantsMax {
		c := &usageCount{}
		sh.counts = append(sh.counts, c)
		return c
	}
	least := sh.counts[sh.replacePosition]
	for i := range replacementCandidates {
		if c := sh.counts[(sh.replacePosition+i)%usageTenantsMax]; c.requests < least.requests {
			least = c
		}
	}
	sh.replacePosition = (sh.replacePosition + replacementCandidates) % usageTenantsMax
	delete(sh.byID, least.id)
	sh.other.Requests += least.requests
	sh.other.OverLimit += least.overLimit
	return least
}

// Top returns the n busiest tenants, the busiest first, and the sum of all
// others.
func (u *UsageCounter) Top(n int) (top []Usage, other Usage) {
	for i := range u.shards {
		sh := &u.shards[i]
		sh.mu.Lock()
		for _, c := range sh.counts {
			if n == 0 { // only the sum matters
				other.Requests += c.requests
				other.OverLimit += c.overLimit
				continue
			}
			top = append(top, Usage{string(c.name[:c.nameLength]), c.id, c.requests, c.overLimit})
		}
		other.Requests += sh.other.Requests
		other.OverLimit += sh.other.OverLimit
		sh.mu.Unlock()
	}
	slices.SortFunc(top, func(a, b Usage) int {
		return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(a.ID, b.ID))
	})
	for _, c := range top[min(n, len(top)):] {
		other.Requests += c.Requests
		other.OverLimit += c.OverLimit
	}
	top = top[:min(n, len(top))]
	for i := 0; i < len(top) && u.NameOf != nil; i++ {
		top[i].Name = cmp.Or(u.NameOf(top[i].ID), top[i].Name)
	}
	return top, other
}
