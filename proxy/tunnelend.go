package proxy

import (
	"errors"
	"time"
)

// This file ends a tunnel in an orderly way, when its request is cut off.

// farewellTime is how long both sides get to take their close frames and to close. It is less than settleTime, so a
// pause outlasts it.
const farewellTime = settleTime / 2

var errTunnelEnds = errors.New("the tunnel ends")

// end makes both directions stop copying, and closes the connections after farewellTime.
func (t *tunnel) end(why fault) {
	t.ending.Lock()
	defer t.ending.Unlock()
	if t.isOver {
		return
	}
	t.endsFor.Store(uint32(why))
	past := time.Unix(1, 0)
	t.client.stream.SetReadDeadline(past)
	t.member.SetReadDeadline(past)
	time.AfterFunc(farewellTime, func() {
		t.ending.Lock()
		defer t.ending.Unlock()
		if !t.isOver {
			t.client.socket.Close()
			t.member.abandon()
		}
	})
}

// release follows the end of both directions. Afterwards no other goroutine uses the connections.
func (t *tunnel) release() {
	t.ending.Lock()
	defer t.ending.Unlock()
	if t.isOver = true; t.endsFor.Load() != 0 {
		t.member.abandon() // what the kernel still has must not arrive after a pause
	}
}

// sayFarewell ends one direction after end. The client still gets the rest of a frame that has begun, but the member
// gets nothing more of the client.
func (t *tunnel) sayFarewell(d *direction) {
	t.ending.Lock() // until end has set its deadlines
	d.src.ClearDeadlines()
	t.ending.Unlock()
	toClient := d.src == &t.member.Conn
	for t.isWebSocket && toClient && d.frames.missing() > 0 {
		if d.in.Len() == 0 && d.fill() != nil {
			return
		}
		n, err := d.dst.Write(d.in.Unread()[:min(d.frames.missing(), uint64(d.in.Len()))])
		if t.passed(d, d.in.Unread()[:n]); err != nil {
			return
		}
		d.in.Take(n)
	}
	switch { // after an error, the receiver has closed, or will be
	case !t.isWebSocket || d.frames.isClosed || d.frames.missing() > 0:
	case toClient:
		d.dst.Write(closeFrame(fault(t.endsFor.Load())))
	default:
		d.dst.Write(maskedCloseFrame())
	}
	if half, ok := d.dst.Conn.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	}
	// unread data would cause a reset, which destroys the last frames
	for err := error(nil); err == nil; err = d.fill() {
		d.in.Take(d.in.Len())
	}
}
