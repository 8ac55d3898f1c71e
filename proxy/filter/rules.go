package filter

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/pattern"
	"jetway/internal/problem"
	"jetway/internal/text"
)

// Rules give some requests of a host other settings. A request gets those of one rule, and the guards of all
// that match, see inherit.go.
type Rules []Rule

// Rule is the settings for the requests that meet all its conditions.
type Rule struct {
	Match   Match         `key:",inline"`
	Route   balancer.Rule `key:",inline"`
	Filters Config        `key:",inline"`
	// `jetway check --print` writes this for the [guards](routing.md#guards) of a rule
	// that stands this many lists higher up
	Inherited int `key:"inherited,optional" max:"3"`

	Restricted   bool   // not all clients may use its domain or sub-domain, or it has another login
	LeadsToGuard bool   // its domain or sub-domain keeps out clients that would get in without the rule
	Rank         int    // among regular expressions, the lowest comes first, whatever the other conditions are
	Order        string // among those of one Rank, the highest comes first
}

// Match is the conditions of a rule.
type Match struct {
	// the path is exactly this one. Guard a script with `path_prefix`, because PHP and CGI also run it for `/secret.php/x`. With `%2F` in its `;parameters`, it gets 400.
	// With or without rules, members get raw UTF-8 in a path or query escaped
	Path string `key:"path,optional" is:"rule path"`
	// the path is this one or below it: `/api` matches `/api/items`, but not `/apis`. Unicode is not normalised, and ſ, ẞ and the Kelvin sign
	// count as letters of their own
	Prefix string `key:"path_prefix,optional" is:"rule path"`
	// this regular expression (RE2) matches somewhere in the path, such as `\.php\b`; it sees no `;parameters`, so a group that ends before the path loses those of its last segment, even if the next group goes on there, and first segments that begin with `;`; a path gets 400 if reading
	// `%2F` as a slash changes the result. In a rule that keeps clients out, it has `(?i)`, also for classes; `(?-i)` ends that. Guard an ID with `[^/]+`, because Flask also reads digits of other scripts, which `\d` lacks; an empty ID, as in `/reports//export`, passes
	Regex string `key:"path_regex,optional" is:"regular expression"`
	// the tenant has one of these [plans](tenant-settings.md#rules-for-plans); empty: any, or none. It never matches with `identify: []`, and a request gets 400
	// if the rule ignores the only credential that names its tenant; `jetway check` warns of neither, nor of a login that only these plans have
	Plans []string `key:"plans,optional" is:"name"`
	// the method is one of these; empty: any. Guard POST too, because Rails and others run it as the method in a form's `_method`
	Methods []string `key:"methods,optional" is:"method"`
	// `NAME: value`; the request has all these headers, with exactly these values; `Host`, `Upgrade` and others that Jetway follows count in each spelling. An own host does not meet the `Host` of its target, so guard a tenant by `plans`.
	// `X-Tenant-Name` is what a trusted proxy has sent, also in a placeholder, and not the tenant that Jetway finds. `X-Real-IP` is missing beside `X-Forwarded-For`, so use `allow_from`
	Headers map[string]string `key:"headers,optional" is:"header conditions"`
	// `NAME: value`; the query has all these parameters, with exactly these values. If this decides about a guard, more than 1,000 parameters get 400 `bad_path`
	Query map[string]string `key:"query_params,optional" is:"query conditions"`
	// like `headers`, with a regular expression that matches somewhere in the value. `jetway check` tries a guard for `Host` only on samples, so it can miss that own hosts stay open
	HeaderRegexes map[string]string `key:"headers_regex,optional" is:"header patterns"`
	// like `query_params`, with a regular expression that matches somewhere in the decoded value
	QueryRegexes map[string]string `key:"query_params_regex,optional" is:"query patterns"`

	Also string // a second regular expression that the path must match, in its case; it has the groups then, and no say in the order
}

// String describes the conditions, without values that could be secret.
func (m *Match) String() string {
	var words []string
	for _, part := range [][2]string{{"path", m.Path}, {"path_prefix", m.Prefix}, {"path_regex", m.Regex}, {"plans", strings.Join(slices.Sorted(slices.Values(m.Plans)), " ")}, {"methods", strings.Join(m.Methods, " ")},
		{"headers", strings.Join(slices.Sorted(maps.Keys(m.Headers)), " ")}, {"query_params", strings.Join(slices.Sorted(maps.Keys(m.Query)), " ")},
		{"headers_regex", strings.Join(slices.Sorted(maps.Keys(m.HeaderRegexes)), " ")}, {"query_params_regex", strings.Join(slices.Sorted(maps.Keys(m.QueryRegexes)), " ")}} {
		if part[1] != "" {
			words = append(words, part[0]+" "+part[1])
		}
	}
	return cmp.Or(strings.Join(words, ", "), "all requests")
}

// Folder returns the prefix without a slash at its end.
func (m *Match) Folder() string { return strings.TrimSuffix(m.Prefix, "/") }

// Compare is negative if m is more specific than other. Then it wins if both match.
func (m *Match) Compare(other *Match) int {
	return cmp.Or(cmp.Compare(len(other.Path), len(m.Path)), cmp.Compare(len(other.Folder()), len(m.Folder())),
		cmp.Compare(min(len(other.Regex), 1), min(len(m.Regex), 1)), cmp.Compare(min(len(other.Plans), 1), min(len(m.Plans), 1)),
		cmp.Compare(min(len(other.Methods), 1), min(len(m.Methods), 1)),
		cmp.Compare(len(other.Headers)+len(other.HeaderRegexes), len(m.Headers)+len(m.HeaderRegexes)),
		cmp.Compare(len(other.Query)+len(other.QueryRegexes), len(m.Query)+len(m.QueryRegexes)))
}

// Splits returns the rules that have a domain or a split.
func (list Rules) Splits() (splits []balancer.SplitRule) {
	unsplit := ""
	for _, r := range list {
		if unsplit == "" && r.Inherited == 0 && r.Route.Portions() == nil && !r.responds() {
			unsplit = r.Match.String()
		}
	}
	for _, r := range list {
		if split := r.Route.Portions(); split != nil && r.routeCounts() {
			splits = append(splits, balancer.SplitRule{Conditions: r.Match.String(), MatchesAll: r.Match.Compare(&Match{}) == 0 && r.Match.Also == "", Split: split, ByRequest: r.Route.SplitByRequest, Unsplit: unsplit})
		}
	}
	return splits
}

// routeCounts reports whether requests can follow the domain or sub-domain of the rule.
func (r *Rule) routeCounts() bool { return r.Inherited == 0 || r.LeadsToGuard }

// SubDomainRules returns the rules that have a sub-domain, see balancer.Table.ClustersByRule.
func (c *Chain) SubDomainRules() (list []balancer.SubDomainRule) {
	for i := 0; c.rules != nil && i < len(c.rules.all); i++ {
		if r := c.rules.all[i]; r.Route.SubDomain != "" && r.routeCounts() {
			list = append(list, balancer.SubDomainRule{SubDomain: r.Route.SubDomain, Split: r.Route.Split, Plans: r.Match.Plans})
		}
	}
	return list
}

// SplitOf returns the split of the rule with an ID; nil: there is none.
func (c *Chain) SplitOf(ruleID string) balancer.Split {
	for i := 0; c.rules != nil && i < len(c.rules.all); i++ {
		if r := &c.rules.all[i].Route; r.ID == ruleID && r.Split != nil {
			return r.Split
		}
	}
	return nil
}

// keepsOut reports whether the rule keeps clients out. Some members ignore the case of letters, so such a rule does too.
// Most run the same code for GET and HEAD.
func (r *Rule) keepsOut() bool {
	return r.Restricted || r.Filters.Refuses() || r.Filters.Logins() != nil
}

// IgnoresCase reports whether the rule matches paths in any case of their letters.
func (r *Rule) IgnoresCase() bool { return r.keepsOut() }

// AllMethods returns the methods that the rule matches; nil: any.
func (r *Rule) AllMethods() []string {
	if slices.Contains(r.Match.Methods, "GET") && r.keepsOut() {
		return append(slices.Clone(r.Match.Methods), "HEAD")
	}
	return r.Match.Methods
}

// PathPattern returns the pattern for the paths that the rule matches, whichever key names them.
func (r *Rule) PathPattern() (*pattern.Pattern, error) {
	flags, m := "(?s)", &r.Match // a path can have %0A
	if r.keepsOut() {
		flags = "(?is)"
	}
	switch {
	case m.Regex != "":
		return pattern.Compile(flags + m.Regex)
	case m.Path != "":
		return pattern.Compile(flags + "^" + regexp.QuoteMeta(m.Path) + "$")
	}
	return pattern.Compile(flags + "^" + regexp.QuoteMeta(m.Folder()) + "(?:/|$)")
}

// rule is a Rule in use.
type rule struct {
	*Rule
	id             uint64 // tells it from the other rules of its host, for the cache
	number         int    // 0: it is an AddedRule
	protects       bool   // see Rule.keepsOut
	prefix         string // as in a URL
	methods        []string
	regex, also    *pattern.Pattern
	headers, query []condition
	chain          *Chain
	heritage
}

// New implements Settings.
func (list Rules) New(env *Env) (Filter, error) {
	all := make([]*rule, len(list))
	for i := range list {
		var err error
		if all[i], err = newRule(new(list[i]), i+1, env); err != nil {
			return Filter{}, problem.New(fmt.Sprintf("rule %d: %s", i+1, problem.Of(err).What), problem.Of(err).Want)
		}
	}
	f := chooseAmong(all)
	f.rules.prepareHeritage(env.chains.emptyChain())
	var sum balancer.ServiceFilters
	for _, r := range all {
		sum = join(sum, r.chain.ofService)
	}
	f.identity, f.caches, f.sharesPaths = sum.LoginHeaders, sum.Caches, sum.SharesPaths
	return f, nil
}

// newRule keeps the settings, and completes their Route the first time.
func newRule(settings *Rule, number int, env *Env) (r *rule, err error) {
	m := &settings.Match
	r = &rule{Rule: settings, number: number, id: uint64(number), protects: settings.keepsOut(), methods: settings.AllMethods(), prefix: (&url.URL{Path: m.Folder(), RawPath: text.EscapeURL(m.Folder(), "")}).EscapedPath()}
	if r.Route.ID == "" || number > 0 { // requests can be reading those of an AddedRule
		r.Route.ID = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, m.String(), m.Headers, m.Query, m.HeaderRegexes, m.QueryRegexes)))
		r.Route.Split = r.Route.Portions()
	}
	if r.headers, err = newConditions(m.Headers, m.HeaderRegexes, true); err != nil {
		return nil, err
	}
	if r.query, err = newConditions(m.Query, m.QueryRegexes, false); err != nil {
		return nil, err
	}
	for i := range r.query { // as the Gateway API recommends; a guard takes any value, and a service of the configuration can have one
		r.query[i].onlyFirst = !r.protects && r.Route.Added != nil && r.Route.Added.As == ""
	}
	groups := 0
	if m.Regex != "" {
		if r.regex, err = r.PathPattern(); err != nil {
			return nil, err
		}
		groups = r.regex.Groups()
	}
	if m.Also != "" {
		if r.also, err = pattern.Compile("(?s)" + m.Also); err != nil {
			return nil, err
		}
		groups = r.also.Groups()
	}
	if reflect.ValueOf(&r.Filters).Elem().IsZero() {
		r.chain = env.chains.emptyChain()
		return r, nil
	}
	entries := r.Filters.Entries()
	if err := checkGroups(entries, groups); err != nil {
		return nil, err
	}
	for i := range entries { // a rule that redirects or responds does neither as its service does
		e := &entries[i]
		e.Off = e.Off || e.Settings == nil && (e.Key == "respond" && r.Filters.Redirect != nil || e.Key == "redirect_to" && r.Filters.Respond != nil)
	}
	r.chain, err = env.Chain(entries)
	return r, err
}

// hasPath reports whether a normalised path meets path or path_prefix, if the rule has one.
func (r *rule) hasPath(path []byte) bool {
	want := cmp.Or(r.Match.Path, r.Match.Folder())
	if r.Match.Path == "" && len(path) > len(want) && (want == "" || path[len(want)] == '/') {
		path = path[:len(want)]
	}
	return string(path) == want || r.protects && bytes.EqualFold(path, []byte(want))
}

// matches is meets for the running search.
// Of a rule that has inherited guards, it asks the rules that have these guards.
func (r *rule) matches(x *Exchange, path []byte) bool {
	if r.winner == nil {
		return r.meets(x, path) && !(x.asMember && r.onlyResponds()) &&
			!(x.looksBelow && x.passesOver(r)) && !(x.doubted != nil && x.looksFurther(r))
	}
	if !r.protects {
		return r.winner.matches(x, path)
	}
	return !r.anyPart(func(part *rule) bool { return part.protects && !part.matches(x, path) })
}

// meets reports whether a request with this normalised path meets all conditions.
func (r *rule) meets(x *Exchange, path []byte) bool {
	m, method := &r.Match, x.Request.Method
	if x.announced != nil {
		method = x.announced
	}
	return r.hasPath(path) &&
		(r.methods == nil || slices.ContainsFunc(r.methods, func(one string) bool { return bytes.EqualFold(method, []byte(one)) })) &&
		(m.Plans == nil || slices.Contains(m.Plans, x.Plan)) && x.hasHeadersOf(r) &&
		!slices.ContainsFunc(r.query, func(c condition) bool { return !x.hasParameter(c, r.protects) }) && (r.regex == nil || r.regex.Match(path)) &&
		(r.also == nil || r.also.Match(path))
}

// HasRules reports whether the chain has rules.
func (c *Chain) HasRules() bool { return c.rules != nil }

// Rule returns what the rule of the request changes in routing; nil: it has none. ok is false if members could take
// its path for one of another rule.
func (r *Runner) Rule() (_ *balancer.Rule, ok bool) {
	if r.rule == nil {
		return nil, !r.ambiguous
	}
	return &r.rule.Route, !r.ambiguous
}

// RulePath returns the path or prefix of the request's rule; empty: there is none.
func (r *Runner) RulePath() string {
	if r.rule == nil {
		return ""
	}
	return cmp.Or(r.rule.Match.Path, r.rule.Match.Folder())
}

// LeadsElsewhere reports whether another rule gives a path with its query its own members or its own rewrite, by a longer
// prefix than own. Method and headers are those of this request. A header can have thousands of URLs, so the cost of a call must not
// grow with the request.
func (r *Runner) LeadsElsewhere(target []byte, own string) bool {
	return r.LeadsElsewhereIn(r.ofHost, target, own)
}

// LeadsElsewhereIn is LeadsElsewhere for the rules among the filters of any host pattern.
func (r *Runner) LeadsElsewhereIn(filters balancer.Filters, target []byte, own string) bool {
	c, _ := filters.(*Chain)
	if c == nil || c.rules == nil {
		return false
	}
	path, query, _ := bytes.Cut(target, []byte("?"))
	sent := r.Request.Query
	r.Request.Query, r.looksAround = query, true
	path = r.normalize(path)
	other := c.rules.findByPath(&r.Exchange, path)
	if other != nil {
		other = c.rules.inherit(&r.Exchange, other, path)
	}
	r.Request.Query, r.looksAround = sent, false
	if other == nil || other == r.rule || len(text.EscapeURL(strings.TrimSuffix(other.Match.Path+other.Match.Prefix, "/"), "")) <= len(own) || !other.hasOwnWay() {
		return false
	}
	_, repeats := r.repeatedPrefix(other)
	old, _, _ := r.Prefixes()
	return !repeats || c != r.ofHost || old != r.Route.Host.EscapedFolder
}

// hasOwnWay reports whether the rule chooses the members of its requests, or the path that they get.
func (r *rule) hasOwnWay() bool {
	return r.Route.Split != nil || r.Route.SubDomain != "" || r.Filters.URLRewrite != nil
}

// Guard implements balancer.Guards. A rule does not count if it also matches the original request, because then a more specific
// one has overruled it. An expression can match unrelated paths, so that rule must then name all by which it keeps clients out.
func (r *Runner) Guard(filters balancer.Filters, path []byte) (*balancer.Rule, balancer.RouteResult) {
	c, _ := filters.(*Chain)
	if r.liftsRefusal = false; c == nil || c.rules == nil {
		return nil, balancer.OK
	}
	found, ambiguous := r.findRewritten(c.rules, path)
	r.liftsRefusal = found != nil && !ambiguous && found.names("respond")
	switch {
	case !c.rules.protects:
		return nil, balancer.OK
	case ambiguous:
		return nil, balancer.BadPath
	case found == nil, !found.protects:
		return nil, balancer.OK
	case r.rule != nil && filters == r.Route.Host.Filters && found.matches(&r.Exchange, r.normalize(r.Path)):
		byRegex := found.anyPart(func(part *rule) bool { return part.protects && part.regex != nil })
		if byRegex && r.misses(found.chain, false, nil) {
			return nil, balancer.UnknownHost
		} else if !byRegex || r.rule.choosesCluster() {
			return nil, balancer.OK
		}
	case found.Filters.Refuses(), !r.HasLoginsOf(found.chain):
		return nil, balancer.UnknownHost
	}
	return &found.Route, balancer.OK
}

// GuardOwn implements balancer.Guards. The rule of the request can name the key of a guard to which its own url_rewrite leads.
func (r *Runner) GuardOwn(path []byte) (*balancer.Rule, balancer.RouteResult) {
	c, _ := r.Route.Host.Filters.(*Chain)
	if c == nil || c.rules == nil || !c.rules.protects {
		return nil, balancer.OK
	}
	if found, ambiguous := r.findRewritten(c.rules, path); found != nil && found.protects && !ambiguous && r.rule != nil {
		forOtherMembers := r.leavesUsualDomain() && !found.choosesCluster()
		isMeant := r.rule.Filters.URLRewrite != nil && r.aimsAt(found) || r.rule.Match.Path != ""
		if forOtherMembers || !found.Restricted && (isMeant && !r.misses(found.chain, false, nil) || r.hasLoginsLike(found)) {
			return nil, balancer.OK
		}
	}
	return r.Guard(c, path)
}

// hasLoginsLike reports whether the rule of the request has all guards of another one, apart from settings such as the realm.
func (r *Runner) hasLoginsLike(other *rule) bool {
	return balancer.LostGuards(other.chain.Guards(), r.rule.chain.Guards()) == nil
}

// findRewritten returns the rule of a new path, with the query that the member gets. A rule that would respond itself
// does not do so now, so a guard below it counts instead.
func (r *Runner) findRewritten(rules *ruleIndex, path []byte) (found *rule, ambiguous bool) {
	if sent := r.Request.Query; r.path.isSet && r.path.query != "" {
		defer func() { r.Request.Query = sent }()
		r.Request.Query = slices.Concat([]byte(r.path.query), []byte("&"), sent)
	}
	found, ambiguous = rules.findInAllReadings(&r.Exchange, path)
	if found != nil && !ambiguous && r.isHomeOfScript(found, path) {
		found = rules.find(&r.Exchange, r.normalize(path))
	}
	if found != nil && !ambiguous && found.onlyResponds() {
		for _, hidden := range r.hiddenRules(rules, path) {
			if hidden.Filters.Refuses() && r.aimsAt(found) && r.aimsAt(hidden) {
				continue // both are there to keep clients from asking for the target of the rewrite themselves
			} else if r.misses(hidden.chain, false, found) {
				return hidden, false
			} else if hidden.Restricted && !found.choosesCluster() {
				found = hidden
			}
		}
	}
	return found, ambiguous
}

// aimsAt reports whether a rule matches the new path as the configuration has it, without the parts that the client chooses.
func (r *Runner) aimsAt(other *rule) bool {
	written := cmp.Or(r.path.written, r.path.new)
	return written != "" && other.matches(&r.Exchange, r.normalize([]byte(written)))
}
