package tcp

import (
	"io"
	"os"
	"sync"
	"syscall"
)

// op is one read or write of a Socket. It belongs to its goroutine, except while that waits: then it is the waiter of
// a side, or a loop has it. Whoever takes it from there sends on wake, once.
type op struct {
	wake   chan struct{}
	socket *Socket
	fd     int32

	buf      []byte     // to send, or to read into; nil: it only waits, or pool has the memory
	pool     *sync.Pool // provides buf when there is something to read
	pooled   *[]byte
	relay    relay
	sends    bool
	flags    uint32 // of the send
	ifSilent bool   // it sends only if there is nothing to read

	done  bool // n and errno are the result of a call
	n     int
	errno syscall.Errno
	sent  int // by a write that has become a read, or of a piece that was not passed on whole
}

func (s *Socket) newOp() *op {
	o := s.loop.ops.Get().(*op)
	o.socket, o.fd = s, s.fd
	return o
}

func (o *op) free() {
	ops := &o.socket.loop.ops
	*o = op{wake: o.wake}
	ops.Put(o)
}

func (o *op) isRead() bool { return o.buf != nil || o.pool != nil }

func (o *op) lend() {
	if o.pool != nil {
		o.pooled = o.pool.Get().(*[]byte)
		o.buf = *o.pooled
	}
}

func (o *op) call() {
	if o.sends {
		o.n, o.errno = call(syscall.SYS_SENDTO, uintptr(o.fd), o.buf, uintptr(o.flags|syscall.MSG_NOSIGNAL))
	} else {
		o.n, o.errno = recv(uintptr(o.fd), o.buf)
	}
}

// endWrite is for a loop that has made the call. A complete write with a pool goes on as a read, without waking its goroutine.
func (s *Socket) endWrite(o *op) {
	s.mu.Lock()
	if o.done = true; o.pool != nil && o.n == len(o.buf) {
		o.sent, o.sends, o.done, o.buf = o.n, false, false, nil
		if !s.in.ready && s.errLocked(&s.in) == nil {
			s.waitLocked(&s.in, o)
			o = nil
		}
	}
	if s.endUseAndUnlock(); o != nil {
		o.wake <- struct{}{}
	}
}

// endRead notes the result of a read.
func (s *Socket) endRead(o *op) {
	o.done = o.errno != syscall.EAGAIN && o.errno != syscall.EINTR
	s.mu.Lock()
	s.in.ready = s.in.ready || o.errno != syscall.EAGAIN && (o.n == 0 || o.n == len(o.buf) || s.unsure)
	if s.endUseAndUnlock(); o.pooled != nil && o.n == 0 {
		o.pool.Put(o.pooled)
		o.pooled, o.buf = nil, nil
	}
}

// Read implements net.Conn.
func (s *Socket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	s.in.turn.Lock()
	defer s.in.turn.Unlock()
	o := s.newOp()
	defer o.free()
	o.buf = b
	return s.read(o, false)
}

// readPooled implements pooledReader.
func (s *Socket) readPooled(pool *sync.Pool) (lent *[]byte, n int, err error) {
	s.in.turn.Lock()
	defer s.in.turn.Unlock()
	o := s.newOp()
	defer o.free()
	o.pool = pool
	n, err = s.read(o, false)
	return o.pooled, n, err
}

// read waits until o is done. Before a wait times out, it looks at the socket, because the loop can be late.
func (s *Socket) read(o *op, waited bool) (int, error) {
	for waited = waited || s.noWait; !o.done; { // with noWait, Watch has waited
		s.mu.Lock()
		err := s.errLocked(&s.in)
		switch lastLook := waited && err == os.ErrDeadlineExceeded; {
		case lastLook, err == nil && s.in.ready:
			s.in.ready, waited = false, false
			s.users++
			s.mu.Unlock()
			o.lend()
			o.call()
			s.endRead(o)
			continue
		case err == nil:
			if err = s.registerLocked(inEvents); err == nil && s.noWait {
				err = ErrWouldWait
			}
		}
		if err != nil {
			s.mu.Unlock()
			return 0, err
		}
		s.waitLocked(&s.in, o)
		waited = true
		s.mu.Unlock()
		<-o.wake
	}
	switch {
	case o.errno != 0:
		return 0, o.errno
	case o.n == 0:
		s.atEnd = true
		return 0, io.EOF
	}
	return o.n, nil
}

// AtEnd reports whether a read has returned io.EOF. Only the reader may call it.
func (s *Socket) AtEnd() bool { return s.atEnd }

// Write implements net.Conn.
func (s *Socket) Write(b []byte) (int, error) {
	s.out.turn.Lock()
	defer s.out.turn.Unlock()
	o := s.newOp()
	defer o.free()
	return s.write(o, b)
}

// write sends b, by the loop if that collects writes. If o has a pool, the loop can have read for it too.
func (s *Socket) write(o *op, b []byte) (sent int, err error) {
	s.mu.Lock()
	if err = s.errLocked(&s.out); err != nil || len(b) == 0 {
		s.mu.Unlock()
		return 0, err
	}
	s.users++
	if s.held, s.holds = s.holds, false; s.held {
		o.flags = syscall.MSG_MORE
	}
	s.mu.Unlock()
	o.buf, o.sends = b, true
	if len(b) <= batchedMax && s.loop.collect(o) {
		if <-o.wake; !o.sends {
			return o.sent, nil
		}
	} else {
		if !o.ifSilent || s.Silent() {
			o.call()
			o.done = true
		}
		s.endUse()
	}
	switch tried := o.done; {
	case !tried && !s.Silent():
		return 0, ErrNotSilent
	case tried && o.errno != 0 && o.errno != syscall.EAGAIN && o.errno != syscall.EINTR:
		return 0, o.errno
	}
	sent = o.n
	if o.buf, o.sends, o.done = nil, false, false; sent < len(b) {
		return s.writeRest(b, sent)
	}
	return sent, nil
}

func (s *Socket) writeRest(b []byte, sent int) (int, error) {
	rest := ioState{buf: b, n: sent}
	err := s.repeat(&s.out, syscall.EPOLLOUT, rest.send)
	if err == nil && rest.errno != 0 {
		err = rest.errno
	}
	return rest.n, err
}

// writeRead is WriteRead for a Socket.
func (s *Socket) writeRead(b []byte, in *Buffer, ifSilent bool) (sent int, writeErr, readErr error) {
	s.in.turn.Lock()
	defer s.in.turn.Unlock()
	s.out.turn.Lock()
	defer s.out.turn.Unlock()
	o := s.newOp()
	defer o.free()
	o.pool, o.ifSilent = in.Pool, ifSilent
	if sent, writeErr = s.write(o, b); writeErr != nil {
		return sent, writeErr, nil
	}
	n, readErr := s.read(o, true)
	in.setPooled(o.pooled, n)
	return sent, nil, readErr
}

// repeat calls f until it returns true, and waits for an event after each false.
func (s *Socket) repeat(d *side, events uint32, f func(fd uintptr) bool) error {
	o := s.newOp()
	defer o.free()
	for {
		s.mu.Lock()
		if err := s.errLocked(d); err != nil {
			d.ready = d.ready || s.unsure // splice(2) stops at urgent data, but a read goes on
			s.mu.Unlock()
			return err
		}
		d.ready = false
		s.users++
		s.mu.Unlock()
		done := f(uintptr(s.fd))
		s.mu.Lock()
		var err error
		waits := !done && !d.ready && s.errLocked(d) == nil
		if d.ready = d.ready || done; waits { // f does not tell whether there is more
			if err = s.registerLocked(events); err == nil {
				s.waitLocked(d, o)
			}
		}
		if s.endUseAndUnlock(); done || err != nil {
			return err
		}
		if waits {
			<-o.wake
		}
	}
}
