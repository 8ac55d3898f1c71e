package proxy

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"
)

// This file opens the connections of an endpointPool, a limited number at a time. If a crowd opened all of its
// connections at once, they would overflow the member's queue or share the CPU for their TLS handshakes, until all time out.
// The requests that wait get the next connection that returns, or the next place to open one.

const (
	// openingMax is how many connections to one endpoint are opened at a time.
	openingMax = 128
	// crowdTimeouts times timeouts.connect is how long a request waits for that.
	crowdTimeouts = 10
)

// grant ends the wait of a request. If it is empty, the request has a place to open a connection.
type grant struct {
	mc  *memberConn
	err error
}

// takePlaceLocked reports whether a connection may be opened, and then counts it. isRepeat says that a pooled one has
// failed, so that the request must not wait for another.
func (p *endpointPool) takePlaceLocked(isRepeat bool) bool {
	if p.opening >= openingMax && !isRepeat || p.openConns >= endpointConnsMax {
		return false
	}
	p.opening++
	p.openConns++
	return true
}

// grantLocked ends the oldest wait.
func (p *endpointPool) grantLocked(g grant) {
	p.waiters[0] <- g
	p.waiters[0], p.waiters = nil, p.waiters[1:]
}

func (p *endpointPool) grantPlacesLocked() {
	for len(p.waiters) > 0 && p.takePlaceLocked(false) {
		p.grantLocked(grant{})
	}
}

// waitAndUnlock waits for a grant, at most for patience. timeout is for opening a connection. r can be nil.
func (p *endpointPool) waitAndUnlock(ctx context.Context, timeout, patience time.Duration, r *request) (*memberConn, error) {
	turn := make(chan grant, 1)
	p.waiters = append(p.waiters, turn)
	p.mu.Unlock()
	g := p.awaitGrant(ctx, turn, patience, r)
	switch {
	case g.err != nil:
		return nil, g.err
	case g.mc == nil:
		return p.openOrWait(ctx, timeout, r)
	case !g.mc.isUsable():
		g.mc.discard()
		return p.getConn(ctx, timeout, false, r)
	}
	g.mc.reused = true
	return g.mc, nil
}

// awaitGrant also ends at timeouts.total, if the client leaves, and when a pause cuts the request off.
func (p *endpointPool) awaitGrant(ctx context.Context, turn chan grant, patience time.Duration, r *request) grant {
	var watch <-chan time.Time
	if r != nil {
		patience, watch = limitWait(patience, time.Now(), r.endBy), time.After(clientWatchDelay)
		defer r.conn.readClock()
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case g := <-turn:
		return g
	case <-ctx.Done():
		return p.giveUp(turn)
	case <-watch:
	}
	r.watchWait(cancel)
	defer r.endWatch()
	select {
	case g := <-turn:
		return g
	case <-ctx.Done():
		return p.giveUp(turn)
	}
}

func (p *endpointPool) giveUp(turn chan grant) grant {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.waiters, turn)
	if i < 0 { // granted at the same moment
		return <-turn
	}
	copy(p.waiters[1:], p.waiters[:i]) // it is one of the oldest
	p.waiters[0], p.waiters = nil, p.waiters[1:]
	return grant{err: errOverloaded}
}

// errBusy means that a connection could not be opened in time, while the member serves a crowd on others.
var errBusy = errors.New("the member is busy")

// openOrWait opens a connection. If that is too slow in a crowd, the request takes one of the others, if it still has time.
func (p *endpointPool) openOrWait(ctx context.Context, timeout time.Duration, r *request) (*memberConn, error) {
	mc, err := p.openConn(ctx, timeout)
	if err != errBusy {
		return mc, err
	}
	if r != nil {
		if r.conn.readClock(); r.isOverdue() {
			return nil, errOverloaded // as in awaitGrant
		}
	}
	return p.getConn(ctx, timeout, false, r)
}

// endOpening passes the place on, and returns the error for its request. successes are those of the pool when it began. If the
// member was silent since, a timeout also counts for those who wait, so that they try another member at once.
func (p *endpointPool) endOpening(successes uint16, mc *memberConn, err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.grantPlacesLocked()
	if p.opening--; mc != nil {
		p.successes++
		return nil
	}
	switch p.openConns--; {
	case !connectTimedOut(err):
	case p.successes != successes && len(p.waiters) > 0:
		return errBusy
	case p.successes != successes && !errors.Is(err, errTimeoutButReachable): // in the TLS handshake
		return fmt.Errorf("%w: %w", errTimeoutButReachable, err)
	case !errors.Is(err, errTimeoutButReachable):
		for len(p.waiters) > 0 {
			p.grantLocked(grant{err: err})
		}
	}
	return err
}

// pauseMin is how late a timeout must be to show that this process was paused.
const pauseMin = 50 * time.Millisecond

// openConn opens a connection. The caller has a place for it. Another goroutine does
// the work, because it would double the stack that the request keeps while it waits for the member.
func (p *endpointPool) openConn(ctx context.Context, timeout time.Duration) (mc *memberConn, err error) {
	p.mu.Lock()
	successes := p.successes
	p.mu.Unlock()
	defer func() { err = p.endOpening(successes, mc, err) }()
	failure := make(chan string, 1)
	go func() {
		defer close(failure)
		defer func() {
			if cause := recover(); cause != nil {
				failure <- fmt.Sprintf("%v\n%s", cause, debug.Stack())
			}
		}()
		mc, err = p.connect(ctx, timeout)
	}()
	if cause, failed := <-failure; failed {
		panic(cause) // it ends only this request
	}
	return mc, err
}

func (p *endpointPool) connect(parent context.Context, timeout time.Duration) (*memberConn, error) {
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	if !p.pools.reserve(ctx) {
		return nil, errOverloaded
	}
	began := time.Now()
	conn, err := p.dialTCP(ctx)
	if (err == nil && p.tls != nil || connectTimedOut(err)) && time.Since(began) > timeout+pauseMin {
		// This process was paused, so the member was perhaps in time.
		again, stop := context.WithTimeout(parent, timeout)
		defer stop()
		if ctx = again; err != nil {
			conn, err = p.dialTCP(ctx)
		}
	}
	if err != nil {
		p.pools.openConns.Add(-1)
		return nil, err
	}
	mc := newMemberConn(p, conn)
	mc.setReceiveBuffer(normalReceiveBuffer)
	if p.tls != nil {
		tc, err := p.handshake(ctx, conn)
		if err != nil {
			conn.Close()
			p.pools.openConns.Add(-1)
			return nil, err
		}
		mc.Conn.Conn, mc.raw = tc, nil
	}
	return mc, nil
}

// uncountConn removes a closed connection from all counts.
func (p *endpointPool) uncountConn() {
	p.pools.openConns.Add(-1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.openConns--
	p.grantPlacesLocked()
}
