package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// This file finds the logins and refusals that end because the rules of a level replace the whole list above it.

// checkReplacedRules warns once for each list that does so, unless the file says that it is meant.
func (d *decoder) checkReplacedRules(defaults *block, clusters []clusterAt) {
	ofService, warned, candidates := map[string][]*clusterAt{}, map[*yaml.Node]bool{}, map[*filter.Rule][]*filter.Rule{}
	for i := range clusters {
		ofService[clusters[i].Service] = append(ofService[clusters[i].Service], &clusters[i])
	}
	lists := map[*filter.Rule]rulesByConditions{}
	for i := range clusters {
		cl := &clusters[i]
		own := firstRule(cl.settings.Rules)
		if !cl.HasDomain() || cl.settings.Refuses() || slices.Contains(cl.settings.Off, "rules") {
			continue
		}
		var at *yaml.Node // of the list that the cluster has
		for _, level := range cl.levels {
			at = cmp.Or(d.at(&level.Filters.Rules), at)
		}
		for _, above := range append([]*block{defaults}, cl.levels...) {
			first := firstRule(above.Filters.Rules)
			if first == nil || first == own || at == nil || warned[at] {
				continue
			}
			if _, ok := candidates[first]; !ok {
				candidates[first] = slices.DeleteFunc(inOrder(above.Filters.Rules), func(r *filter.Rule) bool {
					return GuardKeys(&r.Filters) == nil && r.Route.SubDomain == "" && r.Route.Portions() == nil
				})
			}
			for _, r := range candidates[first] {
				if lists[own] == nil {
					lists[own] = byConditions(cl.settings.Rules)
				}
				keys := slices.DeleteFunc(keysLostWith(r, above, cl, ofService[cl.Service]), func(key string) bool { return lists[own].settles(r, key) })
				if warned[at] = len(keys) > 0 && canMatch(&rulePaths{Rule: &filter.Rule{Match: r.Match, Restricted: true}}, cl.Hosts); warned[at] {
					d.warn(at, fmt.Sprintf("these rules replace the inherited ones, so the %s of the rule at line %d column %d no longer keeps clients out", keys[0], d.at(r).Line, d.at(r).Column),
						"that rule here too; if it is meant, with "+meantValue(keys[0]))
					break
				}
			}
		}
	}
}

func meantValue(key string) string {
	switch key {
	case byDomain, bySubDomain:
		return "the usual " + key
	case "credential":
		return "credential: optional"
	}
	return key + ": off"
}

// keysLostWith returns the keys by which a rule of the level above would keep clients out of a cluster. It leaves out those that the
// cluster has too, and those that a level in between has changed. others are the clusters of its service.
func keysLostWith(r *filter.Rule, above *block, cl *clusterAt, others []*clusterAt) (keys []string) {
	own := cl.settings.Guards()
	for _, key := range balancer.LostGuards(r.Filters.Guards(), own) {
		isNew := slices.Contains(balancer.LostGuards(own, above.Filters.Guards()), key)
		if !isNew && !(switchesOff(&cl.settings, key) && !switchesOff(&above.Filters, key)) {
			keys = append(keys, key)
		}
	}
	portions, key := r.Route.Portions(), byDomain
	if r.Route.SubDomain != "" {
		key = bySubDomain
	} else if portions == nil {
		return keys
	}
	for _, to := range others {
		inDomain := portions == nil && to.Key.Domain == cl.Key.Domain
		for _, p := range portions {
			inDomain = inDomain || p.Domain == to.Key.Domain
		}
		if inDomain && (key == byDomain || to.Key.SubDomain == r.Route.SubDomain) && len(balancer.LostKeys(&to.ClusterConfig, &cl.ClusterConfig, to.settings.Guards(), own)) > 0 {
			return append(keys, key)
		}
	}
	return keys
}

// rulesByConditions has the rules of a list by their conditionsText.
type rulesByConditions map[string][]*filter.Rule

func byConditions(list filter.Rules) rulesByConditions {
	all := rulesByConditions{}
	for i := range list {
		text := conditionsText(&list[i].Match)
		all[text] = append(all[text], &list[i])
	}
	return all
}

func conditionsText(m *filter.Match) string {
	return fmt.Sprintf("%q%q%q%q%q", m.Path, m.Folder(), m.Regex, slices.Sorted(slices.Values(m.Methods)), valueConditions(m))
}

// settles reports whether a rule for all requests of another one names a key, or responds itself.
func (all rulesByConditions) settles(other *filter.Rule, key string) bool {
	isTaken := false // by a narrower rule, so that a wider one does not respond
	has := func(m *filter.Match) bool {
		list := all[conditionsText(m)]
		found := slices.ContainsFunc(list, func(r *filter.Rule) bool { return ruleMentions(r, key) || r.Filters.Respond != nil && !isTaken })
		isTaken = isTaken || slices.ContainsFunc(list, func(r *filter.Rule) bool { return r.Filters.Redirect == nil })
		return found
	}
	m := &other.Match
	if has(m) || has(&filter.Match{Path: m.Path, Prefix: m.Prefix, Regex: m.Regex}) {
		return true
	}
	for folder := m.Path + m.Folder(); folder != ""; folder = folder[:max(strings.LastIndexByte(folder, '/'), 0)] {
		if has(&filter.Match{Prefix: folder}) {
			return true
		}
	}
	return has(&filter.Match{})
}
