package filter

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/tenant"
)

// Rules give some requests of a host other settings. At most one rule applies to a request.
type Rules []Rule

// Rule is the settings for the requests that meet all its conditions.
type Rule struct {
	Match   Match         `key:",inline"`
	Route   balancer.Rule `key:",inline"`
	Filters Config        `key:",inline"`

	Restricted bool // not all clients may use its domain or sub-domain, or it has another login
	Rank       int  // among regular expressions, the lowest comes first, whatever the other conditions are
}

// Match is the conditions of a rule.
type Match struct {
	// the path is exactly this one
	Path string `key:"path,optional" is:"rule path"`
	// the path is this one or below it: `/api` matches `/api/items`, but not `/apis`
	Prefix string `key:"path_prefix,optional" is:"rule path"`
	// this regular expression (RE2) matches somewhere in the path, such as `\.php$`
	Regex string `key:"path_regex,optional" is:"regular expression"`
	// the method is one of these; empty: any
	Methods []string `key:"methods,optional" is:"method"`
	// `NAME: value`; the request has all these headers, with exactly these values
	Headers map[string]string `key:"headers,optional" is:"header conditions"`
	// `NAME: value`; the query has all these parameters, with exactly these values
	Query map[string]string `key:"query_params,optional" is:"query conditions"`
	// like `headers`, with a regular expression that matches somewhere in the value
	HeaderRegexes map[string]string `key:"headers_regex,optional" is:"header patterns"`
	// like `query_params`, with a regular expression that matches somewhere in the decoded value
	QueryRegexes map[string]string `key:"query_params_regex,optional" is:"query patterns"`
}

// String describes the conditions, without values that could be secret.
func (m *Match) String() string {
	var words []string
	for _, part := range [][2]string{{"path", m.Path}, {"path_prefix", m.Prefix}, {"path_regex", m.Regex}, {"methods", strings.Join(m.Methods, " ")},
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
		cmp.Compare(min(len(other.Regex), 1), min(len(m.Regex), 1)), cmp.Compare(min(len(other.Methods), 1), min(len(m.Methods), 1)),
		cmp.Compare(len(other.Headers)+len(other.HeaderRegexes), len(m.Headers)+len(m.HeaderRegexes)),
		cmp.Compare(len(other.Query)+len(other.QueryRegexes), len(m.Query)+len(m.QueryRegexes)))
}

// Splits returns the rules that have a domain or a split.
func (list Rules) Splits() (splits []balancer.SplitRule) {
	for _, r := range list {
		if split := r.Route.Portions(); split != nil {
			splits = append(splits, balancer.SplitRule{Conditions: r.Match.String(), MatchesAll: r.Match.Compare(&Match{}) == 0, Split: split, ByRequest: r.Route.SplitByRequest})
		}
	}
	return splits
}

// keepsOut reports whether the rule keeps clients out. Some members ignore the case of letters, so such a rule does too.
// Most run the same code for GET and HEAD.
func (r *Rule) keepsOut() bool {
	return r.Restricted || r.refuses() || Logins(r.Filters.Entries()) != nil
}

func (r *Rule) refuses() bool { return r.Filters.Respond != nil && r.Filters.Respond.Status >= 400 }

// rule is a Rule in use.
type rule struct {
	Rule
	id             uint64 // tells it from the other rules of its host, for the cache
	number         int    // 0: it is an AddedRule
	protects       bool   // see Rule.keepsOut
	prefix         string // as in a URL
	methods        []string
	regex          *regexp.Regexp
	headers, query []condition
	chain          *Chain
}

// ruleIndex finds rules. Its lists have the most specific one first, and its keys are in lower case.
type ruleIndex struct {
	exact, below map[string][]*rule
	longest      int     // of the keys
	protects     bool    // one of the rules does
	others       []*rule // with a regular expression or without a path
}

// New implements Settings.
func (list Rules) New(env *Env) (Filter, error) {
	all := make([]*rule, len(list))
	for i := range list {
		var err error
		if all[i], err = newRule(list[i], i+1, env); err != nil {
			return Filter{}, problem.New(fmt.Sprintf("rule %d: %s", i+1, problem.Of(err).What), problem.Of(err).Want)
		}
	}
	f := chooseAmong(all)
	for _, r := range all {
		f.proves, f.identity = f.proves || r.chain.proves, addNames(f.identity, r.chain.identity)
	}
	return f, nil
}

// chooseAmong returns the filter that finds the rule of a request. Among equal ones, the first wins.
func chooseAmong(all []*rule) Filter {
	index := &ruleIndex{exact: map[string][]*rule{}, below: make(map[string][]*rule, len(all))}
	for _, r := range all {
		index.protects = index.protects || r.protects
		key := string(appendLower(nil, []byte(r.Match.Path+r.Match.Folder())))
		switch index.longest = max(index.longest, len(key)); {
		case r.Match.Path != "":
			index.exact[key] = append(index.exact[key], r)
		case key != "":
			index.below[key] = append(index.below[key], r)
		default:
			index.others = append(index.others, r)
		}
	}
	for _, list := range slices.AppendSeq(slices.AppendSeq([][]*rule{index.others}, maps.Values(index.exact)), maps.Values(index.below)) {
		slices.SortStableFunc(list, func(a, b *rule) int { return cmp.Or(cmp.Compare(a.Rank, b.Rank), a.Match.Compare(&b.Match)) })
	}
	return Filter{About: fmt.Sprintf("chooses among %d", len(all)), Early: index.choose, rules: index}
}

func newRule(settings Rule, number int, env *Env) (r *rule, err error) {
	m := &settings.Match
	r = &rule{Rule: settings, number: number, id: uint64(number), protects: settings.keepsOut(), methods: m.Methods, prefix: (&url.URL{Path: m.Folder()}).EscapedPath()}
	r.Route.ID = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, m.String(), m.Headers, m.Query, m.HeaderRegexes, m.QueryRegexes)))
	r.Route.Split = r.Route.Portions()
	if r.protects && slices.Contains(m.Methods, "GET") {
		r.methods = append(slices.Clone(m.Methods), "HEAD")
	}
	if r.headers, err = newConditions(m.Headers, m.HeaderRegexes); err != nil {
		return nil, err
	}
	if r.query, err = newConditions(m.Query, m.QueryRegexes); err != nil {
		return nil, err
	}
	groups := 0
	if pattern := m.Regex; pattern != "" {
		flags := "(?s)" // a path can have %0A
		if r.protects {
			flags = "(?is)"
		}
		if r.regex, err = regexp.Compile(flags + pattern); err != nil {
			return nil, err
		}
		groups = r.regex.NumSubexp()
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

func (index *ruleIndex) choose(x *Exchange) *Reply {
	if x.rule, x.ambiguous = index.findInAllReadings(x, x.Path); x.rule == nil {
		x.Note("none matches")
		return nil
	}
	x.Use(x.rule.chain)
	if x.DryRun && x.rule.number == 0 {
		x.Note("a rule matches: " + x.rule.Match.String())
	} else if x.DryRun {
		x.Note(fmt.Sprintf("rule %d matches: %s", x.rule.number, &x.rule.Match))
	}
	return nil
}

// findInAllReadings returns the rule for a path; nil: none. It also reports whether members could take the path for
// one of another rule. For some, /\ begins a host name.
func (index *ruleIndex) findInAllReadings(x *Exchange, path []byte) (r *rule, ambiguous bool) {
	r = index.find(x, x.normalize(path))
	return r, bytes.HasPrefix(path, []byte(`/\`)) ||
		slices.ContainsFunc(tenant.OtherReadings(path), func(other []byte) bool { return index.find(x, x.normalize(other)) != r })
}

// normalize returns the path as rules see it. It is valid until the next call.
func (x *Exchange) normalize(path []byte) []byte {
	x.normal = tenant.AppendNormalPath(x.normal[:0], path)
	return x.normal
}

// find takes the same time for any number of rules with a path or prefix.
func (index *ruleIndex) find(x *Exchange, path []byte) *rule {
	var buf [256]byte
	key := appendLower(buf[:0], path[:min(len(path), index.longest+1)])
	if r := firstMatch(index.exact[string(key)], x, path); r != nil {
		return r
	}
	for end := len(key); end > 0; end = bytes.LastIndexByte(key[:end], '/') {
		if r := firstMatch(index.below[string(key[:end])], x, path); r != nil {
			return r
		}
	}
	return firstMatch(index.others, x, path)
}

func firstMatch(list []*rule, x *Exchange, path []byte) *rule {
	for _, r := range list {
		if r.matches(x, path) {
			return r
		}
	}
	return nil
}

func appendLower(b, text []byte) []byte {
	for _, c := range text {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}

// matches reports whether a request with this normalised path meets all conditions.
func (r *rule) matches(x *Exchange, path []byte) bool {
	m := &r.Match
	want, have := cmp.Or(m.Path, m.Folder()), path
	if m.Path == "" && len(path) > len(want) && (want == "" || path[len(want)] == '/') {
		have = path[:len(want)]
	}
	return (string(have) == want || r.protects && bytes.EqualFold(have, []byte(want))) &&
		(r.methods == nil || slices.ContainsFunc(r.methods, func(method string) bool { return bytes.EqualFold(x.Request.Method, []byte(method)) })) &&
		!slices.ContainsFunc(r.headers, x.lacksHeader) && !slices.ContainsFunc(r.query, x.lacksParameter) && (r.regex == nil || r.regex.Match(path))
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

// Guard implements balancer.Guards. A rule does not count if it also matches the original path, because
// then a more specific one has overruled it.
func (r *Runner) Guard(filters balancer.Filters, path []byte) (*balancer.Rule, balancer.RouteResult) {
	c, _ := filters.(*Chain)
	if c == nil || c.rules == nil || !c.rules.protects {
		return nil, balancer.OK
	}
	switch found, ambiguous := c.rules.findInAllReadings(&r.Exchange, path); {
	case ambiguous:
		return nil, balancer.BadPath
	case found == nil, !found.protects, filters == r.Route.Host.Filters && found.matches(&r.Exchange, r.normalize(r.Path)):
		return nil, balancer.OK
	case found.refuses(), !r.HasLoginsOf(found.chain):
		return nil, balancer.UnknownHost
	default:
		return &found.Route, balancer.OK
	}
}
