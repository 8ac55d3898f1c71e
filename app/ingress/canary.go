package ingress

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
)

// canaryRules says which requests a canary takes from the Ingress with the same host and path.
type canaryRules struct {
	name                           string // of its Ingress
	header, value, pattern, cookie string
	weight, total                  int
	price                          int64 // of its conditions
}

// canary is a path of an Ingress with canaryRules.
type canary struct {
	ingress *ingress
	path    *parsedPath
}

// whyNotFor returns why a canary cannot share the requests of an Ingress; nil: it can. It has the settings of that
// Ingress, so it must not want others for access.
func (c canary) whyNotFor(main *ingress) *fault {
	own := &c.ingress.Metadata
	if main == nil || main.Metadata.Namespace != own.Namespace {
		return faultf("Refused", "the canary gets no requests: no other Ingress of its namespace has the path %s of %s", c.path.path, c.path.host)
	}
	if costOfCanary(c.ingress.parsed(), main.parsed()) > costMax {
		return tooCostly("canary", "its conditions, which each path and each rewrite has again")
	}
	for _, name := range slices.Sorted(maps.Keys(own.Annotations)) {
		isIgnored := c.ingress.parsed().dialect != nil && !strings.HasPrefix(name, nginxPrefix)
		if !isIgnored && restrictsAccess(name, own.Annotations[name]) && own.Annotations[name] != main.Metadata.Annotations[name] {
			return faultf("Refused", "the canary gets no requests: its annotation %s differs from that of Ingress %s", name, main.Key())
		}
	}
	return nil
}

// checkCanary reports why an Ingress that is a canary gets no requests.
func (all *ingresses) checkCanary(in *ingress) {
	if c := in.parsed().canary; c != nil && c.header != "" && http1.IsHiddenFromRules(c.header, all.base.TrustsProxies) {
		all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "the annotation %scanary-by-header is ignored: Jetway removes the header %s", nginxPrefix, c.header).harmless())
	}
	for i, p := 0, in.parsed(); p.canary != nil && i < len(p.paths); i++ {
		c := canary{in, &p.paths[i]}
		if c.path.backend != nil {
			all.report("Ingress", &in.Metadata, c.whyNotFor(cmp.Or(all.owners[c.path.place], new(parsedPath)).of))
		}
	}
}

// findCanary notes the canary of a path, if it has one with pods. Those that end count only if there are no others.
func (all *ingresses) findCanary(s *pathState, in *ingress, path *parsedPath, options backendOptions) {
	if len(all.canaries) == 0 {
		return
	}
	list := slices.DeleteFunc(slices.Clone(all.canaries[path.place]), func(c canary) bool { return c.whyNotFor(in) != nil })
	if len(list) == 0 || s.to.domain == "" {
		return
	}
	c := list[0]
	for _, later := range list[1:] {
		if later.ingress != c.ingress {
			all.report("Ingress", &later.ingress.Metadata, faultf("PathConflict", "the older canary %s has the path %s of %s", c.ingress.Key(), path.path, path.host))
		}
	}
	b, f := all.backendOfPath(c.ingress, c.path, options)
	main := all.backends[s.to.domain]
	if all.report("Ingress", &c.ingress.Metadata, f); f == nil && b.hasPods && (!b.allPodsEnd || main == nil || main.allPodsEnd) {
		s.canary, s.canaryDomain = c.ingress.parsed().canary, b.domain
	}
}

// rulesFor returns the rules that take the place of r: those by header, by cookie, and last by weight. by can be nil.
func (by *canaryRules) rulesFor(r filter.Rule, domain string) (rules []filter.Rule) {
	if by == nil || len(r.Route.Split) == 0 { // a rule that responds itself has no pods
		return []filter.Rule{r}
	}
	r.Route.Added.Origin += ", with the canary " + by.name
	main, other := r.Route.Split, balancer.Split{{Domain: domain, Weight: 1}}
	add := func(header, pattern string, to balancer.Split) {
		one := r
		one.Match.HeaderRegexes, one.Route.Split = map[string]string{strings.ToLower(header): pattern}, to
		rules = append(rules, one)
	}
	switch {
	case by.header == "":
	case by.value != "":
		add(by.header, "^"+regexp.QuoteMeta(by.value)+"$", other)
	case by.pattern != "":
		add(by.header, by.pattern, other)
	default:
		add(by.header, "^always$", other)
		add(by.header, "^never$", main)
	}
	if name := `(^|;)\s*` + regexp.QuoteMeta(by.cookie); by.cookie != "" {
		add("cookie", name+`=always\s*(;|$)`, other)
		add("cookie", name+`=never\s*(;|$)`, main)
	}
	if weight := min(by.weight, by.total); weight > 0 {
		r.Route.Split, r.Route.SplitByRequest = balancer.Split{{Domain: main[0].Domain, Weight: by.total - weight}, {Domain: domain, Weight: weight}}, true
	}
	return append(rules, r)
}
