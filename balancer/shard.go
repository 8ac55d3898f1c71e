package balancer

import (
	"slices"
	"time"
)

// A shard is the few members that serve a tenant, see ClusterConfig.TenantMembers. If requests of a
// tenant crash members, they cannot crash more than these.
//
// Each tenant has its own order of the members (rendezvous hashing), and its shard has the first
// ones. The next ones replace members that are not available. But a member that crashed while it
// handled a request of the tenant is not replaced.

const (
	// shardSizeMax is the limit for ClusterConfig.TenantMembers.
	shardSizeMax = 64
	// brokenTenantsMax is how many tenants with broken requests a member remembers.
	brokenTenantsMax = 1024
	// reportedTenantsMax is how many of them peers learn, for each member.
	reportedTenantsMax = 100
	// crashTime is how long after a broken request a member can fail because of it. It is longer than an
	// ejection, because a member without health checks then fails again.
	crashTime = 10 * time.Minute
	// tenantCounters is how many counters each member has for tenants with requests in flight.
	tenantCounters = 64
)

// findShard finds the members for the tenant of a request at now. Afterwards inShard is valid.
func (c *Candidates) findShard(now int64) {
	size := min(c.View.config.TenantMembers, shardSizeMax)
	if c.shardLevel = 0; c.tenantHash == 0 || size == 0 || size >= c.Len() {
		return
	}
	c.now = now
	var highest [shardSizeMax]uint64 // sorted, the highest first
	found := highest[:0]
	for i := range c.View.slots {
		u := c.Member(i)
		flags := c.View.slots[i].currentFlags(now)
		switch g := c.View.gradeOf(flags, now); {
		case c.isIdleBackup(flags, now):
			continue
		case g <= gradeChecking:
		case g != gradeFailing && g != gradeUnreachable || !u.crashedFor(c.tenantHash, now):
			continue
		}
		score := mix(c.tenantHash ^ u.hash)
		at, _ := slices.BinarySearchFunc(found, score, func(have, score uint64) int {
			if have > score {
				return -1
			}
			return 1
		})
		if at < size {
			found = slices.Insert(found[:min(len(found), size-1)], at, score)
		}
	}
	if len(found) == size {
		c.shardLevel = found[size-1]
	}
}

// inShard reports whether the member with index i can serve the tenant.
func (c *Candidates) inShard(i int) bool {
	return c.shardLevel == 0 || mix(c.tenantHash^c.Member(i).hash) >= c.shardLevel && !c.isIdleBackup(c.View.slots[i].currentFlags(c.now), c.now)
}

func (c *Candidates) isIdleBackup(flags uint64, now int64) bool {
	return flags&flagBackup != 0 && c.View.backupShare(now) == 0
}

// RecordBroken records that the member closed the connection while it handled a request. If it
// fails afterwards, it has crashed.
func (v *ListenerView) RecordBroken(e *Endpoint, from RequestOrigin, now int64) {
	if v.config.TenantMembers == 0 {
		return
	}
	u := e.Upstream
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.brokenTenants == nil || !u.isUnreachable() && len(u.brokenTenants) >= brokenTenantsMax {
		u.brokenTenants = map[uint64]bool{}
	}
	if u.brokenAt = now; len(u.brokenTenants) < brokenTenantsMax {
		u.brokenTenants[from.Tenant] = true
	}
}

// RecordRepeated undoes RecordBroken, because the member has served the same request on a new connection.
func (v *ListenerView) RecordRepeated(e *Endpoint, from RequestOrigin) {
	e.Upstream.mu.Lock()
	defer e.Upstream.mu.Unlock()
	delete(e.Upstream.brokenTenants, from.Tenant)
}

// forgetBrokenLocked forgets the broken requests if the member fails now for another reason.
func (u *Upstream) forgetBrokenLocked(now int64, before, after string) {
	isOut := func(state string) bool { return state == StateEjected || state == StateDown }
	if isOut(after) && !isOut(before) && now-u.brokenAt > int64(crashTime) {
		u.brokenTenants = nil
	}
}

// CountTenant counts requests of the tenant in flight at a member: 1 when one begins, -1 when it ends.
func (c *Candidates) CountTenant(e *Endpoint, n int32) {
	if c.tenantHash != 0 {
		e.Upstream.tenantsInFlight[c.tenantHash%tenantCounters].Add(n)
	}
}

// crashedFor reports whether the member, which has failed, handled a request of the tenant then. If it has
// just failed, the requests in flight have not noticed this yet.
func (u *Upstream) crashedFor(tenant uint64, now int64) bool {
	if now-u.stateChangedAt.Load() < int64(time.Second) && u.tenantsInFlight[tenant%tenantCounters].Load() > 0 {
		return true
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.brokenTenants[tenant] || slices.Contains(u.brokenOnPeers, tenant)
}

// reportBroken returns the tenants whose requests broke the member, for peers.
func (u *Upstream) reportBroken() (tenants []uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for tenant := range u.brokenTenants {
		if len(tenants) < reportedTenantsMax {
			tenants = append(tenants, tenant)
		}
	}
	return tenants
}

// setBrokenOnPeers sets the tenants whose requests broke the member on any peer.
func (u *Upstream) setBrokenOnPeers(tenants []uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.brokenOnPeers = tenants
}
