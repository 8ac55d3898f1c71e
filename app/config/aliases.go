package config

import (
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// A few lines with aliases can stand for gigabytes. So all of them together may expand to
// aliasSizeMax bytes, where each key and value counts as its text and nodeSize.
const (
	aliasSizeMax = 16 << 20
	nodeSize     = 16
)

// expandAliases replaces each alias with a copy of its value, and each "<<" with the keys that
// it merges. Nothing else in this package knows of them. It returns false after a problem.
func (c *treeCheck) expandAliases(root *yaml.Node) bool {
	if !c.measureAliases(root) {
		return false
	}
	c.expand(root)
	return true
}

// measureAliases reports whether the aliases stay within the limit. It makes no copies.
func (c *treeCheck) measureAliases(root *yaml.Node) bool {
	sizes, total := map[*yaml.Node]int{}, 0 // of the anchors, and of the aliases so far
	var size func(n *yaml.Node) int         // -1 after a problem
	size = func(n *yaml.Node) int {
		if n.Kind == yaml.AliasNode {
			known, complete := sizes[n.Alias]
			if total += known; !complete {
				c.report(n, fmt.Sprintf("alias %s is inside its own anchor", quote("*"+n.Value)), "an alias of another value")
				return -1
			} else if total > aliasSizeMax {
				c.report(n, fmt.Sprintf("the aliases up to here expand to more than %d MiB", aliasSizeMax>>20), "fewer aliases, or smaller values")
				return -1
			}
			return known
		}
		sum := nodeSize + len(n.Value)
		for _, child := range n.Content {
			s := size(child)
			if s < 0 {
				return -1
			}
			sum += s
		}
		if n.Anchor != "" {
			sizes[n] = sum
		}
		return sum
	}
	return size(root) >= 0
}

// expand goes through the file in its order, so an anchor is expanded before its aliases.
func (c *treeCheck) expand(n *yaml.Node) {
	for i, child := range n.Content {
		if child.Kind != yaml.AliasNode {
			c.expand(child)
			continue
		}
		value := copyTree(child.Alias) // checks tell values apart by their nodes
		value.Line, value.Column = child.Line, child.Column
		n.Content[i] = value
	}
	if n.Kind == yaml.MappingNode {
		c.merge(n)
	}
}

func copyTree(n *yaml.Node) *yaml.Node {
	copied := *n
	copied.Content = make([]*yaml.Node, len(n.Content))
	for i, child := range n.Content {
		copied.Content[i] = copyTree(child)
	}
	return &copied
}

// merge replaces "<<" with the keys of its sections. The own keys of n count first, then those
// of the earlier section.
func (c *treeCheck) merge(n *yaml.Node) {
	at := slices.IndexFunc(n.Content, func(k *yaml.Node) bool { return k.Tag == "!!merge" })
	if at < 0 || at%2 != 0 {
		return
	}
	sections := n.Content[at+1 : at+2]
	if sections[0].Kind == yaml.SequenceNode {
		sections = sections[0].Content
	}
	has := map[string]bool{}
	for key := range entries(n) {
		if key.Tag == "!!merge" && key != n.Content[at] {
			c.report(key, "<< is used twice in one section", "a list, as in <<: [*a, *b]")
		}
		has[key.Value] = true
	}
	var merged []*yaml.Node
	for _, section := range sections {
		if section.Kind != yaml.MappingNode {
			c.report(section, "found "+kindName(section)+" instead of a section to merge", "the alias of a section, as in <<: *defaults")
		} else {
			checkKeys(section, c.warn) // one that is written here is gone before walk
		}
		for key, value := range entries(section) {
			if !has[key.Value] {
				has[key.Value], merged = true, append(merged, key, value)
			}
		}
	}
	n.Content = slices.Concat(n.Content[:at], merged, n.Content[at+2:])
}

// removeAnchorHolders removes the top-level keys that begin with "x-" and have an anchor. As in
// the files of Docker Compose, they are there only for their aliases.
func removeAnchorHolders(root *yaml.Node) {
	for i := len(root.Content) - 2; i >= 0 && root.Kind == yaml.MappingNode; i -= 2 {
		if strings.HasPrefix(root.Content[i].Value, "x-") && hasAnchor(root.Content[i+1]) {
			root.Content = slices.Delete(root.Content, i, i+2)
		}
	}
}

func hasAnchor(n *yaml.Node) bool { return n.Anchor != "" || slices.ContainsFunc(n.Content, hasAnchor) }
