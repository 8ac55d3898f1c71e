package balancer

import "slices"

// This file says to which clusters the route of a session can lead. A browser also sends the cookie after its tenant has
// changed the domain, and for other tenants of the host.

// indexCookieRoutes returns the clusters with AffinityRoute by the routes and IDs of their members.
func (t *Table) indexCookieRoutes() map[string][]ClusterID {
	index := map[string][]ClusterID{}
	for _, c := range t.clusters {
		if c.Config.Affinity.Mode != AffinityRoute {
			continue
		}
		for _, u := range c.Upstreams {
			index[u.cookieRoute], index[u.key.id] = append(index[u.cookieRoute], c.Config.Key), append(index[u.key.id], c.Config.Key)
		}
	}
	return index
}

// IsOwnRoute reports whether Jetway has added a suffix. The ID of a member can look the same, as replica1 does.
func (t *Table) IsOwnRoute(suffix []byte) bool {
	return IsCookieRoute(suffix) && !t.idsLikeRoutes[string(suffix)]
}

// noteIDsLikeRoutes fills idsLikeRoutes, whatever the affinity: a login service can have a jvmRoute too.
// The route of a member counts more, so that no other one can take it by its name.
func (t *Table) noteIDsLikeRoutes(members []*Member, upstreams map[upstreamKey]*Upstream) {
	for _, m := range members {
		if id := m.ID; len(id) == CookieRouteSize && IsCookieRoute([]byte(id)) {
			if t.idsLikeRoutes == nil {
				t.idsLikeRoutes = map[string]bool{}
			}
			t.idsLikeRoutes[id] = true
		}
	}
	if t.idsLikeRoutes != nil {
		for _, u := range upstreams {
			delete(t.idsLikeRoutes, u.cookieRoute)
		}
	}
}

// IsRouteElsewhere reports whether only other clusters than c have a member with this route.
func (t *Table) IsRouteElsewhere(route []byte, c *Cluster) bool {
	all := t.cookieRoutes()[string(route)]
	return len(all) > 0 && !slices.Contains(all, c.Config.Key)
}

// IsIDAmbiguous reports whether the sessions of a routed request are looked for in several domains, and the ID of its
// member does not tell them apart.
func (t *Table) IsIDAmbiguous(d *RoutingDecision, u *Upstream) bool {
	if d.move == nil && !d.byChance {
		return false
	}
	return slices.ContainsFunc(t.cookieRoutes()[u.key.id], func(key ClusterID) bool {
		return key.Domain != u.key.domain && (d.move != nil && (key.Domain == d.move.From || key.Domain == d.move.To) ||
			slices.ContainsFunc(d.SplitByChance(), func(p Portion) bool { return p.Domain == key.Domain }))
	})
}
