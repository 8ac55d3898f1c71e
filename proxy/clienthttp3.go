package proxy

import (
	"crypto/tls"
	"errors"
	"math"
	"slices"
	"time"

	"jetway/internal/connlimit"
	"jetway/proxy/http1"
	"jetway/proxy/http3"
)

// This file joins the HTTP/3 connections of clients with exchanges. All is as in clienthttp2.go, but the
// socket of such a connection is an *http3.Conn, and it keeps its goroutine while it is idle.

const (
	// quicMemory is the estimated memory of a connection without requests, and quicHandshakeMemory what it needs more at first.
	quicMemory, quicHandshakeMemory = 80 << 10, 48 << 10
	// From uncheckedMax handshakes on, new clients must prove their address.
	uncheckedMax = 32
	// Jetway cannot close a connection during its handshake. So they get only handshakesPercent of the memory.
	handshakesPercent = 10
	// quicPollMax is how often Jetway at least looks at a connection with requests, because only much data wakes it.
	quicPollMin, quicPollMax = 250 * time.Millisecond, 2 * time.Second
)

// HTTP3Addresses returns those of Addresses that also have HTTP/3.
func (s *Server) HTTP3Addresses() (addresses []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		if l.socket != nil && l.state.Load().HTTP3 {
			addresses = append(addresses, l.socket.Addr().String())
		}
	}
	return addresses
}

// usesHTTP3 reports whether this is a request over HTTP/3.
func (c *clientConn) usesHTTP3() bool {
	_, ok := c.socket.(*http3.Stream)
	return ok
}

// streams returns the connection if it has HTTP/2 or HTTP/3, and otherwise nil.
func (c *clientConn) streams() streamCarrier {
	if h := c.http2.Load(); h != nil {
		return h
	}
	if h, ok := c.socket.(*http3.Conn); ok {
		return h
	}
	return nil
}

// altSvc returns the line that offers HTTP/3; empty: there is none. Clients that use it get it too, or they would forget it.
func (r *request) altSvc() string {
	if !r.conn.tls {
		return ""
	}
	if line := r.conn.listener.state.Load().altSvc; line != "" && !r.filters.ChangesAltSvc() {
		return line
	}
	return ""
}

// replaceAltSvc is altSvc for a response that can have the offer of a member. Clients would try its port first.
func (r *request) replaceAltSvc(h *http1.Response) string {
	line := r.altSvc()
	if line != "" {
		h.Drop("alt-svc")
	}
	return line
}

// wakeHTTP3Clients makes the connections of listeners with HTTP/3 notice that they must close. While a browser is idle,
// it loses nothing by this. It must also give up its connection with HTTP/2, to which it would change.
func (s *Server) wakeHTTP3Clients() {
	if !slices.ContainsFunc(s.activeConfig.Load().secure, func(st *listenerState) bool { return st.HTTP3 }) {
		return
	}
	s.wakeIdle(func(c *clientConn) bool { return c.streams() != nil && c.listener.state.Load().HTTP3 })
}

// isSpare reports whether an HTTP/2 connection whose first frames are missing must close, because clients must leave. A browser
// opens such a one beside that with HTTP/3. If it changed to it now, it would at once have to leave again.
func (c *clientConn) isSpare(cfg *activeConfig, now time.Time) bool {
	silent := now.Sub(c.idleUntil) + cfg.Timeouts.Header
	return c.requestCount == 0 && c.listener.state.Load().HTTP3 && c.closesAfterResponse() && silent > 2*lastRequestWait
}

// Accepts implements http3.Owner.
func (p *udpPort) Accepts() bool {
	return p.listener.Load() != nil && p.server.keepAlives.Load() < keepAlivesOffNoHTTP3
}

// MustCheckAddress implements http3.Owner. Packets with invented addresses must not take the last places.
func (p *udpPort) MustCheckAddress() bool {
	s, most := p.server, p.server.activeConfig.Load().connectionsMax
	if n := p.Handshakes(); n < min(uncheckedMax, s.handshakesMax()/2) && (most <= 0 || 4*n < most) && !nearly(s.conns.len()+1, most) {
		return false
	}
	s.stats.http3Retries.Add(1)
	return true
}

func (s *Server) handshakesMax() int {
	if s.memory.limit <= 0 {
		return math.MaxInt
	}
	return int(s.memory.percent(handshakesPercent) / (quicMemory + quicHandshakeMemory))
}

// Config implements http3.Owner.
func (p *udpPort) Config() http3.Config {
	cfg := p.server.activeConfig.Load()
	return http3.Config{HeaderBytes: cfg.Limits.HeaderBytes, HeaderFields: cfg.Limits.HeaderFields, Streams: cfg.Limits.StreamsPerConnection, HeaderTimeout: cfg.Timeouts.Header}
}

// Admit implements http3.Owner.
func (p *udpPort) Admit(h *http3.Conn, isProved bool) bool {
	p.admitting.Lock()
	defer p.admitting.Unlock()
	s, l := p.server, p.listener.Load()
	if l == nil {
		return false
	}
	if p.Handshakes() > s.handshakesMax() {
		s.stats.refusedConnections[outOfMemory].Add(1)
		return false
	}
	c := &quicClient{clientConn: newClientConn(s, l, h), conn: h, port: p, state: l.state.Load()}
	if !s.admit(c.clientConn) {
		return false
	}
	if isProved && !c.countSource() {
		s.conns.remove(c.clientConn)
		return false
	}
	h.TLS = c.configureTLS
	p.conns.Add(1)
	s.workers.serve(c.shardKey, c)
	return true
}

// Recovered implements http3.Owner.
func (p *udpPort) Recovered(cause any) { p.server.logPanic("HTTP/3 stream", cause) }

// quicClient is a client connection with HTTP/3.
type quicClient struct {
	*clientConn
	conn  *http3.Conn
	port  *udpPort
	state *listenerState // of the handshake
}

// countSource counts the connection for its address, once this is proved. It returns false if there are too many.
func (c *quicClient) countSource() bool {
	s := c.server
	if c.sourceNetwork.IsValid() || s.conns.countSource(c.clientConn, s.activeConfig.Load().connectionsMaxFrom(c.clientConn)) {
		return true
	}
	s.stats.refusedConnections[tooManyFromSource].Add(1)
	return false
}

var errNoTLS = errors.New("the listener has no TLS any more")

// configureTLS returns a copy of what a client would get over TCP. It runs in a goroutine of crypto/tls.
func (c *quicClient) configureTLS(hello *tls.ClientHelloInfo) (config *tls.Config, err error) {
	defer func() {
		if c.server.logPanic("HTTP/3 handshake", recover()) {
			config, err = nil, errors.New("internal error")
		}
	}()
	if c.state.certs == nil {
		return nil, errNoTLS
	}
	config, err = c.state.tls.GetConfigForClient(hello)
	if config == nil {
		config = c.state.tls.Clone()
	}
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		defer func() { c.server.logPanic("HTTP/3 handshake", recover()) }()
		hello.Conn = &handshakeConn{Conn: hello.Conn, client: c.clientConn}
		return c.state.certs.Choose(hello)
	}
	return config, err
}

// Serve handles the connection from its first packet to its end.
func (c *quicClient) Serve() {
	s, overLimit := c.server, false
	defer func() {
		s.logPanic("client connection", recover())
		c.conn.End(overLimit)
		if c.conn.Flooded() {
			s.stats.http3Floods.Add(1)
		}
		c.closeAndRemove()
		c.port.connEnded()
	}()
	c.addMemory(quicMemory + quicHandshakeMemory)
	state, ok := c.conn.Establish()
	c.addMemory(-quicHandshakeMemory)
	if !ok {
		s.stats.handshakeErrors.Add(1)
		return
	}
	cfg := s.activeConfig.Load()
	if overLimit = !c.countSource(); overLimit {
		return
	}
	c.tls, c.addrText = true, c.addr.String()
	c.setTLSInfo(c.state, state)
	c.headerRulesFor(cfg) // its streams copy them
	s.stats.http3Connections.Add(1)
	defer s.stats.http3Connections.Add(-1)
	c.serveRequests()
}

// serveRequests serves requests until the connection ends.
func (c *quicClient) serveRequests() {
	h, t := c.conn, frameTransport{conn: c.clientConn}
	serve := func(s *http3.Stream) {
		if s.TimedOut() {
			c.serveStreamFrom(connlimit.AddrOf(s.RemoteAddr()), s, headerTimeout)
			return
		}
		c.serveStreamFrom(connlimit.AddrOf(s.RemoteAddr()), s, fault(s.Fault()))
	}
	var arrived []*http3.Stream
	start := func() {
		for _, s := range arrived {
			c.server.workers.serve(c.shardKey, s)
		}
		arrived = slices.Delete(arrived, 0, len(arrived))
	}
	defer start()
	c.awaitsRequest.Store(true)
	for wait, closing := quicPollMin, false; ; wait = min(2*wait, quicPollMax) {
		cfg, now, count, memory := c.server.activeConfig.Load(), c.readClock(), c.requestCount, t.countedMemory
		t.update(h, cfg, now)
		if c.requestCount != count || t.countedMemory != memory {
			wait = quicPollMin
		}
		by := now.Add(wait)
		if t.state == awaitsRequests {
			by = c.idleUntil
		}
		if closing = closing || !now.Before(by) || t.mustClose(cfg) || c.port.listener.Load() != c.listener; closing {
			by = now.Add(http3.EndingPoll)
		}
		if !closing || h.Shutdown(now) {
			start()
		}
		if h.Finished(now, c.server.keepAlives.Load() >= keepAlivesOffNoHTTP3) {
			return
		}
		s, err := h.Accept(by, serve)
		if err != nil {
			return
		}
		if s != nil {
			arrived = append(arrived, s)
		}
	}
}
