package daemon

import (
	"time"

	"jetway/app/autoscale"
	"jetway/app/config"
	"jetway/app/migrate"
)

// newScaler creates the scaler and connects it to the routing table, the peers
// and the request queue.
func (lb *loadBalancer) newScaler(cfg *config.Config) (err error) {
	fleet := &autoscale.RouterFleet{Router: lb.router, SetDrained: lb.orders.DrainForScaler, MembersKnown: lb.ready.Load,
		Problems: []func() string{lb.members.WhyIncomplete, lb.whyLoadIncomplete}}
	opts := autoscale.Options{Fleet: fleet, Sizes: lb.orders, Log: lb.log, Coordinator: scalingCoordinator{lb},
		OwnsState:    lb.ownsState.Load,
		MigrateState: migrate.ScalingState}
	opts.IsListed = func(domain, member string) bool {
		_, err := lb.router.FindMember(domain + "/" + member)
		return err == nil
	}
	opts.MayLackState = lb.stateDir == ""
	if lb.scaler, err = autoscale.New(cfg.Autoscale, opts); err != nil {
		return err
	}
	lb.server.OnRequestQueued(lb.scaler.NotifyEmptyCluster)
	return nil
}

// scalingCoordinator decides whether this process controls autoscaling.
type scalingCoordinator struct{ lb *loadBalancer }

// settleTimeout is how long a new process waits for gossip at most before it controls
// autoscaling.
const settleTimeout = 10 * time.Second

// Leader implements autoscale.Coordinator. After an upgrade, members that joined in the
// last moment are not known before gossip is complete. Jetway would start others instead.
func (c scalingCoordinator) Leader() bool {
	if at := c.lb.tookOverAt.Load(); at != nil && time.Since(*at) < settleTimeout && c.lb.members.WhyIncomplete() != "" {
		return false
	}
	return c.lb.ownsState.Load() && (c.lb.replication == nil || c.lb.mesh.Leader())
}

// AwaitPeers implements autoscale.Coordinator.
func (c scalingCoordinator) AwaitPeers(timeout time.Duration) { c.lb.mesh.AwaitPeers(timeout) }

// Unreached implements autoscale.Coordinator.
func (c scalingCoordinator) Unreached() []string { return c.lb.unreachedPeers() }

// whyLoadIncomplete says why there may be more load than measured: Jetway
// refuses requests of unknown tenants while the directory is down.
func (lb *loadBalancer) whyLoadIncomplete() string {
	if c := lb.tenants.current().cache; c != nil && !c.Status().Up {
		return "the tenant directory is unavailable"
	}
	return ""
}
