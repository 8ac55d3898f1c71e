package http1

import (
	"bytes"
	"slices"
	"strings"
)

// Trailers says which trailers a recipient gets.
type Trailers uint8

const (
	UsualTrailers    Trailers = iota // those that are meant for the end of a message
	HarmlessTrailers                 // and those that do no harm if it takes them for headers
	AllTrailers                      // all that are not about the connection or the framing: it keeps them apart from headers
)

// AppendTrailers appends some of the trailers of the body.
func (b *Body) AppendTrailers(to []byte, which Trailers) []byte {
	for line := range bytes.Lines(b.trailers) {
		name, _, _ := bytes.Cut(line, []byte(":"))
		if which == AllTrailers || usualTrailer(name) || which == HarmlessTrailers && harmlessTrailer(name) {
			to = append(to, line...)
		}
	}
	return to
}

// AppendRequestTrailers appends the trailers for a member. Some members let a trailer replace a header, so they get none with
// the name of a header that they trust. onlyChecksums is for requests in which any header may have been checked, set or removed.
func (b *Body) AppendRequestTrailers(to []byte, rules *Rules, onlyChecksums bool) []byte {
	for line := range bytes.Lines(b.trailers) {
		name, _, _ := bytes.Cut(line, []byte(":"))
		if k, _ := classifyRequestHeader(name, rules); k == kindOther && (isChecksum(name) || !onlyChecksums && (usualTrailer(name) || harmlessTrailer(name))) {
			to = append(to, line...)
		}
	}
	return to
}

func isChecksum(name []byte) bool {
	for word := range bytes.SplitSeq(name, []byte("-")) {
		if EqualFold(word, "checksum") || EqualFold(word, "sum") || EqualFold(word, "digest") {
			return true
		}
	}
	return false
}

// HasTrailers reports whether a complete body has had any.
func (b *Body) HasTrailers() bool { return len(b.trailers) > 0 }

// Trailer returns the value of the first trailer with this name; nil: there is none.
func (b *Body) Trailer(name string) []byte {
	for line := range bytes.Lines(b.trailers) {
		if have, value, _ := bytes.Cut(line[:len(line)-2], []byte(":")); EqualFold(have, name) {
			return Trim(value)
		}
	}
	return nil
}

// trailerAllowed reports whether a trailer may be forwarded at all.
func trailerAllowed(name []byte) bool {
	k := kindOf(name)
	return k == kindOther || k == kindAccept || k >= kindForwardedFor && k != kindSite
}

// usualTrailer reports whether a trailer is meant for the end of a message.
func usualTrailer(name []byte) bool {
	for _, usual := range [...]string{"digest", "content-digest", "repr-digest", "server-timing", "grpc-status", "grpc-message"} {
		if EqualFold(name, usual) {
			return true
		}
	}
	return false
}

// harmlessTrailer reports whether a trailer is harmless. Some recipients treat
// trailers like headers. So Jetway removes those that control framing, routing,
// authentication, cookies, caching, or how a browser treats the content (RFC
// 9110, 6.5.1).
func harmlessTrailer(name []byte) bool {
	if kindOf(name) != kindOther {
		return false
	}
	dashed := strings.ReplaceAll(strings.ToLower(string(name)), "_", "-")
	for _, group := range [...]string{"accept-", "access-control-", "authentication-", "content-", "cross-origin-", "if-", "proxy-", "sec-", "set-cookie", "x-content-", "x-frame-"} {
		if strings.HasPrefix(dashed, group) {
			return false
		}
	}
	switch dashed {
	case "age", "allow", "alt-svc", "authorization", "cache-control", "clear-site-data", "cookie", "date", "expires", "link",
		"location", "max-forwards", "pragma", "range", "realm", "refresh", "retry-after",
		"strict-transport-security", "vary", "via", "warning", "www-authenticate":
		return false
	}
	return true
}

// CutTrailer removes the first trailer with this name, and returns its value. That is valid until the next call.
func (b *Body) CutTrailer(name string) (value []byte, has bool) {
	at := 0
	for line := range bytes.Lines(b.trailers) {
		if have, value, _ := bytes.Cut(line[:len(line)-2], []byte(":")); EqualFold(have, name) {
			all := append(b.trailers, value...) // it stays behind the others
			b.trailers = append(all[:at], all[at+len(line):len(b.trailers)]...)
			return Trim(all[len(all)-len(value):]), true
		}
		at += len(line)
	}
	return nil, false
}

// DropTrailers removes those with these names, in all spellings.
func (b *Body) DropTrailers(names ...string) {
	kept := b.trailers[:0]
	for line := range bytes.Lines(b.trailers) {
		have, _, _ := bytes.Cut(line, []byte(":"))
		if !slices.ContainsFunc(names, func(name string) bool { return SameHeader(have, name) }) {
			kept = append(kept, line...)
		}
	}
	b.trailers = kept
}

// DropAllTrailers leaves none.
func (b *Body) DropAllTrailers() { b.trailers = b.trailers[:0] }

// DropAnnouncement removes a name from the header Trailer, and reports whether it was there.
func (h *Response) DropAnnouncement(name string) (was bool) {
	for i := len(h.Fields) - 1; i >= 0; i-- {
		f := &h.Fields[i]
		if f.kind != kindTrailer {
			continue
		}
		var others [][]byte
		has := false
		for item, rest, ok := nextItem(f.Value); ok; item, rest, ok = nextItem(rest) {
			if EqualFold(item, name) {
				has = true
			} else if len(item) > 0 {
				others = append(others, item)
			}
		}
		if was = was || has; has && others == nil {
			h.Fields = append(h.Fields[:i], h.Fields[i+1:]...)
		} else if has {
			f.SetValue(nil, bytes.Join(others, []byte(", ")))
		}
	}
	return was
}

// CanHaveTrailers reports whether the body is in chunks. method is that of the request.
func (h *Response) CanHaveTrailers(method []byte) bool { return h.framing(method) == Chunks }
