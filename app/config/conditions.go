package config

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"jetway/internal/pattern"
	"jetway/proxy/filter"
)

// This file warns of conditions that are valid, but do not match what they seem to. The login of such a rule keeps nobody out.

// usualPaths returns the pattern for paths as rules see them, without the characters that only a further escape leaves there.
func usualPaths() *pattern.Pattern {
	p, _ := pattern.Compile(`^(?:\*|/|(?:/(?:[^/?;%]|%2F)+)+/?)$`) // it is valid
	return p
}

func (d *decoder) checkConditions(r *filter.Rule, usualPath *pattern.Pattern) {
	m := &r.Match
	warn := func(why, expected string) { d.warn(d.at(r), "the rule misses its requests, because "+why, expected) }
	if path := m.Path + m.Prefix; looksLikePattern(path) {
		warn(quote(path)+" counts as plain text", "one plain path, or path_regex")
	}
	if m.Regex != "" {
		if own, err := r.PathPattern(); err == nil && !pattern.MayOverlap(usualPath, own) {
			warn("path_regex sees only the path: decoded, from its first /, and without // and ;parameters", "an expression for such a path; for the query, query_params")
		}
	}
	if hasBlankAtBar(m.Regex) {
		warn("the blank beside | in path_regex counts, and YAML makes one of a line break", `one line without it, or \x20 for a blank`)
	}
	for _, method := range m.Methods {
		if method == "ALL" || method == "ANY" {
			warn(method+" counts as the name of one method", "no methods, which means any")
		} else if method == "TRACE" && len(m.Methods) == 1 {
			warn("Jetway refuses TRACE before all rules", "another method, or no rule")
		} else if method == "CONNECT" && len(m.Methods) == 1 {
			warn("WebSockets count as GET in all protocols", "headers: {Upgrade: websocket}")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		value := m.Headers[name]
		hasOwnStars := strings.HasPrefix(name, "accept") || strings.HasPrefix(name, "if-")
		switch {
		case strings.Trim(value, " \t\r\n") != value:
			warn("the value of "+quote(name)+" begins or ends with a blank", "the value without it")
		case strings.Trim(value, "*") != value && !hasOwnStars:
			warn("the * in the value of "+quote(name)+" counts as plain text", "headers_regex")
		case strings.HasPrefix(value, "^"):
			warn("the value of "+quote(name)+" counts as plain text", "headers_regex")
		case name == "cookie":
			warn("the header has all cookies of the client", "headers_regex, such as {Cookie: '(^|; )beta=1(;|$)'}")
		case name == "host" && strings.HasSuffix(value, ".") && r.IgnoresCase():
			warn("clients can leave out the last dot of Host", "the name without it")
		case name == "host" && strings.LastIndexByte(value, ':') > strings.LastIndexByte(value, ']'):
			warn("clients choose the port in Host", "the name without a port, and an IPv6 address in brackets")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.Query)) {
		value := m.Query[name]
		text := name + "=" + value
		switch plain, err := url.PathUnescape(text); {
		case err == nil && plain != text:
			warn("it sees the parameter "+quote(name)+" decoded", "its name and value without escapes")
		case strings.ContainsAny(name, "?=&"):
			warn(quote(name)+" counts as the name of one parameter", "NAME: value")
		case strings.Trim(value, "*") != value, strings.HasPrefix(value, "^"):
			warn("the value of "+quote(name)+" counts as plain text", "query_params_regex, unless this very value is meant")
		}
	}
}

// hasBlankAtBar reports whether an alternative of a regular expression begins or ends with a blank.
func hasBlankAtBar(expr string) bool {
	for i, inClass := 0, false; i < len(expr)-1; i++ {
		switch pair := expr[i : i+2]; {
		case pair[0] == '\\':
			i++
		case inClass && pair == "[:":
			i += strings.Index(expr[i:], ":]") + 1
		case pair[0] == '[', pair[0] == ']':
			inClass = pair[0] == '['
		case !inClass && (pair == "| " || pair == " |"):
			return true
		}
	}
	return false
}

func (d *decoder) checkPathsOfHosts(cl *clusterAt) {
	for _, host := range cl.Hosts {
		if _, path, _ := strings.Cut(host, "/"); looksLikePattern("/" + path) {
			d.warn(cl.at, fmt.Sprintf("the path of %s counts as plain text", quote(host)), "a plain path, or a rule with path_regex")
		}
	}
}

// looksLikePattern reports whether a path seems to have a placeholder, a regular expression or a second path.
func looksLikePattern(path string) bool {
	has := func(part string) bool { return strings.Contains(path, part) }
	return strings.ContainsAny(path, "{|^<") || strings.TrimRight(path, "$ ") != path || slices.ContainsFunc([]string{"/:", "/[", "/(", ".+", "]+", ",/", " /"}, has)
}
