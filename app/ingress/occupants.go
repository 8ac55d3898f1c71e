package ingress

import (
	"cmp"
	"slices"
	"strings"
)

// This file tells which objects are on a host, and which paths they can have there.

// author is an object, as far as the rules of hosts.go ask. It outlives the object.
type author struct {
	namespace, order string
	isOfNginx        bool
}

// isOlderStranger reports whether the guards of an Ingress must leave the requests of a alone.
func (a author) isOlderStranger(to author) bool {
	return a.namespace != to.namespace && !(a.isOfNginx && to.isOfNginx) && a.order < to.order
}

// occupant is an object on a host: an Ingress, or else a route of the Gateway API.
type occupant struct {
	in    *ingress
	route *route
	kind  string // of route
}

func (o occupant) author() author {
	if o.in == nil {
		return author{o.route.Metadata.Namespace, o.route.Metadata.order(), false}
	}
	return author{o.in.Metadata.Namespace, o.in.Metadata.order(), o.in.parsed().dialect != nil}
}

// asAlias before a host gives occupantsOf those that have it as an alias.
const asAlias = "alias "

// occupantsOf returns the objects that name a host; "" is all hosts. Canaries and routes that no shared listener takes have no
// requests of their own there.
func (all *ingresses) occupantsOf(host string) []occupant { return all.allOccupants()[host] }

func (all *ingresses) allOccupants() map[string][]occupant {
	if all.occupants != nil {
		return all.occupants
	}
	all.occupants = map[string][]occupant{}
	add := func(name string, o occupant) {
		if list := all.occupants[name]; len(list) == 0 || list[len(list)-1] != o {
			all.occupants[name] = append(list, o)
		}
	}
	for _, in := range all.own {
		for i := 0; i < len(in.Spec.Rules) && in.parsed().canary == nil; i++ {
			add(in.Spec.Rules[i].Host, occupant{in: in})
		}
		for _, alias := range in.parsed().aliases {
			add(asAlias+alias, occupant{in: in})
		}
	}
	for kind, routes := range map[string]map[string]*route{"HTTPRoute": all.HTTPRoutes, "GRPCRoute": all.GRPCRoutes} {
		for _, r := range routes {
			for _, key := range all.sharedHostsOf(kind, r) {
				if key.pattern == "*" {
					key.pattern = ""
				}
				add(key.pattern, occupant{route: r, kind: kind})
			}
		}
	}
	return all.occupants
}

// startsOn returns how the paths begin that an occupant can have on a host.
func (o occupant) startsOn(host string) (list []string) {
	if o.in == nil || o.in.Spec.DefaultBackend != nil || o.in.parsed().respondsAtRoot() || o.in.parsed().server.and(nil).status != 0 {
		return []string{"/"}
	}
	for _, rule := range o.in.Spec.Rules {
		for i := 0; i < len(rule.HTTP.Paths) && rule.Host == host; i++ {
			list = append(list, startOf(rule.HTTP.Paths[i].Path))
		}
	}
	return list
}

// startOf returns how the requests for a path begin, whether it is a pattern or not.
func startOf(path string) string {
	return cmp.Or(strings.TrimRight(strings.ToLower(decoded(certainStart(path))), "/"), "/")
}

func (l *location) start() string {
	switch rest, isAnchored := strings.CutPrefix(l.path, "^"); {
	case !strings.HasPrefix(l.modifier, "~"):
		return strings.ToLower(l.path)
	case isAnchored:
		return startOf(rest)
	}
	return "/"
}

// canTake reports whether a location of the snippet could get requests of an occupant.
func (s *snippet) canTake(o occupant, host string) bool {
	paths := o.startsOn(host)
	for i := range s.locations {
		start, isExact := s.locations[i].start(), s.locations[i].modifier == "="
		if slices.ContainsFunc(paths, func(path string) bool {
			return strings.HasPrefix(start, path) || !isExact && strings.HasPrefix(path, start)
		}) {
			return true
		}
	}
	return false
}

// snippetOn is a server-snippet on a host.
type snippetOn struct {
	server *snippet
	host   string
}

// takesForeignPaths reports whether a snippet, which can be nil, could get requests of an older stranger on a host.
func (all *ingresses) takesForeignPaths(server *snippet, host string) bool {
	if server == nil || server.locations == nil {
		return false
	}
	takes, isKnown := all.taking[snippetOn{server, host}]
	if !isKnown {
		isOlder := func(o occupant) bool { return o.author().isOlderStranger(server.author) }
		takes = slices.ContainsFunc(all.occupantsOf(asAlias+host), isOlder) ||
			slices.ContainsFunc(all.occupantsOf(host), func(o occupant) bool { return isOlder(o) && server.canTake(o, host) })
		all.taking[snippetOn{server, host}] = takes
	}
	return takes
}

// isAmongPatterns reports whether a prefix must compete with the patterns of its host by its length. It then comes after all prefixes
// of routes, so the patterns of younger strangers must not hand its requests to one of these.
func (all *ingresses) isAmongPatterns(in *ingress, path *parsedPath) bool {
	list, folder := all.patterns[path.host], path.match.Folder()
	if list == nil || folder == "" || len(all.HTTPRoutes)+len(all.GRPCRoutes) == 0 {
		return list != nil
	}
	own := occupant{in: in}.author()
	return slices.ContainsFunc(list, func(other *ingress) bool { return !own.isOlderStranger(occupant{in: other}.author()) }) ||
		!slices.ContainsFunc(all.occupantsOf(strings.TrimSuffix(path.host, "*")), func(o occupant) bool { return o.hasPrefixOf(folder) })
}

// hasPrefixOf reports whether it is a route with a prefix, other than /, that has all of a folder.
func (o occupant) hasPrefixOf(folder string) bool {
	if o.route == nil {
		return false
	}
	for _, rule := range o.route.parsed(o.kind) {
		for i := range rule.matches {
			if own := rule.matches[i].Folder(); own != "" && strings.HasPrefix(folder+"/", own+"/") {
				return true
			}
		}
	}
	return false
}

// guardedOn returns how the paths begin that an Ingress guards on a host, each with a slash at its end unless it is a pattern.
func guardedOn(in *ingress, host string) (list []string) {
	for _, rule := range in.Spec.Rules {
		for _, path := range rule.HTTP.Paths {
			switch {
			case rule.Host != host, path.PathType == "Exact", !in.parsed().guardsPaths():
			case strings.ContainsAny(path.Path, regexSigns):
				list = append(list, startOf(path.Path))
			default:
				list = append(list, asFolder(strings.ToLower(path.Path)))
			}
		}
	}
	return list
}
