package tenant

import "bytes"

// HideTokens returns a text without all that looks like a JWT or its beginning. No encoding of URLs changes the
// characters of a JWT. It does not change text.
func HideTokens(text []byte) []byte {
	const headerMin = len("eyJhbGciOiJIUzI1NiJ9") // {"alg":"HS256"}
	var hidden []byte
	copied := 0
	for at := 0; ; {
		i := indexOfObject(text[at:], "e")
		if i < 0 {
			break
		}
		begin := at + i
		for at = begin; at < len(text) && isInToken(text[at]); {
			at++
		}
		if indexOfObject(text[min(begin+headerMin, at):at], ".e") >= 0 {
			hidden, copied = append(append(hidden, text[copied:begin]...), "******"...), at
		}
	}
	if hidden == nil {
		return text
	}
	return append(hidden, text[copied:]...)
}

// indexOfObject finds a prefix whose last "e" begins a JSON object in Base64: "{" and a quote, a space or a line end.
func indexOfObject(text []byte, prefix string) int {
	for rest, has := text, true; has; {
		_, rest, has = bytes.Cut(rest, []byte(prefix))
		if bytes.HasPrefix(rest, []byte("y")) || bytes.HasPrefix(rest, []byte("wo")) || bytes.HasPrefix(rest, []byte("w0")) {
			return len(text) - len(rest) - len(prefix)
		}
	}
	return -1
}

func isInToken(c byte) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '-' || c == '_' || c == '.'
}
