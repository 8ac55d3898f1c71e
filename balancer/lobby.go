package balancer

import (
	"math"
	"sync/atomic"
	"time"

	"jetway/balancer/fair"
	"jetway/tenant"
)

// countInterval is how often Jetway looks at all members of a cluster for a figure that requests need.
const countInterval = int64(100 * time.Millisecond)

// lobby is where the requests of an elastic cluster wait while it has no available member.
type lobby struct {
	fair.Lobby
	countedAt atomic.Int64
	closed    atomic.Bool // no member is available
}

// isDue reports whether it is time to count again, and notes that the caller does so.
func isDue(countedAt *atomic.Int64, now int64) bool {
	last := countedAt.Load()
	return (now-last >= countInterval || last-now > int64(time.Second)) && countedAt.CompareAndSwap(last, now) // the clock can be set back
}

// needsLobby reports whether a request must come through the lobby. session is the endpoint of its session; nil: it has none.
func (d *RoutingDecision) needsLobby(claim fair.Claim, session *Endpoint, now int64) bool {
	c, l := d.Cluster, &d.Cluster.State.lobby
	if c.Config.Queue.MaxWait <= 0 || session != nil && session.Upstream.flags.Load()&drainFlags != 0 { // no new member would get it
		return false
	}
	if d.View == nil || l.closed.Load() || c.IsBooting() || isDue(&l.countedAt, now) {
		c.countLobby(now)
	}
	return l.closed.Load() || l.Waiting() > 0 && !claim.Guaranteed
}

// countLobby sets how many requests the lobby lets in at a time.
func (c *Cluster) countLobby(now int64) {
	places := 0
	for _, u := range c.Upstreams {
		if !c.isOut(u, now) {
			places = min(places+c.lobbyPlaces(u), math.MaxInt32)
		}
	}
	c.State.lobby.closed.Store(places == 0)
	c.State.lobby.SetPlaces(places)
}

func (c *Cluster) lobbyPlaces(u *Upstream) int {
	switch given := c.givenSize(u); {
	case given > 0:
		return given
	case c.Config.Queue.MemberInFlight > 0:
		return c.Config.Queue.MemberInFlight
	}
	return math.MaxInt32
}

func (c *Cluster) updateLobby(now int64) {
	switch l := &c.State.lobby; {
	case l.Waiting() == 0:
	case c.Config.Queue.MaxWait <= 0: // a reload has removed the queue
		c.State.OpenLobby()
	default:
		c.countLobby(now)
		l.Tick(c.Config.Queue.MaxWait, now)
	}
}

// OpenLobby starts all requests that wait for a member, because Jetway stops or the cluster is gone.
func (s *PoolState) OpenLobby() { s.lobby.SetPlaces(math.MaxInt) }

// LacksMember reports whether an elastic cluster had no available member at the last look.
func (s *PoolState) LacksMember() bool { return s.lobby.closed.Load() }

func (d *RoutingDecision) lobbyLimits() fair.Limits {
	q := d.Cluster.Config.Queue
	if d.Tenant.Outcome != tenant.Known {
		q.TenantRequests = 0
	}
	return fair.Limits{Requests: q.Requests, TenantRequests: q.TenantRequests, Bytes: q.Bytes}
}

// AwaitMember queues a request after BeginShare returned false. It is like AwaitPlace.
func (d *RoutingDecision) AwaitMember(size, now int64, done func(fair.Result)) (cancel func()) {
	l, w := &d.Cluster.State.lobby, &fair.Waiter{Claim: d.claim, Bytes: size, Done: done}
	if !l.Wait(&d.share.pass, w, d.lobbyLimits(), now) {
		return nil
	}
	return func() {
		if l.Cancel(w) {
			done(fair.Refused)
		}
	}
}
