package balancer

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

// This file has what the clusters of several services share if they have the same members, see ClusterID.Guest.

// PoolState is the load of the members of a domain and sub-domain, whatever service has caused it. It stays the same when the
// Table is rebuilt.
type PoolState struct {
	users       atomic.Pointer[[]*ClusterState]
	endedOfGone atomic.Uint64 // requests of the clusters that no longer use the pool
	sharing     sharing
	lobby       lobby
	turn        atomic.Uint64 // see Candidates.Turn
	backups     backupUse
	use         clusterUse
	LoadMeter   LoadMeter // load of an elastic cluster
	// goneReachedAt is nil until a member has left, see GoneReachedAt. Router.mu guards writes.
	goneReachedAt atomic.Pointer[time.Time]
	// zoneRequests has the requests of the last seconds of all load balancers by their zone; nil: not known.
	zoneRequests                atomic.Pointer[map[string]float64]
	requestRate, requestsBefore float64 // see updateRequestRate
	rateBefore                  float64 // the request rate in the last report
	rateMeasured                float64 // which part of requestRateDecay was measured: 1 except after the start
}

func newPoolState() *PoolState {
	p := &PoolState{}
	p.users.Store(new([]*ClusterState))
	p.sharing.tenants.Begin(time.Now().UnixNano())
	p.LoadMeter.startedAt = time.Now()
	p.turn.Store(rand.Uint64()) // load balancers must not choose the same members in the same order
	return p
}

// Users returns the counters of all clusters of the pool. The caller must not change the slice.
func (p *PoolState) Users() []*ClusterState { return *p.users.Load() }

// AllInFlight returns the requests of all clusters of the pool.
func (p *PoolState) AllInFlight() (n int64) {
	for _, s := range p.Users() {
		n += s.InFlight.Load()
	}
	return n
}

// GoneReachedAt returns when one of the members that have left was last reachable; zero: never. A server that restarts at
// another address is a new member.
func (p *PoolState) GoneReachedAt() time.Time {
	if at := p.goneReachedAt.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// noteGoneLocked updates GoneReachedAt for a member that has left. Only its connection pools know when it was reachable.
func (r *Router) noteGoneLocked(u *Upstream) {
	for _, e := range u.Endpoints() {
		conns, knows := e.ConnPool.(interface{ ReachedAt() time.Time })
		if !knows {
			continue
		}
		at := conns.ReachedAt()
		for _, sub := range u.Member().SubDomains {
			if s := r.states[ClusterID{Domain: u.key.domain, SubDomain: sub}]; s != nil && at.After(s.GoneReachedAt()) {
				s.goneReachedAt.Store(&at)
			}
		}
	}
}

// ended returns the number of completed requests.
func (p *PoolState) ended() (n uint64) {
	for _, s := range p.Users() {
		n += s.ownEnded()
	}
	return n + p.endedOfGone.Load()
}

func (s *ClusterState) ownEnded() (n uint64) {
	for i := range s.Responses {
		n += s.Responses[i].Load()
	}
	return n
}

// clusterStateLocked returns the state of a cluster for a new Table. pools has those that the Table has so far.
func (r *Router) clusterStateLocked(c *ClusterConfig, pools map[ClusterID]*PoolState) *ClusterState {
	id := c.Key.Pool()
	if s := r.states[id]; s != nil {
		pools[id] = s.PoolState
	} else if pools[id] == nil {
		pools[id] = newPoolState()
	}
	for _, s := range pools[id].Users() {
		if s.service == c.Service { // also if it was a guest and is none now
			return s
		}
	}
	return &ClusterState{PoolState: pools[id], service: c.Service}
}

// setPartners sets Host.partners.
func (t *Table) setPartners() {
	if len(t.guests) == 0 {
		return
	}
	for _, h := range t.hosts {
		for _, c := range h.clusters {
			for _, s := range c.State.Users() {
				if s.service != h.Service && !slices.Contains(h.partners, s.service) {
					h.partners = append(h.partners, s.service)
				}
			}
		}
	}
}

// sharesWith reports whether another service uses the members that the host has in a domain.
func (h *Host) sharesWith(service, domain string) bool {
	c := h.byDomain[domain]
	return c != nil && slices.ContainsFunc(c.State.Users(), func(s *ClusterState) bool { return s.service == service })
}

// setUsers tells each pool which clusters use it.
func setUsers(clusters []*Cluster) {
	users := make(map[*PoolState][]*ClusterState, len(clusters))
	for _, c := range clusters {
		users[c.State.PoolState] = append(users[c.State.PoolState], c.State)
	}
	for p, list := range users {
		for _, s := range p.Users() {
			if !slices.Contains(list, s) {
				p.endedOfGone.Add(s.ownEnded())
			}
		}
		p.users.Store(&list)
	}
}

// Pools returns the clusters without the guests, so that each set of members is there once.
func (t *Table) Pools() []*Cluster {
	if len(t.guests) == 0 {
		return t.clusters
	}
	return slices.DeleteFunc(slices.Clone(t.clusters), func(c *Cluster) bool { return c.Config.Key.IsGuest() })
}

// PoolOf returns the cluster that looks after the members of c.
func (t *Table) PoolOf(c *Cluster) *Cluster { return t.byKey[c.Config.Key.Pool()] }

// clusterIn returns the cluster that a service has in a domain; nil: there is none. A service that is no guest there gets the pool.
func (t *Table) clusterIn(service, domain, subDomain string) *Cluster {
	id := ClusterID{Domain: domain, SubDomain: subDomain}
	if c := t.byKey[id.For(service)]; c != nil {
		return c
	}
	return t.byKey[id]
}

// ServicesWith returns a service and those that share members with it in one of these domains, sorted.
func (t *Table) ServicesWith(service string, domains ...string) []string {
	byPool := map[ClusterID][]string{}
	for _, c := range t.guests {
		if pool := c.Config.Key.Pool(); slices.Contains(domains, pool.Domain) {
			if byPool[pool] == nil {
				byPool[pool] = []string{t.PoolOf(c).Config.Service}
			}
			byPool[pool] = append(byPool[pool], c.Config.Service)
		}
	}
	list := []string{service}
	for _, services := range byPool {
		if slices.Contains(services, service) {
			list = append(list, services...)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
