package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"jetway/balancer"
	"jetway/internal/connlimit"
	"jetway/proxy/tcp"
)

// errTimeoutButReachable means that a connection timed out although the member
// was reachable at the same time.
var errTimeoutButReachable = errors.New("a connection timed out, but the member accepts others")

var errLoop = errors.New("this member is the listener of Jetway itself")

// wouldLoop reports whether a connection to a member has the addresses with which the request has arrived, and the request
// would take the same way again. It is enough to ask for new connections, because each round needs one more.
func (r *request) wouldLoop(mc *memberConn) bool {
	if mc.isStream || connlimit.AddrOf(mc.LocalAddr()) != r.conn.addr || r.filters.ChangesPath() || r.filters.NewHost() != nil {
		return false
	}
	return mc.RemoteAddr().String() == r.conn.socket.LocalAddr().String()
}

// DialMemberTCP opens a TCP connection to a member, as requests do. Health
// checks use it, so that Jetway knows from them whether the member is
// reachable.
func DialMemberTCP(ctx context.Context, e *balancer.Endpoint) (net.Conn, error) {
	return e.ConnPool.(*endpointPool).dialTCP(ctx)
}

// dialTCP opens a TCP connection. The error is errTimeoutButReachable, too, if
// it timed out, but the member accepted another connection or completed a
// response meanwhile.
func (p *endpointPool) dialTCP(ctx context.Context) (net.Conn, error) {
	began := time.Since(p.pools.epoch)
	conn, err := p.dial(ctx)
	if tcp.IsLocalShortage(err) {
		p.logShortage(err)
	}
	p = p.whole()
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.lastReachedAt = time.Since(p.pools.epoch)
	} else if p.lastReachedAt > began && connectTimedOut(err) {
		err = fmt.Errorf("%w: %w", errTimeoutButReachable, err)
	}
	return conn, err
}

// logShortage names what this host lacks. Requests only say "overloaded", and health checks say nothing.
func (p *endpointPool) logShortage(err error) {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		err = fmt.Errorf("%w; all local ports are in use, see net.ipv4.ip_local_port_range", err)
	}
	p.pools.shortageLogs.warn(&p.pools.log).Err(err).Msg("cannot connect to a member because of a shortage on this host")
}

// ReachedAt returns when the member was last reachable; zero: never.
func (p *endpointPool) ReachedAt() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastReachedAt == 0 {
		return time.Time{}
	}
	return p.pools.epoch.Add(p.lastReachedAt)
}

// mayTryAgain reports whether a request that found the member restarting at failedAt may try it
// again: when the member was reached since then. Until that, only one of all waiting requests tries
// it at a time.
func (p *endpointPool) mayTryAgain(failedAt time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Since(p.pools.epoch)
	if p.lastReachedAt <= failedAt && now-p.triedAgainAt < restartPoll {
		return false
	}
	p.triedAgainAt = now
	return true
}

func connectTimedOut(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout() || errors.Is(err, context.DeadlineExceeded)
}

// dial connects to the socket or the address of the member, or to one of its two addresses.
func (p *endpointPool) dial(ctx context.Context) (net.Conn, error) {
	e := p.endpoint
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return tcp.Dial(ctx, address, p.pools.tryReserve, func() { p.pools.openConns.Add(-1) })
	}
	switch other := e.OtherAddress(); {
	case e.Socket != "":
		return tcp.DialSocket(ctx, e.Socket)
	case other != "":
		return tcp.DialEither(ctx, [2]string{e.Address, other}, &e.UsesOtherAddress, dial)
	}
	return dial(ctx, e.Address)
}
