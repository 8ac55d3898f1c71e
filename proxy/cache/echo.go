package cache

import (
	"bytes"
	"slices"
	"strings"
)

// This file finds the parts of a request that its response repeats, although they are not in its key.

const (
	// echoMin is the length from which a value counts as repeated. Shorter ones are found by chance.
	echoMin = 8
	// echoesMax is how many values are looked for. All others count as found.
	echoesMax = 48
)

// echoSearch looks for values in the pieces of a response.
type echoSearch struct {
	values       []echo
	id           []byte // of the request
	host, tenant []byte // of a request whose response all tenants get, in lower case; nil: they do not
	lower        []byte

	names []string // for the variant, of what was found
	hasID bool
}

type echo struct {
	name     string
	value    []byte
	endsWord bool // it counts only at the end of a word: not "ann" in "cannot"
}

func (e *echo) isIn(text []byte) bool {
	for {
		i := bytes.Index(text, e.value)
		if i < 0 {
			return false
		}
		if end := i + len(e.value); !e.endsWord || end == len(text) || text[end] < 'a' || text[end] > 'z' {
			return true
		}
		text = text[i+1:]
	}
}

// newEchoSearch returns the search for what this request has. inFile says that the response is no page, see isFile.
func (v *Visit) newEchoSearch(inFile bool) *echoSearch {
	s := &echoSearch{id: v.ID}
	add := func(name string, value []byte, least int) {
		switch {
		case len(value) < least:
		case len(s.values) == echoesMax:
			s.names = append(s.names, name)
		default:
			s.values = append(s.values, echo{name: name, value: value})
		}
	}
	if v.SharedAs != "" {
		s.host, s.tenant = append([]byte{}, v.Head.Host...), v.Tenant
	}
	if !v.Client.IsLoopback() { // scripts have that address for their own reasons
		add(varyClient, v.Client.AppendTo(nil), 1)
	}
	for i := range v.Head.Fields {
		f := &v.Head.Fields[i]
		switch name := appendLower(nil, f.Name); string(name) {
		case "host", "accept-encoding", "cookie", "if-none-match", "if-modified-since", "if-range", "cache-control", "pragma":
		case "authorization":
			add("authorization", f.Value[bytes.IndexByte(f.Value, ' ')+1:], echoMin)
			add("authorization", f.Value, echoMin)
		default:
			if !f.Drop && v.classOf(name, f.Value) != unknownHeader && !isWord(f.Value) {
				add(string(name), f.Value, echoMin)
			}
		}
	}
	for name, value := range v.added {
		if !v.differsForAll(value) && !bytes.Equal(value, v.Head.RawHost) && !bytes.Equal(value, v.Tenant) && !isWord(value) {
			add(string(appendLower(nil, name)), value, echoMin) // such as the subject of a certificate
		}
		// Many members take the first address for the client's. Behind a proxy, the client chooses it.
		if first, _, isList := bytes.Cut(value, []byte(",")); isList && isOneOf(name, "x-forwarded-for") && string(first) != v.Client.String() {
			add("x-forwarded-for", first, echoMin)
		}
	}
	// What filters tell the member, such as the name of a user, counts at any length. But most scripts have any short word.
	least, firstEdit := 1, len(s.values)
	if inFile && v.IsPublic {
		least = echoMin
	}
	for i := 0; ; i++ {
		name, value, ok := v.Sender.Edit(i)
		if !ok {
			break
		} else if name = strings.ToLower(name); !strings.HasPrefix(name, "if-") && !hasID(value, v.ID) {
			add(name, value, least)
		}
	}
	for i := firstEdit; i < len(s.values); i++ {
		s.values[i].endsWord = inFile && len(s.values[i].value) < echoMin
	}
	for name, value := range v.Head.Cookies() {
		switch {
		case v.Sender.IsOwnCookie(name, value), isWord(value):
		case v.Options.ignoresCookie(name):
			add(varyAllCookies, value, echoMin)
		default:
			add("cookie", value, echoMin)
		}
	}
	return s
}

// longest returns by how much the pieces for look must overlap.
func (s *echoSearch) longest() int {
	n := max(len(s.id), len(s.host), len(s.tenant)+2)
	for _, e := range s.values {
		n = max(n, len(e.value))
	}
	return n
}

// look looks at a part of the response.
func (s *echoSearch) look(text []byte) {
	s.hasID = s.hasID || hasID(text, s.id)
	s.values = slices.DeleteFunc(s.values, func(e echo) bool {
		found := e.isIn(text)
		if found {
			s.names = append(s.names, e.name)
		}
		return found
	})
	if s.host == nil {
		return
	}
	s.lower = appendLower(s.lower[:0], text)
	if bytes.Contains(s.lower, s.host) || len(s.tenant) > 0 && containsWord(s.lower, s.tenant) {
		s.names, s.host = append(s.names, varyTenant), nil
	}
}

// giveUp takes all values as found, but not the ID.
func (s *echoSearch) giveUp() {
	for _, e := range s.values {
		s.names = append(s.names, e.name)
	}
	if s.host != nil {
		s.names = append(s.names, varyTenant)
	}
}

// containsWord reports whether a text in lower case has a name. A short one must stand between other characters than letters.
func containsWord(text, name []byte) bool {
	isLetter := func(i int) bool { return i >= 0 && i < len(text) && text[i] >= 'a' && text[i] <= 'z' }
	for at := 0; ; at++ {
		i := bytes.Index(text[at:], name)
		if i < 0 {
			return false
		}
		if at += i; len(name) >= 4 || !isLetter(at-1) && !isLetter(at+len(name)) {
			return true
		}
	}
}

// isWord reports whether a value is a short word, such as "document" or "same-origin". Many scripts have those.
func isWord(value []byte) bool {
	return len(value) < 13 && !bytes.ContainsFunc(value, func(c rune) bool { return (c < 'a' || c > 'z') && c != '-' })
}
