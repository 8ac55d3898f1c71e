package config

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/pattern"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// This file finds the requests that lose a login, a refusal or allow_from, because only one rule applies.

// RuleAccess is what a list of rules does about who gets in.
type RuleAccess struct {
	Guards   []RuleKey // rules keep clients out by these
	Openings []RuleKey // requests of these rules do not get a key that another rule or a domain has, or switch it off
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

// ruleMentions is mentions for a rule, which also has those two keys.
func ruleMentions(r *filter.Rule, key string) bool {
	return key == byDomain && r.Route.Portions() != nil || key == bySubDomain && r.Route.SubDomain != "" || mentions(&r.Filters, key)
}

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

// checkAccess warns of each rule that can take a request from one that keeps clients out, or from such a domain, and says nothing
// about this. order has the rules as requests try them, and users are their clusters.
func (d *decoder) checkAccess(order []*filter.Rule, users []*clusterAt, ways map[*filter.Rule]*way) *RuleAccess {
	type kind struct{ key, route string } // route is only for byDomain and bySubDomain
	access, later, kinds := &RuleAccess{}, map[kind]*guards{}, []kind(nil)
	if !users[0].HasDomain() { // no request reaches a member
		return access
	}
	refusing := slices.IndexFunc(users, func(c *clusterAt) bool { return c.settings.Refuses() })
	access.order = make([]*rulePaths, len(order))
	routeOf := func(r *filter.Rule) string {
		if ways[r] == nil {
			return ""
		}
		return fmt.Sprint(r.Route.Portions(), r.Route.SubDomain)
	}
	guardsLike := func(r *filter.Rule, key string) *guards {
		k := kind{key: key}
		if key == byDomain || key == bySubDomain {
			k.route = routeOf(r)
		}
		if later[k] == nil {
			later[k], kinds = &guards{byPath: map[string][]*rulePaths{}}, append(kinds, k)
		}
		return later[k]
	}
	forPlans := slices.DeleteFunc(slices.Clone(order), func(r *filter.Rule) bool { return len(r.Match.Plans) == 0 || r.Filters.Refuses() })
	arePlansExcepted := func(r, guard *filter.Rule) bool {
		return isExceptionForPlans(r, guard) || !slices.ContainsFunc(r.Match.Plans, func(plan string) bool {
			return !slices.ContainsFunc(forPlans, func(other *filter.Rule) bool {
				return slices.Contains(other.Match.Plans, plan) && isExceptionForPlans(other, guard)
			})
		})
	}
	for _, r := range order { // a guard takes the other spelling of its path, unless a rule names that, wherever in the order
		if other := withOtherLastSlash(r.Match.Path); other != "" {
			for _, key := range guardKeysOfRule(r, ways[r], users) {
				guardsLike(r, key).addAt("="+strings.ToLower(other), &rulePaths{Rule: r})
			}
		}
	}
	for i, r := range slices.Backward(order) {
		own, route, opened := &rulePaths{Rule: r}, routeOf(r), []string(nil)
		access.order[i], own.responds = own, own.alwaysResponds(users)
		open := func(key, message, expected string) {
			if !own.responds && !slices.Contains(opened, key) {
				d.warn(d.at(r), message, expected)
				access.Openings, opened = append(access.Openings, ruleKey(r, key)), append(opened, key)
			}
		}
		for _, k := range kinds {
			key := k.key
			if own.responds || ruleMentions(r, key) && (k.route == "" || k.route == route) { // saves the search
				continue
			}
			guard := later[k].overlapping(own, nil)
			if guard != nil && key == "respond" && isExceptionForPlans(r, guard) {
				if guard = later[k].overlapping(own, arePlansExcepted); guard == nil {
					access.Openings = append(access.Openings, ruleKey(r, key))
				}
			}
			if guard != nil && !(ruleMentions(r, key) && leadsAsMeant(r, guard, ways, users)) {
				name, expected := key, key+" in this rule too: with that value, another one, or off if that is meant"
				if k.route != "" {
					name, expected = "domain or sub_domain", key+" in this rule too: that one, or the usual one if that is meant"
				}
				open(key, fmt.Sprintf("only one rule applies, so these requests do not get the %s of the rule at line %d column %d", name, d.at(guard).Line, d.at(guard).Column), expected)
			}
		}
		for _, lost := range cmp.Or(ways[r], &way{}).lost {
			has := "does not"
			if lost.differs {
				has = "has it with other settings"
			}
			if !mentions(&r.Filters, lost.key) {
				open(lost.key, fmt.Sprintf("the rule takes requests from %s, which has %s, to %s, which %s", lost.from, lost.key, lost.to, has)+lost.othersText(),
					lost.key+" there or in this rule: with a value, or off if that is meant")
			}
		}
		if r.Filters.Redirect != nil && !mentions(&r.Filters, "respond") {
			refuser := slices.IndexFunc(cmp.Or(ways[r], &way{}).targets, func(c *clusterAt) bool { return c.settings.Refuses() })
			if refusing >= 0 || refuser >= 0 {
				open("respond", "a request for the target of this redirect is refused with 403, and does not get the respond of its domain",
					"a target that the rule does not match, or respond: off in this rule if that is meant")
			}
		}
		for _, key := range guardKeysOfRule(r, ways[r], users) {
			if key == byDomain || key == bySubDomain {
				for _, to := range ways[r].targetsOf(r) {
					own.guardKeys = append(own.guardKeys, to.guardKeys()...)
				}
			} else {
				own.guardKeys = append(own.guardKeys, key)
			}
			access.Guards = append(access.Guards, ruleKey(r, key))
			guardsLike(r, key).add(own)
		}
		access.add(r)
	}
	return access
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

func (g *guards) add(r *rulePaths) { g.addAt(r.pathKey(), r) }

func (g *guards) addAt(key string, r *rulePaths) {
	m := &r.Match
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

// overlapping returns a guard that can match a request of r, which comes before all of them; nil: there is none. except can be nil.
func (g *guards) overlapping(r *rulePaths, except func(r, guard *filter.Rule) bool) *filter.Rule {
	overlap := func(a, b []string) bool {
		return len(a) == 0 || len(b) == 0 || slices.ContainsFunc(a, func(item string) bool { return slices.Contains(b, item) })
	}
	counts := func(guard *rulePaths) bool {
		return overlap(guard.AllMethods(), r.AllMethods()) && overlap(guard.Match.Plans, r.Match.Plans) && (except == nil || !except(r.Rule, guard.Rule))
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
