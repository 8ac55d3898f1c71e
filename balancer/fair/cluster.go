package fair

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lately is how long a cluster counts as shared after a second tenant has used it.
	lately = int64(30 * time.Second)
	// A load balancer that has just started cannot know whether the first tenant is the only one. If the first
	// request comes within startTime, the cluster counts as shared for startDoubt.
	startTime, startDoubt = int64(3 * time.Second), int64(300 * time.Millisecond)
	// noteEvery is how often the times of a Cluster are written, so that requests mostly only read them.
	noteEvery  = int64(100 * time.Millisecond)
	shardCount = 16
	// forgetAfter is how long idle tenants stay in memory, and forgetEvery how often they are removed.
	forgetAfter, forgetEvery = int64(10 * time.Minute), int64(time.Minute)
)

// Cluster knows which tenants use a cluster. Its zero value is ready, and safe for concurrent use.
type Cluster struct {
	startedAt atomic.Int64
	// The tenant of a recent request, and its time.
	recent, recentAt atomic.Int64
	atPeer, atPeerAt atomic.Int64 // the same at a peer
	sharedUntil      atomic.Int64
	ownUntil         atomic.Int64 // the same without what peers report, which must not go back to them
	shards           [shardCount]tenantShard
}

// Tenant is what one tenant uses of a cluster.
type Tenant struct {
	InFlight atomic.Int32 // the caller counts them if it needs to
	Waiting  atomic.Int32 // requests that wait for a place; the caller counts them
	Retries  RetryBudget
	usedAt   atomic.Int64
	verdict  verdict
	paths    atomic.Pointer[pathVerdicts]
}

// Waits returns the value for Claim.Waits.
func (t *Tenant) Waits() bool { return t.Waiting.Load() >= floodMin }

type tenantShard struct {
	mu       sync.RWMutex // guards all below
	byID     map[int64]*Tenant
	forgetAt int64
}

// Begin says that the load balancer starts now.
func (c *Cluster) Begin(now int64) { c.startedAt.Store(now) }

// Use records a request of a tenant, and returns the tenant.
func (c *Cluster) Use(id, now int64) *Tenant {
	c.note(id, now)
	t := c.tenant(id, now)
	if !isRecent(t.usedAt.Load(), now, forgetEvery) {
		t.usedAt.Store(now)
	}
	return t
}

// note records that a tenant uses the cluster now.
func (c *Cluster) note(id, now int64) {
	other, at := c.recent.Load() != id, c.recentAt.Load()
	switch {
	case at == 0 && now-c.startedAt.Load() < startTime:
		c.share(now + startDoubt)
	case other && isRecent(at, now, lately):
		c.share(at + lately)
		extend(&c.ownUntil, at+lately)
	}
	if at := c.atPeerAt.Load(); at != 0 && c.atPeer.Load() != id && isRecent(at, now, lately) {
		c.share(at + lately)
	}
	if !isRecent(at, now, noteEvery) || other && c.sharedUntil.Load() < now+lately-10*noteEvery {
		c.recent.Store(id)
		c.recentAt.Store(now)
	}
}

// isRecent reports whether a time is at most so long ago. After the clock was set back, it is not.
func isRecent(at, now, most int64) bool { return now-at <= most && at-now <= int64(time.Second) }

// share says that the cluster counts as shared until then.
func (c *Cluster) share(t int64) { extend(&c.sharedUntil, t) }

// extend sets a later time, or an earlier one after the clock was set back.
func extend(until *atomic.Int64, t int64) {
	if old := until.Load(); t-old > noteEvery || old-t > 2*lately {
		until.Store(t)
	}
}

// IsShared reports whether several tenants have used the cluster lately.
func (c *Cluster) IsShared(now int64) bool {
	left := c.sharedUntil.Load() - now
	return left > 0 && left <= 2*lately
}

// Tenants is what a peer must know to tell whether a cluster is shared.
type Tenants struct {
	Recent *int64 `json:",omitempty"` // a tenant that has just used it; nil: none
	Shared bool   `json:",omitempty"` // another one has, too
}

// Report returns which tenants have used the cluster in the last second.
func (c *Cluster) Report(now int64) (t Tenants) {
	if isRecent(c.recentAt.Load(), now, int64(time.Second)) {
		t.Recent, t.Shared = new(c.recent.Load()), c.ownUntil.Load() > now+lately-int64(2*time.Second)
	}
	return t
}

// Add applies the report of a peer. With three or more peers, the first requests of work can pass before it is known
// here that the cluster is shared, if the only other tenant uses another peer.
func (c *Cluster) Add(t Tenants, now int64) {
	if t.Recent != nil {
		c.atPeer.Store(*t.Recent)
		c.atPeerAt.Store(now)
	}
	if t.Shared || t.Recent != nil && *t.Recent != c.recent.Load() && c.recentAt.Load() != 0 {
		c.share(now + lately)
	}
}

// Requests returns Tenant.InFlight and Tenant.Waiting of a tenant.
func (c *Cluster) Requests(id int64) (inFlight, waiting int32) {
	if _, t := c.find(id); t != nil {
		return t.InFlight.Load(), t.Waiting.Load()
	}
	return 0, 0
}

func (c *Cluster) find(id int64) (*tenantShard, *Tenant) {
	s := &c.shards[uint64(id)*0x9e3779b97f4a7c15>>60]
	s.mu.RLock()
	t := s.byID[id]
	s.mu.RUnlock()
	return s, t
}

func (c *Cluster) tenant(id, now int64) *Tenant {
	s, t := c.find(id)
	if t != nil {
		return t
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.byID[id]; t != nil {
		return t
	}
	if s.byID == nil {
		s.byID = map[int64]*Tenant{}
	}
	if now >= s.forgetAt {
		for id, t := range s.byID {
			if t.InFlight.Load() == 0 && t.Waiting.Load() == 0 && now-t.usedAt.Load() > forgetAfter {
				delete(s.byID, id)
			}
		}
		s.forgetAt = now + forgetEvery
	}
	t = new(Tenant)
	t.usedAt.Store(now)
	s.byID[id] = t
	return t
}
