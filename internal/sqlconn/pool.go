// Package sqlconn connects to PostgreSQL and MySQL, for the directory and for the store. It returns a sql.DB whose
// connections it keeps itself, because database/sql and the drivers expect a database that is near and always answers:
//
//   - Connecting goes on when the caller gives up, and the next caller gets the connection. Otherwise a database that
//     needs longer for a login than a caller waits could never be used.
//   - A call returns when its context ends, and its connection is replaced. The idle ones are then checked, because a
//     failover silences all at once.
//   - Of several hosts, those that have just failed are tried last.
//
// Nothing connects before the first call. No error contains the password. Through PgBouncer in transaction mode, use no
// sql.Stmt outside a transaction. Do not change the limits of the sql.DB; Options has them.
package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Options limits the connections to a database.
type Options struct {
	Connections int           // the largest number; at least 1
	IdleFor     time.Duration // closes a connection after this time without use; 0: never
	Lifetime    time.Duration // replaces each connection after this time; 0: never
	// Slow keeps up to readyMax connections ready, while connecting takes longer than this; 0: never.
	Slow time.Duration
	// CheckAfter checks a connection before its use if it was idle for this time, for callers that wait long; 0: never.
	CheckAfter time.Duration
	// GiveUpAfter is the time after which no caller waits for a query; 0: unknown. MySQL ends the query a little later.
	GiveUpAfter time.Duration
	// GoBackAfter is how often an earlier host of the list is tried again while a later one works, which can be a replica that lags; 0: never.
	GoBackAfter time.Duration
}

const (
	// checkTimeMin is the least time that an idle connection gets to show that it works.
	checkTimeMin = time.Second
	readyMax     = 8
)

// pool is a driver.Connector that lends its connections.
type pool struct {
	Options
	hosts *hosts
	ctx   context.Context // ends with Close
	stop  context.CancelFunc

	mu         sync.Mutex // guards all below
	total      int        // idle, lent, being checked or connecting
	connecting int
	idle       []*conn        // the last used at the end
	waiting    []chan<- offer // the oldest first
	lastErr    error          // of the last attempt to connect
	newest     *host          // of the last connection that was made
	triedAt    time.Time      // when the earlier hosts were last tried
	isTrying   bool
}

// offer is what a waiting caller gets.
type offer struct {
	conn *conn
	err  error
}

func open(h *hosts, o Options) *sql.DB {
	o.Connections = max(o.Connections, 1)
	p := &pool{Options: o, hosts: h}
	p.ctx, p.stop = context.WithCancel(context.Background())
	db := sql.OpenDB(p)
	db.SetMaxIdleConns(0) // so it gives each connection back after use
	return db
}

// Driver implements driver.Connector.
func (p *pool) Driver() driver.Driver { return p.hosts.driver }

// Connect implements driver.Connector.
func (p *pool) Connect(ctx context.Context) (driver.Conn, error) {
	for {
		c, err := p.take(ctx)
		if err != nil {
			return nil, err
		}
		switch {
		case c.ResetSession(ctx) != nil:
			p.discard(c, false)
		case p.CheckAfter > 0 && time.Since(c.offeredAt) >= p.CheckAfter && !c.responds(ctx):
			c.isSpoiled.Store(true)
			if p.giveBack(c); ctx.Err() != nil {
				return nil, c.failure(ctx, ctx.Err())
			}
		default:
			return c, nil
		}
	}
}

// Close is called by sql.DB.Close.
func (p *pool) Close() error {
	p.stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.takeIdleLocked() {
		c.end()
	}
	return nil
}

func (p *pool) take(ctx context.Context) (*conn, error) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		defer p.mu.Unlock()
		c := p.idle[last]
		p.removeIdleLocked(c)
		return c, nil
	}
	offers := make(chan offer, 1)
	p.waiting = append(p.waiting, offers)
	p.connectLocked()
	p.mu.Unlock()
	select {
	case o := <-offers:
		return o.conn, o.err
	case <-p.ctx.Done():
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.waiting, offers); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
	} else if o := <-offers; o.conn != nil {
		p.offerLocked(o.conn)
	}
	switch {
	case ctx.Err() == nil:
		return nil, errors.New("the connections to the database are closed")
	case p.lastErr != nil:
		return nil, &explained{p.lastErr.Error(), ctx.Err()}
	case p.connecting == 0:
		return nil, fmt.Errorf("all %d connections to the database at %s are busy: %w", p.total, p.hosts, ctx.Err())
	}
	return nil, fmt.Errorf("still connecting to the database at %s: %w", p.hosts, ctx.Err())
}

// connectLocked begins to make a connection, if there is room for it.
func (p *pool) connectLocked() {
	if p.total >= p.Connections || p.ctx.Err() != nil {
		return
	}
	p.total++
	p.connecting++
	go func() {
		c, err := p.hosts.connect(p.ctx)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.connecting--
		if p.lastErr = err; err == nil {
			p.takeNewLocked(c)
			for range p.lackingLocked(c) {
				p.connectLocked()
			}
			return
		}
		if p.total--; isFull(err) && p.total > 0 {
			return // the callers get the other connections, or their errors
		}
		if len(p.waiting) > p.connecting { // otherwise each can hope for a later attempt
			p.answerLocked(offer{err: err})
		}
		if len(p.waiting) > p.connecting {
			p.connectLocked()
		}
	}()
}

// takeNewLocked offers a new connection, and closes the idle ones to later hosts.
func (p *pool) takeNewLocked(c *conn) {
	c.pool, p.newest, p.triedAt = p, c.host, time.Now()
	for _, other := range slices.Clone(p.idle) {
		if p.isLeftLocked(other) && p.removeIdleLocked(other) {
			other.end()
			p.total--
		}
	}
	p.offerLocked(c)
}

// lackingLocked returns how many more connections should be ready, judging by the login of one.
func (p *pool) lackingLocked(c *conn) int {
	if p.Slow == 0 || c.loginTime <= p.Slow {
		return 0
	}
	return min(p.Connections, readyMax) - p.total
}

func (p *pool) answerLocked(o offer) {
	p.waiting[0] <- o
	p.waiting = slices.Delete(p.waiting, 0, 1)
}

// offerLocked gives a working connection to a caller that waits, or keeps it.
func (p *pool) offerLocked(c *conn) {
	switch c.offeredAt = time.Now(); {
	case p.ctx.Err() != nil:
		c.end()
	case len(p.waiting) > 0:
		p.answerLocked(offer{conn: c})
	default:
		p.idle = append(p.idle, c)
		left := p.IdleFor
		if rest := max(p.Lifetime-time.Since(c.madeAt), 1); p.Lifetime > 0 && (left == 0 || rest < left) {
			left = rest
		}
		if left > 0 {
			c.expiry = time.AfterFunc(left, func() { p.expire(c) })
		}
	}
}

func (p *pool) expire(c *conn) {
	p.mu.Lock()
	wasIdle := p.removeIdleLocked(c)
	p.mu.Unlock()
	if wasIdle {
		p.discard(c, false)
	}
}

func (p *pool) removeIdleLocked(c *conn) bool {
	i := slices.Index(p.idle, c)
	if i < 0 {
		return false
	}
	p.idle = slices.Delete(p.idle, i, i+1)
	if c.expiry != nil {
		c.expiry.Stop()
	}
	return true
}

func (p *pool) takeIdleLocked() []*conn {
	all := slices.Clone(p.idle)
	for _, c := range all {
		p.removeIdleLocked(c)
	}
	return all
}

// giveBack takes a connection after its use.
func (p *pool) giveBack(c *conn) {
	switch {
	case !c.works():
		p.mu.Lock()
		for _, other := range p.takeIdleLocked() {
			go p.check(other)
		}
		p.mu.Unlock()
		p.discard(c, true)
	case p.Lifetime > 0 && time.Since(c.madeAt) >= p.Lifetime:
		p.discard(c, false)
	case p.goesBackFrom(c):
		p.discard(c, false)
	default:
		p.mu.Lock()
		defer p.mu.Unlock()
		p.offerLocked(c)
	}
}

// goesBackFrom reports whether to close c in favour of an earlier host. To find out whether one works again, it sometimes makes
// one more connection, for which no caller has to wait.
func (p *pool) goesBackFrom(c *conn) bool {
	if p.GoBackAfter == 0 || p.hosts.isRandom || len(p.hosts.all) == 1 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isTrying && !p.isLeftLocked(c) && time.Since(p.triedAt) >= p.GoBackAfter {
		earlier := slices.DeleteFunc(p.hosts.inOrder(), func(h *host) bool { return !p.hosts.isEarlier(h, c.host) })
		if p.triedAt, p.isTrying = time.Now(), len(earlier) > 0; p.isTrying {
			go p.tryHosts(earlier)
		}
	}
	return p.isLeftLocked(c)
}

// tryHosts connects to hosts that the pool has left. That needs no room, because the others close if it succeeds.
func (p *pool) tryHosts(earlier []*host) {
	c, err := p.hosts.connectAmong(p.ctx, earlier)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isTrying, p.triedAt = false, time.Now(); err != nil {
		return
	} else if p.total >= p.Connections && !p.hosts.isEarlier(c.host, p.newest) { // another connection has found it meanwhile
		c.end()
		return
	}
	p.total++
	p.takeNewLocked(c)
}

// isLeftLocked reports whether the newest connection has an earlier host than c.
func (p *pool) isLeftLocked(c *conn) bool {
	return p.GoBackAfter > 0 && !p.hosts.isRandom && p.hosts.isEarlier(p.newest, c.host)
}

// check keeps a connection if it still works.
func (p *pool) check(c *conn) {
	if !c.responds(p.ctx) {
		p.discard(c, false)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.offerLocked(c)
}

// discard closes a connection, and makes another one if it is needed.
func (p *pool) discard(c *conn, replace bool) {
	c.end()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total--
	if replace || len(p.waiting) > p.connecting || p.lackingLocked(c) > 0 {
		p.connectLocked()
	}
}
