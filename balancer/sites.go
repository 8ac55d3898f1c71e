package balancer

import (
	"cmp"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"jetway/balancer/session"
)

// The load balancers of another site are the members of a cluster that no host has. So they have
// health checks, connections and metrics like all members. The cluster of the own site has one
// member without a port. It only shows whether the site drains.

// SiteDomain begins the domain of such a cluster. No configured name has an @.
const SiteDomain = "site@"

// SiteMemberName returns the member that stands for a site on its own load balancers.
func SiteMemberName(site string) string { return SiteDomain + site + "/" + site }

func isSite(m *Member) bool { return strings.HasPrefix(m.Domain, SiteDomain) }

// SiteCluster returns the cluster for the load balancers of a site.
func SiteCluster(site, keyFile string) ClusterConfig {
	return ClusterConfig{Service: "other sites", Key: ClusterID{Domain: SiteDomain + site, SubDomain: DefaultSubDomain}, Site: site, Hosts: []string{}, Balance: "least_requests",
		MemberScheme: SchemeHTTPS, MemberTLS: MemberTLS{CAFile: keyFile, Site: true}, Upgrades: []string{"websocket"}, NotShared: true,
		Retry: Retry{Budget: 0.2},
		Health: HealthConfig{Type: CheckHTTP, Path: "/", ExpectedStatus: []StatusRange{{200, SiteDrains}}, Interval: time.Second, Timeout: 3 * time.Second, Fall: 2, Rise: 2,
			MaxEjected: 0.5, SlowStart: 30 * time.Second}} // a broken application must not eject load balancers, so Failures is 0
}

// SiteMembers returns the members for the load balancers of a site. Without addresses, it is the own
// site.
func SiteMembers(site string, addresses []string) (list []Member) {
	m := Member{ID: site, Domain: SiteDomain + site, SubDomains: []string{DefaultSubDomain}, Host: "127.0.0.1", Weight: 1, Source: SourceStatic}
	for _, a := range addresses {
		host, digits, _ := net.SplitHostPort(a)
		port, _ := strconv.Atoi(digits) // package config has checked it
		m.ID, m.Host, m.HTTPS = a, host, uint16(port)
		list = append(list, m)
	}
	if len(list) == 0 {
		list = append(list, m)
	}
	return list
}

// A site has two views, which differ in the field TLS: for new requests, and for those with a session
// there. A draining site gets only the latter.
func (r *Router) listenersOfLocked(c *ClusterConfig) []Listener {
	if c.IsAdded { // one view for all listeners
		return []Listener{{}}
	}
	if c.Site == "" {
		return append(slices.Clip(r.cfg.Listeners), r.addedListeners...)
	}
	return []Listener{{TLS: false}, {TLS: true}}
}

// addSite adds a complete cluster to the sites, if it is one.
func (t *Table) addSite(c *Cluster) {
	if c.Config.Site == "" || len(c.Upstreams) == 0 {
		return
	}
	if c.isOwnSite() {
		t.ownSite = c.Upstreams[0]
		return
	}
	v := c.view(0, true)
	for i := range v.slots {
		v.slots[i].mask &^= drainFlags
	}
	t.sites = append(t.sites, c)
}

// isOwnSite reports whether the cluster only shows whether this site drains. It gets no requests.
func (c *Cluster) isOwnSite() bool { return c.Config.Site != "" && c.view(0, true) == nil }

// HasOtherSites reports whether there are other sites.
func (t *Table) HasOtherSites() bool { return len(t.sites) > 0 }

// OtherSites returns the other sites that take new requests, the nearest first.
func (t *Table) OtherSites(now int64) (list []*Cluster) {
	for _, c := range t.sites {
		if c.HealthyMembers(now) > 0 {
			list = append(list, c)
		}
	}
	if len(list) > 1 {
		distance := func(c *Cluster) (d time.Duration) {
			for _, u := range c.Upstreams {
				if checks := u.Status(now).Checks; len(checks) > 0 && checks[0].OK && (d == 0 || checks[0].Took < d) {
					d = checks[0].Took
				}
			}
			return d
		}
		slices.SortStableFunc(list, func(a, b *Cluster) int { return cmp.Compare(distance(a), distance(b)) })
	}
	return list
}

// DrainingSites returns the other sites that are reachable, but drain.
func (t *Table) DrainingSites(now int64) []*Cluster {
	return slices.DeleteFunc(slices.Clone(t.sites), func(c *Cluster) bool { return c.HealthyMembers(now) > 0 || !c.view(0, true).IsAvailable(now) })
}

// SiteOfLastResort returns one of the allowed sites that count as unreachable and do not drain; nil: there is none.
func (t *Table) SiteOfLastResort(now int64, allowed func(site string) bool) *Cluster {
	list := slices.DeleteFunc(slices.Clone(t.sites), func(c *Cluster) bool {
		return !allowed(c.Config.Site) || c.HealthyMembers(now) > 0 || slices.ContainsFunc(c.Upstreams, (*Upstream).Draining)
	})
	if len(list) == 0 {
		return nil
	}
	return list[rand.N(len(list))]
}

// SiteOfSession returns the site with this ID if it is reachable, also while it drains; nil: it is not.
func (t *Table) SiteOfSession(id session.SiteID, now int64) *Cluster {
	for _, c := range t.sites {
		if id != 0 && session.SiteIDOf(c.Config.Site) == id && c.view(0, true).IsAvailable(now) {
			return c
		}
	}
	return nil
}

// OwnSiteLeft reports whether this site has drained for so long that the sessions of the cluster must
// leave, too.
func (t *Table) OwnSiteLeft(c *Cluster, now int64) bool {
	if t.ownSite == nil {
		return false
	}
	from, limit := t.ownSite.drainFrom.Load(), int64(c.Config.Affinity.DrainTimeout)
	return from != 0 && limit > 0 && now-from >= limit
}

// SiteDrains is the status with which a load balancer responds to the health checks of other sites
// while its own site drains.
const SiteDrains = 203

// OwnSiteShare returns the share of the new requests that this site serves itself: 0 while it
// drains, and more and more afterwards.
func (t *Table) OwnSiteShare(now int64) float64 {
	if t.ownSite == nil {
		return 1
	}
	switch flags := t.ownSite.flags.Load(); {
	case flags&drainFlags != 0:
		return 0
	case flags&flagSlowStart != 0:
		return t.ownSite.slowStartShare(now)
	}
	return 1
}

// returnSiteLocked begins the slow start of the own site after it has drained.
func (u *Upstream) returnSiteLocked(now int64, flag uint64) {
	if flag == flagDrainedByOperator && isSite(u.Member()) {
		u.beginSlowStartLocked(now, u.ejection.slowStart)
	}
}

// SiteState says whether a site serves requests.
type SiteState struct {
	Name  string `json:"name"`
	Own   bool   `json:"own"`   // the site of this load balancer
	State string `json:"state"` // up, draining or unreachable
}

// SiteUnreachable is the state of a site whose load balancers do not respond.
const SiteUnreachable = "unreachable"

// SiteStates returns the states of all sites, the own one first; nil: there is only one.
func (t *Table) SiteStates(now int64) (list []SiteState) {
	if t.ownSite != nil {
		list = append(list, SiteState{t.ownSite.Member().ID, true, StateUp})
		if t.ownSite.flags.Load()&drainFlags != 0 {
			list[0].State = StateDraining
		}
	}
	for _, c := range t.sites {
		s := SiteState{c.Config.Site, false, SiteUnreachable}
		switch {
		case c.HealthyMembers(now) > 0:
			s.State = StateUp
		case c.view(0, true).IsAvailable(now):
			s.State = StateDraining
		}
		list = append(list, s)
	}
	return list
}

// UseSite makes the decision one for the load balancers of another site, until undo is called. hasSession
// says that the site has the session of the request. The request must have no place here.
func (d *RoutingDecision) UseSite(site *Cluster, hasSession bool) (undo func()) {
	c, candidates, limit := d.Cluster, d.Candidates, d.BodyLimit
	d.home, d.Cluster, d.Candidates = c, site, Candidates{View: site.view(0, hasSession)}
	if c.Config.LimitsDryRun {
		d.BodyLimit = 0 // the other site counts it
	}
	c.State.use.elsewhere.Add(1)
	return func() {
		c.State.use.elsewhere.Add(-1)
		d.home, d.Cluster, d.Candidates, d.BodyLimit = nil, c, candidates, limit
	}
}

// Home returns the cluster that has admitted the request, also after UseSite.
func (d *RoutingDecision) Home() *Cluster {
	if d.home != nil {
		return d.home
	}
	return d.Cluster
}

// MayOrderMembers reports whether a request of this tenant can start a member of an elastic cluster.
func (t *Table) MayOrderMembers(d *RoutingDecision) bool {
	_, guaranteed := t.claimOf(d, 0)
	return !d.Cluster.Config.GuaranteedLoadOnly || guaranteed > 0
}

// RequestsElsewhere returns how many requests of this load balancer other sites serve now.
func (c *Cluster) RequestsElsewhere() int64 { return c.State.use.elsewhere.Load() }

// BeginsToLeave records that a request goes to another site. It reports whether none did in the last minute.
func (c *Cluster) BeginsToLeave(now int64) bool {
	return now-c.State.use.leftAt.Swap(now) > int64(time.Minute)
}

// clusterUse says how much the members of a cluster are used, beyond the requests of this load
// balancer. It is counted every countInterval.
type clusterUse struct {
	elsewhere atomic.Int64 // requests of this load balancer that other sites serve now
	leftAt    atomic.Int64 // when the last request went to another site
	countedAt atomic.Int64
	others    atomic.Int64 // requests of peers, minus all streams
	places    atomic.Int64 // of the available members; 0: not known
	full      atomic.Bool  // most members were found full
}

// IsUsed reports whether more than this part of the places at the members are in use. If the number
// of places is not known, it reports whether most members are full; known is false then.
func (c *Cluster) IsUsed(part float64, now int64) (used, known bool) {
	use := &c.State.use
	if isDue(&use.countedAt, now) {
		others, places, full, unknown := int64(0), int64(0), 0, c.Config.NotShared
		for _, u := range c.Upstreams {
			s := u.places.Status(now)
			if others += u.peersInFlight.Load() - u.streams.Load(); s.Full {
				full++
			}
			if c.isOut(u, now) {
				others -= u.InFlight() - u.streams.Load()
			} else {
				places, unknown = places+s.Size(), unknown || s.Size() == 0
			}
		}
		if unknown {
			places = 0
		}
		use.others.Store(others)
		use.places.Store(places)
		use.full.Store(2*full > len(c.Upstreams))
	}
	if places := use.places.Load(); places > 0 {
		return float64(c.State.AllInFlight()-use.elsewhere.Load()+use.others.Load()) > max(part*float64(places), 1), true
	}
	return use.full.Load(), false
}

// IsAvailable reports whether a member is available, or probably is: it may not be checked yet.
func (v *ListenerView) IsAvailable(now int64) bool {
	return v != nil && v.healthCounts.weightAvailable(v, now) > 0
}
