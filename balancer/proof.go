package balancer

// This file has what routing does for logins, and for requests that prove their tenant.

// IsOnlyNamed reports whether the request has not proved its tenant, although others of its service do. Anybody can
// send such a request, so it must not use up what the tenant has.
func (d *RoutingDecision) IsOnlyNamed() bool { return d.onlyNamed }

// allowance returns the name under which the limits of its tenant count a request.
func (d *RoutingDecision) allowance() string {
	if d.onlyNamed {
		return d.Cluster.namedAllowance
	}
	return d.Cluster.Config.Service
}

// CandidatesOf returns the members of a cluster, for a request of Jetway itself. Their View is nil if there are none.
func (t *Table) CandidatesOf(id ClusterID) Candidates {
	for _, c := range t.clusters {
		if c.Config.Key != id {
			continue
		}
		for i := range c.views {
			if len(c.views[i].slots) > 0 {
				return Candidates{View: &c.views[i]}
			}
		}
	}
	return Candidates{}
}

// hasLogin reports whether clients of a cluster must say who they are.
func (c *ClusterConfig) hasLogin() bool {
	f, ok := c.Filters.(interface{ HasLogin() bool })
	return ok && f.HasLogin()
}
