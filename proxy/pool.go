package proxy

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/connlimit"
	"jetway/proxy/accesslog"
)

const (
	// endpointConnsMax is the largest number of connections to one endpoint.
	endpointConnsMax = 8192
	// waitersMax is how many requests can wait for one of them. Each waits at most
	// timeouts.connect.
	waitersMax = 1024
	// normalReceiveBuffer limits how much the kernel receives from a member if the
	// client does not read. Without it the buffer could grow to the maximum of
	// tcp_rmem, which can be 32 MiB per connection. Members are near: with a delay
	// of 1 ms this still allows 2 Gbit/s per connection.
	normalReceiveBuffer = 256 << 10
	// idleTimeoutDefault is how long an idle connection is kept if the member
	// names no time. Most servers keep them longer.
	idleTimeoutDefault = 15 * time.Second
	// sweepInterval is how often idle connections are checked.
	sweepInterval = time.Second
)

var (
	errOverloaded = errors.New("too many connections to members")
	errHandshake  = errors.New("TLS handshake with the member failed")
	errNoHTTP2    = errors.New("the member does not offer HTTP/2, but member_protocol is h2")
)

// ConnPools creates the connection pools of all endpoints. It limits their
// total number of connections, so that clients, the admin address and gossip
// have enough file descriptors.
type ConnPools struct {
	limit               int64
	openConns           atomic.Int64
	reserving           atomic.Int32 // requests that wait because of the limit
	largeReceiveBuffers atomic.Int32 // connections with a large receive buffer, see growReceiveBuffer
	authenticatedConns  atomic.Int64 // connections that belong to a client, see clientConn.keepMemberConn
	epoch               time.Time    // memberConn.idleSince is relative to it
	log                 zerolog.Logger
	shortageLogs        failureLogLimiter
	buffers             sync.Pool // of *[]byte, bufferSize each: for HTTP/2 connections

	mu  sync.Mutex // guards all
	all map[*endpointPool]struct{}
}

// NewPools derives the limit from the descriptor limit of the process.
func NewPools(log zerolog.Logger) *ConnPools {
	_, members := divideDescriptors(connlimit.DescriptorLimit())
	ps := &ConnPools{log: log, limit: int64(members), epoch: time.Now(), all: map[*endpointPool]struct{}{}}
	ps.buffers.New = func() any { b := make([]byte, bufferSize); return &b }
	return ps
}

// reserve counts a new connection. If the limit is reached, it closes idle
// connections of all pools, and waits for others to end until ctx is done.
func (ps *ConnPools) reserve(ctx context.Context) bool {
	if ps.tryReserve() {
		return true
	}
	ps.reserving.Add(1)
	defer ps.reserving.Add(-1)
	for wait := time.Millisecond; ; wait = min(2*wait, 20*time.Millisecond) {
		if ps.tryReserve() {
			return true
		}
		for _, p := range ps.list() {
			p.closeIdle()
			p.http2.closeIdle()
		}
		if ps.tryReserve() {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(wait):
		}
	}
}

func (ps *ConnPools) tryReserve() bool {
	for {
		n := ps.openConns.Load()
		if n >= ps.limit {
			return false
		}
		if ps.openConns.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (ps *ConnPools) list() []*endpointPool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Collect(maps.Keys(ps.all))
}

// endpointPool is the connection pool of one endpoint. It is safe for
// concurrent use.
//
// It uses the newest idle connection first, so that unneeded ones expire. The
// fields that each request needs come first: with many pools, none is in the
// CPU cache, and each cache line costs time.
type endpointPool struct {
	mu            sync.Mutex   // guards all up to closed
	idleConns     *memberConn  // the newest; the others follow by memberConn.next
	waiters       []chan grant // the oldest first; there are none while a connection may be opened
	openConns     int16        // open connections and those being opened
	successes     uint16       // changes whenever a connection is opened or returned
	opening       int16        // connections being opened
	closed        bool
	lastReachedAt time.Duration // when the member last accepted a connection or completed a response, relative to ConnPools.epoch

	pools      *ConnPools
	endpoint   *balancer.Endpoint
	tls        *memberTLS  // nil: plain HTTP
	http2      *http2Conns // nil: the member speaks HTTP/1.1
	routeTexts accesslog.RouteTexts

	responses atomic.Pointer[responseRecord] // nil: no response was malformed
	// triedAgainAt is when a request last tried the member during its restart, see
	// mayTryAgain. mu guards it. With it, the struct has 128 bytes, so the allocator aligns
	// it to cache lines.
	triedAgainAt time.Duration
}

// NewEndpointPool creates the connection pool of an endpoint. It opens no
// connection yet. If the TLS configuration is invalid, every connection fails.
func (ps *ConnPools) NewEndpointPool(e *balancer.Endpoint) io.Closer {
	if !e.TLS {
		return ps.newPool(e, nil)
	}
	t := &memberTLS{endpointTLS: &endpointTLS{}}
	t.Config, t.err = MemberTLSConfig(e)
	return ps.newPool(e, t)
}

func (ps *ConnPools) newPool(e *balancer.Endpoint, t *memberTLS) *endpointPool {
	p := &endpointPool{pools: ps, endpoint: e, tls: t}
	if e.HTTP2 {
		p.http2 = &http2Conns{pool: p}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.all[p] = struct{}{}
	return p
}

// get returns an idle connection that is still open, or opens one. With
// forceNew it always opens one. r is the request that needs it; nil: there is none yet.
func (p *endpointPool) get(ctx context.Context, timeout time.Duration, forceNew bool, r *request) (*memberConn, error) {
	if p.http2 != nil {
		return p.http2.open(ctx, timeout, r)
	}
	if r != nil && !forceNew {
		if pause := r.decision.Pause(); pause > 0 {
			if mc := p.getRested(pause, r); mc != nil {
				return mc, nil
			}
		}
	}
	return p.getConn(ctx, timeout, forceNew, r)
}

// getRested returns a connection that has been idle for some time, and at least for pause; nil: none is idle. It
// rather waits than opens one more, because some members keep a worker for each connection.
func (p *endpointPool) getRested(pause time.Duration, r *request) *memberConn {
	now := time.Since(p.pools.epoch)
	p.mu.Lock()
	at := &p.idleConns
	for *at != nil && (*at).next != nil && now-(*at).idleSince < 10*pause {
		at = &(*at).next
	}
	mc := *at
	if mc != nil {
		*at, mc.next = mc.next, nil
	}
	p.mu.Unlock()
	if mc == nil {
		return nil
	}
	if time.Sleep(pause - (now - mc.idleSince)); !mc.isUsableFor(r) {
		mc.discard()
		return nil
	}
	mc.reused = true
	return mc
}

func (p *endpointPool) getConn(ctx context.Context, timeout time.Duration, forceNew bool, r *request) (*memberConn, error) {
	p.mu.Lock()
	for !forceNew && p.idleConns != nil {
		mc := p.idleConns
		p.idleConns, mc.next = mc.next, nil
		p.mu.Unlock()
		if mc.isUsableFor(r) {
			mc.reused = true
			return mc, nil
		}
		mc.discard()
		p.mu.Lock()
	}
	if p.tls != nil && p.tls.err != nil {
		p.mu.Unlock()
		return nil, p.tls.err
	}
	if p.takePlaceLocked(forceNew && r != nil) {
		p.mu.Unlock()
		return p.openOrWait(ctx, timeout, r)
	}
	if p.openConns < endpointConnsMax {
		return p.waitAndUnlock(ctx, timeout, crowdTimeouts*timeout, r)
	}
	if len(p.waiters) >= waitersMax {
		p.mu.Unlock()
		return nil, errOverloaded
	}
	return p.waitAndUnlock(ctx, timeout, timeout, r)
}

// isShort reports whether a limit for connections to members is nearly reached.
func (p *endpointPool) isShort() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return nearly(int(p.openConns), endpointConnsMax) || nearly(int(p.pools.openConns.Load()), int(p.pools.limit))
}

// closeExpired closes idle connections that have expired or that the member has
// closed. It does not check those used a moment ago; their next use does.
func (p *endpointPool) closeExpired(now time.Time) {
	p.expireHostPools(now)
	var ended *memberConn
	p.mu.Lock()
	for at := &p.idleConns; *at != nil; {
		mc := *at
		age := now.Sub(p.pools.epoch) - mc.idleSince
		if age < mc.idleTimeout() && (age < sweepInterval || mc.isUsable()) {
			at = &mc.next
			continue
		}
		*at = mc.next
		mc.next, ended = ended, mc
	}
	p.mu.Unlock()
	ended.discardList()
}

// Close closes the idle connections. Requests that have already chosen this
// member can still open one, which closes after its response.
func (p *endpointPool) Close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.closeIdle()
	p.http2.close()
	p.eachHostPool(func(own *endpointPool) { own.Close() })
	p.pools.mu.Lock()
	defer p.pools.mu.Unlock()
	delete(p.pools.all, p)
	return nil
}

// closeIdle closes the idle connections.
func (p *endpointPool) closeIdle() {
	p.mu.Lock()
	ended := p.idleConns
	p.idleConns = nil
	p.mu.Unlock()
	ended.discardList()
}
