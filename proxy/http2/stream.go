package http2

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"jetway/proxy/http1"
)

// Stream is a net.Conn for one request and its response, both in HTTP/1.1. If the
// other side is a client, Read returns the request and Write takes the response. If it
// is a member, Write takes the request and Read returns the response.
//
// After a complete message, Read waits until the other side cancels the stream, as it
// would on an HTTP/1.1 connection. One goroutine may read and one may write at the same
// time.
type Stream struct {
	// WaitingForClientSince is set by the user of the stream while it waits for the
	// client, in Unix nanoseconds; 0: it does not wait.
	WaitingForClientSince atomic.Int64

	net.Conn // for the addresses
	conn     *Conn
	id       uint32

	method    string
	asked     string
	fault     http1.Error // why the headers of a request are invalid; 0: they are valid
	urgency   uint8       // 0 to 7, the most urgent first (RFC 9218, 4.1)
	websocket bool        // the client wants to use the stream as a WebSocket connection (RFC 8441)
	small     bool        // see IsSmall
	startedAt time.Time   // when Jetway began to serve the request; zero: it has not
	promised  int64       // the part of the connection's window that the request to a member may need

	// What the text cannot say, see beside.go.
	secrets         atomic.Pointer[[]string] // names of the headers that the other side has marked "never indexed"
	resetCode       atomic.Uint32            // with which the other side has reset the stream
	source          *Stream                  // whose message this one passes on; nil: none
	expectsTrailers bool
	cancelled       func() // nil: nobody wants to know; conn.mu guards it
	accept          string // Sec-WebSocket-Accept for the member's response

	// What the other side sends. conn.mu guards all.
	hasHeaders bool  // the final headers have arrived
	length     int64 // Content-Length; -1: none
	chunked    bool  // the body is in chunks
	received   bool  // the message is complete
	bodyBytes  int64
	in         queue // what was not read yet
	window     receiveWindow
	reader     waiter

	// What Jetway sends. conn.mu guards all from sent on.
	headersSent bool // the final ones
	body        http1.Body
	tunnel      bool // there is a WebSocket connection, so the data has no format
	sent        bool // the message is complete
	refused     bool // see RefusesBody
	sendWindow  int64
	bytesSent   int64
	wantsData   bool // it waits to send a part of the body
	writer      waiter

	err     error // why the stream has ended; nil: it has not
	closed  bool  // its user has closed it
	removed bool
}

func newStream(c *Conn, id uint32) *Stream {
	return &Stream{Conn: c.socket, conn: c, id: id, in: queue{pool: c.config.Buffers}, window: c.newStreamWindow(), sendWindow: c.streamWindow}
}

// removeLocked forgets a stream. Only then another one may begin in its place.
func (c *Conn) removeLocked(s *Stream) {
	if s.removed {
		return
	}
	s.removed = true
	delete(c.streams, s.id)
	c.member.streams--
	c.grown -= s.window.size - s.window.sizeMin
	s.releasePromiseLocked()
	s.dropInputLocked()
	if len(c.streams) > 0 {
		return
	}
	if c.config.Serve != nil {
		c.endedAt = time.Now()
	}
	if c.shutdown == shutdownFinal || c.member.leaves {
		c.transport.Wake()
	}
}

// countUnreadLocked counts data that was not read. Requests to one member do not count
// together, because a slow client must not hold up the responses for others.
func (c *Conn) countUnreadLocked(n int) {
	if c.config.Serve == nil {
		return
	}
	if c.unread += n; c.unread <= crowdedMin {
		c.crowdedSince = 0
	} else if n < 0 || c.crowdedSince == 0 {
		c.crowdedSince = time.Now().UnixNano()
	}
}

// dropInputLocked drops the data that was not read.
func (s *Stream) dropInputLocked() {
	s.conn.countUnreadLocked(-s.in.size)
	s.in.clear()
}

// addInputLocked adds text or data for Read.
func (s *Stream) addInputLocked(b []byte) {
	s.in.write(b)
	s.conn.countUnreadLocked(len(b))
	s.reader.signal()
}

// Fault returns why the headers of the request are invalid; 0: they are valid.
func (s *Stream) Fault() http1.Error { return s.fault }

// Asked returns what a request with a Fault seems to ask for, see http1.Describe.
func (s *Stream) Asked() string { return s.asked }

// IsSmall reports whether the whole request has arrived, and has less than SmallBuffer bytes.
func (s *Stream) IsSmall() bool { return s.small }

// Read implements net.Conn.
func (s *Stream) Read(b []byte) (int, error) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case deadlinePassed(s.reader.deadline):
			return 0, os.ErrDeadlineExceeded
		case s.err != nil && (c.config.Serve != nil || s.in.size == 0): // a member may end a stream after its response
			return 0, s.err
		case s.in.size > 0:
			n := s.in.read(b)
			c.countUnreadLocked(-n)
			s.returnWindowLocked()
			return n, nil
		case s.received && (s.tunnel || s.websocket && c.config.Serve != nil):
			return 0, io.EOF
		}
		s.reader.wait(&c.mu)
	}
}

// Watch calls f once, in place of a goroutine that waits in Read without a deadline, when that may end. f must not block or
// use the stream. Watch returns false and does nothing if that time has come already.
func (s *Stream) Watch(f func()) bool {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.err != nil || s.in.size > 0 || s.received && (s.tunnel || s.websocket) {
		return false
	}
	s.reader.watcher = f
	return true
}

// Unwatch undoes Watch. It returns false if f was called.
func (s *Stream) Unwatch() (watched bool) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	watched, s.reader.watcher = s.reader.watcher != nil, nil
	return watched
}

// endInputLocked ends the message. trailers are its trailers, one on each line.
func (s *Stream) endInputLocked(trailers []byte) error {
	isShort := s.length >= 0 && s.bodyBytes != s.length
	if isShort && !s.refused {
		return streamError{s.id, protocolError}
	}
	if s.chunked && !isShort { // a short body must not look complete
		s.addInputLocked([]byte("0\r\n"))
		s.addInputLocked(trailers)
		s.addInputLocked([]byte("\r\n"))
	}
	s.received = true
	s.reader.signal()
	if s.closed {
		s.conn.removeLocked(s)
	}
	return nil
}

// failLocked ends the stream. Its goroutine notices this when it reads or writes.
func (s *Stream) failLocked(err error) {
	if s.err == nil {
		s.err = err
		s.reader.signal()
		s.writer.signal()
		if s.conn.config.Serve != nil { // what a member has sent is still valid
			s.dropInputLocked()
		}
		if s.cancelled != nil {
			s.cancelled()
		}
	}
}

// Close ends the stream. If a message is incomplete, the other side gets an error.
func (s *Stream) Close() error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.lacksEndLocked() && !s.closed {
		s.closed = true
		time.AfterFunc(endWait, func() { s.Close() })
		return nil
	}
	s.closeLocked()
	if s.conn.config.Serve == nil {
		s.conn.removeLocked(s)
	}
	return nil
}

// lacksEndLocked reports whether both messages are complete, but the member has not ended
// the stream. Many members do this in a frame of its own.
func (s *Stream) lacksEndLocked() bool {
	return s.conn.config.Serve == nil && s.err == nil && s.sent && s.hasHeaders && !s.received && !s.chunked && !s.tunnel && s.bodyBytes >= s.length
}

func (s *Stream) closeLocked() {
	if s.err != nil {
		return
	}
	code := noError // stop sending the request (RFC 9113, 8.1)
	switch {
	case s.sent && s.received && s.fault == 0, s.id == 0:
		s.failLocked(errClosed)
		return
	case s.conn.config.Serve == nil:
		code = cancelled
		m := &s.conn.member
		m.resets++
		m.gaveUp = true
		m.leaves = m.leaves || m.resets >= resetsMax
	case !s.sent:
		code = s.failureCode()
	case s.fault != 0:
		code = protocolError
	}
	s.conn.lastCutID = max(s.conn.lastCutID, s.id)
	s.conn.output.addNumbers(resetFrame, s.id, uint32(code))
	s.failLocked(errClosed)
	s.conn.flushLocked()
}

// CloseWrite ends the data of a WebSocket connection in this direction.
func (s *Stream) CloseWrite() error {
	if !s.tunnel {
		return errors.ErrUnsupported
	}
	defer s.endWrite()
	return s.writeData(nil, true)
}

// SetDeadline implements net.Conn.
func (s *Stream) SetDeadline(t time.Time) error {
	s.SetReadDeadline(t)
	return s.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (s *Stream) SetReadDeadline(t time.Time) error { return s.setDeadline(&s.reader, t) }

// SetWriteDeadline implements net.Conn.
func (s *Stream) SetWriteDeadline(t time.Time) error { return s.setDeadline(&s.writer, t) }

func (s *Stream) setDeadline(w *waiter, t time.Time) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	w.deadline = t
	w.signal()
	return nil
}

// waiter lets one goroutine wait for a change, until a deadline. The mutex of the
// connection guards it.
type waiter struct {
	deadline time.Time // zero: none
	waits    bool
	watcher  func()        // in place of a goroutine, see Stream.Watch; nil: none
	wake     chan struct{} // receives one value for each wait that signal ends; nil until the first wait
}

// wait unlocks mu and waits for a signal or the deadline. There may be no change, so
// the caller must check what it waits for.
func (w *waiter) wait(mu *sync.Mutex) {
	var expired <-chan time.Time
	if !w.deadline.IsZero() {
		timer := time.NewTimer(time.Until(w.deadline))
		defer timer.Stop()
		expired = timer.C
	}
	if w.wake == nil {
		w.wake = make(chan struct{}, 1)
	}
	w.waits = true
	mu.Unlock()
	defer mu.Lock()
	select {
	case <-w.wake:
	case <-expired:
		mu.Lock()
		defer mu.Unlock()
		if !w.waits { // both happened at the same moment
			<-w.wake
		}
		w.waits = false
	}
}

// signal wakes the goroutine that waits, if there is one.
func (w *waiter) signal() {
	if w.waits {
		w.waits = false
		w.wake <- struct{}{}
	}
	if f := w.watcher; f != nil {
		w.watcher = nil
		f()
	}
}

// deadlinePassed reports whether a deadline has passed; zero: there is none.
func deadlinePassed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }
