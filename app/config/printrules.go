package config

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// This file prints each list of rules only once. Other keys are printed for each cluster, but a hundred domains can inherit
// thousands of rules.

// firstRule tells lists apart: those with the same first rule are the same one. It is nil for an empty list.
func firstRule(list filter.Rules) *filter.Rule {
	if len(list) == 0 {
		return nil
	}
	return &list[0]
}

func (p printer) rules(list filter.Rules) *yaml.Node {
	return p.list(keysOf(reflect.TypeFor[filter.Config]()).find("rules"), reflect.ValueOf(list))
}

// inheritRules adds the rules to a section that most of its clusters have, if these are several and would not inherit them anyway. It
// returns what the clusters inherit then.
func (c *Config) inheritRules(p printer, section *yaml.Node, clusters []balancer.ClusterConfig, inherited filter.Rules) filter.Rules {
	if p.lists != nil {
		return nil
	}
	counts, most := map[*filter.Rule]int{}, inherited
	for i := range clusters {
		list := c.filters[clusters[i].Key].Rules
		counts[firstRule(list)]++
		if counts[firstRule(list)] > max(counts[firstRule(most)], 1) {
			most = list
		}
	}
	if counts[firstRule(most)] < len(clusters) && c.givesGuards(most, clusters) {
		return inherited
	}
	if firstRule(most) != firstRule(inherited) {
		add(section, "rules", p.rules(most))
	}
	return most
}

// givesGuards reports whether clusters with their own rules can inherit something from a list above them.
func (c *Config) givesGuards(list filter.Rules, clusters []balancer.ClusterConfig) bool {
	kinds := filter.ByAll
	if !slices.ContainsFunc(clusters, func(cl balancer.ClusterConfig) bool {
		return (&block{Cluster: cl, Filters: c.filters[cl.Key]}).keepsOut()
	}) {
		kinds &^= filter.ByRoute
	}
	return slices.ContainsFunc(list, func(r filter.Rule) bool { return r.Gives()&kinds != 0 })
}

// setRules sets the rules in the section of a cluster, unless it inherits them.
func (p printer) setRules(section *yaml.Node, own, inherited filter.Rules) {
	if firstRule(own) == firstRule(inherited) {
		remove(section, "rules")
		return
	}
	n := valueOf(section, "rules")
	if n == nil {
		n = add(section, "rules", new(yaml.Node))
	}
	if p.lists != nil {
		*n = *p.lists.markFor(own, p)
	} else {
		*n = *p.rules(own)
	}
}

// ruleLists has the lists of a tree in which they must stay in their clusters, because peers compare its text. The tree has only
// marks for them.
type ruleLists struct {
	numbers map[*filter.Rule]int
	nodes   []*yaml.Node
}

const listMark = "- the-rules-of-list-"

func (l *ruleLists) markFor(list filter.Rules, p printer) *yaml.Node {
	if _, ok := l.numbers[&list[0]]; !ok {
		l.numbers[&list[0]], l.nodes = len(l.nodes), append(l.nodes, p.rules(list))
	}
	return &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{textNode(fmt.Sprint(listMark[2:], l.numbers[&list[0]]))}}
}

// eachValue is like the function of this name, for the tree and its lists.
func (l *ruleLists) eachValue(root *yaml.Node, f func(path string, value *yaml.Node)) {
	eachValue(root, "", f)
	for _, n := range l.nodes {
		eachValue(n, "services.rules", f)
	}
}

// filler returns a function that replaces the marks in a part of the tree, as text, by their lists.
func (l *ruleLists) filler() func(text []byte) []byte {
	texts := map[string][]byte{}
	for i, n := range l.nodes {
		texts[fmt.Sprint(listMark, i, "\n")], _ = yaml.Marshal(treeAsUTF8(n)) // plain nodes can always be printed
	}
	return func(text []byte) []byte {
		var parts [][]byte
		indented := map[string][]byte{} // by the line with the mark
		for line := range bytes.Lines(text) {
			mark := bytes.TrimLeft(line, " ")
			if list := texts[string(mark)]; list != nil {
				if indented[string(line)] == nil {
					indented[string(line)] = indent(list, line[:len(line)-len(mark)])
				}
				line = indented[string(line)]
			}
			parts = append(parts, line)
		}
		return slices.Concat(parts...)
	}
}

func indent(text, spaces []byte) (b []byte) {
	for line := range bytes.Lines(text) {
		b = append(append(b, spaces...), line...)
	}
	return b
}
