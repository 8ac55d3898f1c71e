package config

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/internal/value"
)

// This file turns the other ways to write a list or a switch into the one that the decoder reads. A text that is valid
// as it stands always keeps its meaning.

// isWordList reports whether k is a list whose elements have no blanks, so that one text can have several.
func (k *key) isWordList() bool {
	return k.isList && !k.isSection() && k.kind.name != "text" && k.kind.name != "path"
}

// splitList returns n as a sequence with one element in each node. n can be one text, or a sequence whose
// variables have several elements. It does not change n, which can be an alias.
func (d *decoder) splitList(k *key, n *yaml.Node) *yaml.Node {
	if !k.isWordList() {
		return n
	}
	d.checkComments(k, n)
	var elements []*yaml.Node
	switch n.Kind {
	case yaml.ScalarNode:
		// An empty variable must not switch off allow_from, and "off" is not the name of a cookie.
		text, _, wrong := expandVariables(n.Value, d.lookupEnv)
		if _, err := value.Bool(text); n.Tag == "!!null" || wrong == nil && (err == nil || text == "none" || len(value.List(text)) == 0) {
			return n
		}
		elements = d.splitElement(k, n)
	case yaml.SequenceNode:
		for _, element := range n.Content {
			text, expanded, _ := expandVariables(element.Value, d.lookupEnv)
			if _, err := k.kind.parse(k, text); err == nil || !expanded {
				elements = append(elements, element)
			} else {
				elements = append(elements, d.splitElement(k, element)...)
			}
		}
		if slices.Equal(elements, n.Content) {
			return n
		}
	default:
		return n
	}
	return d.inPlaceOf(n, &yaml.Node{Kind: yaml.SequenceNode, Content: elements})
}

// checkComments refuses a comment in a list whose lines YAML has joined, because it would hide all later elements.
func (d *decoder) checkComments(k *key, n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.Style&yaml.LiteralStyle == 0 && value.HasComment(n.Value) {
		d.problem(n, k.name+" has a comment in a text whose lines YAML joins", `"|" before the lines, or a list with "-"`)
	}
}

// inPlaceOf gives a new node the position of one in the file, for messages.
func (d *decoder) inPlaceOf(written, n *yaml.Node) *yaml.Node {
	n.Line, n.Column = written.Line, written.Column
	path := d.pathOf(written)
	d.nodePaths[n] = path
	return n
}

// splitElement returns a node for each word of n, at least one.
func (d *decoder) splitElement(k *key, n *yaml.Node) (nodes []*yaml.Node) {
	text, expanded, _ := expandVariables(n.Value, d.lookupEnv) // scalar reports its error
	words := value.List(text)
	if len(words) == 0 || words[0] == text {
		return []*yaml.Node{n}
	}
	if expanded {
		d.environment.add(k.name, text, n.Value)
	}
	for _, word := range words {
		nodes = append(nodes, d.inPlaceOf(n, textNode(escapeVariables(word))))
	}
	return nodes
}

// joinList returns a sequence as one text, for a kind that has several values in one.
func (d *decoder) joinList(k *key, n *yaml.Node) *yaml.Node {
	if k.kind.isList {
		d.checkComments(k, n)
	}
	if !k.kind.isList || n.Kind != yaml.SequenceNode || len(n.Content) == 0 {
		return n
	}
	var texts []string
	for _, element := range n.Content {
		if element.Kind != yaml.ScalarNode || element.Tag == "!!null" {
			return n
		}
		texts = append(texts, element.Value)
	}
	return d.inPlaceOf(n, textNode(strings.Join(texts, ",")))
}

// switchOf returns "true" or "false" for a word that switches the filter k on or off, and other words as they are.
func (d *decoder) switchOf(k *key, word string) string {
	on, err := value.Bool(word)
	if err != nil {
		return word
	}
	if short := k.find(k.tag.Get("short")); short != nil {
		k = short
	}
	if k.kind.parse != nil && !k.isList && k.kind.name != "duration" { // "cache: 0" is no ttl
		if _, err := k.kind.parse(k, word); err == nil && (k.kind.name != "file" || !isMissing(filepath.Join(d.dir, word))) {
			return word
		}
	}
	return strconv.FormatBool(on)
}
