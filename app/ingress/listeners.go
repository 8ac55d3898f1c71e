package ingress

import (
	"cmp"
	"crypto/tls"
	"maps"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"jetway/proxy"
	"jetway/proxy/certs"
)

// listener is one of a Gateway or a ListenerSet.
type listener struct {
	*listenerSpec
	parent     *parent
	pattern    string
	kinds      []routeKind
	refused    *fault // it is not accepted
	unresolved *fault
	sockets    []string        // the names of the listeners of Jetway that serve it
	siblings   map[string]bool // the patterns of all listeners of its Gateway on its port
	routes     int
	lastRoute  *route // that it has counted

	isInterrupted bool     // it has been served, but cannot be opened now
	closedOn      []string // the listeners of Jetway on which it keeps its requests from others
}

func (l *listener) isConflicted() bool {
	return l.refused != nil && strings.HasSuffix(l.refused.reason, "Conflict")
}

func (l *listener) whyNotProgrammed() *fault {
	g := l.parent.gateway
	switch {
	case l.isConflicted():
		return l.refused
	case l.sockets == nil:
		return faultf("Invalid", "%s", cmp.Or(l.refused, l.unresolved, g.refused, g.noAddress).message)
	}
	return nil
}

// owns reports whether no other listener of its Gateway is more specific for a pattern.
func (l *listener) owns(pattern string) bool {
	for ; pattern != l.pattern && pattern != "*"; pattern = certs.WiderPattern(pattern) {
		if l.siblings[pattern] {
			return false
		}
	}
	return true
}

// addListeners opens the listeners of a Gateway and its sets. In a conflict, the first one wins.
func (t *translation) addListeners(g *gatewayState) {
	protocols, patterns := map[int]string{}, map[int]map[string]bool{}
	for _, p := range g.parents {
		for _, l := range p.listeners {
			supported := l.Protocol == "HTTP" || l.Protocol == "HTTPS"
			if supported {
				l.chooseKinds()
			}
			switch first := protocols[l.Port]; {
			case first != "" && first != l.Protocol && l.Protocol != "UDP":
				l.refused = faultf("ProtocolConflict", "an earlier listener has the port %d with the protocol %s", l.Port, first)
			case !supported:
				l.refused = faultf("UnsupportedProtocol", "Jetway does not support the protocol %s; expected HTTP or HTTPS", l.Protocol)
			case patterns[l.Port][l.pattern]:
				l.refused = faultf("HostnameConflict", "an earlier listener has the port %d and this hostname", l.Port)
			case t.isOfFile(l.pattern):
				l.refused = faultf("HostnameReserved", "the host %s belongs to a service in the configuration of Jetway", l.pattern)
			default:
				if first == "" {
					protocols[l.Port], patterns[l.Port] = l.Protocol, map[string]bool{}
				}
				l.siblings = patterns[l.Port]
				l.siblings[l.pattern] = true
				t.open(l)
			}
		}
	}
}

func (l *listener) chooseKinds() {
	known := []routeKind{{gatewayGroup, "HTTPRoute"}, {gatewayGroup, "GRPCRoute"}}
	if len(l.AllowedRoutes.Kinds) == 0 {
		l.kinds = known
	}
	for _, k := range l.AllowedRoutes.Kinds {
		if !slices.Contains(known, k) {
			l.unresolved = faultf("InvalidRouteKinds", "Jetway does not support the kind %s; expected HTTPRoute or GRPCRoute", k.Kind)
		} else if !slices.Contains(l.kinds, k) {
			l.kinds = append(l.kinds, k)
		}
	}
}

// open finds or adds the listeners of Jetway that serve l.
func (t *translation) open(l *listener) {
	for _, kind := range slices.Sorted(maps.Keys(l.Filters)) {
		if list := l.Filters[kind]; len(list) > 0 { // it can be a login
			l.refused = faultf("UnsupportedValue", "Jetway does not support the filter %s, nor any other of a listener", list[0].Type)
			return
		}
	}
	g := l.parent.gateway
	var settings *proxy.TLSConfig
	var certificates []*tls.Certificate
	if l.Protocol == "HTTPS" {
		if settings, certificates = t.tlsOf(l); settings == nil {
			return
		}
	}
	if g.refused != nil || g.noAddress != nil {
		return
	}
	var sockets []proxy.ListenerConfig
	for _, shared := range t.shared {
		if g.ips == nil && int(shared.PublicPort) == l.Port {
			if (shared.TLS != nil) != (settings != nil) || settings != nil && settings.ClientCAText != "" {
				l.refused = faultf("PortUnavailable", "a listener in the configuration of Jetway has the port %d, with other settings for TLS", l.Port)
				return
			}
			sockets = append(sockets, shared)
		}
	}
	var ips []string
	for _, ip := range g.ips {
		ips = append(ips, ip.String())
	}
	if ips == nil && sockets == nil {
		ips = []string{""}
	}
	for _, ip := range ips {
		own, f := t.socket(ip, l.Port, settings)
		if l.refused = f; f != nil {
			return
		}
		sockets = append(sockets, own)
	}
	for i := range sockets {
		h := t.host(sockets[i].Name, l.pattern)
		l.sockets, h.ofGateway, h.isolated = append(l.sockets, sockets[i].Name), true, true
		if certificates != nil {
			t.claimCertificates(&sockets[i], l.pattern, claim{list: certificates, owner: l.parent.meta})
		}
	}
}

// socket returns a listener that the configuration does not have.
func (t *translation) socket(ip string, port int, settings *proxy.TLSConfig) (proxy.ListenerConfig, *fault) {
	address := net.JoinHostPort(ip, strconv.Itoa(port))
	own := proxy.ListenerConfig{Name: "gateway " + address, Address: address, PublicPort: uint16(port), TLS: settings, HTTP2: proxy.HTTP2Always, FreeBind: ip != "", OnlyAdded: true}
	switch i := slices.IndexFunc(t.listeners, func(l proxy.ListenerConfig) bool { return l.Address == address }); {
	case t.isTaken(ip, port):
		return own, faultf("PortUnavailable", "the configuration of Jetway uses the port %d", port)
	case ip == "" && t.front() != nil && !slices.ContainsFunc(t.front().Spec.Ports, func(p servicePort) bool { return p.Port == port }):
		return own, faultf("PortUnavailable", "the Service %s in front of Jetway has no port %d", t.front().Key(), port)
	case i < 0:
		t.listeners = append(t.listeners, own)
	case !reflect.DeepEqual(t.listeners[i], own):
		return own, faultf("PortUnavailable", "an earlier listener or an older Gateway has the port %d, with other settings for TLS", port)
	}
	if err := t.unbound[address]; err != nil {
		return own, faultf("PortUnavailable", "%v", err)
	}
	return own, nil
}

// tlsOf returns the settings and certificates of a listener with HTTPS; nil: it cannot be opened.
func (t *translation) tlsOf(l *listener) (*proxy.TLSConfig, []*tls.Certificate) {
	g, settings := l.parent.gateway, new(proxy.TLSConfig)
	var list []*tls.Certificate
	for _, ref := range l.TLS.CertificateRefs {
		if s, f := t.secretWithCertificate(l.parent, ref, "InvalidCertificateRef"); f != nil {
			l.unresolved = f
		} else {
			list = append(list, s.pair)
		}
	}
	if len(l.TLS.CertificateRefs) == 0 {
		l.unresolved = faultf("InvalidCertificateRef", "it has no certificateRefs")
	}
	check := cmp.Or(g.Spec.TLS.Frontend.Default.Validation, l.TLS.FrontendValidation)
	for _, p := range g.Spec.TLS.Frontend.PerPort {
		if p.Port == l.Port {
			check = p.TLS.Validation
		}
	}
	if check != nil {
		var f *fault
		settings.ClientCAText, f = t.authorities(g.parents[0].asReference(), check.CACertificateRefs, "InvalidCACertificateKind")
		if l.unresolved = cmp.Or(f, l.unresolved); settings.ClientCAText == "" {
			l.refused = faultf("NoValidCACertificate", "it has no valid authority for the certificates of clients")
			return nil, nil
		}
		settings.RequireClientCert = check.Mode != "AllowInsecureFallback"
		g.isInsecure = g.isInsecure || !settings.RequireClientCert
	}
	if list == nil {
		return nil, nil
	}
	return settings, list
}
