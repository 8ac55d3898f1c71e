package balancer

import (
	"maps"
	"slices"

	"jetway/tenant"
)

// DomainFilter says whether a domain serves a tenant for any host pattern. It is for a look at all tenants.
//
// Most tenants are ordinary: they have no move and no cutover, and neither a domain nor a plan lists them. Those are alike if they
// have the same plan, the same domain in the directory and the same RangeOf, and are all active or all disabled.
type DomainFilter struct {
	Listed []string // the tenants that a domain of these hosts lists

	table  *Table
	domain string
	hosts  []*Host          // that the domain has
	ranges []tenant.IDRange // cut wherever a range of these hosts begins or ends
}

// FilterFor returns the filter of a domain.
func (t *Table) FilterFor(domain string) *DomainFilter {
	d, services := &DomainFilter{table: t, domain: domain}, map[string]bool{}
	var cuts []tenant.ID
	for _, h := range t.hosts {
		if !h.clusters[0].Config.HasDomain() || h.byDomain[domain] == nil {
			continue
		}
		if d.hosts = append(d.hosts, h); !services[h.Service] {
			services[h.Service], d.Listed = true, slices.AppendSeq(d.Listed, maps.Keys(h.listed.byName))
		}
		for _, r := range h.tenantRanges {
			cuts = append(cuts, r.Lo, r.Hi+1)
		}
	}
	slices.Sort(cuts)
	cuts = slices.Compact(cuts)
	for i := 1; i < len(cuts); i++ {
		d.ranges = append(d.ranges, tenant.IDRange{Lo: cuts[i-1], Hi: cuts[i] - 1})
	}
	return d
}

// RangeOf returns the same number for IDs that are in the same ranges.
func (d *DomainFilter) RangeOf(id tenant.ID) int { return tenant.FindIDRange(d.ranges, id) + 1 }

// Serves reports whether the domain serves a tenant, ordinary or not.
func (d *DomainFilter) Serves(f *tenant.Found) bool {
	return slices.ContainsFunc(d.hosts, func(h *Host) bool { return d.has(d.table.PlaceOf(h, f)) })
}

// ServesAlike reports whether the domain serves all ordinary tenants that are like f. If a running release decides that, some
// says it for each of them; otherwise it is nil.
func (d *DomainFilter) ServesAlike(f *tenant.Found) (all bool, some func(*tenant.Found) bool) {
	var running []*activeRelease
	for _, h := range d.hosts {
		p := d.table.released(h, f, d.table.ConfiguredPlace(h, f))
		if a := p.release; a != nil && a.State == Running && (a.From == d.domain || a.To == d.domain) {
			if !slices.Contains(running, a) {
				running = append(running, a)
			}
		} else if d.has(p) {
			return true, nil
		}
	}
	if running == nil {
		return false, nil
	}
	return false, func(f *tenant.Found) bool {
		return slices.ContainsFunc(running, func(a *activeRelease) bool { return a.stageOf(d.table, f) < len(a.moves) == (a.To == d.domain) })
	}
}

func (d *DomainFilter) has(p Place) bool {
	return p.Cluster != nil && p.Cluster.Config.Key.Domain == d.domain
}

// ServicesWithoutRange returns the services that place tenants by ranges, and have no place for a known one, sorted.
func (t *Table) ServicesWithoutRange(f *tenant.Found) (services []string) {
	for _, h := range t.hosts {
		if len(h.tenantRanges) > 0 && f.Outcome == tenant.Known && t.PlaceOf(h, f).Cluster == nil {
			services = append(services, h.Service)
		}
	}
	slices.Sort(services)
	return slices.Compact(services)
}

// DomainsOf returns the domains that serve a tenant, sorted.
func (t *Table) DomainsOf(f *tenant.Found) (domains []string) {
	for _, h := range t.hosts {
		if !h.clusters[0].Config.HasDomain() {
			continue
		}
		if c := t.PlaceOf(h, f).Cluster; c != nil {
			domains = append(domains, c.Config.Key.Domain)
		}
	}
	slices.Sort(domains)
	return slices.Compact(domains)
}
