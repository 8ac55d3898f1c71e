package ingress

import (
	"cmp"
	"reflect"
	"slices"
)

// This file has what an Ingress means for the others on its hosts.

// hostIn is a host of one Ingress.
type hostIn struct {
	in   *ingress
	host string
}

// occupant is an object on a host. in is nil for a route of the Gateway API.
type occupant struct {
	namespace string
	in        *ingress
}

func (o occupant) isOfNginx() bool { return o.in != nil && o.in.parsed().dialect != nil }

// occupantsOf returns the objects that name a host, without canaries; "" is all hosts.
func (all *ingresses) occupantsOf(host string) []occupant {
	if all.occupants != nil {
		return all.occupants[host]
	}
	all.occupants = map[string][]occupant{}
	for _, in := range all.own {
		for i := 0; i < len(in.Spec.Rules) && in.parsed().canary == nil; i++ {
			name := in.Spec.Rules[i].Host
			all.occupants[name] = append(all.occupants[name], occupant{in.Metadata.Namespace, in})
		}
	}
	for _, routes := range []map[string]*route{all.HTTPRoutes, all.GRPCRoutes} {
		for _, r := range routes {
			for _, name := range all.hostnamesOf(r) {
				all.occupants[name] = append(all.occupants[name], occupant{namespace: r.Metadata.Namespace})
			}
		}
	}
	return all.occupants[host]
}

// hostnamesOf returns those that a route can have at the Gateways of Jetway.
func (all *ingresses) hostnamesOf(r *route) (names []string) {
	for _, ref := range r.Spec.ParentRefs {
		if ref.Kind == "ListenerSet" {
			names = append(names, r.Spec.Hostnames...)
			continue
		}
		g := all.Gateways[cmp.Or(ref.Namespace, r.Metadata.Namespace)+"/"+ref.Name]
		if g == nil {
			continue
		}
		if c := all.GatewayClasses["/"+g.Spec.GatewayClassName]; c == nil || c.Spec.ControllerName != all.settings.Controller {
			continue
		}
		for _, spec := range g.Spec.Listeners {
			names = (&listener{pattern: cmp.Or(spec.Hostname, "*")}).intersect(names, r.Spec.Hostnames)
		}
	}
	if slices.Contains(names, "*") {
		names = append(names, "")
	}
	return names
}

func (all *ingresses) addTraits(in *ingress) {
	p := in.parsed()
	if p.canary != nil || !p.regex && p.aliases == nil && !p.closesHosts && p.server == nil && p.clientAuth == nil {
		return
	}
	own := all.ownTraits(in)
	for _, r := range in.Spec.Rules {
		own, key := own, hostOf{in.Metadata.Namespace, r.Host}
		if f := all.whyNotOn(in, r.Host, own); f != nil {
			all.report("Ingress", &in.Metadata, f)
			all.closed[hostIn{in, r.Host}] = true
			if own.server != nil && all.traits[key].server == nil && p.serverGuards {
				own.closedBy = in.Key()
			}
			own.server = nil
		}
		join := func(key hostOf) traits {
			t := all.traits[key]
			t.server, t.clientCert, t.closedBy = cmp.Or(t.server, own.server), cmp.Or(t.clientCert, own.clientCert), cmp.Or(t.closedBy, own.closedBy)
			return t
		}
		t := join(key)
		t.regex = t.regex || p.regex
		if aliases := union(t.aliases, all.freeAliases(in, r.Host)); len(aliases) > aliasesMax {
			all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "the annotation %sserver-alias is ignored: %s would have more than %d", nginxPrefix, r.Host, aliasesMax))
		} else if r.Host != "" {
			t.aliases = aliases
		}
		if all.traits[key] = t; p.dialect != nil {
			shared := join(hostOf{host: r.Host})
			shared.aliases = union(shared.aliases, t.aliases)
			all.traits[hostOf{host: r.Host}] = shared
		}
	}
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// ownTraits returns the guards that an Ingress has for its hosts. The snippet of one that is refused does not act.
func (all *ingresses) ownTraits(in *ingress) traits {
	p := in.parsed()
	own := traits{server: p.server}
	if p.closesHosts {
		own.closedBy = in.Key()
	} else if p.clientAuth != nil {
		var f *fault
		if own.clientCert, f = all.clientCertOf(in); f != nil {
			own.closedBy = in.Key()
			all.report("Ingress", &in.Metadata, f)
		} else {
			all.pools[own.clientCert] = p.clientAuth.pool
		}
	}
	if own.server == nil {
		return own
	}
	if _, _, f := all.useSecrets(in); f != nil || p.refused || own.closedBy != "" {
		if own.server = nil; p.serverGuards {
			own.closedBy = in.Key()
		}
	}
	return own
}

// takesForeignPaths reports whether a snippet has locations for a host of another namespace. Among its own objects, ingress-nginx allows that.
func (all *ingresses) takesForeignPaths(in *ingress, host string, server *snippet) bool {
	return server != nil && server.locations != nil && slices.ContainsFunc(all.occupantsOf(host), func(o occupant) bool {
		return o.namespace != in.Metadata.Namespace && (in.parsed().dialect == nil || !o.isOfNginx())
	})
}

// whyNotOn returns why the guards of an Ingress cannot be kept on a host; nil: they can. ingress-nginx follows only the oldest ones.
func (all *ingresses) whyNotOn(in *ingress, host string, own traits) *fault {
	p, older := in.parsed(), all.traits[hostOf{in.Metadata.Namespace, host}]
	switch {
	case all.takesForeignPaths(in, host, own.server):
		return faultf("Refused", "the host %s is not served: a location of %sserver-snippet could take the paths of another namespace", host, nginxPrefix).
			remedy("make the location a path of an Ingress")
	case p.dialect != nil:
	case own.server != nil && older.server != nil && p.serverGuards && !reflect.DeepEqual(own.server, older.server):
		return faultf("Refused", "the host %s is not served: an older Ingress has another %sserver-snippet for it", host, nginxPrefix).remedy("give both the same one")
	case own.clientCert != nil && older.clientCert != nil && !reflect.DeepEqual(own.clientCert, older.clientCert):
		return faultf("Refused", "the host %s is not served: an older Ingress has other annotations %sauth-tls-* for it", host, nginxPrefix).remedy("give both the same ones")
	}
	return nil
}

// freeAliases returns the aliases of an Ingress for a host, without those that are hosts of their own. The paths would pass the guards there.
// Other classes than those of ingress-nginx can share a host that has none.
func (all *ingresses) freeAliases(in *ingress, host string) (free []string) {
	p := in.parsed()
	for _, alias := range p.aliases {
		others := all.occupantsOf(alias)
		i := slices.IndexFunc(others, func(o occupant) bool {
			if o.in == nil || p.dialect != nil {
				return o.in != nil
			}
			theirs := o.in.parsed()
			return o.in != in && (theirs.guardsPaths() || theirs.serverGuards || theirs.clientAuth != nil)
		})
		if i < 0 {
			free = append(free, alias)
		} else if alias != host {
			f := faultf("AnnotationIgnored", "%s in the annotation %sserver-alias is ignored: it is a host of the Ingress %s", alias, nginxPrefix, others[i].in.Key())
			if p.dialect != nil && others[i].isOfNginx() {
				f = f.harmless()
			}
			all.report("Ingress", &in.Metadata, f)
		}
	}
	return free
}

// traitsFor returns those that count for an Ingress on a host.
func (all *ingresses) traitsFor(in *ingress, host string) traits {
	t := all.traits[hostOf{in.Metadata.Namespace, host}]
	if all.closed[hostIn{in, host}] {
		t.closedBy = in.Key()
	}
	t.aliases = slices.DeleteFunc(slices.Clone(t.aliases), func(alias string) bool {
		takes := all.takesForeignPaths(in, alias, t.server)
		if takes {
			all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "the alias %s is ignored: a location of %sserver-snippet could take the paths of another namespace there", alias, nginxPrefix))
		}
		return takes
	})
	if in.parsed().dialect == nil || len(all.traits) == 0 {
		return t
	}
	shared := all.traits[hostOf{host: host}]
	if shared.closedBy != "" && t.closedBy == "" {
		all.report("Ingress", &in.Metadata, faultf("Unguarded", "the Ingress %s of another namespace restricts the whole host %s in a way that Jetway cannot; this Ingress is served without that", shared.closedBy, host).
			remedy("see what is wrong with that Ingress"))
	}
	t.regex, t.twice, t.server, t.clientCert = shared.regex, shared.twice, cmp.Or(shared.server, t.server), cmp.Or(shared.clientCert, t.clientCert)
	for _, alias := range shared.aliases {
		if !slices.Contains(t.aliases, alias) && !all.takesForeignPaths(in, alias, t.server) {
			t.foreignAliases = append(t.foreignAliases, alias)
		}
	}
	return t
}

// claimHTTPS gives it to all names, as ingress-nginx does. Beside objects of other classes, only its own hosts get it.
func (all *ingresses) claimHTTPS() {
	isAlone := len(all.HTTPRoutes)+len(all.GRPCRoutes) == 0 && !slices.ContainsFunc(all.own, func(in *ingress) bool { return in.parsed().dialect == nil })
	for _, in := range all.own {
		p, c := in.parsed(), claim{owner: &in.Metadata, weak: true}
		if p.dialect == nil {
			continue
		} else if isAlone {
			all.claimOnShared("*", c)
			return
		}
		for _, host := range p.hosts {
			all.claimOnShared(host, c)
		}
		for i := range p.twins {
			all.claimOnShared(p.twins[i].host, c)
		}
	}
}
