package accesslog

import (
	"strconv"
	"time"
	"unicode/utf8"
)

// appendInt appends a decimal number. It is faster than strconv for short ones,
// and most are short.
func appendInt(b []byte, n int64) []byte {
	switch {
	case n < 0:
		return strconv.AppendInt(b, n, 10)
	case n < 10:
		return append(b, byte('0'+n))
	case n < 100:
		return append(b, byte('0'+n/10), byte('0'+n%10))
	case n < 1000:
		return appendDigits3(b, int(n))
	}
	return strconv.AppendInt(b, n, 10)
}

// appendDigits3 appends a number below 1000 with three digits.
func appendDigits3(b []byte, n int) []byte {
	u := uint32(n)
	return append(b, byte('0'+u/100), byte('0'+u/10%10), byte('0'+u%10))
}

// appendMillis appends a duration in milliseconds with up to three decimals.
func appendMillis(b []byte, d time.Duration) []byte {
	n := uint64(max(d.Microseconds(), 0))
	b = appendInt(b, int64(n/1000))
	if n %= 1000; n == 0 {
		return b
	}
	return appendDigits3(append(b, '.'), int(n))
}

// appendSeconds appends a duration in seconds with up to six decimals.
func appendSeconds(b []byte, d time.Duration) []byte {
	n := uint64(max(d.Microseconds(), 0))
	b = appendInt(b, int64(n/1_000_000))
	if n %= 1_000_000; n == 0 {
		return b
	}
	b = appendDigits3(append(b, '.'), int(n/1000))
	return appendDigits3(b, int(n%1000))
}

// appendWord appends a space and a word; "-" if it is empty.
func appendWord[T string | []byte](b []byte, s T) []byte {
	if len(s) == 0 {
		return append(b, " -"...)
	}
	return escapeText(append(b, ' '), s)
}

// escapeText appends s so that nothing in it can end a word, a quoted string or
// a line. It replaces other bytes with \xNN, as nginx does.
func escapeText[T string | []byte](b []byte, s T) []byte { return escape(b, s, '!', `\x`) }

// escapeJSON appends the content of a JSON string. It replaces bytes above
// ASCII with \u00NN, so invalid text stays readable and cannot break the line.
func escapeJSON[T string | []byte](b []byte, s T) []byte { return escape(b, s, ' ', `\u00`) }

// escapeUTF8 is escapeJSON for valid UTF-8, which a reader must get back as it is.
func escapeUTF8(b []byte, s string) []byte {
	if needsNoEscape(s, ' ') {
		return append(b, s...)
	}
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			b = append(b, s[i])
		} else {
			b = escapeJSON(b, s[i:i+1])
		}
	}
	return b
}

// escape appends s. It replaces quotes, backslashes and bytes that are not between
// least and '~' with prefix and two hexadecimal digits.
func escape[T string | []byte](b []byte, s T, least byte, prefix string) []byte {
	if needsNoEscape(s, uint64(least)) {
		return append(b, s...)
	}
	for i := range len(s) {
		switch c := s[i]; {
		case c >= least && c < 0x7f && c != '"' && c != '\\':
			b = append(b, c)
		case c >= ' ' && c < 0x7f && least == ' ': // JSON has a short form for these two
			b = append(b, '\\', c)
		default:
			b = append(append(b, prefix...), hexDigit(c>>4), hexDigit(c&15))
		}
	}
	return b
}

func hexDigit(c byte) byte { return "0123456789abcdef"[c] }

const (
	lowBitOfEachByte = 0x0101010101010101
	topBitOfEachByte = 0x8080808080808080
)

// needsNoEscape reports whether every byte of s is between least (a space or
// "!") and '~', and not '"' or '\\'. It checks eight bytes at a time.
func needsNoEscape[T string | []byte](s T, least uint64) bool {
	n := len(s)
	if n < 8 {
		for i := range n {
			if c := s[i]; uint64(c) < least || c >= 0x7f || c == '"' || c == '\\' {
				return false
			}
		}
		return true
	}
	least *= lowBitOfEachByte
	odd := specialCharBits(eightBytesAt(s, n-8), least)
	for i := 0; i < n-8; i += 8 {
		odd |= specialCharBits(eightBytesAt(s, i), least)
	}
	return odd&topBitOfEachByte == 0
}

// specialCharBits returns a word whose top bits are not all zero if one of the
// eight bytes of v is not plain. The terms find, in this order: bytes above
// ASCII, DEL, bytes below least, '"' and '\\'. To find a character, it is
// removed by exclusive or; if the result is zero, subtracting one sets the top
// bit. A carry into the next byte is possible only from a byte that is not
// plain.
func specialCharBits(v, least uint64) uint64 {
	return v | (v + lowBitOfEachByte) | (v - least) | (v ^ '"'*lowBitOfEachByte - lowBitOfEachByte) | (v ^ '\\'*lowBitOfEachByte - lowBitOfEachByte)
}

// eightBytesAt returns eight bytes as one number. The compiler turns this into
// one load.
func eightBytesAt[T string | []byte](s T, i int) uint64 {
	_ = s[i+7]
	return uint64(s[i]) | uint64(s[i+1])<<8 | uint64(s[i+2])<<16 | uint64(s[i+3])<<24 |
		uint64(s[i+4])<<32 | uint64(s[i+5])<<40 | uint64(s[i+6])<<48 | uint64(s[i+7])<<56
}
