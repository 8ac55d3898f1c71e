package http2

import "cmp"

// receiveWindow is how much data the other side may send. It grows while the data is
// read quickly: over a long distance, a small window would make uploads slow. It shrinks
// while much of the data waits, because a smaller one would be as fast.
type receiveWindow struct {
	size             int // of the window when all data is read
	sizeMin, sizeMax int
	left             int // how much the other side may still send
}

// newStreamWindow returns the window of a new stream.
func (c *Conn) newStreamWindow() receiveWindow {
	size, sizeMax := min(max(windowsMax/c.config.Streams, defaultWindow), streamWindow), windowMax
	if c.config.Serve == nil {
		size, sizeMax = MemberWindow, MemberWindow
	}
	return receiveWindow{size: size, left: size, sizeMin: size, sizeMax: sizeMax}
}

// arrive counts data that has arrived. It returns false if this was too much.
func (w *receiveWindow) arrive(n int) bool {
	w.left -= n
	return w.left >= 0
}

// grant returns how much more the other side may send, if unread bytes are not read
// yet; 0: wait until this is worth a frame.
func (w *receiveWindow) grant(unread int) int {
	n := w.size - w.left - unread
	if n < min(w.size/4, 1<<20) {
		return 0
	}
	change := 0
	switch {
	case unread < w.size/4:
		change = min(8*w.size, w.sizeMax) - w.size
	case unread > w.size/2: // slowly, so that the client can always send more
		change = -min(n/2, max(w.size-w.sizeMin, 0))
	}
	n += change
	w.size += change
	w.left += n
	return n
}

// returnWindowLocked lets the other side send more when data was read. A window grows by at
// most half of what the other streams have left of windowsMax, because it cannot be taken back.
func (s *Stream) returnWindowLocked() {
	if s.received || s.err != nil {
		return
	}
	c, w := s.conn, &s.window
	c.grown -= w.size - w.sizeMin
	if c.config.Serve != nil {
		w.sizeMax = max(w.size, min(w.sizeMin+(windowsMax-c.grown)/2, cmp.Or(c.config.WindowMax, windowMax), windowMax))
	}
	if n := w.grant(s.in.size); n > 0 {
		c.output.addNumbers(windowUpdateFrame, s.id, uint32(n))
		c.flushLocked()
	}
	c.grown += w.size - w.sizeMin
}

func (c *Conn) returnWindowLocked() {
	if n := c.window.grant(0); n > 0 {
		c.output.addNumbers(windowUpdateFrame, 0, uint32(n))
		c.flushLocked()
	}
}

// sendWindowMax is the largest window that the other side may offer (RFC 9113, 6.9.1).
const sendWindowMax = 1<<31 - 1

// usefulIncrement is how much a WINDOW_UPDATE must add to be no overhead. Go programs send
// two for each 4 KiB that they read. There can be no flood of them, because the window has
// a limit.
const usefulIncrement = 1 << 10

func (c *Conn) readWindowUpdateLocked(id uint32, increment int64) error {
	s, overhead := c.streams[id], 1
	if increment >= usefulIncrement && (s != nil || id == 0) {
		overhead = 0
	}
	switch {
	case id > c.lastID, id == 0 && increment == 0:
		return protocolError
	case increment == 0:
		return streamError{id, protocolError}
	case id == 0:
		if c.sendWindow += increment; c.sendWindow > sendWindowMax {
			return flowControlError
		}
	case s != nil:
		if s.sendWindow += increment; s.sendWindow > sendWindowMax {
			return streamError{id, flowControlError}
		}
	}
	c.wakeWritersLocked()
	return c.overhead.count(overhead)
}
