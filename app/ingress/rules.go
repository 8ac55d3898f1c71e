package ingress

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
)

// parsedRule is what follows from a rule of a route alone.
type parsedRule struct {
	origin   string
	matches  []filter.Match
	filters  filter.Config
	timeouts balancer.Timeouts
	backends []parsedBackend
	invalid  *fault // its requests get 500
	ignored  *fault // it is served without this

	rules []*rule // see rulesFor
	split balancer.Split
	to    target
}

type parsedBackend struct {
	reference
	weight  int
	options *backendOptions // nil: none
}

func (b *parsedBackend) isOfFile() bool { return b.Group == fileGroup && b.Kind == "Service" }

func parseRoute(kind string, r *route) []parsedRule {
	list, isTooCostly := make([]parsedRule, len(r.Spec.Rules)), costOfRoute(r) > costMax
	guard := guardAt(kind, &r.header, "UnsupportedValue")
	for i := range list {
		p, rule := &list[i], &r.Spec.Rules[i]
		name := "rule " + cmp.Or(rule.Name, strconv.Itoa(i+1))
		p.origin = kind + " " + r.Key() + ", " + name
		if isTooCostly {
			p.invalid = tooCostly(kind, "its regular expressions")
			p.invalid.reason = "UnsupportedValue"
			continue
		}
		if err := cmp.Or(p.parseMatches(kind, rule.Matches), p.parseAction(rule)); err != nil {
			p.invalid = faultf("UnsupportedValue", "%s: %v", name, err)
		}
		p.invalid = cmp.Or(guard, p.invalid)
		var ignored []string
		if rule.Retry != nil {
			ignored = append(ignored, "retry is ignored; the settings of Jetway apply")
		}
		if hasMirror(rule.Filters) || slices.ContainsFunc(rule.BackendRefs, func(ref backendRef) bool { return hasMirror(ref.Filters) }) {
			ignored = append(ignored, "Jetway serves the requests, but does not mirror them")
		}
		if ignored != nil {
			p.ignored = faultf("Ignored", "%s: %s", name, strings.Join(ignored, "; "))
		}
	}
	return list
}

func hasMirror(list []routeFilter) bool {
	return slices.ContainsFunc(list, func(f routeFilter) bool { return f.Type == "RequestMirror" })
}

// parseMatches keeps those that are valid, and returns the error of another one.
func (p *parsedRule) parseMatches(kind string, list []routeMatch) (first error) {
	if len(list) == 0 {
		list = []routeMatch{{}}
	}
	for _, of := range list {
		var m filter.Match
		var err error
		if kind == "GRPCRoute" {
			err = setGRPCMethod(&m, of.Method)
		} else {
			err = setPathAndMethod(&m, &of)
		}
		m.Headers, m.HeaderRegexes = conditions(of.Headers, strings.ToLower)
		m.Query, m.QueryRegexes = conditions(of.QueryParams, strings.Clone)
		if err = cmp.Or(err, checkMatch(&m)); err == nil {
			p.matches = append(p.matches, m)
		}
		first = cmp.Or(first, err)
	}
	return first
}

// unseen returns why a match of the rule misses its requests; nil: none is known to.
func (p *parsedRule) unseen(trustsProxies bool) *fault {
	for i := range p.matches {
		m, hidden := &p.matches[i], ""
		for _, values := range [...]map[string]string{m.Headers, m.HeaderRegexes} {
			for name := range values {
				if http1.IsHiddenFromRules(name, trustsProxies) {
					hidden = max(hidden, name) // the same one each time
				}
			}
		}
		_, name, _ := strings.Cut(p.origin, ", ")
		if hidden != "" {
			return faultf("Ignored", "%s: a match never applies, because Jetway removes the header %s", name, hidden)
		} else if expr := strings.ReplaceAll(m.Regex, "%2F", ""); decoded(expr) != expr {
			return faultf("Ignored", "%s: the escapes in an expression do not match, because it sees the path decoded", name)
		}
	}
	return nil
}

// decoded returns a path as rules see it.
func decoded(path string) string {
	if plain, err := url.PathUnescape(path); err == nil {
		return plain
	}
	return path
}

func whole(pattern string) string { return "^(?:" + pattern + ")$" }

func setPathAndMethod(m *filter.Match, of *routeMatch) error {
	switch path := cmp.Or(of.Path.Value, "/"); of.Path.Type {
	case "Exact":
		m.Path = decoded(path)
	case "PathPrefix", "":
		m.Prefix = decoded(path)
	case "RegularExpression":
		m.Regex = whole(path)
	default:
		return fmt.Errorf("the type %s of a path is not supported", of.Path.Type)
	}
	if of.Method == nil {
		return nil
	}
	m.Methods = []string{""}
	return json.Unmarshal(of.Method, &m.Methods[0])
}

func parseGRPCMethod(text json.RawMessage) (of struct{ Type, Service, Method string }, err error) {
	err = json.Unmarshal(text, &of)
	return of, err
}

func setGRPCMethod(m *filter.Match, text json.RawMessage) error {
	if text == nil {
		return nil
	}
	switch of, err := parseGRPCMethod(text); {
	case err != nil:
		return err
	case of.Type == "RegularExpression":
		m.Regex = whole("/(?:" + withoutAnchors(cmp.Or(of.Service, "[^/]+")) + ")/(?:" + withoutAnchors(cmp.Or(of.Method, "[^/]+")) + ")")
	case of.Method == "":
		m.Prefix = "/" + of.Service
	case of.Service == "":
		m.Regex = whole("/[^/]+/" + regexp.QuoteMeta(of.Method))
	default:
		m.Path = "/" + of.Service + "/" + of.Method
	}
	return nil
}

// withoutAnchors returns an expression for a whole name as one for a part of a path, where ^ and $ would never match.
// It leaves an invalid one to checkMatch.
func withoutAnchors(expr string) string {
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return expr
	}
	for todo := []*syntax.Regexp{tree}; len(todo) > 0; {
		n := todo[0]
		switch todo = append(todo[1:], n.Sub...); n.Op {
		case syntax.OpBeginText, syntax.OpEndText, syntax.OpBeginLine, syntax.OpEndLine:
			n.Op, expr = syntax.OpEmptyMatch, ""
		}
	}
	if expr == "" {
		return tree.String()
	}
	return expr
}

// conditions returns those for headers or parameters. Of equal names, the first one counts.
func conditions(list []valueMatch, normal func(string) string) (exact, patterns map[string]string) {
	if len(list) == 0 {
		return nil, nil
	}
	exact, patterns = map[string]string{}, map[string]string{}
	for _, c := range slices.Backward(list) {
		name := normal(c.Name)
		delete(exact, name)
		if delete(patterns, name); c.Type == "RegularExpression" {
			patterns[name] = whole(c.Value)
		} else {
			exact[name] = c.Value
		}
	}
	return exact, patterns
}

// parseAction reads what happens to the requests of a rule.
func (p *parsedRule) parseAction(rule *routeRule) (err error) {
	if p.filters, err = parseFilters(rule.Filters); err != nil {
		return err
	}
	total, err1 := parseTimeout(rule.Timeouts.Request)
	attempt, err2 := parseTimeout(rule.Timeouts.BackendRequest)
	if p.timeouts.Total, p.timeouts.ResponseHeader = total, cmp.Or(attempt, total); err1 != nil || err2 != nil {
		return cmp.Or(err1, err2)
	}
	for _, ref := range rule.BackendRefs {
		b := parsedBackend{reference: ref.reference, weight: 1}
		if ref.Weight != nil {
			b.weight = *ref.Weight
		}
		own, err := parseFilters(ref.Filters)
		switch {
		case err != nil:
			return err
		case own.Redirect != nil || own.URLRewrite != nil || own.CORS != nil:
			return errors.New("the filters of a backend can only change headers")
		case b.isOfFile() && (len(rule.BackendRefs) > 1 || len(rule.Filters)+len(ref.Filters) > 0 || p.timeouts != balancer.Timeouts{} || b.weight == 0):
			return fmt.Errorf("the service %q of the configuration of Jetway has its own settings; expected no other backend, no filters and no timeouts", b.Name)
		}
		if hasFilters(&own) || rule.SessionPersistence != nil {
			b.options = &backendOptions{RequestHeaders: own.RequestHeaders, ResponseHeaders: own.ResponseHeaders, Sticky: rule.SessionPersistence != nil}
			b.options.seal()
		}
		p.backends = append(p.backends, b)
	}
	return nil
}

func parseTimeout(text string) (balancer.Timeout, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	return cmp.Or(balancer.Timeout(d), balancer.NoTimeout), err
}

func parseFilters(list []routeFilter) (c filter.Config, err error) {
	host := ""
	for i := range list {
		switch f := &list[i]; f.Type {
		case "RequestHeaderModifier":
			for _, h := range headerChanges(f.RequestHeaderModifier) {
				if strings.EqualFold(h.Name, "host") && !h.Add && isPlain(h.Value, ".-:") {
					host = h.Value
					continue
				}
				h.Value = literal(h.Value)
				c.RequestHeaders, err = append(c.RequestHeaders, h), cmp.Or(err, c.RequestHeaders.Check(h))
			}
		case "ResponseHeaderModifier":
			for _, h := range headerChanges(f.ResponseHeaderModifier) {
				if c.ResponseHeaders = append(c.ResponseHeaders, h); !h.Add || !strings.EqualFold(h.Name, "set-cookie") {
					err = cmp.Or(err, c.ResponseHeaders.Check(h))
				}
			}
		case "RequestRedirect":
			to := &f.RequestRedirect
			c.Redirect = &filter.Redirect{Scheme: to.Scheme, Hostname: to.Hostname, Port: uint16(to.Port), Path: to.Path.parse(), Status: strconv.Itoa(cmp.Or(to.StatusCode, 302)), Always: true}
		case "URLRewrite":
			if to := (filter.URLRewrite{Hostname: f.URLRewrite.Hostname, Path: f.URLRewrite.Path.parse()}); to != (filter.URLRewrite{}) {
				c.URLRewrite = &to
			}
		case "CORS":
			var wrong error
			c.CORS, wrong = parseCORS(f)
			err = cmp.Or(err, wrong)
		case "RequestMirror": // see parseRoute
		default:
			err = fmt.Errorf("the filter %s is not supported", f.Type)
		}
	}
	if host != "" {
		c.URLRewrite = cmp.Or(c.URLRewrite, new(filter.URLRewrite))
		c.URLRewrite.Hostname = cmp.Or(c.URLRewrite.Hostname, host)
	}
	if err == nil && len(list) > 0 {
		err = checkRule(filter.Rule{Filters: c})
	}
	return c, err
}

func headerChanges(m headerModifier) (list []filter.Header) {
	for _, name := range m.Remove {
		list = append(list, filter.Header{Name: name})
	}
	for i, h := range slices.Concat(m.Set, m.Add) {
		list = append(list, filter.Header{Name: h.Name, Value: h.Value, Add: i >= len(m.Set)})
	}
	return list
}

// parse returns the new path. A dollar sign stays text.
func (p pathModifier) parse() filter.NewPath {
	switch p.Type {
	case "ReplaceFullPath":
		return filter.NewPath{Full: strings.ReplaceAll(cmp.Or(p.ReplaceFullPath, "/"), "$", "%24")}
	case "ReplacePrefixMatch":
		return filter.NewPath{Prefix: strings.ReplaceAll(cmp.Or(p.ReplacePrefixMatch, "/"), "$", "%24")}
	}
	return filter.NewPath{}
}

func parseCORS(f *routeFilter) (*filter.CORS, error) {
	of := &f.CORS
	c := &filter.CORS{AllowMethods: of.AllowMethods, AllowHeaders: of.AllowHeaders, ExposeHeaders: of.ExposeHeaders, AllowCredentials: of.AllowCredentials,
		MaxAge: time.Duration(cmp.Or(of.MaxAge, 5)) * time.Second, OfGatewayAPI: true}
	for _, text := range of.AllowOrigins {
		origin, err := parseOrigin(text)
		if err != nil {
			return nil, fmt.Errorf("the origin %q is wrong; expected %w", text, err)
		}
		c.AllowOrigins = append(c.AllowOrigins, origin)
	}
	if c.AllowOrigins == nil { // then no other site is allowed, as without the filter
		return nil, nil
	}
	return withoutUselessStar(c), nil
}
