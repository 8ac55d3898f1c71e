//go:build !linux

package tcp

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// What package net cannot do works on Linux only. Elsewhere, bodies pass through
// buffers, and each idle connection keeps its goroutine.

// WriteReader is used on Linux only.
type WriteReader struct{}

func (*WriteReader) WriteRead(net.Conn, syscall.RawConn, []byte, *Buffer, bool) (sent int, writeErr, readErr error) {
	return 0, errors.ErrUnsupported, nil
}

// Direct returns c and nil.
func Direct(c net.Conn) (net.Conn, syscall.RawConn) { return c, nil }

// Silent reports whether a read from fd would block, which means no data, no end
// and no error. The socket must not be closed meanwhile.
func Silent(fd uintptr) bool {
	var b [1]byte
	_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return err == syscall.EAGAIN
}

// DiscardInput does nothing. A client may lose the response if the connection is
// reset.
func DiscardInput(net.Conn) {}

// LimitUnsent does nothing.
func LimitUnsent(net.Conn, int) {}

// Unacknowledged does not know.
func Unacknowledged(Stream) (pending bool, retransmits int) { return false, 0 }

// Unsent does not know.
func Unsent(Stream) (bytes int, sent int64) { return 0, 0 }

// LastSent does not know.
func LastSent(Stream) (since time.Duration, waits bool) { return 0, false }

// Backlog does not know.
func Backlog(*net.TCPListener) int { return 0 }

// DeferAccept does nothing.
func DeferAccept(*net.TCPListener, int) {}

func listenConfig(freeBind bool) *net.ListenConfig {
	if !freeBind {
		return &net.ListenConfig{}
	}
	return &net.ListenConfig{Control: func(string, string, syscall.RawConn) error {
		return errors.New("listening on an address that this host does not have works only on Linux")
	}}
}

// Pause always fails.
func (*Listener) Pause(netip.Addr, func(net.Conn)) error {
	return errors.New("cannot pause new connections on this operating system")
}

// Resume does nothing.
func (*Listener) Resume(func(net.Conn)) {}

// RestoreQueue does nothing.
func (*Listener) RestoreQueue() {}

// IdlePoller takes no connections.
type IdlePoller[C IdleConn] struct{}

func NewIdlePoller[C IdleConn]() *IdlePoller[C]    { return nil }
func (*IdlePoller[C]) Add(C, bool, time.Time) bool { return false }
func (*IdlePoller[C]) Run(context.Context)         {}
func (*IdlePoller[C]) ResumeIf(func(C) bool)       {}
func (*IdlePoller[C]) TakeIf(func(C) bool) []C     { return nil }

type pipe struct{ buffered int }

// TrySplice has nothing to try, because there are no pipes.
func TrySplice(time.Duration) error { return nil }

func newPipe() *pipe                                 { return nil }
func (*pipe) close()                                 {}
func (*pipe) fill(syscall.RawConn, int) (int, error) { return 0, errors.ErrUnsupported }
func (*pipe) writeTo(syscall.RawConn) error          { return errors.ErrUnsupported }
func (*pipe) read([]byte) (int, error)               { return 0, errors.ErrUnsupported }

// Loops exist on Linux only.
type Loops struct{}

func NewLoops(Mode, uint64) (*Loops, error) { return nil, nil }
func LoopCount(uint64) int                  { return 0 }
func (*Loops) Mode() (Mode, error)          { return Runtime, nil }
func (*Loops) Close()                       {}
func connect(ctx context.Context, address string, slow func()) (net.Conn, error) {
	return connectByNet(ctx, address, slow)
}

type acceptor struct{}

func (*acceptor) stop()                           {}
func (*Listener) UseLoops(*Loops)                 {}
func (*Listener) acceptSocket() (net.Conn, error) { return nil, errors.ErrUnsupported }

// Socket is never used here.
type Socket struct{ Stream }

func (*Socket) Watch(func()) bool   { return false }
func (*Socket) Unwatch() bool       { return false }
func (*Socket) MayHaveInput() bool  { return true }
func (*Socket) Silent() bool        { return true }
func (*Socket) Awaited() bool       { return true }
func (*Socket) Blocks() (_, _ bool) { return true, true }
func (*Socket) AtEnd() bool         { return false }
func (*Socket) SetNoWait(bool)      {}
func (*Socket) HoldNextWrite()      {}

// FillOrPass is Fill.
func (b *Buffer) FillOrPass(src, _ net.Conn, _ func([]byte)) error { return b.Fill(src) }
