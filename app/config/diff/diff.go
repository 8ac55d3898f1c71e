// Package diff finds what one configuration changes compared to another: for hosts,
// tenants, members and sessions.
package diff

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// Changes is what one configuration changes compared to another. It is found
// by test requests: for each host pattern and each known tenant, a request is
// routed with both configurations, in each way that a request can name its
// tenant.
type Changes struct {
	SchemaVersion     int          `json:"schema_version"`
	Hosts             []HostChange `json:"hosts"`
	MovedTenants      int          `json:"moved_tenants"` // known tenants with at least one request that goes to another domain
	KnownTenants      int          `json:"known_tenants"`
	Moves             []Move       `json:"moves"`
	MemberChanges     []string     `json:"members"`  // new and removed static members, as text
	SessionsThatBreak []string     `json:"sessions"` // sessions that break, as text
	Remarks           []string     `json:"remarks"`
	Losses            []string     `json:"losses"` // logins, access rules, bills and own hosts that are lost, as text
	// BrokenLearnedSessions is how many learned sessions break; nil: they were not
	// counted.
	BrokenLearnedSessions *BrokenSessions `json:"learned_sessions,omitempty"`

	changes                  map[change]bool
	BrokenGroups             []BrokenGroup        `json:"-"` // sessions that break and can be counted
	movedTenantsByOldDomain  map[string]tenantIDs // by domain: IDs of tenants that move away
	tenantsWithNewIDByDomain map[string]tenantIDs // by domain: IDs of tenants that stay but get another ID or none
}

// HostChange is a host pattern that is new, removed, or routed to another
// service.
type HostChange struct {
	Pattern string `json:"pattern"`
	Before  string `json:"before"` // service/sub-domain; empty: it did not exist
	After   string `json:"after"`
}

// Move is a group of tenants whose requests for some hosts go to another
// domain.
type Move struct {
	Hosts      []string `json:"hosts"` // patterns
	TenantKind string   `json:"who"`   // "tenants", "unknown tenants", "the super tenant" or "requests without a tenant"
	Before     string   `json:"before"`
	After      string   `json:"after"`
	Tenants    []string `json:"tenants,omitempty"` // the first of them
	Count      int      `json:"count"`             // of tenants
	// What decides the domain, see balancer.PlacedBy; empty: the request is refused before.
	BeforeBy balancer.PlacedBy `json:"before_by,omitempty"`
	AfterBy  balancer.PlacedBy `json:"after_by,omitempty"`
}

// moveTenantsMax limits the tenants that a Move names.
const moveTenantsMax = 1000

// Side is one of the two configurations.
type Side struct {
	cfg         *config.Config
	List        *tenant.List
	Files       map[string]string   // see Config.FilesOfFilters
	Authorities map[string][]string // see Config.ClientAuthorities
	running     []balancer.Release
	table       *balancer.Table
	router      *balancer.Router
	hosts       map[string][]*balancer.ClusterConfig // by pattern
}

// NewSide creates a routing table that contains only the routes of
// cfg. Access rules and members are compared separately.
func NewSide(cfg *config.Config, list *tenant.List) (*Side, error) {
	resolver, err := tenant.NewResolver(cfg.Tenants.Config, list)
	if err != nil {
		return nil, err
	}
	resolver.SetPlans(cfg.Tenants.Plans, cmp.Or(list.Numbers(), new(tenant.PlanNumbers)))
	s := &Side{cfg: cfg, List: list, Files: cfg.FilesOfFilters(), Authorities: cfg.ClientAuthorities(), hosts: map[string][]*balancer.ClusterConfig{}}
	b := balancer.Config{Tenants: resolver, Listeners: []balancer.Listener{{Name: "any", PublicPort: 80}}}
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		b.Clusters = append(b.Clusters, balancer.ClusterConfig{Service: c.Service, Key: c.Key, Hosts: c.Hosts, TenantRanges: c.TenantRanges, Tenants: c.Tenants, Plans: c.Plans})
		for _, p := range c.Hosts {
			s.hosts[p] = append(s.hosts[p], c)
		}
	}
	router, err := balancer.NewRouter(b, balancer.Options{Orders: orders.NewBook(store.New(store.Options{}))})
	if err != nil {
		return nil, err
	}
	s.table, s.router = router.Table(), router
	return s, nil
}

// Config returns the configuration of s.
func (s *Side) Config() *config.Config { return s.cfg }

// UseCutovers makes the tenants go where cutovers have put them, as they do in a running Jetway.
func (s *Side) UseCutovers(tenants []order.TenantOrders) {
	var records []*orders.Record
	for _, t := range tenants {
		r := &orders.Record{Tenant: t.Tenant, ChangedAt: 1, Places: map[string]orders.Place{}}
		for service, domain := range t.Cutovers {
			r.Places[service] = orders.Place{Number: 1, Domain: domain, Cutover: 1}
		}
		records = append(records, r)
	}
	s.table.Orders().Merge(func(string) tenant.ID { return 0 }, records...)
}

// UseReleases makes the tenants go where finished releases have put them. Running ones count only for a remark,
// because they divide some requests by chance.
func (s *Side) UseReleases(list []balancer.Release) {
	var results []balancer.Release
	for _, r := range list {
		if results = append(results, balancer.Release{Service: r.Service, From: r.From, Stages: r.Stages, Replaced: r.Replaced}); r.State == balancer.Running {
			s.running = append(s.running, r)
		}
	}
	s.router.SetReleases(results)
	s.table = s.router.Table()
}

// compareReleases names the running releases that lose a domain.
func (d *Changes) compareReleases(before, after *Side) {
	for _, r := range before.running {
		for _, domain := range []string{r.From, r.To} {
			if !slices.ContainsFunc(after.table.HostsOf(r.Service), func(h *balancer.Host) bool { return h.ClusterIn(domain) != nil }) {
				d.Remarks = append(d.Remarks, fmt.Sprintf("release %s is running, and this takes its domain %s out of service %s; finish or abort it first", r.Name, domain, r.Service))
			}
		}
	}
}

// destination returns the domain to which a request goes, or the reason why it
// has none.
func (s *Side) destination(r *balancer.Request, d *balancer.RoutingDecision) string {
	reason := s.table.Route(r, d)
	if d.Cluster != nil && !d.Cluster.Config.HasDomain() {
		return d.Cluster.Config.Key.String()
	}
	if d.Cluster != nil {
		return d.Cluster.Config.Key.Domain
	}
	return noDestination + string(reason)
}

const noDestination = "nowhere: "

// Compare returns the changes from before to after.
func Compare(before, after *Side) *Changes {
	d := newChanges()
	d.compareHosts(before, after)
	names := allTenantNames(before, after)
	d.compareTenants(before, after, names)
	d.compareStatesAndSites(before, after, names)
	d.compareReleases(before, after)
	d.compareFilters(before, after)
	d.compareAccess(before, after)
	d.compareNetworks(before, after, names)
	d.compareOwnHosts(before, after)
	d.compareMembers(before, after)
	d.compareSessions(before, after)
	return d
}

func newChanges() *Changes {
	return &Changes{SchemaVersion: admin.SchemaVersion, Hosts: []HostChange{}, Moves: []Move{}, MemberChanges: []string{}, SessionsThatBreak: []string{}, Remarks: []string{}, Losses: []string{}, changes: map[change]bool{},
		movedTenantsByOldDomain: map[string]tenantIDs{}, tenantsWithNewIDByDomain: map[string]tenantIDs{}}
}

func (d *Changes) compareHosts(before, after *Side) {
	for _, p := range allHostPatterns(before, after) {
		b, a := serviceAndSubDomainsOf(before.hosts[p]), serviceAndSubDomainsOf(after.hosts[p])
		if b != a {
			d.Hosts = append(d.Hosts, HostChange{p, b, a})
		} else if change := accessChange(before.hosts[p], after.hosts[p]); change != "" {
			d.Remarks = append(d.Remarks, "host "+p+": "+change)
		}
	}
}

func allHostPatterns(before, after *Side) []string {
	all := map[string]bool{}
	for _, s := range []*Side{before, after} {
		for p := range s.hosts {
			all[p] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

func serviceAndSubDomainsOf(clusters []*balancer.ClusterConfig) string {
	if len(clusters) == 0 {
		return ""
	}
	return config.ServiceAndSubDomains(clusters)
}

// compareTenants routes a request of each of the named tenants with both
// configurations. Host patterns with the same routes are compared only once.
func (d *Changes) compareTenants(before, after *Side, names []string) {
	groups := map[string][]string{}
	for _, p := range allHostPatterns(before, after) {
		_, folder, _ := strings.Cut(p, "/") // not every rule can name a tenant below it
		k := routesKey(before.hosts[p]) + "\n" + routesKey(after.hosts[p]) + "\n" + folder
		if strings.HasPrefix(p, "*") || before.hosts[p] == nil || after.hosts[p] == nil {
			k += "\n" + p // in one configuration, another pattern may match its hosts
		}
		groups[k] = append(groups[k], p)
	}
	d.KnownTenants = len(names)
	moved := map[string]bool{}
	// Where the routes stay the same, only a tenant whose entry changes can move. So thousands of
	// services do not multiply the work.
	sameRules := len(d.Hosts) == 0 && reflect.DeepEqual(before.cfg.Tenants.Config, after.cfg.Tenants.Config) &&
		reflect.DeepEqual(before.cfg.Tenants.Plans, after.cfg.Tenants.Plans) && (!after.cfg.Tenants.DirectoryPlaces || len(DomainChanges(before.cfg, after.cfg))+len(DomainChanges(after.cfg, before.cfg)) == 0)
	changed := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		b, was := before.List.Lookup([]byte(name), 0)
		a, is := after.List.Lookup([]byte(name), 0)
		old, next := before.List.Numbers(), after.List.Numbers()
		return b.ID == a.ID && was == is && old.PlanOf(&b) == next.PlanOf(&a) && slices.Equal(old.DomainsOf(&b), next.DomainsOf(&a))
	})
	for _, k := range slices.Sorted(maps.Keys(groups)) {
		g, compared := newHostGroup(groups[k], before, after), names
		if p := groups[k][0]; sameRules && !strings.HasPrefix(p, "*") && slices.EqualFunc(before.hosts[p], after.hosts[p], hasSameTenants) {
			compared = changed
		}
		for _, name := range compared {
			g.compareTenant(name, name)
		}
		g.compareOtherRequests()
		maps.Copy(d.changes, g.changes)
		if len(g.unbilled) > 0 {
			d.Losses = append(d.Losses, fmt.Sprintf("host %s: some requests of these tenants are no longer in their bills: %s", fewOf(g.hosts), fewOf(slices.Sorted(maps.Keys(g.unbilled)))))
		}
		d.Moves = append(d.Moves, g.collectMoves(moved)...)
		mergeTenantIDs(d.movedTenantsByOldDomain, g.movedTenantsByOldDomain)
		mergeTenantIDs(d.tenantsWithNewIDByDomain, g.tenantsWithNewIDByDomain)
	}
	d.MovedTenants = len(moved)
}

func hasSameTenants(a, b *balancer.ClusterConfig) bool {
	return a.Key == b.Key && reflect.DeepEqual(a.TenantRanges, b.TenantRanges) && slices.Equal(a.Tenants, b.Tenants) && slices.Equal(a.Plans, b.Plans)
}

func routesKey(clusters []*balancer.ClusterConfig) string {
	var parts []string
	for _, c := range clusters {
		parts = append(parts, c.Service+" "+c.Key.String())
	}
	slices.Sort(parts)
	return strings.Join(parts, ";")
}

// allTenantNames returns the tenants that the directories and the domains list, sorted.
func allTenantNames(sides ...*Side) []string {
	var names []string
	for _, s := range sides {
		for i := range s.cfg.Clusters {
			names = append(names, s.cfg.Clusters[i].Tenants...)
		}
		s.List.Each(func(name []byte, _ tenant.Facts) bool {
			names = append(names, string(name))
			return true
		})
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// hostGroup is a group of host patterns with the same routes, and the results
// of their test requests.
type hostGroup struct {
	hosts                         []string
	before, after                 *Side
	tenantRules                   []tenant.Rule
	moves                         map[[5]string]*Move // by kind of tenant, before and after
	beforeDecision, afterDecision balancer.RoutingDecision
	changes                       map[change]bool
	unbilled                      map[string]bool      // tenants that a test request has lost
	movedTenantsByOldDomain       map[string]tenantIDs // as in Changes
	tenantsWithNewIDByDomain      map[string]tenantIDs
}

func newHostGroup(hosts []string, before, after *Side) *hostGroup {
	g := &hostGroup{hosts: hosts, changes: map[change]bool{}, unbilled: map[string]bool{}, before: before, after: after, moves: map[[5]string]*Move{}, movedTenantsByOldDomain: map[string]tenantIDs{}, tenantsWithNewIDByDomain: map[string]tenantIDs{}}
	for _, s := range []*Side{before, after} {
		rules := s.cfg.Tenants.Identify
		if c := s.hosts[hosts[0]]; len(c) > 0 && s.cfg.Tenants.Services[c[0].Service] != nil {
			rules = s.cfg.Tenants.Services[c[0].Service]
		}
		for _, r := range rules {
			if !slices.Contains(g.tenantRules, r) {
				g.tenantRules = append(g.tenantRules, r)
			}
		}
	}
	return g
}

const unknownTenants = "unknown tenants"

// compareOtherRequests routes requests that have no known tenant.
func (g *hostGroup) compareOtherRequests() {
	g.compareRequest("requests without a tenant", "", tenant.Rule{}, "")
	g.compareTenant(unknownTenants, testName+"-of-nobody")
	for _, super := range slices.Compact([]string{g.before.table.Tenants().Super(), g.after.table.Tenants().Super()}) {
		if super != "" {
			g.compareTenant("the super tenant", super)
		}
	}
}

// compareTenant routes requests of a tenant, in each way to name it.
func (g *hostGroup) compareTenant(who, name string) {
	for _, form := range g.tenantRules {
		g.compareRequest(who, name, form, name)
	}
}

// compareRequest routes one request with both configurations.
func (g *hostGroup) compareRequest(who, name string, form tenant.Rule, tenantName string) {
	r := testRequest(g.hosts[0], form, tenantName)
	b, a := g.before.destination(&r, &g.beforeDecision), g.after.destination(&r, &g.afterDecision)
	g.recordTenantChange(b, a)
	g.noteLosses()
	if b == a || b == noDestination+string(balancer.UnknownHost) || name != "" && g.isOfOtherTenant(name) {
		return
	}
	kind := "tenants"
	if who != name || name == "" {
		kind = who
	}
	if name != "" && g.isOfMadeUpTenant(name) {
		kind = unknownTenants
	}
	was, is := g.beforeDecision.PlacedBy(), g.afterDecision.PlacedBy()
	k := [5]string{kind, b, a, string(was), string(is)}
	m := g.moves[k]
	if m == nil {
		m = &Move{Hosts: g.hosts, TenantKind: kind, Before: b, After: a, BeforeBy: was, AfterBy: is}
		g.moves[k] = m
	}
	if kind == "tenants" && (len(m.Tenants) == 0 || m.Tenants[len(m.Tenants)-1] != name) {
		m.Tenants = append(m.Tenants, name)
	}
}

// isOfMadeUpTenant reports whether neither configuration has found a name in the last test request, and one has taken the label that
// stands for the "*" of its host for the tenant.
func (g *hostGroup) isOfMadeUpTenant(name string) bool {
	b, a := g.beforeDecision.Tenant.Name(), g.afterDecision.Tenant.Name()
	return strings.HasPrefix(g.hosts[0], "*.") && (string(b) == testName || string(a) == testName) && string(b) != name && string(a) != name
}

// isOfOtherTenant reports whether the host pattern has made the last test request one of another known tenant, which has its own.
func (g *hostGroup) isOfOtherTenant(name string) bool {
	b, a := &g.beforeDecision.Tenant, &g.afterDecision.Tenant
	return b.Outcome == tenant.Known && string(b.Name()) != name && string(a.Name()) != name
}

// collectMoves returns the moves and adds their tenants to moved.
func (g *hostGroup) collectMoves(moved map[string]bool) []Move {
	var list []Move
	for _, m := range g.moves {
		m.Count = len(m.Tenants)
		for _, name := range m.Tenants {
			moved[name] = true
		}
		m.Tenants = m.Tenants[:min(len(m.Tenants), moveTenantsMax)]
		list = append(list, *m)
	}
	slices.SortStableFunc(list, func(a, b Move) int {
		return cmp.Or(cmp.Compare(a.TenantKind, b.TenantKind), cmp.Compare(a.Before, b.Before), cmp.Compare(a.After, b.After), cmp.Compare(a.BeforeBy, b.BeforeBy), cmp.Compare(a.AfterBy, b.AfterBy))
	})
	return list
}

// testName begins the names that test requests make up.
const testName = "jetway-check"

// testRequest returns a request for a host pattern that names the tenant in the
// given form.
func testRequest(pattern string, form tenant.Rule, name string) balancer.Request {
	pattern, folder, _ := strings.Cut(pattern, "/")
	folder = strings.TrimSuffix("/"+folder, "/")
	r := balancer.Request{Host: []byte(strings.Replace(pattern, "*", testName, 1)), Path: []byte(folder + "/"), Listener: "any", PublicPort: 80,
		Client: netip.AddrFrom4([4]byte{127, 0, 0, 1}), FromTrustedProxy: true, Now: time.Now().UnixNano()}
	switch {
	case form.Path != "":
		path, anywhere := strings.CutPrefix(form.Path, "**")
		path = "/" + strings.Trim(strings.Replace(path, "{tenant}", name, 1), "/") + "/"
		if anywhere {
			path = folder + path
		}
		if tenant.IsBelow([]byte(path), []byte(folder), false) {
			r.Path = []byte(path)
		}
	case form.Query != "":
		r.Query = []byte(form.Query + "=" + name)
	case form.Header != "":
		r.Fields = singleHeader{strings.ToLower(form.Header), name}
	case form.Cookie != "":
		r.Fields = singleHeader{"cookie", form.Cookie + "=" + name}
	case form.Host != "":
		// Only if the pattern matches such hosts.
		if host := strings.Replace(strings.ToLower(form.Host), "{tenant}", name, 1); strings.HasPrefix(pattern, "*.") && strings.HasSuffix(host, pattern[1:]) {
			r.Host = []byte(host)
		}
	default: // a credential
		r.Proven = name
	}
	return r
}

// singleHeader is the only header of a request.
type singleHeader struct{ name, value string }

// Field implements tenant.Fields.
func (f singleHeader) Field(name string, from int) ([]byte, int) {
	if from > 0 || name != f.name {
		return nil, -1
	}
	return []byte(f.value), 1
}
