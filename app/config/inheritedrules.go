package config

import (
	"reflect"
	"slices"

	"jetway/proxy/filter"
)

// The rules of a level replace the settings of the rules above it, but not their guards. This file appends those
// guards to the lower list, see filter.Rule.Inherited.

// inheritGuards changes the lists of the clusters.
func (d *decoder) inheritGuards(clusters []clusterAt, defaults *block) {
	ofService, users := map[string][]*clusterAt{}, map[*block][]*clusterAt{}
	for i := range clusters {
		cl := &clusters[i]
		ofService[cl.Service] = append(ofService[cl.Service], cl)
		if at := d.levelOfRules(cl.levels); at >= 0 {
			users[cl.levels[at]] = append(users[cl.levels[at]], cl)
		}
	}
	lists := map[*block]filter.Rules{}
	for writer, list := range users {
		levels := append([]*block{defaults}, list[0].levels...)
		lists[writer] = d.withGuardsAbove(levels[:slices.Index(levels, writer)+1], list, ofService[list[0].Service])
	}
	for writer, list := range users {
		for _, cl := range list {
			cl.block().Filters.Rules = lists[writer]
		}
	}
}

// levelOfRules returns the index of the level whose list the last one has; -1: there is none, or "rules: off" ends it.
func (d *decoder) levelOfRules(levels []*block) int {
	for i, b := range slices.Backward(levels) {
		if slices.Contains(b.Filters.Off, "rules") {
			break
		}
		if d.at(&b.Filters.Rules) != nil {
			return i
		}
	}
	return -1
}

// withGuardsAbove returns the list of the last level, which the users have. service has all clusters of their service.
func (d *decoder) withGuardsAbove(levels []*block, users, service []*clusterAt) filter.Rules {
	own := &levels[len(levels)-1].Filters
	list, origins, distance := slices.Clone(own.Rules), []*filter.Rule(nil), 0
	for i := range own.Rules {
		origins = append(origins, &own.Rules[i])
	}
	var aboves []*filter.Config
	unused := filter.ByRoute // routes matter only if one leads to a guard; the others can then lift it
	for at := d.levelOfRules(levels[:len(levels)-1]); at >= 0; at = d.levelOfRules(levels[:at]) {
		aboves = append(aboves, &levels[at].Filters)
		if slices.ContainsFunc(levels[at].Filters.Rules,
			func(r filter.Rule) bool { return mayLeadToGuard(&r, service) }) {
			unused = 0
		}
	}
	for _, above := range aboves {
		kinds, before := filter.ByAll&^unused&^liftedKinds(above, own), len(list)
		for i := range above.Rules {
			if r := guardsOfRule(above.Rules, i, kinds, users, service); r != nil {
				r.Inherited = distance + 1
				list, origins = append(list, *r), append(origins, &above.Rules[i])
			}
		}
		distance += min(len(list)-before, 1)
	}
	if distance == 0 {
		return own.Rules
	}
	for i := range list {
		d.copyPositions(reflect.ValueOf(origins[i]).Elem(), reflect.ValueOf(&list[i]).Elem())
	}
	return list
}

// liftedKinds returns the guards that a lower level switches off. Its other values do not outrank the rules above it,
// just as they do not if it has no rules.
func liftedKinds(above, below *filter.Config) filter.Kinds {
	lifted := slices.DeleteFunc(slices.Clone(below.Off),
		func(key string) bool { return slices.Contains(above.Off, key) })
	return (&filter.Rule{Filters: filter.Config{Off: lifted}}).Gives()
}

// guardsOfRule returns a rule of a list with only some kinds of its guards; nil: the users need nothing of it.
func guardsOfRule(list filter.Rules, i int, kinds filter.Kinds, users, service []*clusterAt) *filter.Rule {
	r := &list[i]
	isException := kinds&filter.ByRefusal != 0 && r.Match.Plans != nil &&
		slices.ContainsFunc(list, func(other filter.Rule) bool { return r.IsExceptionTo(&other) })
	if kinds &= r.Gives(); kinds&filter.ByRoute != 0 && !canFollow(r, users, service) {
		kinds &^= filter.ByRoute
	}
	if kinds == 0 && !isException {
		return nil
	}
	return filter.Rule{Match: r.Match}.With(r, kinds)
}

// isTargetOf reports whether a rule with a domain or sub-domain can mean the cluster.
func (c *clusterAt) isTargetOf(r *filter.Rule) bool {
	split, sub := r.Route.Portions(), r.Route.SubDomain
	return (split == nil || split.Has(c.Key.Domain)) && (sub == "" || sub == c.Key.SubDomain)
}

func mayLeadToGuard(r *filter.Rule, service []*clusterAt) bool {
	return r.Gives()&filter.ByRoute != 0 &&
		slices.ContainsFunc(service, func(c *clusterAt) bool { return c.isTargetOf(r) && c.block().keepsOut() })
}

func (b *block) keepsOut() bool {
	return GuardKeys(&b.Filters) != nil || len(b.Cluster.AllowFrom)+len(b.Cluster.Listeners) > 0
}

// canFollow reports whether the users have the domains and the sub-domain of a rule.
func canFollow(r *filter.Rule, users, service []*clusterAt) bool {
	has := map[string]bool{}
	for _, c := range service {
		has[c.Key.Domain] = has[c.Key.Domain] || c.isTargetOf(r)
	}
	for _, p := range r.Route.Portions() {
		if !has[p.Domain] {
			return false
		}
	}
	lacksIt := func(c *clusterAt) bool { return !has[c.Key.Domain] }
	return r.Route.Portions() != nil || !slices.ContainsFunc(users, lacksIt)
}

// checkInheritedRule refuses settings in a rule with the key inherited, because no request would get them.
func (d *decoder) checkInheritedRule(r *filter.Rule) {
	rest := r.With(new(filter.Rule), filter.ByAll)
	if len(rest.Filters.Off) == 0 {
		rest.Filters.Off = nil
	}
	if !reflect.DeepEqual(*rest, filter.Rule{Match: r.Match, Inherited: r.Inherited}) {
		d.problem(d.at(r), `a rule with "inherited" has other settings than guards`, `the rule without "inherited"`)
	}
}

// copyPositions lets decoder.at find the copy of a struct, and its fields.
func (d *decoder) copyPositions(from, to reflect.Value) {
	if at := d.at(from.Addr().Interface()); at != nil {
		d.positions[to.Addr().Interface()] = at
	}
	for i := 0; from.Kind() == reflect.Struct && i < from.NumField(); i++ {
		if from.Type().Field(i).IsExported() {
			d.copyPositions(from.Field(i), to.Field(i))
		}
	}
}
