package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// splitKind returns the kind of a section with "DOMAIN: weight".
func splitKind() kind {
	weight := newKind("number", func(s string) (int, error) {
		if n, err := strconv.Atoi(s); err == nil && n >= 0 && n <= 1e6 && strconv.Itoa(n) == s {
			return n, nil
		}
		return 0, want("a whole number from 0 to 1000000")
	}, nil)
	read := func(d *decoder, k *key, n *yaml.Node, field, _ any) {
		if !d.isSection(n, "the section "+k.name) {
			return
		}
		split, valid := balancer.Split{}, true
		for at, value := range entries(n) {
			p := balancer.Portion{Domain: at.Value}
			valid = readValue(d, value, k.name, weight, &p.Weight) && valid
			split = append(split, p)
		}
		if valid && !slices.ContainsFunc(split, func(p balancer.Portion) bool { return p.Weight > 0 }) {
			d.problem(n, "no domain of the split has a weight above 0", "domains with weights, such as {old: 90, new: 10}")
		}
		*field.(*balancer.Split) = split
	}
	return kind{name: "section", isList: true, read: read, print: func(_ printer, _ *key, field, _ any) *yaml.Node {
		n := &yaml.Node{Kind: yaml.MappingNode}
		for _, p := range *field.(*balancer.Split) {
			add(n, p.Domain, &yaml.Node{Kind: yaml.ScalarNode, Value: strconv.Itoa(p.Weight)})
		}
		return n
	}}
}

// checkSplit checks the domains to which a rule sends requests, and returns their clusters. users have the rule, and
// find returns a cluster of their service.
func (d *decoder) checkSplit(r *filter.Rule, users []*clusterAt, find func(balancer.ClusterID) *clusterAt) (targets []*clusterAt) {
	at := cmp.Or(d.at(&r.Route.Split), d.at(&r.Route.Domain), d.at(r))
	switch {
	case r.Route.Domain != "" && r.Route.Split != nil:
		d.problem(at, `"split" stands beside "domain"`, "one of them")
	case r.Route.SplitByRequest && r.Route.Split == nil:
		d.problem(at, `the rule has "split_by", but no "split"`, "both or none")
	}
	for _, p := range r.Route.Portions() {
		id := balancer.ClusterID{Domain: p.Domain, SubDomain: cmp.Or(r.Route.SubDomain, balancer.DefaultSubDomain)}
		target := find(id)
		for _, c := range users {
			ofDomain := func(other *clusterAt) bool { return other.Key.Domain == p.Domain && other.Service == c.Service }
			for _, host := range c.Hosts {
				i := slices.IndexFunc(users, func(other *clusterAt) bool { return ofDomain(other) && slices.Contains(other.Hosts, host) })
				if i >= 0 && r.Route.SubDomain == "" {
					targets = append(targets, users[i])
					continue
				}
				if target == nil || !ofDomain(target) {
					d.problem(at, fmt.Sprintf("service %s has no domain %s that lists %s or has the sub-domain %s", quote(c.Service), quote(p.Domain), host, id.SubDomain), "a domain of the same service")
					return targets
				}
				d.checkFiltersOfHost([]*clusterAt{c, target})
				targets = append(targets, target)
			}
		}
	}
	return targets
}
