package proxy

import (
	"crypto/tls"
	"math"
	"net"
	"syscall"
	"time"

	"jetway/proxy/tcp"
)

// memberConn is one connection to a member. The goroutine that took it from its
// pool owns it.
//
// With 1,000 members a connection is rarely in the CPU cache. So the fields
// that a plain request needs are in this struct, in two cache lines, and not
// behind pointers. Buffers belong to the exchange.
type memberConn struct {
	tcp.Conn
	raw                   syscall.RawConn // for a tcp.WriteReader; nil: it cannot use this connection
	pool                  *endpointPool
	next                  *memberConn // next connection in the pool
	in                    *tcp.Buffer // buffer of the exchange that uses it; nil: not in use
	fd                    int32       // file descriptor, for isUsable; -1: not available
	reused                bool
	isStream              bool          // it is a request on an HTTP/2 connection, see http2Conns
	authenticated         bool          // the member may have logged it in, so only one client may use it, see clientConn.memberConn
	hasLargeReceiveBuffer bool          // its kernel receive buffer is enlarged, see growReceiveBuffer
	idleSince             time.Duration // when it became idle, relative to ConnPools.epoch
	idleMillis            int32         // see idleTimeout; small, so that all fits into two cache lines
	hasNamedTimeout       bool          // the member has, in Keep-Alive
	lastHadNoBody         bool          // its last response was to HEAD, or 204 or 304
}

func (mc *memberConn) idleTimeout() time.Duration {
	return time.Duration(mc.idleMillis) * time.Millisecond
}
func (mc *memberConn) keepFor(d time.Duration) {
	mc.idleMillis = int32(min(d.Milliseconds(), math.MaxInt32))
}

func newMemberConn(p *endpointPool, c net.Conn) *memberConn {
	mc := &memberConn{pool: p, fd: -1}
	mc.keepFor(idleTimeoutDefault)
	mc.Conn.Conn, mc.raw = tcp.Direct(c)
	raw := mc.raw
	if s, ok := c.(syscall.Conn); ok && raw == nil { // a Unix socket, or any socket if this is not Linux
		raw, _ = s.SyscallConn()
	}
	if raw != nil {
		raw.Control(func(fd uintptr) { mc.fd = int32(fd) }) // an error leaves it at -1
	}
	return mc
}

// tcpConn returns the TCP connection, also below TLS; nil: none.
func (mc *memberConn) tcpConn() tcp.Stream {
	if t, ok := mc.Conn.Conn.(*tls.Conn); ok {
		return tcp.TCP(t.NetConn())
	}
	return tcp.TCP(mc.Conn.Conn)
}

// fill reads once from the member. The buffer can grow up to limit bytes.
func (mc *memberConn) fill(limit int) error {
	if _, err := mc.in.Reserve(limit); err != nil {
		return err
	}
	err := mc.in.Fill(mc.Conn.Conn)
	if err != nil && mc.pool.tls != nil && !tcp.TimedOut(err) {
		mc.pool.noteTLSError(err)
	}
	return err
}

// isUsable reports whether an idle connection is still usable: the member has
// not closed it and has sent nothing. Data without a request would be taken for
// the next response.
//
// No other goroutine may use or close the connection meanwhile, because this
// reads the file descriptor without the lock of package net.
func (mc *memberConn) isUsable() bool {
	if s, ok := mc.tcpConn().(*tcp.Socket); ok {
		return s.Silent()
	}
	return mc.fd < 0 || tcp.Silent(uintptr(mc.fd))
}

// isUsableFor is isUsable, but saves its system call if attempt.send will look again. r can be nil.
func (mc *memberConn) isUsableFor(r *request) bool {
	if limit := mc.idleTimeout(); (mc.hasNamedTimeout || limit != idleTimeoutDefault) && time.Since(mc.pool.pools.epoch)-mc.idleSince >= limit {
		return false // the member can close it before the next sweep
	}
	s, ok := mc.Conn.Conn.(*tcp.Socket)
	return ok && r != nil && r.complete && !s.MayHaveInput() || mc.isUsable()
}

// hasNothingDecrypted reports whether package tls has no more data from the
// member. isUsable cannot see such data, and the next client would get it as its
// response.
func (mc *memberConn) hasNothingDecrypted() bool {
	if mc.pool.tls == nil {
		return true
	}
	mc.SetReadBy(time.Unix(1, 0)) // do not wait for new data
	return tcp.TimedOut(mc.fill(bufferSize))
}

// returnToPool returns a connection to its pool. The last response must be
// complete and valid.
func (mc *memberConn) returnToPool(now time.Time) {
	p := mc.pool
	mc.idleSince = now.Sub(p.pools.epoch)
	p.mu.Lock()
	p.successes++
	p.lastReachedAt = max(p.lastReachedAt, mc.idleSince)
	othersLackRoom := len(p.waiters) > 0 && p.pools.reserving.Load() > 0 // it would never be idle, so they could not close it
	if p.closed || mc.isStream || p.endpoint.NoKeepAlive || othersLackRoom {
		p.mu.Unlock()
		mc.discard()
		return
	}
	if len(p.waiters) > 0 {
		p.grantLocked(grant{mc: mc})
	} else {
		mc.next, p.idleConns = p.idleConns, mc
	}
	p.mu.Unlock()
}

// authenticatesConnection reports whether the member gets a login that can count for the whole connection.
func (r *request) authenticatesConnection() bool {
	return r.head.AuthenticatesConnection() || r.filters.AuthenticatesConnection()
}

// keepMemberConn keeps a connection on which the member may have logged in this client. If
// requests of several users can arrive on c, it closes the connection.
func (c *clientConn) keepMemberConn(mc *memberConn) {
	if c.carrier != nil || c.headerRules.Trusted || mc.isStream {
		mc.discard()
		return
	}
	c.discardMemberConn()
	mc.idleSince = c.recentTime.Sub(mc.pool.pools.epoch)
	mc.pool.pools.authenticatedConns.Add(1)
	c.memberConn = mc
}

// takeMemberConn returns the connection that keepMemberConn has kept, if it is to this endpoint
// and still usable.
func (c *clientConn) takeMemberConn(p *endpointPool) *memberConn {
	mc := c.memberConn
	switch {
	case mc == nil:
		return nil
	case c.recentTime.Sub(p.pools.epoch)-mc.idleSince >= mc.idleTimeout(), !mc.isUsable():
		c.discardMemberConn() // also if it is to another endpoint, which may be gone
		return nil
	case mc.pool != p:
		return nil
	}
	p.pools.authenticatedConns.Add(-1)
	c.memberConn, mc.reused = nil, true
	return mc
}

func (c *clientConn) discardMemberConn() {
	if mc := c.memberConn; mc != nil {
		mc.pool.pools.authenticatedConns.Add(-1)
		mc.discard()
		c.memberConn = nil
	}
}

// limitMemberConns closes the kept connection of a client that is idle, if idle clients keep too
// many. The client then has to log in again.
func (c *clientConn) limitMemberConns() {
	if mc := c.memberConn; mc != nil && mc.pool.pools.authenticatedConns.Load() > mc.pool.pools.limit/8 {
		c.discardMemberConn()
	}
}

// discard closes a connection for good.
func (mc *memberConn) discard() {
	mc.Close()
	if !mc.isStream {
		mc.pool.uncountConn()
	}
}

// discardList closes a list of connections; nil is an empty list.
func (mc *memberConn) discardList() {
	for mc != nil {
		next := mc.next
		mc.discard()
		mc = next
	}
}

// setIdleTimeout sets how long the connection may be idle, a little less than
// the n seconds for which the member keeps it. 0: the member named no time.
func (mc *memberConn) setIdleTimeout(n int) {
	if n > 0 {
		mc.hasNamedTimeout = true
		mc.keepFor(max(time.Duration(n)*time.Second-time.Second, 500*time.Millisecond))
	}
}
