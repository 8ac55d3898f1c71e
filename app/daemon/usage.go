package daemon

import (
	"jetway/app/config"
	"jetway/app/usage"
	"jetway/tenant"
)

// newUsage creates what looks after the counts of the tenants.
func (lb *loadBalancer) newUsage(cfg *config.Config) {
	lb.usage = usage.New(usage.Options{Meter: lb.server.Meter(), Peers: lb.mesh, Store: lb.orders.Store, FindTenant: lb.findTenant, FindPlan: lb.findPlan, Webhooks: lb.webhooks, Site: lb.orders.site,
		Name: cfg.Name, Node: lb.node, StateDir: cfg.StateDir, Replaced: lb.replaced, Log: lb.log})
	lb.configureUsage(cfg)
	lb.tenants.plans.OnOwnQuota(lb.usage.CountForTenants)
}

func (lb *loadBalancer) configureUsage(cfg *config.Config) {
	lb.usage.Configure(cfg.Usage, cfg.Tenants.Plans)
	if d := &cfg.Tenants.Directory; d.Columns.Settings != "" && (d.SQL != nil || d.HTTP != nil) {
		lb.usage.CountForTenants(tenant.CountServices) // the first request of a tenant must meet what it has used before
	}
}

func (lb *loadBalancer) findTenant(name string) (id tenant.ID, hasQuota bool) {
	tenants := lb.router.Table().Tenants()
	f := tenants.Peek(name)
	return f.Identity(), tenants.Terms(&f).HasQuota()
}

func (lb *loadBalancer) findPlan(name string) (tenant.ID, *tenant.Plan) {
	tenants := lb.router.Table().Tenants()
	f := tenants.Peek(name)
	return f.Identity(), tenants.Terms(&f)
}

func (lb *loadBalancer) prepareUsage(c *change) (commit, abort func(), err error) {
	return func() { lb.configureUsage(c.next) }, nil, nil
}
