package proxy

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"jetway/proxy/http2"
	"jetway/proxy/tcp"
)

// This file joins the HTTP/2 connections of clients with exchanges. Each stream is a
// client connection that has exactly one request.

// HTTP2Mode says which clients of a listener may use HTTP/2.
type HTTP2Mode string

const (
	HTTP2WithTLS HTTP2Mode = "tls"    // those with TLS
	HTTP2Always  HTTP2Mode = "always" // also those without TLS that begin with it
	HTTP2Never   HTTP2Mode = "never"
)

// http2Unsent is how much of the responses the kernel buffers for an HTTP/2 client
// beyond what is on its way. A small response waits behind it.
const http2Unsent = 32 << 10

// releaseAfter is how long an HTTP/2 client with an event loop is silent before Jetway frees what makes its next requests cheaper.
const releaseAfter = 5 * time.Second

// usesHTTP1 reports whether the first bytes of a connection are an HTTP/1.1 request.
// They can also begin HTTP/2, if the listener allows it without TLS. On such a listener,
// what is neither of both gets no response, because the client may not understand it.
func (c *clientConn) usesHTTP1(cfg *activeConfig) bool {
	mode := c.listener.state.Load().HTTP2
	if c.tls || c.carrier != nil || mode != HTTP2Always && (mode == HTTP2Never || c.tlsInFrontPort == 0) {
		return true
	}
	line, _, _ := bytes.Cut(bytes.TrimLeft(c.in.Unread(), "\r\n"), []byte("\r\n"))
	if string(line) == "PRI * HTTP/2.0" {
		c.startHTTP2(cfg)
		return false
	}
	return bytes.Contains(line, []byte(" HTTP/")) || len(line) >= cfg.Limits.HeaderBytes
}

// startHTTP2 makes this an HTTP/2 connection.
func (c *clientConn) startHTTP2(cfg *activeConfig) {
	rules := c.headerRulesFor(cfg) // its streams copy them
	tcp.LimitUnsent(c.socket, http2Unsent)
	c.server.stats.http2Connections.Add(1)
	c.http2.Store(http2.NewServer(&frameTransport{conn: c}, c.socket, http2.Config{IsShared: rules.Trusted, WindowMax: c.server.memory.uploadWindow(),
		HeaderBytes: cfg.Limits.HeaderBytes, HeaderFields: cfg.Limits.HeaderFields, Streams: cfg.Limits.StreamsPerConnection, Buffers: &c.server.buffers, Yields: c.server.yieldsCPU,
		SmallBuffers: &c.server.smallHeadBuffers, OutputBuffers: &c.server.frameBuffers, Serve: c.serveStream, Go: func(t task) { c.server.workers.serve(c.shardKey, t) }}))
}

// serveHTTP2 serves requests until the connection ends or is parked.
func (c *clientConn) serveHTTP2(h *http2.Conn) {
	parked := false
	defer func() {
		if c.parked = parked; !parked { // also after a panic
			h.Close()
		}
	}()
	err := h.Serve()
	if parked = err == http2.ErrParked; parked {
		return
	}
	if !h.Finished() { // the client has left or made a mistake
		c.socket.SetWriteDeadline(time.Now().Add(time.Second))
	}
	if c.lingerOnClose = !http2.IsFlood(err); !c.lingerOnClose {
		c.server.stats.http2Floods.Add(1)
	}
}

// serveStream serves one request.
func (c *clientConn) serveStream(s *http2.Stream) { c.serveStreamFrom(c.addr, s, fault(s.Fault())) }

// requestStream is a request of a client with HTTP/2 or HTTP/3.
type requestStream interface {
	net.Conn
	IsSmall() bool
	Asked() string
	WhenCancelled(func())
}

// serveStreamFrom serves one request of a client that has this address now. f is the fault of its headers.
func (c *clientConn) serveStreamFrom(addr netip.Addr, s requestStream, f fault) {
	sc := c.newStreamConn(s)
	served := false
	defer func() { c.server.logPanic("HTTP/2 stream", recover()) }()
	defer func() {
		sc.in.Release()
		sc.addMemory(-sc.estimatedMemory.Load())
		c.hadRequest.Store(true)
		if served {
			c.server.streamConns.Put(sc)
		}
	}()
	if sc.in.Pool = &c.server.headBuffers; s.IsSmall() {
		sc.in.Pool = &c.server.smallHeadBuffers
	}
	sc.headerRulesConfig, sc.headerRules = c.headerRulesConfig, c.headerRules
	if addr != c.addr {
		sc.addr, sc.addrText, sc.headerRulesConfig = addr, addr.String(), nil
	}
	if f != noFault {
		sc.serveExchange([]byte(s.Asked()), f)
		return
	}
	if sc.fill(headBuffer) == nil { // the request has arrived
		sc.serveRequest()
		served = true
	}
}

// newStreamConn returns the connection for one request. It is a function of its own, because the stack of a request that waits must be small.
//
//go:noinline
func (c *clientConn) newStreamConn(s net.Conn) *clientConn {
	sc := c.server.streamConns.Get().(*clientConn)
	*sc = clientConn{server: c.server, listener: c.listener, carrier: c, socket: s, stream: tcp.Conn{Conn: s}, shardKey: c.shardKey,
		tls: c.tls, sni: c.sni, cert: c.cert, shown: c.shown, tlsInFrontPort: c.tlsInFrontPort, awaitsCertificate: c.awaitsCertificate, addr: c.addr, addrText: c.addrText, sourceNetwork: c.sourceNetwork}
	return sc
}

// frameTransport implements http2.Transport. Its methods other than Wake and Send belong
// to the goroutine that serves the connection.
type frameTransport struct {
	conn          *clientConn
	state         http2State
	waited        time.Duration // the last result of patience; 0: something has happened since
	countedMemory int64         // for data that has arrived but was not read
	firstIdleAt   int64         // when it first waited for a request, in Unix nanoseconds
	shutdownAt    int64         // the same for the first step of its shutdown; 0: there is none
	muchArrives   bool          // the last read filled a small buffer
}

// http2State is what Jetway waits for on an HTTP/2 connection.
type http2State uint8

const (
	awaitsResponses http2State = iota // the members or the client are busy with requests
	awaitsRequests                    // there are no requests
	awaitsRest                        // there is only a part of a frame, or of the headers of a request
)

// Wake implements http2.Transport.
func (t *frameTransport) Wake() { t.conn.socket.SetReadDeadline(time.Unix(1, 0)) }

// Send implements http2.Transport.
func (t *frameTransport) Send(b []byte) (err error) {
	c := t.conn
	defer func() {
		if c.server.logPanic("HTTP/2 output", recover()) {
			err = net.ErrClosed
		}
		if err != nil {
			c.socket.Close() // ends Receive: the client would wait for its responses for ever
		}
	}()
	c.stream.SetWriteTimeout(c.server.activeConfig.Load().Timeouts.ResponseIdle, time.Now())
	_, err = c.write(b)
	return err
}

// Receive implements http2.Transport.
func (t *frameTransport) Receive() ([]byte, error) {
	c := t.conn
	if c.in.Len() == 0 {
		c.in.ReleaseUnused()
		if c.in.Pool = &c.server.headBuffers; t.muchArrives {
			c.in.Pool = &c.server.buffers
		}
		c.awaitsRequest.Store(true)
		err := t.await(c.http2.Load(), c.server.activeConfig.Load())
		if c.awaitsRequest.Store(err == http2.ErrParked); err != nil {
			return nil, err
		}
		c.countAwake()
		t.waited = 0
	}
	b := c.in.Unread()
	c.in.Take(len(b))
	t.muchArrives = len(b) >= headBuffer
	return b, nil
}

// await reads from the client, or parks the connection. Its read times out when the connection may have become
// idle, and when it must close.
func (t *frameTransport) await(h *http2.Conn, cfg *activeConfig) error {
	c := t.conn
	_, hasLoop := c.socket.(*tcp.Socket)
	if c.parked && hasLoop { // the deadline is still right
		if err := c.fillOrPark(bufferSize); c.parked {
			return http2.ErrParked
		} else if !tcp.TimedOut(err) {
			return err
		}
		c.stream.ReadInterrupted()
		t.release(h)
	}
	for c.parked = false; ; {
		now := c.readClock()
		incomplete := t.update(h, cfg, now)
		expired := !c.idleUntil.IsZero() && !now.Before(c.idleUntil)
		closing := expired || t.mustClose(cfg)
		if t.state == awaitsRest && (expired || c.isSpare(cfg, now)) {
			return os.ErrDeadlineExceeded
		}
		if closing && h.Shutdown() {
			t.waited, t.shutdownAt = 0, now.UnixNano()
		} else if closing && now.UnixNano()-t.shutdownAt >= int64(cfg.Timeouts.Header) { // the client is not silent, but ignores the first step
			h.FinishShutdown()
		}
		c.stream.SetReadTimeout(t.patience(cfg, now, closing), now)
		// The deadline that wakes this goroutine may have been overwritten.
		if !closing && t.mustClose(cfg) {
			continue
		}
		var err error
		switch {
		case closing && h.Finished():
			return io.EOF
		case closing, incomplete:
			err = c.fill(bufferSize)
		default:
			if err = c.fillOrPark(bufferSize); c.parked {
				return http2.ErrParked
			}
		}
		if !tcp.TimedOut(err) {
			return err
		}
		c.stream.ReadInterrupted()
		if closing {
			h.FinishShutdown()
		} else if t.release(h) && !hasLoop && c.server.idleConns != nil && !t.mustClose(cfg) {
			t.update(h, cfg, c.readClock())
			return http2.ErrParked
		}
	}
}

// patience returns how long the next read may wait. It doubles while nothing happens.
func (t *frameTransport) patience(cfg *activeConfig, now time.Time, closing bool) time.Duration {
	c, wait := t.conn, releaseAfter
	if _, hasLoop := c.socket.(*tcp.Socket); !hasLoop || closing || t.countedMemory > 0 {
		wait = c.server.moveToPollerDelay()
	} else if !c.awake {
		wait = cfg.Timeouts.Idle
	}
	if wait = min(max(wait, 2*t.waited), cfg.Timeouts.Idle); closing { // the idle time can begin at any moment
		wait = max(wait, lastRequestWait)
	} else if !c.idleUntil.IsZero() {
		wait = min(wait, c.idleUntil.Sub(now))
	} else {
		wait = c.cert.limit(wait, now)
	}
	t.waited = wait
	return wait
}

// release frees the memory of a connection whose client is silent, and reports whether it is idle.
func (t *frameTransport) release(h *http2.Conn) bool {
	if !h.Release() {
		return false
	}
	t.countedMemory = 0
	t.conn.countAsleep()
	return true
}

// streamCarrier is a connection with HTTP/2 or HTTP/3.
type streamCarrier interface {
	State() http2.State
	WaitingForClientSince() (since int64, idle bool)
	EndUnread(before time.Time)
}

// update finds out what Jetway waits for. It reports whether a frame or the headers of a request are incomplete.
func (t *frameTransport) update(h streamCarrier, cfg *activeConfig, now time.Time) (incomplete bool) {
	c, s := t.conn, h.State()
	same := s.Total == c.requestCount
	c.requestCount = s.Total
	if s.Unread > t.countedMemory+bufferSize || s.Unread < t.countedMemory-bufferSize || s.Unread == 0 && t.countedMemory > 0 {
		c.addMemory(s.Unread - t.countedMemory)
		t.countedMemory = s.Unread
	}
	state := awaitsRequests
	switch {
	case s.Running > 0:
		state = awaitsResponses
	case s.Incomplete:
		state = awaitsRest
	}
	if same && state == t.state {
		return s.Incomplete
	}
	switch t.state, t.waited = state, 0; state {
	case awaitsResponses:
		c.idleUntil = time.Time{}
		c.setWaitingForClientSince(time.Time{})
	case awaitsRest:
		c.idleUntil = now.Add(cfg.Timeouts.Header)
		c.setWaitingForClientSince(now)
	case awaitsRequests:
		t.firstIdleAt = cmp.Or(t.firstIdleAt, now.UnixNano()) // frames that arrive in parts must not begin the time anew
		since := cmp.Or(s.EndedAt, now.Add(time.Duration(t.firstIdleAt-now.UnixNano())))
		c.idleUntil = since.Add(c.cert.limit(cfg.Timeouts.Idle, since))
		if c.setWaitingForClientSince(since); s.Total > 0 {
			c.markIdle()
		}
	}
	return s.Incomplete
}

// mustClose reports whether the client should send further requests on another
// connection.
func (t *frameTransport) mustClose(cfg *activeConfig) bool {
	c, limit := t.conn, cfg.Limits.RequestsPerConnection
	// In a handover, a client with HTTP/2 would come back and be sent away again and again. Each time, Chromium can lose a request.
	stays := c.http2.Load() != nil && !c.server.leavesClients.Load()
	return c.acceptsNoRequests() || c.requestCount > 0 && c.closesAfterResponse() && !stays || limit > 0 && c.requestCount >= limit
}
