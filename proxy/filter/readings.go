package filter

import (
	"bytes"
	"encoding/base64"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file finds tokens where a lenient member reads them, although no standard puts them there.

// cookieReadings calls found with each value that a member could read for a cookie.
func cookieReadings(r *http1.Request, name string, found func(value []byte)) {
	for i := range r.Fields {
		f := &r.Fields[i]
		if f.Drop || !http1.EqualFold(f.Name, "cookie") {
			continue
		}
		for rest := f.Value; len(rest) > 0; {
			var cookie, sent, value []byte
			cookie, sent, value, rest = http1.NextCookie(rest)
			if string(sent) != name {
				value = lookAlikeIn(cookie, name)
			}
			if value = http1.Unquote(value); len(value) > 0 {
				found(value)
			}
		}
	}
}

// lookAlikeIn returns what follows another spelling of a name in a cookie; nil: nothing that can be a token.
func lookAlikeIn(cookie []byte, name string) (token []byte) {
	const arraysMax = 8 // the value of each can be long
	arrays := 0
	tenant.ReadCookieLeniently(cookie, func(sent, value []byte) bool {
		if tenant.SimilarName(sent, name) {
			if value = http1.Trim(value); tenant.CanHideToken(http1.Unquote(value)) {
				token = value
			}
			return false
		}
		// PHP makes an array of "tok[a]".
		if array, _, is := bytes.Cut(sent[:min(len(sent), 3*len(name)+1)], []byte("[")); is && tenant.SimilarName(array, name) {
			if arrays++; arrays > arraysMax || hasClaims(value) {
				token = http1.Trim(value)
			}
		}
		return token == nil
	})
	return token
}

// tokensAfterOtherScheme calls found with each word of Authorization that has claims. Many members take the second word,
// whatever the scheme is.
func tokensAfterOtherScheme(value []byte, found func(value []byte)) {
	for len(value) > 0 {
		end := bytes.IndexAny(value, " \t,")
		if end < 0 {
			end = len(value)
		}
		if hasClaims(value[:end]) {
			found(value[:end])
		}
		value = value[min(end+1, len(value)):]
	}
}

// hasClaims reports whether the second of three parts is a JSON object in Base64. Its first bytes prove nothing: the
// "example" of a host name also begins with a brace.
func hasClaims(word []byte) bool {
	_, rest, _ := bytes.Cut(word, []byte("."))
	claims, _, hasThird := bytes.Cut(rest, []byte("."))
	if !hasThird || len(claims) < 4 {
		return false
	}
	digits := make([]byte, 0, len(claims))
	for _, c := range claims { // lenient decoders take both alphabets, and skip what is in neither
		switch {
		case c == '+':
			digits = append(digits, '-')
		case c == '/':
			digits = append(digits, '_')
		case c == '-' || c == '_' || c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z':
			digits = append(digits, c)
		}
	}
	text, _ := base64.RawURLEncoding.AppendDecode(nil, digits)
	text, isObject := bytes.CutPrefix(bytes.TrimLeft(text, " \t\r\n"), []byte("{"))
	return isObject && bytes.HasPrefix(bytes.TrimLeft(text, " \t\r\n"), []byte(`"`)) && bytes.Contains(text, []byte(":")) && bytes.Contains(text, []byte("}"))
}
