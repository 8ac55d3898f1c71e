package ingress

import (
	"net/netip"
	"slices"

	"jetway/proxy"
)

// This file is about a listener that cannot be opened, for example without its Secret. Its requests must not reach wider routes,
// which can be of another team. But one that has never been served, as while it waits for cert-manager, has no requests yet, so
// other Gateways and Ingress objects keep theirs.

// interrupted is the reason in the status of a listener that has been served before. It tells this to peers and new processes.
const interrupted = "Interrupted"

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
			return c.Type == "Programmed" && (c.Status == "True" || c.Reason == interrupted)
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
