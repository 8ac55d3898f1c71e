package http2

import (
	"crypto/rand"
	"encoding/base64"
	"net/url"
	"slices"
	"strings"

	"jetway/proxy/http1"

	"golang.org/x/net/http2/hpack"
)

// headerReader turns header blocks into the headers of HTTP/1.1 messages.
//
// The other side must not be able to smuggle a request or a header into the text. So
// headerReader guarantees that each field becomes exactly one line, that only this
// package says how the body ends, and that there is only one host. Package http1
// checks everything else.
type headerReader struct {
	config  *Config
	decoder *hpack.Decoder

	// The result.
	text      []byte // the HTTP/1.1 headers; only the lines of trailers
	problem   http1.Error
	method    string
	length    int64 // Content-Length; -1: none
	chunked   bool
	websocket bool
	urgency   uint8
	secrets   []string // names of the fields that are marked "never indexed", but that the encoder would not mark

	kind                                      blockKind
	path, authority, scheme, protocol, status string
	cookies                                   []byte // clients send each cookie in its own field
	count, cookieCount, bytes                 int
	lengthBegin, lengthEnd                    int    // where the line with the length is in text
	digits                                    string // the length as it was sent
	hasTrailers                               bool   // the headers announce some
	begun                                     bool   // the first line is in text
}

// blockKind is what a header block has.
type blockKind uint8

const (
	request blockKind = iota
	response
	trailers
)

func (h *headerReader) init(cfg *Config) {
	h.config = cfg
	h.decoder = hpack.NewDecoder(tableSizeMax, h.add)
}

// reset prepares for another header block.
func (h *headerReader) reset(kind blockKind) {
	*h = headerReader{config: h.config, decoder: h.decoder, text: h.text[:0], cookies: h.cookies[:0], length: -1, urgency: defaultUrgency, kind: kind, begun: kind == trailers}
}

// borrow takes the memory for the result from Config.Buffers, where it is in the CPU's cache, until giveBack.
func (h *headerReader) borrow() *[]byte {
	lent := h.config.Buffers.Get().(*[]byte)
	half := len(*lent) / 2
	h.text, h.cookies = (*lent)[:0:half], (*lent)[half:half]
	return lent
}

func (h *headerReader) giveBack(lent *[]byte) {
	h.text, h.cookies = nil, nil
	h.config.Buffers.Put(lent)
}

// decode reads a complete header block.
func (h *headerReader) decode(block []byte) error {
	if _, err := h.decoder.Write(block); err != nil {
		return err
	}
	err := h.decoder.Close()
	h.decoder.SetEmitEnabled(false)
	h.decoder.Write([]byte{0x82}) // any valid block; otherwise the decoder keeps the memory of this one until the next
	h.decoder.SetEmitEnabled(true)
	h.decoder.Close()
	return err
}

// add adds a field. The size of all fields counts, also of those that Jetway joins or
// drops: each takes one byte if the client has sent it before. Cookies are one header.
func (h *headerReader) add(f hpack.HeaderField) {
	h.count++
	if f.Name == "cookie" {
		h.cookieCount++
	}
	h.bytes += len(f.Name) + len(f.Value) + len(": \r\n")
	pseudo := len(f.Name) > 0 && f.Name[0] == ':'
	if f.Sensitive && h.problem == 0 {
		if _, marked := changingHeader([]byte(f.Name)); !marked {
			h.secrets = append(h.secrets, f.Name)
		}
	}
	switch {
	case h.problem != 0:
	case h.count-h.cookieCount > h.config.HeaderFields+4 || h.bytes > h.config.HeaderBytes: // there are up to 5 pseudo-headers, and one is the host
		h.problem = http1.HeadersTooLarge
	case !validValue(f.Value), pseudo && hasOuterBlank(f.Value):
		h.problem = http1.BadHeader
	case pseudo:
		h.addPseudo(f.Name, f.Value)
	case !validName(f.Name):
		h.problem = http1.BadHeader
	default:
		if !h.begun {
			h.begin()
		}
		h.addField(f.Name, withoutOuterBlanks(f.Name, f.Value))
	}
}

// addPseudo stores a pseudo-header. They come before all others, each only once (RFC
// 9113, 8.3).
func (h *headerReader) addPseudo(name, value string) {
	var to *string
	switch {
	case h.kind == response && name == ":status":
		to = &h.status
	case h.kind == response:
	case name == ":method":
		to = &h.method
	case name == ":path":
		to = &h.path
	case name == ":authority":
		to = &h.authority
	case name == ":scheme":
		to = &h.scheme
	case name == ":protocol":
		to = &h.protocol
	}
	if to == nil || *to != "" || h.begun {
		h.problem = http1.BadHeader
		return
	}
	*to = value
}

// begin writes the first line, and the host of a request.
func (h *headerReader) begin() {
	h.begun = true
	if h.kind == response {
		if len(h.status) != 3 || h.status[0] < '1' || h.status == "101" { // http1 checks the rest
			h.problem = http1.BadHeader
		}
		h.text = append(append(append(h.text, "HTTP/1.1 "...), h.status...), " \r\n"...)
		return
	}
	method, target := h.method, h.path
	h.websocket = method == "CONNECT" && h.protocol == "websocket"
	switch {
	case h.websocket:
		method = "GET"
	case method == "CONNECT": // http1 refuses it
		target = h.authority
	}
	switch { // the scheme is only the client's word: TLS may have ended in front of Jetway
	case method == "CONNECT":
	case method == "", h.scheme != "http" && h.scheme != "https", target == "", target[0] != '/' && target != "*", h.protocol != "" && !h.websocket:
		h.problem = http1.BadHeader
		return
	}
	h.text = append(append(h.text, method...), ' ')
	h.text = append(append(h.text, target...), " HTTP/1.1\r\n"...)
	if h.authority != "" {
		h.addLine("host", h.authority)
	}
	if h.websocket { // HTTP/2 does without this handshake, but the member needs it (RFC 8441, 5)
		var key [16]byte
		rand.Read(key[:])
		h.text = append(h.text, "connection: upgrade\r\nupgrade: websocket\r\nSec-WebSocket-Key: "...)
		h.text = append(base64.StdEncoding.AppendEncode(h.text, key[:]), "\r\n"...)
	}
}

// addField adds a header.
func (h *headerReader) addField(name, value string) {
	switch name {
	case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade":
		if h.config.Serve != nil { // they are forbidden in HTTP/2 (RFC 9113, 8.2.2), but some members send them
			h.problem = http1.BadHeader
		}
		return
	case "te":
		if value != "trailers" && h.config.Serve != nil {
			h.problem = http1.BadHeader
		}
	case "host":
		port := ":443"
		if h.scheme == "http" {
			port = ":80"
		}
		if strings.EqualFold(strings.TrimSuffix(value, port), strings.TrimSuffix(h.authority, port)) {
			return // with another value there are two hosts, which http1 refuses
		}
	case "trailer":
		h.hasTrailers = true
	case "cookie":
		if h.kind != request {
			break
		}
		if len(h.cookies) > 0 {
			h.cookies = append(h.cookies, "; "...)
		}
		h.cookies = append(h.cookies, value...)
		return
	case "content-length":
		n, ok := http1.ParseLength(value)
		if !ok || h.length >= 0 && value != h.digits {
			h.problem = http1.BadHeader
		}
		if h.length < 0 {
			h.length, h.digits, h.lengthBegin = n, value, len(h.text)
			h.addLine(name, value)
			h.lengthEnd = len(h.text)
		}
		return
	case "sec-websocket-key":
		if h.websocket {
			return
		}
	case "sec-websocket-version", "sec-websocket-protocol", "sec-websocket-extensions":
		if rest := name[len("sec-websocket-"):]; h.websocket { // some members know only the spelling of RFC 6455
			name = "Sec-WebSocket-" + strings.ToUpper(rest[:1]) + rest[1:]
		}
	case "priority":
		h.urgency = urgencyOf(value)
	}
	h.addLine(name, value)
}

func (h *headerReader) addLine(name, value string) {
	h.text = append(append(h.text, name...), ": "...)
	h.text = append(append(h.text, value...), "\r\n"...)
}

// useChunks says in the text that the body is in chunks, and removes the length from it.
func (h *headerReader) useChunks() {
	h.chunked = true
	h.text = append(slices.Delete(h.text, h.lengthBegin, h.lengthEnd), "transfer-encoding: chunked\r\n"...)
}

// finishRequest completes the headers of a request. end says that it has no body.
func (h *headerReader) finishRequest(end bool) {
	if !h.begun && h.problem == 0 {
		h.begin()
	}
	if end && h.length > 0 {
		h.problem = http1.BadHeader
	}
	if h.problem != 0 {
		h.text = h.text[:0]
		return
	}
	if len(h.cookies) > 0 {
		h.text = append(append(append(h.text, "cookie: "...), h.cookies...), "\r\n"...)
	}
	switch {
	case h.websocket:
	case !end && (h.length < 0 || h.hasTrailers):
		h.useChunks()
	case h.length >= 0:
	case h.method == "POST" || h.method == "PUT" || h.method == "PATCH": // some members want to know it (RFC 9110, 8.6)
		h.text = append(h.text, "content-length: 0\r\n"...)
	}
	h.text = append(h.text, "\r\n"...)
}

// asked returns the first line and the host of an invalid request, for http1.Describe. It lacks the end of headers, so it is no request.
func (h *headerReader) asked() string {
	if h.problem == 0 || h.method == "" || strings.Contains(h.method, " ") {
		return ""
	}
	return h.method + " " + h.path + " HTTP/1.1\r\nhost: " + h.authority + "\r\n"
}

// finishResponse completes the headers of the response on a stream. end says that it has
// no body.
func (h *headerReader) finishResponse(end bool, s *Stream) {
	if !h.begun && h.problem == 0 {
		h.begin()
	}
	switch {
	case h.problem != 0:
		return
	case h.status[0] == '1':
	case s.websocket && h.status[0] == '2': // the member agrees (RFC 8441, 5)
		h.websocket, h.length = true, -1
		copy(h.text[len("HTTP/1.1 "):], "101")
		h.text = append(h.text, "connection: upgrade\r\nupgrade: websocket\r\n"...)
		h.addLine("sec-websocket-accept", s.accept)
	case s.method == "HEAD", h.status == "204", h.status == "304":
		h.length = -1 // it is that of another response
	case !end && (h.length < 0 || h.hasTrailers || s.expectsTrailers):
		h.useChunks()
	case h.length < 0:
		h.text = append(h.text, "content-length: 0\r\n"...)
	}
	h.text = append(h.text, "\r\n"...)
}

// validName reports whether a name is a token without upper-case letters (RFC 9113,
// 8.2.1).
func validName(name string) bool {
	for i := range len(name) {
		if c := name[i]; (c < 'a' || c > 'z') && c != '-' && (c < '0' || c > '9') && strings.IndexByte("!#$%&'*+.^_`|~", c) < 0 {
			return false
		}
	}
	return name != ""
}

// validValue reports whether a value is one line (RFC 9113, 8.2.1).
func validValue(value string) bool {
	for i := range len(value) {
		if c := value[i]; c <= '\r' && (c == 0 || c == '\r' || c == '\n') {
			return false
		}
	}
	return true
}

func hasOuterBlank(value string) bool {
	return value != "" && (isBlank(value[0]) || isBlank(value[len(value)-1]))
}

// withoutOuterBlanks removes the blanks at the ends of a value. HTTP/2 forbids them, but gRPC
// libraries send them. In the message of a call they are text, so they get its escapes.
func withoutOuterBlanks(name, value string) string {
	if !hasOuterBlank(value) {
		return value
	}
	inner := strings.Trim(value, " \t")
	if name != "grpc-message" {
		return inner
	}
	begin := len(value) - len(strings.TrimLeft(value, " \t"))
	return url.PathEscape(value[:begin]) + inner + url.PathEscape(value[begin+len(inner):])
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

const defaultUrgency = 3

// urgencyOf returns the urgency in a Priority header, such as "u=1, i" (RFC 9218, 4.1).
func urgencyOf(priority string) uint8 {
	if i := strings.Index(priority, "u="); i >= 0 && len(priority) > i+2 && priority[i+2] >= '0' && priority[i+2] <= '7' {
		return priority[i+2] - '0'
	}
	return defaultUrgency
}
