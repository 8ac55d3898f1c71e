package config

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/pattern"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// This file describes what rules do about access, and finds those that lead requests away from a domain with a guard.

// RuleAccess is what a list of rules does about who gets in.
type RuleAccess struct {
	Guards   []RuleKey // rules keep clients out by these
	Openings []RuleKey // these rules switch a key off, or lead away from a domain that has it
	Proofs   []RuleKey // rules have logins that prove the tenant

	order []*rulePaths // as requests try them
}

// RuleKey is one key of a rule. Rule describes its conditions, without their values.
type RuleKey struct{ Rule, Key string }

func ruleKey(r *filter.Rule, key string) RuleKey { return RuleKey{r.Match.String(), key} }

// AccessOf returns the filters of a cluster, and what its rules do; nil: it has none.
func (c *Config) AccessOf(id balancer.ClusterID) (*filter.Config, *RuleAccess) {
	filters := c.filters[id]
	return &filters, c.ruleAccess[id]
}

// GuardKeys returns the keys of the filters that keep clients out.
func GuardKeys(f *filter.Config) (keys []string) {
	for _, e := range f.Logins() {
		keys = append(keys, e.Key)
	}
	if f.Refuses() {
		keys = append(keys, "respond")
	}
	return keys
}

// mentions reports whether filters have a value for one of the GuardKeys, or switch it off.
func mentions(f *filter.Config, key string) bool {
	return slices.Contains(f.Off, key) || key == "credential" && f.Credential != "" || key == "respond" && f.Respond != nil || slices.Contains(GuardKeys(f), key)
}

// switchesOff reports whether filters say that they do without one of the GuardKeys.
func switchesOff(f *filter.Config, key string) bool {
	return mentions(f, key) && !slices.Contains(GuardKeys(f), key)
}

// The keys by which a rule leads to a domain or sub-domain that keeps clients out.
const byDomain, bySubDomain = "domain", "sub_domain"

// guardKeysOfRule returns the keys by which a rule keeps out clients that one of its clusters would let in. w can be nil.
func guardKeysOfRule(r *filter.Rule, w *way, users []*clusterAt) (keys []string) {
	for _, login := range r.Filters.Logins() {
		lacksIt := func(c *clusterAt) bool {
			return !slices.ContainsFunc(c.settings.Logins(), func(own filter.Entry) bool { return reflect.DeepEqual(own, login) })
		}
		if slices.ContainsFunc(users, lacksIt) {
			keys = append(keys, login.Key)
		}
	}
	if r.Filters.Refuses() && slices.ContainsFunc(users, func(c *clusterAt) bool { return !c.settings.Refuses() }) {
		keys = append(keys, "respond")
	}
	switch {
	case w == nil || !w.protects:
		return keys
	case r.Route.SubDomain != "":
		return append(keys, bySubDomain)
	}
	return append(keys, byDomain)
}

// checkAccess describes a list of rules. order has them as requests try them, and users are their clusters.
func (d *decoder) checkAccess(order []*filter.Rule, users []*clusterAt, ways map[*filter.Rule]*way) *RuleAccess {
	access := &RuleAccess{}
	if !users[0].HasDomain() { // no request reaches a member
		return access
	}
	access.order = withWiderGuards(order)
	refuses := slices.ContainsFunc(users, func(c *clusterAt) bool { return c.settings.Refuses() })
	routes := map[*way]*guards{} // the later rules that lead to a guard
	for _, own := range slices.Backward(access.order) {
		r, w := own.Rule, cmp.Or(ways[own.Rule], &way{})
		if own.responds = own.alwaysResponds(users); !own.responds && r.Inherited == 0 {
			keys := d.warnOfDetours(own, w, refuses)
			for _, key := range append(keys, d.warnOfOtherRoute(own, ways[r], routes, users)...) {
				access.Openings = append(access.Openings, ruleKey(r, key))
			}
		}
		for _, key := range guardKeysOfRule(r, ways[r], users) {
			if key == byDomain || key == bySubDomain {
				for _, to := range w.targetsOf(r) {
					own.guardKeys = append(own.guardKeys, to.guardKeys()...)
				}
				routes[w] = cmp.Or(routes[w], &guards{byPath: map[string][]*rulePaths{}})
				routes[w].add(own)
			} else {
				own.guardKeys = append(own.guardKeys, key)
			}
			access.Guards = append(access.Guards, ruleKey(r, key))
		}
		access.add(r)
	}
	return access
}

// withWiderGuards gives each rule what all its requests inherit: the guards of the rules for a folder around it.
func withWiderGuards(order []*filter.Rule) []*rulePaths {
	list, byFolder := make([]*rulePaths, len(order)), map[string][]int{}
	hasPlans := slices.ContainsFunc(order, func(r *filter.Rule) bool { return r.Match.Plans != nil })
	for i, r := range slices.Backward(order) {
		list[i] = &rulePaths{Rule: r, whole: r}
		var wider []int
		for _, folder := range foldersOf(strings.TrimPrefix(list[i].pathKey(), "=")) {
			wider = append(wider, byFolder[folder]...)
		}
		open := filter.ByAll &^ r.Settles()
		if hasPlans { // they can have exceptions
			open &^= filter.ByRefusal
		}
		for _, k := range slices.Sorted(slices.Values(wider)) {
			if from := order[k]; open&from.Gives() != 0 && list[i].isCoveredBy(list[k]) {
				list[i].whole, open = list[i].whole.With(from, from.Inheritable(open)), open&^from.Gives()
			}
		}
		if r.Gives() != 0 && list[i].hasOnlyFolder() {
			byFolder[list[i].pathKey()] = append(byFolder[list[i].pathKey()], i)
		}
	}
	return list
}

// warnOfDetours returns the keys of the usual domains that the requests of a rule miss, although it does not name them.
// refuses says that one of these domains refuses all requests.
func (d *decoder) warnOfDetours(r *rulePaths, w *way, refuses bool) (keys []string) {
	for _, lost := range w.lost {
		if mentions(&r.whole.Filters, lost.key) {
			continue
		}
		has := "does not"
		if lost.differs {
			has = "has it with other settings"
		}
		keys = append(keys, lost.key)
		d.warn(d.at(r.Rule), fmt.Sprintf("the rule takes requests from %s, which has %s, to %s, which %s%s",
			lost.from, lost.key, lost.to, has, lost.othersText()),
			lost.key+" there or in this rule: with a value, or off if that is meant")
	}
	refuses = refuses || slices.ContainsFunc(w.targets, func(c *clusterAt) bool { return c.settings.Refuses() })
	if refuses && r.Filters.Redirect != nil && !mentions(&r.Filters, "respond") && !slices.Contains(keys, "respond") {
		keys = append(keys, "respond")
		d.warn(d.at(r.Rule),
			"a request for the target of this redirect is refused with 403, and does not get the respond of its domain",
			"a target that the rule does not match, or respond: off in this rule if that is meant")
	}
	return keys
}

// warnOfOtherRoute returns the key by which a rule names a third place for requests that a wider rule leads to a guard.
func (d *decoder) warnOfOtherRoute(r *rulePaths, own *way, routes map[*way]*guards, users []*clusterAt) []string {
	if own == nil {
		return nil
	}
	var first *yaml.Node
	var key string
	for w, later := range routes {
		guard := later.overlapping(r)
		isInherited := guard != nil && guard.Gives()&filter.ByRoute&^r.Gives() != 0
		if w == own || guard == nil || isInherited || leadsAsMeant(r.whole, guard, own, w, users) {
			continue
		}
		if at := d.at(guard); first == nil || cmp.Or(at.Line-first.Line, at.Column-first.Column) < 0 {
			if first, key = at, byDomain; guard.Route.SubDomain != "" {
				key = bySubDomain
			}
		}
	}
	if first == nil {
		return nil
	}
	const text = "these requests do not get the %s of the rule at line %d column %d, which keeps clients out"
	d.warn(d.at(r.Rule), fmt.Sprintf(text, key, first.Line, first.Column),
		"that one, or the usual one if that is meant")
	return []string{key}
}

// add notes the keys that a rule switches off, and whether it proves tenants.
func (a *RuleAccess) add(r *filter.Rule) {
	for _, key := range [...]string{"credential", "basic_auth", "forward_auth", "respond"} {
		if mentions(&r.Filters, key) && r.Filters.Respond == nil && !slices.Contains(GuardKeys(&r.Filters), key) {
			a.Openings = append(a.Openings, ruleKey(r, key))
		}
	}
	if r.Filters.Proves() {
		a.Proofs = append(a.Proofs, ruleKey(r, "forward_auth"))
	}
}

// rulePaths is a rule with the pattern of its paths.
type rulePaths struct {
	*filter.Rule
	whole     *filter.Rule     // with the guards that all its requests inherit
	compiled  *pattern.Pattern // nil: not needed so far
	responds  bool             // see alwaysResponds
	guardKeys []string         // by which it or the clusters to which it leads keep clients out
	isNone    bool             // it stands for the requests that no rule takes
}

func (r *rulePaths) paths() *pattern.Pattern {
	if r.compiled == nil {
		var err error
		if r.compiled, err = r.PathPattern(); err != nil { // it is reported elsewhere
			r.compiled, _ = pattern.Compile("")
		}
	}
	return r.compiled
}

// alwaysResponds reports whether no request of the rule reaches a member. A redirect lets a request for its own target pass.
func (r *rulePaths) alwaysResponds(users []*clusterAt) bool {
	if r.Filters.Redirect == nil {
		return r.Filters.Respond != nil
	}
	name, path := r.Filters.Redirect.Target()
	name = strings.Trim(name, "[].")
	normal := func(path string) []byte { return tenant.AppendNormalPath(nil, []byte(path)) }
	hasName := func(host string) bool {
		host, _, _ = strings.Cut(host, "/")
		host = strings.Trim(host, "[]")
		suffix, isWildcard := strings.CutPrefix(host, "*")
		return strings.EqualFold(host, name) || isWildcard && strings.HasSuffix(strings.ToLower(name), suffix)
	}
	switch {
	case name != "" && !slices.ContainsFunc(users, func(c *clusterAt) bool { return slices.ContainsFunc(c.Hosts, hasName) }):
		return true
	case strings.Contains(path.Full, "$"): // only the text before the first group is known
		begin, err := pattern.Compile("^" + regexp.QuoteMeta(string(normal(path.Full[:strings.IndexAny(path.Full, "$%;")]))))
		return err == nil && !pattern.MayOverlap(begin, r.paths())
	case path.Full != "":
		return !r.paths().Match(normal(path.Full))
	}
	return path.Prefix != "" && !strings.EqualFold(strings.TrimSuffix(string(normal(path.Prefix)), "/"), strings.TrimSuffix(r.Match.Path+r.Match.Prefix, "/"))
}

// guards has the rules that keep clients out by one key. Headers and parameters tell no two rules apart, because a request can have
// each of them twice.
type guards struct {
	byPath    map[string][]*rulePaths // by their prefix in lower case, or by their path after "="
	byPattern []*rulePaths
}

func (g *guards) add(r *rulePaths) {
	m, key := &r.Match, r.pathKey()
	isPlain := func(m *filter.Match) bool {
		return len(m.Headers)+len(m.Query)+len(m.HeaderRegexes)+len(m.QueryRegexes) == 0
	}
	isSame := func(other *rulePaths) bool {
		return other.Match.Regex == m.Regex && slices.Equal(other.Match.Methods, m.Methods) && slices.Equal(other.Match.Plans, m.Plans) &&
			isPlain(&other.Match) == isPlain(m)
	}
	switch {
	case m.Regex != "" && !slices.ContainsFunc(g.byPattern, isSame):
		g.byPattern = append(g.byPattern, r)
	case m.Regex == "" && !slices.ContainsFunc(g.byPath[key], isSame):
		g.byPath[key] = append(g.byPath[key], r)
	}
}

// withOtherLastSlash adds the last slash of a path, or removes it; empty: there is no such path.
func withOtherLastSlash(path string) string {
	if short, has := strings.CutSuffix(path, "/"); has || path == "" {
		return short
	}
	return path + "/"
}

func (r *rulePaths) pathKey() string {
	if r.Match.Path != "" {
		return "=" + strings.ToLower(r.Match.Path)
	}
	return strings.ToLower(r.Match.Folder())
}

// overlapping returns a guard that can match a request of r, which comes before all of them; nil: there is none.
func (g *guards) overlapping(r *rulePaths) *filter.Rule {
	overlap := func(a, b []string) bool {
		return len(a) == 0 || len(b) == 0 || slices.ContainsFunc(a, func(item string) bool { return slices.Contains(b, item) })
	}
	counts := func(guard *rulePaths) bool {
		return overlap(guard.AllMethods(), r.AllMethods()) && overlap(guard.Match.Plans, r.Match.Plans)
	}
	keys := []string{r.pathKey()}
	for folder := strings.TrimPrefix(keys[0], "="); ; folder = folder[:strings.LastIndexByte(folder, '/')] {
		if keys = append(keys, folder); folder == "" {
			break
		}
	}
	for _, key := range keys {
		if i := slices.IndexFunc(g.byPath[key], counts); i >= 0 {
			return g.byPath[key][i].Rule
		}
	}
	short, hasSlash := strings.CutSuffix(r.Match.Path, "/")
	for _, guard := range g.byPattern {
		if counts(guard) && (pattern.MayOverlap(guard.paths(), r.paths()) || hasSlash && short != "" && guard.paths().Match([]byte(short))) {
			return guard.Rule
		}
	}
	return nil
}
