package http2

import (
	"net"
	"slices"
	"time"
)

// shutdownStep is how far the end of the connection has come (RFC 9113, 6.8).
type shutdownStep uint8

const (
	shutdownNone      shutdownStep = iota
	shutdownAnnounced              // the other side knows that it should begin no more streams; those on their way are served
	shutdownFinal                  // streams that begin now are ignored; the other side repeats them elsewhere
)

// shutdownPing is the content of the PING frame whose response shows that the other
// side knows of the shutdown.
const shutdownPing = "shutdown"

// NewServer returns the server's side of a connection with a client. socket provides the
// addresses.
func NewServer(t Transport, socket net.Conn, cfg Config) *Conn { return newConn(t, socket, cfg) }

// resetDelay is how long a client may continue to send a request that has its response
// already. Then Jetway resets the stream. If both came together, some clients would lose the
// response, such as curl 7.88.
const resetDelay = 250 * time.Millisecond

// startArrivedLocked begins the requests that have arrived, up to Config.Streams at a time.
func (c *Conn) startArrivedLocked() {
	if len(c.arrived) == 0 {
		return
	}
	running, now := 0, time.Now()
	if len(c.streams) > c.config.Streams {
		running = c.countLocked(true) - len(c.arrived)
	}
	c.arrived = slices.DeleteFunc(c.arrived, func(s *Stream) bool {
		switch {
		case s.err != nil: // it was cancelled before
			c.removeLocked(s)
		case running < c.config.Streams:
			running++
			s.startedAt = now
			c.startLocked(s)
		default:
			return false
		}
		return true
	})
}

// startLocked serves a task in its own goroutine.
func (c *Conn) startLocked(t Task) {
	if c.tasks.Add(1); c.config.Go != nil {
		c.config.Go(t)
	} else {
		go t.Serve()
	}
}

// Serve serves the request of a client, see Config.Go.
func (s *Stream) Serve() {
	c := s.conn
	defer c.tasks.Done()
	c.config.Serve(s)
	c.mu.Lock()
	defer c.mu.Unlock()
	s.awaitRestLocked()
	s.closeLocked()
	full := len(c.streams) > c.config.Streams
	c.removeLocked(s)
	c.flushLocked()
	if full { // some may wait
		c.startArrivedLocked()
	}
}

// awaitRestLocked waits for resetDelay until the client stops sending a request that has its
// response. It drops what arrives, and lets the client send no more than it already may.
func (s *Stream) awaitRestLocked() {
	if s.received {
		return
	}
	s.reader.deadline = time.Now().Add(resetDelay)
	for s.sent && !s.received && s.err == nil && !deadlinePassed(s.reader.deadline) {
		s.dropInputLocked()
		s.reader.wait(&s.conn.mu)
	}
	if c := s.conn; s.received && s.err == nil { // curl 7.88 sees the end only with another frame
		c.openPings++
		c.output.addFrame(pingFrame, 0, 0, make([]byte, len(shutdownPing)))
	}
}

// endRequestLocked handles a complete header block of a client: a request, or the
// trailers of one.
func (c *Conn) endRequestLocked() error {
	id, h := c.block.id, &c.headers
	s := c.streams[id]
	switch {
	case s != nil && s.err == nil && !s.received:
		if !c.block.end || h.problem != 0 {
			return streamError{id, protocolError}
		}
		s.addSecrets(h.secrets)
		return s.endInputLocked(h.text)
	case s != nil && !(s.sent && s.received), id <= c.lastCutID:
		return streamError{id, streamClosedError}
	case id <= c.lastID:
		return streamClosedError
	}
	c.lastID = id
	if c.shutdown == shutdownFinal {
		c.lastCutID = id
		return c.overhead.count(1)
	}
	if n, limit := len(c.streams), c.config.Streams; n >= 2*limit || n >= limit && c.countLocked(false) >= limit {
		return streamError{id, refusedStream}
	}
	h.finishRequest(c.block.end)
	s = newStream(c, id)
	s.hasHeaders, s.received, s.fault, s.urgency = true, c.block.end, h.problem, h.urgency
	s.method, s.length, s.chunked, s.websocket, s.asked = h.method, h.length, h.chunked, h.websocket, h.asked()
	s.addSecrets(h.secrets)
	if s.small = s.received && len(h.text) < SmallBuffer && c.config.SmallBuffers != nil; s.small {
		s.in.pool = c.config.SmallBuffers
	}
	s.addInputLocked(h.text)
	c.streams[id] = s
	c.total++
	c.arrived = append(c.arrived, s)
	if s.fault != 0 && !c.config.IsShared {
		return c.overhead.count(invalidRequest)
	}
	return nil
}

// countLocked returns how many streams are open for the client. Others have ended, but
// their goroutines have not. cancelled adds those without a complete response.
func (c *Conn) countLocked(cancelled bool) (n int) {
	for _, s := range c.streams {
		if !(s.sent && s.received) && (cancelled || s.err == nil) {
			n++
		}
	}
	return n
}

// State is what a connection with a client does.
type State struct {
	Running, Total int       // requests
	EndedAt        time.Time // when the last one has ended, if none runs
	Incomplete     bool      // a frame or the headers of a request are
	Unread         int64     // bytes that have arrived but were not read
}

// State returns the state. Only Receive may call it.
func (c *Conn) State() State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return State{len(c.streams), c.total, c.endedAt, c.incomplete(), int64(c.unread + len(c.block.data))}
}

func (c *Conn) incomplete() bool { return c.input.partial || c.block.open || !c.greeted }

// WaitingForClientSince returns since when the first stream has waited for the client,
// in Unix nanoseconds; 0: none waits. If much data waits for the members, it is the time
// since they have read nothing: if memory is short, such a connection must close, too.
// idle says that all requests have ended, at that time.
func (c *Conn) WaitingForClientSince() (since int64, idle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.streams) == 0 && c.total > 0 {
		return c.endedAt.UnixNano(), true
	}
	since = c.crowdedSince
	for _, s := range c.streams {
		if t := s.WaitingForClientSince.Load(); t != 0 && (since == 0 || t < since) {
			since = t
		}
	}
	return since, false
}

// unreadMax is how many responses a client can leave unread for long if others need their
// connections to members.
const unreadMax = 8

// EndUnread ends responses of which the client has read nothing since before, except for
// unreadMax.
func (c *Conn) EndUnread(before time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	unread := 0
	for _, s := range c.output.waiting {
		if since := s.WaitingForClientSince.Load(); s.wantsData && since != 0 && since < before.UnixNano() {
			if unread++; unread > unreadMax {
				s.writer.deadline = before
				s.writer.signal()
			}
		}
	}
}

// Shutdown asks the other side to begin no more streams, and reports whether this is new. It has
// to do so in two steps, because some may be on their way.
func (c *Conn) Shutdown() (began bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shutdown != shutdownNone {
		return false
	}
	c.shutdown = shutdownAnnounced
	c.output.addNumbers(goAwayFrame, 0, 1<<31-1, uint32(noError))
	c.output.addFrame(pingFrame, 0, 0, []byte(shutdownPing))
	c.flushLocked()
	return true
}

// FinishShutdown takes the second step if there is no response to the first one.
func (c *Conn) FinishShutdown() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shutdown == shutdownAnnounced {
		c.finishShutdownLocked()
		c.flushLocked()
	}
}

func (c *Conn) finishShutdownLocked() {
	c.shutdown = shutdownFinal
	c.output.addNumbers(goAwayFrame, 0, c.lastID, uint32(noError))
}

// Finished reports whether the shutdown is complete, so that the connection can close.
func (c *Conn) Finished() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.shutdown == shutdownFinal && len(c.streams) == 0
}
