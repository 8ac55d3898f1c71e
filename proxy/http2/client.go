package http2

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"encoding/base64"
	"math"
	"net"
	"time"

	"jetway/proxy/http1"
)

// streamIDs is how many streams a connection can have in all (RFC 9113, 5.1.1).
const streamIDs = 1<<30 - 1

// resetsMax is how many requests Jetway cancels on a connection before it uses another
// one. Netty, for example, takes 200 in 30 s for an attack, and ends the connection with
// all its requests.
const resetsMax = 100

// endWait is how long a member may take to end a stream after a complete response.
const endWait = time.Second

// Limits are what a member allows on a connection.
type Limits struct {
	Streams      int   // requests at a time
	HeaderBytes  int64 // size of the headers of a request (RFC 9113, 6.5.2)
	Window       int64 // how much of all bodies it accepts before it reads them
	StreamWindow int64 // and how much of one
	WebSocket    bool  // a stream can be a WebSocket connection (RFC 8441)
}

func defaultLimits() Limits {
	return Limits{Streams: streamsMax, HeaderBytes: math.MaxInt64, Window: defaultWindow, StreamWindow: defaultWindow}
}

// memberState is what a member has said about its connection.
type memberState struct {
	limits      Limits // the expected ones, until it has sent its settings
	streams     int    // how many are open
	promised    int64  // sum of Stream.promised
	resets      int    // how many Jetway has cancelled
	gaveUp      bool   // Jetway has cancelled one since the member's last frame
	leaves      bool   // the connection accepts no more streams
	speaksHTTP2 bool   // it has sent its settings
}

// NewClient returns the client's side of a connection with a member. Its streams can be opened
// before t is connected, but not written.
func NewClient(t Transport, socket net.Conn, cfg Config) *Conn {
	c := newConn(t, socket, cfg)
	c.member.limits, c.greeted = cmp.Or(cfg.Expected, defaultLimits()), true
	c.member.limits.Streams = max(c.member.limits.Streams, 1)
	c.output.data = []byte(clientPreface)
	c.sendSettings(setting{settingEnablePush, 0})
	return c
}

// Limits returns what the member allows.
func (c *Conn) Limits() Limits {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.member.limits
}

// Unfinished is the size of a body that has not arrived completely.
const Unfinished = math.MaxInt

// Open returns a stream for one request with a body of this size. It returns nil if the member
// accepts no more on this connection, or if this request and the others could hold each other up:
// many members accept no more of any body while they have not read a certain amount.
func (c *Conn) Open(body int) *Stream { return c.open(body, false) }

// OpenAnyway is like Open, but also returns a stream that could be held up later.
func (c *Conn) OpenAnyway(body int) *Stream { return c.open(body, true) }

func (c *Conn) open(body int, anyway bool) *Stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := &c.member
	need, window := min(int64(body), m.limits.StreamWindow), c.sendWindow
	if !m.speaksHTTP2 {
		window = m.limits.Window
	}
	fits := need == 0 || m.streams == 0 || need <= window-m.promised || anyway && min(need, frameMax) <= window
	if m.leaves || c.failure != nil || m.streams >= m.limits.Streams || m.streams > 0 && c.config.OneRequest || !fits {
		return nil
	}
	s := newStream(c, 0)
	s.promised = need
	m.streams++
	m.promised += need
	return s
}

func (s *Stream) releasePromiseLocked() {
	s.conn.member.promised -= s.promised
	s.promised = 0
}

// Leave closes the connection when its requests have ended.
func (c *Conn) Leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.member.leaves = true
	c.transport.Wake()
}

// NoteSilence tells that the member has sent nothing for many seconds. If a request was given up
// meanwhile, later ones use another connection: a proxy on the way can have lost this one, and
// still acknowledge its packets. Members of gRPC punish a PING, which would tell for sure.
func (c *Conn) NoteSilence() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.member.leaves = c.member.leaves || c.member.gaveUp
}

// Left reports whether the connection can close.
func (c *Conn) Left() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.member.leaves && c.member.streams == 0
}

// Idle reports whether there are no requests.
func (c *Conn) Idle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.member.streams == 0
}

// endResponseLocked handles a complete header block of a member: an interim response, a
// final one, or its trailers.
func (c *Conn) endResponseLocked() error {
	id, h := c.block.id, &c.headers
	c.member.gaveUp = false
	s := c.streams[id]
	mistake := streamError{id, protocolError}
	switch {
	case id > c.lastID:
		return protocolError
	case s == nil, s.err != nil: // Jetway has cancelled the request
		return nil
	case s.received:
		return mistake
	case s.hasHeaders:
		if !c.block.end || h.problem != 0 {
			return mistake
		}
		s.addSecrets(h.secrets)
		return s.endInputLocked(h.text)
	}
	h.finishResponse(c.block.end, s)
	interim := h.problem == 0 && h.status[0] == '1'
	if h.problem != 0 || interim && (c.block.end || s.in.size > c.config.HeaderBytes) { // no window limits interim responses
		return mistake
	}
	s.addSecrets(h.secrets)
	s.addInputLocked(h.text)
	if interim {
		return nil
	}
	s.hasHeaders, s.length, s.chunked = true, h.length, h.chunked
	if s.websocket { // nothing was written since the headers, and nothing is before the response is read
		s.tunnel = h.websocket
	}
	if c.block.end {
		return s.endInputLocked(nil)
	}
	return nil
}

// writeRequest sends the headers of a request at the beginning of b and returns the
// rest. Only this opens the stream on the connection, because the numbers of streams
// must grow.
func (s *Stream) writeRequest(b []byte) (rest []byte, err error) {
	first, lines, rest, ok := cutHeaders(b)
	method, target, _ := bytes.Cut(first, []byte(" "))
	target, _, _ = bytes.Cut(target, []byte(" "))
	if !ok {
		return b, errFormat
	}
	r := http1.Request{Header: http1.Header{ContentLength: -1}}
	c := s.conn
	var host, key []byte
	websocket, size := false, len(":method:scheme:authority:path")+4*32+len(method)+len(c.config.Scheme)+len(target)
	for name, value := range fields(lines) {
		switch {
		case http1.EqualFold(name, "host"):
			host, size = value, size+len(value)
			continue
		case http1.EqualFold(name, "transfer-encoding"):
			continue
		case http1.EqualFold(name, "upgrade"):
			websocket = http1.EqualFold(value, "websocket")
		case http1.EqualFold(name, "sec-websocket-key"):
			key = value
		}
		size += len(name) + len(value) + 32
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := s.awaitTurnLocked(false); err != nil {
		return b, err
	}
	if err := c.refusalLocked(size); err != nil {
		s.failLocked(err)
		return b, err
	}
	s.method, s.id = string(method), uint32(2*c.total+1)
	s.sendWindow = c.streamWindow // the member may have changed it since Open
	if c.total++; c.total == streamIDs || c.config.OneRequest {
		c.member.leaves = true
	}
	c.lastID = s.id
	c.streams[s.id] = s
	c.overhead.pay() // clients can make members reset streams
	o := &c.output
	o.beginHeaders(s)
	if websocket {
		sum := sha1.Sum([]byte(string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11")) // RFC 6455, 4.2.2
		s.websocket, s.accept, method = true, base64.StdEncoding.EncodeToString(sum[:]), []byte("CONNECT")
		o.addHeader([]byte(":protocol"), []byte("websocket"))
	}
	o.addHeader([]byte(":method"), method)
	o.addHeader([]byte(":scheme"), []byte(c.config.Scheme))
	o.addHeader([]byte(":authority"), host)
	o.addHeader([]byte(":path"), target)
	for name, value := range fields(lines) {
		if !http1.EqualFold(name, "host") && !(websocket && (http1.EqualFold(name, "sec-websocket-key") || http1.EqualFold(name, "content-length"))) {
			o.addMessageHeader(&r.Header, name, value)
		}
	}
	r.StartBody(&s.body)
	s.headersSent, s.sent = true, s.body.Done && !websocket
	o.endHeaders(s.id, s.sent)
	return rest, nil
}

// refusalLocked returns why a request with headers of this size cannot begin, although it has a
// stream; nil: it can.
func (c *Conn) refusalLocked(size int) error {
	switch m := &c.member; {
	case c.failure != nil && c.total == 0 && !m.leaves: // the member does not work
		return c.failure
	case m.leaves, c.failure != nil:
		return ErrNotProcessed
	case len(c.streams) >= m.limits.Streams: // it allows less than expected
		m.leaves = m.limits.Streams == 0
		return ErrNotProcessed
	case int64(size) > m.limits.HeaderBytes:
		return ErrHeadersTooLarge
	}
	return nil
}
