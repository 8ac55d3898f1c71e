package balancer

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
)

// Added is the routes that do not come from the configuration, but from Kubernetes. Their hosts only have rules, and
// each rule names its domains. They can never take a host that the configuration names.
type Added struct {
	Hosts     []AddedHost
	Clusters  []ClusterConfig // without hosts, with IsAdded and a MemberScheme that does not depend on the client
	Members   []Member
	Listeners []Listener // beside those of the configuration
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
	RedirectPort uint16         // for HTTPS; 0: plain HTTP is served
	// As is a host name of Service in the configuration. The request continues like one for that name; empty: it does not.
	As, Service string
}

// Allows reports whether a client may use the rule.
func (a *AddedRule) Allows(client netip.Addr) bool {
	has := func(p netip.Prefix) bool { return p.Contains(client.Unmap().WithZone("")) }
	return (len(a.Allow) == 0 || slices.ContainsFunc(a.Allow, has)) && !slices.ContainsFunc(a.Deny, has)
}

// addedHosts has the hosts of each listener, by their pattern without "*" at its beginning.
type addedHosts map[string]map[string]*Host

// SetAdded replaces the added routes and their members in one step.
func (r *Router) SetAdded(a Added) {
	a.Members = preparedMembers(a.Members)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.added = a
	r.indexAddedLocked()
	r.rebuildLocked()
}

// indexAddedLocked creates the added hosts. They do not depend on members, so many tables share them.
func (r *Router) indexAddedLocked() {
	if r.addedHosts = nil; len(r.added.Hosts) == 0 {
		return
	}
	hosts, none := addedHosts{}, &Cluster{Config: &ClusterConfig{}, State: newState()}
	for _, h := range r.added.Hosts {
		if hosts[h.Listener] == nil {
			hosts[h.Listener] = map[string]*Host{}
		}
		hosts[h.Listener][strings.TrimPrefix(h.Pattern, "*")] = &Host{Pattern: h.Pattern, Filters: h.Filters, anyTenant: none,
			identify: r.cfg.Tenants.Identifier(""), isAdded: true, oneLabel: h.OneLabel}
	}
	for _, h := range r.added.Hosts {
		if all := hosts[h.Listener]; h.Next != "" {
			all[strings.TrimPrefix(h.Pattern, "*")].next = all[strings.TrimPrefix(h.Next, "*")]
		}
	}
	r.addedHosts = hosts
}

// allMembersLocked returns the members of the sources and the added ones, sorted.
func (r *Router) allMembersLocked() []*Member {
	all := make([]*Member, 0, len(r.members)+len(r.added.Members))
	for _, list := range [][]Member{r.members, r.added.Members} {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	if len(r.added.Members) > 0 {
		slices.SortStableFunc(all, compareMembers)
	}
	return all
}

// FindAddedHost is FindHost for the added routes. It returns false if the configuration decides about the request: it
// has the name, or it has "*" and no route has the name.
func (t *Table) FindAddedHost(r *Request, d *RoutingDecision) bool {
	hosts := t.added[r.Listener]
	if hosts == nil || r.Owner != "" || t.NamesHost(r.Host) {
		return false
	}
	h := hosts[string(r.Host)]
	if bytes.HasPrefix(r.Host, []byte(".")) {
		h = nil
	}
	for rest, labels := r.Host, 1; h == nil && len(rest) > 1; labels++ {
		i := bytes.IndexByte(rest[1:], '.')
		if i < 0 {
			break
		}
		rest = rest[1+i:]
		if h = hosts[string(rest)]; h != nil && h.oneLabel && labels > 1 {
			h = nil
		}
	}
	if h == nil {
		h = hosts[""]
	}
	if h == nil || h.hasAnyName() && !r.OnlyAdded && t.host(r.Host, r.Path) != nil {
		return false
	}
	d.begin(h)
	return true
}

// HasAmbiguousTenant reports whether encoded slashes in the path could name another tenant.
func (t *Table) HasAmbiguousTenant(r *Request, d *RoutingDecision) bool {
	return t.tenants.NamesMatter() && d.Host.identify.EncodedSlashesAmbiguous(r.Path)
}

// NamesHost reports whether the configuration has a pattern for this name, other than "*".
func (t *Table) NamesHost(name []byte) bool {
	h := t.host(name, nil)
	return h != nil && !h.hasAnyName()
}

// Next returns the host that AddedHost.Next names; nil: none.
func (h *Host) Next() *Host { return h.next }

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
