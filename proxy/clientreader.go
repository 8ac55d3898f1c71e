package proxy

import (
	"io"
	"sync/atomic"
	"time"

	"jetway/proxy/tcp"
)

// clientReader is a goroutine that reads from the client while the goroutine of
// the request waits for something else. Meanwhile, each of them uses only one
// direction of the client connection.
type clientReader struct {
	ended        chan struct{} // closed when it ends; nil: there is none
	mustStop     atomic.Bool
	wantsTrailer atomic.Bool // see awaitTrailer
	watched      watchable   // the goroutine begins only when this has something to read; nil: it has begun
}

// watchable is a connection that can wait without a goroutine, see tcp.Socket.
type watchable interface {
	Watch(func()) bool
	Unwatch() bool
}

func (cr *clientReader) start(read func()) { cr.startOnInput(nil, read) }

// startOnInput is start, but saves the goroutine for as long as the socket, which can be nil, is silent.
func (cr *clientReader) startOnInput(socket watchable, read func()) {
	ended := make(chan struct{})
	cr.ended = ended
	begin := func() {
		go func() {
			defer close(ended)
			read()
		}()
	}
	if cr.watched = socket; socket == nil || !socket.Watch(begin) {
		cr.watched = nil
		begin()
	}
}

func (cr *clientReader) running() bool {
	select {
	case <-cr.ended:
		return false
	default:
		return cr.ended != nil
	}
}

// stop ends the goroutine and waits for it. mc is the member connection to which
// it writes; nil: none. Afterwards only the caller uses both connections.
func (cr *clientReader) stop(c *clientConn, mc *memberConn) {
	if neverBegan := cr.watched != nil && cr.watched.Unwatch(); !neverBegan && cr.running() {
		past := time.Unix(1, 0)
		cr.mustStop.Store(true)
		c.stream.SetReadDeadline(past)
		if mc != nil {
			mc.SetWriteDeadline(past)
		}
		<-cr.ended
		cr.mustStop.Store(false)
		c.stream.ClearDeadlines()
		if mc != nil {
			mc.ClearDeadlines()
		}
	}
	if cr.ended != nil {
		c.whenClosed(nil)
	}
	if cr.wantsTrailer.Load() {
		cr.wantsTrailer.Store(false)
	}
	cr.ended, cr.watched = nil, nil
}

// halfCloseTime is how long a watch takes the end of the client's stream for a part of its last request.
const halfCloseTime = 250 * time.Millisecond

// watchClient calls gone when the client closes its connection, until r.watch is
// stopped. Data that arrives meanwhile belongs to the client's next request and
// stays in the read buffer.
//
// A client that has announced its last request can close only its sending side, and still wait. It does so right behind the request,
// and nothing else tells it from one that has left. nginx announces this in all requests, by default.
func (r *request) watchClient(gone func()) {
	c, cr := r.conn, &r.watch
	c.stream.SetReadBy(time.Time{}) // not in the goroutine: this would overwrite the deadline that stop sets
	socket, _ := c.socket.(watchable)
	isLast, missing := !r.head.KeepAlive() && c.carrier == nil && !c.background, r.body.Remaining()
	s, hasLoop := c.socket.(*tcp.Socket)
	began, hadInput := time.Now(), isLast && hasLoop && !s.Silent()
	room := headBuffer + int(max(0, min(missing, int64(c.in.Len())))) // the body that has come is no next request
	cr.startOnInput(socket, func() {
		defer func() { c.server.logPanic("client watch", recover()) }()
		for !cr.mustStop.Load() && c.in.Len() < room {
			err := c.fill(c.in.Size() + headBuffer)
			if err == nil {
				continue
			}
			mayWait := isLast && err == io.EOF && missing <= int64(c.in.Len()) && (hadInput || time.Since(began) < halfCloseTime)
			if cr.mustStop.Load() || tcp.TimedOut(err) || mayWait {
				break
			}
			c.left.Store(true)
			gone()
			return
		}
		c.whenClosed(gone)
	})
}
