package http3

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"jetway/proxy/http2"
)

// Conn is the connection of a client. It is a net.Conn only for what other goroutines do with a
// connection: they ask for its addresses, close it, or wake its owner with a read deadline.
type Conn struct {
	// TLS returns a new configuration for the handshake. Owner.Admit sets it.
	TLS func(*tls.ClientHelloInfo) (*tls.Config, error)

	port        *Port
	config      Config
	ctx         context.Context // ends with the connection
	firstRemote net.Addr
	established chan *quic.Conn
	quic        atomic.Pointer[quic.Conn] // nil during the handshake
	closed      atomic.Bool
	closing     chan struct{} // Close closes it
	flooded     atomic.Bool
	arrived     arrived
	tasks       sync.WaitGroup

	// Only the owner uses these.
	control *quic.SendStream
	timer   *time.Timer // calls wake
	wakesAt time.Time
	ending  ending

	mu           sync.Mutex      // guards all below
	awake        context.Context // wake ends it; nil: Accept has not waited yet
	wakeUp       context.CancelFunc
	woken        bool
	streams      map[*Stream]struct{}
	total        int
	crowdedSince int64 // since when much has waited for the members, in Unix nanoseconds; 0: little does
	crowdedAt    int64 // consumed at that time
	flood        http2.Flood
	lastBegan    time.Time // when the last request has begun
	lastEnded    time.Time // when the last request has ended
	unreadUntil  time.Time // the client's program may not have read all responses before this
}

func newConn(ctx context.Context, p *Port, remote net.Addr) *Conn {
	c := &Conn{port: p, config: p.owner.Config(), ctx: ctx, firstRemote: remote, established: make(chan *quic.Conn, 1), closing: make(chan struct{}),
		streams: map[*Stream]struct{}{}}
	c.arrived = arrived{wake: c.wake, streamsMax: int64(c.config.Streams), streams: map[quic.StreamID]*pieces{}}
	return c
}

// Port returns the port of the connection.
func (c *Conn) Port() *Port { return c.port }

// Establish waits for the end of the handshake. It returns false if that has failed. In any case, call End afterwards.
func (c *Conn) Establish() (_ tls.ConnectionState, ok bool) {
	select {
	case <-c.ctx.Done():
		c.port.handshakes.Add(-1)
	case <-c.closing: // quic-go cannot end a handshake
		go func() {
			defer c.port.handshakes.Add(-1)
			select {
			case <-c.ctx.Done():
			case q := <-c.established:
				q.CloseWithError(quic.ApplicationErrorCode(noError), "")
			}
		}()
	case q := <-c.established:
		c.port.handshakes.Add(-1)
		c.quic.Store(q)
		return q.ConnectionState().TLS, !c.closed.Load() && c.beginControl(q) == nil
	}
	return tls.ConnectionState{}, false
}

// Accept waits for a request until about by. It returns nil without an error after that time, or if the
// connection was woken. The caller must call Serve of the stream.
func (c *Conn) Accept(by time.Time, serve func(*Stream)) (*Stream, error) {
	q, err := c.quic.Load().AcceptStream(c.waitUntil(by))
	switch {
	case errors.Is(err, context.Canceled):
		c.mu.Lock()
		c.awake, c.woken = nil, false
		c.mu.Unlock()
		c.wakesAt = time.Time{}
		return nil, nil
	case err != nil:
		return nil, err
	}
	waiting := c.arrived.accept(q.StreamID())
	if c.ending.rejects() {
		q.CancelRead(quic.StreamErrorCode(requestRejected))
		q.CancelWrite(quic.StreamErrorCode(requestRejected))
		c.release(q)
		return nil, nil
	}
	s := newStream(c, q, waiting, serve)
	c.tasks.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streams[s] = struct{}{}
	c.total, c.lastBegan = c.total+1, s.began
	return s, nil
}

// waitUntil returns a context that ends at by, or earlier. It keeps the timer, which costs less than one for each request.
func (c *Conn) waitUntil(by time.Time) context.Context {
	if c.wakesAt.IsZero() || by.Before(c.wakesAt) {
		if c.wakesAt = by; c.timer == nil {
			c.timer = time.AfterFunc(time.Until(by), c.wake)
		} else {
			c.timer.Reset(time.Until(by))
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awake == nil {
		c.awake, c.wakeUp = context.WithCancel(context.Background())
		if c.woken {
			c.wakeUp()
		}
	}
	return c.awake
}

func (c *Conn) wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.woken = true; c.awake != nil {
		c.wakeUp()
	}
}

// release lets the client begin another request in place of one that is not read any more.
func (c *Conn) release(q *quic.Stream) {
	c.arrived.end(q.StreamID())
	q.ReleaseStreamCredit()
}

// remove forgets a stream whose request has ended.
func (c *Conn) remove(s *Stream) {
	now := time.Now()
	c.mu.Lock()
	floods := c.flood.Ended(s.fault != 0, s.framesSent, s.began, len(c.streams))
	delete(c.streams, s)
	c.lastEnded = now
	if until := now.Add(readingTime(s.bytesSent)); until.After(c.unreadUntil) {
		c.unreadUntil = until
	}
	c.mu.Unlock()
	if floods {
		c.fail(excessiveLoad)
	}
	c.tasks.Done()
}

// countEmptyFrame counts a frame that carries nothing, and ends the connection if there are too many.
func (c *Conn) countEmptyFrame() error {
	c.mu.Lock()
	floods := c.flood.Empty()
	c.mu.Unlock()
	if floods {
		return c.fail(excessiveLoad)
	}
	return nil
}

// Flooded reports whether the connection has ended because it had too many frames that carry nothing.
func (c *Conn) Flooded() bool { return c.flooded.Load() }

// streamMemory is that of a stream in quic-go, its buffer, and its goroutine.
const streamMemory = 12 << 10

// State returns the state. Its Unread is an estimate of memory, also of that of the streams. It is never
// Incomplete, because each stream has its own limit for this. Only the owner may call it.
func (c *Conn) State() http2.State {
	unread, consumed := c.arrived.report()
	c.mu.Lock()
	defer c.mu.Unlock()
	if unread <= streamWindow/2 {
		c.crowdedSince = 0
	} else if c.crowdedSince == 0 || consumed-c.crowdedAt > streamWindow/2 {
		c.crowdedSince, c.crowdedAt = time.Now().UnixNano(), consumed
	}
	return http2.State{Running: len(c.streams), Total: c.total, EndedAt: c.lastEnded, Unread: unread + int64(len(c.streams))*streamMemory}
}

// WaitingForClientSince is like that of http2.Conn.
func (c *Conn) WaitingForClientSince() (since int64, idle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.streams) == 0 && c.total > 0 {
		return c.lastEnded.UnixNano(), true
	}
	since = c.crowdedSince
	for s := range c.streams {
		if t := s.WaitingForClientSince.Load(); t != 0 && (since == 0 || t < since) {
			since = t
		}
	}
	return since, false
}

// EndUnread ends responses of which the client has read nothing since before, except for http2.UnreadMax.
func (c *Conn) EndUnread(before time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	unread := 0
	for s := range c.streams {
		if since := s.WaitingForClientSince.Load(); s.writing.Load() && since != 0 && since < before.UnixNano() {
			if unread++; unread > http2.UnreadMax {
				s.quic.SetWriteDeadline(before)
			}
		}
	}
}

// fail ends the connection because of a mistake of the client, and returns the error.
func (c *Conn) fail(code errorCode) error {
	if code == excessiveLoad {
		c.flooded.Store(true)
	}
	c.quic.Load().CloseWithError(quic.ApplicationErrorCode(code), "")
	return code
}

// End closes the connection and waits until its requests have ended. overLimit tells the client why.
func (c *Conn) End(overLimit bool) {
	code := noError
	if overLimit {
		code = excessiveLoad
	}
	if q := c.quic.Load(); q != nil {
		q.CloseWithError(quic.ApplicationErrorCode(code), "")
	}
	if c.timer != nil {
		c.timer.Stop()
	}
	c.tasks.Wait()
}

// Close implements net.Conn. It does not wait.
func (c *Conn) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	close(c.closing)
	if q := c.quic.Load(); q != nil {
		go q.CloseWithError(quic.ApplicationErrorCode(noError), "")
	}
	return nil
}

// RemoteAddr implements net.Conn. It changes when the client has proved that it has another address.
func (c *Conn) RemoteAddr() net.Addr {
	if q := c.quic.Load(); q != nil {
		return q.RemoteAddr()
	}
	return c.firstRemote
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr {
	if q := c.quic.Load(); q != nil {
		return q.LocalAddr()
	}
	return c.port.packets.LocalAddr()
}

// SetReadDeadline implements net.Conn. Any time wakes Accept.
func (c *Conn) SetReadDeadline(time.Time) error {
	c.wake()
	return nil
}

// The rest of net.Conn is for streams.

func (c *Conn) Read([]byte) (int, error)         { return 0, errors.ErrUnsupported }
func (c *Conn) Write([]byte) (int, error)        { return 0, errors.ErrUnsupported }
func (c *Conn) SetDeadline(time.Time) error      { return os.ErrNoDeadline }
func (c *Conn) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }
