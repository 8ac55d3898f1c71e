package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"jetway/balancer"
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
	folders    []parsedPath // see addFolders
	pathFaults []*fault

	guardedAtAliases map[string][]string // with which it was made, see aliasGuards

	lastServer  [2]*snippet // the last argument and result of serverOf
	prices      prices
	isTooCostly bool // all paths are refused, and have no filters
}

// parsedPath is a path of an Ingress, or its default backend.
type parsedPath struct {
	place                       // without a path: the default backend
	backend     *ingressBackend // nil: an annotation has made the path
	service     string          // its key
	match       filter.Match
	filters     filter.Config
	origin      string
	written     string // the path, as the Ingress spells it
	rank        int    // see filter.Rule
	order       string
	access      []balancer.Access
	rewritten   []parsedPath // for the requests that a rewrite of a snippet matches
	refused     bool
	isOpen      bool // the source ranges, logins and limits of its Ingress do not count
	isChallenge bool

	of    *ingress // in the last translation in which it had its place
	rules []*rule  // the last ones
	state pathState
}

// parsePaths reads the hosts and paths of an Ingress, after its annotations.
func (p *parsedIngress) parsePaths(in *ingress, all []traits, guardedAtAliases map[string][]string) {
	p.layout = &layout{traits: all, guardedAtAliases: guardedAtAliases, tlsOf: map[string]int{}}
	for i, entry := range slices.Backward(in.Spec.TLS) {
		for _, host := range entry.Hosts {
			p.tlsOf[host] = i
		}
	}
	if p.prices = p.pricesOf(in, all); p.prices.total > costMax {
		p.isTooCostly, p.pathFaults = true, []*fault{tooCostly("Ingress", p.prices.why)}
	}
	if p.isTooCostly && p.canary != nil { // it has no requests of its own
		return
	}
	var closed closing
	seen := map[string]bool{}
	for i := range in.Spec.Rules {
		rule, t, price := &in.Spec.Rules[i], all[i], &p.prices.rules[i]
		if t.closedBy != "" && t.closedBy != in.Key() && !p.refused && !seen[rule.Host] {
			p.pathFaults = append(p.pathFaults, faultf("Refused", "the host %s is not served: the Ingress %s restricts all its paths in a way that Jetway cannot", rule.Host, t.closedBy).
				remedy("see what is wrong with that Ingress"))
		}
		start := sync.OnceValue(func() string { return startOfPaths(rule.HTTP.Paths) })
		for k, host := range append([]string{cmp.Or(rule.Host, "*")}, t.aliases...) {
			if !seen[host] {
				seen[host] = true
				locations := p.locationsOn(t)
				if p.isTooCostly && !closed.affords(price.locations, k > 0) {
					closed.include(host, price.start)
					locations = nil
				}
				p.addHost(in, host, locations, t)
			}
			if p.isTooCostly && !closed.affords(price.paths, k > 0) {
				closed.include(host, start())
				continue
			}
			for j := range rule.HTTP.Paths {
				if path := &rule.HTTP.Paths[j]; host == rule.Host || !p.yieldsAtAlias(host, path) {
					p.addPath(in, host, path, t)
				}
			}
		}
		p.guardForeignAliases(in, i, t, &closed)
		if p.fromWWW && p.canary == nil && !p.isTooCostly && isPlain(rule.Host, ".-") {
			twin, had := strings.CutPrefix(rule.Host, "www.")
			if !had {
				twin = "www." + twin
			}
			p.twins = append(p.twins, parsedPath{place: place{host: twin}, origin: "Ingress " + in.Key() + ", from-to-www-redirect",
				filters: filter.Config{Redirect: &filter.Redirect{Hostname: rule.Host, Status: "308"}}})
		}
	}
	p.closeStarts(in, closed.starts)
	if t := (traits{guards: guards{server: p.server}}); p.hosts == nil && in.Spec.DefaultBackend != nil {
		p.addHost(in, "*", p.locationsOn(t), t)
		p.addRoot(in, fallbackPattern, t)
	}
}

// yieldsAtAlias reports whether a path without a guard lies within a guarded one of an Ingress that names the alias as its host.
func (p *parsedIngress) yieldsAtAlias(alias string, path *ingressPath) bool {
	own := asFolder(strings.ToLower(path.Path))
	if p.guardsPaths() || !slices.ContainsFunc(p.guardedAtAliases[alias], func(start string) bool { return strings.HasPrefix(own, start) }) {
		return false
	}
	p.pathFaults = append(p.pathFaults, faultf("AnnotationIgnored", "the alias %s is ignored for the path %s: an Ingress with this host guards it", alias, cmp.Or(path.Path, "/")))
	return true
}

// guardForeignAliases keeps the requests for guarded paths of a rule from the wider paths of the namespace that has named an alias.
// It does not serve them there, because that namespace would choose the host of their auth-url.
func (p *parsedIngress) guardForeignAliases(in *ingress, rule int, t traits, c *closing) {
	if t.foreignAliases == nil || p.canary != nil {
		return
	}
	r, reason, closed := &in.Spec.Rules[rule], "AnnotationIgnored", t
	closed.closedBy = in.Key()
	own := &p.prices.rules[rule]
	var locations []location
	var paths []ingressPath
	var price int64
	var starts []string
	if p.server != nil && t.server == p.server && p.server.locations != nil {
		locations, starts = p.server.locations, append(starts, own.start)
		price += own.locations + own.theirFilters
	}
	if p.guardsPaths() && len(r.HTTP.Paths) > 0 {
		paths, starts, reason = r.HTTP.Paths, append(starts, startOfPaths(r.HTTP.Paths)), "Refused"
		price += (own.paths + int64(len(paths))*p.prices.perPath) * p.prices.variants
	}
	for _, alias := range t.foreignAliases {
		if !c.affords(price, true) { // the aliases of others must not make it too costly
			c.include(alias, commonStart(starts[0], starts[len(starts)-1]))
			continue
		}
		p.addLocations(in, alias, locations, t)
		for j := range paths {
			p.addPath(in, alias, &paths[j], closed)
		}
	}
	p.pathFaults = append(p.pathFaults, faultf(reason, "its paths are not served at %.200s: only another namespace has this server-alias for %s", strings.Join(t.foreignAliases, ", "), r.Host).
		remedy("add the same server-alias to this Ingress"))
}

// Ranks that come after those of all paths.
const (
	rankYields = 1
	rankRoot   = 2
)

// addHost adds a host with what it has beside the paths of its rules.
func (p *parsedIngress) addHost(in *ingress, host string, locations []location, t traits) {
	p.hosts = append(p.hosts, host)
	if p.dialect == nil || host != "*" || len(in.Spec.Rules) == 0 {
		p.addRoot(in, host, t)
	}
	if p.canary != nil {
		return
	}
	if p.appRoot != nil && !p.refused && !p.isTooCostly && t.closedBy == "" {
		one := parsedPath{place: place{host, "/", true}, origin: "Ingress " + in.Key() + ", app-root", match: filter.Match{Path: "/"}, filters: filter.Config{Redirect: p.appRoot}}
		if p.dialect != nil {
			one.path, one.rank, one.isOpen = "app-root", rankFirst, true
		}
		p.paths = append(p.paths, one)
	}
	p.addLocations(in, host, locations, t)
	if p.server != nil && t.server != nil && t.server != p.server && t.closedBy == "" {
		p.pathFaults = append(p.pathFaults, faultf("AnnotationIgnored", "the annotation %sserver-snippet is ignored: an older Ingress has one for %s", nginxPrefix, host).harmless())
	}
}

// locationsOn returns those that it adds to a host.
func (p *parsedIngress) locationsOn(t traits) []location {
	switch {
	case p.server != nil && t.server == p.server:
		return p.serverOf(t).locations
	case p.dialect != nil:
		return p.dialect.server.locations
	}
	return nil
}

// respondsAtRoot reports whether its redirect or return is also for the requests that no path has, as in ingress-nginx.
func (p *parsedIngress) respondsAtRoot() bool {
	return p.dialect != nil && (p.redirectURL != "" || strings.Contains(p.rewrite, "://") || p.location != nil && p.location.status != 0)
}

// addRoot adds the rule for the requests that no path has: to the default backend, or in ingress-nginx also a redirect.
func (p *parsedIngress) addRoot(in *ingress, host string, t traits) {
	one := parsedPath{place: place{host: host}, backend: in.Spec.DefaultBackend, rank: rankRoot}
	if one.backend == nil && (p.canary != nil || !(p.respondsAtRoot() || p.serverOf(t).status != 0)) {
		if p.canary != nil || !p.rewritesAtRoot() {
			return
		}
		one.path = onlyRewrites
	}
	if one.origin = "Ingress " + in.Key() + ", all other paths"; one.backend != nil {
		one.origin, one.service = "Ingress "+in.Key()+", default backend", in.Metadata.Namespace+"/"+one.backend.Service.Name
	}
	if p.dialect != nil && len(in.Spec.Rules) > 0 {
		p.finishPath(in, one, "/", t)
	} else {
		p.finishPath(in, one, "", t)
	}
}

func (p *parsedIngress) addPath(in *ingress, host string, of *ingressPath, t traits) {
	path, kind := cmp.Or(of.Path, "/"), of.PathType
	one := parsedPath{place: place{host, path, kind == "Exact"}, backend: &of.Backend, service: in.Metadata.Namespace + "/" + of.Backend.Service.Name,
		origin: "Ingress " + in.Key() + ", path " + path, written: path}
	special, amongPatterns := strings.ContainsAny(path, regexSigns), t.regex || p.regex && p.dialect == nil
	if special && !amongPatterns && p.canary == nil && (p.dialect != nil || strings.ContainsAny(strings.TrimSuffix(path, "/*"), regexSigns) || one.exact) {
		p.pathFaults = append(p.pathFaults, faultf("LiteralPath", "the path %s is taken as plain text; for a regular expression, set the annotation %suse-regex", path, nginxPrefix).harmless())
	}
	if p.dialect != nil {
		p.addNginxPath(in, one, t)
		return
	}
	switch {
	case special && amongPatterns, p.regex && kind != "Exact" && kind != "Prefix" && path != "/":
		one.match.Regex = "(?i)^(?:" + path + ")"
	case kind == "Exact":
		one.match.Path = decoded(path)
	case kind == "Prefix", path == "/", strings.HasSuffix(path, "/*"):
		one.path = cmp.Or(strings.TrimRight(strings.TrimSuffix(path, "/*"), "/"), "/")
		one.match.Prefix = decoded(one.path)
	default: // /app also matches /application
		one.match.Regex = "^" + quotePath(decoded(path))
	}
	if amongPatterns && one.match.Regex == "" && path != "/" && p.canary == nil && p.restricts() { // it guards all that it would in ingress-nginx
		wide := one
		wide.place, wide.match = place{host: host, path: path + ".*"}, filter.Match{Regex: "(?i)^" + quotePath(decoded(path))}
		wide.rank, wide.order = -len(path), path
		defer p.finishPath(in, wide, path, t)
	}
	if one.match.Regex != "" {
		one.rank, one.order = -len(path), path
	}
	p.finishPath(in, one, path, t)
}

// finishPath adds a path with its filters, or as one that is refused. written is the text of its match.
func (p *parsedIngress) finishPath(in *ingress, one parsedPath, written string, t traits) {
	err, isPattern := checkMatch(&one.match), strings.HasPrefix(one.match.Regex, "(?i)")
	if err == nil && isPattern && p.guardsPaths() {
		one.match.Regex = withEndOfPCRE(one.match.Regex)
		err = checkMatch(&one.match)
	}
	if err != nil {
		if !isPattern {
			written, one.rank = decoded(written), -len(written)
		}
		// It must keep its requests from a wider path only if that could let in more clients.
		one.match = filter.Match{Regex: "(?i)^" + regexp.QuoteMeta(certainStart(written))}
		if certainStart(written) == "/" && !p.guardsPaths() {
			one.rank = rankYields
		}
	} else if !p.isTooCostly {
		if err = p.addFilters(in, &one, written, t); err == nil {
			err = one.check()
		}
	}
	if one.refused, one.isOpen = err != nil || t.closedBy != "" || p.isTooCostly, p.isTooCostly; err != nil {
		p.pathFaults = append(p.pathFaults, faultf("Refused", "the path %.200s is not served: %v", cmp.Or(one.written, "/"), err))
	}
	if one.backend != nil || one.refused || one.responds() || one.rewritten != nil {
		p.paths = append(p.paths, one)
	}
}

// check is checkRule for a path. clientCertOf has checked the authorities, which can be large.
func (path *parsedPath) check() error {
	r := filter.Rule{Match: path.match, Filters: path.filters}
	r.Filters.ClientCert = nil
	return checkRule(r)
}

// responds reports whether the path needs no backend.
func (path *parsedPath) responds() bool {
	return path.filters.Redirect != nil || path.filters.Respond != nil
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
	return cmp.Or(strings.ToValidUTF8(pattern[:min(end, literalSizeMax)], ""), "/")
}

// quotePath returns a regular expression for a decoded path. A byte that is not UTF-8 becomes U+FFFD, which matches any such byte.
func quotePath(path string) string { return regexp.QuoteMeta(string([]rune(path))) }

// withEndOfPCRE lets $ also match before a last line break, as it does in nginx.
func withEndOfPCRE(expr string) string {
	if !strings.Contains(expr, "$") {
		return expr
	}
	return regexp.MustCompile(`(?s)\\Q.*?(\\E|$)|\\.|\[\^?\]?(\[:\^?\w+:\]|\\.|[^\]])*\]|\$`).ReplaceAllStringFunc(expr, func(part string) string {
		if part == "$" {
			return `(?:\n?$)`
		}
		return part
	})
}

func groupsOf(m filter.Match) int {
	if !strings.Contains(m.Regex, "(") {
		return 0
	}
	return regexp.MustCompile(m.Regex).NumSubexp() // checkMatch has compiled it
}

// withGroups removes the groups that a path lacks, because they are empty in nginx.
func withGroups(text string, groups int) string {
	if !strings.Contains(text, "$") {
		return text
	}
	return cmp.Or(regexp.MustCompile(`\$[1-9]|\$\{[1-9]\}`).ReplaceAllStringFunc(text, func(group string) string {
		if n := strings.Trim(group, "${}"); int(n[0]-'0') <= groups {
			return "$" + n
		}
		return ""
	}), "/")
}

// variablesOf returns those of a path.
func variablesOf(in *ingress, path *parsedPath) variables {
	v := variables{namespace: in.Metadata.Namespace, ingress: in.Metadata.Name}
	if b := path.backend; b != nil {
		v.service, v.port = b.Service.Name, cmp.Or(b.Service.Port.Name, strconv.Itoa(b.Service.Port.Number))
	}
	return v
}

// addFilters gives a path its filters and its access.
func (p *parsedIngress) addFilters(in *ingress, path *parsedPath, written string, t traits) (err error) {
	f, v, groups, own := &path.filters, variablesOf(in, path), groupsOf(path.match), p.location
	*f = p.filters
	if p.dialect != nil {
		own = own.and(p.dialect.location)
	}
	own = own.and(nil).within(p.serverOf(t), p.allow != nil || p.deny != nil)
	f.ClientCert, path.access = t.clientCert, own.access
	if err = p.checkInput(own); err != nil {
		return err
	}
	if p.redirectURL != "" && (written != "" || p.dialect == nil) {
		f.Redirect, err = parseRedirect(withGroups(v.replaceIn(p.redirectURL), groups), p.redirectStatus, false)
	}
	if err = cmp.Or(err, own.addFilters(f, v, groups)); err != nil {
		return err
	}
	target, host := withGroups(v.replaceIn(p.rewrite), groups), v.replaceIn(cmp.Or(p.memberHost, own.host))
	if err = p.addRewritten(in, path, own, host); err != nil {
		return err
	}
	if p.rewrite == written || written == "" {
		target = ""
	}
	switch {
	case path.responds():
		return nil
	case strings.HasPrefix(target, "http://") || strings.HasPrefix(target, "https://") || strings.HasPrefix(target, "$scheme://"):
		if f.Redirect, err = parseRedirect(target, "302", true); err != nil {
			return fmt.Errorf("rewrite-target is wrong; expected %w", err)
		}
		return nil
	case hasVariable(target):
		return errors.New("rewrite-target has a variable other than $1 to $9")
	case target != "" || host != "":
		f.URLRewrite = &filter.URLRewrite{Path: filter.NewPath{Full: strings.TrimSuffix(target, "?")}, Hostname: host}
	}
	return p.addForwardAuth(f, in, path.host, v, own.input)
}

// hasVariable reports whether a text has one that is no group.
func hasVariable(text string) bool {
	return strings.Contains(text, "$") && regexp.MustCompile(`\$($|[^1-9])`).MatchString(text)
}
