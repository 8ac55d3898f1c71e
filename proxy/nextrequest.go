package proxy

import (
	"runtime"
	"time"

	"jetway/proxy/http1"
	"jetway/proxy/tcp"
)

// This file waits for the next request of a client with HTTP/1.1, and reads its headers.

const (
	// moveToPollerAfter is how long a connection without an event loop may be idle before it gives up
	// its goroutine and buffer. moveNewToPollerAfter is the same for a new
	// connection without a request.
	moveToPollerAfter    = time.Second
	moveNewToPollerAfter = 20 * time.Millisecond
	// lastRequestWait is how long an active connection that must close, or whose idle
	// time is over, waits for a request that is on its way.
	lastRequestWait = 250 * time.Millisecond
	// firstRequestWait is the same for a new connection in a stop. Clients do not repeat its request.
	firstRequestWait = time.Second
	// busyGoroutinesMin is the number of connections with a goroutine from which
	// idle ones give theirs up sooner, down to moveNewToPollerAfter. The process
	// would keep the memory of many goroutines for long.
	busyGoroutinesMin = 32
)

// readRequestHeaders reads the request line and headers, and returns them as
// one slice; with a fault, what has arrived of them. If it returns nil without a
// fault, the connection ended between requests.
func (c *clientConn) readRequestHeaders(cfg *activeConfig) ([]byte, fault) {
	in, limit := &c.in, cfg.Limits.HeaderBytes+c.siteHeaderBytes()
	in.Forget()
	if in.Len() > 0 && in.Size() > bufferSize { // it came with the request before, and its body may need that memory
		in.Replace(in.Unread())
	}
	c.headerReadTime = 0
	var since, by time.Time // when the first part arrived, and when all must have; since is zero if they came in one piece
	for scan := (http1.RequestScanner{}); ; {
		if in.Len() == 0 && !c.awaitRequest(cfg) {
			return nil, noFault
		}
		skip, n, err := scan.Scan(in.Unread(), limit)
		if c.requestCount == 0 && (err != 0 || n > 0) && !c.usesHTTP1(cfg) {
			return nil, noFault
		}
		in.Take(skip)
		if (err != 0 || n > 0) && !since.IsZero() {
			c.headerReadTime = time.Since(since)
		}
		if err != 0 {
			return in.Unread(), fault(err)
		}
		if n > 0 {
			if _, hasLoop := c.socket.(*tcp.Socket); hasLoop && n == in.Len() && n < smallHeadBuffer && in.Size() == headBuffer && string(in.Unread()[:4]) == "GET " {
				in.MoveTo(&c.server.smallHeadBuffers) // the request can wait for long; awaitRequest gives it back
			}
			head := in.Unread()[:n]
			in.Take(n)
			in.Keep()
			c.mayGetEmptyLine = true
			return head, noFault
		}
		if c.mayGetEmptyLine && in.Len() == 0 && since.IsZero() {
			c.mayGetEmptyLine = false
			continue
		}
		if since.IsZero() {
			since = time.Now()
			c.setWaitingForClientSince(since)
			if cfg.Timeouts.Header > 0 {
				by = since.Add(cfg.Timeouts.Header)
				c.stream.SetReadBy(by)
			}
		}
		f := clientGone
		switch err := c.fill(limit + bufferSize); {
		case err == nil:
			continue
		case c.closedBy() != noFault:
			f = c.closedBy()
		case tcp.TimedOut(err) && (by.IsZero() || time.Now().Before(by)): // closeIdleIf took the connection for an idle one
			c.stream.ReadInterrupted()
			c.stream.SetReadBy(by)
			continue
		case tcp.TimedOut(err):
			f = headerTimeout
		case in.Len() == 0:
			return nil, noFault
		}
		c.headerReadTime = time.Since(since)
		return in.Unread(), f
	}
}

// awaitRequest waits for the first byte of a request, or parks the connection.
func (c *clientConn) awaitRequest(cfg *activeConfig) bool {
	wait, woken := cfg.Timeouts.Idle, c.parked
	if c.requestCount == 0 && cfg.Timeouts.Header > 0 {
		wait = cfg.Timeouts.Header // a new connection must send something soon
	}
	if c.parked = false; !woken {
		if c.requestCount == 0 {
			c.readClock()
		}
		wait = c.cert.limit(wait, c.recentTime)
		if c.idleUntil = c.recentTime.Add(wait); wait == 0 {
			c.idleUntil = time.Time{}
		}
	}
	c.awaitsRequest.Store(true)
	defer func() { c.awaitsRequest.Store(c.parked) }()
	_, hasLoop := c.socket.(*tcp.Socket)
	patient := !hasLoop || c.memberConn != nil && !woken // limitMemberConns must not interrupt a login
	switch {
	case patient:
		c.stream.SetReadTimeout(c.patience(wait, woken), c.recentTime)
	case !woken:
		c.stream.SetReadTimeout(wait, c.recentTime)
	}
	for limit := cfg.Limits.HeaderBytes + bufferSize; !c.acceptsNoRequests(); { // the deadline that wakes this goroutine may have been overwritten
		var err error
		if hasLoop {
			c.in.ReleaseUnused() // so few buffers are in use, and they are in the CPU's cache
		} else if c.server.yieldsCPU && c.requestCount > 0 && !woken {
			runtime.Gosched()
		}
		if patient {
			err = c.fill(limit)
		} else {
			err = c.fillOrPark(limit)
		}
		if !tcp.TimedOut(err) {
			return err == nil
		}
		if c.acceptsNoRequests() {
			break
		}
		if !c.idleUntil.IsZero() && !time.Now().Before(c.idleUntil) {
			return false
		}
		if c.parked = !hasLoop && c.server.idleConns != nil && !c.idleUntil.IsZero(); c.parked {
			return false
		}
		patient = false
		c.stream.ReadInterrupted()
		c.stream.SetReadBy(c.idleUntil)
	}
	return c.mayHaveRequest(woken) && c.awaitLastRequest(cfg)
}

// patience returns how long a connection that cannot be parked at once waits with its goroutine. wait is its time-out.
func (c *clientConn) patience(wait time.Duration, woken bool) time.Duration {
	s := c.server
	switch {
	case woken: // the tcp.IdlePoller returned it because there is something to read
		before := c.recentTime
		c.returnsSoon = c.readClock().Sub(before) < moveToPollerAfter && c.requestCount > 0
		return max(c.idleUntil.Sub(c.recentTime), lastRequestWait)
	case c.requestCount == 0:
		return min(wait, moveNewToPollerAfter)
	case c.returnsSoon && s.clientMemory() < s.memory.makeRoomAbove.Load()/2:
		return min(wait, moveToPollerAfter)
	}
	return min(wait, s.moveToPollerDelay())
}

// mayHaveRequest reports whether a request of a connection that must close is perhaps on its way.
// If the connection was idle for long, the request must have arrived already. woken says that it was parked.
func (c *clientConn) mayHaveRequest(woken bool) bool {
	_, hasLoop := c.socket.(*tcp.Socket)
	if !woken || c.requestCount == 0 || hasLoop && time.Since(c.recentTime) < moveToPollerAfter { // a new one can be idle after a moment, because the client is busy
		return true
	}
	arrived := false
	if raw, err := tcp.TCP(c.socket).SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { arrived = !tcp.Silent(fd) })
	}
	return arrived
}

// awaitLastRequest waits for a request that the client has sent before it could
// know that the connection closes. The response tells the client.
func (c *clientConn) awaitLastRequest(set *activeConfig) bool {
	if c.requestCount > 0 && c.server.keepAlives.Load() == keepAlivesOffIdleClosed {
		return false // earlier responses have told the client
	}
	c.awaitsRequest.Store(false)
	wait := lastRequestWait
	if c.requestCount == 0 && c.server.draining.Load() {
		wait = max(wait, firstRequestWait-time.Since(c.recentTime))
	}
	for by := time.Now().Add(wait); ; {
		c.stream.ReadInterrupted() // closeIdleIf may have set another deadline
		c.stream.SetReadBy(by)
		err := c.fill(set.Limits.HeaderBytes + bufferSize)
		if !tcp.TimedOut(err) || !time.Now().Before(by) {
			return err == nil
		}
	}
}

// moveToPollerDelay is how long a connection that had a request may be idle
// before it moves to the tcp.IdlePoller.
func (s *Server) moveToPollerDelay() time.Duration {
	return max(moveToPollerAfter*busyGoroutinesMin/time.Duration(max(s.connsWithGoroutine.Load(), busyGoroutinesMin)), moveNewToPollerAfter)
}
