package balancer

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"jetway/internal/zones"
	"jetway/tenant"
)

// TenantRoute is the cluster that serves a tenant for one host pattern.
type TenantRoute struct {
	Host *Host
	Place
}

// RoutesOf returns the routes of a tenant for all host patterns, sorted by
// service and pattern. For a tenant that moves, they are those of new sessions.
func (t *Table) RoutesOf(f *tenant.Found) []TenantRoute {
	var all []TenantRoute
	for _, h := range t.hosts {
		if h.clusters[0].Config.HasDomain() {
			all = append(all, TenantRoute{h, t.PlaceOf(h, f)})
		}
	}
	slices.SortStableFunc(all, func(a, b TenantRoute) int {
		return cmp.Or(cmp.Compare(a.Host.Service, b.Host.Service), cmp.Compare(a.Host.Pattern, b.Host.Pattern))
	})
	return all
}

// TenantsAt returns the tenants that the target of an own host names, and whether a service takes own hosts there.
func (t *Table) TenantsAt(host, path string) (names []string, isServed bool) {
	req := tenant.Request{Host: []byte(host), Path: []byte(strings.TrimSuffix(path, "/") + "/")}
	h := t.host(req.Host, req.Path)
	if h == nil {
		return nil, false
	}
	return h.identify.AllNames(&req), h.takesOwnHosts()
}

// HasTenantsAt reports whether the service at the target of an own host is one for tenants: its rules can find one
// there. Without any rules in tenants.identify, own hosts are the way to find tenants, so a service needs none.
func (t *Table) HasTenantsAt(host, path string) bool {
	id := t.RulesAt(host + path)
	if id == nil {
		return false
	}
	named, _ := t.TenantsAt(host, path)
	return len(named) > 0 || id.FindsAtAnyHost() || id == t.tenants.Identifier("") && id.IsEmpty()
}

// OwnDomainOf returns the registered domain of a host, if a service or the admin API has a host in it; empty: none has.
func (t *Table) OwnDomainOf(host string) string {
	domain := zones.DomainAtRegistry(host)
	isIn := func(pattern string) bool {
		name, _, _ := strings.Cut(pattern, "/")
		return name == domain || strings.HasSuffix(name, "."+domain)
	}
	if domain == "" || isIn(t.adminHost) {
		return domain
	}
	for _, h := range t.hosts {
		if isIn(h.Pattern) {
			return domain
		}
	}
	return ""
}

// TakesOwnHost reports whether the configuration has the own host of a tenant, and does not find this tenant at all its paths.
func (t *Table) TakesOwnHost(own *tenant.OwnHost) bool {
	if !t.NamesHost([]byte(own.Host)) {
		return false
	}
	folders := []string{""}
	for i := range own.Host {
		if i == 0 || own.Host[i] == '.' {
			for _, h := range t.folders[own.Host[i:]] {
				folders = append(folders, h.Folder())
			}
		}
	}
	return t.IsAdminHost([]byte(own.Host)) || slices.ContainsFunc(folders, func(folder string) bool {
		named, _ := t.TenantsAt(own.Host, folder)
		return len(named) == 0 || named[0] != own.Tenant
	})
}

// RulesAt returns those that find the tenant at a host, which can have a path; nil: no service is there.
func (t *Table) RulesAt(target string) *tenant.Identifier {
	host, path, _ := strings.Cut(target, "/")
	if h := t.host([]byte(host), []byte(strings.TrimSuffix("/"+path, "/")+"/")); h != nil {
		return h.identify
	}
	return nil
}

// TenantsAtAnyName returns the tenants that a host names where a pattern "*" takes it: of the configuration, with or without a
// path, or of an added route.
func (t *Table) TenantsAtAnyName(host string) (names []string) {
	patterns := append(slices.Clone(t.folders[""]), t.hosts[""])
	for _, hosts := range t.added {
		patterns = append(patterns, hosts[""])
	}
	for _, h := range patterns {
		if h != nil {
			names = append(names, h.identify.AllNames(&tenant.Request{Host: []byte(host), Path: []byte("/")})...)
		}
	}
	return names
}

// LeadsTo reports whether requests for the target of an own host, which can have a path, get to a host pattern.
func (t *Table) LeadsTo(target string, h *Host) bool {
	host, path, _ := strings.Cut(target, "/")
	for _, path := range []string{"/" + path + "/", h.Folder() + "/"} {
		if at := t.host([]byte(host), []byte(path)); at != nil && at.Pattern == h.Pattern {
			return true
		}
	}
	return false
}

// TenantNamedBy returns the tenant of the directory that a host name stands for; empty: none. It can block like OwnHost.
func (t *Table) TenantNamedBy(host string, client netip.Addr, now int64) (string, tenant.Who, RouteResult) {
	names, _ := t.TenantsAt(host, "")
	if len(names) == 0 {
		return "", tenant.Who{}, OK
	}
	switch who, outcome := t.tenants.FindWho(names[0], hashClient(client), now); {
	case outcome == tenant.LookupFailed:
		return "", who, DirectoryUnavailable
	case who.ID == 0:
		return "", who, OK
	default:
		return names[0], who, OK
	}
}

// OnlyTarget returns the target for an own host of a tenant, if it has only one. An address with its name counts before a host
// that all tenants share, and a whole host before one of its folders.
func (t *Table) OnlyTarget(name string) (string, error) {
	var byRank [3][]string
	for _, h := range t.hosts {
		if !h.takesOwnHosts() || !h.clusters[0].Config.HasDomain() {
			continue
		}
		host, _, _ := strings.Cut(h.Pattern, "/")
		add := func(rank int, host, path string) {
			if path == h.Folder() && path != "" {
				rank = 2
			}
			if !strings.HasPrefix(host, "*") && t.host([]byte(host), []byte(path+"/")) == h && !h.findsOther(host, path, name) && !slices.Contains(byRank[rank], host+path) {
				byRank[rank] = append(byRank[rank], host+path)
			}
		}
		hosts, paths := h.identify.Addresses(name)
		for _, own := range hosts {
			add(0, own, h.Folder())
		}
		for _, path := range paths {
			add(0, host, path)
		}
		add(1, host, h.Folder())
	}
	for _, targets := range byRank {
		if slices.Sort(targets); len(targets) == 1 {
			return targets[0], nil
		} else if len(targets) > 1 {
			return "", fmt.Errorf("the target is missing, and the tenant has several; expected one such as %s", strings.Join(targets[:min(len(targets), 5)], " or "))
		}
	}
	return "", errors.New("the target is missing; expected the host at which Jetway serves the tenant, which can have a path")
}

// findsOther reports whether the first rule that finds a name at an address finds another one.
func (h *Host) findsOther(host, path, name string) bool {
	names := h.identify.AllNames(&tenant.Request{Host: []byte(host), Path: []byte(path + "/")})
	return len(names) > 0 && names[0] != name
}

// UsualName stands for a tenant of which the configuration knows nothing.
const UsualName = "x0-another-name"

// TakenAddress returns an address that a tenant with this name would have like all others, but that the configuration or a
// route uses for something else, such as www.example.com beside *.example.com, or for another tenant; empty: there is none.
// An address is meant for the tenant if the configuration lists its name, or if the service has rules of its own that find it there.
func (t *Table) TakenAddress(name string) string {
	const other = UsualName
	if t.ListsName(name) != "" {
		return ""
	}
	taken := t.addressesOfRoutes(name, other)
	for _, h := range t.hosts {
		if !h.clusters[0].Config.HasDomain() {
			continue
		}
		compare := func(host, path, usualHost, usualPath string) {
			if t.host([]byte(usualHost), []byte(usualPath+"/")) != h {
				return
			}
			req := tenant.Request{Host: []byte(host), Path: []byte(path + "/")}
			at := t.host(req.Host, req.Path)
			isMeant := at == h || at != nil && at.identify != t.tenants.Identifier("") && slices.Contains(at.identify.AllNames(&req), name)
			isOfOther := h.findsOther(host, path, name) && !h.findsOther(usualHost, usualPath, other)
			if !isMeant || t.IsAdminHost(req.Host) || at == h && isOfOther {
				taken = append(taken, host+path)
			}
		}
		hosts, paths := h.identify.Addresses(name)
		usualHosts, usualPaths := h.identify.Addresses(other)
		for i := range hosts {
			compare(hosts[i], h.Folder(), usualHosts[i], h.Folder())
		}
		host, _, _ := strings.Cut(h.Pattern, "/")
		paths, usualPaths = append(paths, h.identify.PathsAnywhere(name)...), append(usualPaths, h.identify.PathsAnywhere(other)...)
		for i := range paths {
			compare(host, paths[i], host, usualPaths[i])
		}
	}
	if len(taken) == 0 {
		return ""
	}
	return slices.Min(taken)
}

// AddressLostBy returns a host pattern with the name of a tenant, if the same address with a new name does not get to the same
// domains; empty: there is none. One that is not meant for the tenant makes its name a taken one, see TakenAddress.
func (t *Table) AddressLostBy(name, newName string) (pattern string, isMeant bool) {
	lost := map[bool][]string{} // by whether it is meant
	isAlike := func(a, b *Cluster) bool { return a.Config.Key == b.Config.Key }
	for _, h := range t.hosts {
		if !h.clusters[0].Config.HasDomain() {
			continue
		}
		usual, next := t.patternsOf(h, UsualName), t.patternsOf(h, newName)
		for i, at := range t.patternsOf(h, name) {
			isMeant := usual[i] == nil || h.identify != t.tenants.Identifier("")
			isKept := next[i] != nil && next[i].Service == h.Service && slices.EqualFunc(next[i].clusters, h.clusters, isAlike)
			if at == h && usual[i] != h && !isKept {
				lost[isMeant] = append(lost[isMeant], h.Pattern)
			}
		}
	}
	if isMeant = len(lost[true]) > 0; len(lost[isMeant]) == 0 {
		return "", false
	}
	return slices.Min(lost[isMeant]), isMeant
}

// patternsOf returns where each address leads that the rules of a pattern give a tenant; nil: nowhere.
func (t *Table) patternsOf(h *Host, name string) (list []*Host) {
	hosts, paths := h.identify.Addresses(name)
	for _, host := range hosts {
		list = append(list, t.host([]byte(host), []byte(h.Folder()+"/")))
	}
	host, _, _ := strings.Cut(h.Pattern, "/")
	for _, path := range append(paths, h.identify.PathsAnywhere(name)...) {
		list = append(list, t.host([]byte(host), []byte(path+"/")))
	}
	return list
}

// DeepHostsOf returns the hosts of a tenant whose name has a dot, sorted, if they are all below the first label of a wildcard
// pattern. It returns none if a path can name the tenant too, or if the configuration lists it.
func (t *Table) DeepHostsOf(name string) []string {
	if !strings.Contains(name, ".") {
		return nil
	}
	return t.oddHostsOf(name, func(host, pattern string) bool {
		_, parent, _ := strings.Cut(host, ".")
		return pattern != host && pattern != "*."+parent
	})
}

// LabelSizeMax is the length of the longest part of a DNS name between two dots (RFC 1035, 2.3.4).
const LabelSizeMax = 63

// InvalidHostsOf is like DeepHostsOf for hosts that DNS cannot have, because a label is empty or too long.
func (t *Table) InvalidHostsOf(name string) []string {
	return t.oddHostsOf(name, func(host, _ string) bool {
		return slices.ContainsFunc(strings.Split(host, "."), func(label string) bool { return label == "" || len(label) > LabelSizeMax })
	})
}

// oddHostsOf returns the hosts of a tenant, sorted, if all are odd, and no path or list names it.
func (t *Table) oddHostsOf(name string, isOdd func(host, pattern string) bool) (odd []string) {
	for _, h := range t.hosts {
		hosts, paths := h.identify.Addresses(name)
		if len(paths) > 0 && h.clusters[0].Config.HasDomain() {
			return nil
		}
		pattern, _, _ := strings.Cut(h.Pattern, "/")
		for _, host := range hosts {
			if t.host([]byte(host), []byte(h.Folder()+"/")) != h {
				continue
			}
			if !isOdd(host, pattern) {
				return nil
			}
			odd = append(odd, host)
		}
	}
	if t.ListsName(name) != "" {
		return nil
	}
	slices.Sort(odd)
	return odd
}

// ListsName returns where the configuration lists a tenant by its name; empty: nowhere.
func (t *Table) ListsName(name string) string {
	for _, h := range t.hosts {
		for _, c := range h.clusters {
			if slices.Contains(c.Config.Tenants, name) {
				return "domain " + c.Config.Key.Domain
			}
		}
	}
	return t.tenants.ListsName(name)
}
