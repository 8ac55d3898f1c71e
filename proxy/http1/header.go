package http1

import (
	"bytes"
	"slices"
)

// kind groups header fields by what a proxy must do with them.
type kind uint8

const (
	kindOther kind = iota
	kindHost
	kindContentLength
	kindTransferEncoding
	kindConnection
	kindUpgrade
	kindTE
	kindExpect
	kindAccept
	kindTrailer       // forwarded only with the trailers that it announces
	kindKeepAlive     // its timeout is read in responses
	kindAlwaysDropped // other fields that are never forwarded
	// Fields that members trust. Jetway removes them from a client's request, but
	// accepts them from a trusted proxy.
	kindForwardedFor
	kindForwardedProto
	kindForwardedHost
	kindForwardedPort
	kindForwarded
	kindForwardedOther // other forwarding headers, and those that replace the path
	kindRequestID
	kindTenantID // the configured tenant headers
	kindTenantName
	kindCertSubject // subject of the client's certificate
	kindSite        // what load balancers of two sites tell each other, see SiteHeader
)

// SiteHeader is the header in which a load balancer describes a request that it passes on to
// another site, and in which that site says that it did not process the request. No client and no
// member can send it.
const SiteHeader = "Jetway-Site"

// Field is one header. Its slices point into the buffer of the message.
type Field struct {
	Name, Value []byte
	Line        []byte // what is forwarded: the header as sent, with its CRLF, unless the caller replaces it
	Drop        bool   // do not forward
	isReplaced  bool   // it counts, and is dropped only because Jetway writes such a header itself
	kind        kind
}

// Header is the checked header section of a request or response.
type Header struct {
	Fields        []Field
	HTTP10        bool
	ContentLength int64 // -1: none
	Chunked       bool
	WithTrailers  bool // the recipient gets the trailers, so AppendHead keeps the header that announces them

	digits                []byte // Content-Length as sent; nil: none
	transferEncodingCount int    // number of Transfer-Encoding lines
	transferEncoding      []byte
	connClose             bool
	connKeepAlive         bool
	connUpgrade           bool
	namesInConnection     int    // number of other names listed in Connection
	irregular             []byte // value of a repeated Content-Length or an invalid Connection; nil: none
}

// namesInConnectionMax is how many names Connection may list, in addition to
// the known ones.
const namesInConnectionMax = 64

// AppendField appends a header.
func AppendField[T string | []byte](b []byte, name string, value T) []byte {
	b = append(append(b, name...), ": "...)
	return append(append(b, value...), "\r\n"...)
}

// findEnd looks for the empty line that ends the headers. b begins with the
// first line of the message, and the search starts at from. It returns the
// length including the empty line. If data is missing, it returns 0 and the
// position at which to continue.
//
// Lines must end in CRLF. RFC 9112, 2.2 also allows a bare LF, but then Jetway
// and the member could disagree where a header ends.
func findEnd(b []byte, from int) (length, next int, err Error) {
	for {
		i := bytes.IndexByte(b[from:], '\n')
		if i < 0 {
			return 0, from, 0
		}
		end := from + i
		if end == 0 || b[end-1] != '\r' {
			return 0, 0, BadHeader
		}
		if end-1 == from {
			return end + 1, 0, 0
		}
		from = end + 1
	}
}

// parse reads the header lines in b, without the empty line at the end. Each
// must end in CRLF. rules is nil for a response. corrected says that they come
// from a corrector, so values may have control characters.
func (h *Header) parse(b []byte, fieldsMax int, rules *Rules, corrected bool) Error {
	*h = Header{Fields: h.Fields[:0], HTTP10: h.HTTP10, ContentLength: -1}
	for len(b) > 0 {
		end := bytes.IndexByte(b, '\n')
		whole, line := b[:end+1], b[:end-1]
		b = b[end+1:]
		if len(h.Fields) == fieldsMax {
			return HeadersTooLarge
		}
		colon := 0
		for colon < len(line) && tokenChars[line[colon]] == '1' {
			colon++
		}
		if colon == 0 || colon == len(line) || line[colon] != ':' {
			return BadHeader
		}
		if len(h.Fields) == cap(h.Fields) {
			h.Fields = slices.Grow(h.Fields, min(1+bytes.Count(b, []byte("\n")), fieldsMax))
		}
		h.Fields = h.Fields[:len(h.Fields)+1]
		f := &h.Fields[len(h.Fields)-1] // it is filled in its place, because a copy is slow
		f.Name, f.Value, f.Line, f.isReplaced = line[:colon], Trim(line[colon+1:]), whole, false
		if rules != nil {
			f.kind, f.Drop = classifyRequestHeader(f.Name, rules)
		} else {
			f.kind, f.Drop = classifyResponseHeader(f.Name)
		}
		// Other control characters are invalid, too, but harmless where Jetway does
		// not read the value (RFC 9110, 5.5). Some cookies have them.
		if !corrected && !ValidValue(f.Value) && (rules == nil || f.kind != kindOther || !allInClass(f.Value, looseValueChars)) {
			return BadHeader
		}
		if f.kind != kindOther && !f.Drop {
			if err := h.readFraming(f); err != 0 {
				return err
			}
		}
	}
	if h.namesInConnection > 0 {
		h.dropNamesInConnection()
	}
	return 0
}

// readFraming stores what is needed to find the end of the body.
func (h *Header) readFraming(f *Field) Error {
	switch f.kind {
	case kindContentLength:
		if h.digits != nil && bytes.Equal(f.Value, h.digits) { // the same line again (RFC 9112, 6.3)
			f.Drop, h.irregular = true, f.Value
			return 0
		}
		n, ok := ParseLength(f.Value)
		if !ok || h.digits != nil {
			return badContentLength
		}
		h.ContentLength, h.digits = n, f.Value
	case kindTransferEncoding:
		h.transferEncodingCount++
		h.transferEncoding = f.Value
	case kindConnection:
		return h.readConnection(f.Value)
	}
	return 0
}

// readConnection reads one Connection line. There may be several, and all count
// (RFC 9110, 7.6.1).
func (h *Header) readConnection(list []byte) Error {
	if len(list) == 0 {
		return 0
	}
	for token, rest, ok := nextItem(list); ok; token, rest, ok = nextItem(rest) {
		if i := bytes.IndexByte(token, ';'); i >= 0 {
			token, h.irregular = Trim(token[:i]), list // as in "keep-alive; timeout=5"
		}
		switch {
		case EqualFold(token, "close"):
			h.connClose = true
		case EqualFold(token, "keep-alive"):
			h.connKeepAlive = true
		case EqualFold(token, "upgrade"):
			h.connUpgrade = true
		case len(token) == 0:
		case !allInClass(token, tokenChars): // the name of no field
			h.irregular = list
		case h.namesInConnection == namesInConnectionMax:
			return BadHeader
		default:
			h.namesInConnection++
		}
	}
	return 0
}

// dropNamesInConnection marks the fields that Connection names as not to be
// forwarded. This cannot remove fields that are needed for framing or routing.
// Clients must name TE there (RFC 9110, 10.1.4), and checkFields decides about
// it.
func (h *Header) dropNamesInConnection() {
	for i := range h.Fields {
		if h.Fields[i].kind != kindConnection {
			continue
		}
		for token, rest, ok := nextItem(h.Fields[i].Value); ok; token, rest, ok = nextItem(rest) {
			token, _, _ = bytes.Cut(token, []byte(";"))
			if token = Trim(token); EqualFold(token, "close") || EqualFold(token, "upgrade") {
				continue // no names
			}
			for j := range h.Fields {
				switch f := &h.Fields[j]; f.kind {
				case kindHost, kindContentLength, kindTransferEncoding, kindTE:
				default:
					f.Drop = f.Drop || EqualFold(f.Name, token)
				}
			}
		}
	}
}

// Field returns the first header with this name at or after from, and where to
// continue; -1: there is none. name must be lower case. It does not return
// headers that are not forwarded.
func (h *Header) Field(name string, from int) (value []byte, next int) {
	for i := from; i < len(h.Fields); i++ {
		if f := &h.Fields[i]; !f.Drop && len(f.Name) == len(name) && EqualFold(f.Name, name) {
			return f.Value, i + 1
		}
	}
	return nil, -1
}

// CountsForRules reports whether the header of a request is forwarded, or Jetway follows it and writes its own, as for Upgrade.
func (f *Field) CountsForRules() bool { return !f.Drop || f.isReplaced || f.kind == kindConnection }

// IsHiddenFromRules reports whether rules never see a header, if a request is from a trusted proxy or not. Even
// behind such a proxy, the client chooses how a list of addresses begins.
func IsHiddenFromRules(name string, trusted bool) bool {
	k, drop := classifyRequestHeader([]byte(name), &Rules{Trusted: trusted})
	return drop || k == kindKeepAlive || k == kindTrailer || k == kindForwardedFor || k == kindForwarded
}

// Drop drops all headers with this name.
func (h *Header) Drop(name string) {
	for i := range h.Fields {
		h.Fields[i].Drop = h.Fields[i].Drop || EqualFold(h.Fields[i].Name, name)
	}
}

// DropAllSpellings drops all headers that members could take for this name in lower case.
func (h *Header) DropAllSpellings(name string) {
	for i := range h.Fields {
		h.Fields[i].Drop = h.Fields[i].Drop || sameVariable(h.Fields[i].Name, name)
	}
}

// HasAnySpelling reports whether a header is left that DropAllSpellings would drop.
func (h *Header) HasAnySpelling(name string) bool {
	for i := range h.Fields {
		if !h.Fields[i].Drop && sameVariable(h.Fields[i].Name, name) {
			return true
		}
	}
	return false
}

// KeepAlive reports whether the sender keeps the connection open after this
// message.
func (h *Header) KeepAlive() bool { return !h.connClose && (h.connKeepAlive || !h.HTTP10) }

// Version returns the version of the message.
func (h *Header) Version() string {
	if h.HTTP10 {
		return "HTTP/1.0"
	}
	return "HTTP/1.1"
}

// requestsUpgrade reports whether an Upgrade header names the protocol.
func (h *Header) requestsUpgrade(protocol string) bool {
	for i := range h.Fields {
		if f := &h.Fields[i]; f.kind == kindUpgrade && EqualFold(f.Value, protocol) {
			return true
		}
	}
	return false
}

// readTransferEncoding sets h.Chunked. Jetway accepts only "chunked", exactly
// once, as Transfer-Encoding.
func (h *Header) readTransferEncoding() Error {
	switch {
	case h.transferEncodingCount == 0:
		return 0
	case h.transferEncodingCount > 1 || h.ContentLength >= 0:
		return badTransferEncoding
	case EqualFold(h.transferEncoding, "chunked"):
		h.Chunked = true
		return 0
	}
	// "x, chunked" has a clear end, but Jetway does not know the coding: 501 (RFC
	// 9112, 6.1). If the last coding is not chunked, the end is unknown.
	var last []byte
	seen := 0
	for token, rest, ok := nextItem(h.transferEncoding); ok; token, rest, ok = nextItem(rest) {
		if !allInClass(token, tokenChars) || len(token) == 0 {
			return badTransferEncoding
		}
		if EqualFold(token, "chunked") {
			seen++
		}
		last = token
	}
	if seen == 1 && EqualFold(last, "chunked") || seen == 0 && len(h.transferEncoding) > 0 && !EqualFold(last, "identity") {
		return unknownTransferEncoding
	}
	return badTransferEncoding
}

// classifyRequestHeader returns the kind of a request header, and whether to
// drop it. It drops known names in other spellings, such as X_Forwarded.For: CGI
// and WSGI members map all of them to one variable, and would take the wrong one
// for the real header.
func classifyRequestHeader(name []byte, rules *Rules) (k kind, drop bool) {
	k = kindOf(name)
	misspelled := k != kindOther && hasOddCharacter(name)
	if k == kindOther || k == kindForwardedOther {
		if sameVariable(name, rules.ProofHeader) {
			return kindAlwaysDropped, true
		}
		for i, tenantName := range rules.TenantHeaders {
			if sameVariable(name, tenantName) {
				k, misspelled = kindTenantID+kind(i), !EqualFold(name, tenantName)
			}
		}
	}
	for _, tenantName := range rules.ProxyTenantHeaders {
		if k == kindOther && sameVariable(name, tenantName) {
			k, misspelled = kindForwardedOther, !EqualFold(name, tenantName)
		}
	}
	switch {
	case k == kindOther, k == kindAccept:
		return k, false
	case k == kindAlwaysDropped, k == kindCertSubject, k == kindSite && !rules.FromSite, k >= kindForwardedFor && !rules.Trusted:
		return k, true
	case misspelled:
		return kindAlwaysDropped, true
	}
	return k, false
}

// classifyResponseHeader returns the kind of a response header, and whether to
// drop it. Only framing and hop-by-hop headers matter in a response.
func classifyResponseHeader(name []byte) (k kind, drop bool) {
	switch k = kindOf(name); {
	case k == kindSite:
		return k, true
	case k == kindOther, k >= kindForwardedFor, hasOddCharacter(name):
		return kindOther, false
	case k == kindAlwaysDropped:
		return k, true
	}
	return k, false
}

func kindOf(name []byte) kind {
	if name[0]|0x20 == 'x' {
		return kindOfExtension(name)
	}
	switch len(name) {
	case 2:
		return kindIfNamed(name, "te", kindTE)
	case 4:
		return kindIfNamed(name, "host", kindHost)
	case 5:
		return kindIfNamed(name, "proxy", kindAlwaysDropped) // CGI members would map it to HTTP_PROXY
	case 6:
		return max(kindIfNamed(name, "expect", kindExpect), kindIfNamed(name, "accept", kindAccept))
	case 7:
		return max(kindIfNamed(name, "upgrade", kindUpgrade), kindIfNamed(name, "trailer", kindTrailer))
	case 9:
		return max(kindIfNamed(name, "forwarded", kindForwarded), kindIfNamed(name, "path-info", kindForwardedOther),
			kindIfNamed(name, "client-ip", kindForwardedOther))
	case 10:
		return max(kindIfNamed(name, "connection", kindConnection), kindIfNamed(name, "keep-alive", kindKeepAlive))
	case 11:
		return max(kindIfNamed(name, "script-name", kindForwardedOther), kindIfNamed(name, "jetway-site", kindSite),
			kindIfNamed(name, "client-cert", kindForwardedOther))
	case 12:
		return kindIfNamed(name, "proxy-ssl-id", kindForwardedOther) // of Jetty, like proxy-auth-cert
	case 14:
		return max(kindIfNamed(name, "content-length", kindContentLength), kindIfNamed(name, "http2-settings", kindAlwaysDropped))
	case 15:
		return kindIfNamed(name, "proxy-auth-cert", kindForwardedOther)
	case 16:
		return kindIfNamed(name, "proxy-connection", kindAlwaysDropped)
	case 17:
		return max(kindIfNamed(name, "transfer-encoding", kindTransferEncoding),
			kindIfNamed(name, "client-cert-chain", kindForwardedOther))
	case 18:
		return kindIfNamed(name, "proxy-authenticate", kindAlwaysDropped)
	case 19:
		return kindIfNamed(name, "proxy-authorization", kindAlwaysDropped)
	}
	return kindOther
}

// kindOfExtension is kindOf for names that begin with X. Frameworks take some of
// them for the path or the host of the request.
func kindOfExtension(name []byte) kind {
	const forwarded, original = "x-forwarded-", "x-original-"
	switch {
	case len(name) > len(forwarded) && sameVariable(name[:len(forwarded)], forwarded):
		return forwardedKind(name[len(forwarded):])
	case len(name) > len(original) && sameVariable(name[:len(original)], original):
		return kindForwardedOther
	case sameVariable(name, "x-request-id"):
		return kindRequestID
	case sameVariable(name, "x-client-cert-subject"):
		return kindCertSubject
	case sameVariable(name, "x-real-ip"), sameVariable(name, "x-rewrite-url"), sameVariable(name, "x-script-name"),
		sameVariable(name, "x-proxied-https"), sameVariable(name, "x-wso2-client-certificate"):
		return kindForwardedOther
	}
	return kindOther
}

func forwardedKind(rest []byte) kind {
	switch {
	case sameVariable(rest, "for"):
		return kindForwardedFor
	case sameVariable(rest, "proto"):
		return kindForwardedProto
	case sameVariable(rest, "host"):
		return kindForwardedHost
	case sameVariable(rest, "port"):
		return kindForwardedPort
	}
	return kindForwardedOther
}

func kindIfNamed(name []byte, want string, k kind) kind {
	if sameVariable(name, want) {
		return k
	}
	return kindOther
}

// sameVariable reports whether members could take the header name for want, which
// must be lower case. CGI, WSGI and PHP pass headers as variables, whose names
// have an underscore in place of each character that is no letter or digit.
func sameVariable(name []byte, want string) bool {
	if len(name) != len(want) {
		return false
	}
	for i, c := range name {
		if variableChars[c] != variableChars[want[i]] {
			return false
		}
	}
	return true
}

// hasOddCharacter reports whether name has a character that is no letter, digit or
// hyphen. No header that Jetway knows has one.
func hasOddCharacter(name []byte) bool {
	for _, c := range name {
		if variableChars[c] == '-' && c != '-' {
			return true
		}
	}
	return false
}
