// Package http1 is a strict codec for HTTP/1.1. It turns the bytes of requests,
// responses and bodies into checked values, and back.
//
// Both clients and members are untrusted. Request refuses everything that two
// implementations could read differently. Response accepts more, because old
// applications make mistakes: a ResponseParser corrects headers that have only
// one sensible meaning. The package never reads or writes a connection, and
// keeps no data: the caller passes what has arrived, and slices of the results
// point into it.
package http1

import (
	"bytes"
	"strconv"
)

const (
	// methodMax is the longest allowed method. Registered methods have at most 18
	// characters.
	methodMax = 32
	// hostMax is the length of the longest host name (RFC 1035, 2.3.4) with a
	// trailing dot.
	hostMax = 254
	// emptyLinesMax is how many empty lines may come before a request (RFC 9112,
	// 2.2).
	emptyLinesMax = 2
	// requestIDMax is the longest request ID that Jetway accepts from a trusted
	// proxy.
	requestIDMax = 128
)

// Request is the checked request line and headers of a request. Both routing and
// forwarding use this result. Its slices point into the buffer of the message.
type Request struct {
	Header
	Method          []byte
	Target          []byte // as forwarded: path and query, or "*"
	Path            []byte // path of the target, as sent
	Query           []byte // query of the target, without "?"
	RawHost         []byte // Host as sent; nil: HTTP/1.0 without Host
	Host            []byte // lower case, no port, no trailing dot; empty: HTTP/1.0 without Host
	NoHost          bool   // there is no Host header, so the member gets RawHost as one
	Upgrade         string // the protocol to which the connection changes if the member agrees, see SelectUpgrade; empty: none
	HasUpgrade      bool   // there is an Upgrade header, whether or not it counts
	Trailers        bool   // the client accepts trailers
	ExpectsContinue bool   // the client waits for 100 (Continue) before it sends the body
	Expectations    int    // how often it says so
	ID              []byte // request ID from a trusted proxy
	Site            []byte // value of SiteHeader; nil: there is none
	accept          []byte
	websocket       bool // the client requests WebSocket
	hostBuf         [hostMax]byte
}

// Rules say how to treat the headers of a request.
type Rules struct {
	FieldsMax          int       // largest number of headers
	Trusted            bool      // the client is a trusted proxy: accept its forwarding headers
	FromSite           bool      // the client is a load balancer of another site: accept SiteHeader, too
	TenantHeaders      [2]string // lower-case names of the headers that tell members the tenant: its ID, and its name
	ProofHeader        string    // lower-case name of the header that not even a trusted proxy may send
	ProxyTenantHeaders []string  // lower-case names of the headers in which trusted proxies name tenants
}

// RequestScanner finds the headers of a request in data that may arrive in
// pieces. The zero value is ready for use.
type RequestScanner struct {
	next       int // where to continue
	emptyLines int
}

// Scan looks for the headers in b, of at most limit bytes. They begin after skip
// bytes, and length is 0 if data is missing. The next call must get the same data
// without these skip bytes, and more. If the data cannot become a valid request,
// Scan returns an error without waiting for the rest.
func (s *RequestScanner) Scan(b []byte, limit int) (skip, length int, err Error) {
	for s.next == 0 && s.emptyLines < emptyLinesMax && (len(b) >= 2 && b[0] == '\r' && b[1] == '\n' || len(b) >= 1 && b[0] == '\n') {
		n := bytes.IndexByte(b, '\n') + 1
		b = b[n:]
		skip += n
		s.emptyLines++
	}
	length, next, err := findEnd(b, s.next)
	switch {
	case err != 0:
	case length > limit, length == 0 && len(b) >= limit:
		err = HeadersTooLarge
		if bytes.IndexByte(b[:limit], '\n') < 0 {
			err = targetTooLong
		}
	case length == 0 && next > 0 && s.next == 0:
		_, _, _, err = parseRequestLine(b[:bytes.IndexByte(b, '\n')-1])
	case length == 0 && next == 0 && len(b) > 0 && b[0] != '\r':
		err = checkMethod(b)
	}
	s.next = next
	return skip, length, err
}

// checkMethod checks the beginning of an incomplete request line.
func checkMethod(b []byte) Error {
	for i, c := range b {
		switch {
		case c == ' ':
			return 0
		case tokenChars[c] != '1' || i == methodMax:
			return badRequestLine
		}
	}
	return 0
}

// Reset prepares r for another request.
func (r *Request) Reset() { *r = Request{Header: Header{Fields: r.Fields[:0]}} }

// Parse parses the headers that a RequestScanner found. r must be new or reset.
// After an error it has what was valid until then.
func (r *Request) Parse(b []byte, rules *Rules) (err Error) {
	end := bytes.IndexByte(b, '\n')
	if r.Method, r.Target, r.HTTP10, err = parseRequestLine(b[:end-1]); err != 0 {
		return err
	}
	if err = r.parse(b[end+1:len(b)-2], rules.FieldsMax, rules, false); err != 0 {
		return err
	}
	if err = r.checkFields(); err != 0 {
		return err
	}
	if err = r.splitTarget(); err != 0 {
		return err
	}
	return r.checkFraming()
}

// Describe returns copies of what the headers of a refused request seem to ask for. They can be incomplete or invalid, so this is only for logs.
func Describe(b []byte) (method, target, host []byte) {
	const targetMax = 4096
	line, rest, _ := bytes.Cut(b, []byte("\n"))
	if method, _, _, _ = parseRequestLine(line); method == nil {
		return nil, nil, nil
	}
	target, _, _ = bytes.Cut(bytes.TrimSuffix(line[len(method)+1:], []byte("\r")), []byte(" "))
	for line := range bytes.Lines(rest) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		if value, isWhole := bytes.CutSuffix(value, []byte("\r\n")); isWhole && EqualFold(name, "host") {
			if r := new(Request); r.setHost(Trim(value)) {
				host = r.Host
			}
			break
		} else if string(line) == "\r\n" {
			break
		}
	}
	return bytes.Clone(method), bytes.Clone(target[:min(len(target), targetMax)]), host
}

// parseRequestLine reads method SP target SP version (RFC 9112, 3).
func parseRequestLine(line []byte) (method, target []byte, http10 bool, err Error) {
	i := bytes.IndexByte(line, ' ')
	if i < 1 || i > methodMax || !allInClass(line[:i], tokenChars) {
		return nil, nil, false, badRequestLine
	}
	method, line = line[:i], line[i+1:]
	i = bytes.IndexByte(line, ' ')
	if i < 1 {
		return method, nil, false, badRequestLine
	}
	target, version := line[:i], line[i+1:]
	if !allInClass(target, targetChars) {
		if target = escapeBytes(target); !allInClass(target, targetChars) {
			return method, target, false, badTarget
		}
	}
	if len(version) != 8 || string(version[:5]) != "HTTP/" || version[6] != '.' || !isDigit(version[5]) || !isDigit(version[7]) {
		return method, target, false, badRequestLine
	}
	if version[5] != '1' { // a later HTTP/1.x is compatible with 1.1 (RFC 9110, 2.5)
		return method, target, false, unsupportedVersion
	}
	return method, target, version[7] == '0', 0
}

// escapeBytes returns a request target with all bytes above 127 in their escaped
// form. Some clients send UTF-8 or Latin-1, but only ASCII is valid (RFC 3986, 2).
func escapeBytes(target []byte) []byte {
	b := make([]byte, 0, len(target)+32)
	for _, c := range target {
		if c < 0x80 {
			b = append(b, c)
		} else {
			b = append(b, '%', "0123456789ABCDEF"[c>>4], "0123456789ABCDEF"[c&15])
		}
	}
	return b
}

// checkFields checks the headers that may occur only once or only with certain
// values.
func (r *Request) checkFields() Error {
	hosts, websocket := 0, false
	for i := range r.Fields {
		f := &r.Fields[i]
		if f.kind == kindUpgrade {
			r.HasUpgrade = true
		}
		if f.Drop || f.kind == kindOther {
			continue
		}
		f.isReplaced = f.kind == kindUpgrade || f.kind == kindExpect
		switch f.kind {
		case kindHost:
			hosts++
			r.RawHost = f.Value
			if last := f.Line[len(f.Line)-len(" \r\n")]; last == ' ' || last == '\t' { // some members take it for a part of the name
				f.Line = AppendField(nil, string(f.Name), f.Value)
			}
		case kindUpgrade:
			websocket = websocket || EqualFold(f.Value, "websocket")
			f.Drop = true
		case kindExpect:
			if f.Drop = true; r.HTTP10 || len(f.Value) == 0 {
				continue
			}
			if EqualFold(f.Value, "100-continue") {
				r.ExpectsContinue = true
				r.Expectations++
			} else if bytes.Contains(bytes.ToLower(f.Value), []byte("100-continue")) { // some readers wait for the body, others do not
				return badExpect
			}
		case kindAccept:
			r.accept = f.Value
		case kindTE:
			f.Drop = !EqualFold(f.Value, "trailers")
			for token, rest, ok := nextItem(f.Value); ok; token, rest, ok = nextItem(rest) {
				r.Trailers = r.Trailers || EqualFold(token, "trailers")
			}
		case kindConnection, kindKeepAlive, kindForwardedFor, kindForwardedProto, kindForwardedHost, kindForwardedPort, kindForwarded:
			f.Drop = true // Forwarding reads the last five
		case kindTrailer:
			f.Drop = true
		case kindSite:
			f.Drop, r.Site = true, f.Value
		case kindRequestID:
			if f.Drop = true; r.ID == nil && goodRequestID(f.Value) {
				r.ID = f.Value
			}
		}
	}
	r.websocket = websocket && r.connUpgrade && !r.HTTP10 && string(r.Method) == "GET"
	if r.NoHost = hosts == 0 && r.HTTP10; r.NoHost {
		r.Host = r.hostBuf[:0]
	} else if hosts != 1 || !r.setHost(r.RawHost) {
		return badHost
	}
	if string(r.Method) == "CONNECT" || string(r.Method) == "TRACE" {
		return MethodNotAllowed
	}
	return 0
}

// setHost checks the Host header (RFC 9112, 3.2; no user information) and
// stores the host name in lower case, without port. An IPv6 address gets its shortest form, as in host patterns.
func (r *Request) setHost(raw []byte) bool {
	name := raw
	if len(raw) > 0 && raw[0] == '[' {
		end := bytes.IndexByte(raw, ']')
		if end < 0 || !goodPortSuffix(raw[end+1:]) {
			return false
		}
		name = raw[:end+1]
		for _, c := range name[1:end] {
			if hexValue(c) < 0 && c != ':' && c != '.' {
				return false
			}
		}
		if bytes.IndexByte(name, ':') < 0 {
			return false
		}
	} else if i := bytes.IndexByte(raw, ':'); i >= 0 {
		if !goodPortSuffix(raw[i:]) {
			return false
		}
		name = raw[:i]
	}
	if len(name) == 0 || len(name) > hostMax {
		return false
	}
	for i, c := range name {
		r.hostBuf[i] = lower(c)
	}
	r.Host = r.hostBuf[:len(name)]
	if name[0] == '[' {
		if addr := parseIPv6(name); addr.IsValid() {
			r.Host = append(addr.AppendTo(r.Host[:1]), ']')
		}
		return true
	}
	if name[len(name)-1] == '.' {
		r.Host = r.Host[:len(name)-1]
	}
	return goodLabels(r.Host)
}

// goodLabels reports whether name has valid labels: 1 to 63 letters, digits,
// hyphens and underscores.
func goodLabels(name []byte) bool {
	label := 0
	for _, c := range name {
		switch {
		case c == '.':
			if label == 0 {
				return false
			}
			label = 0
			continue
		case !(c >= 'a' && c <= 'z' || isDigit(c) || c == '-' || c == '_'):
			return false
		}
		if label++; label > 63 {
			return false
		}
	}
	return label > 0
}

// goodPortSuffix accepts an empty string, or ":" and a port number.
func goodPortSuffix(b []byte) bool {
	if len(b) < 2 {
		return len(b) == 0 || b[0] == ':'
	}
	port, ok := ParseLength(b[1:])
	return b[0] == ':' && len(b) <= 6 && ok && port <= 65535
}

// splitTarget reduces the target to path and query, or "*", and splits it. An
// absolute URL must have the same host as the Host header. Otherwise Jetway and
// the member could disagree about the host (RFC 9112, 3.2.2). Its scheme is only the
// client's word, and says nothing about the connection.
func (r *Request) splitTarget() Error {
	t := r.Target
	switch {
	case string(t) == "*":
		r.Path = t
		if string(r.Method) != "OPTIONS" {
			return badTarget
		}
		return 0
	case t[0] != '/':
		scheme, port := "http://", ":80"
		if len(t) > 4 && lower(t[4]) == 's' {
			scheme, port = "https://", ":443"
		}
		if len(t) < len(scheme) || !EqualFold(t[:len(scheme)], scheme) {
			return badTarget
		}
		authority := t[len(scheme):]
		if end := bytes.IndexAny(authority, "/?"); end >= 0 {
			authority = authority[:end]
		}
		if r.NoHost {
			if !r.setHost(authority) {
				return badTarget
			}
			r.RawHost = authority
		}
		if !EqualFold(bytes.TrimSuffix(authority, []byte(port)), bytes.TrimSuffix(r.RawHost, []byte(port))) {
			return badTarget
		}
		if t = t[len(scheme)+len(authority):]; len(t) == 0 || t[0] == '?' {
			t = append([]byte("/"), t...)
		}
		r.Target = t
	}
	r.Path = t
	if i := bytes.IndexByte(t, '?'); i >= 0 {
		r.Path, r.Query = t[:i], t[i+1:]
	}
	return 0
}

// AuthenticatesConnection reports whether the client logs in with a scheme that counts for the
// connection. It can do so without being asked, and then the response does not show it.
func (r *Request) AuthenticatesConnection() bool {
	for login, next := r.Field("authorization", 0); next >= 0; login, next = r.Field("authorization", next) {
		if IsLoginOfConnection(login) {
			return true
		}
	}
	return false
}

// RemoveDots removes the segments "." from the path, as in /repo/./Packages, also escaped ones.
// They have no meaning (RFC 3986, 5.2.4), but clients such as apt send them. It reports whether
// there was one.
func (r *Request) RemoveDots() bool {
	path := make([]byte, 0, len(r.Target))
	for segment := range bytes.SplitAfterSeq(r.Path, []byte("/")) {
		if string(segment) != "./" && !EqualFold(segment, "%2e/") {
			path = append(path, segment...)
		}
	}
	if len(path) == len(r.Path) {
		return false
	}
	r.Target = append(path, r.Target[len(r.Path):]...)
	r.Path = r.Target[:len(path)]
	return true
}

// checkFraming finds how the body ends (RFC 9112, 6.3). It rejects everything
// that two implementations could read differently.
func (r *Request) checkFraming() Error {
	err := r.readTransferEncoding()
	switch {
	case err != 0:
		return err
	case r.Chunked && r.HTTP10:
		return badTransferEncoding
	case r.websocket && (r.Chunked || r.ContentLength > 0):
		return BadUpgrade
	}
	return 0
}

// IsSafe reports whether the method only reads (RFC 9110, 9.2.1).
// Methods are case-sensitive: "get" is a different method.
func (r *Request) IsSafe() bool {
	switch string(r.Method) {
	case "GET", "HEAD", "OPTIONS", "TRACE", "PROPFIND", "REPORT", "SEARCH", "QUERY":
		return true
	}
	return false
}

// Idempotent reports whether the request may be repeated (RFC 9110, 9.2.2).
func (r *Request) Idempotent() bool {
	return r.IsSafe() || string(r.Method) == "PUT" || string(r.Method) == "DELETE"
}

// AcceptsJSON reports whether the client asks for JSON.
func (r *Request) AcceptsJSON() bool { return r.accepts("application/json") }

// WantsPage reports whether the client asks for HTML, as browsers do, and not for JSON.
func (r *Request) WantsPage() bool { return r.accepts("text/html") && !r.AcceptsJSON() }

func (r *Request) accepts(mediaType string) bool {
	for token, rest, ok := nextItem(r.accept); ok; token, rest, ok = nextItem(rest) {
		name, parameters, _ := bytes.Cut(token, []byte(";"))
		if EqualFold(Trim(name), mediaType) {
			return !EqualFold(bytes.TrimRight(Trim(parameters), "0."), "q=")
		}
	}
	return false
}

// AsksForWebSocket reports whether the client wants this upgrade, whether or not it is allowed.
func (r *Request) AsksForWebSocket() bool { return r.connUpgrade && r.requestsUpgrade("websocket") }

// SelectUpgrade sets r.Upgrade to the protocol that the client requests, if it
// is one of these. Jetway removes all other Upgrade headers.
func (r *Request) SelectUpgrade(allowed []string) {
	if !r.connUpgrade || r.HTTP10 {
		return
	}
	for _, protocol := range allowed {
		if (protocol != "websocket" || r.websocket) && r.requestsUpgrade(protocol) {
			r.Upgrade = protocol
			return
		}
	}
}

// AppendHead appends the request line, with this target, and the headers for a
// member. It keeps their order and case, without hop-by-hop headers. The caller
// adds its own headers and the empty line. withTenant keeps the tenant headers.
func (r *Request) AppendHead(b, target []byte, withTenant bool) []byte {
	b = append(append(b, r.Method...), ' ')
	b = append(append(b, target...), " HTTP/1.1\r\n"...)
	if r.NoHost {
		b = AppendField(b, "Host", r.RawHost)
	}
	for i := range r.Fields {
		switch f := &r.Fields[i]; {
		case f.kind == kindTrailer && r.WithTrailers:
			b = append(b, f.Line...)
		case f.Drop, f.kind == kindTransferEncoding, f.IsAboutTenant() && !withTenant:
		case f.kind == kindContentLength: // the parsed length, so that all recipients read the same number
			b = append(append(b, f.Name...), ": "...)
			b = append(strconv.AppendInt(b, r.ContentLength, 10), "\r\n"...)
		default:
			b = append(b, f.Line...)
		}
	}
	if r.Chunked {
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	}
	if r.Upgrade != "" {
		b = AppendUpgrade(b, r.Upgrade)
	}
	return b
}

// SetLength makes a request with chunks one with a body of n bytes.
func (r *Request) SetLength(n int64) {
	r.Chunked, r.ContentLength = false, n
	r.Fields = append(r.Fields, Field{Name: []byte("Content-Length"), Value: strconv.AppendInt(nil, n, 10), kind: kindContentLength})
}

// RestoreCookies undoes changes of the Cookie headers.
func (r *Request) RestoreCookies() {
	for i := range r.Fields {
		if f := &r.Fields[i]; !f.Drop && EqualFold(f.Name, "cookie") {
			f.Line = AppendField(nil, string(f.Name), f.Value)
		}
	}
}

// DropProxyHeaders drops the headers with which only trusted proxies may change the path or the
// tenant. The load balancer that passed the request on did not get it from one.
func (r *Request) DropProxyHeaders() {
	for i := range r.Fields {
		f := &r.Fields[i]
		f.Drop = f.Drop || f.kind == kindForwardedOther || f.IsAboutTenant()
	}
}

// AppendUpgrade appends the headers for a change to another protocol.
func AppendUpgrade(b []byte, protocol string) []byte {
	return AppendField(b, "Connection: Upgrade\r\nUpgrade", protocol)
}

// goodRequestID reports whether an ID can be logged and forwarded unchanged.
func goodRequestID(b []byte) bool {
	return len(b) > 0 && len(b) <= requestIDMax && allInClass(b, tokenChars)
}
