package ingress

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"
)

// addressesMax is the most that the status of a Gateway can have.
const addressesMax = 16

// parent is a Gateway or a ListenerSet: what routes attach to.
type parent struct {
	kind      string
	meta      *metadata
	gateway   *gatewayState
	listeners []*listener
	set       *listenerSet // nil: it is the Gateway
	refused   *fault       // why the Gateway does not take the set
}

// status returns the one that it has in the cluster.
func (p *parent) status() *listenersStatus {
	if p.set != nil {
		return &p.set.Status
	}
	return &p.gateway.Status.listenersStatus
}

// gatewayState is a Gateway of a class that Jetway serves.
type gatewayState struct {
	*gateway
	parents    []*parent    // its own listeners, then its sets
	ips        []netip.Addr // nil: it shares the addresses of the configuration
	refused    *fault       // it is not accepted
	noAddress  *fault
	client     *secret // the certificate for pods; nil: none
	clientRef  *fault
	isInsecure bool // it asks for client certificates, but accepts any
}

// addGateways opens their listeners.
func (t *translation) addGateways() []*gatewayState {
	classes := t.acceptClasses()
	var gateways []*gatewayState
	for _, g := range oldestFirst(t.Gateways) {
		if classes[g.Spec.GatewayClassName] {
			gateways = append(gateways, t.newGateway(g))
		}
	}
	t.giveAddresses(gateways)
	t.keepInternalApart(gateways)
	for _, s := range oldestFirst(t.ListenerSets) {
		t.addSet(s)
	}
	for _, g := range gateways {
		t.addListeners(g)
	}
	for _, g := range gateways {
		t.keepHostsOfClosed(g)
	}
	return gateways
}

func (t *translation) addRoutesOf(gateways []*gatewayState) {
	t.indexPolicies()
	t.addRoutes("HTTPRoute", t.HTTPRoutes)
	t.addRoutes("GRPCRoute", t.GRPCRoutes)
	for _, g := range gateways {
		t.setGatewayStatus(g)
	}
	t.setPolicyStatus()
}

// acceptClasses returns the names of the classes that Jetway serves.
func (t *translation) acceptClasses() map[string]bool {
	var features []feature // sorted, as the API wants them
	names := strings.Fields(`BackendTLSPolicy BackendTLSPolicySANValidation GRPCRoute GRPCRouteNamedRouteRule GRPCRouteRequestHeaderModifier Gateway GatewayAddressEmpty
		GatewayBackendClientCertificate GatewayFrontendClientCertificateValidation GatewayFrontendClientCertificateValidationInsecureFallback
		GatewayHTTPListenerIsolation GatewayHTTPSListenerDetectMisdirectedRequests GatewayPort8080 GatewayStaticAddresses HTTPRoute
		HTTPRoute303RedirectStatusCode HTTPRoute307RedirectStatusCode HTTPRoute308RedirectStatusCode HTTPRouteBackendProtocolH2C
		HTTPRouteBackendProtocolWebSocket HTTPRouteBackendRequestHeaderModification HTTPRouteBackendTimeout HTTPRouteCORS
		HTTPRouteDestinationPortMatching HTTPRouteHostRewrite HTTPRouteMethodMatching HTTPRouteNamedRouteRule HTTPRouteParentRefPort
		HTTPRoutePathRedirect HTTPRoutePathRewrite HTTPRoutePortRedirect HTTPRouteQueryParamMatching HTTPRouteRequestTimeout
		HTTPRouteResponseHeaderModification HTTPRouteSchemeRedirect ListenerSet ReferenceGrant`)
	for _, name := range names {
		if t.settings.GatewayAddresses != nil || name != "GatewayStaticAddresses" {
			features = append(features, feature{name})
		}
	}
	classes := map[string]bool{}
	for _, c := range t.GatewayClasses {
		if c.Spec.ControllerName != t.settings.Controller {
			continue
		}
		var f *fault
		if c.Spec.ParametersRef != nil {
			f = faultf("InvalidParameters", "Jetway has no parameters; its settings are in its configuration")
		}
		t.note("GatewayClass", &c.Metadata, f)
		classes[c.Metadata.Name] = f == nil
		after := classStatus{t.stamp(&c.Metadata, c.Status.Conditions, holds("Accepted", f)), features}
		if c.Status.SupportedFeatures == nil && slices.Equal(c.Status.Conditions, after.Conditions) { // older versions of the API drop them
			continue
		}
		t.setStatus(gatewayAPI, "gatewayclasses", &c.Metadata, c.Status, after)
	}
	return classes
}

func (t *translation) newGateway(of *gateway) *gatewayState {
	g := &gatewayState{gateway: of}
	g.parents = []*parent{t.newParent("Gateway", &g.Metadata, g, g.Spec.Listeners)}
	if g.Spec.Infrastructure.ParametersRef != nil {
		g.refused = faultf("InvalidParameters", "Jetway has no parameters; its settings are in its configuration")
	}
	for _, a := range g.Spec.Addresses {
		if a.Type != "IPAddress" && (a.Type != "Hostname" || t.settings.GatewayAddresses != nil) {
			g.refused = faultf("UnsupportedAddress", "Jetway cannot use an address of type %s; expected IPAddress", a.Type)
		}
		if a.Routability != "" {
			g.noAddress = faultf("AddressNotAssigned", "Jetway has no address with the routability %s; remove it, and choose the class of a Jetway that only the right clients reach", a.Routability)
		}
	}
	if ref := g.Spec.TLS.Backend.ClientCertificateRef; ref != nil {
		g.client, g.clientRef = t.secretWithCertificate(g.parents[0], *ref, "InvalidClientCertificateRef")
	}
	return g
}

func (t *translation) newParent(kind string, m *metadata, g *gatewayState, specs []listenerSpec) *parent {
	p := &parent{kind: kind, meta: m, gateway: g}
	for i := range specs {
		p.listeners = append(p.listeners, &listener{listenerSpec: &specs[i], parent: p, pattern: cmp.Or(specs[i].Hostname, "*")})
	}
	t.parents[[3]string{kind, m.Namespace, m.Name}] = p
	return p
}

// addSet gives a ListenerSet to its Gateway.
func (t *translation) addSet(s *listenerSet) {
	ref, m := s.Spec.ParentRef, &s.Metadata
	own := t.parents[[3]string{"Gateway", cmp.Or(ref.Namespace, m.Namespace), ref.Name}]
	if own == nil || ref.Group != gatewayGroup || ref.Kind != "Gateway" {
		return
	}
	g := own.gateway
	p := t.newParent("ListenerSet", m, g, s.Spec.Listeners)
	if p.set = s; !t.selects(&g.Spec.AllowedListeners.Namespaces, "None", g.Metadata.Namespace, m.Namespace) {
		p.refused, p.listeners = faultf("NotAllowed", "the allowedListeners of Gateway %s do not include the namespace %s", g.Key(), m.Namespace), nil
	} else if g.refused != nil {
		p.refused, p.listeners = faultf("ParentNotAccepted", "the Gateway %s is not accepted", g.Key()), nil
	}
	g.parents = append(g.parents, p)
}

// giveAddresses gives each Gateway the addresses that it wants, else the one that it had, else a free one. Peers come to
// the same result.
func (t *translation) giveAddresses(gateways []*gatewayState) {
	pool, taken := t.settings.GatewayAddresses, map[netip.Addr]bool{}
	take := func(g *gatewayState, text string) bool {
		ip, err := netip.ParseAddr(text)
		if err != nil || taken[ip] || !slices.ContainsFunc(pool, func(p netip.Prefix) bool { return p.Contains(ip) }) {
			return false
		}
		taken[ip], g.ips = true, append(g.ips, ip)
		return true
	}
	wants := func(g *gatewayState, text string) bool {
		return slices.ContainsFunc(g.Spec.Addresses, func(a wantedAddress) bool { return a.Value != "" && (text == "" || a.Value == text) })
	}
	gateways = slices.DeleteFunc(slices.Clone(gateways), func(g *gatewayState) bool { return g.refused != nil || g.noAddress != nil })
	for _, g := range gateways {
		for _, a := range g.Status.Addresses {
			if wants(g, a.Value) || !wants(g, "") && g.ips == nil {
				take(g, a.Value)
			}
		}
	}
	for _, g := range gateways {
		for _, a := range g.Spec.Addresses {
			ip, _ := netip.ParseAddr(a.Value)
			if a.Value != "" && !slices.Contains(g.ips, ip) && !take(g, a.Value) && (pool != nil || !slices.Contains(t.addresses(), a.Value)) {
				g.noAddress = faultf("AddressNotUsable", "the address %s is in use, or it is not in ingress.gateway_addresses of Jetway", a.Value)
			}
		}
	}
	for _, g := range gateways {
		hash := sha256.Sum256([]byte(g.Key()))
		for _, network := range pool {
			size := uint32(1) << min(network.Addr().BitLen()-network.Bits(), 16)
			for i := uint32(0); i < size && g.ips == nil && g.noAddress == nil; i++ {
				take(g, nthAddress(network, (binary.BigEndian.Uint32(hash[:])+i)%size).String())
			}
		}
		if pool != nil && g.ips == nil && g.noAddress == nil {
			g.noAddress = faultf("AddressNotAssigned", "all addresses in ingress.gateway_addresses of Jetway are in use")
		}
	}
}

func nthAddress(network netip.Prefix, n uint32) netip.Addr {
	b := network.Masked().Addr().AsSlice()
	b[len(b)-1] |= byte(n)
	b[len(b)-2] |= byte(n >> 8)
	ip, _ := netip.AddrFromSlice(b)
	return ip
}

func (t *translation) setGatewayStatus(g *gatewayState) {
	sets := 0
	for _, p := range g.parents[1:] {
		f := p.refused
		if f == nil && !slices.ContainsFunc(p.listeners, func(l *listener) bool { return l.whyNotProgrammed() == nil }) {
			f = faultf("ListenersNotValid", "no listener is valid")
		}
		if t.note(p.kind, p.meta, f); f == nil {
			sets++
		}
		t.setStatus(gatewayAPI, "listenersets", p.meta, p.set.Status, t.statusOf(p, p.set.Status, holds("Accepted", f), holds("Programmed", f)))
	}
	own := g.parents[0]
	invalid := slices.DeleteFunc(slices.Clone(own.listeners), func(l *listener) bool { return l.refused == nil })
	accepted, programmed := holds("Accepted", g.refused), g.noAddress
	if f := faultf("ListenersNotValid", "%d of its %d listeners are not valid", len(invalid), len(own.listeners)); g.refused == nil && len(invalid) > 0 {
		if accepted = applies("Accepted", f); len(invalid) == len(own.listeners) && sets == 0 {
			accepted = holds("Accepted", f)
		}
	}
	if accepted.Status == "False" || programmed == nil && sets == 0 && !slices.ContainsFunc(own.listeners, func(l *listener) bool { return l.whyNotProgrammed() == nil }) {
		programmed = faultf("Invalid", "it has no listener that works")
	}
	unresolved := g.clientRef
	if unresolved == nil && slices.ContainsFunc(own.listeners, func(l *listener) bool { return l.unresolved != nil }) {
		unresolved = faultf("ListenersNotResolved", "a listener names something that it cannot use")
	}
	t.note("Gateway", &g.Metadata, cmp.Or(g.refused, g.noAddress, g.clientRef))
	conditions := []condition{accepted, holds("Programmed", programmed), holds("ResolvedRefs", unresolved)}
	if g.isInsecure {
		conditions = append(conditions, applies("InsecureFrontendValidationMode", faultf("ConfigurationChanged", "clients without a valid certificate are served")))
	}
	after := gatewayStatus{listenersStatus: t.statusOf(own, g.Status.listenersStatus, conditions...), Addresses: t.addressesOf(g)}
	if cmp.Or(g.Spec.AllowedListeners.Namespaces.From, "None") != "None" || len(g.parents) > 1 {
		after.AttachedListenerSets = &sets
	}
	before := g.Status
	if len(g.parents) == 1 && before.AttachedListenerSets == nil { // older versions of the API drop it
		before.AttachedListenerSets = after.AttachedListenerSets
	}
	t.setStatus(gatewayAPI, "gateways", &g.Metadata, before, after)
}

func (t *translation) addressesOf(g *gatewayState) (list []gatewayAddress) {
	for _, ip := range g.ips {
		list = append(list, gatewayAddress{"IPAddress", ip.String()})
	}
	if t.settings.GatewayAddresses != nil || g.refused != nil || g.noAddress != nil {
		return list
	}
	all := t.addresses()
	for _, a := range all[:min(len(all), addressesMax)] {
		if list = append(list, gatewayAddress{"IPAddress", a}); !isIP(a) {
			list[len(list)-1].Type = "Hostname"
		}
	}
	return list
}

// statusOf returns the status of a parent with these conditions.
func (t *translation) statusOf(p *parent, before listenersStatus, conditions ...condition) listenersStatus {
	after := listenersStatus{Conditions: t.stamp(p.meta, before.Conditions, conditions...)}
	for _, l := range p.listeners {
		var old []condition
		if i := slices.IndexFunc(before.Listeners, func(b listenerStatus) bool { return b.Name == l.Name }); i >= 0 {
			old = before.Listeners[i].Conditions
		}
		list := []condition{holds("Accepted", l.refused), holds("Programmed", l.whyNotProgrammed()), holds("ResolvedRefs", l.unresolved)}
		if l.isConflicted() {
			list = append(list, applies("Conflicted", l.refused))
		}
		if l.isInterrupted {
			list = append(list, applies(interrupted, faultf("WasServed", "its hosts and routes stay closed, so that no wider route gets their requests")))
		}
		if f := cmp.Or(l.refused, l.unresolved); f != nil {
			t.note(p.kind, p.meta, faultf(f.reason, "listener %s: %s", l.Name, f.message))
		}
		after.Listeners = append(after.Listeners, listenerStatus{l.Name, append([]routeKind{}, l.kinds...), l.routes, t.stamp(p.meta, old, list...)})
	}
	return after
}
