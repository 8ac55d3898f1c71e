package certs

import (
	"crypto/tls"
	"strings"
)

// Added has certificates by the host pattern for which they are used: a name, "*." and a suffix, or "*".
type Added map[string][]*tls.Certificate

// Find returns the most specific pattern for a name in lower case, and its certificates; empty: there is none.
func (a Added) Find(name string) (pattern string, list []*tls.Certificate) {
	if len(a) == 0 {
		return "", nil
	}
	for pattern = name; a[pattern] == nil; {
		if pattern == "*" {
			return "", nil
		}
		pattern = WiderPattern(pattern)
	}
	return pattern, a[pattern]
}

// WiderPattern returns the next pattern that includes this one. The last one is "*".
func WiderPattern(pattern string) string {
	if _, suffix, ok := strings.Cut(strings.TrimPrefix(pattern, "*."), "."); ok {
		return "*." + suffix
	}
	return "*"
}
