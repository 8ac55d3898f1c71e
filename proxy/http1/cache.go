package http1

import "bytes"

// KeepPrivate changes the headers so that shared caches do not store the
// response (RFC 9111, 5.2.2). It appends changed lines to buf. private reports
// whether the headers forbid this already. Otherwise the caller must add
// "Cache-Control: private".
func (h *Response) KeepPrivate(buf []byte) (_ []byte, private bool) {
	for i := range h.Fields {
		switch f := &h.Fields[i]; {
		case f.Drop:
		case isCacheSpecificHeader(f.Name):
			f.Drop = true
		case EqualFold(f.Name, "cache-control"):
			begin := len(buf)
			buf = append(append(buf, f.Name...), ':')
			f.Drop = true // unless a directive is left
			for token, rest, ok := NextDirective(f.Value); ok; token, rest, ok = NextDirective(rest) {
				name, _, qualified := bytes.Cut(token, []byte("="))
				name = Trim(name)
				if len(token) == 0 || EqualFold(name, "public") || EqualFold(name, "s-maxage") {
					continue
				}
				private = private || EqualFold(name, "no-store") || EqualFold(name, "private") && !qualified
				if !f.Drop {
					buf = append(buf, ',')
				}
				f.Drop = false
				buf = append(append(buf, ' '), token...)
			}
			buf = append(buf, "\r\n"...)
			f.Line = buf[begin:]
		}
	}
	return buf, private
}

// DropCacheSpecific removes the headers that some shared caches prefer to Cache-Control.
func (h *Response) DropCacheSpecific() {
	for i := range h.Fields {
		if f := &h.Fields[i]; isCacheSpecificHeader(f.Name) {
			f.Drop = true
		}
	}
}

// IsPublicFile reports whether shared caches may store the response and use it again, it sets no cookie, and it is the
// same for all clients: it is public and no page, or immutable.
func (h *Response) IsPublicFile() (is, immutable bool) {
	public, lasts, page := false, false, false
	for i := range h.Fields {
		switch f := &h.Fields[i]; {
		case f.Drop:
		case EqualFold(f.Name, "set-cookie"):
			return false, false
		case EqualFold(f.Name, "content-type"):
			page = page || len(f.Value) >= 9 && EqualFold(f.Value[:9], "text/html")
		case EqualFold(f.Name, "cache-control"):
			for token, rest, ok := NextDirective(f.Value); ok; token, rest, ok = NextDirective(rest) {
				name, value, _ := bytes.Cut(token, []byte("="))
				switch {
				case EqualFold(name, "public"):
					public = true
				case EqualFold(name, "immutable"):
					immutable = true
				case EqualFold(name, "max-age"), EqualFold(name, "s-maxage"):
					lasts = lasts || string(value) != "0"
				case EqualFold(name, "private"), EqualFold(name, "no-store"), EqualFold(name, "no-cache"):
					return false, false
				}
			}
		}
	}
	return lasts && (public && !page || immutable), lasts && immutable
}

// IsPublic reports whether Cache-Control has the directive public.
func (h *Response) IsPublic() bool {
	for list, next := h.Field("cache-control", 0); next >= 0; list, next = h.Field("cache-control", next) {
		for token, rest, ok := NextDirective(list); ok; token, rest, ok = NextDirective(rest) {
			if EqualFold(token, "public") {
				return true
			}
		}
	}
	return false
}

// NextDirective is like nextItem, but ignores commas in quoted strings.
func NextDirective(list []byte) (token, rest []byte, ok bool) {
	if list == nil {
		return nil, nil, false
	}
	if at, _ := firstComma(list); at >= 0 {
		return Trim(list[:at]), list[at+1:], true
	}
	return Trim(list), nil, true
}

// HasOpenQuote reports whether a list ends inside a quoted string.
func HasOpenQuote(list []byte) bool {
	for {
		at, quoted := firstComma(list)
		if at < 0 {
			return quoted
		}
		list = list[at+1:]
	}
}

// firstComma finds a comma outside of quoted strings. Without one, at is -1, and quoted says how the list ends.
func firstComma(list []byte) (at int, quoted bool) {
	for i := 0; i < len(list); i++ {
		switch c := list[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			return i, false
		}
	}
	return -1, quoted
}

// isCacheSpecificHeader reports whether a header controls only one kind of
// cache (RFC 9213, and older ones of nginx and Akamai). Such caches ignore
// Cache-Control.
func isCacheSpecificHeader(name []byte) bool {
	const suffix = "-cache-control"
	return EqualFold(name, "surrogate-control") || EqualFold(name, "x-accel-expires") || EqualFold(name, "edge-control") ||
		len(name) > len(suffix) && EqualFold(name[len(name)-len(suffix):], suffix)
}
