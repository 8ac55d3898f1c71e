package connlimit

import (
	"encoding/binary"
	"net/netip"
)

// nat64 is the start of 64:ff9b::/96 and 64:ff9b:1::/48. Behind a translator, IPv4 clients have such addresses (RFC 8215).
const nat64 = 0x0064_ff9b

// SourceOf returns the network that counts as one source: an IPv4 address, also a
// translated one, or an IPv6 /64, because one customer has all of it.
// Clients without an address count as one source.
func SourceOf(a netip.Addr) netip.Prefix {
	a = a.Unmap()
	bits := a.BitLen()
	if b := a.As16(); a.Is6() && binary.BigEndian.Uint32(b[:]) != nat64 {
		bits = 64
	}
	p, _ := a.Prefix(bits) // bits is valid for a
	return p
}
