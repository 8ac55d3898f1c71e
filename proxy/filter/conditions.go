package filter

import (
	"bytes"
	"encoding/hex"
	"slices"

	"jetway/internal/pattern"
	"jetway/internal/value"
	"jetway/proxy/http1"
)

// condition is a header or a parameter of the query that a rule wants.
type condition struct {
	name, value string
	regex       *pattern.Pattern // in place of value
	onlyFirst   bool             // later values of the parameter do not count
}

func newConditions(exact, patterns map[string]string, ofHeaders bool) (list []condition, err error) {
	for name, wanted := range exact {
		if ofHeaders && name == "host" {
			wanted = value.ASCIIHost(wanted)
		}
		list = append(list, condition{name: name, value: wanted})
	}
	for name, expr := range patterns {
		flags := "(?s)"
		if ofHeaders && isFollowed(name) {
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

// isFollowed reports whether Jetway itself follows a header in several spellings, so that a rule must know all.
func isFollowed(name string) bool {
	switch name {
	case "upgrade", "connection", "expect", "te", "transfer-encoding", "host", "x-forwarded-proto", "x-forwarded-host", "x-forwarded-port":
		return true
	}
	return false
}

func (c condition) acceptsWord(word []byte) bool {
	return c.accepts(word) || c.regex == nil && http1.EqualFold(word, c.value)
}

// trimLatin1 returns a header's value for members that also remove the blanks of Latin-1 from its ends, as waitress does; nil: it has none.
func trimLatin1(sent []byte) []byte {
	isBlank := func(b byte) bool { return b <= ' ' || b == 0x85 || b == 0xa0 }
	value := sent
	for len(value) > 0 && isBlank(value[0]) {
		value = value[1:]
	}
	for len(value) > 0 && isBlank(value[len(value)-1]) {
		value = value[:len(value)-1]
	}
	if len(value) == len(sent) {
		return nil
	}
	return value
}

func (c condition) acceptsTrimmed(sent []byte) bool {
	value := trimLatin1(sent)
	return value != nil && c.accepts(value)
}

func (c condition) acceptsToken(list []byte) bool {
	for token := range bytes.SplitSeq(list, []byte(",")) {
		token, _, _ = bytes.Cut(token, []byte(";"))
		if c.acceptsWord(bytes.TrimSpace(token)) {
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
	lacks := func(c condition) bool { return !x.hasHeader(c, r.protects) }
	if !x.looksAround || len(r.headers) == 0 {
		return !slices.ContainsFunc(r.headers, lacks)
	}
	has, known := x.hasHeaders[r]
	if !known {
		if x.hasHeaders == nil {
			x.hasHeaders = map[*rule]bool{}
		}
		has = !slices.ContainsFunc(r.headers, lacks)
		x.hasHeaders[r] = has
	}
	return has
}

// hasHeader reports whether a request meets a condition. A preflight names only the headers that its request will have.
// With anySpelling, X_A counts as X-A, as it does for some members.
func (x *Exchange) hasHeader(c condition, anySpelling bool) bool {
	r := x.Request
	if x.announced != nil && hasItem(&r.Header, "access-control-request-headers", c.name) {
		return true
	}
	if value, is := x.valueOfProxy(c.name); is { // another site writes these headers for all its clients
		return len(value) > 0 && (x.FromProxy || !x.FromSite) && !slices.Contains(x.AddedBySite, c.name) &&
			(c.accepts(value) || isFollowed(c.name) && c.acceptsWord(value) || c.name == "x-forwarded-host" && c.acceptsWord(nameOfHost(value)))
	}
	if c.name == "host" && len(r.Host) > 0 && c.acceptsWord(r.Host) {
		return true
	}
	for i := range r.Fields {
		f := &r.Fields[i]
		isNamed := len(f.Name) == len(c.name) && (http1.EqualFold(f.Name, c.name) || anySpelling && http1.SameHeader(f.Name, c.name))
		if isNamed && f.CountsForRules() && (c.accepts(f.Value) || anySpelling && c.acceptsTrimmed(f.Value) || isFollowed(c.name) && c.acceptsToken(f.Value)) {
			return true
		}
	}
	return false
}

// nameOfHost returns a host without its port and its last dot.
func nameOfHost(host []byte) []byte {
	if i := bytes.LastIndexByte(host, ':'); i > bytes.LastIndexByte(host, ']') {
		host = host[:i]
	}
	return bytes.TrimSuffix(host, []byte("."))
}

// valueOfProxy returns the value that members get, if name is that of such a header of a trusted proxy. Other lines and items can be the client's.
func (x *Exchange) valueOfProxy(name string) (value []byte, is bool) {
	switch name {
	case "x-forwarded-proto":
		return x.Forwarding.Proto, true
	case "x-forwarded-host":
		return x.Forwarding.Host, true
	case "x-forwarded-port":
		return x.Forwarding.Port, true
	case "x-request-id":
		return x.Request.ID, true
	}
	return nil, false
}

// decodeQuery decodes a name or value. Like most members, it keeps a % that begins no escape.
func decodeQuery(sent []byte) []byte {
	if !bytes.ContainsAny(sent, "%+") {
		return sent
	}
	text := make([]byte, 0, len(sent))
	for i := 0; i < len(sent); i++ {
		c := [1]byte{sent[i]}
		if c[0] == '+' {
			c[0] = ' '
		} else if c[0] == '%' && i+2 < len(sent) {
			if n, _ := hex.Decode(c[:], sent[i+1:i+3]); n == 1 {
				i += 2
			}
		}
		text = append(text, c[0])
	}
	return text
}
