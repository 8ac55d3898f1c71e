package daemon

import (
	"slices"

	"jetway/balancer"
)

// prepareRoutes prepares the routing table, and the filters and static members with it.
func (lb *loadBalancer) prepareRoutes(c *change) (commit, abort func(), err error) {
	members := membersForReleases(c.next)
	if err := lb.releases.CheckMembers(members, c.routing.Clusters); err != nil && !c.undoes {
		return nil, nil, err
	}
	chains, err := c.next.NewFilters(lb.filters)
	if err != nil {
		return nil, nil, err
	}
	chains.Fill(&c.routing)
	apply := func() {
		// Add new members before their domain, and remove old members after their
		// domain. So no request reaches a domain without members.
		lb.members.SetStatic(memberUnion(c.old.AllStaticMembers(), c.next.AllStaticMembers()))
		lb.router.Configure(c.routing)
		lb.filters.Commit(chains)
		lb.members.SetStatic(c.next.AllStaticMembers())
	}
	return func() { lb.releases.Reconfigure(members, c.undoes, apply) }, nil, nil
}

// memberUnion returns old plus the members of next that are new.
func memberUnion(old, next []balancer.Member) []balancer.Member {
	all := slices.Clone(old)
	for _, m := range next {
		if !slices.ContainsFunc(old, func(o balancer.Member) bool { return o.Domain == m.Domain && o.ID == m.ID }) {
			all = append(all, m)
		}
	}
	return all
}

// renewCookieKeys sets the cookie keys of all clusters again, because the peers have
// shared other ones.
func (lb *loadBalancer) renewCookieKeys() error {
	cfg := lb.reloader.current.Load()
	routing, err := lb.tenants.routingConfig(cfg, lb.tenants.current())
	if err != nil {
		return err
	}
	useKeys, err := lb.sessions.prepare(cfg, &routing)
	if err != nil {
		return err
	}
	useKeys()
	lb.filters.Current().Fill(&routing)
	lb.router.Configure(routing)
	lb.ingress.SetBase(cfg.IngressBase)
	return nil
}
