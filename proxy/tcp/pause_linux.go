package tcp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

const (
	// pauseTries is how often Pause empties and fills an accept queue, until its
	// own connection is the one that fills it.
	pauseTries = 5
	// pauseDialTimeout limits the time to open this connection, which goes to the
	// same host.
	pauseDialTimeout = 200 * time.Millisecond
	// maxBacklog requests the longest accept queue that the system allows
	// (net.core.somaxconn), as package net does.
	maxBacklog = 1<<16 - 1
)

// Pause delays new connections to addr until Resume. It does nothing if the
// listener has another address. It passes the connections that are already in the
// accept queue to serve. Do not call it and Resume at the same time.
//
// It shortens the accept queue to one entry and fills this entry itself. The
// kernel then drops the first packet of each new client, and the client sends it
// again after one second. Clients in the middle of the TCP handshake can lose
// their connection. See listen(2) and tcp(7).
func (l *Listener) Pause(addr netip.Addr, serve func(net.Conn)) error {
	at, err := netip.ParseAddrPort(l.Addr().String())
	if err != nil || l.paused.Load() != nil || !at.Addr().IsUnspecified() && at.Addr().Unmap() != addr.Unmap() {
		return err
	}
	p := &pause{resumed: make(chan struct{})}
	l.accepting.Lock()
	l.paused.Store(p)
	l.accepting.Unlock()
	if err := l.setBacklog(0); err != nil {
		return err
	}
	for range pauseTries {
		if err := l.serveQueue(p, serve); err != nil {
			return err
		}
		p.filler, err = net.DialTimeout("tcp", netip.AddrPortFrom(addr, at.Port()).String(), pauseDialTimeout)
		if err == nil {
			return nil
		}
		if late := net.Error(nil); !errors.As(err, &late) || !late.Timeout() { // after a timeout, a client has filled the queue first: serve it and try again
			return err
		}
	}
	return fmt.Errorf("new clients arrive faster than listener %q can accept them", l.name)
}

// Resume undoes Pause. It does nothing if new connections are not paused.
func (l *Listener) Resume(serve func(net.Conn)) {
	p := l.paused.Load()
	if p == nil {
		return
	}
	l.serveQueue(p, serve) // our own connection is the first in the queue
	l.setBacklog(maxBacklog)
	l.Listener.(*net.TCPListener).SetDeadline(time.Time{})
	if l.paused.CompareAndSwap(p, nil) {
		p.end()
	}
}

// RestoreQueue gives the accept queue its full length, unless l is paused. The socket can be from a process
// that has ended during a pause. Do not call it and Pause at the same time.
func (l *Listener) RestoreQueue() {
	if _, ok := l.Listener.(*net.TCPListener); ok && l.paused.Load() == nil {
		l.setBacklog(maxBacklog) // it fails only if the socket is closed
	}
}

// serveQueue serves the clients in the accept queue of a paused listener. It
// leaves the listener with a deadline in the past, so that it accepts no one
// else.
func (l *Listener) serveQueue(p *pause, serve func(net.Conn)) error {
	socket := l.Listener.(*net.TCPListener)
	for {
		socket.SetDeadline(time.Now().Add(time.Millisecond)) // with a deadline in the past, Accept would not look at the queue
		conn, err := socket.Accept()
		switch {
		case TimedOut(err):
			return nil
		case err != nil:
			return err
		case p.filler != nil && conn.RemoteAddr().String() == p.filler.LocalAddr().String():
			conn.Close()
		default:
			serve(conn)
		}
	}
}

// setBacklog sets the length of the accept queue to n+1.
func (l *Listener) setBacklog(n int) error {
	raw, err := l.Listener.(*net.TCPListener).SyscallConn()
	if err != nil {
		return err
	}
	if failed := raw.Control(func(fd uintptr) { err = syscall.Listen(int(fd), n) }); failed != nil {
		return failed
	}
	return os.NewSyscallError("listen", err)
}
