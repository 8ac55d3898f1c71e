package ingress

import (
	"cmp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy"
	"jetway/proxy/filter"
)

// invalidDomain has the share of a backend that cannot be used. It does not exist, so its requests get 500.
const invalidDomain = "invalid@"

// verdict is what one parent says about a route.
type verdict struct {
	ref                          reference
	refused, unresolved, invalid *fault
}

// verdicts is those from which the status of one version of a route was last made.
type verdicts struct {
	of     *route
	list   []verdict
	writes []write
}

// addRoutes adds all routes of a kind. Among equal rules, that of the oldest route comes first.
func (t *translation) addRoutes(kind string, all map[string]*route) {
	var own []verdict
	var added, closed []hostKey
	for _, r := range oldestFirst(all) {
		var first *fault
		m := r.Metadata.remembered()
		own, added, closed = own[:0], added[:0], closed[:0]
		for _, ref := range r.Spec.ParentRefs {
			p := t.parentOf(r, ref)
			if p == nil {
				continue
			}
			r.parsed(kind)
			v := t.attach(kind, r, ref, p, &added)
			own, first = append(own, v), cmp.Or(first, v.refused, v.invalid, v.unresolved)
			closed = t.appendClosedHosts(closed, kind, r, ref, p)
		}
		t.closeRoute(r, closed)
		t.note(kind, &r.Metadata, first)
		for i := 0; len(own) > 0 && i < len(m.route); i++ {
			t.report(kind, &r.Metadata, m.route[i].ignored)
			t.report(kind, &r.Metadata, m.route[i].unseen(t.base.TrustsProxies))
		}
		if m.status.of == r && slices.Equal(m.status.list, own) {
			t.writes = append(t.writes, m.status.writes...)
			continue
		}
		before := len(t.writes)
		t.setRouteStatus(kind, r, own)
		m.status = verdicts{r, slices.Clone(own), slices.Clone(t.writes[before:])}
	}
}

// parsed reads the rules once.
func (r *route) parsed(kind string) []parsedRule {
	m := r.Metadata.remembered()
	if m.route == nil {
		m.route = parseRoute(kind, r)
	}
	return m.route
}

// parentOf returns nil if it is none of Jetway.
func (t *translation) parentOf(r *route, ref reference) *parent {
	if ref.Group != gatewayGroup {
		return nil
	}
	return t.parents[[3]string{ref.Kind, cmp.Or(ref.Namespace, r.Metadata.Namespace), ref.Name}]
}

func (t *translation) setRouteStatus(kind string, r *route, list []verdict) {
	var own []statusEntry
	for _, v := range list {
		conditions := []condition{holds("Accepted", v.refused), holds("ResolvedRefs", v.unresolved)}
		if v.refused == nil && v.invalid != nil {
			conditions = append(conditions, applies("PartiallyInvalid", faultf(v.invalid.reason, "Dropped Rule: %s", v.invalid.message)))
		}
		own = append(own, statusEntry{ParentRef: v.ref, Conditions: conditions})
	}
	t.setStatus(gatewayAPI, strings.ToLower(kind)+"s", &r.Metadata, r.Status, routeStatus{t.entries(&r.Metadata, r.Status.Parents, own)})
}

// attach adds a route to the listeners of one parent. added has the hosts that have its rules already.
func (t *translation) attach(kind string, r *route, ref reference, p *parent, added *[]hostKey) verdict {
	hosts, refused := t.hostsOf(make([]hostKey, 0, 8), kind, r, ref, p)
	v, valid := verdict{ref: ref, refused: refused}, 0
	var all host
	for i := range r.Metadata.memo.route {
		one := &r.Metadata.memo.route[i]
		split, to, f := t.resolveRule(make(balancer.Split, 0, 4), kind, r, one, p.gateway, refused == nil)
		if v.unresolved, v.invalid = cmp.Or(v.unresolved, f), cmp.Or(v.invalid, one.invalid); one.invalid == nil {
			valid++
		}
		if refused == nil {
			all.add(one.rulesFor(&r.Metadata, split, to))
		}
	}
	for _, key := range hosts {
		if !slices.Contains(*added, key) {
			h := t.host(key.listener, key.pattern)
			h.ofGateway, *added = true, append(*added, key)
			h.add(all.rules)
		}
	}
	if valid == 0 {
		v.refused = cmp.Or(v.refused, v.invalid)
	}
	return v
}

// rulesFor returns a rule for each match. They are the last ones, unless the backends differ.
func (p *parsedRule) rulesFor(owner *metadata, split balancer.Split, to target) []*rule {
	if p.rules != nil && p.to == to && slices.Equal(p.split, split) {
		return p.rules
	}
	r := filter.Rule{Route: balancer.Rule{Added: &balancer.AddedRule{Origin: p.origin}, SplitByRequest: true, Timeouts: p.timeouts}}
	r.Restricted = p.invalid != nil // what Jetway cannot follow can be a guard
	if to.setIn(&r.Route); p.invalid == nil {
		r.Filters = p.filters
	}
	if p.rules, p.to, p.split = nil, to, append(balancer.Split(nil), split...); p.split != nil || r.Filters.Redirect != nil && p.backends == nil {
		r.Route.Split = p.split
	}
	for _, r.Match = range p.matches {
		p.rules = append(p.rules, ruleOf(owner, r))
	}
	return p.rules
}

// hostsOf appends where a route serves for one of its parents, or why no listener takes it.
func (t *translation) hostsOf(hosts []hostKey, kind string, r *route, ref reference, p *parent) ([]hostKey, *fault) {
	var named, allowed, matches, reserved bool
	for _, l := range p.listeners {
		if !l.isNamedBy(ref) {
			continue
		}
		if named = true; !t.allows(l, kind, r) {
			continue
		}
		allowed = true
		patterns := l.intersect(make([]string, 0, 4), r.Spec.Hostnames)
		for _, pattern := range patterns {
			if t.isOfFile(pattern) {
				reserved = true
				t.report(kind, &r.Metadata, faultf("HostReserved", "the host %s belongs to a service in the configuration of Jetway", pattern))
			}
		}
		if patterns = slices.DeleteFunc(patterns, t.isOfFile); len(patterns) > 0 {
			matches = true
			l.count(r)
		}
		hosts = l.appendHosts(hosts, patterns)
	}
	switch {
	case matches:
		return hosts, nil
	case reserved:
		return nil, faultf("NoMatchingListenerHostname", "its hosts belong to services in the configuration of Jetway")
	case allowed:
		return nil, faultf("NoMatchingListenerHostname", "no listener of %s %s has one of its hostnames", p.kind, ref.Name)
	case named:
		return nil, faultf("NotAllowedByListeners", "no listener of %s %s allows a %s of the namespace %s", p.kind, ref.Name, kind, r.Metadata.Namespace)
	}
	return nil, faultf("NoMatchingParent", "%s %s has no such listener", p.kind, ref.Name)
}

// sharedHostsOf returns where a route meets Ingress objects. Unlike hostsOf, it counts and reports nothing.
func (t *translation) sharedHostsOf(kind string, r *route) (hosts []hostKey) {
	for _, ref := range r.Spec.ParentRefs {
		for _, l := range cmp.Or(t.parentOf(r, ref), new(parent)).listeners {
			if l.isNamedBy(ref) && t.allows(l, kind, r) {
				hosts = l.appendHosts(hosts, l.intersect(nil, r.Spec.Hostnames))
			}
		}
	}
	return slices.DeleteFunc(hosts, func(key hostKey) bool {
		return !slices.ContainsFunc(t.shared, func(l proxy.ListenerConfig) bool { return l.Name == key.listener })
	})
}

func (l *listener) isNamedBy(ref reference) bool {
	return cmp.Or(ref.SectionName, l.Name) == l.Name && cmp.Or(ref.Port, l.Port) == l.Port
}

func (t *translation) allows(l *listener, kind string, r *route) bool {
	return slices.Contains(l.kinds, routeKind{gatewayGroup, kind}) && t.selects(&l.AllowedRoutes.Namespaces, "Same", l.parent.meta.Namespace, r.Metadata.Namespace)
}

func (l *listener) appendHosts(hosts []hostKey, patterns []string) []hostKey {
	for _, pattern := range patterns {
		for i := 0; i < len(l.sockets) && l.owns(pattern); i++ {
			hosts = append(hosts, hostKey{l.sockets[i], pattern})
		}
	}
	return hosts
}

// count counts a route once, also if it names the listener twice.
func (l *listener) count(r *route) {
	if l.lastRoute != r {
		l.lastRoute, l.routes = r, l.routes+1
	}
}

// intersect appends the patterns for the names that both the listener and a route have.
func (l *listener) intersect(patterns, hostnames []string) []string {
	if len(hostnames) == 0 {
		return append(patterns, l.pattern)
	}
	for _, name := range hostnames {
		if includes(l.pattern, name) {
			patterns = append(patterns, name)
		} else if includes(name, l.pattern) {
			patterns = append(patterns, l.pattern)
		}
	}
	return patterns
}

// resolveRule appends the backends of a rule or returns its service of the configuration, and the fault of the first one that cannot be
// used. Unless the rule serves, they are only checked.
func (t *translation) resolveRule(split balancer.Split, kind string, r *route, p *parsedRule, g *gatewayState, serves bool) (_ balancer.Split, to target, first *fault) {
	from := reference{Group: gatewayGroup, Kind: kind, Namespace: r.Metadata.Namespace}
	for i := 0; i < len(p.backends) && p.invalid == nil; i++ {
		b := &p.backends[i]
		if b.isOfFile() {
			to, first = t.passOn(from.Namespace, b.Name)
			break
		}
		domain, f := t.domainOfBackend(&r.Metadata, from, b, g, serves)
		t.report(kind, &r.Metadata, t.misfitAt(domain))
		first, split = cmp.Or(first, f), append(split, balancer.Portion{Domain: cmp.Or(domain, invalidDomain), Weight: b.weight})
	}
	return split, to, first
}

// domainOfBackend returns the domain for a backend of a route; empty: it cannot be used.
func (t *translation) domainOfBackend(owner *metadata, from reference, b *parsedBackend, g *gatewayState, serves bool) (string, *fault) {
	key, f := t.resolve(from, b.reference, "Service", "InvalidKind")
	if f != nil {
		return "", f
	}
	s, port, f := t.servicePort(key, "", b.Port)
	if f == nil {
		f = guardAt("Service", &s.header, "UnsupportedValue")
	}
	if f != nil || !serves {
		return "", f
	}
	var o backendOptions
	if b.options != nil {
		o = *b.options
	}
	o.HTTP2 = from.Kind == "GRPCRoute" || port.AppProtocol == "kubernetes.io/h2c"
	switch p := t.policyFor(g, key, port.Name); {
	case p == nil && port.AppProtocol == "kubernetes.io/wss":
		return "", faultf("UnsupportedProtocol", "the Service %s wants TLS, but has no BackendTLSPolicy", key)
	case p == nil:
	case p.refused != nil, g.clientRef != nil: // their status says why
		return "", nil
	default:
		if o.HTTPS, o.TLS.ServerName, o.Texts, o.Source = true, p.Spec.Validation.Hostname, p.texts, p.Key(); g.client != nil {
			o.Texts.Cert, o.Texts.Key, o.Source = string(g.client.Data.Cert), string(g.client.Data.Key), o.Source+" "+g.client.Key()
		}
	}
	pods, f := t.backendFor(owner, key, s, port, &o)
	if f != nil {
		return "", f
	}
	return pods.domain, nil
}
