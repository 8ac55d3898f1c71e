package http1

import "time"

// parseCookieDate parses a date the way browsers do (RFC 6265, 5.1.1).
// Applications use many formats, and the browser decides whether a cookie has
// expired.
func parseCookieDate(b []byte) (at time.Time, ok bool) {
	var clock [3]int
	var day, month int
	year, timed := -1, false
	for part, rest := nextDatePart(b); len(part) > 0; part, rest = nextDatePart(rest) {
		if !timed && parseTimeOfDay(part, &clock) {
			timed = true
			continue
		}
		if n, digits, _ := leadingNumber(part); day == 0 && (digits == 1 || digits == 2) {
			day = n
		} else if m := parseMonth(part); month == 0 && m > 0 {
			month = m
		} else if year < 0 && digits >= 2 && digits <= 4 {
			year = n
		}
	}
	switch {
	case year >= 70 && year <= 99:
		year += 1900
	case year >= 0 && year <= 69:
		year += 2000
	}
	if !timed || month == 0 || day < 1 || day > 31 || year < 1601 || clock[0] > 23 || clock[1] > 59 || clock[2] > 59 {
		return at, false
	}
	return time.Date(year, time.Month(month), day, clock[0], clock[1], clock[2], 0, time.UTC), true
}

// DateOr returns the time of the sender's clock, by which browsers judge the Expires of its cookies.
func (h *Response) DateOr(own time.Time) time.Time {
	date, _ := h.Field("date", 0)
	return DateOr(date, own)
}

// DateOr is that of Response for the value of a Date.
func DateOr(date []byte, own time.Time) time.Time {
	if at, ok := parseCookieDate(date); ok {
		return at
	}
	return own
}

// nextDatePart returns the part before the next delimiter.
func nextDatePart(b []byte) (part, rest []byte) {
	start := 0
	for start < len(b) && isDateDelimiter(b[start]) {
		start++
	}
	end := start
	for end < len(b) && !isDateDelimiter(b[end]) {
		end++
	}
	return b[start:end], b[end:]
}

func isDateDelimiter(c byte) bool {
	return c == '\t' || c >= ' ' && c <= '/' || c >= ';' && c <= '@' || c >= '[' && c <= '`' || c >= '{' && c <= '~'
}

// leadingNumber parses the digits at the beginning of b. digits is their
// number.
func leadingNumber(b []byte) (n, digits int, rest []byte) {
	for digits < len(b) && digits < 5 && isDigit(b[digits]) {
		n = 10*n + int(b[digits]-'0')
		digits++
	}
	return n, digits, b[digits:]
}

// parseTimeOfDay parses hours, minutes and seconds, with one or two digits
// each.
func parseTimeOfDay(b []byte, clock *[3]int) bool {
	for i := range clock {
		n, digits, rest := leadingNumber(b)
		if digits < 1 || digits > 2 || i < 2 && (len(rest) == 0 || rest[0] != ':') {
			return false
		}
		clock[i] = n
		if i < 2 {
			b = rest[1:]
		}
	}
	return true
}

// parseMonth returns 1 to 12, or 0 if b is not a month.
func parseMonth(b []byte) int {
	if len(b) < 3 {
		return 0
	}
	for i, name := range [...]string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"} {
		if EqualFold(b[:3], name) {
			return i + 1
		}
	}
	return 0
}
