package balancer

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"jetway/tenant"
)

// Release takes the tenants of one domain of a service to another one, in stages. For each tenant that
// it has taken, it is like a Move. Package release decides about the stages.
type Release struct {
	Service string       `json:"service"`
	Name    string       `json:"name"` // decides which tenants a percentage has
	From    string       `json:"from"`
	To      string       `json:"to"`
	Site    string       `json:"site,omitempty"` // of the load balancers; it takes no tenant that is bound to others
	State   ReleaseState `json:"state"`
	Stages  []Stage      `json:"stages"`
	// Replaced has the result of finished releases: which domain serves in place of one that the configuration
	// or the directory names.
	Replaced map[string]string `json:"replaced,omitempty"`
	// Former has the same for each cluster, as "domain/sub-domain", and stays when the configuration has followed.
	// Sessions that began in the serving one then go on in the other.
	Former map[string]string `json:"former,omitempty"`
	// SharedWith has the other services that used From at the start. They keep the release if Service is renamed or removed.
	SharedWith []string `json:"shared_with,omitempty"`
}

// ReleaseState says whether the stages of a Release count.
type ReleaseState string

const (
	Running  ReleaseState = "running"
	Finished ReleaseState = "finished" // Replaced has its result, but sessions can still be in From
	Aborted  ReleaseState = "aborted"
)

// Stage adds tenants to a Release.
type Stage struct {
	Percent  float64     `json:"percent"` // of all tenants; never less than in the stage before
	Tenants  []string    `json:"tenants,omitempty"`
	IDs      []tenant.ID `json:"tenant_ids,omitempty"` // of Tenants; 0: it has none
	Plans    []string    `json:"plans,omitempty"`
	Since    time.Time   `json:"since"`
	StayTill time.Time   `json:"stay_until"` // until then, the sessions of the added tenants stay in From
}

// Percent returns that of the last stage.
func (r *Release) Percent() float64 {
	if len(r.Stages) == 0 {
		return 0
	}
	return r.Stages[len(r.Stages)-1].Percent
}

// HasTwoVersions reports whether requests can still go to both domains.
func (r *Release) HasTwoVersions(now time.Time) bool {
	return r.State == Running || r.State == Finished && now.Before(r.Stages[len(r.Stages)-1].StayTill)
}

// versionCookie begins the name of a VersionCookie.
const versionCookie = "jetway_version_"

// activeRelease is a Release as requests read it. It is immutable.
type activeRelease struct {
	Release
	whole          *Release // as it was given
	seed           uint64
	splits         []Split        // From and To, for each stage
	moves          []*activeMove  // for each stage
	byName, byPlan map[string]int // the first stage that lists it
	byID           map[tenant.ID]int
	// For requests that stay in From, and for those without a tenant that go to To. Both keep any session: a
	// peer can be a stage ahead, and chance must not decide again.
	waiting, byChance  *activeMove
	cookie             string // see VersionCookie
	oldValue, newValue string
}

func newActiveRelease(r Release) *activeRelease {
	move := func(begun bool, stayTill time.Time) *activeMove {
		return &activeMove{Move: Move{From: r.From, To: r.To, Begun: begun, StayTill: stayTill}}
	}
	a := &activeRelease{Release: r, seed: hashString(hashString(0, r.Service), r.Name), byName: map[string]int{}, byPlan: map[string]int{}, byID: map[tenant.ID]int{},
		waiting: move(false, time.Unix(0, math.MaxInt64)), byChance: move(true, time.Unix(0, math.MaxInt64))}
	a.cookie, a.oldValue, a.newValue = fmt.Sprintf(versionCookie+"%04x", uint16(hashString(0, r.Service))), fmt.Sprintf("old.%08x", uint32(a.seed)), fmt.Sprintf("new.%08x", uint32(a.seed))
	for i, s := range r.Stages {
		weight := int(math.Round(100 * s.Percent))
		a.splits, a.moves = append(a.splits, Split{{r.From, 10000 - weight}, {r.To, weight}}), append(a.moves, move(true, s.StayTill))
		if s.Percent == 100 && a.byChance.StayTill.After(s.StayTill) {
			a.byChance = a.moves[i]
		}
	}
	for i, s := range slices.Backward(r.Stages) {
		for n, name := range s.Tenants {
			if n < len(s.IDs) && s.IDs[n] > 0 {
				a.byID[s.IDs[n]] = i
			} else {
				a.byName[name] = i
			}
		}
		for _, plan := range s.Plans {
			a.byPlan[plan] = i
		}
	}
	return a
}

// SetReleases replaces all releases; at most one for each service. The caller must not change them afterwards,
// and calls it again when HasTwoVersions changes.
func (r *Router) SetReleases(list []Release) {
	all := activeReleases(list...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.releases = all
	r.rebuildLocked()
}

func activeReleases(list ...Release) (all []*activeRelease) {
	for _, whole := range list {
		r := whole
		if !r.HasTwoVersions(time.Now()) {
			r = Release{Service: r.Service, Replaced: r.Replaced}
		}
		a := newActiveRelease(r)
		a.whole, all = &whole, append(all, a)
	}
	return all
}

// setReleases gives each service of a new Table its release.
func (t *Table) setReleases(all []*activeRelease) {
	t.releases, t.allReleases = map[string]*activeRelease{}, all
	for _, a := range all {
		for _, service := range t.ServicesOfRelease(a.whole) {
			if other := t.releases[service]; other == nil || t.Outranks(service, a.whole, other.whole) {
				t.releases[service] = a
			}
		}
	}
	maps.DeleteFunc(t.releases, func(_ string, a *activeRelease) bool { return len(a.Stages)+len(a.Replaced) == 0 })
}

// ServicesOfRelease returns the service of a release, and those that share the members which it replaces.
func (t *Table) ServicesOfRelease(r *Release) []string {
	return t.ServicesOfReleaseIn(r, append(slices.Collect(maps.Keys(r.Replaced)), r.From)...)
}

// ServicesOfReleaseIn returns the service of a release, and those that it concerns in one of these domains, sorted.
func (t *Table) ServicesOfReleaseIn(r *Release, domains ...string) []string {
	list := t.ServicesWith(r.Service, domains...)
	for _, service := range r.SharedWith {
		if slices.ContainsFunc(domains, func(domain string) bool { return t.HasDomain(service, domain) }) {
			list = append(list, t.ServicesWith(service, domains...)...)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// Outranks reports whether r counts for a service in place of another release, if both concern it. This happens only if
// services with a release each begin to share members.
func (t *Table) Outranks(service string, r, other *Release) bool {
	fits := func(r *Release) bool { return t.HasDomain(service, r.From) || t.UsesResultOf(service, r) }
	if fits(r) != fits(other) { // one is from the time when the service had other domains
		return fits(r)
	}
	if (r.State == Running) != (other.State == Running) {
		return r.State == Running
	}
	began := func(r *Release) (t time.Time) {
		if len(r.Stages) > 0 {
			t = r.Stages[0].Since
		}
		return t
	}
	return cmp.Or(began(r).Compare(began(other)), cmp.Compare(r.Service, other.Service)) > 0
}

// UsesResultOf reports whether a service has a domain that a finished release has replaced, and the one that serves in its place.
func (t *Table) UsesResultOf(service string, r *Release) bool {
	for domain, serving := range r.Replaced {
		if t.HasDomain(service, domain) && t.HasDomain(service, serving) {
			return true
		}
	}
	return false
}

// ServiceWithResult returns a service in which a release has replaced a domain, if possible its own.
func (t *Table) ServiceWithResult(r *Release, domain string) (service string, ok bool) {
	for _, service := range slices.Insert(t.ServicesOfReleaseIn(r, domain), 0, r.Service) {
		if a := t.releases[service]; a != nil && a.Service == r.Service && t.HasDomain(service, domain) && t.HasDomain(service, r.Replaced[domain]) {
			return service, true
		}
	}
	return "", false
}

// WithRelease returns a copy of the table that has only this release, to find out what it would do.
func (t *Table) WithRelease(r Release) *Table {
	other := *t
	other.setReleases(activeReleases(r))
	return &other
}

// isAfter reports whether a stage can mean this tenant, and not a deleted one with its ID.
func (a *activeRelease) isAfter(stage int, f *tenant.Found) bool {
	return f.Since == 0 || f.Since < a.Stages[stage].Since.UnixMilli()
}

// stageOf returns the index of the first stage that takes a tenant; len(Stages): none does.
func (a *activeRelease) stageOf(t *Table, f *tenant.Found) int {
	first := len(a.Stages)
	if sites := t.tenants.Sites(f); sites != nil && !slices.Contains(sites, a.Site) {
		return first
	}
	if i, ok := a.byName[string(f.Name())]; ok && f.Outcome != tenant.None && a.isAfter(i, f) {
		first = i
	}
	if i, ok := a.byID[f.Identity()]; ok && a.isAfter(i, f) {
		first = min(first, i)
	}
	if len(a.byPlan) > 0 && f.Outcome != tenant.None {
		if plan := t.tenants.Plan(f); plan != nil {
			if i, ok := a.byPlan[plan.Name]; ok {
				first = min(first, i)
			}
		}
	}
	key, stable := splitKey(f)
	for first > 0 && (a.Stages[first-1].Percent == 100 || stable && a.splits[first-1].choose(key^a.seed) == 1) {
		first--
	}
	return first
}

// released returns the place of a tenant after the releases. p is where the configuration and the directory put it.
func (t *Table) released(h *Host, f *tenant.Found, p Place) Place {
	a := t.releases[h.Service]
	if a == nil || p.Cluster == nil {
		return p
	}
	if domain, ok := a.Replaced[p.Cluster.Config.Key.Domain]; ok && h.byDomain[domain] != nil {
		p = Place{Cluster: h.clusterOf(domain, f), By: ByRelease}
	}
	switch domain := p.Cluster.Config.Key.Domain; {
	case h.byDomain[a.From] == nil || h.byDomain[a.To] == nil:
	case a.State == Running && domain == a.From, a.State == Finished && domain == a.To:
		p.release, p.move = a, a.waiting
		if i := a.stageOf(t, f); i < len(a.moves) {
			if p.move = a.moves[i]; domain != a.To {
				p.Cluster, p.By = h.clusterOf(a.To, f), ByRelease
			}
		}
	}
	return p
}

// lastingPlace returns where a tenant is without an order of its own. It has no cluster while a release and the
// configuration disagree, because then such an order must not end.
func (t *Table) lastingPlace(h *Host, f *tenant.Found) Place {
	if p := t.ConfiguredPlace(h, f); t.released(h, f, p).Cluster == p.Cluster {
		return p
	}
	return Place{}
}

// clusterOfRelease returns the cluster to which a request goes first whose place has a release.
func (d *RoutingDecision) clusterOfRelease(r *Request) *Cluster {
	p := &d.Place
	a := p.release
	if _, stable := splitKey(&d.Tenant); stable || p.move != a.waiting && a.Percent() < 100 { // a list can name the super tenant
		return d.clusterOfMove(p.move, p.Cluster)
	}
	from, to := d.Host.clusterOf(a.From, &d.Tenant), d.Host.clusterOf(a.To, &d.Tenant)
	key := rand.Uint64()
	if from.Config.Affinity.Mode == AffinitySource {
		key = hashClient(r.Client) ^ a.seed
	}
	isNew := a.splits[len(a.splits)-1].choose(key) == 1
	if old := string(r.Version) == a.oldValue; string(r.Version) == a.newValue ||
		old && r.Now < a.byChance.StayTill.UnixNano() && (a.Percent() < 100 || !r.WantsPage && from.view(r.PublicPort, r.TLS).IsAvailable(r.Now)) {
		if isNew = !old; !r.WantsPage { // a part of a page follows that page, and not a session
			if p.Cluster, p.By = from, ByRelease; isNew {
				p.Cluster = to
			}
			return p.Cluster
		}
	}
	if p.move = a.waiting; isNew {
		p.Cluster, p.By, p.move = to, ByRelease, a.byChance
	}
	return d.clusterOfMove(p.move, from)
}

// VersionCookie returns the name of the cookie in which a browser keeps the version that has made its last page of a
// host; empty: there is only one version. Scripts and styles that name no tenant follow it.
func (t *Table) VersionCookie(h *Host) string {
	if a := t.releases[h.Service]; a != nil && len(a.Stages) > 0 {
		return a.cookie
	}
	return ""
}

// Version returns the VersionCookie for the response to a routed request; empty: none.
func (d *RoutingDecision) Version() (name, value string) {
	switch a := d.Place.release; {
	case a == nil:
	case d.Cluster.Config.Key.Domain == a.From:
		return a.cookie, a.oldValue
	case d.Cluster.Config.Key.Domain == a.To:
		return a.cookie, a.newValue
	}
	return "", ""
}

// HostsOf returns the host patterns of services, in no certain order.
func (t *Table) HostsOf(services ...string) (list []*Host) {
	for _, h := range t.hosts {
		if slices.Contains(services, h.Service) {
			list = append(list, h)
		}
	}
	return list
}

// ServesHost reports whether a service has a host pattern.
func (t *Table) ServesHost(service, pattern string) bool {
	return slices.ContainsFunc(t.HostsOf(service), func(h *Host) bool { return h.Pattern == pattern })
}

// ClusterIn returns the cluster of a domain that has this host; nil: there is none.
func (h *Host) ClusterIn(domain string) *Cluster { return h.byDomain[domain] }

// CanServe reports whether the cluster has a member that is available or may be.
func (c *Cluster) CanServe(now int64) bool {
	for i := range c.currentViews {
		if v := &c.views[i]; len(v.slots) > 0 && v.IsAvailable(now) {
			return true
		}
	}
	return false
}

// HasRelease reports whether a release has taken the tenant, or can still take it.
func (p *Place) HasRelease() bool { return p.release != nil }

// IsInRelease reports whether a release runs from or to a domain, or has replaced it.
func (t *Table) IsInRelease(service, domain string) bool {
	a := t.releases[service]
	return a != nil && (a.State == Running && (domain == a.From || domain == a.To) || a.Replaced[domain] != "")
}

// ReleaseThatChooses returns a service whose running release divides tenants by a percentage, or lists this one without
// an ID; empty: there is none.
func (t *Table) ReleaseThatChooses(name []byte) (service string) {
	for _, a := range t.releases {
		if _, listed := a.byName[string(name)]; a.State == Running && a.Percent() < 100 && (listed || a.Percent() > 0) {
			service = max(service, a.Service)
		}
	}
	return service
}
