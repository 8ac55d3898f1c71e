package balancer

import "time"

// This file has what routing does for logins, and for requests that prove their tenant.

// IsOnlyNamed reports whether the request has not proved its tenant, although its service or its rule checks credentials. Anybody can
// send such a request, so it must not use up what the tenant has.
func (d *RoutingDecision) IsOnlyNamed() bool { return d.onlyNamed }

// ConfirmTenant notes that a login has proved the tenant after routing had found it by its name.
func (d *RoutingDecision) ConfirmTenant() { d.onlyNamed = false }

// MissesGuards reports whether a request has no cluster, although one that it could have had may keep clients out.
func (d *RoutingDecision) MissesGuards(rule *Rule) bool {
	return d.Cluster == nil && (d.Host.hasGuard || d.Host.restricted || rule != nil && (rule.SubDomain != "" || rule.Domain != "" || rule.Split != nil))
}

// allowance returns the name under which the limits of its tenant count a request.
func (d *RoutingDecision) allowance() string {
	if d.onlyNamed {
		return d.Cluster.namedAllowance
	}
	return d.Cluster.Config.Service
}

// TotalTimeout returns timeouts.total of the cluster, or the longest one of the host if that is not known yet; 0: no limit.
func (d *RoutingDecision) TotalTimeout(inherited time.Duration) (longest time.Duration) {
	if d.Cluster != nil {
		return d.Cluster.Config.Timeouts.Total.Or(inherited)
	} else if len(d.Host.clusters) == 0 {
		return inherited
	}
	for _, c := range d.Host.clusters {
		total := c.Config.Timeouts.Total.Or(inherited)
		if total == 0 {
			return 0
		}
		longest = max(longest, total)
	}
	return longest
}

// CandidatesOf returns the members of a cluster, for a request of Jetway itself. Their View is nil if there are none.
// The request has the secrets of a client, so if that one uses HTTPS, the ports for such clients come first. A mapped
// port can have another program, so a view without any comes next, and then that of the client's public port.
func (t *Table) CandidatesOf(id ClusterID, https bool, publicPort uint16) (members Candidates) {
	rankOf := func(v *ListenerView) int {
		rank := 0
		if https && v.tls {
			rank += 4
		}
		if v.isUnmapped {
			rank += 2
		}
		if v.publicPort == publicPort {
			rank++
		}
		return rank
	}
	c := t.byKey[id]
	for i := 0; c != nil && i < c.currentViews; i++ {
		if v := &c.views[i]; len(v.slots) > 0 && (members.View == nil || rankOf(v) > rankOf(members.View)) {
			members.View = v
		}
	}
	return members
}

// HasCluster reports whether a cluster exists, with or without members.
func (t *Table) HasCluster(id ClusterID) bool { return t.byKey[id] != nil }

// FiltersOfService returns what the members of a cluster can rely on.
func (t *Table) FiltersOfService(id ClusterID) (f ServiceFilters) {
	if c := t.byKey[id]; c != nil {
		f = c.Config.OfService
	}
	return f
}

// Hosts returns the host patterns of the view's cluster.
func (v *ListenerView) Hosts() []string { return v.config.Hosts }
