package proxy

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"jetway/internal/connlimit"
	"jetway/internal/loop"
)

// How Jetway makes its clients reconnect, so that another load balancer can
// take them over.
const (
	keepAlivesOn            int32 = iota
	keepAlivesOff                 // each response closes its connection; a new connection gets one request
	keepAlivesOffNoHTTP3          // new connections with HTTP/3 wait, too
	keepAlivesOffIdleClosed       // idle connections are closed, too
)

// DisableKeepAlives makes clients reconnect. While it is on, every response has
// Connection: close, and a new connection serves one request. Jetway refuses no
// request. Clients with HTTP/2 stay until CloseIdleClientConnections.
func (s *Server) DisableKeepAlives(disable bool) {
	if disable {
		s.keepAlives.CompareAndSwap(keepAlivesOn, keepAlivesOff)
		s.wakeHTTP3Clients()
		return
	}
	s.keepAlives.Store(keepAlivesOn)
}

// LeaveHTTP3Clients makes new connections with HTTP/3 wait until DisableKeepAlives(false). It returns when the others
// have closed, or ctx ends. They take longer than those with TCP, which browsers use meanwhile.
func (s *Server) LeaveHTTP3Clients(ctx context.Context) {
	s.keepAlives.CompareAndSwap(keepAlivesOff, keepAlivesOffNoHTTP3)
	for s.stats.http3Connections.Load() > 0 && ctx.Err() == nil {
		time.Sleep(leavePoll)
	}
}

// CloseIdleClientConnections closes the connections that have had a request and
// are idle now. It does not close new connections, because their first request
// may be on its way.
func (s *Server) CloseIdleClientConnections() {
	s.keepAlives.Store(keepAlivesOffIdleClosed)
	s.wakeIdle(func(c *clientConn) bool { return c.hadRequest.Load() })
}

// leavePoll is how often LeaveClients looks whether connections are left.
const leavePoll = 20 * time.Millisecond

// StopAccepting leaves new connections to another process that has the same listening
// sockets. Open connections continue.
func (s *Server) StopAccepting() {
	s.mu.Lock()
	defer s.mu.Unlock()
	closeAll(s.listeners)
	for _, p := range s.udpPorts {
		p.HandOver()
	}
}

// LeaveClients waits until the clients have gone to another process, for
// timeouts.drain at most, or until ctx ends. It closes no connection that a client may
// still use: the response to the next request does. Such a request gets the whole time again. Then Run must end.
//
// beforeRequest can block. A request whose connection is closed by then reaches no member.
func (s *Server) LeaveClients(ctx context.Context, beforeRequest func()) {
	s.late.before = beforeRequest
	s.leavesClients.Store(true)
	s.DisableKeepAlives(true)
	// Java and undici fail a request that is followed by a GOAWAY, although the member gets it. So send that now.
	s.wakeIdle((*clientConn).hasUsedHTTP2)
	drain := s.activeConfig.Load().Timeouts.Drain
	by := time.Now().Add(drain)
	s.drainBy.Store(&by)
	for s.conns.len() > 0 && time.Now().Before(by) && loop.Pause(ctx, leavePoll) {
	}
	if s.late.running.Load() == 0 || ctx.Err() != nil {
		return
	}
	s.CloseIdleClientConnections()
	for s.late.running.Load() > 0 && time.Since(*s.late.lastAt.Load()) < drain && loop.Pause(ctx, leavePoll) {
	}
}

func (c *clientConn) hasUsedHTTP2() bool { return c.hadRequest.Load() && c.http2.Load() != nil }

// lateRequests are those that have begun during LeaveClients.
type lateRequests struct {
	running atomic.Int64
	lastAt  atomic.Pointer[time.Time]
	before  func() // see LeaveClients; set before Server.leavesClients
}

func (l *lateRequests) begin() {
	l.before()
	l.lastAt.Store(new(time.Now()))
	l.running.Add(1)
}

// CloseClientConnections closes all client connections to an address of this
// host, also those in use.
func (s *Server) CloseClientConnections(to netip.Addr) {
	s.conns.closeIf(func(c *clientConn) bool {
		return to.IsValid() && connlimit.AddrOf(c.socket.LocalAddr()) == to.WithZone("")
	})
}

// ConnectionCounts returns the number of client connections, and how many of
// them are tunnels. Only the client or the member ends a tunnel.
func (s *Server) ConnectionCounts() (connections, tunnels int) {
	return s.conns.len(), int(s.stats.tunnels.Load())
}

// closesAfterResponse reports whether the connection closes after the current
// response.
func (c *clientConn) closesAfterResponse() bool {
	return c.acceptsNoRequests() || c.server.keepAlives.Load() != keepAlivesOn
}
