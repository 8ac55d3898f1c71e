package http1

import (
	"bytes"
	"strings"
)

// This file is for those who change messages.

// SameHeader reports whether members could take one header name for the other.
func SameHeader(name []byte, other string) bool { return sameVariable(name, other) }

// MaySet reports whether name is that of a header that can be set in a request: it is valid, and says nothing about
// framing or the connection.
func MaySet(name string) bool {
	b := []byte(name)
	if name == "" || !allInClass(b, tokenChars) {
		return false
	}
	switch kindOf(b) {
	case kindContentLength, kindTransferEncoding, kindConnection, kindUpgrade, kindTE, kindTrailer, kindExpect, kindKeepAlive, kindSite:
		return false
	case kindAlwaysDropped:
		return sameVariable(b, "proxy-authorization") // a member can be a proxy
	}
	return true
}

// IsForwarding reports whether name is that of a header in which a proxy describes the client, or the path that it has asked for.
func IsForwarding(name []byte) bool { return len(name) > 0 && kindOf(name) >= kindForwardedFor }

// CleanValue replaces the control characters in the value of a header by spaces (RFC 9110, 5.5), and
// returns it without those around it.
func CleanValue(b []byte) []byte {
	for i, c := range b {
		if c < ' ' && c != '\t' || c == 0x7f {
			b[i] = ' '
		}
	}
	return Trim(b)
}

// Add adds a header whose line it appends to buf, with a clean value. It ignores invalid names and headers
// of framing or the connection.
func (h *Response) Add(buf []byte, name, value string) []byte {
	begin := len(buf)
	buf = AppendField(buf, name, value)
	line := buf[begin:len(buf):len(buf)]
	f := Field{Name: line[:len(name)], Value: CleanValue(line[len(name)+2 : len(line)-2]), Line: line}
	if name == "" || !allInClass(f.Name, tokenChars) {
		return buf[:begin]
	}
	switch k, _ := classifyResponseHeader(f.Name); k {
	case kindContentLength, kindTransferEncoding, kindConnection, kindUpgrade, kindTE, kindTrailer, kindKeepAlive, kindSite:
		return buf[:begin]
	}
	h.Fields = append(h.Fields, f)
	return buf
}

// IsProxyLogin reports whether the header of a request is Proxy-Authorization. It is dropped, because it is for Jetway's login service
// and not for members.
func (f *Field) IsProxyLogin() bool {
	return f.kind == kindAlwaysDropped && EqualFold(f.Name, "proxy-authorization")
}

// IsAboutTenant reports whether the header of a request is one in which members get the name or ID of their tenant.
func (f *Field) IsAboutTenant() bool { return f.kind == kindTenantID || f.kind == kindTenantName }

// NamesTenant reports whether it is the one for the name, and has this name.
func (f *Field) NamesTenant(name string) bool {
	return f.kind == kindTenantName && bytes.EqualFold(f.Value, []byte(name))
}

// AddLine adds a header that Jetway has written, as "Name: value" with its CRLF.
func (h *Response) AddLine(line []byte) {
	name, value, _ := bytes.Cut(line[:len(line)-2], []byte(": "))
	h.Fields = append(h.Fields, Field{Name: name, Value: value, Line: line})
}

// SetValue gives a header another value, whose line it appends to buf.
func (f *Field) SetValue(buf, value []byte) []byte {
	if bytes.Equal(value, f.Value) {
		return buf
	}
	begin := len(buf)
	buf = append(append(append(append(buf, f.Name...), ": "...), value...), "\r\n"...)
	f.Line = buf[begin:]
	f.Value = f.Line[len(f.Name)+2 : len(f.Line)-2]
	return buf
}

// ValidPath reports whether b can be the path in a request line.
func ValidPath(b []byte) bool {
	return len(b) > 0 && b[0] == '/' && allInClass(b, targetChars) && bytes.IndexByte(b, '?') < 0
}

// IsBelow reports whether a path is parent, or below it.
func IsBelow[T string | []byte](path T, parent string) bool {
	return len(path) >= len(parent) && string(path[:len(parent)]) == parent && (len(path) == len(parent) || strings.IndexByte("/?#;", path[len(parent)]) >= 0)
}
