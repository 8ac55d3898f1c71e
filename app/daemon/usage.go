package daemon

import (
	"os"
	"path/filepath"

	"jetway/app/config"
	"jetway/app/usage"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// newUsage creates what looks after the counts of the tenants.
func (lb *loadBalancer) newUsage(cfg *config.Config) {
	lb.usage = usage.New(usage.Options{Meter: lb.server.Meter(), Peers: lb.mesh, Store: lb.orders.Store, FindTenant: lb.findTenant, FindPlan: lb.findPlan, Webhooks: lb.webhooks, Site: lb.orders.site,
		DeletedAt: lb.orders.book.LastDeletedAt, NextLoss: lb.orders.book.NextLoss, PlanName: lb.planName, TextID: lb.tenants.plans.TextID, PlanOfToday: lb.planOfToday,
		SignedUpAt: lb.orders.Stored.SignedUpAt, StoredName: lb.orders.StoredName, Name: cfg.Name, Node: lb.node, StateDir: cfg.StateDir, IsReadOnly: cfg.StateDir == "" && hasUsage(lb.stateDir),
		Replaced: lb.replaced, Log: lb.log})
	lb.usage.Meter.WhoHas, lb.usage.Meter.IsPast, lb.usage.Meter.WasOfOther = lb.orders.whoHas, lb.orders.isPast, lb.orders.wasOfOther
	lb.configureUsage(cfg)
	lb.tenants.plans.OnOwnQuota(lb.usage.CountForTenants)
}

func (lb *loadBalancer) configureUsage(cfg *config.Config) {
	lb.usage.Configure(cfg.Usage, cfg.Tenants.Plans)
	if d := &cfg.Tenants.Directory; d.Columns.Settings != "" && (d.SQL != nil || d.HTTP != nil) {
		lb.usage.CountForTenants(tenant.CountServices) // the first request of a tenant must meet what it has used before
	}
}

func (lb *loadBalancer) findTenant(name string) (_ tenant.Who, hasQuota bool) {
	who, plan := lb.findPlan(name)
	return who, plan.HasQuota()
}

func (lb *loadBalancer) findPlan(name string) (tenant.Who, *tenant.Plan) {
	tenants := lb.router.Table().Tenants()
	f := tenants.Peek(name)
	return f.Who(), tenants.Terms(&f)
}

func (lb *loadBalancer) planName(name string, number uint8) string {
	return lb.router.Table().Tenants().PlanName(name, number)
}

func (lb *loadBalancer) planOfToday(name string) string {
	return lb.planName(name, lb.router.Table().Tenants().Peek(name).Plan)
}

func (lb *loadBalancer) prepareUsage(c *change) (commit, abort func(), err error) {
	before := lb.tenants.current().list
	return func() {
		lb.configureUsage(c.next)
		endFiguresOfLostNames(lb.usage.Meter, before, c.directory.list)
	}, nil, nil
}

// endFiguresOfLostNames is for a tenant that has got an ID, and then loses its name in the file. Only the name says whose its earlier figures are.
func endFiguresOfLostNames(m *meter.Meter, before, after *tenant.List) {
	if before == nil || before == after || after == nil {
		return
	}
	m.EndWithoutID(func(name string) bool {
		was, _ := before.Lookup([]byte(name), 0)
		is, _ := after.Lookup([]byte(name), 0)
		return was.HasID() && is.ID != was.ID
	})
}

func hasUsage(stateDir string) bool {
	saved, _ := os.ReadDir(filepath.Join(stateDir, usage.Folder)) // it can be missing
	return stateDir != "" && len(saved) > 0
}
