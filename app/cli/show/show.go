// Package show formats values for the output of commands.
package show

import (
	"strings"
	"time"
	"unicode"
)

// Printable replaces control characters, because members choose their names and
// could otherwise control the terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return '?'
		}
		return r
	}, s)
}

// Age returns the time since t, in seconds.
func Age(t *time.Time, now time.Time) string {
	if t == nil {
		return "-"
	}
	return max(0, now.Sub(*t)).Round(time.Second).String()
}

// BucketLimit formats the upper limit of a histogram bucket.
func BucketLimit(seconds float64) string {
	if seconds == 0 {
		return "-"
	}
	return "<" + time.Duration(seconds*float64(time.Second)).String()
}
