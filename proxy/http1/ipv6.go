package http1

import (
	"bytes"
	"net/netip"
	"unsafe"
)

// SameHost reports whether two host names are equal, or are spellings of one IPv6 address.
func SameHost(a, b []byte) bool {
	if EqualFold(a, b) {
		return true
	}
	addr := parseIPv6(a)
	return addr.IsValid() && addr == parseIPv6(b)
}

// parseIPv6 parses an address with or without brackets. The result is not valid if host is none.
func parseIPv6(host []byte) netip.Addr {
	if host = bytes.Trim(host, "[]"); bytes.IndexByte(host, ':') < 0 {
		return netip.Addr{}
	}
	addr, _ := netip.ParseAddr(unsafe.String(&host[0], len(host))) // a copy would allocate, and only the error keeps the text
	return addr
}
