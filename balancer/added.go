package balancer

import (
	"bytes"
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Added is a change of the routes that do not come from the configuration, but from Kubernetes. Their hosts only have rules, and
// each rule names its domains. They can never take a host that the configuration names.
type Added struct {
	Hosts     []AddedHost              // new and changed ones; those without Filters are removed
	Domains   map[string]*AddedCluster // new and changed ones; nil removes one
	Listeners []Listener               // all beside those of the configuration
}

// AddedCluster is the only cluster of its domain. It must not change.
type AddedCluster struct {
	Config  ClusterConfig // without hosts and health checks, with IsAdded and a MemberScheme that does not depend on the client
	Members []Member
}

// AddedHost is a host pattern on one listener.
type AddedHost struct {
	Listener string
	Pattern  string // a name, "*." and a suffix, or "*"; any other is only for Next
	OneLabel bool   // the "*." stands for only one label
	Filters  Filters
	Next     string // the pattern that gets the requests for which this one has no rule; empty: none
}

// AddedRule is what only the rules of an AddedHost have.
type AddedRule struct {
	Origin       string         // the object that has made it, for explain
	Allow, Deny  []netip.Prefix // clients; without Allow, all that Deny does not have
	Access       []Access       // for clients that these two allow: the first entry that has one decides
	NoLogin      []Access       // clients that these allow need not pass the rule's own login
	Limit        *SourceLimit   // nil: none
	RedirectPort uint16         // for HTTPS; 0: plain HTTP is served
	NginxHeaders bool           // members get the headers of ingress-nginx
	Cookie       CookieFlags
	// As is a host name of Service in the configuration. The request continues like one for that name; empty: it does not.
	As, Service string
}

// CookieFlags change the cookie of sessions.
type CookieFlags struct {
	AlwaysSecure      bool // also with plain HTTP
	SparesOldBrowsers bool // those that reject SameSite=None get no SameSite
}

// Access lets some clients in, or keeps them out.
type Access struct {
	Clients netip.Prefix // zero: all
	Allow   bool
}

// decide returns what the first entry that has a client says; usual if none has it.
func decide(list []Access, client netip.Addr, usual bool) bool {
	for _, one := range list {
		if !one.Clients.IsValid() || one.Clients.Contains(client.Unmap().WithZone("")) {
			return one.Allow
		}
	}
	return usual
}

// Allows reports whether a client may use the rule.
func (a *AddedRule) Allows(client netip.Addr) bool {
	has := func(p netip.Prefix) bool { return p.Contains(client.Unmap().WithZone("")) }
	return (len(a.Allow) == 0 || slices.ContainsFunc(a.Allow, has)) && !slices.ContainsFunc(a.Deny, has) && decide(a.Access, client, true)
}

// NeedsLogin reports whether a client must pass the rule's own login. a can be nil.
func (a *AddedRule) NeedsLogin(client netip.Addr) bool {
	return a == nil || !decide(a.NoLogin, client, false)
}

// addedHosts has the hosts of each listener, by their pattern without "*" at its beginning.
type addedHosts map[string]map[string]*Host

// patchesMax is the number of domains up to which it is faster to change a Table than to build one.
const patchesMax = 200

// ChangeAdded changes the added routes and their members in one step.
func (r *Router) ChangeAdded(a Added) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addedHosts = r.withHostsLocked(a.Hosts)
	for domain, c := range a.Domains {
		if delete(r.added, domain); c != nil {
			own := &AddedCluster{c.Config, preparedMembers(c.Members)}
			if r.added[domain] = own; c.Config.Filters != nil {
				own.Config.OfService = c.Config.Filters.OfService()
			}
		}
	}
	if len(a.Domains) > patchesMax || !slices.Equal(r.addedListeners, a.Listeners) {
		r.addedListeners = a.Listeners
		r.rebuildLocked()
		return
	}
	t := *r.Table()
	t.generation, t.added = t.generation+1, r.addedHosts
	if len(a.Domains) > 0 {
		t.byKey, t.clusters, t.upstreams = maps.Clone(t.byKey), slices.Clone(t.clusters), slices.Clone(t.upstreams)
	}
	var gone []*Upstream
	for domain := range a.Domains {
		gone = append(gone, r.patchLocked(&t, domain)...)
	}
	r.useLocked(&t, slices.Values(gone))
}

// patchLocked builds one added domain of a new Table again. It returns the upstreams that it had.
func (r *Router) patchLocked(t *Table, domain string) (before []*Upstream) {
	key, part := ClusterID{Domain: domain, SubDomain: DefaultSubDomain}, new(Table)
	if a := r.added[domain]; a != nil {
		r.buildLocked(part, []*ClusterConfig{&a.Config}, appendPointers(nil, a.Members))
	}
	if old := t.byKey[key]; old != nil {
		i, _ := slices.BinarySearchFunc(t.clusters, old, compareClusters)
		t.clusters, before = slices.Delete(t.clusters, i, i+1), old.Upstreams
	}
	delete(t.byKey, key)
	delete(r.states, key)
	for _, c := range part.clusters {
		i, _ := slices.BinarySearchFunc(t.clusters, c, compareClusters)
		t.clusters, t.byKey[key], r.states[key] = slices.Insert(t.clusters, i, c), c, c.State
		t.noteSettings(c)
	}
	i, _ := slices.BinarySearchFunc(t.upstreams, domain, func(u *Upstream, domain string) int { return cmp.Compare(u.key.domain, domain) })
	t.upstreams = slices.Replace(t.upstreams, i, i+len(before), part.upstreams...)
	for _, u := range before {
		delete(r.upstreams, u.key)
	}
	for _, u := range part.upstreams {
		r.upstreams[u.key] = u
	}
	if r.domainsSince[domain] = cmp.Or(r.domainsSince[domain], r.now()); part.upstreams == nil {
		delete(r.domainsSince, domain)
	}
	return before
}

// withHostsLocked returns the added hosts after a change. They do not depend on members, so many tables share them.
func (r *Router) withHostsLocked(changed []AddedHost) addedHosts {
	all, none := addedHosts{}, &Cluster{Config: &ClusterConfig{}, State: &ClusterState{PoolState: newPoolState()}}
	for _, h := range changed {
		if all[h.Listener] == nil {
			if all[h.Listener] = maps.Clone(r.addedHosts[h.Listener]); all[h.Listener] == nil {
				all[h.Listener] = map[string]*Host{}
			}
		}
		hosts, key := all[h.Listener], strings.TrimPrefix(h.Pattern, "*")
		if delete(hosts, key); h.Filters != nil {
			hosts[key] = &Host{Pattern: h.Pattern, Filters: h.Filters, OfService: h.Filters.OfService(), anyTenant: none,
				identify: r.cfg.Tenants.Identifier(""), isAdded: true, oneLabel: h.OneLabel, next: h.Next}
		}
	}
	for listener, hosts := range r.addedHosts {
		if all[listener] == nil {
			all[listener] = hosts
		}
	}
	maps.DeleteFunc(all, func(_ string, hosts map[string]*Host) bool { return len(hosts) == 0 })
	return all
}

// renewAddedHostsLocked gives the added hosts the tenants of a new configuration.
func (r *Router) renewAddedHostsLocked() {
	var list []AddedHost
	for listener, hosts := range r.addedHosts {
		for _, h := range hosts {
			list = append(list, AddedHost{listener, h.Pattern, h.oneLabel, h.Filters, h.next})
		}
	}
	r.addedHosts = r.withHostsLocked(list)
}

// allLocked returns the clusters and the sorted members: those of the configuration and its sources, and the added ones.
func (r *Router) allLocked() (clusters []*ClusterConfig, members []*Member) {
	clusters, members = appendPointers(nil, r.cfg.Clusters), appendPointers(make([]*Member, 0, len(r.members)), r.members)
	for _, a := range r.added {
		clusters, members = append(clusters, &a.Config), appendPointers(members, a.Members)
	}
	if len(r.added) > 0 {
		slices.SortStableFunc(members, compareMembers)
	}
	return clusters, members
}

func appendPointers[T any](to []*T, list []T) []*T {
	for i := range list {
		to = append(to, &list[i])
	}
	return to
}

// FindAddedHost is FindHost for the added routes. It returns false if the configuration decides about the request: it
// has the name, or it has "*" and no route has the name.
func (t *Table) FindAddedHost(r *Request, d *RoutingDecision) bool {
	hosts := t.added[r.Listener]
	if hosts == nil || r.Owner != "" || t.NamesHost(r.Host) {
		return false
	}
	h := addedHostFor(hosts, r.Host)
	if h == nil {
		h = hosts[""]
	}
	if h == nil || h.hasAnyName() && !r.OnlyAdded && t.host(r.Host, r.Path) != nil {
		return false
	}
	d.begin(h)
	return true
}

// addedHostFor returns the narrowest pattern of a listener that has a name, other than "*"; nil: there is none.
func addedHostFor(hosts map[string]*Host, name []byte) *Host {
	h := hosts[string(name)]
	if bytes.HasPrefix(name, []byte(".")) {
		h = nil
	}
	for rest, labels := name, 1; h == nil && len(rest) > 1; labels++ {
		i := bytes.IndexByte(rest[1:], '.')
		if i < 0 {
			break
		}
		rest = rest[1+i:]
		if h = hosts[string(rest)]; h != nil && h.oneLabel && labels > 1 {
			h = nil
		}
	}
	return h
}

// AddsHost is NamesHost for the added routes.
func (t *Table) AddsHost(name []byte) bool {
	for _, hosts := range t.added {
		if addedHostFor(hosts, name) != nil {
			return true
		}
	}
	return false
}

// addressesOfRoutes is TakenAddress for the added routes. It returns the hosts that name the tenant and have a route of their
// own, while those of a tenant with a usual name share one.
func (t *Table) addressesOfRoutes(name, usualName string) (taken []string) {
	own, _ := t.tenants.Identifier("").Addresses(name)
	usual, _ := t.tenants.Identifier("").Addresses(usualName)
	for _, hosts := range t.added {
		for i, host := range own {
			at, shared := addedHostFor(hosts, []byte(host)), addedHostFor(hosts, []byte(usual[i]))
			isServed := shared != nil || hosts[""] != nil || t.host([]byte(usual[i]), nil) != nil
			if isServed && at != nil && at != shared && !t.NamesHost([]byte(host)) {
				taken = append(taken, host)
			}
		}
	}
	return taken
}

// HasAmbiguousTenant reports whether encoded slashes in the path could name another tenant.
func (t *Table) HasAmbiguousTenant(r *Request, d *RoutingDecision) bool {
	return t.tenants.NamesMatter() && d.Host.identify.EncodedSlashesAmbiguous(r.Path)
}

// NamesHost reports whether the configuration has a pattern for this name, other than "*".
func (t *Table) NamesHost(name []byte) bool {
	h := t.host(name, nil)
	return h != nil && !h.hasAnyName() || t.IsAdminHost(name)
}

// NextHost returns the host that AddedHost.Next names; nil: none.
func (t *Table) NextHost(r *Request, h *Host) *Host {
	if h.next == "" {
		return nil
	}
	return t.added[r.Listener][strings.TrimPrefix(h.next, "*")]
}

// Service returns the name of the service; empty: it is not known yet.
func (d *RoutingDecision) Service() string {
	switch {
	case d.Host == nil:
		return ""
	case d.Host.isAdded && d.Cluster != nil:
		return d.Cluster.Config.Service
	}
	return d.Host.Service
}

// name returns the host name by which the pattern is found.
func (r *Request) name() []byte {
	if r.As != nil {
		return r.As
	}
	return r.Host
}
