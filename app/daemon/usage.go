package daemon

import (
	"jetway/app/config"
	"jetway/app/usage"
)

// newUsage creates what looks after the counts of the tenants.
func (lb *loadBalancer) newUsage(cfg *config.Config) {
	lb.usage = usage.New(usage.Options{Meter: lb.server.Meter(), Peers: lb.mesh, Name: cfg.Name, Node: lb.node, StateDir: cfg.StateDir, Replaced: lb.replaced, Log: lb.log})
	lb.usage.Configure(cfg.Usage, cfg.Tenants.Plans)
}

func (lb *loadBalancer) prepareUsage(c *change) (commit, abort func(), err error) {
	return func() { lb.usage.Configure(c.next.Usage, c.next.Tenants.Plans) }, nil, nil
}
