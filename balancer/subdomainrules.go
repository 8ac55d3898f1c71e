package balancer

import (
	"slices"

	"jetway/tenant"
)

// This file says which sub-domains a tenant needs in a new domain. Those to which rules lead need not list a host.

// SubDomainRule is a rule with a sub-domain.
type SubDomainRule struct {
	SubDomain string
	Split     Split
	Plans     []string // empty: it is for all tenants
}

// ClustersByRule returns the clusters to which rules of the host lead a tenant of c. f is nil for any tenant.
func (t *Table) ClustersByRule(h *Host, c *Cluster, f *tenant.Found) (list []*Cluster) {
	filters, ok := c.Config.Filters.(interface{ SubDomainRules() []SubDomainRule })
	if !ok {
		return nil
	}
	for _, r := range filters.SubDomainRules() {
		if f != nil && len(r.Plans) > 0 {
			if plan := t.tenants.Plan(f); plan == nil || !slices.Contains(r.Plans, plan.Name) {
				continue
			}
		}
		split := SplitRule{Split: r.Split}
		if sub := c.subDomains[r.SubDomain]; sub != nil && (r.Split == nil || split.canLeave(h, c.Config.Key.Domain)) {
			list = append(list, sub)
		}
	}
	return list
}

// Counterpart returns the cluster in the domain of c that has the sub-domain of other; nil: there is none.
func (c *Cluster) Counterpart(other *Cluster) *Cluster {
	return c.subDomains[other.Config.Key.SubDomain]
}

// lackingCluster returns a cluster without a member that a tenant needs if a host takes it to next; nil: there is none. That
// of a rule counts only if the tenant would lose by it.
func (t *Table) lackingCluster(h *Host, f *tenant.Found, next *Cluster, now int64) *Cluster {
	serves := func(c *Cluster) bool {
		return c != nil && (c.HealthyMembers(now) > 0 || c.Config.Elastic && !c.Config.StartsNone)
	}
	if !serves(next) {
		return next
	}
	old := t.PlaceOf(h, f).Cluster
	for _, c := range t.ClustersByRule(h, next, f) {
		if !serves(c) && old != nil && serves(old.Counterpart(c)) {
			return c
		}
	}
	return nil
}
