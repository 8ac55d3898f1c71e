package proxy

import (
	"io"
	"sync/atomic"
	"time"

	"jetway/proxy/cache"
	"jetway/proxy/http1"
)

// This file sends a body that the cache is still fetching: to the client whose request fetches it, and to those that have come later.

// relay is a goroutine that sends such a body, so that the fetch does not wait for its own client.
type relay struct {
	body     *cache.Reader
	response response     // in place of the attempt's, which has nothing to send meanwhile
	sent     atomic.Int64 // by the goroutine
	ended    chan struct{}
	fault    fault
}

// Relay implements cache.Relay.
func (a *attempt) Relay(body *cache.Reader) {
	w, c := a.response, a.request.conn
	y := &relay{body: body, response: *w, ended: make(chan struct{}), fault: internalError}
	y.response.hasOwnClock, w.out, w.buffer = true, nil, nil
	a.relay.Store(y)
	go func() {
		defer close(y.ended)
		defer func() { c.server.logPanic("relay of a response", recover()) }()
		before := y.response.bytes
		_, y.fault = y.response.sendArriving(body, nil, func() { y.sent.Store(y.response.bytes - before) })
	}()
}

// endRelay waits until the client has all that the cache has kept back. Afterwards the attempt writes to it again.
func (a *attempt) endRelay() fault {
	y := a.relay.Load()
	if y == nil {
		return noFault
	}
	y.body.EndFetch()
	a.request.conn.setWaitingForClientSince(time.Now())
	<-y.ended
	y.body.Close()
	a.relay.Store(nil)
	a.request.conn.readClock()
	a.response.out, a.response.buffer, a.response.bytes = y.response.out, y.response.buffer, y.response.bytes
	return y.fault
}

// relayed returns the bytes that the client has got, but a.response does not know yet.
func (a *attempt) relayed() int64 {
	if y := a.relay.Load(); y != nil {
		return y.sent.Load()
	}
	return 0
}

// fetchesForOthers reports whether the attempt must go on although its client has left. Any goroutine can call it.
func (a *attempt) fetchesForOthers() bool {
	y := a.relay.Load()
	return y != nil && y.body.IsShared()
}

// sendArriving sends a body until there is no more for this client, or gone is closed. It calls progress after each piece.
func (w *response) sendArriving(body *cache.Reader, gone <-chan struct{}, progress func()) (complete bool, _ fault) {
	var over <-chan time.Time
	if !w.endBy.IsZero() {
		timer := time.NewTimer(time.Until(w.endBy))
		defer timer.Stop()
		over = timer.C
	}
	size := largeBufferSize
	if w.chunked {
		size = bufferSize - 32 // with its framing, a chunk fits into the buffer
	}
	for {
		piece, more, err := body.Next(size)
		if err != nil {
			return err == io.EOF, noFault
		}
		if more == nil {
			if f := w.write(piece); f != noFault {
				return false, f
			}
		}
		if f := w.flush(); f != noFault {
			return false, f
		}
		if progress(); more == nil {
			continue
		}
		w.conn.setWaitingForClientSince(time.Time{})
		select {
		case <-more:
		case <-gone:
			return false, clientGone
		case <-over:
			return false, responseTimeout
		}
	}
}

// follow sends the response that another request fetches. If that ends too early for this client, it gets the rest from a member.
func (x *exchange) follow() fault {
	r, w, body := &x.request, &x.response, x.request.reply.Arriving
	unknownLength := body.Length() < 0
	w.status, w.closesConn = r.reply.Status, r.isLast() || unknownLength && r.head.HTTP10
	x.writeOwnHead(filterReplied, !w.closesConn)
	if w.chunked = unknownLength && !r.head.HTTP10; w.chunked {
		w.out = append(w.out[:len(w.out)-len("\r\n")], "Transfer-Encoding: chunked\r\n\r\n"...)
	}
	w.started, w.memory, w.hasOwnClock, r.phase = true, streamMemory, true, phaseResponse
	w.becomeLong()
	gone := make(chan struct{})
	r.watchClient(func() { close(gone) })
	complete, f := w.sendArriving(body, gone, func() { x.attempt.countSent(0) })
	r.watch.stop(r.conn, nil)
	r.conn.readClock()
	switch {
	case f != noFault:
		return f
	case !complete:
		return x.resume(body.Resume())
	}
	w.finish(new(http1.Body), http1.UsualTrailers)
	return noFault
}

// resume asks a member for the response of which the client has the beginning.
func (x *exchange) resume(has *cache.Beginning) fault {
	r, w := &x.request, &x.response
	if f := w.flush(); f != noFault {
		return f
	}
	r.reply, r.affinity.sessionState, w.resumes = nil, sessionState{}, has
	w.started = false // so that other members can be tried
	defer func() { w.started = true }()
	for _, step := range [...]func(*exchange) fault{(*exchange).lacksMember, (*exchange).findSession} {
		if f := step(x); f != noFault {
			return f
		}
	}
	return x.forwardHere(r.table)
}

// continueResponse takes the place of the headers if the client has the beginning of a response.
func (a *attempt) continueResponse(unknownLength bool) fault {
	length := a.head.ContentLength
	if unknownLength {
		length = -1
	}
	a.response.started, a.request.phase = true, phaseResponse
	return faultIf(!a.response.resumes.FitsHead(&a.head, length), responseChanged)
}
