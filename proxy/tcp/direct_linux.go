package tcp

import (
	"io"
	"net"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// direct is a TCP connection that calls recv(2) and send(2) directly, without
// informing the Go scheduler. The calls never block, and this makes them
// faster. One goroutine may read and one may write at the same time.
type direct struct {
	*net.TCPConn
	raw      syscall.RawConn
	recvFunc func(fd uintptr) bool
	sendFunc func(fd uintptr) bool
	in, out  ioState
}

// ioState is the state of one read or write.
type ioState struct {
	buf       []byte
	n         int
	errno     syscall.Errno
	pool      *sync.Pool // provides buf when there is data to read
	pooled    *[]byte
	sendFirst []byte // data to send before the read
	sent      int
}

// WriteReader sends a request and reads the beginning of the response. It can be
// used for many connections, one after the other, so that its memory stays in the
// CPU cache. The zero value is ready for use.
type WriteReader struct {
	ioState
	recvFunc func(fd uintptr) bool
}

// Direct returns a faster connection in place of c, and its RawConn for a
// WriteReader. It returns c and nil if c is not a TCP connection.
func Direct(c net.Conn) (net.Conn, syscall.RawConn) {
	if s, ok := c.(*Socket); ok {
		return s, (*rawSocket)(s)
	}
	t, ok := c.(*net.TCPConn)
	if !ok {
		return c, nil
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return c, nil
	}
	d := &direct{TCPConn: t, raw: raw}
	d.recvFunc, d.sendFunc = d.in.recv, d.out.send
	return d, raw
}

// Read implements net.Conn.
func (d *direct) Read(b []byte) (int, error) {
	d.in = ioState{buf: b}
	return d.in.read(d.raw, d.recvFunc)
}

// readPooled reads into a buffer from pool. It takes the buffer only when there
// is data. If it reads nothing, lent is nil.
func (d *direct) readPooled(pool *sync.Pool) (lent *[]byte, n int, err error) {
	d.in = ioState{pool: pool}
	n, err = d.in.read(d.raw, d.recvFunc)
	return d.in.pooled, n, err
}

// WriteRead writes b to c and then reads into an empty buffer, in one operation.
// This saves a failed read, because there can be no response before b is sent.
// It returns the number of bytes sent. With ifSilent, a Socket sends nothing unless it is silent, see ErrNotSilent.
func (r *WriteReader) WriteRead(c net.Conn, raw syscall.RawConn, b []byte, in *Buffer, ifSilent bool) (sent int, writeErr, readErr error) {
	if s, ok := c.(*Socket); ok {
		return s.writeRead(b, in, ifSilent)
	}
	if r.recvFunc == nil {
		r.recvFunc = r.recv
	}
	r.ioState = ioState{pool: in.Pool, sendFirst: b}
	got, readErr := r.read(raw, r.recvFunc)
	if sent = r.sent; sent == len(b) {
		in.setPooled(r.pooled, got)
		r.pooled = nil
		return sent, nil, readErr
	}
	if r.errno != 0 {
		return sent, r.errno, nil
	}
	rest, writeErr := c.Write(b[sent:]) // the socket accepts no more now, or the read deadline has passed
	return sent + rest, writeErr, nil
}

func (t *ioState) read(raw syscall.RawConn, step func(fd uintptr) bool) (int, error) {
	err := raw.Read(step)
	t.buf, t.sendFirst = nil, nil
	switch {
	case err != nil:
		return 0, err
	case t.errno != 0:
		return 0, t.errno
	case t.n == 0:
		return 0, io.EOF
	}
	return t.n, nil
}

// recv tries to read once. It returns false to wait until the socket has data.
func (t *ioState) recv(fd uintptr) bool {
	if len(t.sendFirst) > 0 {
		return !t.sendBeforeRead(fd)
	}
	if t.pool != nil {
		t.pooled = t.pool.Get().(*[]byte)
		t.buf = *t.pooled
	}
	t.n, t.errno = recv(fd, t.buf)
	if t.pool != nil && (t.errno != 0 || t.n == 0) {
		t.pool.Put(t.pooled)
		t.pooled, t.buf = nil, nil
	}
	return t.errno != syscall.EAGAIN
}

// sendBeforeRead reports whether everything was sent, so that the read can
// begin.
func (t *ioState) sendBeforeRead(fd uintptr) (allSent bool) {
	n, errno := send(fd, t.sendFirst)
	if errno != 0 && errno != syscall.EAGAIN {
		t.errno = errno
	}
	t.sent = n
	whole := n == len(t.sendFirst)
	t.sendFirst = nil
	return whole
}

// Write implements net.Conn.
func (d *direct) Write(b []byte) (int, error) {
	d.out = ioState{buf: b}
	err := d.raw.Write(d.sendFunc)
	t := &d.out
	t.buf = nil
	if err == nil && t.errno != 0 {
		err = t.errno
	}
	return t.n, err
}

// send writes as much as the socket accepts. It returns false to wait until it
// accepts more.
func (t *ioState) send(fd uintptr) bool {
	for t.n < len(t.buf) {
		n, errno := send(fd, t.buf[t.n:])
		if t.errno = errno; errno != 0 {
			return errno != syscall.EAGAIN
		}
		t.n += n
	}
	return true
}

// recv and send call recv(2) and send(2) directly, because the functions of
// package syscall allocate an address.
func recv(fd uintptr, b []byte) (int, syscall.Errno) {
	return call(syscall.SYS_RECVFROM, fd, b, 0)
}

func send(fd uintptr, b []byte) (int, syscall.Errno) {
	return call(syscall.SYS_SENDTO, fd, b, syscall.MSG_NOSIGNAL)
}

func call(trap, fd uintptr, b []byte, flags uintptr) (int, syscall.Errno) {
	if len(b) == 0 {
		return 0, 0
	}
	for {
		n, _, errno := syscall.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), flags, 0, 0)
		switch errno {
		case 0:
			return int(n), 0
		case syscall.EINTR:
		default:
			return 0, errno
		}
	}
}

// Silent reports whether a read from fd would block, which means no data, no end
// and no error. The socket must not be closed meanwhile.
func Silent(fd uintptr) bool {
	var b [1]byte
	_, errno := call(syscall.SYS_RECVFROM, fd, b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return errno == syscall.EAGAIN
}

// DiscardInput reads the data that has arrived on c, without waiting for more.
// If a socket is closed with unread data, the kernel sends a reset, and the
// client may then drop the response.
func DiscardInput(c net.Conn) {
	d, raw := Direct(c)
	if own, is := c.(*direct); is {
		raw = own.raw
	} else if raw == nil {
		return
	}
	d.SetReadDeadline(time.Time{}) // with a deadline in the past, Read would not look at the socket
	raw.Read(func(fd uintptr) bool {
		var b [4096]byte
		recv(fd, b[:])
		return true
	})
}
