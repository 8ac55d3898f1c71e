package balancer

import (
	"cmp"
	"slices"
	"strings"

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

// Serves reports whether a domain serves a tenant for any host pattern. It allocates nothing.
func (t *Table) Serves(domain string, f *tenant.Found) bool {
	for _, h := range t.hosts {
		if h.clusters[0].Config.HasDomain() && h.clusterOf(domain, f) != nil {
			if c := t.PlaceOf(h, f).Cluster; c != nil && c.Config.Key.Domain == domain {
				return true
			}
		}
	}
	return false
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
