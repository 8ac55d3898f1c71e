package daemon

import (
	"jetway/app/config"
	"jetway/app/release"
)

func (lb *loadBalancer) newReleases(cfg *config.Config) {
	lb.releases = release.New(release.Options{Router: lb.router, Usage: lb.usage, Peers: lb.mesh, Ready: func() bool { return lb.ready.Load() && !lb.orders.Store.Waiting() }, Log: lb.log,
		Store: lb.orders.Store, Scaler: lb.scaler, Node: lb.node, Members: cfg.MemberChecksums(), Site: lb.orders.site, Unreached: lb.unreachedPeers, OnChange: lb.orders.AnnounceRelease})
}
