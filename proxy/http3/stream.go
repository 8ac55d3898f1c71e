package http3

import (
	"context"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"jetway/proxy/http1"
	"jetway/proxy/http2"
)

// As with HTTP/1.1, Jetway lingers until the client is silent for lingerIdle, at most lingerMax.
const lingerIdle, lingerMax = time.Second, 30 * time.Second

// Stream is a net.Conn for one request and its response, both in HTTP/1.1. Read returns the
// request, and Write takes the response.
//
// After the request, Read waits until the client cancels the stream, as it would on an
// HTTP/1.1 connection. One goroutine may read and one may write at the same time.
type Stream struct {
	// WaitingForClientSince is set by the user of the stream while it waits for the
	// client, in Unix nanoseconds; 0: it does not wait.
	WaitingForClientSince atomic.Int64

	conn     *Conn
	quic     *quic.Stream
	pieces   *pieces
	serve    func(*Stream)
	began    time.Time
	method   string
	fault    http1.Error // why the headers are invalid; 0: they are valid
	timedOut bool        // they have not arrived in time
	writing  atomic.Bool // a write waits for the client
	refused  atomic.Bool // see http2.RefusesBody
	*scratch

	// Only the reader uses these, see request.go.
	in         []byte // has arrived, and was not looked at
	text       []byte // for Read
	frame      uint64 // the type of the current frame
	left       int64  // what is missing of it
	inFrame    bool
	frameBegun bool     // its size was checked
	line       [24]byte // for text
	expects    bool     // the client waits for 100 (Continue)
	ended      bool     // all has arrived from QUIC
	complete   bool     // all is in text
	length     int64    // what is missing of Content-Length; -1: there is none
	chunked    bool
	trailers   []byte // their lines; nil: there are none
	readErr    error

	// Only the writer uses these, see response.go.
	headersSent bool // the final ones
	body        http1.Body
	framesSent  int
	bytesSent   int64

	mu            sync.Mutex // guards all below
	sent, closed  bool       // the response is complete; the stream is closed
	readBy        time.Time
	changed       chan struct{} // closed when readBy or closed change; nil: nobody waits for this
	cancelled     func()
	stopCancelled func() bool
}

// scratch is memory that streams use in turn.
type scratch struct {
	head   http2.Head
	buffer [2 << 10]byte // for in
	out    [2 << 10]byte // a write that fits needs only one call of quic-go
}

func newStream(c *Conn, q *quic.Stream, p *pieces, serve func(*Stream)) *Stream {
	s := &Stream{conn: c, quic: q, pieces: p, serve: serve, began: time.Now()}
	s.WaitingForClientSince.Store(s.began.UnixNano())
	return s
}

// Serve reads the headers and serves the request.
func (s *Stream) Serve() {
	defer func() { s.conn.port.owner.Recovered(recover()) }()
	pool := &s.conn.port.scratch
	if s.scratch, _ = pool.Get().(*scratch); s.scratch == nil {
		s.scratch = new(scratch)
	}
	defer s.conn.remove(s)
	defer s.conn.release(s.quic)
	defer s.Close()
	if s.readHead() == nil {
		s.serve(s)
	}
	if s.complete { // otherwise a reader may still wait, after a panic
		pool.Put(s.scratch)
	} else {
		s.linger()
	}
}

// linger discards the rest of a request whose response is complete. Chromium looks for a response only after it has sent the
// whole body. If it is told to stop while a part of that waits to be sent, it waits for ever.
func (s *Stream) linger() {
	s.mu.Lock()
	responded := s.sent && !s.closed
	s.mu.Unlock()
	if !responded {
		return
	}
	began := time.Now()
	s.WaitingForClientSince.Store(began.UnixNano())
	for now := began; now.Sub(began) < lingerMax; now = time.Now() {
		s.quic.SetReadDeadline(now.Add(lingerIdle))
		n, err := s.quic.Read(s.out[:]) // the writer has ended
		if s.conn.arrived.consume(s.pieces, int64(n)); err != nil {
			return
		}
	}
}

// Fault returns why the headers of the request are invalid; 0: they are valid.
func (s *Stream) Fault() http1.Error { return s.fault }

// Asked returns what a request with a Fault seems to ask for, see http1.Describe.
func (s *Stream) Asked() string {
	if s.fault == 0 { // head can still be that of another request
		return ""
	}
	return s.head.Asked()
}

// TimedOut reports whether they have not arrived within Config.HeaderTimeout.
func (s *Stream) TimedOut() bool { return s.timedOut }

// IsSmall reports whether the whole request has arrived, and has less than http2.SmallBuffer bytes.
func (s *Stream) IsSmall() bool { return s.complete && len(s.text) < http2.SmallBuffer }

// isCancelled reports whether the client does not want the response, or has gone.
func (s *Stream) isCancelled() bool {
	cause := context.Cause(s.quic.Context())
	return cause != nil && cause != quic.ErrStreamClosed
}

// WhenCancelled calls f when the stream fails, also if nobody reads or writes it then. f must not
// block or use the stream. After WhenCancelled(nil) has returned, it does not run any more.
func (s *Stream) WhenCancelled(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancelled = f; s.stopCancelled != nil {
		s.stopCancelled()
		s.stopCancelled = nil
	}
	if f == nil {
		return
	}
	s.stopCancelled = context.AfterFunc(s.quic.Context(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.cancelled != nil && s.isCancelled() {
			s.cancelled()
		}
	})
}

// awaitCancel is Read after the end of the request.
func (s *Stream) awaitCancel() error {
	for ended := s.quic.Context().Done(); ; {
		s.mu.Lock()
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		by, closed, changed := s.readBy, s.closed, s.changed
		s.mu.Unlock()
		var expired <-chan time.Time
		switch {
		case !by.IsZero() && time.Until(by) <= 0:
			return os.ErrDeadlineExceeded
		case closed, s.isCancelled():
			return net.ErrClosed
		case !by.IsZero():
			expired = time.After(time.Until(by))
		}
		select {
		case <-ended: // also after the response
			ended = nil
		case <-changed:
		case <-expired:
		}
	}
}

func (s *Stream) signalLocked() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// Close ends the stream. If the response is incomplete, the client gets an error.
func (s *Stream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	s.signalLocked()
	s.quic.CancelRead(quic.StreamErrorCode(noError)) // stop sending the request (RFC 9114, 4.1)
	if !s.sent {
		// The error overtakes what was written. A browser that has seen no headers would repeat the request.
		s.quic.SetWriteDeadline(time.Unix(1, 0))
		time.AfterFunc(s.conn.repeatTime(), func() { s.quic.CancelWrite(quic.StreamErrorCode(internalError)) })
	}
	return nil
}

// SetDeadline implements net.Conn.
func (s *Stream) SetDeadline(t time.Time) error {
	s.SetReadDeadline(t)
	return s.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (s *Stream) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readBy = t
	s.signalLocked()
	return s.quic.SetReadDeadline(t)
}

// SetWriteDeadline implements net.Conn.
func (s *Stream) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	return s.quic.SetWriteDeadline(t)
}

// LocalAddr implements net.Conn.
func (s *Stream) LocalAddr() net.Addr { return s.conn.LocalAddr() }

// RemoteAddr implements net.Conn.
func (s *Stream) RemoteAddr() net.Addr { return s.conn.RemoteAddr() }
