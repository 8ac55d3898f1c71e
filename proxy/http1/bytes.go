package http1

import "encoding/binary"

// Character classes. Each table has one character per byte value: '1' if the
// byte belongs to the class, '0' if not.
const (
	zeros16  = "0000000000000000"
	ones16   = "1111111111111111"
	ones128  = ones16 + ones16 + ones16 + ones16 + ones16 + ones16 + ones16 + ones16
	zeros128 = zeros16 + zeros16 + zeros16 + zeros16 + zeros16 + zeros16 + zeros16 + zeros16

	// tokenChars: tchar of RFC 9110, 5.6.2.
	tokenChars = zeros16 + zeros16 +
		"0101111100110110" + // !"#$%&'()*+,-./
		"1111111111000000" + // 0-9 :;<=>?
		"0111111111111111" + // @ A-O
		"1111111111100011" + // P-Z [\]^_
		ones16 + // ` a-o
		"1111111111101010" + // p-z {|}~ DEL
		zeros128

	// valueChars: field-vchar, SP and HTAB of RFC 9110, 5.5, obs-text
	// included.
	valueChars = "0000000001000000" + zeros16 +
		ones16 + ones16 + ones16 + ones16 + ones16 + "1111111111111110" + ones128

	// looseValueChars: all that can be in a field without ending it: no NUL, LF or CR.
	looseValueChars = "0111111111011011" + ones16 + ones16 + ones16 + ones16 + ones16 + ones16 + ones16 + ones128

	// variableChars has for each byte what it becomes in the name of a variable:
	// letters in lower case, digits, and a hyphen for all others.
	variableChars = hyphens16 + hyphens16 + hyphens16 + "0123456789------" +
		"-" + letters + "-----" + "-" + letters + "-----" + hyphens16 + hyphens16 + hyphens16 + hyphens16 +
		hyphens16 + hyphens16 + hyphens16 + hyphens16
	hyphens16 = "----------------"
	letters   = "abcdefghijklmnopqrstuvwxyz"

	// targetChars: characters allowed in a request target, which is visible ASCII
	// except "#". This is less strict than RFC 3986, because browsers do not
	// escape all delimiters.
	targetChars = zeros16 + zeros16 +
		"0110111111111111" + ones16 + ones16 + ones16 + ones16 + "1111111111111110" + zeros128
)

// allInClass reports whether every byte of b is in the class.
func allInClass(b []byte, table string) bool {
	_ = table[255]
	for _, c := range b {
		if table[c] != '1' {
			return false
		}
	}
	return true
}

// ValidValue reports whether b can be the value of a header.
func ValidValue(b []byte) bool {
	const each = 0x0101010101010101
	for ; len(b) >= 8; b = b[8:] { // eight bytes at a time, until one is below the blank or is DEL
		n := binary.LittleEndian.Uint64(b)
		if del := n ^ 0x7f*each; ((n-' '*each)&^n|(del-each)&^del)&(0x80*each) != 0 {
			break
		}
	}
	return allInClass(b, valueChars)
}

// lower converts an ASCII letter to lower case.
func lower(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// hexValue returns the value of a hexadecimal digit, -1 for other characters.
func hexValue(c byte) int {
	switch c = lower(c); {
	case isDigit(c):
		return int(c - '0')
	case c >= 'a' && c <= 'f':
		return int(c-'a') + 10
	}
	return -1
}

// EqualFold reports whether a and b are equal, ignoring the case of ASCII
// letters.
func EqualFold[T string | []byte](a []byte, b T) bool {
	if len(a) != len(b) {
		return false
	}
	for i, c := range a {
		if c != b[i] && lower(c) != lower(b[i]) {
			return false
		}
	}
	return true
}

// Trim removes optional whitespace (OWS; RFC 9110, 5.6.3) from both ends.
func Trim(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\t') {
		b = b[1:]
	}
	for n := len(b); n > 0 && (b[n-1] == ' ' || b[n-1] == '\t'); n-- {
		b = b[:n-1]
	}
	return b
}

// nextItem returns the first element of a comma-separated list, and the
// rest. ok is false at the end of the list. An element may be empty.
func nextItem(list []byte) (token, rest []byte, ok bool) {
	if list == nil {
		return nil, nil, false
	}
	for i, c := range list {
		if c == ',' {
			return Trim(list[:i]), list[i+1:], true
		}
	}
	return Trim(list), nil, true
}

// ParseLength parses a Content-Length: only digits, no sign, no list (RFC 9110,
// 8.6). It fails if the number does not fit in an int64.
func ParseLength[T string | []byte](b T) (n int64, ok bool) {
	if len(b) == 0 || len(b) > 19 {
		return 0, false
	}
	for i := range len(b) {
		c := b[i]
		if c < '0' || c > '9' || n > (1<<63-1-int64(c-'0'))/10 {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return n, true
}
