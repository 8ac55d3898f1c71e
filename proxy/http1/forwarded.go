package http1

import (
	"bytes"
	"iter"
	"net/netip"
	"strings"
	"unsafe"
)

// forwardedAddrsMax is how many addresses of X-Forwarded-For are forwarded. If
// there are more, the last ones are used, because those proxies are nearest.
const forwardedAddrsMax = 20

// Forwarding is what trusted proxies report about a request. An empty value means
// that they did not report it.
type Forwarding struct {
	Client netip.Addr // the client's address, or that of the outermost proxy if it does not name the client
	Proto  []byte     // scheme, host and port that the client used
	Host   []byte
	Port   []byte
	// IsHidden says that Client is a proxy which has named its client by no address, but as "unknown", for example.
	IsHidden bool
}

// Passes reports whether a check of addresses lets the client in. A hidden one is in no network but that of all addresses, and
// gets nothing that its proxy lacks.
func (fw *Forwarding) Passes(check func(netip.Addr) bool) bool {
	return check(fw.Client) && (!fw.IsHidden || check(fw.Known()))
}

// Known returns Client, or for a hidden one the address that stands for none.
func (fw *Forwarding) Known() netip.Addr {
	switch {
	case !fw.IsHidden:
		return fw.Client
	case fw.Client.Is4():
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}

// Forwarding reads what trusted proxies report about the request. It comes from
// peer, which is one of them. trusted reports whether an address is one.
//
// Clients can send the same headers. Some proxies replace them, others add a value
// to the list or a separate line, so only the values at the end are theirs. If
// two trusted proxies forwarded the request, the second value from the end is that
// of the outermost one. If there are fewer values, the first one is.
//
// A proxy that sends X-Forwarded-* often leaves the client's Forwarded as it is
// (RFC 7239), so Forwarded counts only alone.
func (r *Request) Forwarding(peer netip.Addr, trusted func(netip.Addr) bool) Forwarding {
	fw := Forwarding{Client: peer}
	if r.hasForwardedOnly() {
		element := r.itemFromEnd(kindForwarded, r.findClient(kindForwarded, &fw, trusted))
		fw.Proto, fw.Host = forwardedParameter(element, "proto"), forwardedParameter(element, "host")
		return fw
	}
	proxies := r.findClient(kindForwardedFor, &fw, trusted)
	fw.Proto = r.itemFromEnd(kindForwardedProto, proxies)
	fw.Host = r.itemFromEnd(kindForwardedHost, proxies)
	fw.Port = r.itemFromEnd(kindForwardedPort, proxies)
	return fw
}

// findClient finds the client's address: the last one in the headers of a kind
// that is no trusted proxy. It returns how many trusted proxies forwarded the
// request.
func (r *Request) findClient(k kind, fw *Forwarding, trusted func(netip.Addr) bool) (proxies int) {
	isBlank := false
	for item := range r.itemsFromEnd(k) {
		if isBlank { // a proxy has appended an empty address to a list
			fw.IsHidden = true
			break
		}
		proxies++
		if isBlank = len(item) == 0; isBlank {
			continue
		}
		if k == kindForwarded {
			item = forwardedParameter(item, "for")
		}
		addr, ok := parseForwarded(item)
		if !ok {
			fw.IsHidden = len(item) > 0
			break
		}
		if fw.Client = addr; !trusted(addr) {
			break
		}
	}
	return max(proxies, 1)
}

// AppendForwardedFor appends the addresses of X-Forwarded-For, the last
// forwardedAddrsMax of them, each followed by ", ". If the client is hidden, empty ones become "unknown".
func (r *Request) AppendForwardedFor(b []byte, isHidden bool) []byte {
	var entries [forwardedAddrsMax][]byte
	n := 0
	for item := range r.itemsFromEnd(kindForwardedFor) {
		if n == forwardedAddrsMax {
			break
		}
		if len(item) > 0 || isHidden {
			entries[n] = item
			n++
		}
	}
	for n > 0 {
		if n--; len(entries[n]) == 0 {
			b = append(b, "unknown"...)
		}
		b = append(append(b, entries[n]...), ", "...)
	}
	return b
}

// hasForwardedOnly reports whether there is a Forwarded header, but none that says
// the same in the older form.
func (r *Request) hasForwardedOnly() (found bool) {
	for i := range r.Fields {
		switch r.Fields[i].kind {
		case kindForwardedFor, kindForwardedProto, kindForwardedHost, kindForwardedPort:
			return false
		case kindForwarded:
			found = true
		}
	}
	return found
}

// itemsFromEnd returns the items of the lists in all headers of a kind, the last
// one first. Only Forwarded has quoted strings.
func (r *Request) itemsFromEnd(k kind) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := len(r.Fields) - 1; i >= 0; i-- {
			if r.Fields[i].kind != k {
				continue
			}
			for list, more := r.Fields[i].Value, true; more; {
				item := list
				comma := bytes.LastIndexByte(list, ',')
				if k == kindForwarded {
					comma = lastUnquoted(list, ',')
				}
				if more = comma >= 0; more {
					item, list = list[comma+1:], list[:comma]
				}
				if !yield(Trim(item)) {
					return
				}
			}
		}
	}
}

// itemFromEnd returns item n from the end, 1 being the last one, or the first item
// if there are fewer. It returns nil if there are none.
func (r *Request) itemFromEnd(k kind, n int) (item []byte) {
	for item = range r.itemsFromEnd(k) {
		if n--; n == 0 {
			break
		}
	}
	return item
}

// forwardedParameter returns a parameter of an element of Forwarded, without
// quotes. name must be lower case. It returns nil if there is none.
func forwardedParameter(element []byte, name string) (first []byte) {
	for len(element) > 0 {
		semicolon := lastUnquoted(element, ';')
		if key, value, _ := bytes.Cut(element[semicolon+1:], []byte("=")); EqualFold(Trim(key), name) {
			first = bytes.Trim(Trim(value), `"`)
		}
		element = element[:max(semicolon, 0)]
	}
	return first
}

// lastUnquoted is bytes.LastIndexByte outside of quoted strings, in which a proxy repeats the client's Host. It reads from the
// end, because a client could begin a quoted string that includes what the proxy adds.
func lastUnquoted(b []byte, c byte) int {
	isQuoted := false
	for i := len(b) - 1; i >= 0; i-- {
		switch {
		case b[i] == c && !isQuoted:
			return i
		case b[i] == '"' && (!isQuoted || i == 0 || b[i-1] != '\\'):
			isQuoted = !isQuoted
		}
	}
	return -1
}

// parseForwarded parses an address of X-Forwarded-For or Forwarded, with or
// without a port.
func parseForwarded(b []byte) (netip.Addr, bool) {
	b, _, _ = bytes.Cut(b, []byte(":_")) // a hidden port (RFC 7239, 6)
	if len(b) == 0 || len(b) > 64 {
		return netip.Addr{}, false
	}
	if last := len(b) - 1; b[0] == '[' && b[last] == ']' {
		b = b[1:last]
	}
	// A copy would allocate, and so would the error of the wrong function. Only the error keeps the text.
	s := unsafe.String(unsafe.SliceData(b), len(b))
	if bytes.HasPrefix(b, []byte("[")) || bytes.Count(b, []byte(":")) == 1 {
		ap, err := netip.ParseAddrPort(s)
		return ap.Addr().Unmap().WithZone(""), err == nil
	}
	if colon := strings.LastIndexByte(s, ':'); colon > 0 && (strings.Contains(s[:colon], ".") || endsInPort(s, s[colon+1:])) { // some write an address and its port without brackets
		s = s[:colon]
	}
	a, err := netip.ParseAddr(s)
	return a.Unmap().WithZone(""), err == nil
}

// endsInPort reports whether the last group of an IPv6 address cannot belong to it: it has five digits, or is the ninth.
func endsInPort(s, last string) bool {
	return strings.Trim(last, "0123456789") == "" && (len(last) == 5 || last != "" && strings.Count(s, ":") == 8 && !strings.Contains(s, "::"))
}
