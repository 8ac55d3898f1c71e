// Package connlimit limits what strangers can take from Jetway: clients of the
// admin, gossip and standby ports that have not authenticated yet.
//
// A full port does not refuse new connections, because then a few silent ones
// could keep all others out. Instead it closes the oldest stranger of the
// source that has the most strangers. Authenticated connections stay open and
// have a separate limit.
//
// The package starts no goroutines. Other packages use SourceOf and the
// descriptor limits, too.
package connlimit

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// minAge is the time that each stranger gets at least. Add waits for it, so
// that many honest clients at once do not close each other's connections.
const minAge = 10 * time.Millisecond

// Limiter limits the strangers of one port. It is safe for concurrent use.
type Limiter struct {
	connsMax int
	bytesMax int // 0: the port does not reserve memory
	evicted  atomic.Uint64

	mu        sync.Mutex // guards all below, and the fields of Conn that say so
	strangers []*Conn    // oldest first
	bySource  map[netip.Prefix]int
	bytes     int // reserved by all strangers
	trusted   int
}

// New returns a Limiter for connsMax strangers and as many authenticated
// clients. The strangers together can reserve bytesMax bytes.
func New(connsMax, bytesMax int) *Limiter {
	return &Limiter{connsMax: connsMax, bytesMax: bytesMax, bySource: map[netip.Prefix]int{}}
}

// Conn is a connection that counts as a stranger until Trust or Close.
type Conn struct {
	net.Conn
	limiter *Limiter
	source  netip.Prefix
	since   time.Time
	state   connState // guarded by limiter.mu
	bytes   int       // reserved; guarded by limiter.mu
}

type connState uint8

const (
	stranger connState = iota
	trusted
	ended
)

// Add counts c as a stranger. If there are too many, it closes another one. It
// can wait for up to minAge.
func (l *Limiter) Add(c net.Conn) *Conn {
	n := &Conn{Conn: c, limiter: l, source: SourceOf(AddrOf(c.RemoteAddr()))}
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.strangers) >= l.connsMax {
		victim := l.victimLocked(func(*Conn) bool { return true })
		if wait := minAge - time.Since(victim.since); wait > 0 {
			l.mu.Unlock()
			time.Sleep(wait)
			l.mu.Lock()
			continue // it may have ended by itself
		}
		l.evictLocked(victim)
	}
	n.since = time.Now()
	l.strangers = append(l.strangers, n)
	l.bySource[n.source]++
	return n
}

// victimLocked returns the oldest stranger of the source with the most
// strangers. It looks only at those for which candidate returns true, and
// returns nil if there are none.
func (l *Limiter) victimLocked(candidate func(*Conn) bool) (victim *Conn) {
	for _, c := range l.strangers {
		if candidate(c) && (victim == nil || l.bySource[c.source] > l.bySource[victim.source]) {
			victim = c
		}
	}
	return victim
}

func (l *Limiter) evictLocked(c *Conn) {
	l.evicted.Add(1)
	l.removeStrangerLocked(c)
	c.state = ended
	c.Conn.Close()
}

func (l *Limiter) removeStrangerLocked(c *Conn) {
	if i := slices.Index(l.strangers, c); i >= 0 {
		l.strangers = slices.Delete(l.strangers, i, i+1)
	}
	if l.bySource[c.source]--; l.bySource[c.source] == 0 {
		delete(l.bySource, c.source)
	}
	l.bytes -= c.bytes
	c.bytes = 0
}

// HasStranger reports whether the source of c already has a stranger here.
func (l *Limiter) HasStranger(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bySource[SourceOf(AddrOf(c.RemoteAddr()))] > 0
}

// Evicted returns how many strangers were closed in favour of others.
func (l *Limiter) Evicted() uint64 { return l.evicted.Load() }

// CloseStrangers closes all strangers.
func (l *Limiter) CloseStrangers() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.strangers) > 0 {
		c := l.strangers[0]
		l.removeStrangerLocked(c)
		c.state = ended
		c.Conn.Close()
	}
}

// Reserve counts n more bytes of memory for a stranger; a negative n gives them
// back. If the strangers have too many bytes, it closes the connection of one
// of them. It returns false if that was c, or if c has been closed earlier.
func (c *Conn) Reserve(n int) bool {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.state != stranger {
		return c.state == trusted
	}
	c.bytes += n
	l.bytes += n
	for l.bytes > l.bytesMax && c.state == stranger {
		l.evictLocked(l.victimLocked(func(c *Conn) bool { return c.bytes > 0 }))
	}
	return c.state == stranger
}

// Trust is called when the client has authenticated. From then on, no stranger
// can take its place. If there are too many authenticated clients, c remains a
// stranger.
func (c *Conn) Trust() {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.state != stranger || l.trusted >= l.connsMax {
		return
	}
	l.removeStrangerLocked(c)
	c.state = trusted
	l.trusted++
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	l := c.limiter
	l.mu.Lock()
	switch c.state {
	case stranger:
		l.removeStrangerLocked(c)
	case trusted:
		l.trusted--
	}
	c.state = ended
	l.mu.Unlock()
	return c.Conn.Close()
}

// AddrOf returns the address without port and zone.
func AddrOf(a net.Addr) netip.Addr {
	switch a := a.(type) {
	case *net.TCPAddr:
		return a.AddrPort().Addr().Unmap().WithZone("")
	case *net.UDPAddr:
		return a.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}
