package balancer

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"jetway/balancer/session"
	"jetway/internal/text"
	"jetway/tenant"
	"jetway/tenant/admission"
	"jetway/tenant/orders"
)

// Table is the immutable routing table that every request reads.
type Table struct {
	generation  uint64
	origin      *Origin
	zone        string // of this load balancer; empty: not known
	failOver    bool
	adminHost   string
	addresses   map[string]string // see Config.Addresses
	tenants     *tenant.Resolver
	filters     Filters
	admission   *admission.Admission
	hosts       map[string]*Host   // by pattern, without "*" at its beginning
	folders     map[string][]*Host // the patterns with a path, by the part before it; the longest path first
	clusters    []*Cluster         // sorted by service, then key
	guests      []*Cluster         // those among them that share the members of another one
	byKey       map[ClusterID]*Cluster
	added       addedHosts
	unused      []Member
	upstreams   []*Upstream // sorted by domain, then ID
	checks      []*Check
	places      placeIndex
	orders      *orders.Book
	moves       *moveSet
	releases    map[string]*activeRelease // by service
	allReleases []*activeRelease          // also those that concern no service
	sites       []*Cluster                // the other sites
	cookies     []*Affinity               // one for each name of a session cookie of Jetway
	routed      []string                  // the names of the application's cookies that get a route
	caches      bool                      // some service does
	ownSite     *Upstream                 // shows whether this site drains; nil: there are no sites

	cookieRoutes  func() map[string][]ClusterID // see indexCookieRoutes; few tables need it
	idsLikeRoutes map[string]bool               // see IsOwnRoute
}

// Host is a host pattern, with the clusters that list it.
type Host struct {
	Pattern       string
	folder        []byte // its path; nil: all paths
	EscapedFolder string // the same as clients send it
	Service       string
	SubDomains    string  // with commas between them; usually one
	Filters       Filters // that all its clusters have; nil: none
	OfService     ServiceFilters
	partners      []string // the other services that use the members of its clusters
	RedirectPort  uint16   // to which all its clusters redirect; 0: some do not
	clusters      []*Cluster
	tenantRanges  []tenant.IDRange // tenant ranges, sorted, without overlap
	rangeClusters []*Cluster       // cluster of each span
	anyTenant     *Cluster
	restricted    bool                   // at least one cluster has listeners or allow_from
	hasGuard      bool                   // at least one cluster asks who the client is, or refuses all
	ruleGuards    func(path []byte) bool // whether a rule can keep clients out there; nil: none can
	identify      *tenant.Identifier
	byDomain      map[string]*Cluster // the first one of each
	listed        listedTenants

	isAdded, oneLabel bool // see AddedHost
	next              string
}

// RouteResult says why routing did not find a member. Logs and responses show
// it.
type RouteResult string

const (
	OK                   RouteResult = ""
	UnknownHost          RouteResult = "no_host"               // no pattern matches, or this client may not use the host
	BadPath              RouteResult = "bad_path"              // encoded slashes in the path make the tenant ambiguous
	AmbiguousTenant      RouteResult = "ambiguous_tenant"      // members could read different tenants in the request
	UnknownTenant        RouteResult = "unknown_tenant"        // unknown tenant, and the configuration refuses these
	InactiveTenant       RouteResult = "inactive_tenant"       // the tenant is disabled in the directory
	NeedsLookup          RouteResult = "needs_lookup"          // not an error: call Table.RouteWithLookup
	DirectoryUnavailable RouteResult = "directory_unavailable" // the tenant directory is not available
	NoDomainForTenant    RouteResult = "no_domain"             // no tenant range includes the tenant
	InvalidBackend       RouteResult = "invalid_backend"       // the split of the rule has chosen a domain that does not exist
	UnknownDomain        RouteResult = "unknown_domain"        // the tenant is placed in a domain that does not exist
	UnknownPlan          RouteResult = "unknown_plan"          // see tenant.Resolver.AwaitsPlan
	NoMember             RouteResult = "no_member"             // the cluster has no available member
	NoPortForListener    RouteResult = "no_port"               // no member has a port for this listener
)

// Request has the parts of a request that routing uses.
type Request struct {
	Host             []byte // lower case, without port
	Path             []byte // as sent, beginning with "/"
	Query            []byte // without "?"
	Listener         string
	PublicPort       uint16
	TLS              bool
	Client           netip.Addr
	Fields           tenant.Fields // nil: none
	FromTrustedProxy bool          // the client is a trusted proxy, so its tenant headers count
	IsClientHidden   bool          // Client is a proxy that has not told the address, which can be any
	FromSite         bool          // another site has passed the request on
	Owner            string        // the tenant to which the client's host belongs, see OwnHost; empty: none
	SentPath         []byte        // with Owner: the path without that of OwnHost
	Proven           string        // the tenant that a filter has named, in lower case; empty: none
	CanProve         bool          // the service or the rule of the request checks credentials that prove a tenant
	OnlyAdded        bool          // the listener has no hosts of the configuration
	As               []byte        // see AddedRule; nil: none
	Rule             *Rule         // of the host, for this request; nil: none
	Version          []byte        // the value of Table.VersionCookie; nil: none
	WantsPage        bool          // a browser asks for HTML; only set if there is a Table.VersionCookie
	Now              int64         // Unix nanoseconds
}

// RoutingDecision is the result of Route, as far as it got. It has no member:
// Pick chooses that. Callers reuse it for all requests of a connection.
type RoutingDecision struct {
	Host    *Host
	Cluster *Cluster
	Candidates
	Tenant   tenant.Found
	Portion  int           // index of the domain in the split of the rule; -1: no split has chosen it
	byChance bool          // see SplitByChance
	Place    Place         // without a move
	Sites    []string      // that may serve the tenant; nil: all
	Orders   orders.Orders // for the tenant; empty: none
	WasHeld  bool          // by a pause, so no rate counts for it
	// Set by Admit.
	ExceededLimit admission.ExceededLimit // of a refused request
	BodyLimit     int64                   // 0: no limit
	ticket        admission.Ticket
	rule          *Rule
	ruleTicket    admission.Ticket
	move          *activeMove // of the tenant, see IsMoving
	home          *Cluster    // see Home
	share         share       // see BeginShare
	client        netip.Addr
	onlyNamed     bool
}

// Generation returns the number of the Table. Each rebuild adds one.
func (t *Table) Generation() uint64 { return t.generation }

// IsAdminHost reports whether a host name has the admin API.
func (t *Table) IsAdminHost(name []byte) bool {
	return t.adminHost != "" && string(name) == t.adminHost
}

// FailOverEnabled reports whether Jetway may try another member after a failed
// connection.
func (t *Table) FailOverEnabled() bool { return t.failOver }

// Tenants returns the tenant resolver of this Table.
func (t *Table) Tenants() *tenant.Resolver { return t.tenants }

// Filters returns the filters for requests without a host pattern; nil: none.
func (t *Table) Filters() Filters { return t.filters }

// Caches reports whether some service stores responses.
func (t *Table) Caches() bool { return t.caches }

// IsOwnCookie reports whether a cookie in a request for a cluster is one of Jetway: of a session or a release. Members get those of
// other clusters, and an application can use the same name, so their value must fit too.
func (t *Table) IsOwnCookie(c *Cluster, name, value []byte) bool {
	return bytes.HasPrefix(name, []byte(versionCookie)) || c.Config.Affinity.IsJetwayCookie(name) ||
		session.LooksSealed(value) && slices.ContainsFunc(t.cookies, func(a *Affinity) bool { return a.IsJetwayCookie(name) })
}

// RouteSizeIn returns how many bytes Jetway has appended to a cookie of the application, in any cluster. value has no quotes.
func (t *Table) RouteSizeIn(name, value []byte) int {
	if dot := bytes.LastIndexByte(value, '.'); dot > 0 && t.IsOwnRoute(value[dot+1:]) && slices.Contains(t.routed, string(name)) {
		return len(value) - dot
	}
	return 0
}

// Clusters returns all clusters. The caller must not change the slice.
func (t *Table) Clusters() []*Cluster { return t.clusters }

// Upstreams returns all members that a cluster uses. The caller must not change
// the slice.
func (t *Table) Upstreams() []*Upstream { return t.upstreams }

// Checks returns the health checks of all members. The caller must not change
// the slice.
func (t *Table) Checks() []*Check { return t.checks }

// Unused returns the members whose domain or sub-domain no service uses. The
// caller must not change the slice.
func (t *Table) Unused() []Member { return t.unused }

// Route finds the host pattern, the tenant, the cluster and the view for a
// request, and stores them in d. It never blocks and allocates nothing. If it
// returns NeedsLookup, call RouteWithLookup.
func (t *Table) Route(r *Request, d *RoutingDecision) RouteResult {
	if result := t.FindHost(r, d); result != OK {
		return result
	}
	return t.FindCluster(r, d)
}

// FindHost is the first half of Route: it finds the host pattern.
func (t *Table) FindHost(r *Request, d *RoutingDecision) RouteResult {
	d.begin(t.host(r.name(), r.Path))
	if d.Host == nil || d.Host.restricted && !d.Host.allowsClient(r) || r.Owner != "" && !d.Host.takesOwnHosts() {
		d.Host = nil
		return UnknownHost
	}
	if t.HasAmbiguousTenant(r, d) || t.folderAmbiguous(r, d.Host) {
		return BadPath
	}
	return OK
}

// Forget removes what routing has found. Call it only before Admit.
func (d *RoutingDecision) Forget() { d.begin(nil) }

// ForgetCluster removes what FindCluster has found.
func (d *RoutingDecision) ForgetCluster() { d.begin(d.Host) }

// begin forgets the decision for the last request.
func (d *RoutingDecision) begin(h *Host) {
	*d = RoutingDecision{}
	d.Host, d.Portion = h, -1
}

// FindCluster is the second half of Route: it finds the tenant, the cluster and the view.
func (t *Table) FindCluster(r *Request, d *RoutingDecision) RouteResult {
	named := tenant.Request{Host: r.Host, Path: r.Path, Query: r.Query, Fields: r.Fields, Trusted: r.FromTrustedProxy, Now: r.Now}
	d.onlyNamed = r.CanProve && r.Proven == ""
	switch c := d.Host.anyTenant; {
	case c != nil && !c.Config.HasDomain() && (r.Rule == nil || r.Rule.Split == nil): // it responds also if the directory does not
		d.Tenant = tenant.Found{}
		return d.useCluster(c, r)
	case r.Proven != "" && (r.Owner != "" && r.Owner != r.Proven || d.Host.identify.NamesOther(&d.Tenant, &named, r.Proven)):
		d.Tenant.Outcome, d.Tenant.Facts = tenant.Ambiguous, tenant.Facts{}
		return AmbiguousTenant
	case r.Owner != "":
		t.tenants.ResolveOwner(&d.Tenant, d.Host.identify, &named, r.Owner, r.SentPath)
	case r.Proven != "":
		t.tenants.ResolveOwner(&d.Tenant, d.Host.identify, &named, r.Proven, r.Path)
	default:
		t.tenants.Resolve(&d.Tenant, d.Host.identify, &named)
	}
	return t.routeTenant(r, d)
}

// OwnHost finds the tenant to which a host name belongs; nil: none, or the configuration
// has the name. It can query the tenant directory, which can block until the timeout of the
// directory.
func (t *Table) OwnHost(name []byte, client netip.Addr, now int64) (*tenant.OwnHost, RouteResult) {
	if !t.tenants.HasOwnHosts() {
		return nil, OK
	}
	if t.NamesHost(name) {
		return nil, OK
	}
	own, outcome := t.tenants.OwnHost(name, hashClient(client), now)
	if outcome == tenant.LookupFailed {
		return nil, DirectoryUnavailable
	}
	return own, OK
}

// RouteWithLookup completes a Route that returned NeedsLookup. It queries the
// tenant directory, which can block this request until the timeout of the
// directory.
func (t *Table) RouteWithLookup(r *Request, d *RoutingDecision) RouteResult {
	t.tenants.Fetch(&d.Tenant, hashClient(r.Client))
	return t.routeTenant(r, d)
}

// routeTenant continues when the tenant is known.
func (t *Table) routeTenant(r *Request, d *RoutingDecision) RouteResult {
	if d.Tenant.Outcome != tenant.None {
		d.Orders = t.OrdersOf(&d.Tenant)
	}
	switch d.Tenant.Outcome {
	case tenant.NotCached:
		return NeedsLookup
	case tenant.Inactive:
		return InactiveTenant
	case tenant.Ambiguous:
		return AmbiguousTenant
	case tenant.LookupFailed:
		// A tenant with its own domain must not end in the shared one. Unknown
		// tenants must not get in if the configuration refuses them, nor clients that a tenant keeps out.
		if t.needsDirectory(d.Host) || t.tenants.RefuseUnknown() || t.tenants.EntryDecidesAccess() || d.Tenant.Inactive {
			return DirectoryUnavailable
		}
	case tenant.Unknown:
		if t.tenants.RefuseUnknown() {
			return UnknownTenant
		}
	}
	if t.tenants.AwaitsPlan(&d.Tenant) {
		return UnknownPlan
	}
	d.Place, d.Sites = t.placeWithoutMove(d.Host, &d.Tenant), t.tenants.Sites(&d.Tenant)
	c := d.Place.Cluster
	if d.move = nil; !t.moves.isEmpty() && d.Tenant.Outcome == tenant.Known {
		c = d.clusterOfMove(t.moveOf(d.Host, &d.Tenant), c)
	}
	if d.Place.release != nil && d.move == nil {
		c = d.clusterOfRelease(r)
	}
	if c == nil && d.Place.Missing != "" {
		return UnknownDomain
	}
	if c != nil && d.Host.restricted && c.refuses(r) {
		return UnknownHost
	}
	if d.splitTakes(r.Rule, c) {
		return t.routeSplit(r, d)
	}
	if c == nil {
		return NoDomainForTenant
	}
	return d.useCluster(c, r)
}

// clusterOfMove returns the cluster to which a request of a moving tenant goes first. c is that of
// its place without the move.
func (d *RoutingDecision) clusterOfMove(m *activeMove, c *Cluster) *Cluster {
	if m == nil {
		return c
	}
	from, to := d.Host.clusterOf(m.From, &d.Tenant), d.Host.clusterOf(m.To, &d.Tenant)
	if from == nil {
		d.Place = Place{Cluster: to, By: ByMove}
		return to
	}
	d.move = m
	return from
}

// useCluster completes the decision when the cluster is known.
func (d *RoutingDecision) useCluster(c *Cluster, r *Request) RouteResult {
	if (r.FromSite || r.Owner != "") && c.IsRestricted() {
		return UnknownHost
	}
	if d.rule = r.Rule; r.Rule != nil && r.Rule.SubDomain != "" {
		if c = c.subDomainFor(r.Rule.SubDomain, r); c == nil {
			return UnknownHost
		}
	}
	d.Cluster, d.View, d.Hash = c, c.view(r.PublicPort, r.TLS), hashRequest(c.Config.HashBy, r, &d.Tenant)
	if c.Config.HashParts != nil {
		d.Hash = hashParts(c.Config.HashParts, r)
	}
	d.client = r.Client
	if d.tenantHash = 0; c.Config.TenantMembers > 0 && d.Tenant.Outcome == tenant.Known {
		d.tenantHash = hashTenant(d.Tenant.ID)
	}
	switch {
	case d.View != nil:
		return OK
	case len(c.Upstreams) > 0:
		return NoPortForListener
	}
	return NoMember
}

// host finds the pattern for a host name and a path: first with the exact name, then with the
// longest suffix, then with "*". Only "*" matches a request without a host name. If path is nil, all
// paths fit.
func (t *Table) host(name, path []byte) *Host {
	if h := t.hostFor(name, path); h != nil && !bytes.HasPrefix(name, []byte(".")) {
		return h
	}
	for i := bytes.IndexByte(name, '.'); i >= 0; {
		if h := t.hostFor(name[i:], path); h != nil && i > 0 {
			return h
		}
		next := bytes.IndexByte(name[i+1:], '.')
		if next < 0 {
			break
		}
		i += 1 + next
	}
	return t.hostFor(nil, path)
}

// hostFor finds the pattern with this name, or with the part after its "*", that has the longest
// path above the one of the request. Some members ignore the case of letters, so it does not matter
// for a path that keeps clients out.
func (t *Table) hostFor(name, path []byte) *Host {
	for _, h := range t.folders[string(name)] {
		if path == nil || tenant.IsBelow(path, h.folder, h.restricted || h.hasGuard) ||
			h.ruleGuards != nil && tenant.IsBelow(path, h.folder, true) && h.ruleGuards(path) {
			return h
		}
	}
	return t.hosts[string(name)]
}

// HostFor returns the pattern for another path at the host of a request; nil: there is none.
func (t *Table) HostFor(r *Request, path []byte) *Host { return t.host(r.name(), path) }

// HasPaths reports whether patterns with a path decide about requests for this host name.
func (t *Table) HasPaths(name []byte) bool {
	if len(t.folders) == 0 {
		return false
	}
	h := t.host(name, nil)
	return h != nil && h.folder != nil
}

// ReadsPaths reports whether the path of a request for this host name can decide anything: its tenant or its host pattern.
func (t *Table) ReadsPaths(name []byte) bool {
	h := t.host(name, nil)
	if h == nil || t.tenants.HasOwnHosts() && !t.NamesHost(name) { // its service is not known yet
		return t.tenants.PathsMatter() || len(t.folders) > 0
	}
	return h.folder != nil || t.tenants.PathsMatterFor(h.identify)
}

// folderAmbiguous reports whether members could take the path for one of another pattern. For some,
// /\ begins a host name.
func (t *Table) folderAmbiguous(r *Request, h *Host) bool {
	return len(t.folders) > 0 && (bytes.HasPrefix(r.Path, []byte(`/\`)) && t.HasPaths(r.name()) || slices.ContainsFunc(tenant.OtherReadings(r.Path), func(path []byte) bool { return t.host(r.name(), path) != h }))
}

// Folder returns the path of the pattern; empty: it has none.
func (h *Host) Folder() string {
	if i := strings.IndexByte(h.Pattern, '/'); i >= 0 {
		return h.Pattern[i:]
	}
	return ""
}

// hasAnyName reports whether the pattern is "*", with or without a path.
func (h *Host) hasAnyName() bool { return h.Pattern == "*" || strings.HasPrefix(h.Pattern, "*/") }

// takesOwnHosts reports whether the own host of some tenant can lead to the pattern.
func (h *Host) takesOwnHosts() bool {
	return !h.hasAnyName() && (!h.restricted || slices.ContainsFunc(h.clusters, func(c *Cluster) bool { return !c.IsRestricted() }))
}

// refuses reports whether the listeners or allow_from of a cluster keep a request out. They keep out all that come by the own
// host of a tenant, or from another site.
func (c *Cluster) refuses(r *Request) bool {
	return c.IsRestricted() && (r.Owner != "" || r.FromSite || !c.allowsClient(r))
}

func (h *Host) allowsClient(r *Request) bool {
	for _, c := range h.clusters {
		if c.allowsClient(r) {
			return true
		}
	}
	return false
}

// addCluster adds a cluster, but not yet to its hosts.
func (t *Table) addCluster(c *Cluster) {
	t.byKey[c.Config.Key], t.clusters = c, append(t.clusters, c)
	if c.Config.Key.IsGuest() {
		t.guests = append(t.guests, c)
	}
	t.noteSettings(c)
}

// noteSettings adds what the requests of all clusters must know about one: whether it caches, and its cookies.
func (t *Table) noteSettings(c *Cluster) {
	t.caches = t.caches || c.Config.OfService.Caches
	if a := &c.Config.Affinity; a.Mode == AffinityCookie && !slices.ContainsFunc(t.cookies, func(b *Affinity) bool { return a.Cookie.Name == b.Cookie.Name }) {
		t.cookies = append(t.cookies, a)
	} else if a.Mode == AffinityRoute {
		t.routed = slices.Compact(slices.Sorted(slices.Values(append(t.routed, a.Cookies...))))
	}
}

// addHost adds a cluster to one of its host patterns.
func (t *Table) addHost(pattern string, c *Cluster) {
	key := strings.TrimPrefix(pattern, "*")
	h := t.hosts[key]
	if h == nil {
		h = &Host{Pattern: pattern, Service: c.Config.Service, SubDomains: c.Config.Key.SubDomain,
			Filters: c.Config.Filters, OfService: c.Config.OfService, RedirectPort: c.Config.RedirectPort, identify: t.tenants.Identifier(c.Config.Service),
			byDomain: map[string]*Cluster{}, listed: t.places.services[c.Config.Service]}
		t.hosts[key] = h
		if i := strings.IndexByte(key, '/'); i >= 0 {
			h.folder, h.EscapedFolder = []byte(key[i:]), text.EscapeURL(key[i:], "")
			t.folders[key[:i]] = append(t.folders[key[:i]], h)
			slices.SortFunc(t.folders[key[:i]], func(a, b *Host) int { return cmp.Compare(len(b.folder), len(a.folder)) })
		}
	} else if !slices.Contains(strings.Split(h.SubDomains, ","), c.Config.Key.SubDomain) {
		h.SubDomains += "," + c.Config.Key.SubDomain
	}
	if !c.Config.HasDomain() {
		h.SubDomains = ""
	}
	if h.Filters != nil && c.Config.Filters != nil {
		h.Filters = h.Filters.Common(c.Config.Filters)
	} else {
		h.Filters = nil
	}
	if c.Config.RedirectPort != h.RedirectPort {
		h.RedirectPort = 0
	}
	h.clusters = append(h.clusters, c)
	h.restricted = h.restricted || c.IsRestricted()
	if f, ok := c.Config.Filters.(guardFilters); ok {
		h.hasGuard, h.ruleGuards = h.hasGuard || f.HasGuard(), f.RuleGuards() // all clusters have the same rules
	}
	h.byDomain[c.Config.Key.Domain] = cmp.Or(h.byDomain[c.Config.Key.Domain], c)
	if c.Config.TenantRanges.HasWildcard() {
		h.anyTenant = c
	}
}

// indexTenantRanges prepares the lookup of tenants when the host is complete.
func (h *Host) indexTenantRanges() {
	type owned struct {
		tenant.IDRange
		by *Cluster
	}
	var all []owned
	for _, c := range h.clusters {
		for _, s := range c.Config.TenantRanges.IDRanges() {
			all = append(all, owned{s, c})
		}
	}
	slices.SortFunc(all, func(a, b owned) int { return cmp.Compare(a.Lo, b.Lo) })
	h.tenantRanges, h.rangeClusters = make([]tenant.IDRange, len(all)), make([]*Cluster, len(all))
	for i, s := range all {
		h.tenantRanges[i], h.rangeClusters[i] = s.IDRange, s.by
	}
}
