package proxy

import (
	"errors"
	"io"
	"time"

	"jetway/proxy/http1"
	"jetway/proxy/http2"
	"jetway/proxy/tcp"
)

// writeHead writes the headers of the member's response. It keeps their order and
// case, without hop-by-hop headers, and adds those of Jetway.
func (a *attempt) writeHead() {
	r, w, h := a.request, a.response, &a.head
	interim := h.Status < 200 && h.Status != 101
	if h.Status < 200 {
		a.translateHead() // roundTrip and forwardResponse do this for the others
		a.filterResponse()
	}
	sticky := !interim && r.affinity.update(a.endpoint, h)
	a.editCookies(sticky)
	altSvc := ""
	if !interim {
		r.addCookies(h, a.endpoint, sticky)
		altSvc = r.replaceAltSvc(h)
	}
	b := h.AppendHead(w.takeBuffer())
	if !interim {
		b = append(r.appendAllowances(r.config.appendVia(b, h.Version())), altSvc...)
		switch {
		case h.Status == 101:
			b = http1.AppendUpgrade(b, r.head.Upgrade)
		case w.chunked, h.Chunked && !r.head.HTTP10 && h.Status != 204 && a.body.Framing == http1.NoBody:
			b = append(b, "Transfer-Encoding: chunked\r\n"...)
		}
		switch {
		case h.Status == 101:
		case w.closesConn:
			b = append(b, "Connection: close\r\n"...)
		case r.head.HTTP10:
			b = append(b, "Connection: keep-alive\r\n"...)
		}
		if h.Status == 426 && !r.head.HTTP10 { // last, because some clients read only the first Connection header
			b = h.AppendRequiredUpgrade(b)
		}
	}
	w.out = append(b, "\r\n"...)
}

// translateHead makes the member's headers those of the client's request. It comes before all filters.
func (a *attempt) translateHead() {
	a.request.affinity.headerBuffer, a.memberFields = a.request.affinity.headerBuffer[:0], len(a.head.Fields)
	a.editURLs(0)
}

// forwardResponse forwards the final response as it arrives. The end remains in a.response,
// so that the member need not wait for the client.
func (a *attempt) forwardResponse() fault {
	r, w, in, body := a.request, a.response, &a.input, &a.body
	a.upload.awaitEnd()
	a.head.StartBody(body, r.head.Method)
	in.Forget() // the headers are copied before new data overwrites them
	unknownLength := a.filterResponse() || body.Framing == http1.Chunks || body.Framing == http1.UntilClose
	if w.chunked = unknownLength && !r.head.HTTP10; unknownLength && r.head.HTTP10 { // only the end of the connection ends its body
		w.lacksEnd = true
		r.conn.resetOnClose()
	}
	if a.upload.goesOn = a.wantsRestOfBody(); a.upload.goesOn || a.awaitsEndOfBody() {
		a.upload.confirm(r.head.Chunked && body.Framing == http1.Chunks)
	}
	r.flight.responded()
	w.isEvents = unknownLength && isEventStream(&a.head)
	w.holdsEnd = a.upload.goesOn && r.conn.carrier != nil
	expectsRest := a.upload.goesOn && (a.head.KeepAlive() || a.mc.pool.endpoint.NoKeepAlive || a.request.asksMemberToClose()) // else the client may stop, as it would at the member
	w.closesConn = r.isLast() || !expectsRest && !a.upload.memberHasRequest() || unknownLength && r.head.HTTP10
	w.status, w.started, r.phase = a.head.Status, true, phaseResponse
	if w.memory = streamMemory; a.mc.isStream {
		w.memory += http2.MemberWindow
	}
	before, trailers := w.bytes, a.selectTrailers()
	r.grpc.beginResponse(&a.head, w.chunked)
	a.writeHead()
	a.bodySince = r.conn.recentTime
	if r.filters.ReplacesBody() && !a.needsEndOfBody() {
		a.skipBody()
	}
	for {
		piece, used := body.Next(in.Unread(), a.pieceMax())
		in.Take(used)
		switch {
		case piece != nil:
			if f := a.writePiece(piece); f != noFault {
				return f
			}
		case body.Done:
			a.takeLastAmounts()
			if body.Corrected {
				a.countMistake(http1.ChunkMistake, nil)
			}
			if body.HasTrailers() && r.filters.HasBody() {
				r.filters.NoteTrailers(body)
			}
			if f := a.flushFilters(true); f != noFault {
				return f
			}
			if f := r.grpc.messages.flush(w); f != noFault {
				return f
			}
			a.finishResponse(trailers)
			if r.grpc.is {
				r.grpc.noteStatus(body.Trailer("grpc-status"))
			}
			return noFault
		case body.Invalid:
			if w.bytes == before { // the client can still get 502
				w.started, w.out = false, w.out[:0]
			} else {
				w.flush()
			}
			return a.invalid(body.BrokenRule(in.Unread()))
		default:
			if f := a.awaitMore(); f != noFault {
				return f
			}
		}
	}
}

// isEventStream reports whether a response has server-sent events.
func isEventStream(h *http1.Response) bool {
	const events = "text/event-stream"
	t, _ := h.Field("content-type", 0)
	return len(t) >= len(events) && http1.EqualFold(t[:len(events)], events)
}

// endEvents ends a stream of events that is cut off as its member would, and the client connects again. The response to
// a POST is usually one long answer, which must not look complete.
func (r *request) endEvents(w *response) {
	if w.isEvents && w.chunked && r.head.IsSafe() && !r.filters.HasBody() {
		w.out = append(w.takeBuffer(), "0\r\n\r\n"...)
		w.flush()
	}
}

// wantsRestOfBody reports whether a member that has responded before the end of the request may still read it. Some confirm
// an upload first and store it then. Only a refusal or the end of the connection says that they do not (RFC 9112, 9.5).
// "Connection: close" does not: gunicorn sends it with every response.
func (a *attempt) wantsRestOfBody() bool {
	if a.mc.isStream { // its reset would go unnoticed while the client is silent
		return false
	}
	r := a.request
	isUninvited := r.asksMember && !a.response.continued
	isDialogue := r.grpc.is || r.conn.carrier != nil && r.head.Chunked                        // its client may send until the response ends
	isOwed := a.upload.sender.running() || r.conn.carrier != nil && a.upload.fault != noFault // finish reports that fault
	return isOwed && a.head.Status < 300 && a.body.Framing != http1.UntilClose && !isUninvited && !isDialogue
}

// awaitsEndOfBody reports whether a member has confirmed a request whose body Jetway has written, but the kernel has not sent.
func (a *attempt) awaitsEndOfBody() bool {
	if a.request.complete || a.mc.isStream || a.head.Status >= 300 || a.upload.sender.running() || !a.upload.complete {
		return false
	}
	_, waits := tcp.LastSent(a.mc.tcpConn())
	return waits
}

// needsEndOfBody reports whether the end of a body matters although the client gets another one: it can bring amounts or
// the status of gRPC, or the member may have begun a login on this connection.
func (a *attempt) needsEndOfBody() bool {
	r := a.request
	return r.takesAmounts() && a.body.Framing == http1.Chunks || r.grpc.is || a.mc.authenticated
}

// skipBody reads a body that the client does not get, so that the connection can be used again. If the body is late or
// broken, it ends with the connection.
func (a *attempt) skipBody() {
	in, body := &a.input, &a.body
	by := a.request.waitUntil(time.Now(), skipBodyTime)
	for !body.Done {
		piece, used := body.Next(in.Unread(), bufferSize)
		if in.Take(used); piece != nil || body.Done {
			continue
		}
		a.mc.SetReadBy(by)
		if body.Invalid {
			a.skipFault = invalidResponse
		} else if a.request.conn.readClock().Before(by) {
			switch err := a.mc.fill(bufferSize); {
			case err == nil:
				continue
			case body.Framing != http1.UntilClose && !tcp.TimedOut(err) && !errors.Is(err, tcp.ErrFull):
				a.skipFault = memberDisconnected
			}
		}
		*body = http1.Body{Framing: http1.UntilClose, Done: true}
	}
}

// selectTrailers returns which trailers the client gets. HTTP/2 keeps them apart from headers, but clients
// with HTTP/1.1 may not.
func (a *attempt) selectTrailers() http1.Trailers {
	r := a.request
	if a.head.WithTrailers = a.response.chunked; !a.head.WithTrailers {
		return http1.UsualTrailers
	}
	switch _, announced := a.head.Field("trailer", 0); {
	case r.conn.carrier != nil, r.grpc.is:
		return http1.AllTrailers
	case r.head.Trailers, announced >= 0:
		return http1.HarmlessTrailers
	}
	return http1.UsualTrailers
}

// awaitMore sends what has arrived and waits for more of the body.
func (a *attempt) awaitMore() fault {
	r, w := a.request, a.response
	w.becomeLong()
	a.notePermitIfSlow(r.conn.recentTime)
	r.decision.CountPiece()
	if f := a.flushFilters(false); f != noFault {
		return f
	}
	arrived := a.readShortRest()
	if f := w.flushJoined(arrived > 0 && arrived >= a.body.Remaining()); f != noFault || arrived > 0 {
		return f
	}
	a.countSent(0)
	a.useLargeBuffersIfFast(a.body.Received, a.body.Remaining())
	if f := a.splice(); f != noFault || a.body.Done {
		return f
	}
	var by time.Time
	idle := r.idleTimeout(r.config.Timeouts.ResponseIdle)
	placeUntil := time.Unix(0, a.startedAt).Add(placeTimeMax)
	keepsPlace := r.decision.HasPlace() && !a.leftPlace && !r.routing.Rule.IsWork() && !a.upload.sender.running()
	if keepsPlace {
		if by = r.waitUntil(r.conn.recentTime, idle); by.IsZero() || placeUntil.Before(by) {
			by = placeUntil
		} else {
			keepsPlace = false // the other limit is over first
		}
	}
	limit := a.pieceMax()
	if a.body.InTrailers() {
		limit = http1.ResponseHeadersMax + bufferSize
	}
	switch err := a.read(limit, idle, &by); {
	case err == nil:
		if a.upload.started {
			a.upload.responseAt.Store(time.Now().UnixNano())
		}
	case keepsPlace && tcp.TimedOut(err): // then it waits for longer
		a.linger(r.conn.readClock())
	case err == io.EOF && a.body.Framing == http1.UntilClose && !r.conn.left.Load():
		if a.head.Status < 300 && a.upload.hidesBreak(a.mc) { // a member that refuses a body resets after its whole response
			return a.readFault(io.ErrUnexpectedEOF)
		}
		a.body.Done = true
	default:
		return a.readFault(err)
	}
	return noFault
}

// readShortRest reads the rest of a body that was a little too long for the buffer, as far as it needs no wait, and returns its size.
func (a *attempt) readShortRest() int64 {
	s, hasLoop := a.mc.Conn.Conn.(*tcp.Socket)
	if !hasLoop || !a.input.Full() || a.body.Framing != http1.Length || a.body.Remaining() > bufferSize || a.request.filters.HasBody() {
		return 0
	}
	s.SetNoWait(true)
	a.mc.fill(bufferSize) // after an error, the next read fails too
	s.SetNoWait(false)
	return int64(a.input.Len())
}

// splice lets the kernel move the rest of the response body to the client, while
// this is fast.
func (a *attempt) splice() fault {
	r, c, mc, body := a.request, a.request.conn, a.mc, &a.body
	if a.upload.started || a.input.Len() > 0 || r.filters.HasBody() {
		return noFault
	}
	received, remaining := body.Received, body.Remaining()
	moved, srcErr, dstErr := r.server.splicer.Splice(&c.stream, &mc.Conn, remaining, func(now time.Time, moved int64) bool {
		c.recentTime = now
		a.notePermitIfSlow(now)
		r.decision.CountPiece()
		if now.UnixNano()-a.startedAt >= int64(placeTimeMax) {
			a.linger(now)
		}
		a.countSent(moved)
		a.useLargeBuffersIfFast(received+moved, remaining-moved)
		c.setWaitingForClientSince(now)
		return r.endBy.IsZero() || now.Before(r.endBy)
	}, func() {
		now := c.readClock()
		c.setWaitingForClientSince(now)
		c.stream.SetWriteTimeout(limitWait(a.response.idleTimeout, now, r.endBy), now)
	})
	body.Skip(moved)
	a.response.bytes += moved
	if mc.hasLargeReceiveBuffer && !body.Done {
		mc.setReceiveBuffer(normalReceiveBuffer) // the response is slow now
	}
	switch {
	case dstErr != nil:
		c.left.Store(true)
		return clientGone
	case srcErr != nil:
		return a.readFault(srcErr)
	}
	return noFault
}
