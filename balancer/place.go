package balancer

import (
	"slices"

	"jetway/tenant"
)

// PlacedBy says what has decided the domain of a tenant.
type PlacedBy string

// The first of these that names a domain with the host of the request decides.
const (
	ByMove      PlacedBy = "move"
	ByCutover   PlacedBy = "cutover"
	ByRelease   PlacedBy = "release"
	ByName      PlacedBy = "tenants" // the list of the domain
	ByDirectory PlacedBy = "directory"
	ByRange     PlacedBy = "tenant_range"
	ByPlan      PlacedBy = "plans"
	ByDefault   PlacedBy = "default" // tenant_range "*"
)

// Place is where the requests of a tenant for one host pattern go.
type Place struct {
	Cluster *Cluster // nil: nowhere
	By      PlacedBy
	Missing string // By names this domain, which does not exist

	release *activeRelease // that concerns the tenant; nil: none
	move    *activeMove    // what that release does with its sessions
}

// PlaceOf returns where new sessions of a tenant begin.
func (t *Table) PlaceOf(h *Host, f *tenant.Found) Place {
	if m := t.moveOf(h, f); m != nil && f.Outcome == tenant.Known {
		return Place{Cluster: m.target(h, f), By: ByMove}
	}
	return t.placeWithoutMove(h, f)
}

// PlacesElsewhere reports whether this Table may have the tenant in another domain than the older one that has just made the decision.
func (t *Table) PlacesElsewhere(old *Table, r *Request, d *RoutingDecision) bool {
	if t == old || d.Host.isAdded {
		return false
	}
	h := t.host(r.name(), r.Path)
	if h == nil {
		return false
	}
	f := d.Tenant
	if t.tenants != old.tenants { // otherwise it has just been looked up, and a cache need not have kept it
		if f = t.tenants.Peek(string(f.Name())); f.Outcome == tenant.NotCached {
			return true
		}
	}
	was, is := old.placeWithoutMove(d.Host, &d.Tenant), t.placeWithoutMove(h, &f)
	return was.domain() != is.domain()
}

// DomainsOnlyByOrder returns the domains in which a tenant is only because of a move or a cutover, sorted.
func (t *Table) DomainsOnlyByOrder(f *tenant.Found) (domains []string) {
	for _, h := range t.hosts {
		if p := t.PlaceOf(h, f); p.Cluster != nil && p.Cluster != t.released(h, f, t.ConfiguredPlace(h, f)).Cluster {
			domains = append(domains, p.Cluster.Config.Key.Domain)
		}
	}
	slices.Sort(domains)
	return slices.Compact(domains)
}

// ReplacedPlaces returns the domains that the directory gives a tenant and a finished release has replaced, each with the one that serves.
func (t *Table) ReplacedPlaces(f *tenant.Found) map[string]string {
	replaced := map[string]string{}
	for _, h := range t.hosts {
		a, p := t.releases[h.Service], t.ConfiguredPlace(h, f)
		if a == nil || p.By != ByDirectory || p.Cluster == nil {
			continue
		}
		if domain := p.Cluster.Config.Key.Domain; h.byDomain[a.Replaced[domain]] != nil {
			replaced[domain] = a.Replaced[domain]
		}
	}
	return replaced
}

// placeWithoutMove returns where a tenant is, unless it moves.
func (t *Table) placeWithoutMove(h *Host, f *tenant.Found) Place {
	if p, decides := t.placeOfCutover(h, f); decides {
		return p
	}
	return t.released(h, f, t.ConfiguredPlace(h, f))
}

func (t *Table) placeOfCutover(h *Host, f *tenant.Found) (p Place, decides bool) {
	if f.Outcome == tenant.None {
		return p, false
	}
	record := t.OrdersOf(f)
	service := h.serviceOfCutover(record)
	domain := t.orders.DomainOf(record, service)
	// An ended one stands in for old files, but the store is never old.
	if domain == "" || record.PlaceIn(service).Domain == "" && t.orders.UsesStore() && t.ConfiguredPlace(h, f).By == ByDirectory {
		return p, false
	}
	return t.placeIn([]string{domain}, h, f, ByCutover)
}

// ConfiguredPlace returns where the configuration and the directory put a tenant.
func (t *Table) ConfiguredPlace(h *Host, f *tenant.Found) Place {
	if f.Outcome == tenant.None {
		return Place{Cluster: h.anyTenant, By: ByDefault}
	}
	if c := h.firstOf(h.listed.byName[string(f.Name())], f); c != nil {
		return Place{Cluster: c, By: ByName}
	}
	if f.Domain != 0 {
		if p, decides := t.placeIn(t.tenants.Domains(f), h, f, ByDirectory); decides {
			return p
		}
	}
	if i := tenant.FindIDRange(h.tenantRanges, f.ID); i >= 0 && f.Outcome == tenant.Known {
		return Place{Cluster: h.rangeClusters[i], By: ByRange}
	}
	if len(h.listed.byPlan) > 0 {
		if plan := t.tenants.Plan(f); plan != nil {
			if c := h.firstOf(h.listed.byPlan[plan.Name], f); c != nil {
				return Place{Cluster: c, By: ByPlan}
			}
		}
	}
	return Place{Cluster: h.anyTenant, By: ByDefault}
}

// Lists reports whether a plan, or a domain of the host's service, has the name of a tenant. h can be nil.
func (t *Table) Lists(h *Host, f *tenant.Found) bool {
	return h != nil && (h.listed.byName[string(f.Name())] != nil || t.tenants.Plan(f) != nil)
}

// placeIn returns the place in one of the domains. They do not decide if they only have other hosts. One that does
// not exist can be meant for any host.
func (t *Table) placeIn(domains []string, h *Host, f *tenant.Found, by PlacedBy) (p Place, decides bool) {
	if c := h.firstOf(domains, f); c != nil {
		return Place{Cluster: c, By: by}, true
	}
	if i := slices.IndexFunc(domains, func(name string) bool { return !t.places.domains[name] }); i >= 0 {
		return Place{By: by, Missing: domains[i]}, true
	}
	return p, false
}

// firstOf returns the cluster of the first domain that has this host; nil: none has.
func (h *Host) firstOf(domains []string, f *tenant.Found) *Cluster {
	for _, domain := range domains {
		if c := h.clusterOf(domain, f); c != nil {
			return c
		}
	}
	return nil
}

// clusterOf returns the cluster of a domain that has this host; nil: there is none. If several
// sub-domains have it, it is the one whose range includes the tenant, or else the first one.
func (h *Host) clusterOf(domain string, f *tenant.Found) *Cluster {
	if c := h.byRange(f); c != nil && c.Config.Key.Domain == domain {
		return c
	}
	return h.byDomain[domain]
}

// byRange returns the cluster whose tenant range includes the tenant, or the one with range "*".
func (h *Host) byRange(f *tenant.Found) *Cluster {
	if i := tenant.FindIDRange(h.tenantRanges, f.ID); i >= 0 && f.Outcome == tenant.Known {
		return h.rangeClusters[i]
	}
	return h.anyTenant
}

// needsDirectory reports whether a tenant could get to the wrong members of a host without its directory entry.
func (t *Table) needsDirectory(h *Host) bool {
	if a := t.releases[h.Service]; a != nil && a.State == Running {
		return true
	}
	return len(h.tenantRanges) > 0 || len(h.listed.byPlan) > 0 || t.tenants.DirectoryPlaces() || t.tenants.BindsPlans() || !t.moves.isEmpty() && len(h.clusters) > 1
}

// placeIndex has what the domains of a configuration list. It is immutable.
type placeIndex struct {
	domains   map[string]bool
	hasDomain map[string]bool // by service
	services  map[string]listedTenants
}

// listedTenants has the domains of one service that list a tenant or a plan. No two of them have the same host.
type listedTenants struct{ byName, byPlan map[string][]string }

func indexPlaces(clusters []ClusterConfig) placeIndex {
	x := placeIndex{map[string]bool{}, map[string]bool{}, map[string]listedTenants{}}
	for i := range clusters {
		c := &clusters[i]
		x.hasDomain[c.Service] = x.hasDomain[c.Service] || c.HasDomain()
		if x.domains[c.Key.Domain] = true; len(c.Tenants)+len(c.Plans) == 0 {
			continue
		}
		l, exists := x.services[c.Service]
		if !exists {
			l = listedTenants{map[string][]string{}, map[string][]string{}}
			x.services[c.Service] = l
		}
		add := func(to map[string][]string, names []string) {
			for _, name := range names {
				if !slices.Contains(to[name], c.Key.Domain) {
					to[name] = append(to[name], c.Key.Domain)
				}
			}
		}
		add(l.byName, c.Tenants)
		add(l.byPlan, c.Plans)
	}
	return x
}

// knownTenant returns a tenant as far as it is known without a query. isWhole says that the rest cannot change its place.
func (t *Table) knownTenant(name string, id tenant.ID) (f tenant.Found, isWhole bool) {
	if f = t.PeekMover(name, id); f.Outcome == tenant.Known && f.ID != id { // it is renamed, and another one has taken the name
		f.Outcome, f.Facts = tenant.Unknown, tenant.Facts{}
	}
	isWhole = f.Outcome == tenant.Known || !t.tenants.DirectoryPlaces() && len(t.places.services) == 0
	f.Outcome, f.ID = tenant.Known, id
	return f, isWhole
}

// ServeSameServices reports whether each service of the domain old also has one of the domains.
func (t *Table) ServeSameServices(domains []string, old string) bool {
	served := map[string]bool{}
	for _, c := range t.clusters {
		served[c.Config.Service] = served[c.Config.Service] || slices.Contains(domains, c.Config.Key.Domain)
	}
	return !slices.ContainsFunc(t.clusters, func(c *Cluster) bool { return c.Config.Key.Domain == old && !served[c.Config.Service] })
}
