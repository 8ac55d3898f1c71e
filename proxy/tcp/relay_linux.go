package tcp

import "net"

// relay is where a loop passes on what it reads for an op.
type relay struct {
	to    *Socket
	moved func([]byte)
}

// FillOrPass is Fill for a tunnel. If the buffer has no memory and both are Sockets, their loop passes small pieces from src to
// dst by itself, and calls moved for each. The goroutine sleeps until a piece does not fit, or src ends or times out. Nobody
// else may write to dst meanwhile, and moved must not block.
func (b *Buffer) FillOrPass(src, dst net.Conn, moved func([]byte)) error {
	s, _ := src.(*Socket)
	to, _ := dst.(*Socket)
	if s == nil || to == nil || b.buf != nil {
		return b.Fill(src)
	}
	s.in.turn.Lock()
	defer s.in.turn.Unlock()
	o := s.newOp()
	defer o.free()
	o.pool, o.relay = b.Pool, relay{to, moved}
	n, err := s.read(o, false)
	b.setPooled(o.pooled, n)
	b.Take(o.sent)
	return err
}

// beginPass makes a write of a read that a loop has made, if it has a relay that is open.
func (o *op) beginPass() bool {
	if o.relay.to == nil || o.n == 0 || o.relay.to.beginUse() != nil {
		return false
	}
	o.buf, o.fd, o.sends = o.buf[:o.n], o.relay.to.fd, true
	return true
}

// endPass makes it a read again, which waits for the next piece. If there is a rest, its goroutine gets that.
func (o *op) endPass() {
	s, sent := o.socket, o.n
	o.relay.to.endUse()
	if o.fd, o.sends, o.errno = s.fd, false, 0; sent > 0 {
		o.relay.moved(o.buf[:sent])
	}
	if sent < len(o.buf) {
		o.n, o.sent = len(o.buf), sent
		o.wake <- struct{}{}
		return
	}
	o.pool.Put(o.pooled)
	o.pooled, o.buf, o.done, o.n = nil, nil, false, 0
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waitLocked(&s.in, o); s.in.ready || s.errLocked(&s.in) != nil {
		s.in.wakeLocked()
	}
}
