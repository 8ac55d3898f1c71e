package ingress

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strings"

	"jetway/proxy/filter"
)

// This file lays out paths as ingress-nginx does. It knows only Exact and Prefix. If one path of a host has use-regex or is rewritten,
// all are patterns without case and without an end. The longest one comes first, and among equals the highest.

// Ranks that come before those of all paths.
const (
	rankFirst   = math.MinInt32
	rankSnippet = rankFirst + 1
)

const challengeFolder = "/.well-known/acme-challenge/"

// findPatterns notes the hosts whose paths are patterns. A path that loses a conflict does not count.
func (all *ingresses) findPatterns(own []*ingress) {
	type state struct {
		named, byRoot, byPath bool
		seen                  map[place]bool
		twice                 []string
	}
	hosts := map[string]*state{}
	for _, in := range own {
		for i, p := 0, in.parsed(); p.regex && p.dialect != nil && i < len(in.Spec.Rules); i++ {
			hosts[in.Spec.Rules[i].Host] = &state{seen: map[place]bool{}}
		}
	}
	for i := 0; len(hosts) > 0 && i < len(own); i++ {
		p := own[i].parsed()
		for _, rule := range own[i].Spec.Rules {
			h := hosts[rule.Host]
			if h == nil || p.dialect == nil || p.canary != nil {
				continue
			}
			if !h.named { // each host has the path /, with the annotations of its oldest Ingress
				h.named, h.byRoot = true, rule.Host != "" && p.isPattern("/")
			}
			for _, path := range rule.HTTP.Paths {
				at := place{path: cmp.Or(path.Path, "/"), exact: path.PathType == "Exact"}
				if h.seen[at] {
					continue
				}
				h.seen[at], h.byRoot = true, h.byRoot && at != place{path: "/"}
				h.byPath = h.byPath || p.isPattern(at.path) || !at.exact && p.isPattern(asFolder(at.path))
				if h.seen[place{path: at.path, exact: !at.exact}] {
					h.twice = append(h.twice, at.path)
				}
			}
		}
	}
	for host, h := range hosts {
		all.traits[hostOf{host: host}] = traits{regex: h.byRoot || h.byPath, twice: h.twice}
	}
}

// isPattern reports whether the annotations make a path a pattern.
func (p *parsedIngress) isPattern(path string) bool {
	return p.useRegex || p.rewrite != "" && p.rewrite != path
}

func asFolder(path string) string { return strings.TrimSuffix(path, "/") + "/" }

// addNginxPath adds what ingress-nginx makes of a path.
func (p *parsedIngress) addNginxPath(in *ingress, one parsedPath, t traits) {
	path := one.path
	if isChallenge(path) && p.canary == nil && !p.isTooCostly && one.backend.Resource == nil {
		p.paths = append(p.paths, parsedPath{place: place{one.host, "GET " + path, true}, backend: one.backend, service: one.service, origin: one.origin + ", for cert-manager",
			match: filter.Match{Path: path, Methods: []string{"GET"}}, rank: rankFirst, isOpen: true, isChallenge: true,
			filters: filter.Config{Credential: filter.CredentialIgnored, Off: []string{"basic_auth", "forward_auth"}}})
	}
	switch {
	case path == "/" && t.regex && one.exact:
		p.pathFaults = append(p.pathFaults, faultf("PathConflict", "the Exact path / of %s gets no requests, as in ingress-nginx on a host with use-regex or rewrite-target", one.host).harmless())
		return
	case path == "/" && !one.exact:
		one.match.Prefix = path
	case t.regex:
		p.addNginxPattern(in, one, t)
		return
	case one.exact:
		one.match.Path = decoded(path)
	default:
		one.path = cmp.Or(strings.TrimRight(path, "/"), "/")
		one.match.Prefix = decoded(one.path)
	}
	if short, isFolder := strings.CutSuffix(decoded(path), "/"); isFolder && short != "" && p.canary == nil && !p.isTooCostly {
		p.folders = append(p.folders, parsedPath{place: place{one.host, strings.TrimSuffix(path, "/"), one.exact}, origin: one.origin + ", without its slash", match: filter.Match{Path: short}, isOpen: true,
			filters: filter.Config{Redirect: &filter.Redirect{Template: "{scheme}://{header_host}" + literal(strings.ReplaceAll(path, "$", "%24")) + "{search}", Status: "301"}}})
	}
	p.finishPath(in, one, path, t)
}

// addNginxPattern adds a path of a host with patterns. Without annotations of its own, a Prefix stands for a folder and an exact path.
func (p *parsedIngress) addNginxPattern(in *ingress, one parsedPath, t traits) {
	path, hasExact := one.path, slices.Contains(t.twice, one.path)
	add := func(written string) {
		expr := written
		if !p.regex && checkMatch(&filter.Match{Regex: written}) != nil { // the annotation of a neighbour must not break it
			expr = regexp.QuoteMeta(written)
		}
		one.match.Regex, one.rank, one.order = "(?i)^"+expr, -len(path), path
		p.finishPath(in, one, written, t)
	}
	if !one.exact && !p.isPattern(path) && asFolder(path) != path && (hasExact || p.rewrite != "") {
		add(asFolder(path))
		if one.exact = true; hasExact {
			return
		}
	}
	add(path)
}

// addFolders adds the redirect of nginx from /app to /app/, unless a path has that request.
func (all *ingresses) addFolders(in *ingress) {
	p := in.parsed()
	for i := range p.folders {
		f := &p.folders[i]
		prefix, exact := all.owners[place{f.host, f.path, false}], all.owners[place{f.host, f.path, true}]
		if exact == nil && !all.isOfFile(f.host) && (prefix == nil || prefix.written == f.path+"/") {
			all.owners[place{f.host, f.path, true}] = f
			all.addRules(in, f, pathState{})
		}
	}
}

// isChallenge reports whether a path is one that cert-manager adds to prove a host.
func isChallenge(path string) bool {
	token, ok := strings.CutPrefix(path, challengeFolder)
	return ok && isPlain(token, "-_")
}

// servesOtherPaths reports whether a Service is also the backend of something that is no challenge.
func (all *ingresses) servesOtherPaths(service string) bool {
	if all.usual == nil {
		all.usual = map[string]bool{}
		for _, in := range all.own {
			for i, p := 0, in.parsed(); i < len(p.paths); i++ {
				if one := &p.paths[i]; !one.isChallenge && !isChallenge(one.written) {
					all.usual[one.service] = true
				}
			}
		}
	}
	return all.usual[service]
}

// addLocations adds the blocks of a server-snippet to a host. The annotations of its Ingress do not count for them.
func (p *parsedIngress) addLocations(in *ingress, host string, list []location, t traits) {
	for i := range list {
		l := &list[i]
		one := parsedPath{place: place{host: host, path: "location " + l.modifier + l.path}, origin: "Ingress " + in.Key() + ", location " + l.path, match: l.match(),
			rank: -len(l.path), isOpen: true, refused: t.closedBy != "", filters: filter.Config{ClientCert: t.clientCert}}
		switch {
		case l.modifier == "=":
			one.rank = rankFirst + 1
		case strings.HasPrefix(l.modifier, "~"):
			one.rank = rankSnippet + i
		case t.regex && l.modifier == "^~":
			one.rank += rankFirst / 2
		case t.regex && p.dialect != nil && l.status < 400: // a pattern always matches, and comes first
			continue
		}
		if p.isTooCostly {
			one.refused = true
			p.paths = append(p.paths, one)
			continue
		}
		err := l.within(p.serverOf(t), false).addFilters(&one.filters, variables{namespace: in.Metadata.Namespace, ingress: in.Metadata.Name}, groupsOf(one.match))
		if err = cmp.Or(l.problem, err, one.check()); err != nil {
			one.refused = true
			p.pathFaults = append(p.pathFaults, faultf("Refused", "the location %.60q of a server-snippet is not served: %v", l.path, err).remedy("make it a path of an Ingress"))
		}
		p.paths = append(p.paths, one)
	}
}

// serverOf returns the directives for a whole host.
func (p *parsedIngress) serverOf(t traits) *snippet {
	if p.dialect == nil {
		return t.server.and(nil)
	}
	if t.server == nil {
		return p.dialect.server
	}
	if p.lastServer[0] != t.server {
		p.lastServer = [2]*snippet{t.server, t.server.and(p.dialect.server)}
	}
	return p.lastServer[1]
}
