package sqlconn

import (
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// lingerMin is the least time that an interrupted socket stays open.
const lingerMin = 100 * time.Millisecond

// socket is the network connection below a driver.
type socket struct {
	net.Conn
	isInterrupted atomic.Bool
	isGreeting    func(first []byte) bool // nil after the first bytes
	isForeign     bool                    // they were of another protocol
}

// Read implements net.Conn. It keeps another protocol from the drivers, which trust the lengths that they read: one
// panics, and the other takes a gigabyte for "HTTP/".
func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if n > 0 && s.isGreeting != nil {
		s.isForeign, s.isGreeting = !s.isGreeting(p[:n]), nil
	}
	if s.isForeign {
		return 0, net.ErrClosed
	}
	return n, err
}

// interrupt makes all reading and writing fail. The socket closes later, because PgBouncer ignores a request to cancel
// the query of a client that has gone.
func (s *socket) interrupt(linger time.Duration) {
	s.isInterrupted.Store(true)
	s.SetDeadline(time.Unix(1, 0))
	time.AfterFunc(max(linger, lingerMin), func() { s.Conn.Close() })
}

// Write implements net.Conn. A driver may have set a new deadline.
func (s *socket) Write(p []byte) (int, error) {
	if s.isInterrupted.Load() {
		return 0, net.ErrClosed
	}
	return s.Conn.Write(p)
}

// Close implements net.Conn.
func (s *socket) Close() error {
	if s.isInterrupted.Load() {
		return nil
	}
	return s.Conn.Close()
}

// SyscallConn lets the driver for MySQL see that the server has closed an idle connection.
func (s *socket) SyscallConn() (syscall.RawConn, error) {
	if c, ok := s.Conn.(syscall.Conn); ok {
		return c.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
