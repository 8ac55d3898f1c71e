package ingress

import (
	"net/netip"
	"slices"

	"jetway/proxy"
	"jetway/proxy/filter"
)

// This file is about a listener that cannot be opened, for example without its Secret. Its requests must not reach wider routes,
// which can be of another team. But one that has never been served, as while it waits for cert-manager, has no requests yet, so
// other Gateways and Ingress objects keep theirs.

// interrupted is the condition of a listener that has been served before. It tells this to peers and new processes.
const interrupted = "jetway.dev/Interrupted"

// keepHostsOfClosed keeps the hosts of such listeners from the wider ones on their address and port. These can be of any Gateway,
// so all listeners must have been opened.
func (t *translation) keepHostsOfClosed(g *gatewayState) {
	if g.refused != nil || g.noAddress != nil { // it has no claim to an address
		return
	}
	var closed, wide []*listener
	for _, p := range g.parents {
		for _, l := range p.listeners {
			if l.sockets == nil && l.siblings != nil {
				closed = append(closed, l)
			} else if l.sockets != nil && l.pattern[0] == '*' {
				wide = append(wide, l)
			}
		}
	}
	for _, l := range closed {
		isWider := func(other *listener) bool { return other.Port == l.Port && includes(other.pattern, l.pattern) }
		if l.isInterrupted = l.wasServed(); !l.isInterrupted && !slices.ContainsFunc(wide, isWider) {
			continue
		}
		for _, socket := range slices.Concat(t.shared, t.listeners) {
			if l.belongsOn(&socket) {
				l.closedOn = append(l.closedOn, socket.Name)
			}
		}
		for i := 0; i < len(l.closedOn) && l.pattern != "*"; i++ {
			h := t.host(l.closedOn[i], l.pattern)
			h.ofGateway, h.isolated = true, true
		}
	}
}

func (l *listener) wasServed() bool {
	return slices.ContainsFunc(l.parent.status().Listeners, func(s listenerStatus) bool {
		return s.Name == l.Name && slices.ContainsFunc(s.Conditions, func(c condition) bool {
			return c.Status == "True" && (c.Type == "Programmed" || c.Type == interrupted)
		})
	})
}

// belongsOn reports whether a listener of Jetway has the address, port and protocol of l.
func (l *listener) belongsOn(socket *proxy.ListenerConfig) bool {
	if int(socket.PublicPort) != l.Port || (socket.TLS != nil) != (l.Protocol == "HTTPS") {
		return false
	}
	ips := l.parent.gateway.ips
	at, _ := netip.ParseAddrPort(socket.Address) // zero for all addresses
	return ips == nil || socket.OnlyAdded && slices.Contains(ips, at.Addr())
}

// appendClosedHosts appends where a route would serve for one of its parents, if no listener were interrupted.
func (t *translation) appendClosedHosts(hosts []hostKey, kind string, r *route, ref reference, p *parent) []hostKey {
	for _, l := range p.listeners {
		if !l.isInterrupted || !l.isNamedBy(ref) || !t.allows(l, kind, r) {
			continue
		}
		for _, pattern := range slices.DeleteFunc(l.intersect(nil, r.Spec.Hostnames), t.isOfFile) {
			for i := 0; i < len(l.closedOn) && l.owns(pattern); i++ {
				if key := (hostKey{l.closedOn[i], pattern}); !slices.Contains(hosts, key) {
					hosts = append(hosts, key)
				}
			}
		}
	}
	return hosts
}

// closeRoute refuses the requests of a route on some hosts. An equal rule that can be served comes first.
func (t *translation) closeRoute(r *route, hosts []hostKey) {
	if len(hosts) == 0 {
		return
	}
	var all host
	youngest := &metadata{CreationTimestamp: "~"}
	for _, one := range r.Metadata.memo.route {
		one.rules, one.filters = nil, filter.Config{}
		all.add(one.rulesFor(youngest, nil, target{}))
	}
	for _, key := range hosts {
		h := t.host(key.listener, key.pattern)
		h.ofGateway = true
		h.add(all.rules)
	}
}
