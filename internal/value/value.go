// Package value is the one grammar of the values that people type: durations, sizes,
// booleans, hosts and lists. The configuration file, the flags and the admin API all use it, so
// that a value can be copied from one to another.
//
// The functions only read a value. Their caller checks its limits. Their errors are
// of package problem: they say what was expected, and the caller adds the value and its
// key, flag or parameter.
package value

import (
	"math"
	"math/big"
	"strings"
	"time"
	"unicode"

	"jetway/internal/problem"
)

// Duration parses a duration such as 90s, 1.5h, "1h 30m" or "2 days". It accepts all that
// time.ParseDuration accepts, also a sign. A day has 24 hours, and a year 365 days.
func Duration(s string) (time.Duration, error) {
	s = strings.TrimSpace(s)
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	var total int64
	for {
		number, unit, rest := cutAmount(s)
		n, ok := multiply(number, int64(durationUnit(unit)))
		if !ok || n > math.MaxInt64-total {
			return 0, problem.New("", "a duration with a unit (ms, s, m, h, d), such as 90s")
		}
		if total, s = total+n, rest; s == "" {
			return time.Duration(total), nil
		}
	}
}

// durationUnit returns 0 for an unknown unit.
func durationUnit(unit string) time.Duration {
	const day = 24 * time.Hour
	if unit == "M" { // a month for nginx and systemd
		return 0
	}
	switch strings.ToLower(unit) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return day
	case "w", "week", "weeks":
		return 7 * day
	case "y", "year", "years":
		return 365 * day
	}
	return 0
}

// Size parses a number of bytes such as 32KiB, 1.5GB or "1 tb". Only 0 needs no unit.
func Size(s string) (int64, error) {
	number, unit, rest := cutAmount(strings.TrimSpace(s))
	if number == "0" && unit == "" && rest == "" {
		return 0, nil
	}
	size := sizeUnit(unit)
	n, ok := multiply(number, size)
	if ok && rest == "" && (size > 1 || !strings.Contains(number, ".")) {
		return n, nil
	}
	// 10M has powers of 1024 for nginx and of 1000 for Kubernetes, and 10Mb can be bits.
	if prefix := strings.ToUpper(strings.TrimSuffix(unit, "b")); size == 0 && number != "" && rest == "" && len(prefix) == 1 && strings.Contains("KMGT", prefix) {
		return 0, problem.New("", "a size with a unit that has one meaning, such as "+number+prefix+"iB or "+number+prefix+"B")
	}
	return 0, problem.New("", "a size with a unit (B, KiB, MiB, GiB, TiB, KB, MB, GB, TB), such as 32KiB")
}

// sizeUnit returns 0 for an unknown unit.
func sizeUnit(unit string) int64 {
	lower := strings.ToLower(unit)
	if lower == "b" {
		return 1
	}
	decimal, binary := int64(1), int64(1)
	for _, prefix := range []string{"k", "m", "g", "t"} {
		decimal, binary = decimal*1000, binary*1024
		switch {
		case lower == prefix+"ib", lower == prefix+"i":
			return binary
		case lower == prefix+"b" && unit != strings.ToUpper(prefix)+"b":
			return decimal
		}
	}
	return 0
}

// cutAmount returns the number at the beginning of s, and the letters after it.
func cutAmount(s string) (number, unit, rest string) {
	rest = strings.TrimLeft(s, "0123456789.")
	number, s = s[:len(s)-len(rest)], strings.TrimSpace(rest)
	rest = strings.TrimLeftFunc(s, unicode.IsLetter)
	return number, s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// multiply returns a decimal number of units, without the fraction of the result. It does
// not use floating point, in which 4.1GB would lack a byte.
func multiply(number string, unit int64) (int64, bool) {
	if unit == 0 || len(number) > 40 {
		return 0, false
	}
	whole, fraction, _ := strings.Cut(number, ".")
	n, ok := new(big.Int).SetString(whole+fraction, 10)
	if !ok {
		return 0, false
	}
	n.Mul(n, big.NewInt(unit)).Quo(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(len(fraction))), nil))
	return n.Int64(), n.IsInt64()
}

// Bool parses a boolean in every spelling of YAML and of strconv.ParseBool, in any case.
func Bool(s string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "true", "yes", "on", "y", "t", "1":
		return true, nil
	case "false", "no", "off", "n", "f", "0":
		return false, nil
	}
	return false, problem.New("", "true or false")
}

// List returns the names, hosts or networks in s, which has commas, blanks or line ends
// between them. s can be the content of a file: List drops byte order marks, quotes around an
// element, and comments from a word that begins with # to the end of the line.
func List(s string) []string {
	var list []string
	for line := range strings.FieldsFuncSeq(s, func(r rune) bool { return r == '\n' || r == '\r' }) {
		for word := range strings.FieldsFuncSeq(line, isSeparator) {
			if word[0] == '#' {
				break
			}
			if word = strings.Trim(word, `"'`); word != "" {
				list = append(list, word)
			}
		}
	}
	return list
}

// HasComment reports whether List finds a comment in s.
func HasComment(s string) bool {
	for word := range strings.FieldsFuncSeq(s, isSeparator) {
		if word[0] == '#' {
			return true
		}
	}
	return false
}

func isSeparator(r rune) bool { return r == ',' || r == '\ufeff' || unicode.IsSpace(r) }
