package http1

import (
	"bytes"
	"iter"
	"time"
)

// NextCookie returns the first cookie of a Cookie header (RFC 6265, 4.2.1), its
// name and value, and the other cookies. It also reads Set-Cookie headers (RFC
// 6265, 5.2), whose attributes are then in rest. name is nil if there is no "=".
func NextCookie(list []byte) (cookie, name, value, rest []byte) {
	cookie, rest, _ = bytes.Cut(list, []byte(";"))
	cookie = Trim(cookie)
	if eq := bytes.IndexByte(cookie, '='); eq >= 0 {
		name, value = Trim(cookie[:eq]), Trim(cookie[eq+1:])
	}
	return cookie, name, value, rest
}

// Cookies returns the names and values of all cookies that a member may get. One without "=" is only a value, as in browsers.
func (r *Request) Cookies() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for i := range r.Fields {
			f := &r.Fields[i]
			if f.Drop || !EqualFold(f.Name, "cookie") {
				continue
			}
			for rest := f.Value; len(rest) > 0; {
				var cookie, name, value []byte
				if cookie, name, value, rest = NextCookie(rest); name == nil {
					value = cookie
				}
				if !yield(name, value) {
					return
				}
			}
		}
	}
}

// Unquote removes the quotes around a cookie's value.
func Unquote(v []byte) []byte {
	if len(v) >= 2 && v[0] == '"' && v[len(v)-1] == '"' {
		return v[1 : len(v)-1]
	}
	return v
}

// DeletesCookie reports whether a Set-Cookie header deletes its cookie: the
// value is empty or it has expired (RFC 6265, 5.3).
func DeletesCookie(line []byte, now time.Time) bool {
	_, _, value, rest := NextCookie(line)
	if len(Unquote(value)) == 0 {
		return true
	}
	expired, counts := false, false // Max-Age overrides Expires, and the last of each counts
	for len(rest) > 0 {
		var name []byte
		switch _, name, value, rest = NextCookie(rest); {
		case EqualFold(name, "max-age"):
			// Digits with an optional minus; anything else is not a valid
			// Max-Age.
			if digits := bytes.TrimPrefix(value, []byte("-")); len(digits) > 0 && len(bytes.Trim(digits, "0123456789")) == 0 {
				counts, expired = true, len(digits) < len(value) || len(bytes.Trim(digits, "0")) == 0
			}
		case EqualFold(name, "expires") && !counts:
			if at, ok := parseCookieDate(value); ok {
				expired = !at.After(now)
			}
		}
	}
	return expired
}

// CookieScope returns the domain and path of a Set-Cookie, by which clients tell cookies with one name apart (RFC 6265, 5.3).
// requested is the path that the client has sent. The domain can be empty.
func CookieScope(line, requested []byte) (domain, path []byte) {
	for _, _, _, rest := NextCookie(line); len(rest) > 0; {
		var name, value []byte
		switch _, name, value, rest = NextCookie(rest); {
		case EqualFold(name, "domain") && len(value) > 0:
			domain = bytes.TrimPrefix(value, []byte("."))
		case EqualFold(name, "path"):
			path = value
		}
	}
	if last := bytes.LastIndexByte(requested, '/'); last >= 0 && !bytes.HasPrefix(path, []byte("/")) {
		path = requested[:max(last, 1)]
	}
	return domain, path
}

// NextPathParameter returns the next path parameter, ";name=value" (RFC 3986,
// 3.3), at or after from. next is -1 if there is none.
func NextPathParameter(path []byte, from int) (name, value []byte, next int) {
	for {
		i := bytes.IndexByte(path[from:], ';')
		if i < 0 {
			return nil, nil, -1
		}
		start := from + i + 1
		end := start
		for end < len(path) && path[end] != ';' && path[end] != '/' {
			end++
		}
		if eq := bytes.IndexByte(path[start:end], '='); eq > 0 {
			return path[start : start+eq], path[start+eq+1 : end], end
		}
		from = end
	}
}
