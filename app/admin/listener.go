package admin

import (
	"context"
	"crypto/tls"
	"math"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"jetway/internal/connlimit"
	"jetway/proxy/tcp"
)

// limitedListener limits the connections to the API. Clients that send nothing
// cannot block others, such as health checks: a new connection replaces an old
// one. If they come too fast, they wait for their turn. If that would take long, each
// source still gets one.
type limitedListener struct {
	net.Listener
	strangers  *connlimit.Limiter
	refused    *atomic.Uint64 // connections closed because of serveRate
	acceptRate *rateLimiter
	serveRate  *rateLimiter
	backlog    func() int // how many connections wait in the kernel
}

// silentSeconds is how long the kernel keeps a new connection that sends nothing, at no cost.
const silentSeconds = 3

func newLimitedListener(l net.Listener, strangers *connlimit.Limiter, refused *atomic.Uint64, perSecond float64) *limitedListener {
	backlog := func() int { return math.MaxInt }
	if t, ok := l.(*net.TCPListener); ok {
		tcp.DeferAccept(t, silentSeconds)
		backlog = func() int { return tcp.Backlog(t) }
	}
	return &limitedListener{l, strangers, refused, newRateLimiter(acceptsPerSecond), newRateLimiter(perSecond), backlog}
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		for !l.acceptRate.allow(time.Now()) {
			time.Sleep(acceptRetryPause) // the next ones wait in the kernel, which costs little
		}
		if !l.awaitTurn() && l.strangers.HasStranger(c) {
			l.refused.Add(1)
			c.Close()
			continue
		}
		return l.strangers.Add(c), nil
	}
}

// awaitTurn waits until serveRate allows another connection. It gives up if the last one in the kernel
// would wait longer than turnWaitMax. Waiting slows down those who connect again and again, and unlike a
// refusal it does not hit the health checks that come from the same address.
func (l *limitedListener) awaitTurn() bool {
	for !l.serveRate.allow(time.Now()) {
		if float64(l.backlog()) > l.serveRate.perSecond*turnWaitMax.Seconds() {
			return false
		}
		time.Sleep(acceptRetryPause)
	}
	return true
}

// connKey is the key of the connection in the context of its requests.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, withoutTLS(c))
}

func withoutTLS(c net.Conn) net.Conn {
	if t, ok := c.(*tls.Conn); ok {
		return t.NetConn()
	}
	return c
}

// trustConn keeps the connection of an authorized request open when strangers
// need places.
func trustConn(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(*connlimit.Conn); ok {
		c.Trust()
	}
}
