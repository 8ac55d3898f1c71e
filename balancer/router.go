// Package balancer decides which member serves a request.
//
// Requests read one immutable Table: from the host pattern and the tenant range
// to the cluster and its members. Data that changes with each request, such as
// requests in flight and ejections, is in Upstreams and ClusterStates. They
// stay when a Table is rebuilt.
//
// The Router owns the Table and is its only writer. It gets the complete
// configuration and the complete list of members, builds a new Table and
// replaces the old one. This package starts no goroutines and knows neither
// HTTP nor gossip.
package balancer

import (
	"cmp"
	"io"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"jetway/balancer/session"
	"jetway/internal/loop"
	"jetway/tenant/admission"
	"jetway/tenant/orders"
)

// Options connect a Router with other packages.
type Options struct {
	// NewConnPool creates the connection pool of an endpoint. The Router calls it
	// with its lock held, so it must not block or call the Router. May be nil.
	NewConnPool func(*Endpoint) io.Closer
	// OnStateChange is called when the state of a member changes. The caller is
	// the goroutine of a request or a health check, or one that holds the Router's
	// lock. So it must not block or call the Router. May be nil.
	OnStateChange func(StateChange)
	// OnNewTable is called when there is a new Table, with the Router's lock held.
	// It must not block or call the Router. May be nil.
	OnNewTable func()
	// CheckNow is called when a health check must decide whether a member has
	// failed, see Check.Urgent. It must not block. May be nil.
	CheckNow func()
	// Now returns the time in Unix nanoseconds; nil: the system's clock. Random
	// returns random numbers; nil: the runtime's generator. Both are for
	// simulations.
	Now    func() int64
	Random func() uint64
	// Sessions is the store of learned sessions. nil: a new one with the default
	// size.
	Sessions *session.Store
	// IsProcess reports whether a peer is another process of this load balancer, and whether it has replaced this one. May be nil.
	IsProcess func(node string) (isProcess, isSuccessor bool)
	// Orders has the orders for tenants. May be nil.
	Orders *orders.Book
}

// Router has the current Table and rebuilds it. It is safe for concurrent use.
type Router struct {
	Blocks Blocks

	table   atomic.Pointer[Table]
	opts    Options
	changed chan struct{} // see Changed
	// admission counts the requests of tenants, for all tables.
	admission *admission.Admission
	sessions  *session.Store
	startedAt int64  // in Unix nanoseconds
	Shared    Shared // state of members that all load balancers share
	// syncing serialises SyncWithPeers, and guards placesSyncedAt.
	syncing sync.Mutex
	// placesSyncedAt is when syncPlaces was last called.
	placesSyncedAt int64
	savedSizes     map[string]int64 // see RestoreSizes
	zoneUse        atomic.Pointer[ZoneUse]
	outages        outageWatch
	maintenance    atomic.Pointer[map[string]*Maintenance] // by service; nil: none
	moves          moveSet

	mu              sync.Mutex // serialises writers; guards all below
	cfg             Config
	places          placeIndex // of cfg
	zone            string     // of this load balancer, see SetZone
	members         []Member
	added           map[string]*AddedCluster // by domain
	addedListeners  []Listener
	formerListeners map[Listener]int64 // removed ones: until when new tables have views for them, in Unix nanoseconds
	addedHosts      addedHosts
	upstreams       map[upstreamKey]*Upstream
	states          map[ClusterID]*ClusterState
	domainsSince    map[string]int64       // since when they have members, in Unix nanoseconds
	overrides       map[memberKey]override // set by operators
	ejected         map[string]int64       // by operators: for each domain/ID until when, in Unix nanoseconds
	releases        []*activeRelease
}

// NewRouter returns a Router without members.
func NewRouter(cfg Config, opts Options) (*Router, error) {
	if opts.Random == nil {
		opts.Random = rand.Uint64
	}
	if opts.Now == nil {
		opts.Now = func() int64 { return time.Now().UnixNano() }
	}
	r := &Router{formerListeners: map[Listener]int64{}, opts: opts, admission: admission.New(), upstreams: map[upstreamKey]*Upstream{},
		added: map[string]*AddedCluster{}, states: map[ClusterID]*ClusterState{}, domainsSince: map[string]int64{}, overrides: map[memberKey]override{}, ejected: map[string]int64{}, sessions: opts.Sessions}
	r.startedAt, r.changed = r.now(), make(chan struct{}, 1)
	if r.sessions == nil {
		var err error
		if r.sessions, err = session.New(session.Options{}); err != nil {
			return nil, err
		}
	}
	r.Configure(cfg)
	return r, nil
}

func (r *Router) now() int64 { return r.opts.Now() }

// Table returns the current Table. A request must load it once and use it until
// it ends.
func (r *Router) Table() *Table { return r.table.Load() }

// Admission returns the counters of busy tenants. The caller must start its
// Run.
func (r *Router) Admission() *admission.Admission { return r.admission }

// Sessions returns the learned sessions. The caller must start its Run.
func (r *Router) Sessions() *session.Store { return r.sessions }

// SessionsOf returns the number of learned sessions of a member.
func (r *Router) SessionsOf(u *Upstream) int {
	n := r.sessions.CountOfMember(u.sessionMemberID)
	if u.formerMemberID != 0 {
		n += r.sessions.CountOfMember(u.formerMemberID)
	}
	return n
}

// formerListenersStay is for how long connections of a removed listener can still bring a request.
const formerListenersStay = time.Minute

// Configure replaces the configuration and keeps the members. The caller has
// checked that no two clusters of a host pattern serve the same tenants.
func (r *Router) Configure(cfg Config) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.cfg.Listeners {
		if !slices.Contains(cfg.Listeners, l) {
			r.formerListeners[l] = r.now() + int64(formerListenersStay)
		}
	}
	r.cfg, r.places = cfg, indexPlaces(cfg.Clusters)
	r.renewAddedHostsLocked()
	r.rebuildLocked()
}

// SetMembers replaces all members.
func (r *Router) SetMembers(members []Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = preparedMembers(members)
	r.splitEjectionsLocked()
	r.rebuildLocked()
}

// preparedMembers returns a sorted copy with defaults.
func preparedMembers(members []Member) []Member {
	members = slices.Clone(members)
	for i := range members {
		m := &members[i]
		m.Weight = min(max(m.Weight, 1), MaxWeight)
		if len(m.SubDomains) == 0 {
			m.SubDomains = []string{DefaultSubDomain}
		}
	}
	sort.Slice(members, func(i, j int) bool { return compareMembers(&members[i], &members[j]) < 0 })
	return members
}

func compareMembers(a, b *Member) int {
	return cmp.Or(cmp.Compare(a.Domain, b.Domain), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Host, b.Host))
}

// rebuildLocked creates a new Table from the configuration and the members, and
// replaces the old one. It keeps the upstreams and states that are still in
// use, and closes the others.
func (r *Router) rebuildLocked() {
	t := &Table{zone: r.zone, failOver: r.cfg.FailOver, adminHost: r.cfg.AdminHost, addresses: r.cfg.Addresses, origin: r.cfg.Origin, filters: r.cfg.Filters, tenants: r.cfg.Tenants, admission: r.admission, hosts: map[string]*Host{}, folders: map[string][]*Host{}, moves: &r.moves}
	t.places, t.orders = r.places, r.opts.Orders
	old := r.table.Load()
	if old != nil {
		t.generation = old.generation + 1
	}
	t.added = r.addedHosts
	clusters, members := r.allLocked()
	gone := r.upstreams
	r.upstreams = r.buildLocked(t, clusters, members)
	t.setReleases(r.releases)
	t.setEditions(old)
	r.states = make(map[ClusterID]*ClusterState, len(t.byKey))
	for key, c := range t.byKey {
		r.states[key] = c.State
	}
	domains := make(map[string]int64, len(r.domainsSince))
	for _, u := range t.upstreams {
		if domains[u.key.domain] = r.domainsSince[u.key.domain]; domains[u.key.domain] == 0 {
			domains[u.key.domain] = r.now()
		}
	}
	r.domainsSince = domains
	r.useLocked(t, maps.Values(gone))
}

// buildLocked adds clusters and sorted members to an empty Table, and returns
// the upstreams in use.
func (r *Router) buildLocked(t *Table, clusters []*ClusterConfig, members []*Member) map[upstreamKey]*Upstream {
	t.byKey = make(map[ClusterID]*Cluster, len(clusters))
	pools := make(map[ClusterID]*PoolState, len(clusters))
	for _, cc := range clusters {
		t.addCluster(&Cluster{Config: cc, State: r.clusterStateLocked(cc, pools), namedAllowance: cc.Service + " named"})
	}
	setUsers(t.clusters)
	linkSubDomains(t.clusters)
	upstreams := r.assignMembersLocked(t, members)
	t.noteIDsLikeRoutes(members, upstreams)
	for _, c := range t.guests {
		c.Upstreams = t.PoolOf(c).Upstreams
	}
	for _, c := range t.clusters {
		c.checkAt, c.checkRanks = make([]*Endpoint, len(c.Upstreams)), make([]uint8, len(c.Upstreams))
		c.findFormer(t, r.releases)
		for _, l := range r.listenersOfLocked(c.Config) {
			c.addView(l, r)
		}
		c.currentViews = len(c.views)
		for l, until := range r.formerListeners {
			if r.now() >= until {
				delete(r.formerListeners, l)
			} else if c.Config.Site == "" && !c.Config.IsAdded {
				c.addView(l, r)
			}
		}
		t.addSite(c)
		t.checks = append(t.checks, c.updateChecksLocked(r.now(), r)...)
		for i := range c.views {
			c.views[i].splitByZone(r.zone, r.now())
		}
		for _, pattern := range c.Config.Hosts {
			t.addHost(pattern, c)
		}
	}
	t.closeUnusedEndpointsLocked()
	t.clusters = slices.DeleteFunc(t.clusters, func(c *Cluster) bool { return c.isOwnSite() || !c.Config.HasDomain() })
	for _, h := range t.hosts {
		h.indexTenantRanges()
	}
	t.setPartners()
	slices.SortFunc(t.clusters, compareClusters)
	r.giveSizesLocked(t, r.now())
	return upstreams
}

// closeUnusedEndpointsLocked closes the endpoints of earlier settings, such as the files of member_tls before
// their renewal. The caller holds the Router's mutex.
func (t *Table) closeUnusedEndpointsLocked() {
	used := make(map[*Endpoint]bool, len(t.upstreams))
	for _, c := range t.clusters {
		for i := range c.views {
			for _, s := range c.views[i].slots {
				used[s.endpoint] = true
			}
		}
	}
	for _, c := range t.checks {
		used[c.target.Separate] = true // only the Router changes target
	}
	for _, u := range t.upstreams {
		u.keepEndpointsLocked(used)
	}
}

func compareClusters(a, b *Cluster) int {
	return cmp.Or(cmp.Compare(a.Config.Service, b.Config.Service),
		cmp.Compare(a.Config.Key.Domain, b.Config.Key.Domain), cmp.Compare(a.Config.Key.SubDomain, b.Config.Key.SubDomain))
}

// useLocked replaces the Table, and closes those of the earlier upstreams that
// are no longer in use.
func (r *Router) useLocked(t *Table, earlier iter.Seq[*Upstream]) {
	t.cookieRoutes = sync.OnceValue(t.indexCookieRoutes)
	var gone []*Upstream
	for u := range earlier {
		if r.upstreams[u.key] == nil {
			r.noteGoneLocked(u) // before its successor can refuse a request
			gone = append(gone, u)
		}
	}
	r.table.Store(t)
	for _, u := range gone {
		u.closeLocked(r.now())
	}
	loop.Signal(r.changed)
	if r.opts.OnNewTable != nil {
		r.opts.OnNewTable()
	}
}

// assignMembersLocked adds the members to their clusters and returns all
// upstreams in use.
func (r *Router) assignMembersLocked(t *Table, members []*Member) map[upstreamKey]*Upstream {
	upstreams, byKey := make(map[upstreamKey]*Upstream, len(members)), t.byKey
	for _, m := range members {
		if upstreams[keyOf(m)] != nil {
			continue // listed twice
		}
		var u *Upstream
		for _, sub := range m.SubDomains {
			c := byKey[ClusterID{Domain: m.Domain, SubDomain: sub}]
			if c == nil {
				continue
			}
			if u == nil {
				u = r.updateUpstreamLocked(m)
				upstreams[u.key] = u
			}
			c.Upstreams = append(c.Upstreams, u)
		}
		if u == nil {
			t.unused = append(t.unused, *m)
			continue
		}
		u.removeOldChecks(r.now(), func(sub string) bool {
			return slices.Contains(m.SubDomains, sub) && byKey[ClusterID{Domain: m.Domain, SubDomain: sub}] != nil
		})
		t.upstreams = append(t.upstreams, u)
	}
	return upstreams
}

// updateUpstreamLocked updates the upstream of a member, or creates it, and
// returns it.
func (r *Router) updateUpstreamLocked(m *Member) *Upstream {
	key := keyOf(m)
	now := r.now()
	u := r.upstreams[key]
	w := r.overrideOfLocked(m)
	if u == nil {
		u = &Upstream{loadState: &loadState{}, key: key, name: key.domain + "/" + key.id,
			onStateChange: r.onStateChange, checkNow: r.opts.CheckNow, outages: &r.outages,
			hash: hashString(hashString(0, m.Domain), m.ID)}
		u.sessionMemberID, u.formerMemberID = session.MemberID(m.Domain, m.ID), r.formerMemberIDLocked(m, key)
		u.cookieRoute = cookieRouteOf(u.sessionMemberID)
		u.member.Store(m)
		u.ejection.stateSince = now
		if first := r.domainsSince[m.Domain]; first != 0 {
			u.ejection.domainAgeAtJoin = time.Duration(now - first)
		}
		if former := r.formerUpstreamLocked(m, key); former != nil {
			u.continueSlowStart(former)
		}
		u.firstCheckBy.Store(math.MaxInt64)
		if m.Trusted() && now-r.startedAt < int64(startTime) {
			u.firstCheckBy.Store(now + int64(firstCheckTimeout))
		}
		if now-r.startedAt >= int64(startTime) {
			u.startingUntil.Store(now + int64(startingTimeMax))
		}
		if w.drained {
			u.changeFlags(flagDrainedByOperator, 0)
			u.drainFrom.Store(now)
		}
		r.applyEjectionLocked(u, now)
	}
	old := u.member.Swap(m)
	if old.Suspect && !m.Suspect {
		u.unejectUnlessByOperator(now, u.ejection.slowStart, "it announced itself again") // its state from before no longer counts
	}
	suspectReason := "it announced itself again"
	if m.Suspect {
		suspectReason = "gossip lost it"
	}
	u.setFlag(now, flagSuspect, m.Suspect, suspectReason)
	if m.DNSName != "" { // it depends on the other addresses
		u.setDrained(now, w.drained)
	}
	if !isSite(m) { // health checks find out whether a site drains
		drains, reason := r.drainsLocked(m)
		u.setFlag(now, flagDraining, drains, reason)
	}
	if m.Backup {
		u.changeFlags(flagBackup, 0)
	} else {
		u.changeFlags(0, flagBackup)
	}
	u.setWeight(cmp.Or(w.weight, m.Weight))
	return u
}

// drainedBy says who drained a member. If the member is known by gossip and
// from another source, it can be either.
func drainedBy(m *Member) string {
	if m.Source == SourceGossip {
		return "announced by the member"
	}
	return "set in the configuration, or announced by the member"
}
