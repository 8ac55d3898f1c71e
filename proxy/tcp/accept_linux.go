package tcp

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"syscall"
	"unsafe"
)

// acceptor accepts connections for event loops. That needs fewer system calls and objects than package net.
type acceptor struct {
	events   *Socket // has the descriptor of the listener
	drained  bool    // the queue was empty after TCP_NODELAY was set
	inherits bool    // new connections have TCP_NODELAY
	try      func(fd uintptr) bool

	address syscall.RawSockaddrAny
	fd      int
	errno   syscall.Errno
	paused  *pause
}

// UseLoops makes Accept return Sockets. Call it before Accept. ls can be nil.
func (l *Listener) UseLoops(ls *Loops) {
	t, ok := l.Listener.(*net.TCPListener)
	if ls == nil || !ok {
		return
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return
	}
	raw.Control(func(fd uintptr) {
		if fd >= descriptorsMax {
			return
		}
		syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1) // see inherits
		l.loops = &acceptor{events: ls.newSocket(int(fd), netip.AddrPort{})}
		l.loops.events.borrowed, l.loops.try = true, l.tryAccept
	})
}

// tryAccept reports whether Accept need not wait.
func (l *Listener) tryAccept(fd uintptr) bool {
	a := l.loops
	l.accepting.Lock()
	defer l.accepting.Unlock()
	if a.paused, a.errno = l.paused.Load(), 0; a.paused != nil || l.closed {
		return a.paused != nil
	}
	for {
		size := uint32(syscall.SizeofSockaddrAny)
		n, _, errno := syscall.RawSyscall6(syscall.SYS_ACCEPT4, fd, uintptr(unsafe.Pointer(&a.address)), uintptr(unsafe.Pointer(&size)), syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0, 0)
		if errno != syscall.EINTR && errno != syscall.ECONNABORTED {
			a.fd, a.errno, a.drained = int(n), errno, a.drained || errno == syscall.EAGAIN
			return errno != syscall.EAGAIN
		}
	}
}

func (l *Listener) acceptSocket() (net.Conn, error) {
	a := l.loops
	for {
		if err := a.events.repeat(&a.events.in, inEvents, a.try); err != nil {
			return nil, err
		}
		if a.paused == nil {
			break
		}
		<-a.paused.resumed
	}
	if a.errno == 0 && a.fd >= descriptorsMax {
		syscall.Close(a.fd)
		a.errno = syscall.EMFILE
	}
	if a.errno != 0 {
		return nil, os.NewSyscallError("accept4", a.errno)
	}
	if !a.inherits { // those that were in the queue of an earlier process do not
		has, _ := syscall.GetsockoptInt(a.fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY)
		a.inherits = has != 0 && a.drained
		syscall.SetsockoptInt(a.fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1)
	}
	v4, v6 := (*syscall.RawSockaddrInet4)(unsafe.Pointer(&a.address)), (*syscall.RawSockaddrInet6)(unsafe.Pointer(&a.address))
	addr := netip.AddrFrom4(v4.Addr)
	if v6.Family == syscall.AF_INET6 {
		addr = netip.AddrFrom16(v6.Addr)
	}
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&v4.Port))[:])
	return a.events.loop.newSocket(a.fd, netip.AddrPortFrom(addr, port)), nil
}

// stop ends Accept. Afterwards the descriptor of the listener can be closed.
func (a *acceptor) stop() {
	if a != nil {
		a.events.Close()
	}
}
