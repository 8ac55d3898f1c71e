package proxy

// This file has the rest of a request body whose response is complete, see wantsRestOfBody.

// finish waits for the end of a body that goes on after its response. The limits of the sender end the wait.
//
// A client with HTTP/1.1 gets the response first. One with a stream gets the end of it afterwards: if it then closes
// its connection, what Jetway has not read of the stream is lost.
func (u *upload) finish(w *response) fault {
	if u.sender.running() && w.conn.carrier == nil {
		if f := w.flush(); f != noFault {
			return f
		}
	}
	if u.sender.running() {
		<-u.sender.ended
		u.request.conn.readClock()
	}
	u.early = !u.complete
	return noFault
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
