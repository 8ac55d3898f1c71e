package filter

import (
	"bytes"
	"slices"
	"strings"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file has the changes of the request that a member gets. They are applied last, to the finished
// headers, so they also count for those of Jetway.

// edit is the change of one header.
type edit struct {
	name  string
	value []byte // empty: none
	add   bool   // the values that the header has stay before it
}

// ChangesHeader reports whether a filter has changed this header for the member.
func (x *Exchange) ChangesHeader(name string) bool { return x.editOf(name) >= 0 }

// SetHeader sets a header for the member; "" only removes it. It replaces all that the member could take for
// this one, such as X_User for X-User. Control characters become spaces, and headers of framing are ignored.
func (x *Exchange) SetHeader(name, value string) { x.changeHeader(name, value, false) }

// AddHeader is like SetHeader, but appends the value to those that the header has.
func (x *Exchange) AddHeader(name, value string) { x.changeHeader(name, value, true) }

func (x *Exchange) changeHeader(name, value string, add bool) {
	if http1.MaySet(name) {
		begin := len(x.text)
		x.text = append(x.text, value...)
		x.addEdit(name, begin, add)
	}
}

// Edit returns the change of a header with this index, as far as filters have made them.
func (x *Exchange) Edit(i int) (name string, value []byte, ok bool) {
	if i >= len(x.edits) {
		return "", nil, false
	}
	return x.edits[i].name, x.edits[i].value, true
}

// AuthenticatesConnection reports whether a filter gives the member a login that can count for the whole connection.
func (x *Exchange) AuthenticatesConnection() bool {
	for i := range x.edits {
		if e := &x.edits[i]; strings.EqualFold(e.name, "authorization") && http1.IsLoginOfConnection(e.value) {
			return true
		}
	}
	return false
}

// editOf returns the index of a header's edit; -1: it has none.
func (x *Exchange) editOf(name string) int {
	return slices.IndexFunc(x.edits, func(e edit) bool { return len(e.name) == len(name) && http1.SameHeader([]byte(e.name), name) })
}

// addEdit adds an edit whose value is the end of x.text, from begin. A header has at most one.
func (x *Exchange) addEdit(name string, begin int, add bool) {
	e := edit{name: name, value: http1.CleanValue(x.text[begin:]), add: add}
	i := x.editOf(name)
	if i < 0 {
		x.edits = append(x.edits, e)
		return
	}
	if earlier := x.edits[i]; add {
		begin = len(x.text)
		x.text = appendItem(append(x.text, earlier.value...), begin, name, e.value)
		e.value, e.add = x.text[begin:], earlier.add
	}
	x.edits[i] = e
}

// appendItem appends a value to the list of a header, which begins at b[begin].
func appendItem(b []byte, begin int, name string, value []byte) []byte {
	switch {
	case len(value) == 0, len(b) == begin:
	case strings.EqualFold(name, "cookie"):
		b = append(b, "; "...)
	default:
		b = append(b, ',')
	}
	return append(b, value...)
}

// EditHead applies the changes to a request line with headers, without the empty line.
func (r *Runner) EditHead(b []byte) []byte {
	if len(r.edits) == 0 {
		return b
	}
	first, end := bytes.IndexByte(b, '\n')+1, len(b)
	for i := range r.edits {
		b = r.edits[i].appendLine(b, b[first:end])
	}
	kept := first
	for line := range bytes.Lines(b[first:end]) {
		name := line[:bytes.IndexByte(line, ':')]
		if !slices.ContainsFunc(r.edits, func(e edit) bool { return http1.SameHeader(name, e.name) }) {
			kept += copy(b[kept:], line)
		}
	}
	return append(b[:kept], b[end:]...)
}

// appendLine appends the changed header, unless it has no value. lines are the headers before the change.
func (e *edit) appendLine(b, lines []byte) []byte {
	before := len(b)
	b = append(append(b, e.name...), ": "...)
	begin := len(b)
	if e.add {
		for line := range bytes.Lines(lines) {
			if name, value, _ := bytes.Cut(line[:len(line)-2], []byte(":")); http1.EqualFold(name, e.name) {
				b = appendItem(b, begin, e.name, http1.Trim(value))
			}
		}
	}
	if b = appendItem(b, begin, e.name, e.value); len(b) == begin {
		return b[:before]
	}
	return append(b, "\r\n"...)
}

// pathChange is another path for the member.
type pathChange struct {
	isSet, isPrefix bool
	old, new        string
	query           string // comes before that of the client
	written         string // new as it stands in the configuration, with $1 to $9
}

// SetPath gives the member another path, in its escaped form. The query stays. Jetway refuses the
// request if the new path is ambiguous, names another tenant, or is one that the client may not use.
func (x *Exchange) SetPath(path string) { x.path = pathChange{isSet: true, new: path} }

// ReplacePrefix is like SetPath for the first segments of the path, which must be a spelling of old; new can
// be empty. Location and the paths of cookies get the old prefix back.
func (x *Exchange) ReplacePrefix(old, new string) {
	x.path = pathChange{isSet: true, isPrefix: true, old: strings.TrimSuffix(old, "/"), new: strings.TrimSuffix(new, "/")}
}

// afterPrefix counts segments, because the path can have another spelling of the prefix.
func afterPrefix(path []byte, prefix string) []byte {
	return tenant.AfterSegments(path, strings.Count(prefix, "/"))
}

// replacePrefix appends the changed path. The prefixes have no slash at their end.
func replacePrefix(b, path []byte, old, new string) []byte {
	rest := afterPrefix(path, old)
	if new == "" && !bytes.HasPrefix(rest, []byte("/")) {
		new = "/"
	}
	return append(append(b, new...), rest...)
}

// appendForMember is replacePrefix with one slash at the beginning. For some members, two begin a host name.
func (p *pathChange) appendForMember(b, path []byte) []byte {
	if p.new == "" {
		return append(append(b, '/'), bytes.TrimLeft(afterPrefix(path, p.old), "/")...)
	}
	return replacePrefix(b, path, p.old, p.new)
}

// Target returns the path and query that a member gets in place of these. It is valid until the next call.
func (r *Runner) Target(target []byte) []byte {
	p := &r.path
	if !p.isSet {
		return target
	}
	path, _, _ := bytes.Cut(target, []byte("?"))
	if p.isPrefix {
		r.target = p.appendForMember(r.target[:0], path)
	} else {
		r.target = append(r.target[:0], p.new...)
	}
	rest := target[len(path):]
	if p.query != "" {
		if r.target = append(append(r.target, '?'), p.query...); len(rest) > 1 {
			r.target = append(r.target, '&')
		}
		rest = rest[min(1, len(rest)):]
	}
	r.target = append(r.target, rest...)
	return r.target
}

// NewHost returns the host name that a filter has given the member, in lower case; nil: none.
func (r *Runner) NewHost() []byte { return r.host }

// NewHostHeader returns the same as NewHost, as the member gets it: it can have a port.
func (r *Runner) NewHostHeader() string { return r.hostHeader }

// WithNewPrefix returns another path below the old one of Prefixes, with the new one.
func (r *Runner) WithNewPrefix(path []byte) []byte {
	old, new, _ := r.Prefixes()
	return (&pathChange{old: old, new: new}).appendForMember(nil, path)
}

// ChangesPath reports whether a filter has given the member another path.
func (r *Runner) ChangesPath() bool { return r.path.isSet }

// Prefixes returns the arguments of ReplacePrefix, if a filter has called it. If its rule only repeats the rewrite of the service, they
// are those of the service, because the application has paths outside of the rule.
func (r *Runner) Prefixes() (old, new string, ok bool) {
	if r.path.isPrefix {
		if new, ok := r.repeatedPrefix(r.rule); ok {
			return r.Route.Host.EscapedFolder, new, true
		}
	}
	return r.path.old, r.path.new, r.path.isPrefix
}
