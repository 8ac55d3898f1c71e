package tenant

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Rule is one place in a request that can have the tenant's name. Exactly one
// field must be set.
type Rule struct {
	// fixed segments, then `{tenant}`; with `**` at the beginning it matches anywhere in the path.
	// A path in `rules` reserves no name, so refuse names such as `admin` in your own sign-up.
	// The first match in a path counts. Fixed segments count only in this case, so an application that ignores case, like Express, must go by `X-Tenant-Name`, and so must one that reads `acme.json` as `acme`, like Rails, or that keeps empty segments, like Jetty
	Path string `key:"path,optional" is:"path pattern"`
	// such as `{tenant}.apps.example.com`, where the tenant can be several labels
	Host string `key:"host,optional"`
	// name of a header; accepted only from trusted_proxies, and removed from all other requests
	Header string `key:"header,optional" is:"header field"`
	// name of a cookie; accepted only from trusted_proxies. A request gets 400 if a similar name, such as `Org.id` for `org_id`, or the name within another cookie, has anything but the same tenant. Alone, the name in another case is no tenant, although ASP.NET reads it
	Cookie string `key:"cookie,optional"`
	// name of a query parameter; used only if no other rule finds a name. Members can miss it after 1,000 others, or read an array for `org[x]`. Use a name without brackets. Jetway reads no body, so an application that also takes the name from a form must go by `X-Tenant-Name`
	Query string `key:"query,optional"`
	// a claim of a verified [token](credentials.md#tokens); one with padding (`=`) gets 401
	JWT *JWT `key:"jwt"`
	// an [API key](credentials.md#api-keys) that the directory knows
	APIKey *APIKey `key:"api_key"`
	// a part of the client's verified [certificate](credentials.md#client-certificates).
	// The 401 for one that names no tenant, several, or an invalid name does not show its subject. After a rename, it speaks of an earlier tenant.
	// With the token of another tenant, the request gets 400 for naming its tenant more than once
	ClientCert *ClientCert `key:"client_cert"`
}

// String returns the kind and the value, such as "path **/t/{tenant}/".
func (r Rule) String() string {
	switch {
	case r.Path != "":
		return "path " + r.Path
	case r.Host != "":
		return "host " + r.Host
	case r.Header != "":
		return "header " + r.Header
	case r.Cookie != "":
		return "cookie " + r.Cookie
	}
	return "query " + r.Query
}

// Request has the parts of a request that can name its tenant.
type Request struct {
	Host    []byte // lower case, without port
	Path    []byte // as sent; PathAmbiguity must have accepted it
	Query   []byte // without "?"
	Fields  Fields // nil: none
	Trusted bool   // the client is a trusted proxy, so its headers count
	Now     int64  // Unix nanoseconds
}

// Fields are the headers of a request.
type Fields interface {
	// Field returns the value of the first header with this name, at or after
	// position from, and the next position. name must be in lower case. next is -1
	// if there is none.
	Field(name string, from int) (value []byte, next int)
}

// maxSegments is the largest number of fixed segments in a path pattern.
const maxSegments = 16

// Identifier is a compiled list of rules.
type Identifier struct {
	rules  []rule
	proves bool // there is also a rule for a credential
}

// rule is a compiled Rule.
type rule struct {
	query     []byte   // name of the parameter
	header    string   // name of the header, in lower case
	cookie    []byte   // name of the cookie
	prefix    []byte   // fixed part of the host before {tenant}, with the dot
	suffix    []byte   // fixed part after {tenant}, with the dot; nil: not a host rule
	anywhere  bool     // the path pattern begins with "**"
	literals  [][]byte // path segments before {tenant}, decoded
	fixedPath []byte   // the same segments as one string, as in most paths: "/", "/t/", "/a/b/"
	text      string   // kind and value, as configured
}

// isPath reports whether this is a rule for the path.
func (r *rule) isPath() bool {
	return r.query == nil && r.header == "" && r.cookie == nil && r.suffix == nil
}

// NewIdentifier compiles rules.
func NewIdentifier(rules []Rule) (*Identifier, error) {
	id := &Identifier{}
	var last []rule
	for _, c := range rules {
		if c.Proves() {
			id.proves = true
			continue
		}
		compiled, err := compileRule(c)
		if err != nil {
			return nil, err
		}
		compiled.text = c.String()
		if compiled.query != nil {
			last = append(last, compiled)
			continue
		}
		id.rules = append(id.rules, compiled)
	}
	id.rules = append(id.rules, last...)
	return id, nil
}

// IsEmpty reports whether it was made without any rule.
func (id *Identifier) IsEmpty() bool { return len(id.rules) == 0 && !id.proves }

// FindsAtAnyHost reports whether a request can name a tenant otherwise than by its host.
func (id *Identifier) FindsAtAnyHost() bool {
	return id.proves || slices.ContainsFunc(id.rules, func(r rule) bool { return r.suffix == nil })
}

func compileRule(c Rule) (rule, error) {
	set := 0
	for _, s := range [...]string{c.Path, c.Host, c.Header, c.Cookie, c.Query} {
		if s != "" {
			set++
		}
	}
	if set != 1 {
		return rule{}, fmt.Errorf("cannot use identify rule %+v: expected exactly one of path, host, header, cookie and query", struct{ Path, Host, Header, Cookie, Query string }{c.Path, c.Host, c.Header, c.Cookie, c.Query})
	}
	switch {
	case c.Query != "":
		if strings.ContainsAny(c.Query, "&=#%+; ") {
			return rule{}, fmt.Errorf("cannot use query parameter %q: expected its plain name", c.Query)
		}
		return rule{query: []byte(c.Query)}, nil
	case c.Header != "":
		if !isToken(c.Header) {
			return rule{}, fmt.Errorf("cannot use header field %q: expected the name of a field", c.Header)
		}
		return rule{header: strings.ToLower(c.Header)}, nil
	case c.Cookie != "":
		if !isToken(c.Cookie) {
			return rule{}, fmt.Errorf("cannot use cookie %q: expected the name of a cookie", c.Cookie)
		}
		return rule{cookie: []byte(c.Cookie)}, nil
	case c.Host != "":
		return compileHost(c.Host)
	}
	return compilePath(c.Path)
}

// isToken reports whether s is a token (RFC 9110, 5.6.2).
func isToken(s string) bool {
	for _, c := range []byte(s) {
		if c <= ' ' || c >= 0x7f || strings.IndexByte(`"(),/:;<=>?@[\]{}`, c) >= 0 {
			return false
		}
	}
	return s != "" && len(s) <= 64
}

func compileHost(pattern string) (rule, error) {
	lower := strings.ToLower(pattern)
	prefix, suffix, ok := strings.Cut(lower, "{tenant}")
	if !ok || len(suffix) < 2 || suffix[0] != '.' || prefix != "" && !strings.HasSuffix(prefix, ".") ||
		prefix != "" && !ValidName(strings.TrimSuffix(prefix, ".")) || !ValidName(suffix[1:]) || strings.HasSuffix(suffix, ".") {
		return rule{}, fmt.Errorf("cannot use host pattern %q: expected {tenant} followed by a domain name, such as \"{tenant}.apps.example.com\"", pattern)
	}
	return rule{prefix: []byte(prefix), suffix: []byte(suffix)}, nil
}

func compilePath(path string) (rule, error) {
	segments := strings.Split(strings.TrimSuffix(strings.TrimPrefix(path, "/"), "/"), "/")
	var r rule
	if segments[0] == "**" {
		r.anywhere, segments = true, segments[1:]
	}
	if len(segments) == 0 || len(segments) > maxSegments || segments[len(segments)-1] != "{tenant}" {
		return rule{}, fmt.Errorf("cannot use path pattern %q: expected fixed segments followed by {tenant}, such as \"**/t/{tenant}/\"", path)
	}
	for _, s := range segments[:len(segments)-1] {
		if s == "" || strings.ContainsAny(s, "*{}%;?#\\") {
			return rule{}, fmt.Errorf("cannot use path pattern %q: segment %q is not a plain word", path, s)
		}
		r.literals = append(r.literals, []byte(s))
	}
	if r.anywhere && len(r.literals) == 0 {
		return rule{}, fmt.Errorf("cannot use path pattern %q: \"**\" needs a fixed segment before {tenant}", path)
	}
	r.fixedPath = append(bytes.Join(append([][]byte{nil}, r.literals...), []byte("/")), '/')
	return r, nil
}

// AllNames returns what each rule finds in a request, and not only the first one.
func (id *Identifier) AllNames(req *Request) (names []string) {
	for i := range id.rules {
		var f Found
		if id.rules[i].find(&f, req) && f.nameLength > 0 {
			names = append(names, string(f.Name()))
		}
	}
	return names
}

// Addresses returns the host names, and the beginnings of paths, by which a request names a tenant.
func (id *Identifier) Addresses(name string) (hosts, paths []string) {
	for i := range id.rules {
		if r := &id.rules[i]; r.suffix != nil {
			hosts = append(hosts, string(r.prefix)+name+string(r.suffix))
		} else if r.isPath() && !r.anywhere {
			paths = append(paths, string(r.fixedPath)+name)
		}
	}
	return hosts, paths
}

// PathsAnywhere returns the shortest paths by which the rules with "**" name a tenant. Addresses lacks them.
func (id *Identifier) PathsAnywhere(name string) (paths []string) {
	for i := range id.rules {
		if r := &id.rules[i]; r.anywhere {
			paths = append(paths, string(r.fixedPath)+name)
		}
	}
	return paths
}

// Find finds the name of the tenant and stores it in f, decoded and in lower
// case. An invalid or ambiguous name is stored as empty. It reports whether any
// rule found a name.
func (id *Identifier) Find(f *Found, req *Request) bool {
	f.nameLength, f.rule, f.ambiguous, f.by = 0, 0, false, id
	for i := range id.rules {
		if id.rules[i].find(f, req) {
			f.rule = uint8(i + 1)
			if f.ambiguous {
				f.nameLength = 0
			}
			return true
		}
	}
	return false
}

// DependsOnHeader reports whether a wanted header could have named another tenant for the same URL. It gets names in lower case.
func (f *Found) DependsOnHeader(wanted func(name string) bool) bool {
	for i := 0; f.by != nil && i < len(f.by.rules) && (f.rule == 0 || i < int(f.rule)); i++ {
		if r := &f.by.rules[i]; r.header != "" && wanted(r.header) || r.cookie != nil && wanted("cookie") {
			return true
		}
	}
	return false
}

// IsAmbiguous reports whether members could read different names where Find has found one.
func (f *Found) IsAmbiguous() bool { return f.ambiguous }

// MatchedRule returns the rule that found the name in f, "" if none did. f must
// be from Find or Resolve with this Identifier.
func (id *Identifier) MatchedRule(f *Found) string {
	if f.rule == 0 || int(f.rule) > len(id.rules) {
		return ""
	}
	return id.rules[f.rule-1].text
}

// find stores the name in f and reports whether the rule found one.
func (r *rule) find(f *Found, req *Request) bool {
	var value []byte
	var ok bool
	switch {
	case r.query != nil:
		return r.findQuery(f, req)
	case r.suffix != nil:
		value, ok = r.hostValue(req.Host)
	case r.isPath():
		value, ok = r.pathValue(req.Path)
	case req.Trusted && req.Fields != nil:
		return r.findField(f, req.Fields)
	}
	if ok {
		f.setName(value)
	}
	return ok
}

// hostValue returns the labels of a host at the place of {tenant}.
func (r *rule) hostValue(host []byte) ([]byte, bool) {
	n := len(host) - len(r.suffix)
	if n <= len(r.prefix) || !bytes.HasSuffix(host, r.suffix) || !bytes.HasPrefix(host, r.prefix) {
		return nil, false
	}
	return host[len(r.prefix):n], true
}

// pathValue returns the segment of a path at the place of {tenant}.
func (r *rule) pathValue(path []byte) ([]byte, bool) {
	if isPlainPath(path) {
		return r.plainValue(path)
	}
	return r.segmentValue(path)
}

// isPlainPath reports whether a path has no escapes, parameters or empty
// segments. This is true for most paths, and makes the search simple.
func isPlainPath(path []byte) bool {
	return bytes.IndexByte(path, '%') < 0 && bytes.IndexByte(path, ';') < 0 && !bytes.Contains(path, []byte("//"))
}

// plainValue is pathValue for plain paths.
func (r *rule) plainValue(path []byte) ([]byte, bool) {
	at := 0
	if r.anywhere {
		at = bytes.Index(path, r.fixedPath)
	} else if !bytes.HasPrefix(path, r.fixedPath) {
		at = -1
	}
	if at < 0 {
		return nil, false
	}
	segment := path[at+len(r.fixedPath):]
	if i := bytes.IndexByte(segment, '/'); i >= 0 {
		segment = segment[:i]
	}
	return segment, len(segment) > 0
}

// segmentValue is pathValue for all paths. It goes through them segment by
// segment.
func (r *rule) segmentValue(path []byte) ([]byte, bool) {
	for rest := path; ; {
		if name, ok := r.match(rest); ok {
			return name, true
		}
		if !r.anywhere {
			return nil, false
		}
		_, rest = nextSegment(rest)
		if len(rest) == 0 {
			return nil, false
		}
	}
}

// findField looks for the name in a header or cookie. If there are several with
// different values, members could read any of them, so the name is ambiguous.
func (r *rule) findField(f *Found, fields Fields) (found bool) {
	name := r.header
	if r.cookie != nil {
		name = "cookie"
	}
	for v, next := fields.Field(name, 0); next >= 0; v, next = fields.Field(name, next) {
		for first, rest := true, v; first || r.cookie != nil; first = false {
			if r.cookie != nil {
				if v, rest = cookieValue(rest, r.cookie); rest == nil {
					break
				}
			}
			f.addReading(v, !found)
			found = true
		}
	}
	if r.cookie == nil {
		return found
	}
	for v, next := fields.Field(name, 0); next >= 0; v, next = fields.Field(name, next) {
		r.findSimilarCookies(f, v, found)
	}
	return found || f.ambiguous
}

// match tries the pattern at the beginning of path. It returns the segment with
// the tenant as it was sent, without path parameters.
func (r *rule) match(path []byte) ([]byte, bool) {
	var segment []byte
	for _, want := range r.literals {
		segment, path = nextSegment(path)
		if !sameSegment(segment, want) {
			return nil, false
		}
	}
	segment, _ = nextSegment(path)
	return segment, len(segment) > 0
}

// setName stores a name, decoded and in lower case. It stores an invalid name
// as empty, which no directory has.
func (f *Found) setName(sent []byte) {
	n := 0
	if bytes.IndexByte(sent, '%') < 0 {
		n = f.setPlainName(sent)
	} else {
		n = f.setEscapedName(sent)
	}
	if n > 0 && (f.name[0] == '.' || f.name[0] == '-' || f.name[0] == '_' || bytes.Contains(f.name[:n], []byte(".."))) {
		n = 0
	}
	f.nameLength = uint8(n)
}

// setPlainName stores a name without escapes and returns its length. It returns
// 0 if the name is invalid.
func (f *Found) setPlainName(sent []byte) (length int) {
	if len(sent) > MaxName {
		return 0
	}
	to, all := f.name[:len(sent)], byte(0)
	for i, c := range sent {
		c = lowerCaseTable[c]
		to[i] = c
		all |= c
	}
	if all&invalidByte != 0 {
		return 0
	}
	return len(sent)
}

// setEscapedName is setPlainName for a name with escapes.
func (f *Found) setEscapedName(sent []byte) (length int) {
	n := 0
	for i := 0; i < len(sent); n++ {
		c, w := unescapeByte(sent[i:])
		if c = lowerCaseTable[c]; c == invalidByte || n == MaxName {
			return 0
		}
		f.name[n] = c
		i += w
	}
	return n
}

// invalidByte is the value in lowerCaseTable for bytes that no name may have.
const invalidByte = 0x80

// lowerCaseTable converts each byte of a name to lower case.
const lowerCaseTable = "" +
	invalid16 + invalid16 + invalid8 + invalid4 + invalid1 + "-." + invalid1 + "0123456789" + invalid4 + invalid2 +
	invalid1 + letters + invalid4 + "_" + invalid1 + letters + invalid4 + invalid1 +
	invalid16 + invalid16 + invalid16 + invalid16 + invalid16 + invalid16 + invalid16 + invalid16

const (
	invalid1  = "\x80"
	invalid2  = invalid1 + invalid1
	invalid4  = invalid2 + invalid2
	invalid8  = invalid4 + invalid4
	invalid16 = invalid8 + invalid8
	letters   = "abcdefghijklmnopqrstuvwxyz"
)
