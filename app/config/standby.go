package config

import (
	"cmp"
	"net/netip"
	"path/filepath"
	"slices"

	"jetway/internal/files"
)

// checkStandby checks the section for peers, if there is one.
func (d *decoder) checkStandby(c *Config, claims *listenAddresses) {
	s := c.Standby
	if s == nil {
		if at := d.at(&c.Zone); at != nil && c.Zone != "" {
			d.warn(at, "zone has no effect, because there are no other load balancers", "section standby, which connects them")
		}
		return
	}
	d.checkKeyPair(&s.TLS.CertFile, s.TLS.KeyFile)
	switch key, tls := d.at(&s.KeyFile), d.at(&s.TLS); {
	case key != nil && tls != nil:
		d.problem(key, "key_file and tls are both given", "one of them: peers use either a shared key or certificates")
	case key == nil && tls == nil:
		d.problem(d.at(s), "standby has no key, so peers cannot authenticate each other", "key_file (see jetway keygen peer), or tls")
	}
	claims.add(d, &s.Listen)
	advertised := cmp.Or(s.Advertise, s.Listen)
	at := cmp.Or(d.at(&s.Advertise), d.at(&s.Listen))
	if a, err := netip.ParseAddrPort(advertised); at != nil && err == nil && (a.Addr().IsUnspecified() || a.Port() == 0) && c.Gossip != nil {
		d.problem(at, quote(advertised)+" is announced by gossip, but peers cannot reach it", "the address and port that peers connect to, in listen or advertise")
	}
	if at := d.at(&s.Listen); c.Gossip == nil && c.Sources.Kubernetes == nil && len(s.Peers) == 0 && at != nil {
		d.warn(at, "standby has no peers: there is no gossip, and peers is empty", "the other load balancers in peers, unless they all connect to this one")
	}
	if at := d.at(&s.VirtualAddress); at != nil && s.Interface == "" {
		d.problem(at, "virtual_address has no interface", "the network interface for it")
	}
	if at := d.at(&s.VirtualAddress); at != nil && s.VirtualAddress.IsValid() && slices.ContainsFunc(s.Peers, func(peer string) bool {
		a, err := netip.ParseAddrPort(peer)
		return err == nil && a.Addr().Unmap().Is4() != s.VirtualAddress.Addr().Is4()
	}) {
		d.warn(at, "virtual_address has another IP version than the peers, so keepalived would ignore it", "the same version for both")
	}
}

// markFreeBind marks the listeners on the virtual address, because they are
// bound before this host has the address.
func (c *Config) markFreeBind() {
	if c.Standby == nil || !c.Standby.VirtualAddress.IsValid() {
		return
	}
	isVirtual := func(address string) bool {
		host, _, _ := splitHostPort(address)
		a, err := netip.ParseAddr(host)
		return err == nil && a.Unmap() == c.Standby.VirtualAddress.Addr()
	}
	for i := range c.Proxy.Listeners {
		l := &c.Proxy.Listeners[i]
		l.FreeBind = isVirtual(l.Address)
	}
	if link := c.Proxy.SiteLink; link != nil {
		link.FreeBind = isVirtual(link.Listen)
	}
}

// TrackFile returns the path of the file in which "jetway guard" reports the
// health to keepalived.
func (c *Config) TrackFile() string {
	if c.Standby.TrackFile != "" {
		return c.Standby.TrackFile
	}
	return filepath.Join("/run", files.Name("jetway-"+c.Name, ".track")) // keepalived ignores a file whose folder is missing when it starts
}
