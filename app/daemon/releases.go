package daemon

import "jetway/app/release"

func (lb *loadBalancer) newReleases() {
	lb.releases = release.New(release.Options{Router: lb.router, Usage: lb.usage, Peers: lb.mesh, Ready: lb.ready.Load, Log: lb.log,
		StateDir: func() string { return lb.reloader.current.Load().StateDir }, Site: func() string { return lb.reloader.current.Load().Proxy.Site }})
}
