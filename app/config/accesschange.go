package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/pattern"
	"jetway/proxy/filter"
)

// This file compares what the rules of two configurations do with the same request.

// AccessChange compares two configurations.
type AccessChange struct {
	before, after accessSide
	pairs         map[[2]*RuleAccess][]rulePair
}

type accessSide struct {
	*Config
	clusters map[balancer.ClusterID]*balancer.ClusterConfig
	byDomain map[string][]*balancer.ClusterConfig
}

// rulePair has the rules that one request can get before and after. isNew says that next takes it from a rule that stays.
type rulePair struct {
	old, next *rulePaths
	isNew     bool
	whole     *filter.Rule // next, with the guards that this request inherits
}

// NewAccessChange prepares the comparison.
func NewAccessChange(before, after *Config) *AccessChange {
	return &AccessChange{newAccessSide(before), newAccessSide(after), map[[2]*RuleAccess][]rulePair{}}
}

func newAccessSide(c *Config) accessSide {
	s := accessSide{c, map[balancer.ClusterID]*balancer.ClusterConfig{}, map[string][]*balancer.ClusterConfig{}}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		s.clusters[cl.Key], s.byDomain[cl.Key.Domain] = cl, append(s.byDomain[cl.Key.Domain], cl)
	}
	return s
}

// Lost returns what can be lost by the rules of requests that had the cluster from, and now have to: the keys of old rules
// that no longer apply, or with other settings, and those that the next rules do without. It leaves out what the clusters themselves lose.
func (a *AccessChange) Lost(from, to balancer.ClusterID) (ended, changed, opened []RuleKey) {
	lists := [2]*RuleAccess{a.before.ruleAccess[from], a.after.ruleAccess[to]}
	if a.pairs[lists] == nil {
		a.pairs[lists] = rulePairs(lists[0].withNoRule(), lists[1].WithPathsOf(lists[0]).withNoRule())
	}
	was, is := a.before.clusters[from], a.after.clusters[to]
	known := balancer.LostKeys(was, is, a.before.guards(was, &filter.Rule{}), a.after.guards(is, &filter.Rule{}))
	for _, p := range a.pairs[lists] {
		olds, nexts := a.before.targets(was, p.old.whole), a.after.targets(is, p.whole)
		isSameSplit := len(olds) > 1 && len(nexts) > 1 && slices.Equal(p.old.whole.Route.Split, p.whole.Route.Split) &&
			p.old.whole.Route.SplitByRequest == p.whole.Route.SplitByRequest
		for _, old := range olds {
			for _, next := range nexts {
				guards, nextGuards := a.before.guards(old, p.old.whole), a.after.guards(next, p.whole)
				if isSameSplit && old.Key.Domain != next.Key.Domain || slices.ContainsFunc(nextGuards, func(g balancer.Guard) bool { return g.Key == "respond" }) {
					continue
				}
				stillLost := balancer.LostKeys(old, is, guards, nil) // allow_from of the tenant's own domain applies too
				for _, key := range balancer.LostKeys(old, next, guards, nextGuards) {
					switch {
					case !slices.Contains(stillLost, key), old == was && slices.Contains(known, key) && !mentions(&p.old.Filters, key):
					case p.isNew && !p.next.isNone || p.old.isNone:
						opened = append(opened, ruleKey(p.next.Rule, key))
					case slices.ContainsFunc(nextGuards, func(g balancer.Guard) bool { return g.Key == key }):
						changed = append(changed, ruleKey(p.old.Rule, key))
					default:
						ended = append(ended, ruleKey(p.old.Rule, key))
					}
				}
			}
		}
	}
	return ended, changed, opened
}

// guards returns those that a request with this cluster and rule must pass.
func (s *accessSide) guards(c *balancer.ClusterConfig, r *filter.Rule) []balancer.Guard {
	own := s.filters[c.Key]
	return append(slices.DeleteFunc(own.Guards(), func(g balancer.Guard) bool {
		return mentions(&r.Filters, g.Key) || g.Key == "respond" && r.Filters.Redirect != nil
	}), r.Filters.Guards()...)
}

// targets returns the clusters to which a rule can lead the requests of c.
func (s *accessSide) targets(c *balancer.ClusterConfig, r *filter.Rule) (list []*balancer.ClusterConfig) {
	sharesHost := func(other *balancer.ClusterConfig) bool {
		return slices.ContainsFunc(other.Hosts, func(host string) bool { return slices.Contains(c.Hosts, host) })
	}
	listsShared := false
	for _, p := range r.Route.Portions() {
		found := slices.DeleteFunc(slices.Clone(s.byDomain[p.Domain]), func(other *balancer.ClusterConfig) bool { return !sharesHost(other) })
		listsShared = listsShared || slices.ContainsFunc(found, func(other *balancer.ClusterConfig) bool { return other.TenantRanges.HasWildcard() })
		if other := s.clusterIn(c.Service, p.Domain, cmp.Or(r.Route.SubDomain, balancer.DefaultSubDomain)); len(found) == 0 && other != nil {
			found = append(found, other)
		}
		if p.Weight > 0 {
			list = append(list, found...)
		}
	}
	if r.Route.Portions() == nil || listsShared && !c.TenantRanges.HasWildcard() {
		list = []*balancer.ClusterConfig{c}
	}
	for i, other := range list {
		list[i] = cmp.Or(s.clusterIn(c.Service, other.Key.Domain, r.Route.SubDomain), other)
	}
	return list
}

// clusterIn returns the cluster that a service has in a domain; nil: there is none.
func (s *accessSide) clusterIn(service, domain, subDomain string) *balancer.ClusterConfig {
	id := balancer.ClusterID{Domain: domain, SubDomain: subDomain}
	return cmp.Or(s.clusters[id.For(service)], s.clusters[id])
}

// WithPathsOf adds a copy of each guard for the other spelling of its last slash, if old has a guard for that path, and no
// rule names it now. Then the guard takes those requests too. Both lists can be nil.
func (a *RuleAccess) WithPathsOf(old *RuleAccess) *RuleAccess {
	if a == nil || old == nil {
		return a
	}
	unnamed := map[string]bool{}
	for _, r := range old.order {
		if r.Match.Path != "" && r.IgnoresCase() {
			unnamed[r.pathKey()] = true
		}
	}
	for _, r := range a.order {
		delete(unnamed, r.pathKey())
	}
	more := RuleAccess{Guards: slices.Clone(a.Guards), Openings: a.Openings, Proofs: a.Proofs}
	for _, r := range a.order {
		more.order = append(more.order, r)
		if path := withOtherLastSlash(r.Match.Path); r.IgnoresCase() && unnamed["="+strings.ToLower(path)] {
			other := *r.Rule
			other.Match.Path = path
			twin := *r
			twin.Rule, twin.compiled = &other, nil
			more.order = append(more.order, &twin)
			for _, k := range a.Guards {
				if k == ruleKey(r.Rule, k.Key) {
					more.Guards = append(more.Guards, ruleKey(&other, k.Key))
				}
			}
		}
	}
	return &more
}

// withNoRule returns the rules as requests try them. a can be nil.
func (a *RuleAccess) withNoRule() (list []*rulePaths) {
	for _, r := range cmp.Or(a, &RuleAccess{}).order {
		own := *r // paths changes it
		list = append(list, &own)
	}
	none := new(filter.Rule)
	return append(list, &rulePaths{Rule: none, whole: none, isNone: true})
}

// rulePairs returns the pairs for which it cannot be ruled out that a request gets both rules, and then reaches a member.
func rulePairs(old, next []*rulePaths) []rulePair {
	pairs, inOld, inNext := []rulePair{}, twins(next, old), twins(old, next)
	effects, keys := make([]string, len(next)), make([]string, len(next))
	for j, b := range next {
		f := &b.whole.Filters
		effects[j], keys[j] = fmt.Sprint(f.Guards(), f.Off, f.Credential, f.Redirect != nil, b.Route.Portions(), b.Route.SubDomain), b.pathKey()
	}
	for i, a := range old {
		const named = 8 // rules with the same effect
		seen, key := map[string]int{}, a.pathKey()
		for j, b := range next[:min(inNext[i]+1, len(next))] {
			if inOld[j] < i || !keysOverlap(key, keys[j]) {
				continue
			}
			if !b.responds && seen[effects[j]] < named && (j == inNext[i] || a.overlaps(b) && !slices.ContainsFunc(old[:i], b.isCoveredBy)) {
				p := rulePair{a, b, j != inNext[i] && inNext[i] < len(next), b.whole}
				if p.isNew { // the request still matches the old rule
					p.whole = b.below(next[inNext[i]])
				}
				pairs = append(pairs, p)
				seen[effects[j]]++
			}
			if a.isCoveredBy(b) {
				break
			}
		}
	}
	return pairs
}

// below returns the rule as a request gets it that also matches a wider one.
func (r *rulePaths) below(wider *rulePaths) *filter.Rule {
	kinds := filter.ByAll &^ r.Settles()
	if r.Match.Plans != nil { // it can be an exception
		kinds &^= filter.ByRefusal
	}
	return r.whole.With(wider.whole, wider.whole.Inheritable(kinds))
}

// twins returns for each rule the index of the first other one that matches the same requests, or len(others).
func twins(rules, others []*rulePaths) []int {
	index, list := map[string]int{}, make([]int, len(rules))
	for i, text := range slices.Backward(conditionTexts(others)) {
		index[text] = i + 1
	}
	for i, text := range conditionTexts(rules) {
		list[i] = cmp.Or(index[text], len(others)+1) - 1
	}
	return list
}

// conditionTexts returns a text for the conditions of each rule. Equal masks stand for different secrets, so it numbers them.
func conditionTexts(rules []*rulePaths) []string {
	texts, counts := make([]string, len(rules)), map[string]int{}
	for i, r := range rules {
		m := r.Match
		m.Plans = slices.Sorted(slices.Values(m.Plans))
		texts[i] = fmt.Sprintf("%#v %v", m, r.IgnoresCase())
		if strings.Contains(strings.ReplaceAll(texts[i], `\`, ""), maskedText) { // a regular expression has it quoted
			counts[texts[i]]++
			texts[i] += fmt.Sprint(counts[texts[i]])
		}
	}
	return texts
}

// keysOverlap reports whether a path can match two results of pathKey.
func keysOverlap(a, b string) bool { return keyCovers(a, b) || keyCovers(b, a) }

func keyCovers(outer, inner string) bool {
	rest, ok := strings.CutPrefix(strings.TrimPrefix(inner, "="), outer)
	return outer == inner || ok && (rest == "" || rest[0] == '/')
}

// overlaps reports whether a request can match both rules, if their keys overlap.
func (r *rulePaths) overlaps(other *rulePaths) bool {
	a, b := r.AllMethods(), other.AllMethods()
	return (a == nil || b == nil || slices.ContainsFunc(a, func(method string) bool { return slices.Contains(b, method) })) &&
		(r.Match.Regex+other.Match.Regex == "" || pattern.MayOverlap(r.paths(), other.paths()))
}

// isCoveredBy reports whether it is certain that the other rule matches all requests of this one.
func (r *rulePaths) isCoveredBy(other *rulePaths) bool {
	folder := other.Match.Folder()
	return other.hasOnlyFolder() && (folder == "" || (other.IgnoresCase() || !r.IgnoresCase()) && keyCovers(folder, r.Match.Path+r.Match.Folder()))
}

// hasOnlyFolder reports whether the rule has no other condition than path_prefix.
func (r *rulePaths) hasOnlyFolder() bool {
	m := &r.Match
	return m.Path == "" && m.Regex == "" && len(m.Plans)+len(m.Methods)+len(m.Headers)+len(m.Query)+len(m.HeaderRegexes)+len(m.QueryRegexes) == 0
}
