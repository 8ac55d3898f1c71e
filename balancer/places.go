package balancer

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"

	"jetway/balancer/fair"
	"jetway/tenant"
	"jetway/tenant/admission"
)

const (
	// noTenant is the ID under which all requests without a known tenant share a cluster. In a cluster
	// without tenants, each client has one of the clientGroups IDs after it. There are only a few, so that
	// attackers cannot fill the memory.
	noTenant     = math.MinInt64
	clientGroups = 64
	// tenantsMemory is how long after the last request of a known tenant a cluster has no tenants.
	tenantsMemory = int64(10 * time.Minute)

	// These limit the queues of a cluster that is not elastic.
	sharingWait       = 5 * time.Second
	sharingQueueMax   = 1000
	sharingQueueBytes = 64 << 20
)

// sharing is how the tenants share the members of a cluster, see package fair.
type sharing struct {
	tenants        fair.Cluster
	hasSizes       atomic.Bool  // a member has a given size
	knownAt        atomic.Int64 // about when a known tenant last had a request
	waiting, bytes atomic.Int64 // requests that wait for a member, and their size
}

// share is what a request has of its cluster.
type share struct {
	tenant     *fair.Tenant // nil: the cluster is not shared
	pass       fair.Pass
	place      fair.Request
	moves      int                  // how often it got the result fair.Moved
	isStranded func(now int64) bool // see fair.Waiter
	// The request counts in tenant.InFlight, and in the LoadMeter (see ClusterConfig.GuaranteedLoadOnly).
	counted, guaranteedLoad bool
}

// isShared reports whether the tenants of a request's cluster are told apart.
func (t *Table) isShared(c *Cluster) bool {
	return c.Config.Queue.MaxWait > 0 || !c.Config.NotShared && t.tenants.HasDirectory()
}

// TenantOfLoad returns the number of the tenant whose requests a Load has, with a credential or without, see NumberOf. Other
// loads match no tenant.
func TenantOfLoad(l fair.Load) tenant.ID {
	if l.Tenant <= noTenant+clientGroups {
		return tenant.ID(l.Tenant)
	}
	return tenant.ID(max(l.Tenant, -l.Tenant))
}

// NumberOf returns what TenantOfLoad has for a tenant, and its key in the Admission. The key can be negative, and differs from the ID
// if a deleted tenant has had that.
func (t *Table) NumberOf(u admission.Usage) (number, key tenant.ID) {
	key = u.ID
	if who := t.tenants.WhoHas(u.Name); who.ID == u.ID {
		key = who.Key()
	}
	return max(key, -key), key
}

// claimOf returns the tenant of a request as package fair knows it, and how many of its requests never wait.
func (t *Table) claimOf(d *RoutingDecision, now int64) (c fair.Claim, guaranteed int) {
	c = fair.Claim{Tenant: noTenant, Weight: t.tenants.UnknownWeight(), Work: d.rule.IsWork()}
	switch {
	case d.Tenant.Outcome == tenant.Known:
		c.Tenant, c.Weight = int64(d.Tenant.Key()), 1
		if p := t.tenants.Terms(&d.Tenant); p != nil {
			c.Weight, guaranteed = max(p.Weight, 1), p.Guaranteed
		}
		if d.onlyNamed { // a second share of the same weight
			c.Tenant, guaranteed = -c.Tenant, 0
		}
	case d.Tenant.Outcome != tenant.Unknown && t.tenants.HasDirectory() && now-d.Cluster.State.sharing.knownAt.Load() > tenantsMemory:
		c.Tenant, c.Weight = noTenant+1+int64(hashClient(d.client)%clientGroups), 1
	}
	return c, guaranteed
}

// BeginShare begins what a routed request has of its cluster. Call EndShare when it ends. If BeginShare returns
// false, the request must wait for a member, see AwaitMember. session is the endpoint of its session, or nil.
func (t *Table) BeginShare(d *RoutingDecision, session *Endpoint, now int64) bool {
	c, s := d.Cluster, &d.share
	if s.tenant, s.moves, d.claim = nil, 0, (fair.Claim{}); !t.isShared(c) {
		return true
	}
	var guaranteed int
	d.claim, guaranteed = t.claimOf(d, now)
	s.tenant = c.State.sharing.tenants.Use(d.claim.Tenant, now)
	d.claim.Waits, d.claim.In = s.tenant.Waits(), s.tenant
	s.tenant.Retries.Earn(c.Config.Retry.Budget)
	if knownAt := &c.State.sharing.knownAt; d.Tenant.Outcome == tenant.Known && max(now-knownAt.Load(), knownAt.Load()-now) > int64(time.Second) {
		knownAt.Store(now)
	}
	if s.counted = guaranteed > 0; s.counted {
		d.claim.Guaranteed = int(s.tenant.InFlight.Add(1)) <= guaranteed
	}
	if s.guaranteedLoad = c.Config.GuaranteedLoadOnly && d.claim.Guaranteed; s.guaranteedLoad {
		c.State.LoadMeter.begin(time.Unix(0, now))
	}
	return !d.needsLobby(d.claim, session, now)
}

// EndShare ends what BeginShare has begun, and gives the place back. It reads the clock only if necessary.
func (d *RoutingDecision) EndShare(clock func() time.Time) {
	s := &d.share
	d.ReleasePlace(false, clock)
	s.pass.End()
	if s.counted {
		s.tenant.InFlight.Add(-1)
	}
	if s.guaranteedLoad {
		d.Cluster.State.LoadMeter.end(clock())
	}
	s.tenant, s.counted, s.guaranteedLoad, d.claim = nil, false, false, fair.Claim{}
}

// OrdersMembers reports whether the request counts as load of an elastic cluster, after BeginShare.
func (d *RoutingDecision) OrdersMembers() bool {
	return !d.Cluster.Config.GuaranteedLoadOnly || d.share.guaranteedLoad
}

// TakePlace takes a place at a member, after BeginShare. If it returns false, the request must wait, see
// AwaitPlace. Otherwise call ReleasePlace when the member is done with it.
func (d *RoutingDecision) TakePlace(e *Endpoint, now int64) bool {
	s := &d.share
	return s.tenant == nil || d.Cluster.Config.NotShared || d.rule.IsIdle() || e.Upstream.places.Start(&s.place, d.claim, d.Cluster.State.IsShared(now), now)
}

// NeedsPath reports whether SetPath is of use.
func (d *RoutingDecision) NeedsPath() bool { return d.Cluster.State.sharing.hasSizes.Load() }

// SetPath sets fair.Claim.Path, after BeginShare or before PeekPlace.
func (d *RoutingDecision) SetPath(hash uint64) { d.claim.Path = hash }

// SetUser says who waits, before AwaitPlace, AwaitMember or PeekPlace. Without a credential, the address tells users apart.
func (d *RoutingDecision) SetUser(credential []byte, class fair.Class) {
	if d.claim.Client, d.claim.Class = hashClient(d.client), class; credential != nil {
		d.claim.Client = hashBytes(3, credential)
	}
}

// AwaitPlace queues a request after TakePlace returned false. It returns nil if the request is refused.
// Otherwise it calls done once, which must not block. size is that of the request in memory, and movable says that
// another member could serve it. cancel ends the wait, with the result fair.Refused.
func (d *RoutingDecision) AwaitPlace(e *Endpoint, movable bool, size, now int64, done func(fair.Result)) (cancel func()) {
	s, queues, m := &d.share, &d.Cluster.State.sharing, &e.Upstream.places
	crowded := d.Cluster.isCrowded()
	own := &s.tenant.Waiting
	count := func(n int64) {
		own.Add(int32(n))
		queues.waiting.Add(n)
		queues.bytes.Add(n * size)
	}
	w := &fair.Waiter{Claim: d.claim, Movable: movable && s.moves < fair.MovesMax, Done: func(r fair.Result) {
		count(-1)
		done(r)
	}}
	if s.moves < 2*fair.MovesMax {
		w.IsStranded = e.Upstream.failsAfter(now, d.Cluster.Config.Key.SubDomain)
	}
	s.isStranded = w.IsStranded
	s.moves++
	if count(1); !m.Wait(&s.place, w, crowded, now) {
		count(-1)
		return nil
	}
	return func() {
		if m.Cancel(w) {
			w.Done(fair.Refused)
		}
	}
}

// failsAfter returns a function that reports whether the member has failed since, or has been unreachable for too long to keep its sessions.
func (u *Upstream) failsAfter(began int64, subDomain string) func(now int64) bool {
	failed, before := u.subDomainMask(subDomain)&(ejectedFlags|checkNoResponseFlags|checkFailedFlags), u.flags.Load()
	return func(now int64) bool {
		flags, keptUntil := u.flags.Load()&failed, u.unreachableFrom.Load()+int64(unreachablePatience)
		return flags&^before != 0 || flags != 0 && began < keptUntil && keptUntil <= now
	}
}

// IsStranded reports whether the member of the last AwaitPlace has failed or was ejected meanwhile, and another one is available.
func (d *RoutingDecision) IsStranded(now int64) bool {
	return d.share.isStranded != nil && d.share.isStranded(now) && d.View.IsAvailable(now)
}

// queueLimits returns how long a request of a flood waits, and how many may wait, with how many bytes.
func (c *Cluster) queueLimits() (wait time.Duration, requests, bytes int64) {
	if q := &c.Config.Queue; q.MaxWait > 0 {
		return q.MaxWait, int64(q.Requests), cmp.Or(q.Bytes, math.MaxInt64)
	}
	return sharingWait, sharingQueueMax, sharingQueueBytes
}

// isCrowded reports whether floods have their half of the queues.
func (c *Cluster) isCrowded() bool {
	_, requests, bytes := c.queueLimits()
	return c.State.sharing.waiting.Load() >= requests/2 || c.State.sharing.bytes.Load() >= bytes
}

// FillsQueues reports whether the queues of the cluster are crowded, and the request's tenant has a notable part of them.
func (d *RoutingDecision) FillsQueues() bool {
	return d.Cluster.isFilledBy(d.share.tenant.Waiting.Load())
}

// isFilledBy is FillsQueues for a tenant with so many waiting requests.
func (c *Cluster) isFilledBy(waiting int32) bool {
	const least, part = 10, 64
	return c.isCrowded() && int64(waiting) >= max(least, c.State.sharing.waiting.Load()/part)
}

// PeekPlace returns how long a request would have to wait at most, and the number of requests before it. It
// takes no place. e is the only endpoint that may serve it; nil: any. fits is false if it would be refused. isShort says
// that it would be if it FillsQueues.
func (t *Table) PeekPlace(d *RoutingDecision, e *Endpoint, isShort bool, size, now int64) (wait time.Duration, ahead int, fits bool) {
	c := d.Cluster
	if !t.isShared(c) {
		return 0, 0, true
	}
	claim, guaranteed := t.claimOf(d, now)
	claim.Client, claim.Class, claim.Path = d.claim.Client, d.claim.Class, d.claim.Path
	inFlight, waiting := c.State.sharing.tenants.Requests(claim.Tenant)
	claim.Guaranteed = int(inFlight) < guaranteed
	waits, fits := false, true
	if d.needsLobby(claim, e, now) {
		waits, fits = true, c.State.lobby.Fits(&fair.Waiter{Claim: claim, Bytes: size}, d.lobbyLimits())
	} else if d.View != nil && !c.Config.NotShared && !d.rule.IsIdle() {
		waits, fits = d.peekMembers(e, claim, now)
		fits = fits && !(waits && isShort && c.isFilledBy(waiting))
	}
	if !waits || !fits {
		return 0, 0, fits
	}
	wait, _, _ = c.queueLimits()
	return wait, int(c.State.Waiting()), true
}

// peekMembers reports whether a request would wait at each member that it can get, and whether one would queue it.
func (d *RoutingDecision) peekMembers(e *Endpoint, claim fair.Claim, now int64) (waits, fits bool) {
	c := d.Cluster
	for _, slot := range d.View.slots {
		if e != nil && e != slot.endpoint || e == nil && c.isOut(slot.endpoint.Upstream, now) && d.View.IsAvailable(now) {
			continue
		}
		waits, refused := slot.endpoint.Upstream.places.Peek(claim, c.State.IsShared(now), c.isCrowded(), now)
		if !waits {
			return false, true
		}
		fits = fits || !refused
	}
	return true, fits
}

// HasPlace reports whether the request has a place.
func (d *RoutingDecision) HasPlace() bool { return d.share.place.HasPlace() }

// Pause returns how long a connection to the member must have been idle for this request, see fair.Request.Pause.
func (d *RoutingDecision) Pause() time.Duration { return d.share.place.Pause() }

// NoteSending says that the request has got its connection, see fair.Request.Send.
func (d *RoutingDecision) NoteSending(isNew bool) {
	if d.Pause() > 0 { // only then the clock is needed
		d.share.place.Send(isNew, time.Now().UnixNano())
	}
}

// CountPiece says that a piece of the response has come, and that it goes on.
func (d *RoutingDecision) CountPiece() { d.share.place.Stream() }

// SetFile says whether the response looks like a file, see fair.Request.IsFile.
func (d *RoutingDecision) SetFile(is bool) { d.share.place.IsFile = is }

// ReleasePlace gives the place of a request back, if it has one. served says that the member has
// responded in the usual way, so that its time says something about the member.
func (d *RoutingDecision) ReleasePlace(served bool, clock func() time.Time) {
	if d.HasPlace() {
		d.share.place.End(served, clock().UnixNano())
	}
}

// AbandonPlace is ReleasePlace for a request that the member may go on with, see fair.Request.Abandon.
func (d *RoutingDecision) AbandonPlace(clock func() time.Time) {
	if d.HasPlace() {
		d.share.place.Abandon(clock().UnixNano())
	}
}

// LeavePlace gives the place of a request back although it goes on, unless a rule calls it work. An idle one, such as a tunnel,
// leaves for good. A stream may turn out to be work, see fair.Request.Linger. The caller must call StreamEnded when it ends, if
// LeavePlace returns true.
func (d *RoutingDecision) LeavePlace(e *Endpoint, isIdle bool, now int64) bool {
	if d.rule.IsWork() {
		return false
	}
	had := d.HasPlace() || d.rule.IsIdle()
	if d.share.pass.End(); isIdle {
		d.share.place.End(false, now)
		d.share.leaveGuarantee()
	} else {
		d.share.place.Linger(now)
	}
	if had {
		e.Upstream.streams.Add(1)
	}
	return had
}

// leaveGuarantee lets another request of the tenant be a guaranteed one, unless this one orders members as such.
func (s *share) leaveGuarantee() {
	if s.counted && !s.guaranteedLoad {
		s.tenant.InFlight.Add(-1)
		s.counted = false
	}
}

// StreamEnded reports the end of a request that had left its place.
func (e *Endpoint) StreamEnded() { e.Upstream.streams.Add(-1) }

// IsShared reports whether several tenants have used the cluster lately.
func (s *PoolState) IsShared(now int64) bool { return s.sharing.tenants.IsShared(now) }

// Waiting returns how many requests wait for a member or a place.
func (s *PoolState) Waiting() int64 { return s.sharing.waiting.Load() + s.lobby.Waiting() }

// UpdateQueue ends the wait of requests that have waited too long, and starts others if there
// are places. Call it every fair.TickEvery while requests wait.
func (c *Cluster) UpdateQueue(now int64) {
	if c.updateLobby(now); c.State.sharing.waiting.Load() == 0 {
		return
	}
	var available, backups, others []*fair.Member
	for _, u := range c.Upstreams {
		switch {
		case c.isOut(u, now):
			others = append(others, &u.places)
		case u.Member().Backup:
			backups = append(backups, &u.places)
		default:
			available = append(available, &u.places)
		}
	}
	if len(available) == 0 || c.State.backups.currentShare() > 0 {
		available = append(available, backups...)
	} else {
		others = append(others, backups...)
	}
	wait, _, _ := c.queueLimits()
	c.State.sharing.tenants.Tick(available, others, !c.Config.NotShared, wait, now)
}

// isOut reports whether a member gets no new sessions of the cluster.
func (c *Cluster) isOut(u *Upstream, now int64) bool {
	if u.flags.Load() == 0 {
		return false
	}
	out := drainFlags | ejectedFlags | checkNoResponseFlags | checkFailedFlags
	if c.Config.Queue.MaxWait > 0 {
		out |= notCheckedFlags // queued requests wait until a new member responds
	}
	u.endExpiredStates(now)
	return u.flags.Load()&u.subDomainMask(c.Config.Key.SubDomain)&out != 0
}

// Loads returns what each tenant uses of the members of the cluster. See TenantOfLoad for whose they are.
func (c *Cluster) Loads() map[int64]fair.Load {
	loads := map[int64]fair.Load{}
	for _, u := range c.Upstreams {
		u.places.Loads(func(l fair.Load) {
			sum := loads[l.Tenant]
			loads[l.Tenant] = fair.Load{Tenant: l.Tenant, InFlight: sum.InFlight + l.InFlight, Waiting: sum.Waiting + l.Waiting, Full: sum.Full || l.Full}
		})
	}
	c.State.lobby.Loads(func(l fair.Load) {
		sum := loads[l.Tenant]
		sum.Tenant, sum.Waiting = l.Tenant, sum.Waiting+l.Waiting
		loads[l.Tenant] = sum
	})
	return loads
}
