package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"jetway/proxy/filter"
)

// regexSigns tell a regular expression from a plain path.
const regexSigns = `()[]{}*+?|^$\`

// place is a path of a host, as an Ingress names it.
type place struct {
	host, path string
	exact      bool
}

// layout is the hosts and paths of an Ingress.
type layout struct {
	traits     []traits // with which it was made, for each rule
	hosts      []string
	tlsOf      map[string]int // the first entry of tls that lists a host
	paths      []parsedPath
	twins      []parsedPath // see addTwins
	pathFaults []*fault
}

// parsedPath is a path of an Ingress, or its default backend.
type parsedPath struct {
	place                   // without a path: the default backend
	backend *ingressBackend // nil: an annotation has made the path
	service string          // its key
	match   filter.Match
	filters filter.Config
	origin  string
	refused bool
	yields  bool // to all other paths

	rules []*rule // the last ones
	state pathState
}

// parsePaths reads the hosts and paths of an Ingress, after its annotations.
func (p *parsedIngress) parsePaths(in *ingress, all []traits) {
	p.layout = &layout{traits: all, tlsOf: map[string]int{}}
	for i, entry := range slices.Backward(in.Spec.TLS) {
		for _, host := range entry.Hosts {
			p.tlsOf[host] = i
		}
	}
	seen := map[string]bool{}
	for i := range in.Spec.Rules {
		rule, t := &in.Spec.Rules[i], all[i]
		if t.closedBy != "" && !p.refused && !seen[rule.Host] {
			p.pathFaults = append(p.pathFaults, faultf("Refused", "the host %s is not served: the Ingress %s restricts all its paths in a way that Jetway cannot", rule.Host, t.closedBy))
		}
		for _, host := range append([]string{cmp.Or(rule.Host, "*")}, t.aliases...) {
			if !seen[host] {
				seen[host] = true
				p.addHost(in, host, t)
			}
			for j := range rule.HTTP.Paths {
				path := &rule.HTTP.Paths[j]
				p.addPath(in, host, cmp.Or(path.Path, "/"), path.PathType, &path.Backend, t)
			}
		}
		if p.fromWWW && p.canary == nil && isPlain(rule.Host, ".-") {
			twin, had := strings.CutPrefix(rule.Host, "www.")
			if !had {
				twin = "www." + twin
			}
			p.twins = append(p.twins, parsedPath{place: place{host: twin}, origin: "Ingress " + in.Key() + ", from-to-www-redirect",
				filters: filter.Config{Redirect: &filter.Redirect{Hostname: rule.Host, Status: "308"}}})
		}
	}
	if p.hosts == nil && in.Spec.DefaultBackend != nil {
		p.addHost(in, "*", traits{})
		p.addPath(in, fallbackPattern, "", "", in.Spec.DefaultBackend, traits{})
	}
}

// addHost adds a host with what it has beside the paths of its rules.
func (p *parsedIngress) addHost(in *ingress, host string, t traits) {
	if p.hosts = append(p.hosts, host); in.Spec.DefaultBackend != nil {
		p.addPath(in, host, "", "", in.Spec.DefaultBackend, t)
	}
	if p.appRoot != nil && p.canary == nil && !p.refused && t.closedBy == "" {
		p.paths = append(p.paths, parsedPath{place: place{host, "/", true}, origin: "Ingress " + in.Key() + ", app-root", match: filter.Match{Path: "/"}, filters: filter.Config{Redirect: p.appRoot}})
	}
}

func (p *parsedIngress) addPath(in *ingress, host, path, kind string, backend *ingressBackend, t traits) {
	one := parsedPath{place: place{host, path, kind == "Exact"}, backend: backend, service: in.Metadata.Namespace + "/" + backend.Service.Name,
		origin: fmt.Sprintf("Ingress %s, path %s", in.Key(), path)}
	switch special := strings.ContainsAny(path, regexSigns); {
	case path == "":
		one.origin = "Ingress " + in.Key() + ", default backend"
	case special && (p.regex || t.regex), p.regex && kind != "Exact" && kind != "Prefix" && path != "/":
		one.match.Regex = "(?i)^(?:" + path + ")"
	case kind == "Exact":
		one.match.Path = decoded(path)
	case kind == "Prefix", path == "/", strings.HasSuffix(path, "/*"):
		one.path = cmp.Or(strings.TrimRight(strings.TrimSuffix(path, "/*"), "/"), "/")
		one.match.Prefix = decoded(one.path)
	default: // as in ingress-nginx, /app also matches /application
		one.match.Regex = "^" + regexp.QuoteMeta(decoded(path))
	}
	if !p.regex && !t.regex && p.canary == nil && strings.ContainsAny(one.path, regexSigns) {
		p.pathFaults = append(p.pathFaults, faultf("LiteralPath", "the path %s is taken as plain text; for a regular expression, set the annotation %suse-regex", path, nginxPrefix))
	}
	_, err := regexp.Compile(path)
	if err != nil && strings.HasPrefix(one.match.Regex, "(?i)") {
		// It must keep its requests from a wider path only if that could let in more clients.
		one.match, one.yields = filter.Match{Regex: "(?i)^" + regexp.QuoteMeta(certainStart(path))}, certainStart(path) == "/" && !p.refused && !p.restricts()
		err = fmt.Errorf("%w; expected the syntax of RE2", err)
	} else if err = checkMatch(&one.match); err != nil {
		one.match, one.yields = filter.Match{}, true
	} else if one.filters, err = p.filtersFor(&one, path); err == nil {
		err = checkRule(filter.Rule{Match: one.match, Filters: one.filters})
	}
	if one.refused = err != nil || t.closedBy != ""; err != nil {
		p.pathFaults = append(p.pathFaults, faultf("Refused", "the path %s is not served: %v", cmp.Or(path, "/"), err))
	}
	p.paths = append(p.paths, one)
}

// certainStart returns how all paths begin that a regular expression of any syntax matches.
func certainStart(pattern string) string {
	depth := 0
	for _, c := range pattern {
		if depth += strings.Count(string(c), "(") - strings.Count(string(c), ")"); c == '|' && depth <= 0 {
			return "/"
		}
	}
	end := strings.IndexAny(pattern+"(", regexSigns+".")
	if end > 1 && end < len(pattern) && strings.Contains("?*{", pattern[end:end+1]) {
		end--
	}
	return cmp.Or(strings.ToValidUTF8(pattern[:end], ""), "/")
}

// filtersFor returns the filters for one path, which the Ingress spells as written.
func (p *parsedIngress) filtersFor(path *parsedPath, written string) (f filter.Config, err error) {
	f, target := p.filters, p.rewrite
	if target == written || written == "" {
		target = ""
	}
	if strings.Contains(target, "$") { // in nginx, a group that the path lacks is empty
		groups := regexp.MustCompile(path.match.Regex).NumSubexp() // checkMatch has compiled it
		target = cmp.Or(regexp.MustCompile(`\$[1-9]|\$\{[1-9]\}`).ReplaceAllStringFunc(target, func(group string) string {
			if n := strings.Trim(group, "${}"); int(n[0]-'0') <= groups {
				return "$" + n
			}
			return ""
		}), "/")
	}
	switch {
	case f.Redirect != nil:
		return f, nil
	case strings.HasPrefix(target, "http://") || strings.HasPrefix(target, "https://") || strings.HasPrefix(target, "$scheme://"):
		f.Redirect, err = parseRedirect(target, "302", true)
		if err != nil {
			err = fmt.Errorf("rewrite-target is wrong; expected %w", err)
		}
		return f, err
	case regexp.MustCompile(`\$($|[^1-9])`).MatchString(target):
		return f, errors.New("rewrite-target has a variable other than $1 to $9")
	case target != "" || p.memberHost != "":
		f.URLRewrite = &filter.URLRewrite{Path: filter.NewPath{Full: target}, Hostname: p.memberHost}
	}
	return f, p.addForwardAuth(&f, path.host)
}

// hostVariable is the variables of nginx for the host of the request.
const hostVariable = `\$(?:best_http_|http_)?host\b`

// parseRedirect reads a URL of nginx. Clients are sent exactly there, unless it ends with $request_uri.
func parseRedirect(url, status string, keepsQuery bool) (*filter.Redirect, error) {
	url, keepsPath := strings.CutSuffix(url, "$request_uri")
	parts := regexp.MustCompile(`^(?s)(?:(\$scheme|\w+)://(` + hostVariable + `|[^/?#$]*))?(.*)`).FindStringSubmatch(url)
	scheme, host, rest := parts[1], parts[2], parts[3]
	if keepsPath && (rest != "" || host == "") {
		return nil, errors.New("only a scheme and a host before $request_uri")
	}
	if !keepsPath && (rest == "" || rest[0] == '?' || rest[0] == '#') {
		rest = "/" + rest
	}
	to := &filter.Redirect{Status: status}
	switch ownScheme, ownHost := scheme == "$scheme", strings.HasPrefix(host, "$"); {
	case ownScheme == ownHost:
		if !ownHost && scheme != "" {
			to.URL = scheme + "://" + host
		}
		if to.URL += rest; !keepsPath && !keepsQuery && !strings.ContainsAny(rest, "?#") {
			to.URL += "?"
		}
	case ownHost:
		to.Scheme, to.Path.Full = scheme, rest
	case isPlain(host, ".-"):
		to.Hostname, to.Path.Full = host, rest
	}
	if url == "" || regexp.MustCompile(`\$($|[^1-9])`).MatchString(rest) || checkRule(filter.Rule{Match: filter.Match{Regex: strings.Repeat("()", 9)}, Filters: filter.Config{Redirect: to}}) != nil {
		return nil, errors.New("a URL whose only variables are $scheme, $host, and $request_uri at its end")
	}
	return to, nil
}
