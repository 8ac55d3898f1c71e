package ingress

import (
	"cmp"
	"reflect"
	"slices"

	"jetway/proxy/filter"
)

// This file has what an Ingress means for the others on its hosts. All of it follows from four rules, which TestHostRules checks.
//
//  1. Reach. The guards of a host (server-snippet, auth-tls-*) count for the Ingress objects of their namespace, and among the
//     classes of ingress-nginx for those of all namespaces. Any other object is a stranger.
//  2. Age. The oldest Ingress that writes such a guard has it, whether Jetway can follow it or not. Nothing takes the requests
//     of an older stranger, and a younger stranger changes no guard and no alias. An object that is not attached is not there.
//  3. Failure opens nothing. To refuse an Ingress is to close its own paths: its guards still act. Of a guard that cannot be
//     followed, the parts that keep clients out stay, and it closes what it reaches.
//  4. Except that a snippet which cannot be followed closes no Ingress of another namespace that is as old or older, and
//     unusable auth-tls-* close only the namespaces that have auth-tls-* on the host. The others are told.

// hostIn is a host of one Ingress.
type hostIn struct {
	in   *ingress
	host string
}

// addTraits must get the oldest Ingress first.
func (all *ingresses) addTraits(in *ingress) {
	p := in.parsed()
	if p.canary != nil || !p.regex && p.aliases == nil && p.server == nil && p.clientAuth == nil {
		return
	}
	cert := all.clientGuardOf(in)
	seen := map[string]bool{}
	for _, r := range in.Spec.Rules {
		if seen[r.Host] {
			continue
		}
		seen[r.Host] = true
		key, shared := hostOf{in.Metadata.Namespace, r.Host}, hostOf{host: r.Host}
		t := all.traits[key]
		own := all.guardsOn(in, r.Host, cert)
		t.join(own)
		t.regex = t.regex || p.regex
		if aliases := union(t.aliases, all.aliasesOf(in, r.Host)); len(aliases) > aliasesMax {
			all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "the annotation %sserver-alias is ignored: %s would have more than %d", nginxPrefix, r.Host, aliasesMax))
		} else if r.Host != "" {
			t.aliases = aliases
		}
		if all.traits[key] = t; p.dialect != nil {
			s := all.traits[shared]
			s.join(own)
			s.aliases = union(s.aliases, t.aliases)
			all.traits[shared] = s
		}
	}
}

// join adds the guards of a younger Ingress.
func (g *guards) join(later guards) {
	g.server, g.clientCert, g.hasClientAuth = cmp.Or(g.server, later.server), cmp.Or(g.clientCert, later.clientCert), g.hasClientAuth || later.hasClientAuth
	g.certLostBy = cmp.Or(g.certLostBy, later.certLostBy)
	if later.closedBy != "" && (g.closedBy == "" || later.sparesUntil < g.sparesUntil) {
		g.closedBy, g.sparesUntil = later.closedBy, later.sparesUntil
	}
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// clientGuardOf returns what the annotations auth-tls-* make. If they cannot be used, they close the host, as in ingress-nginx.
func (all *ingresses) clientGuardOf(in *ingress) guards {
	a := in.parsed().clientAuth
	if a == nil {
		return guards{}
	} else if a.isWrong {
		return guards{hasClientAuth: true, certLostBy: in.Key()}
	}
	cert, f := all.clientCertOf(in)
	if all.report("Ingress", &in.Metadata, f); f != nil {
		return guards{hasClientAuth: true, certLostBy: in.Key()}
	}
	all.pools[cert] = a.pool
	return guards{hasClientAuth: true, clientCert: cert}
}

// guardsOn returns those that an Ingress adds to a host. cert is from clientGuardOf.
func (all *ingresses) guardsOn(in *ingress, host string, cert guards) guards {
	p, own, server := in.parsed(), cert, in.parsed().server
	refuse := func(why, wayOut string) {
		all.closed[hostIn{in, host}] = true
		all.report("Ingress", &in.Metadata, faultf("Refused", "the host %s is not served: %s", host, why).remedy(wayOut))
	}
	if p.dialect != nil { // ingress-nginx ignores all but the oldest
		older := all.traits[hostOf{host: host}]
		if older.hasClientAuth {
			own = guards{hasClientAuth: cert.hasClientAuth}
		}
		if older.server != nil {
			server = nil
		}
	} else {
		older := all.traits[hostOf{in.Metadata.Namespace, host}]
		if differ(older.clientCert, cert.clientCert) {
			refuse("an older Ingress has other annotations "+nginxPrefix+"auth-tls-* for it", "give both the same ones")
		}
		if older.server != nil && server.isLostTo(older.server) {
			refuse("an older Ingress has another "+nginxPrefix+"server-snippet for it", "give both the same one")
		}
		if older.server != nil && server != nil && !server.closesHost {
			server = nil
		}
	}
	closes := server != nil && server.closesHost
	if all.takesForeignPaths(server, host) {
		refuse("a location of "+nginxPrefix+"server-snippet could take the paths of an older object in another namespace", "make the location a path of an Ingress")
		server, closes = p.serverWithoutLocations, true
	}
	if own.server = server; closes {
		own.join(guards{closedBy: in.Key(), sparesUntil: in.Metadata.CreationTimestamp + " "})
	}
	return own
}

func differ(a, b *filter.ClientCert) bool { return a != nil && b != nil && !reflect.DeepEqual(a, b) }

// isLostTo reports whether a guard would be missing if another snippet took the place of s, which can be nil.
func (s *snippet) isLostTo(other *snippet) bool {
	return s != nil && s.source != other.source && (s.guardsAllPaths() || s.locations != nil)
}

// aliasesOf returns those of an Ingress for a host. ingress-nginx ignores one that is a host of its own objects.
func (all *ingresses) aliasesOf(in *ingress, host string) []string {
	p := in.parsed()
	return slices.DeleteFunc(slices.Clone(p.aliases), func(alias string) bool {
		others := all.occupantsOf(alias)
		i := slices.IndexFunc(others, func(o occupant) bool { return p.dialect != nil && o.in != nil && o.in.parsed().dialect != nil })
		if i >= 0 && alias != host {
			all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "%s in the annotation %sserver-alias is ignored: it is a host of the Ingress %s", alias, nginxPrefix, others[i].in.Key()).harmless())
		}
		return i >= 0 || alias == host
	})
}

// aliasGuards is what other objects guard at the aliases of one Ingress. Thousands of its hosts can have the same alias.
type aliasGuards struct {
	whole map[string]string   // the Ingress that guards all of an alias
	paths map[string][]string // the results of guardedOn; it has each alias that was looked at
}

// add looks at an alias, unless it has done so.
func (at *aliasGuards) add(all *ingresses, in *ingress, alias string) {
	if _, isKnown := at.paths[alias]; isKnown {
		return
	} else if at.paths == nil {
		at.whole, at.paths = map[string]string{}, map[string][]string{}
	}
	var starts []string
	for _, o := range all.occupantsOf(alias) {
		if o.in == nil || o.in == in || o.in.Metadata.Namespace != in.Metadata.Namespace && o.in.Metadata.order() > in.Metadata.order() {
			continue
		}
		if theirs := o.in.parsed(); theirs.clientAuth != nil || theirs.server != nil && theirs.server.guardsAllPaths() {
			at.whole[alias] = o.in.Key()
		}
		starts = append(starts, guardedOn(o.in, alias)...)
	}
	at.paths[alias] = starts
}

// fitAliases takes from the aliases what would pass the guards of the objects that name these hosts, or take their paths.
func (all *ingresses) fitAliases(in *ingress, t *traits, at *aliasGuards) {
	t.aliases = slices.DeleteFunc(slices.Clone(t.aliases), func(alias string) bool {
		why := ""
		if at.add(all, in, alias); at.whole[alias] != "" {
			why = "the Ingress " + at.whole[alias] + " guards this host"
		} else if all.takesForeignPaths(t.server, alias) {
			why = "a location of " + nginxPrefix + "server-snippet could take the paths of an older object in another namespace there"
		}
		if why != "" {
			all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "the alias %s is ignored: %s", alias, why))
		}
		return why != ""
	})
}

// traitsFor returns those that count for an Ingress on a host.
func (all *ingresses) traitsFor(in *ingress, host string, at *aliasGuards) traits {
	if len(all.traits) == 0 {
		return traits{}
	}
	t := all.traits[hostOf{in.Metadata.Namespace, host}]
	if t.closedBy = cmp.Or(t.certLostBy, t.closedBy); all.closed[hostIn{in, host}] {
		t.closedBy = in.Key()
	}
	var shared traits
	if in.parsed().dialect != nil {
		shared = all.traits[hostOf{host: host}]
		t.regex, t.twice = shared.regex, shared.twice
		all.addSharedGuards(in, host, &t.guards, shared.guards)
	}
	for _, alias := range shared.aliases {
		if !slices.Contains(t.aliases, alias) && !all.takesForeignPaths(t.server, alias) {
			t.foreignAliases = append(t.foreignAliases, alias)
		}
	}
	all.fitAliases(in, &t, at)
	return t
}

// addSharedGuards adds those of the classes of ingress-nginx to those of the namespace.
func (all *ingresses) addSharedGuards(in *ingress, host string, own *guards, shared guards) {
	switch {
	case own.closedBy != "":
	case shared.server != nil && own.server.isLostTo(shared.server), differ(own.clientCert, shared.clientCert):
		own.closedBy = in.Key()
		all.report("Ingress", &in.Metadata, faultf("Refused", "the host %s is not served: Ingress objects of two classes have different guards for it", host).remedy("give both the same ones"))
	case shared.certLostBy != "" && own.hasClientAuth:
		own.closedBy = shared.certLostBy
	case shared.closedBy != "" && in.Metadata.CreationTimestamp+" " > shared.sparesUntil:
		own.closedBy = shared.closedBy
	case shared.closedBy != "", shared.certLostBy != "":
		all.report("Ingress", &in.Metadata, faultf("Unguarded", "the Ingress %s of another namespace restricts the whole host %s in a way that Jetway cannot; this Ingress is served without that",
			cmp.Or(shared.certLostBy, shared.closedBy), host).remedy("see what is wrong with that Ingress"))
	}
	own.server, own.clientCert = cmp.Or(shared.server, own.server), cmp.Or(shared.clientCert, own.clientCert)
}

// noteLocations tells an Ingress that the locations of an older stranger can get its requests.
func (all *ingresses) noteLocations(in *ingress) {
	p, seen := in.parsed(), map[string]bool{}
	for i := 0; p.server != nil && p.server.locations != nil && i < len(in.Spec.Rules); i++ {
		host := in.Spec.Rules[i].Host
		if seen[host] {
			continue
		}
		seen[host] = true
		for _, o := range all.occupantsOf(host) {
			if o.in != nil && p.traits[i].server == p.server && p.server.author.isOlderStranger(o.author()) && p.server.canTake(o, host) {
				all.report("Ingress", &o.in.Metadata, faultf("SeparationIgnored", "a location of the older Ingress %s can get requests for its paths of %s", in.Key(), host).remedy("use another host"))
			}
		}
	}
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
