package proxy

import (
	"bytes"
	"cmp"
	"time"

	"jetway/proxy/tcp"
)

// This file has the rest of a request body whose response is complete, see wantsRestOfBody.

// finish waits for the end of a body that goes on after its response. The limits of the sender end the wait. So does a
// member that takes nothing for timeouts.header: nothing else tells that it will never read the body.
//
// A client with HTTP/1.1 gets the response first. One with a stream gets the end of it afterwards: if it then closes
// its connection, what Jetway has not read of the stream is lost. It also gets it if it is silent for timeouts.header,
// because it may wait for it. If a limit cuts its upload before that, it gets an error.
//
// After "Connection: close", a client may stop sending and wait for the end. So a silent one learns that the member has closed.
// That member can still read, so the upload gets its usual time.
func (u *upload) finish(w *response, memberCloses bool) fault {
	patience, responds := u.request.config.Timeouts.Header, w.conn.carrier == nil
	for wait, hasClosed := patience, false; u.sender.running(); {
		if responds {
			if f := w.flush(); f != noFault {
				return f
			}
		}
		if memberCloses {
			wait = min(wait, sentPoll)
		}
		select {
		case <-u.sender.ended:
		case <-time.After(wait):
		}
		w.conn.readClock()
		switch since, waits := u.lastSent(); {
		case memberCloses && !hasClosed && since >= lingerIdle && u.awaitsClient.Load() && !u.mc.dropStrayInput():
			hasClosed, responds = true, true
			w.endOutput()
		case since < patience:
			wait = patience - since
		case hasClosed, waits && !u.awaitsClient.Load():
			u.stop(u.mc)
		default:
			wait, responds = patience, true
		}
	}
	w.conn.readClock()
	if u.early = !u.complete; u.early && !responds && (u.fault != noFault || u.request.isOverdue()) {
		return cmp.Or(u.fault, bodyTimeout)
	}
	return noFault
}

// endOutput closes half of the client's connection, below TLS: a client that closes with an unread alert sends a reset, and so drops
// the end of its upload. If only that alert ends the response, the client reads it.
func (w *response) endOutput() {
	c := w.conn.socket
	if w.lacksEnd {
		c = w.conn.stream.Conn
	}
	if half, ok := c.(interface{ CloseWrite() error }); ok && w.conn.carrier == nil {
		half.CloseWrite() // after an error, the sender fails too
	}
}

// dropStrayInput drops what a member has sent after its last response, such as a line end.
func (mc *memberConn) dropStrayInput() (isOpen bool) {
	if c := mc.tcpConn(); c != nil {
		tcp.DiscardInput(c)
	}
	return mc.isUsable()
}

// lastSent is tcp.LastSent while there is a sender. For a Unix socket the kernel does not tell, but its buffer is small.
func (u *upload) lastSent() (since time.Duration, waits bool) {
	if c := u.mc.tcpConn(); c != nil {
		return tcp.LastSent(c)
	}
	return time.Since(time.Unix(0, u.writeAt.Load())), u.writing.Load()
}

// sentPoll is how often Jetway asks the kernel about a confirmed upload.
const sentPoll = 100 * time.Millisecond

// discardWhenSent closes the connection of a confirmed upload. Another request must not get it: the member could take an
// unread body for it, and its cancellation would drop what the kernel has not sent. A pause waits for that part, but not the client.
func (u *upload) discardWhenSent(mc *memberConn) {
	r := u.request
	patience := r.config.Timeouts.Header
	isSending := func() bool {
		since, waits := tcp.LastSent(mc.tcpConn())
		return waits && since < patience
	}
	mc.dropStrayInput() // for that, the kernel would drop the rest with a reset
	if r.flight.shard == nil || !r.flight.writes || !isSending() {
		mc.discard()
		return
	}
	fs, abandoned := &r.server.flights, r.table.Tenants().Pause().Abandoned
	f := &flight{tenant: bytes.Clone(r.flight.tenant), id: r.flight.id, routedTo: r.flight.routedTo}
	f.state.Store(flightAwaited)
	// The same shard, because a pause that counts must see this one or the request.
	fs.enter(f, r.conn.shardKey)
	go func() {
		for isSending() {
			time.Sleep(sentPoll)
		}
		fs.abandon(f, abandoned)
		f.leave()
		mc.discard()
	}()
}

// skipRest reads the part of the body that the member has not taken. The response has promised the client that its
// connection stays open, so it may already have sent its next request.
func (u *upload) skipRest() {
	r, c := u.request, u.request.conn
	if c.carrier != nil || u.fault != noFault {
		return
	}
	by := r.waitUntil(c.readClock(), lingerMax)
	c.setWaitingForClientSince(c.recentTime)
	c.stream.SetReadBy(by)
	for {
		switch piece := r.nextPiece(largeBufferSize); {
		case r.bodyTooLarge(), r.body.Invalid:
			return
		case piece != nil:
		case r.body.Done:
			u.early = false
			return
		case !c.readClock().Before(by) || c.fill(largeBufferSize) != nil:
			return
		}
	}
}
