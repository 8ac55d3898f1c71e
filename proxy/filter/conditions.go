package filter

import (
	"bytes"
	"net/url"
	"regexp"
)

// condition is a header or a parameter of the query that a rule wants.
type condition struct {
	name, value string
	regex       *regexp.Regexp // in place of value
}

func newConditions(exact, patterns map[string]string) (list []condition, err error) {
	for name, value := range exact {
		list = append(list, condition{name: name, value: value})
	}
	for name, pattern := range patterns {
		regex, err := regexp.Compile("(?s)" + pattern)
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

func (x *Exchange) lacksHeader(c condition) bool {
	for value, next := x.Request.Field(c.name, 0); next >= 0; value, next = x.Request.Field(c.name, next) {
		if c.accepts(value) {
			return false
		}
	}
	return true
}

func (x *Exchange) lacksParameter(c condition) bool {
	for parameter := range bytes.SplitSeq(x.Request.Query, []byte("&")) {
		name, value, _ := bytes.Cut(parameter, []byte("="))
		if name, ok := decodeQuery(name); ok && string(name) == c.name {
			if value, ok := decodeQuery(value); ok && c.accepts(value) {
				return false
			}
		}
	}
	return true
}

func decodeQuery(sent []byte) (_ []byte, ok bool) {
	if !bytes.ContainsAny(sent, "%+") {
		return sent, true
	}
	text, err := url.QueryUnescape(string(sent))
	return []byte(text), err == nil
}
