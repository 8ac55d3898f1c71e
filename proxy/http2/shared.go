package http2

import (
	"iter"
	"time"

	"golang.org/x/net/http2/hpack"

	"jetway/proxy/http1"
)

// This file lends package http3 the rules that both protocols have: what fields mean, and what a flood is.

// Head turns the fields of a client's request, or of its trailers, into HTTP/1.1. It can be used again.
type Head struct {
	config Config
	reader headerReader
}

// Begin begins the headers of a request, or its trailers, with these limits.
func (h *Head) Begin(headerBytes, headerFields int, isTrailers bool) {
	h.config = Config{HeaderBytes: headerBytes, HeaderFields: headerFields, Serve: func(*Stream) {}}
	h.reader.config = &h.config
	if isTrailers {
		h.reader.reset(trailers)
	} else {
		h.reader.reset(request)
	}
}

// Add adds a field. It returns false if the fields are invalid.
func (h *Head) Add(name, value string) bool {
	if name == ":protocol" { // WebSocket is not offered
		h.reader.problem = http1.BadHeader
	}
	h.reader.add(hpack.HeaderField{Name: name, Value: value})
	return h.reader.problem == 0
}

// Method returns the method of the request.
func (h *Head) Method() string { return h.reader.method }

// Asked is Stream.Asked.
func (h *Head) Asked() string { return h.reader.asked() }

// Length returns its Content-Length; -1: it has none.
func (h *Head) Length() int64 { return h.reader.length }

// Urgency returns its urgency, from 0 to 7 (RFC 9218, 4.1).
func (h *Head) Urgency() uint8 { return h.reader.urgency }

// Finish returns the text, which is valid until Begin, and whether it says that the body is in chunks.
// end says that the request has no body.
func (h *Head) Finish(end bool) (text []byte, chunked bool, problem http1.Error) {
	if h.reader.kind == request {
		h.reader.finishRequest(end)
	}
	return h.reader.text, h.reader.chunked, h.reader.problem
}

// Fields returns the names and values of lines of HTTP/1.1.
func Fields(lines []byte) iter.Seq2[[]byte, []byte] { return fields(lines) }

// ReadResponse passes to add the fields that a client gets for the response at the beginning of b. It
// passes the status first, without a name. It notes in h how the body ends, and returns the rest of b.
func ReadResponse(b []byte, h *http1.Response, add func(name, value []byte)) (rest []byte, err error) {
	first, lines, rest, ok := cutHeaders(b)
	if !ok || len(first) < len("HTTP/1.1 200") {
		return b, errFormat
	}
	status := first[9:12]
	h.ContentLength, h.Status = -1, int(status[0]-'0')*100+int(status[1]-'0')*10+int(status[2]-'0')
	add(nil, status)
	for name, value := range fields(lines) {
		if clientGets(&h.Header, lines, name, value) {
			add(name, value)
		}
	}
	return rest, nil
}

// Flood tells a client that floods a connection from others.
type Flood struct{ overhead overhead }

// Empty counts a frame that carries nothing. It reports whether there are too many.
func (f *Flood) Empty() bool { return f.overhead.count(1) != nil }

// Ended counts a request, and reports whether there were too many useless ones. frames is how many its
// response had, and running how many requests the connection has.
func (f *Flood) Ended(invalid bool, frames int, began time.Time, running int) bool {
	switch {
	case invalid:
		return f.overhead.count(invalidRequest) != nil
	case frames == 0 && time.Since(began) < honestWaitWith(running):
		return f.Empty()
	}
	for range min(frames, overheadMax) {
		f.overhead.pay()
	}
	return false
}

// UnreadMax is the limit of Conn.EndUnread.
const UnreadMax = unreadMax

// AppendNumber appends a number whose first part is in the last bits of a byte. first has the other bits.
func AppendNumber(b []byte, first byte, bits, n int) []byte { return appendNumber(b, first, bits, n) }

// RefusesBody reports whether a client that sees this status may end its request before Content-Length is reached, as curl does.
// It still gets the rest of the response. For the reader, the rest of the request never arrives, as with HTTP/1.1.
func RefusesBody(status int) bool { return status >= 300 }
