package daemon

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"jetway/app/config"
	"jetway/discovery"
	"jetway/discovery/gossip"
)

// newMembership connects the sources of members to the router.
func (lb *loadBalancer) newMembership(cfg *config.Config) (err error) {
	lb.members = discovery.NewMembership(lb.router, cfg.DNS, lb.log)
	lb.members.StateDir = cfg.StateDir
	lb.members.IsOwnListener = lb.isOwnListener
	if cfg.Gossip == nil {
		return nil
	}
	self := gossip.Identity{Node: lb.node, Installation: cfg.Installation}
	if cfg.Standby != nil {
		self.PeerAddress = cmp.Or(cfg.Standby.Advertise, cfg.Standby.Listen)
	}
	lb.gossip, err = gossip.New(*cfg.Gossip, self, lb.isOwnListener, lb.log)
	return err
}

// prepareMembership prepares the changes that a reload makes to the sources of
// members, except for static members.
func (lb *loadBalancer) prepareMembership(c *change) (commit, abort func(), err error) {
	useGossip := func() {}
	if lb.gossip != nil && c.next.Gossip != nil { // a reload cannot switch gossip on or off
		if useGossip, err = lb.gossip.Prepare(*c.next.Gossip); err != nil {
			return nil, nil, err
		}
	}
	return func() {
		lb.logging.hideSecrets(c.next)
		useGossip()
		lb.configureSources(c.next)
	}, nil, nil
}

func (lb *loadBalancer) configureSources(cfg *config.Config) {
	sources := slices.Clone(cfg.MemberSources)
	if lb.gossip != nil {
		sources = append(sources, exclusiveGossip{lb.gossip, lb}) // the last one, because operators have configured the others
	}
	lb.members.Configure(cfg.DNS, sources)
}

// isOwnListener reports whether Jetway itself listens on an address. A member
// with such an address would make Jetway forward requests to itself.
func (lb *loadBalancer) isOwnListener(host string, port uint16) bool {
	addrs := lb.server.Addresses()
	if a := lb.admin.Address(); a != nil {
		addrs = append(slices.Clone(addrs), a)
	}
	for _, a := range addrs {
		ap, err := netip.ParseAddrPort(a.String())
		if err == nil && ap.Port() == port && (ap.Addr().Unmap().String() == host || ap.Addr().IsUnspecified() && isOwnAddress(host)) {
			return true
		}
	}
	return false
}

func isOwnAddress(host string) bool {
	ip := net.ParseIP(host)
	addrs, err := net.InterfaceAddrs()
	if ip == nil || err != nil {
		return false
	}
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}
