package proxy

import (
	"time"

	"jetway/proxy/http1"
	"jetway/proxy/tcp"
)

// response is what the client gets. Small writes are collected, and all of them
// have a time limit.
type response struct {
	conn        *clientConn
	idleTimeout time.Duration // how long the client may take to accept data; 0: no limit
	endBy       time.Time     // when timeouts.total is over; zero: no limit
	status      int           // 0: none
	started     bool          // the headers of the final response were sent or are in out
	chunked     bool          // the body is sent in chunks
	lacksEnd    bool          // it has neither a length nor chunks
	isEvents    bool          // it has server-sent events
	closesConn  bool          // the client connection closes after it
	holdsEnd    bool          // write leaves the last byte for flush, see upload.finish
	memory      int64         // that it needs while the client does not read, if it is long
	long        bool          // it is long, so its memory is counted
	continued   bool          // 100 (Continue) was sent
	bytes       int64         // sent to the client
	out         []byte        // not written yet
	buffer      *[]byte       // pooled buffer of out; nil until there is something to write
}

func (w *response) begin(r *request) {
	*w = response{conn: r.conn, idleTimeout: r.config.Timeouts.ResponseIdle, endBy: r.endBy}
}

func (w *response) end() {
	if w.long {
		w.conn.addMemory(-w.memory)
	}
	w.releaseBuffer()
	w.conn = nil
}

// takeBuffer returns what is not written yet, with a buffer in any case. The
// caller appends to it and stores it in w.out.
func (w *response) takeBuffer() []byte {
	if w.buffer == nil {
		w.buffer = w.conn.server.buffers.Get().(*[]byte)
		w.out = (*w.buffer)[:0]
	}
	return w.out
}

// releaseBuffer returns the buffer to the pool. Data in it is lost.
func (w *response) releaseBuffer() {
	if w.buffer != nil {
		w.conn.server.buffers.Put(w.buffer)
	}
	w.buffer, w.out = nil, nil
}

// write adds a piece of the body, and sends the data when there is enough. Large
// pieces are sent without a copy.
func (w *response) write(piece []byte) fault {
	switch {
	case w.chunked:
		if len(w.out)+len(piece)+32 > bufferSize {
			w.becomeLong()
			if f := w.flush(); f != noFault {
				return f
			}
		}
		w.out = http1.AppendChunk(w.out, piece)
	case len(w.out)+len(piece) <= bufferSize:
		w.out = append(w.out, piece...)
	default:
		w.becomeLong()
		if f := w.flushJoined(true); f != noFault {
			return f
		}
		if w.holdsEnd {
			last := len(piece) - 1
			piece, w.out = piece[:last], append(w.out, piece[last])
		}
		return w.send(piece)
	}
	return noFault
}

// becomeLong counts the memory of a long response, before Jetway waits for the client.
func (w *response) becomeLong() {
	if !w.long {
		w.long = true
		w.conn.addMemory(w.memory)
	}
}

// finish ends the body, with the trailers that the client gets. The caller must flush.
func (w *response) finish(body *http1.Body, trailers http1.Trailers) {
	if w.chunked {
		w.out = append(body.AppendTrailers(append(w.out, "0\r\n"...), trailers), "\r\n"...)
	}
}

// flush sends the collected data.
func (w *response) flush() fault {
	if len(w.out) == 0 {
		return noFault
	}
	data := w.out
	w.out = w.out[:0]
	return w.send(data)
}

// flushLast is flush for the end of the response. If the connection closes then, both share a packet.
func (w *response) flushLast() fault { return w.flushJoined(w.closesConn) }

// flushJoined is flush. more says that another write or the end of the connection follows at once, so that they can share a packet.
func (w *response) flushJoined(more bool) fault {
	if s, ok := w.conn.socket.(*tcp.Socket); ok && more && len(w.out) > 0 {
		s.HoldNextWrite()
	}
	return w.flush()
}

// sendContinue sends 100 (Continue) if the client waits for it before it sends
// the body.
func (w *response) sendContinue(head *http1.Request) {
	if head.ExpectsContinue && !w.continued {
		w.continued = true
		w.send([]byte("HTTP/1.1 100 Continue\r\n\r\n")) // if this fails, the next read or write does, too
	}
}

// write writes b to the client. TLS writes each record by itself, so the kernel is told to join them to larger packets.
func (c *clientConn) write(b []byte) (sent int, err error) {
	const record = 16 << 10
	for s, hasLoop := c.socket.(*tcp.Socket); c.tls && hasLoop && len(b)-sent > record; {
		s.HoldNextWrite()
		n, err := c.stream.Write(b[sent : sent+record])
		if sent += n; err != nil {
			return sent, err
		}
	}
	n, err := c.stream.Write(b[sent:])
	return sent + n, err
}

// send writes b to the client.
func (w *response) send(b []byte) fault {
	c := w.conn
	now := c.recentTime.Add(time.Since(c.recentTime)) // whatever the request has waited for, that is not the client's fault
	c.stream.SetWriteTimeout(limitWait(w.idleTimeout, now, w.endBy), now)
	if w.long { // otherwise it waits since the response began
		c.setWaitingForClientSince(now)
	}
	n, err := c.write(b)
	w.bytes += int64(n)
	if err != nil {
		c.left.Store(true)
		return clientGone
	}
	return noFault
}
