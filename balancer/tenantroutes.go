package balancer

import (
	"cmp"
	"slices"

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
