package http2

import "encoding/binary"

// encoder writes header blocks (HPACK, RFC 7541).
//
// Responses repeat most of their headers. The encoder remembers those that it has sent
// on this connection, and then sends only their number. It compares the headers as the
// member writes them, so that a known one costs no copy.
type encoder struct {
	table   []byte // the entries in one piece, the newest last, see nextEntry; the other side has the same ones
	entries int
	sizeMax int
	secrets []string // names of more headers that are never indexed in this block
	resized bool     // the next block must tell the other side that the table is empty, and its new size
	// The table stays empty. Requests of all tenants share a connection to a member, and one that skips a part of a refused
	// block, as lighttpd does, would read the numbers in later ones as the headers of another tenant.
	isPlain bool
}

// An entry begins with two lengths. The other side counts entryOverhead in their place (RFC 7541, 4.1).
const entryLengths, entryOverhead = 4, 32

// nextEntry splits a table after its first entry.
func nextEntry(table []byte) (name, value, rest []byte) {
	nameEnd := entryLengths + int(binary.LittleEndian.Uint16(table))
	end := nameEnd + int(binary.LittleEndian.Uint16(table[2:]))
	return table[entryLengths:nameEnd], table[nameEnd:end], table[end:]
}

// staticEntries is how many entries the table has that is the same for all connections
// (RFC 7541, A).
const staticEntries = 61

// setSize empties the table and sets its size.
func (e *encoder) setSize(n int) { *e = encoder{sizeMax: n, resized: true, isPlain: e.isPlain} }

// begin appends the beginning of a block.
func (e *encoder) begin(b []byte) []byte {
	if e.resized {
		e.resized = false
		b = appendNumber(append(b, 0x20), 0x20, 5, e.sizeMax)
	}
	return b
}

// add appends a header.
func (e *encoder) add(b, name, value []byte) []byte {
	number, changes := changingHeader(name)
	secret := e.secrets != nil && isSecret(e.secrets, name)
	for i, rest := e.entries, e.table; i > 0 && !secret && !changes; i-- {
		var n, v []byte
		if n, v, rest = nextEntry(rest); len(n) == len(name) && string(v) == string(value) && string(n) == string(name) {
			return appendNumber(b, 0x80, 7, staticEntries+i)
		}
	}
	const indexed, literal, neverIndexed = 0x40, 0, 0x10
	switch {
	case changes && number > 0:
		b = appendNumber(b, neverIndexed, 4, number)
	case changes, secret:
		b = appendName(append(b, neverIndexed), name)
	case e.isPlain, len(name)+len(value)+entryOverhead > e.sizeMax/4: // it would remove many others from the table
		b = appendName(append(b, literal), name)
	default:
		b = appendName(append(b, indexed), name)
		e.insert(name, value)
	}
	return append(appendNumber(b, 0, 7, len(value)), value...)
}

func (e *encoder) insert(name, value []byte) {
	kept := e.table
	for e.entries++; len(kept)+entryLengths+len(name)+len(value)+e.entries*(entryOverhead-entryLengths) > e.sizeMax; e.entries-- {
		_, _, kept = nextEntry(kept)
	}
	b := e.table[:copy(e.table, kept)]
	b = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(b, uint16(len(name))), uint16(len(value)))
	e.table = append(append(b, name...), value...)
}

// changingHeader reports whether a header usually has another value in the next message,
// or is a secret. Such headers are not worth a place in the table. number is that of the
// name in the static table; 0: none.
func changingHeader(name []byte) (number int, changes bool) {
	var lower [len("content-length")]byte
	if len(name) > len(lower) {
		return 0, false
	}
	for i, c := range name {
		lower[i] = toLower(c)
	}
	switch string(lower[:len(name)]) {
	case ":path":
		return 4, true
	case "authorization":
		return 23, true
	case "content-length":
		return 28, true
	case "cookie":
		return 32, true
	case "date":
		return 33, true
	case "etag":
		return 34, true
	case "last-modified":
		return 44, true
	case "location":
		return 46, true
	case "set-cookie":
		return 55, true
	case "x-request-id", "grpc-timeout":
		return 0, true
	}
	return 0, false
}

func toLower(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}

// appendName appends a name in lower case.
func appendName(b, name []byte) []byte {
	b = appendNumber(b, 0, 7, len(name))
	from := len(b)
	b = append(b, name...)
	for i, c := range b[from:] {
		b[from+i] = toLower(c)
	}
	return b
}

// appendNumber appends a number whose first part is in the last bits of a byte (RFC
// 7541, 5.1). first has the other bits of this byte.
func appendNumber(b []byte, first byte, bits, n int) []byte {
	limit := 1<<bits - 1
	if n < limit {
		return append(b, first|byte(n))
	}
	b = append(b, first|byte(limit))
	for n -= limit; n >= 128; n >>= 7 {
		b = append(b, byte(n)|0x80)
	}
	return append(b, byte(n))
}
