package http1

import (
	"bytes"
	"strconv"
)

const (
	// ResponseHeadersMax is the largest size of the headers of a response,
	// ResponseFieldsMax their largest number.
	ResponseHeadersMax = 128 << 10
	ResponseFieldsMax  = 1000
)

// Response is the checked status line and headers of a response. Its slices
// point into the buffer of the message.
type Response struct {
	Header
	Status     int
	StatusLine []byte // "200 OK" as sent
}

// ResponseParser parses the headers of a response, which may arrive in pieces.
// It corrects malformed headers that have only one sensible meaning. The zero
// value is ready for use.
type ResponseParser struct {
	next      int        // where to continue
	corrector *corrector // nil: the headers are well-formed so far
}

// Parse parses the headers at the beginning of b, stores them in h, and returns
// their length. It returns 0 if data is missing. Then call it again with the same
// data and more. If the headers are invalid, rule is the rule that they break, and
// line is the line that breaks it.
func (p *ResponseParser) Parse(h *Response, b []byte) (length int, rule string, line []byte) {
	if p.corrector == nil {
		length, next, err := findEnd(b, p.next)
		m := min(len(b), len("HTTP/1."))
		switch {
		case err != 0:
		case length == 0 && len(b) < ResponseHeadersMax && string(b[:m]) == "HTTP/1."[:m]:
			p.next = next
			return 0, "", nil
		case length > 0 && length <= ResponseHeadersMax && h.parse(b[:length], false):
			return length, "", nil
		}
		p.corrector, p.next = &corrector{}, 0
	}
	length, p.next = findMalformedEnd(b, p.next)
	rule, line = p.corrector.parse(h, b, length)
	return length, rule, line
}

// Mistakes calls report for each kind of mistake that Parse has corrected, with
// the first such line.
func (p *ResponseParser) Mistakes(report func(m Mistake, line []byte)) {
	if p.corrector == nil {
		return
	}
	for m, line := range &p.corrector.found {
		if line != nil {
			report(Mistake(m), line)
		}
	}
}

// parse parses complete headers. It reports only whether they are valid.
// corrected says that they come from a corrector.
func (h *Response) parse(b []byte, corrected bool) bool {
	end := bytes.IndexByte(b, '\n')
	line := b[:end-1]
	// "HTTP/1.1 200" and then nothing or SP reason-phrase (RFC 9112, 4).
	if len(line) < 12 || string(line[:7]) != "HTTP/1." || line[7] != '1' && line[7] != '0' || line[8] != ' ' {
		return false
	}
	s := line[9:]
	if !isDigit(s[0]) || !isDigit(s[1]) || !isDigit(s[2]) || len(s) > 3 && s[3] != ' ' || !corrected && !allInClass(s, valueChars) {
		return false
	}
	h.HTTP10, h.StatusLine = line[7] == '0', s
	h.Status = int(s[0]-'0')*100 + int(s[1]-'0')*10 + int(s[2]-'0')
	return h.Status >= 100 && h.Header.parse(b[end+1:len(b)-2], ResponseFieldsMax, nil, corrected) == 0 &&
		(h.irregular == nil || corrected) && h.readTransferEncoding() == 0 && !(h.Chunked && h.HTTP10)
}

// framing returns how the response body ends. method is that of the request.
func (h *Response) framing(method []byte) Framing {
	switch {
	case h.hasNoBody(method):
		return NoBody
	case h.Chunked:
		return Chunks
	case h.ContentLength >= 0:
		return Length
	}
	return UntilClose
}

// hasNoBody reports whether the response has no body: 1xx, 204, 304, and every
// response to HEAD.
func (h *Response) hasNoBody(method []byte) bool {
	return h.Status < 200 || h.Status == 204 || h.Status == 304 || string(method) == "HEAD"
}

// AnnouncesForbiddenBody reports whether a response without a body announces
// one. The member may send the body nevertheless, and the next request on this
// connection would get it.
func (h *Response) AnnouncesForbiddenBody() bool {
	return h.Status == 204 && h.ContentLength >= 0 || h.Status == 304 && h.ContentLength > 0 ||
		h.Chunked && (h.Status == 204 || h.Status == 304)
}

// Upgrades reports whether the member changes to the protocol.
func (h *Response) Upgrades(protocol string) bool {
	return protocol != "" && h.connUpgrade && h.requestsUpgrade(protocol)
}

// AppendRequiredUpgrade appends the protocols that a response with status 426 must name (RFC 9110, 15.5.22).
func (h *Response) AppendRequiredUpgrade(b []byte) []byte {
	for i := range h.Fields {
		if f := &h.Fields[i]; f.kind == kindUpgrade {
			b = AppendUpgrade(b, string(f.Value))
		}
	}
	return b
}

// AddLength adds a Content-Length to a response in chunks, for a client with HTTP/2. buf is memory for it.
func (h *Response) AddLength(n int64, buf []byte) {
	const name = "content-length"
	line := append(strconv.AppendInt(append(buf, name+": "...), n, 10), "\r\n"...)
	h.ContentLength = n
	h.Fields = append(h.Fields, Field{Name: line[:len(name)], Value: line[len(name)+2 : len(line)-2], Line: line, kind: kindContentLength})
}

// Site returns the value of SiteHeader; nil: there is none.
func (h *Response) Site() []byte {
	for i := range h.Fields {
		if h.Fields[i].kind == kindSite {
			return h.Fields[i].Value
		}
	}
	return nil
}

// AuthenticatesConnection reports whether the member may log in the connection, and not only
// the request. NTLM does this, which Negotiate can contain.
func (h *Response) AuthenticatesConnection() bool {
	for i := range h.Fields {
		f := &h.Fields[i]
		if len(f.Name) != len("www-authenticate") || !EqualFold(f.Name, "www-authenticate") {
			continue
		}
		for item, rest, ok := nextItem(f.Value); ok; item, rest, ok = nextItem(rest) {
			if IsLoginOfConnection(item) {
				return true
			}
		}
	}
	return false
}

// IsLoginOfConnection reports whether a value of WWW-Authenticate or Authorization has a scheme
// that can log in a connection. WinRM uses the last two.
func IsLoginOfConnection(value []byte) bool {
	scheme, _, _ := bytes.Cut(Trim(value), []byte(" "))
	scheme, _, _ = bytes.Cut(scheme, []byte("\t"))
	return EqualFold(scheme, "ntlm") || EqualFold(scheme, "negotiate") || EqualFold(scheme, "kerberos") || EqualFold(scheme, "credssp")
}

// KeepAliveSeconds returns the timeout in the Keep-Alive header; 0: none.
func (h *Response) KeepAliveSeconds() int {
	for i := range h.Fields {
		if h.Fields[i].kind != kindKeepAlive {
			continue
		}
		for token, rest, ok := nextItem(h.Fields[i].Value); ok; token, rest, ok = nextItem(rest) {
			if len(token) > 8 && EqualFold(token[:8], "timeout=") {
				if n, ok := ParseLength(token[8:]); ok && n < 3600 {
					return max(int(n), 1) // Node says 0 for less than a second
				}
			}
		}
	}
	return 0
}

// AppendHead appends the status line and the headers for a client. It keeps
// their order and case, without hop-by-hop headers. The caller adds its own
// headers and the empty line.
func (h *Response) AppendHead(b []byte) []byte {
	b = append(append(b, "HTTP/1.1 "...), h.StatusLine...)
	if len(h.StatusLine) == 3 {
		b = append(b, ' ') // the space is required (RFC 9112, 4)
	}
	b = append(b, "\r\n"...)
	for i := range h.Fields {
		f := &h.Fields[i]
		// Content-Length is not allowed in 1xx and 204 (RFC 9110, 8.6).
		if !f.Drop && (f.kind == kindOther || f.kind == kindAccept || f.kind == kindTrailer && h.WithTrailers || f.kind == kindContentLength && h.Status >= 200 && h.Status != 204) {
			b = append(b, f.Line...)
		}
	}
	return b
}
