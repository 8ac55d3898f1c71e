package tenant

import (
	"bytes"
	"slices"
	"strings"
)

// This file finds the names that a member could take for that of a credential, or of a rule that names the tenant.

// SimilarName reports whether a framework could take the parameter or cookie called sent for name. Beside the spellings
// of similarParameter, PHP reads "my[tok" as "my_tok", but not "my[tok]", and Ruby and Node.js read "[tok]" as "tok".
func SimilarName(sent []byte, name string) bool {
	if strings.IndexByte(name, '[') > 0 && hasSameWords(sent, name) {
		return true
	} else if len(sent) < len(name) {
		return false
	} else if similarParameter(sent, []byte(name)) {
		return true
	} else if rest := skipIgnored(sent); len(rest) < len(sent) {
		return SimilarName(rest, name)
	}
	n, isOpen := 0, false
	for len(sent) > 0 {
		c, width := unescapeParameterByte(sent)
		switch sent = sent[width:]; {
		case n == len(name) && c != ' ':
			return c == ']' && !isOpen || c == 0
		case n == len(name):
		case foldParameterByte(c) == foldParameterByte(name[n]):
			n++
		case c == '[' && foldParameterByte(name[n]) == '_':
			n, isOpen = n+1, true
		default:
			return false
		}
	}
	return n == len(name)
}

// hasSameWords is for a name such as "user[role]". Ruby takes any brackets between its words, and PHP ignores all after the last one.
func hasSameWords(sent []byte, name string) bool {
	sent = skipIgnored(sent)
	for name != "" {
		if len(sent) == 0 {
			return strings.Trim(name, "[]") == ""
		}
		c, width := unescapeParameterByte(sent)
		switch {
		case name[0] != '[' && name[0] != ']':
			if foldParameterByte(c) != foldParameterByte(name[0]) {
				return false
			}
			sent, name = sent[width:], name[1:]
		case c == '[' || c == ']' || c == 0:
			sent, name = skipIgnored(sent), strings.TrimLeft(name, "[]")
		default:
			return false
		}
	}
	return true
}

// skipIgnored removes what some members ignore at the beginning of a name. PHP's own server and URLSearchParams do so with a "?".
func skipIgnored(sent []byte) []byte {
	for len(sent) > 0 {
		c, width := unescapeParameterByte(sent)
		if c != ' ' && c != '[' && c != ']' && c != '?' {
			break
		}
		sent = sent[width:]
	}
	return sent
}

// ReadCookieLeniently calls found with each name that a member could read in one cookie, and all after its "=", until that returns
// false. Python also begins a cookie after a blank, older Java and Ruby after a comma, and Django skips the blanks of Unicode.
func ReadCookieLeniently(cookie []byte, found func(sent, value []byte) bool) {
	for begins := true; ; {
		before, value, ok := bytes.Cut(cookie, []byte("="))
		if !ok {
			return
		}
		for len(before) > 0 && isCookieGap(before[len(before)-1]) {
			before = before[:len(before)-1]
		}
		for i := 0; i < len(before); i++ {
			if isStart := i == 0 && begins || i > 0 && isCookieGap(before[i-1]); !isStart || isCookieGap(before[i]) {
				continue
			}
			sent := skipIgnored(before[i:]) // only once for all words that it skips
			if i = len(before) - len(sent); !found(sent, value) {
				return
			}
		}
		cookie, begins = value, begins && len(before) == 0
	}
}

func isCookieGap(c byte) bool { return c <= ' ' || c == ',' || c == '"' || c >= 0x7f }

// findSimilarCookies marks the name as ambiguous if a member could read another one in a Cookie header. Members trim, cut and
// unescape values in their own ways, so a cookie that only some of them see must have exactly the name that Jetway has found.
func (r *rule) findSimilarCookies(f *Found, header []byte, isFound bool) {
	for len(header) > 0 {
		var cookie []byte
		cookie, header, _ = bytes.Cut(header, []byte(";"))
		_, afterOwn := cookieValue(cookie, r.cookie)
		isFirst := true
		ReadCookieLeniently(cookie, func(sent, value []byte) bool {
			var other Found
			switch {
			case !SimilarName(sent, string(r.cookie)), !isFirst && beginsWithForm(value):
			case !isFound && bytes.EqualFold(sent, r.cookie) && !bytes.Equal(sent, r.cookie): // alone, it can be a cookie of another meaning
			case isFirst && afterOwn != nil: // if it is invalid, the tenant is unknown
				other.setName(bytes.Trim(bytes.TrimSpace(value), `"`))
				f.ambiguous = f.ambiguous || !bytes.Equal(other.Name(), f.Name()) || bytes.IndexByte(value, '\\') >= 0
			default:
				other.setName(bytes.Trim(value, " \t\""))
				f.ambiguous = f.ambiguous || !bytes.Equal(other.Name(), f.Name()) || other.nameLength == 0 && len(value) > 0
			}
			isFirst = false
			return !f.ambiguous
		})
	}
}

// beginsWithForm reports whether a value is like the "a&b=c" in prefs="org=a&b=c", in which no member finds a name.
func beginsWithForm(value []byte) bool {
	end := slices.IndexFunc(value[:min(len(value), MaxName)], func(c byte) bool { return lowerCaseTable[c] == invalidByte })
	return end >= 0 && value[end] == '&'
}

// CanHideToken reports whether a member could find the parts of a token in a value, after it has removed quotes and escapes.
func CanHideToken(value []byte) bool { return bytes.ContainsAny(value, `.%\"`) }
