package filter

import (
	"bytes"
	"net/url"
	"slices"

	"jetway/internal/pattern"
)

// condition is a header or a parameter of the query that a rule wants.
type condition struct {
	name, value string
	regex       *pattern.Pattern // in place of value
}

func newConditions(exact, patterns map[string]string, ofHeaders bool) (list []condition, err error) {
	for name, value := range exact {
		list = append(list, condition{name: name, value: value})
	}
	for name, expr := range patterns {
		flags := "(?s)"
		if ofHeaders && hasTokens(name) {
			flags = "(?is)"
		}
		regex, err := pattern.Compile(flags + expr)
		if err != nil {
			return nil, err
		}
		list = append(list, condition{name: name, regex: regex})
	}
	return list, nil
}

func (c condition) accepts(value []byte) bool {
	if c.regex != nil {
		return c.regex.Match(value)
	}
	return string(value) == c.value
}

// hasTokens reports whether a header is a list of words in any case. Jetway follows each spelling, so a rule must know all.
func hasTokens(name string) bool { return name == "upgrade" || name == "connection" }

func (c condition) acceptsToken(list []byte) bool {
	for token := range bytes.SplitSeq(list, []byte(",")) {
		token, _, _ = bytes.Cut(token, []byte(";"))
		if token = bytes.TrimSpace(token); c.accepts(token) || c.regex == nil && bytes.EqualFold(token, []byte(c.value)) {
			return true
		}
	}
	return false
}

// hasHeadersOf reports whether a request meets a rule's conditions for headers. Rules come before logins, so a header of a login is
// the client's own and does not count.
func (x *Exchange) hasHeadersOf(r *rule) bool {
	if slices.ContainsFunc(r.headers, func(c condition) bool { return x.isSetByLogin([]byte(c.name)) }) {
		return false
	}
	if !x.looksAround || len(r.headers) == 0 {
		return !slices.ContainsFunc(r.headers, x.lacksHeader)
	}
	has, known := x.hasHeaders[r]
	if !known {
		if x.hasHeaders == nil {
			x.hasHeaders = map[*rule]bool{}
		}
		has = !slices.ContainsFunc(r.headers, x.lacksHeader)
		x.hasHeaders[r] = has
	}
	return has
}

// lacksHeader reports whether a request does not meet a condition. A preflight names only the headers that its request will have.
func (x *Exchange) lacksHeader(c condition) bool {
	if x.announced != nil && hasItem(&x.Request.Header, "access-control-request-headers", c.name) {
		return false
	}
	for value, next := x.Request.FieldForRules(c.name, 0); next >= 0; value, next = x.Request.FieldForRules(c.name, next) {
		if c.accepts(value) || hasTokens(c.name) && c.acceptsToken(value) {
			return false
		}
	}
	return true
}

func (x *Exchange) lacksParameter(c condition) bool {
	for name, value := range x.parameters {
		if string(name) == c.name {
			if value, ok := decodeQuery(value); ok && c.accepts(value) {
				return false
			}
		}
	}
	return true
}

// parameters returns the decoded names of the query's parameters, and their values as they were sent.
func (x *Exchange) parameters(yield func(name, value []byte) bool) {
	for parameter := range bytes.SplitSeq(x.Request.Query, []byte("&")) {
		name, value, _ := bytes.Cut(parameter, []byte("="))
		if name, ok := decodeQuery(name); ok && !yield(name, value) {
			return
		}
	}
}

func decodeQuery(sent []byte) (_ []byte, ok bool) {
	if !bytes.ContainsAny(sent, "%+") {
		return sent, true
	}
	text, err := url.QueryUnescape(string(sent))
	return []byte(text), err == nil
}
