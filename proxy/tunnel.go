package proxy

import (
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/proxy/tcp"
)

// tunnel connects client and member after an upgrade. It ends when both
// directions have ended, one has failed, or there was no data for
// timeouts.upgrade_idle. If only one side ends its stream, the other direction
// stays open, but see awaitEnd.
func (a *attempt) tunnel() {
	r, w, c, mc := a.request, a.response, a.request.conn, a.mc
	a.stopHelpers()
	a.leavePlace(c.recentTime)
	w.started, w.closesConn, w.status, r.phase = true, true, 101, phaseTunnel
	r.endAmounts(101, true) // the cost does not wait for the end
	a.input.Forget()
	mc.SetReadBy(time.Time{}) // the deadline for the response does not apply to the tunnel
	// This is before the client learns of its tunnel.
	c.server.stats.tunnels.Add(1)
	defer c.server.stats.tunnels.Add(-1)
	a.writeHead()
	if w.flush() != noFault {
		return
	}
	w.releaseBuffer()
	r.countReceived(0)
	a.countSent(0)
	c.setWaitingForClientSince(time.Time{}) // a tunnel may be silent for long
	c.whenClosed(func() { mc.Close() })
	defer c.whenClosed(nil)
	t := &tunnel{client: c, member: mc, idleTimeout: r.config.Timeouts.UpgradeIdle,
		isWebSocket: strings.EqualFold(r.head.Upgrade, "websocket")}
	a.notePermit(t)
	defer t.release()
	t.lastDataAt.Store(time.Now().UnixNano())
	var hasSentAll atomic.Bool
	run := func(dst, src *tcp.Conn, in *tcp.Buffer, moved func(int)) {
		defer func() {
			if c.server.logPanic("tunnel", recover()) {
				c.socket.Close()
				mc.Close()
			}
		}()
		d := &direction{dst: dst, src: src, in: in, count: moved}
		if end := t.copy(d); t.endsFor.Load() != 0 {
			t.sayFarewell(d)
		} else if end == copyFailed || end == copyRefused && (src != &c.stream || !c.awaitDelivery(&hasSentAll)) {
			c.socket.Close()
			mc.Close()
		}
	}
	up, down, sent := make(chan struct{}), make(chan struct{}), int64(0)
	go func() {
		defer close(up)
		in := tcp.Buffer{Pool: &c.server.headBuffers} // c.in keeps the headers
		defer in.Release()
		in.Replace(c.in.Unread())
		c.in.Take(c.in.Len())
		run(&mc.Conn, &c.stream, &in, func(n int) { sent += int64(n); r.countReceived(sent) })
		if limit := r.config.Timeouts.Header; t.isWebSocket && limit > 0 && !t.awaitEnd(down, limit) {
			c.socket.Close()
			mc.Close()
		}
	}()
	run(&c.stream, &mc.Conn, &a.input, func(n int) { w.bytes += int64(n); a.countSent(0) })
	hasSentAll.Store(true)
	close(down)
	<-up
	r.body.Received += sent
}

// awaitDelivery drops what the client sends to a member that has closed, until the client has that member's last data. A close
// would answer its next byte with a reset, which destroys them. It reports whether the client has ended its stream meanwhile.
func (c *clientConn) awaitDelivery(hasSentAll *atomic.Bool) bool {
	b := c.server.buffers.Get().(*[]byte)
	defer c.server.buffers.Put(b)
	for end := time.Now().Add(lingerMax); time.Now().Before(end); {
		if socket := tcp.TCP(c.socket); hasSentAll.Load() {
			_, waits := tcp.LastSent(socket)
			if pending, _ := tcp.Unacknowledged(socket); !pending && !waits {
				break
			}
		}
		c.stream.SetReadBy(time.Now().Add(lingerIdle / 10))
		if _, err := c.stream.Read(*b); err != nil && !tcp.TimedOut(err) {
			return err == io.EOF
		}
	}
	return false
}

// direction is one of the two of a tunnel.
type direction struct {
	dst, src *tcp.Conn
	in       *tcp.Buffer
	count    func(bytes int)
	frames   frames
}

// fill reads once into the empty buffer.
func (d *direction) fill() error {
	d.in.ReleaseUnused()
	d.in.Reserve(d.in.Size())
	return d.in.Fill(d.src.Conn)
}

// copyEnd says how one direction of a tunnel has ended.
type copyEnd uint8

const (
	copyComplete copyEnd = iota
	copyRefused          // the receiver has closed
	copyFailed           // also by a timeout
)

// tunnel is the state that both directions share.
type tunnel struct {
	client      *clientConn
	member      *memberConn
	isWebSocket bool
	ending      sync.Mutex // see end; guards isOver
	isOver      bool
	endsFor     atomic.Uint32 // the fault for which Jetway ends it; 0: it does not
	idleTimeout time.Duration // 0: no limit
	lastDataAt  atomic.Int64  // when the last data arrived in either direction, in Unix nanoseconds
	writeSteps  atomic.Int64  // counts the begin and the end of each write that can block
}

// awaitEnd reports whether the member's direction has ended before it was silent for limit. A WebSocket client that ends its stream
// has left, and a member that hangs must not keep its place among the requests of the tenant.
func (t *tunnel) awaitEnd(ended <-chan struct{}, limit time.Duration) bool {
	for {
		steps, dataAt := t.writeSteps.Load(), t.lastDataAt.Load()
		select {
		case <-ended:
			return true
		case <-time.After(limit):
		}
		if steps%2 == 0 && steps == t.writeSteps.Load() && dataAt == t.lastDataAt.Load() {
			return false
		}
	}
}

// passed notes bytes that the receiver of a direction has got.
func (t *tunnel) passed(d *direction, b []byte) {
	if d.count(len(b)); t.isWebSocket {
		d.frames.pass(b)
	}
}

// copy copies data until the sender ends, then closes the receiver for writing.
func (t *tunnel) copy(d *direction) copyEnd {
	dst, src, in := d.dst, d.src, d.in
	passed := func(b []byte) {
		t.lastDataAt.Store(time.Now().UnixNano())
		t.passed(d, b)
	}
	for now := time.Now(); ; {
		if in.Len() > 0 {
			dst.SetWriteTimeout(t.idleTimeout, now)
			t.writeSteps.Add(1)
			n, err := dst.Write(in.Unread())
			t.writeSteps.Add(1)
			if t.passed(d, in.Unread()[:n]); tcp.TimedOut(err) {
				return copyFailed
			} else if err != nil {
				return copyRefused
			}
			in.Take(n)
		}
		in.ReleaseUnused() // an idle tunnel has no buffer
		src.SetReadTimeout(t.idleTimeout, now)
		err := t.read(dst, src, in, passed)
		if now = time.Now(); err == nil {
			t.lastDataAt.Store(now.UnixNano())
			continue
		}
		half, ok := dst.Conn.(interface{ CloseWrite() error })
		switch {
		case err != io.EOF || !ok:
			return copyFailed
		case half.CloseWrite() != nil:
			return copyRefused
		}
		return copyComplete
	}
}

// lateDataTime is how long a tunnel that has timed out waits for data that arrived in
// time, but was not read, because this process was paused.
const lateDataTime = 10 * time.Millisecond

// read reads from src, see FillOrPass. If it times out, but one of the directions had data
// meanwhile, it continues.
func (t *tunnel) read(dst, src *tcp.Conn, in *tcp.Buffer, passed func([]byte)) error {
	for last := false; ; {
		if t.endsFor.Load() != 0 { // after the deadline was set, which can have replaced that of end
			return errTunnelEnds
		}
		in.Reserve(in.Size()) // it is empty
		err := in.FillOrPass(src.Conn, dst.Conn, passed)
		if !tcp.TimedOut(err) {
			return err
		}
		left := t.idleTimeout - time.Since(time.Unix(0, t.lastDataAt.Load()))
		switch {
		case left > 0:
			last = false
		case last:
			return err
		default:
			last, left = true, lateDataTime
		}
		src.SetReadBy(time.Now().Add(left)) // the other direction had data, or this deadline was early
	}
}
