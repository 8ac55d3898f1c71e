package balancer

import (
	"cmp"
	"slices"
	"strings"
)

// This file says what a Table means for a request that an older one has routed, and that has waited since.
//
// The request stays in its cluster, because it has passed the guards of no other. It gets the current members of that cluster.
// A cluster that is gone may just have a new name, so it keeps its last members, except those that have gone to other tenants.

// UpdateDecision gives a decision the current members of its cluster.
func (t *Table) UpdateDecision(r *Request, d *RoutingDecision) RouteResult {
	if c := t.successorOf(d.Cluster.Config); c != nil {
		return d.useCluster(c, r)
	}
	if !d.View.IsAvailable(r.Now) { // it is gone, so it will get no other member
		return NoMember
	}
	return OK
}

// successorOf returns the cluster for one of an older Table; nil: there is none. Another service can define its domain by now.
func (t *Table) successorOf(old *ClusterConfig) *Cluster {
	return t.clusterIn(old.Service, old.Key.Domain, old.Key.SubDomain)
}

// IsDeserted reports whether a cluster of an older Table still exists, but has no member that does not drain.
func (t *Table) IsDeserted(old *ClusterConfig) bool {
	c := t.successorOf(old)
	return c != nil && !slices.ContainsFunc(c.Upstreams, func(u *Upstream) bool { return !u.Draining() })
}

// HasAvailableMember reports whether a member of this cluster is available for a request, or probably is.
func (t *Table) HasAvailableMember(old *ClusterConfig, r *Request, now int64) bool {
	c := t.successorOf(old)
	return c != nil && c.view(r.PublicPort, r.TLS).IsAvailable(now)
}

// HasLeft reports whether the member that an older Table has chosen for a request no longer belongs to its cluster.
func (t *Table) HasLeft(u *Upstream, r *Request, d *RoutingDecision) bool {
	if c := t.successorOf(d.Cluster.Config); c != nil {
		return !slices.Contains(c.Upstreams, u)
	}
	place, split := t.destinations(r, d)
	return t.servesOnlyOthers(u, func(domain string) bool { return domain == place || split.Has(domain) })
}

// destinations returns the domain in which the tenant of a request is now. If a rule has chosen the domain, it also returns the
// current split of that rule.
func (t *Table) destinations(r *Request, d *RoutingDecision) (place string, _ Split) {
	h := t.host(r.name(), r.Path)
	if d.Host.isAdded {
		h = t.added[r.Listener][strings.TrimPrefix(d.Host.Pattern, "*")]
	}
	if h == nil {
		return "", nil
	}
	f := t.tenants.Peek(string(d.Tenant.Name()))
	p := t.PlaceOf(h, &f)
	if rules, ok := h.Filters.(interface{ SplitOf(ruleID string) Split }); ok && d.Portion >= 0 {
		return p.domain(), rules.SplitOf(cmp.Or(d.rule.SplitID, d.rule.ID))
	}
	return p.domain(), nil
}

// HasLeftLogin is HasLeft for a member of a login whose cluster is gone. A domain that old did not have can be its new name.
func (t *Table) HasLeftLogin(u *Upstream, old *Table) bool {
	return t.servesOnlyOthers(u, func(domain string) bool { return t.places.domains[domain] && !old.places.domains[domain] })
}

// servesOnlyOthers reports whether the address of a member is in use, but in no domain that isOwn.
func (t *Table) servesOnlyOthers(u *Upstream, isOwn func(domain string) bool) (isUsed bool) {
	for _, other := range t.upstreams {
		if k := &other.key; k.host == u.key.host && k.http == u.key.http && k.https == u.key.https {
			if isOwn(k.domain) {
				return false
			}
			isUsed = true
		}
	}
	return isUsed
}
