package tcp

import (
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// Socket is a TCP connection of an event loop. It behaves like a net.TCPConn, but knows when a read would fail, and
// can wait without a goroutine. socketio_linux.go has its reads and writes.
type Socket struct {
	loop   *loop
	remote netip.AddrPort
	noWait bool // see SetNoWait; it belongs to the reader
	atEnd  bool // see AtEnd; it belongs to the reader

	mu       sync.Mutex // guards all below
	fd       int32
	users    int32  // system calls that have fd; it is closed after the last one
	events   uint32 // that the loop watches; 0: none yet
	closed   bool
	borrowed bool // fd belongs to a listener
	unsure   bool // a short read does not mean that there is no more: the end or urgent data has arrived
	holds    bool // see HoldNextWrite
	held     bool // the last write
	in, out  side
	timer    *time.Timer   // for both deadlines; nil: none
	timerAt  time.Duration // when it fires, never after a deadline; 0: it does not, because nobody has waited since, see waitLocked
}

// side is one direction of a Socket.
type side struct {
	turn    sync.Mutex    // held during a read or write; Socket.mu does not guard it
	by      time.Duration // deadline, relative to Loops.epoch; 0: none, or it has expired
	waiter  *op           // nil: none
	watcher func()        // in place of a waiter, see Watch; nil: none
	expired bool
	ready   bool // there was an event since the last call that could do no more
}

const inEvents = syscall.EPOLLIN | syscall.EPOLLPRI | syscall.EPOLLRDHUP

func (ls *Loops) newSocket(fd int, remote netip.AddrPort) *Socket {
	s := &Socket{loop: ls.all[ls.next.Add(1)%uint32(len(ls.all))], fd: int32(fd), remote: remote}
	s.in.ready, s.out.ready = true, true
	ls.slot(s.fd).Store(s)
	return s
}

// registerLocked makes the loop watch these events too. It is not done earlier, because many connections never wait.
func (s *Socket) registerLocked(events uint32) error {
	if s.events&events == events {
		return nil
	}
	operation := syscall.EPOLL_CTL_MOD
	if s.events == 0 {
		operation = syscall.EPOLL_CTL_ADD
	}
	err := s.loop.control(operation, s.fd, s.events|events)
	if err == nil {
		s.events |= events
	}
	return err
}

// handle gets events from the loop. It returns the read that the loop must make; nil: none.
func (s *Socket) handle(events uint32) (read *op) {
	const failed = syscall.EPOLLERR | syscall.EPOLLHUP
	s.mu.Lock()
	if events&(syscall.EPOLLOUT|failed) != 0 {
		s.out.ready = true
		s.out.wakeLocked()
	}
	if events&(inEvents|failed) != 0 {
		s.unsure = s.unsure || events&(syscall.EPOLLPRI|syscall.EPOLLRDHUP|failed) != 0
		if o := s.in.waiter; o != nil && o.isRead() {
			read, s.in.waiter = o, nil
			s.users++
		} else {
			s.in.ready = true
			s.in.wakeLocked()
		}
	}
	s.mu.Unlock()
	return read
}

func (d *side) wakeLocked() {
	if o := d.waiter; o != nil {
		d.waiter = nil
		o.wake <- struct{}{}
	}
	if f := d.watcher; f != nil {
		d.watcher = nil
		f()
	}
}

// Watch calls f once, in place of a goroutine that waits in Read: when there may be something to read, at the read
// deadline, or when the socket closes. f must not block or use the socket. Watch returns false and does nothing if that
// time has come already.
func (s *Socket) Watch(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timerAt == 0 && s.in.by != 0 {
		s.checkDeadlinesLocked()
	}
	if s.closed || s.in.ready || s.in.expired || s.registerLocked(inEvents) != nil {
		return false
	}
	s.in.watcher = f
	return true
}

// Unwatch undoes Watch. It returns false if f was called.
func (s *Socket) Unwatch() (watched bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	watched, s.in.watcher = s.in.watcher != nil, nil
	return watched
}

// SetNoWait says whether reads return ErrWouldWait in place of a wait. Only the goroutine that reads may call it.
func (s *Socket) SetNoWait(noWait bool) { s.noWait = noWait }

// MayHaveInput reports false if a read would have waited when the loop last looked.
func (s *Socket) MayHaveInput() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.in.ready || s.closed
}

// Silent reports whether a read would wait now.
func (s *Socket) Silent() (silent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	silent = Silent(uintptr(s.fd))
	s.in.ready = !silent
	return silent
}

// Awaited reports whether somebody waits for input, and none has arrived. Silent does not see what the loop has read
// for a goroutine that has not run yet.
func (s *Socket) Awaited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed && (s.in.waiter != nil || s.in.watcher != nil) && Silent(uintptr(s.fd))
}

// Blocks reports whether somebody waits until it can be read or written. It makes no system call.
func (s *Socket) Blocks() (reader, writer bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.in.waiter != nil || s.in.watcher != nil, s.out.waiter != nil
}

// Close implements net.Conn.
func (s *Socket) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return net.ErrClosed
	}
	if s.closed = true; s.timer != nil {
		s.timer.Stop()
	}
	if s.borrowed && s.events != 0 { // another process can keep the listener open
		s.loop.control(syscall.EPOLL_CTL_DEL, s.fd, 0)
	}
	s.in.wakeLocked()
	s.out.wakeLocked()
	s.users++
	s.mu.Unlock()
	s.endUse()
	return nil
}

// beginUse keeps the descriptor open until endUse.
func (s *Socket) beginUse() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	s.users++
	return nil
}

func (s *Socket) endUse() {
	s.mu.Lock()
	s.endUseAndUnlock()
}

func (s *Socket) endUseAndUnlock() {
	s.users--
	last := s.closed && s.users == 0
	if s.mu.Unlock(); !last {
		return
	}
	s.loop.slot(s.fd).CompareAndSwap(s, nil)
	if s.held { // close would drop the data if a late byte had arrived
		syscall.RawSyscall(syscall.SYS_SHUTDOWN, uintptr(s.fd), syscall.SHUT_WR, 0)
	}
	if !s.borrowed {
		syscall.RawSyscall(syscall.SYS_CLOSE, uintptr(s.fd), 0, 0) // it never lingers
	}
}

// SetDeadline implements net.Conn.
func (s *Socket) SetDeadline(t time.Time) error { return s.setDeadline(t, &s.in, &s.out) }

// SetReadDeadline implements net.Conn.
func (s *Socket) SetReadDeadline(t time.Time) error { return s.setDeadline(t, &s.in) }

// SetWriteDeadline implements net.Conn.
func (s *Socket) SetWriteDeadline(t time.Time) error { return s.setDeadline(t, &s.out) }

func (s *Socket) setDeadline(t time.Time, sides ...*side) error {
	by := time.Duration(0)
	if !t.IsZero() {
		by = max(t.Sub(s.loop.epoch), 1)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	for _, d := range sides {
		d.by, d.expired = by, false
	}
	if by != 0 && (s.timerAt == 0 && (s.in.waiter != nil || s.in.watcher != nil || s.out.waiter != nil) || by < s.timerAt) {
		s.checkDeadlinesLocked()
	}
	return nil
}

// waitLocked makes o wait for a side. Only then a deadline needs the timer: a short connection often never waits.
func (s *Socket) waitLocked(d *side, o *op) {
	if d.waiter = o; s.timerAt == 0 && d.by != 0 {
		s.checkDeadlinesLocked()
	}
}

// checkDeadlinesLocked ends the waits whose time is over, and sets the timer unless it fires in time.
func (s *Socket) checkDeadlinesLocked() {
	now, next := time.Since(s.loop.epoch), time.Duration(0)
	for _, d := range [...]*side{&s.in, &s.out} {
		switch {
		case d.by == 0:
		case d.by <= now:
			d.by, d.expired = 0, true
			d.wakeLocked()
		case next == 0 || d.by < next:
			next = d.by
		}
	}
	if next == 0 || s.timerAt != 0 && s.timerAt <= next {
		return
	}
	if s.timerAt = next; s.timer == nil {
		s.timer = time.AfterFunc(next-now, s.fire)
	} else {
		s.timer.Reset(next - now)
	}
}

func (s *Socket) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timerAt = 0; !s.closed {
		s.checkDeadlinesLocked()
	}
}

// errLocked returns why a side cannot be used; nil: it can.
func (s *Socket) errLocked(d *side) error {
	switch {
	case s.closed:
		return net.ErrClosed
	case d.expired, s.timerAt == 0 && d.by != 0 && d.by <= time.Since(s.loop.epoch):
		return os.ErrDeadlineExceeded
	}
	return nil
}

// RemoteAddr implements net.Conn.
func (s *Socket) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(s.remote) }

// LocalAddr implements net.Conn. It is the zero address after Close.
func (s *Socket) LocalAddr() net.Addr {
	local := &net.TCPAddr{}
	s.control(func(fd int) error {
		switch a, _ := syscall.Getsockname(fd); a := a.(type) {
		case *syscall.SockaddrInet4:
			local.IP, local.Port = a.Addr[:], a.Port
		case *syscall.SockaddrInet6:
			local.IP, local.Port = a.Addr[:], a.Port
		}
		return nil
	})
	return local
}

func (s *Socket) control(f func(fd int) error) error {
	if err := s.beginUse(); err != nil {
		return err
	}
	defer s.endUse()
	return f(int(s.fd))
}

// HoldNextWrite lets the kernel keep the end of the next write until another one, CloseWrite or Close, which must follow
// at once. They then share a packet.
func (s *Socket) HoldNextWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds = true
}

// CloseWrite is like that of net.TCPConn.
func (s *Socket) CloseWrite() error {
	return s.control(func(fd int) error { return syscall.Shutdown(fd, syscall.SHUT_WR) })
}

// SetLinger is like that of net.TCPConn, but sec must not be above 0.
func (s *Socket) SetLinger(sec int) error {
	var linger syscall.Linger
	if sec == 0 {
		linger.Onoff = 1
	}
	return s.control(func(fd int) error {
		return syscall.SetsockoptLinger(fd, syscall.SOL_SOCKET, syscall.SO_LINGER, &linger)
	})
}

// SetReadBuffer is like that of net.TCPConn.
func (s *Socket) SetReadBuffer(bytes int) error {
	return s.control(func(fd int) error { return syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_RCVBUF, bytes) })
}

// SyscallConn implements syscall.Conn.
func (s *Socket) SyscallConn() (syscall.RawConn, error) { return (*rawSocket)(s), nil }

type rawSocket Socket

func (r *rawSocket) Control(f func(fd uintptr)) error {
	return (*Socket)(r).control(func(fd int) error { f(uintptr(fd)); return nil })
}

func (r *rawSocket) Read(f func(fd uintptr) bool) error {
	r.in.turn.Lock()
	defer r.in.turn.Unlock()
	return (*Socket)(r).repeat(&r.in, inEvents, f)
}

func (r *rawSocket) Write(f func(fd uintptr) bool) error {
	r.out.turn.Lock()
	defer r.out.turn.Unlock()
	return (*Socket)(r).repeat(&r.out, syscall.EPOLLOUT, f)
}
