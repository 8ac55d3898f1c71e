package ingress

import (
	"cmp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// invalidDomain has the share of a backend that cannot be used. It does not exist, so its requests get 500.
const invalidDomain = "invalid@"

// addRoutes adds all routes of a kind. Among equal rules, that of the oldest route comes first.
func (t *translation) addRoutes(kind string, all map[string]*route) {
	plural := strings.ToLower(kind) + "s"
	for _, r := range oldestFirst(all) {
		var own []statusEntry
		var added []hostKey
		var first *fault
		for _, ref := range r.Spec.ParentRefs {
			p := t.parents[lookup{ref.Kind, cmp.Or(ref.Namespace, r.Metadata.Namespace) + "/" + ref.Name}]
			if p == nil || ref.Group != gatewayGroup {
				continue
			}
			if r.parsed == nil {
				r.parsed = parseRoute(kind, r)
			}
			conditions, f := t.attach(kind, r, ref, p, &added)
			own, first = append(own, statusEntry{ParentRef: ref, Conditions: conditions}), cmp.Or(first, f)
		}
		t.note(kind, &r.Metadata, first)
		for i := 0; own != nil && i < len(r.parsed); i++ {
			t.report(kind, &r.Metadata, r.parsed[i].ignored)
		}
		setStatus(t, gatewayAPI, plural, &r.Metadata, r.Status, routeStatus{t.entries(&r.Metadata, r.Status.Parents, own)})
	}
}

// attach adds a route to the listeners of one parent. added has the hosts that have its rules already.
func (t *translation) attach(kind string, r *route, ref reference, p *parent, added *[]hostKey) ([]condition, *fault) {
	hosts, refused := t.hostsOf(kind, r, ref, p)
	var rules []*filter.Rule
	var unresolved, invalid *fault
	valid := 0
	for i := range r.parsed {
		rule, f := t.resolveRule(kind, r, &r.parsed[i], p.gateway, refused == nil)
		if unresolved, invalid = cmp.Or(unresolved, f), cmp.Or(invalid, r.parsed[i].invalid); r.parsed[i].invalid == nil {
			valid++
		}
		for _, m := range r.parsed[i].matches {
			rule.Match = m
			rules = append(rules, r.keep(len(rules), &rule))
		}
	}
	for _, key := range hosts {
		if !slices.Contains(*added, key) {
			h := t.host(key.listener, key.pattern)
			h.rules, h.ofGateway, *added = append(h.rules, rules...), true, append(*added, key)
		}
	}
	if valid == 0 {
		refused = cmp.Or(refused, invalid)
	}
	conditions := []condition{holds("Accepted", refused), holds("ResolvedRefs", unresolved)}
	if refused == nil && invalid != nil {
		conditions = append(conditions, applies("PartiallyInvalid", faultf(invalid.reason, "Dropped Rule: %s", invalid.message)))
	}
	return conditions, cmp.Or(refused, invalid, unresolved)
}

// keep returns a copy of the rule with this index. If only other objects have changed, it is that of the last translation,
// which saves most of the time with many routes. All but its backends follows from the route alone.
func (r *route) keep(i int, rule *filter.Rule) *filter.Rule {
	if i == len(r.rules) {
		r.rules = append(r.rules, nil)
	}
	if last := r.rules[i]; last == nil || !slices.Equal(last.Route.Split, rule.Route.Split) || last.Route.Added.As != rule.Route.Added.As {
		r.rules[i] = new(*rule)
	}
	return r.rules[i]
}

// hostsOf returns where a route serves for one of its parents, or why no listener takes it.
func (t *translation) hostsOf(kind string, r *route, ref reference, p *parent) (hosts []hostKey, _ *fault) {
	var named, allowed, matches, reserved bool
	for _, l := range p.listeners {
		if cmp.Or(ref.SectionName, l.Name) != l.Name || cmp.Or(ref.Port, l.Port) != l.Port {
			continue
		}
		if named = true; !slices.Contains(l.kinds, routeKind{gatewayGroup, kind}) || !t.selects(&l.AllowedRoutes.Namespaces, "Same", p.meta.Namespace, r.Metadata.Namespace) {
			continue
		}
		allowed = true
		patterns := l.intersect(r.Spec.Hostnames)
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
		for _, pattern := range patterns {
			for i := 0; i < len(l.sockets) && l.owns(pattern); i++ {
				hosts = append(hosts, hostKey{l.sockets[i], pattern})
			}
		}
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

// count counts a route once, also if it names the listener twice.
func (l *listener) count(r *route) {
	if l.lastRoute != r {
		l.lastRoute, l.routes = r, l.routes+1
	}
}

// intersect returns the patterns for the names that both the listener and a route have.
func (l *listener) intersect(hostnames []string) (patterns []string) {
	if len(hostnames) == 0 {
		return []string{l.pattern}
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

// resolveRule returns a rule with its backends, and the fault of the first one that cannot be used. Unless the rule
// serves, they are only checked.
func (t *translation) resolveRule(kind string, r *route, p *parsedRule, g *gatewayState, serves bool) (rule filter.Rule, first *fault) {
	rule.Route = balancer.Rule{Added: &balancer.AddedRule{Origin: p.origin}, Split: refusal(), SplitByRequest: true, Timeouts: p.timeouts}
	if p.invalid != nil {
		return rule, nil
	}
	if rule.Filters = p.filters; p.filters.Redirect != nil {
		rule.Route.Split = nil
	}
	from := reference{Group: gatewayGroup, Kind: kind, Namespace: r.Metadata.Namespace}
	for _, b := range p.backends {
		if b.isOfFile() {
			return rule, t.passOn(&rule, from.Namespace, b.Name)
		}
		domain, f := t.domainOfBackend(from, b, g, serves)
		first, rule.Route.Split = cmp.Or(first, f), append(rule.Route.Split, balancer.Portion{Domain: cmp.Or(domain, invalidDomain), Weight: b.weight})
	}
	return rule, first
}

// domainOfBackend returns the domain for a backend of a route; empty: it cannot be used.
func (t *translation) domainOfBackend(from reference, b parsedBackend, g *gatewayState, serves bool) (string, *fault) {
	key, f := t.resolve(from, b.reference, "Service", "InvalidKind")
	if f != nil {
		return "", f
	}
	s, port, f := t.servicePort(key, "", b.Port)
	if f != nil || !serves {
		return "", f
	}
	o := b.options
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
	return t.domainOf(s, port, o), nil
}
