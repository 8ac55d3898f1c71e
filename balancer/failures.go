package balancer

import (
	"net/netip"
	"slices"
	"time"

	"jetway/internal/connlimit"
	"jetway/tenant"
)

// A request that fails after the connection was open does not prove that the
// member has failed. Many servers close the connection on purpose, for example
// nginx with "return 444", and a single page can have an invalid header.
//
// So failures in a row only cause a health check, which decides (see
// Check.RecordResult). If the member passes, it stays in service, and only the
// clients whose requests failed go to other members. It is ejected nevertheless
// after many more failures of several clients without a success in between.
//
// Without health checks, a few failures of several clients are enough, or
// failures for a while without a success. If several tenants use the cluster, two of
// them must see this: the application of one tenant can be broken everywhere.

const (
	// healthyEjectionFactor is how many times HealthConfig.Failures of several
	// clients eject a member that passes its health checks.
	healthyEjectionFactor = 4
	// noSuccessMax is how long requests may fail, without a success in between,
	// until a member without health checks is ejected even if all failures
	// concern the same client.
	noSuccessMax = 10 * time.Second
	// avoidMemberFor is how long a client goes to other members.
	avoidMemberFor = 30 * time.Second
	// failureCheckInterval limits the health checks because of failed requests.
	failureCheckInterval = time.Second
	// keptMemberLogInterval limits the log messages about a member that stays in
	// service.
	keptMemberLogInterval = time.Minute
)

// RequestOrigin says who sent a request and for what, as hashes.
type RequestOrigin struct{ Client, Tenant, Path uint64 }

// Origin returns the origin of a routed request.
func (d *RoutingDecision) Origin(r *Request) RequestOrigin {
	o := RequestOrigin{Client: hashClient(r.Client), Path: max(hashBytes(1, r.Path), 1)}
	o.Tenant = o.Client // requests without a tenant are as different as their clients
	if d.Tenant.Outcome == tenant.Known {
		o.Tenant = hashTenant(d.Tenant.ID)
	}
	return o
}

func hashTenant(id tenant.ID) uint64 { return max(mix(uint64(id)+1), 1) }

// hashClient hashes the source that a client counts as. A release chooses clients by it,
// so it must be the same in all versions.
func hashClient(addr netip.Addr) uint64 {
	source := connlimit.SourceOf(addr)
	a := source.Addr().As16()
	b := a[:]
	if source.Bits() == 64 || !source.IsValid() {
		b = a[:8]
	}
	return max(hashBytes(2, b), 1)
}

// distinctHashes holds the last three different hashes.
type distinctHashes [3]uint64

func (d *distinctHashes) add(hash uint64) {
	if !slices.Contains(d[:], hash) {
		d[0], d[1], d[2] = hash, d[0], d[1]
	}
}

func (d *distinctHashes) atLeastTwo() bool { return d[1] != 0 }

// atLeastThree reports whether there were at least three different ones.
func (d *distinctHashes) atLeastThree() bool { return d[2] != 0 }

// failureStreak describes the failed requests since the last success.
// Upstream.mu guards it.
type failureStreak struct {
	since                   int64 // time of the first one, in Unix nanoseconds
	clients, tenants, paths distinctHashes
}

func (f *failureStreak) add(o RequestOrigin) {
	f.clients.add(o.Client)
	f.tenants.add(o.Tenant)
	f.paths.add(o.Path)
}

// hasSeveralOrigins reports whether different clients, tenants and paths
// failed.
func (f *failureStreak) hasSeveralOrigins() bool {
	return f.clients.atLeastThree() && f.tenants.atLeastThree() && f.paths.atLeastThree()
}

// RecordFailure records a request that failed after the connection was open.
// begun and now are as for RecordUnreachable.
func (v *ListenerView) RecordFailure(e *Endpoint, from RequestOrigin, begun, now int64, reason string) {
	if n := v.countFailure(e, from, begun, now); n > 0 && n >= v.config.Health.Failures {
		v.judgeFailures(e, n, now, failuresInARow(n, reason))
	}
}

// countFailure returns how many requests have failed in a row; 0: this one does not count.
func (v *ListenerView) countFailure(e *Endpoint, from RequestOrigin, begun, now int64) int {
	u := e.Upstream
	u.addRecentFailure(now)
	if v.policy.ComparesLatency {
		u.recordLatency(now, failureLatency)
	}
	if u.hasChangedSince(begun, now) {
		return 0
	}
	n := int(u.failureRecord.Add(1) &^ failureRecordFlags)
	u.mu.Lock()
	defer u.mu.Unlock()
	if n == 1 {
		u.failureStreak = failureStreak{since: now}
	}
	u.failureStreak.add(from)
	return n
}

// judgeFailures ejects a member after n failures in a row, or lets its health check decide.
func (v *ListenerView) judgeFailures(e *Endpoint, n int, now int64, reason string) {
	u := e.Upstream
	if v.config.Health.Failures <= 0 || u.flags.Load()&ejectedFlags != 0 {
		return
	}
	u.mu.Lock()
	c, several := v.checkOfLocked(e), u.failureStreak.hasSeveralOrigins()
	eject := several && (c == nil || n >= healthyEjectionFactor*v.config.Health.Failures) || c == nil && now-u.failureStreak.since >= int64(noSuccessMax) && (u.failureStreak.tenants.atLeastTwo() || !v.state.IsShared(now))
	ask := !eject && c != nil && c.failingEndpoint == nil && now-u.keptInServiceAt >= int64(failureCheckInterval)
	if ask {
		c.failingEndpoint, c.failureText = e, reason
	}
	u.mu.Unlock()
	switch {
	case eject:
		u.eject(now, flagEjectedFailing, 0, reason)
		u.confirmFailure()
	case ask && u.checkNow != nil:
		u.checkNow()
	case c == nil:
		u.keepForOtherClients(now, reason+"; still using it, because other clients may get responses")
	}
}

// checkOfLocked returns the health check of the member at e for this cluster.
// It returns nil if there is none. The caller holds Upstream.mu.
func (v *ListenerView) checkOfLocked(e *Endpoint) *Check {
	return e.Upstream.checks[e.Upstream.subDomainIndexLocked(v.config.Key.SubDomain)]
}

// avoidingClients says which clients go to other members.
type avoidingClients struct {
	clients distinctHashes
	until   int64
}

// keepForOtherClients leaves a member in service although requests failed, and
// sends the clients of these requests to other members.
func (u *Upstream) keepForOtherClients(now int64, reason string) {
	u.mu.Lock()
	u.keptInServiceAt = now
	u.avoidingClients.Store(&avoidingClients{u.failureStreak.clients, now + int64(avoidMemberFor)})
	u.failureRecord.Or(avoidedByClients)
	state, log := u.stateLocked(), now-u.keptInServiceLoggedAt >= int64(keptMemberLogInterval)
	if log {
		u.keptInServiceLoggedAt = now
	}
	u.mu.Unlock()
	if log && u.onStateChange != nil {
		u.onStateChange(StateChange{Member: *u.Member(), Before: state, State: state, Reason: reason})
	}
}

// HasAvoidingClients reports whether some clients go to other members. If so,
// use ReplaceIfAvoided.
func (e *Endpoint) HasAvoidingClients() bool { return e.failureRecord.Load()&avoidedByClients != 0 }

// ReplaceIfAvoided returns another endpoint than e, the result of Pick, if
// requests of this client failed there. Otherwise, or if no other member is
// healthy, it returns e.
func (c *Candidates) ReplaceIfAvoided(e *Endpoint, client netip.Addr) *Endpoint {
	h := hashClient(client)
	var avoided []*Upstream
	for other := e; other != nil && len(avoided) < 4; other = c.Pick(c.now, avoided) {
		i := slices.IndexFunc(c.View.slots, func(s memberSlot) bool { return s.endpoint == other })
		if g, _ := c.grade(i); g > gradeSuspect {
			break
		}
		if !other.Upstream.avoidedBy(h, c.now) {
			return other
		}
		avoided = append(avoided, other.Upstream)
	}
	return e
}

func (u *Upstream) avoidedBy(client uint64, now int64) bool {
	a := u.avoidingClients.Load()
	if a == nil {
		return false
	}
	if a.until <= now {
		u.failureRecord.And(^uint32(avoidedByClients))
		return false
	}
	return slices.Contains(a.clients[:], client)
}
