package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// SizeMax is the largest size of a configuration file.
const SizeMax = yamlSizeMax

const (
	yamlSizeMax  = 8 << 20 // largest YAML file in bytes
	yamlDepthMax = 16      // largest nesting of sections and lists; a valid file needs 9 levels
)

// parseTree parses data as one YAML document without tags and
// duplicate keys, and expands its aliases. It returns the root, all problems and warnings. The root is nil if the
// file cannot be parsed. expectedContent is for the message about an
// empty file.
func parseTree(file string, data []byte, expectedContent string) (_ *yaml.Node, problems, warnings Problems) {
	if len(data) > yamlSizeMax {
		return nil, Problems{{File: file, Line: 1, Column: 1, Message: fmt.Sprintf("the file is larger than %d MiB", yamlSizeMax>>20), Expected: "a smaller file"}}, nil
	}
	return parseTreeOfAnySize(file, data, expectedContent)
}

func parseTreeOfAnySize(file string, data []byte, expectedContent string) (_ *yaml.Node, problems, warnings Problems) {
	data, err := text.Normalize(data)
	if err != nil {
		e := problem.Of(err)
		return nil, Problems{{File: file, Line: 1, Column: 1, Message: "the file " + e.What, Expected: e.Want}}, nil
	}
	if p, bad := checkText(data, expectedContent); bad {
		p.File = file
		return nil, Problems{p}, nil
	}
	root, p := parseDocument(withYAMLEscapes(data), expectedContent)
	if root == nil {
		p.File = file
		return nil, Problems{p}, nil
	}
	c := treeCheck{file: file, loneTags: findLoneTags(data)}
	if !c.expandAliases(root) {
		return nil, c.problems, nil
	}
	c.walk(root, 1)
	removeAnchorHolders(root)
	if c.tooDeep {
		root = nil
	}
	return root, c.problems, c.warnings
}

// checkText rejects data that is not plain UTF-8 text.
func checkText(data []byte, expectedContent string) (_ Problem, bad bool) {
	at1 := func(what, expected string) (Problem, bool) {
		return Problem{Line: 1, Column: 1, Message: what, Expected: expected}, true
	}
	switch {
	case IsFromWSO2(data):
		return at1("this file is for the WSO2 Elastic Load Balancer", `the output of "jetway convert", with this file as its argument`)
	case len(bytes.TrimSpace(data)) == 0:
		return at1("the file is empty", expectedContent)
	}
	line, column := 1, 1
	for i := 0; i < len(data); {
		r, n := utf8.DecodeRune(data[i:])
		p := Problem{Line: line, Column: column}
		switch {
		case r == utf8.RuneError && n == 1:
			p.Message, p.Expected = fmt.Sprintf("byte 0x%02x is not UTF-8", data[i]), "UTF-8 text"
			return p, true
		case !printable(r):
			p.Message, p.Expected = fmt.Sprintf("character %U is not allowed", r), "printable text"
			return p, true
		case isLineEnd(r):
			line, column = line+1, 1
		default:
			column++
		}
		i += n
	}
	return Problem{}, false
}

// IsFromWSO2 reports whether the file is for the load balancer of WSO2, which also
// called it loadbalancer.conf: it begins with "loadbalancer {". Version 1 used XML.
func IsFromWSO2(data []byte) bool {
	for line := range bytes.Lines(data) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			name, _, isBlock := bytes.Cut(line, []byte("{"))
			name = bytes.TrimSpace(name)
			return isBlock && (string(name) == "loadbalancer" || string(name) == "services") || line[0] == '<' && bytes.Contains(data, []byte("<loadBalancerConfig"))
		}
	}
	return false
}

// printable reports whether YAML allows the character in a file.
func printable(r rune) bool {
	return r == '\t' || r == '\n' || r == '\r' || r == '\u0085' ||
		r >= ' ' && r <= '~' || r >= '\u00a0' && r != '\ufeff' && r != '\ufffe' && r != '\uffff'
}

// withYAMLEscapes replaces the escapes of JSON that the parser refuses: that of a slash, and the pair for a character such as an emoji.
func withYAMLEscapes(data []byte) []byte {
	if bytes.IndexByte(data, '\\') < 0 || !json.Valid(data) {
		return data
	}
	escape := regexp.MustCompile(`\\[\\/]|\\u[dD][89abAB]..\\u[dD][c-fC-F]..`)
	return escape.ReplaceAllFunc(data, func(found []byte) []byte {
		var s string
		json.Unmarshal([]byte(`"`+string(found)+`"`), &s) // the whole is valid
		return fmt.Appendf(nil, `\U%08x`, []rune(s)[0])
	})
}

// parseDocument returns the root of the only document. If it returns nil, the
// problem says why.
func parseDocument(data []byte, expectedContent string) (*yaml.Node, Problem) {
	dec := yaml.NewDecoder(bytes.NewReader(data))
	doc, err := decodeNode(dec)
	if errors.Is(err, io.EOF) || err == nil && len(doc.Content) == 0 {
		return nil, Problem{Line: 1, Column: 1, Message: "the file contains only comments", Expected: expectedContent}
	}
	if err != nil {
		return nil, diagnoseSyntaxError(data, err)
	}
	next, err := decodeNode(dec)
	switch {
	case errors.Is(err, io.EOF):
		return doc.Content[0], Problem{}
	case err != nil:
		return nil, diagnoseSyntaxError(data, err)
	}
	return nil, Problem{Line: next.Line, Column: next.Column, Message: "a second YAML document begins here", Expected: "one document per file"}
}

// decodeNode reads the next document. The YAML parser could panic on a strange
// file. This must not stop a running load balancer, so decodeNode returns an
// error instead.
func decodeNode(dec *yaml.Decoder) (n *yaml.Node, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("yaml: %v", r)
		}
	}()
	n = new(yaml.Node)
	return n, dec.Decode(n)
}

// treeCheck finds problems that do not depend on the meaning of the keys.
type treeCheck struct {
	file     string
	loneTags map[[2]int]bool // see findLoneTags
	problems Problems
	warnings Problems
	tooDeep  bool
}

// findLoneTags returns the line and column of each "! ". Before a value, the parser drops it without a trace.
func findLoneTags(data []byte) map[[2]int]bool {
	found, line, column := map[[2]int]bool{}, 1, 0
	for i, r := range string(data) {
		if column++; isLineEnd(r) {
			line, column = line+1, 0
		} else if r == '!' && bytes.HasPrefix(data[i:], []byte("! ")) {
			found[[2]int{line, column}] = true
		}
	}
	return found
}

// isLineEnd reports whether a character ends a line of YAML.
func isLineEnd(r rune) bool { return r == '\n' || r == '\u0085' || r == '\u2028' || r == '\u2029' }

func (c *treeCheck) warn(n *yaml.Node, what, expected string) {
	c.warnings.add(Problem{File: c.file, Line: n.Line, Column: n.Column, Message: what, Expected: expected})
}

func (c *treeCheck) report(n *yaml.Node, what, expected string) {
	c.problems.add(Problem{File: c.file, Line: n.Line, Column: n.Column, Message: what, Expected: expected})
}

func (c *treeCheck) walk(n *yaml.Node, depth int) {
	if depth > yamlDepthMax {
		if !c.tooDeep {
			c.report(n, fmt.Sprintf("sections and lists are nested deeper than %d", yamlDepthMax), "fewer levels")
		}
		c.tooDeep = true
		return
	}
	if n.Style&yaml.TaggedStyle != 0 {
		c.report(n, fmt.Sprintf("tag %s is not supported", quote(n.Tag)), "only the value, or quotes around a text that begins with !")
	} else if c.loneTags[[2]int{n.Line, n.Column}] {
		c.warn(n, `YAML drops this "!", so it negates nothing`, "only the value, or quotes around a text that begins with !")
	}
	if n.Kind == yaml.MappingNode {
		checkKeys(n, c.report)
	}
	for _, child := range n.Content {
		c.walk(child, depth+1)
	}
}

// checkKeys reports keys that are not text and duplicate keys.
func checkKeys(n *yaml.Node, report func(n *yaml.Node, what, expected string)) {
	first := make(map[string]*yaml.Node, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		k := n.Content[i]
		if k.Kind != yaml.ScalarNode {
			report(k, "found "+kindName(k)+" instead of a key", "a word and a colon, or quotes around a text that begins with [ or {")
			continue
		}
		if f := first[k.Value]; f != nil {
			report(k, fmt.Sprintf("key %s is defined twice, first at line %d column %d", quote(k.Value), f.Line, f.Column), "each key once")
			continue
		}
		first[k.Value] = k
	}
}

// kindName describes a node for messages.
func kindName(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "a section"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case n.Kind == yaml.ScalarNode && n.Tag == "!!null":
		return "nothing"
	}
	return quoteValue(n.Value)
}

// quoteValue is quote for a value, which can be a URL or DSN with a password.
func quoteValue(s string) string {
	if hasPassword(s) {
		return "a text with a password"
	}
	return quote(s)
}

func hasPassword(s string) bool {
	return regexp.MustCompile(`(^|=|:-)[\w.@%+-]*:.+@|(?i:password) *=`).MatchString(s[:min(len(s), 4096)]) // quote shows far less
}
