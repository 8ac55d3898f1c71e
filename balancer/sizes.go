package balancer

import (
	"cmp"
	"maps"
	"slices"
)

// MaxCapacity is the largest Member.Capacity.
const MaxCapacity = 1_000_000

// givenSize returns how many requests a member can handle at the same time, as it says itself or the
// configuration does; 0: neither does.
func (c *Cluster) givenSize(u *Upstream) int {
	return cmp.Or(u.Member().Capacity, c.Config.MemberCapacity)
}

// giveSizesLocked tells the members of a new table their sizes. A member of several clusters has the largest.
func (r *Router) giveSizesLocked(t *Table, now int64) {
	sizes := make(map[*Upstream]int, len(t.upstreams))
	for _, c := range t.clusters {
		for _, u := range c.Upstreams {
			sizes[u] = max(sizes[u], c.givenSize(u))
		}
	}
	for _, c := range t.clusters {
		c.State.sharing.hasSizes.Store(slices.ContainsFunc(c.Upstreams, func(u *Upstream) bool { return sizes[u] > 0 }))
	}
	for u, size := range sizes {
		u.places.Give(size, now)
		u.places.Adopt(r.savedSizes[u.name])
	}
}

// MeasuredSizes returns how many requests members could handle at the same time when they were last full.
// The keys are domain/ID.
func (r *Router) MeasuredSizes() map[string]int64 {
	sizes, now := map[string]int64{}, r.now()
	for _, u := range r.Table().upstreams {
		if n := u.places.Status(now).Measured; n > 0 {
			sizes[u.name] = n
		}
	}
	return sizes
}

// RestoreSizes sets the result of MeasuredSizes of the previous process.
func (r *Router) RestoreSizes(sizes map[string]int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.savedSizes = maps.Clone(sizes)
	r.giveSizesLocked(r.Table(), r.now())
}

// How a cluster is protected from a tenant that floods it.
const (
	SharingOff       = "off"       // by the configuration, or there are no tenants
	SharingGiven     = "given"     // all members have a given size
	SharingMeasured  = "measured"  // those that have none were found full
	SharingMeasuring = "measuring" // some have never been full, so a flood will show their size
)

// Sharing returns one of Sharing*, and the median size of the members that have one of that kind; 0: none has.
func (t *Table) Sharing(c *Cluster, now int64) (kind string, size int64) {
	if c.Config.NotShared || !t.tenants.HasDirectory() {
		return SharingOff, 0
	}
	var given, measured []int64
	for _, u := range c.Upstreams {
		if s := u.places.Status(now); s.Given > 0 {
			given = append(given, s.Given)
		} else if s.Measured > 0 {
			measured = append(measured, s.Measured)
		}
	}
	switch n := len(c.Upstreams); {
	case n == 0 && c.Config.MemberCapacity > 0:
		return SharingGiven, int64(c.Config.MemberCapacity)
	case n > 0 && len(given) == n:
		return SharingGiven, median(given)
	case n > 0 && len(given)+len(measured) == n:
		return SharingMeasured, median(measured)
	}
	return SharingMeasuring, median(measured)
}

func median(list []int64) int64 {
	if len(list) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(list))[(len(list)-1)/2]
}
