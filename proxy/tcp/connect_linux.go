package tcp

import (
	"context"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// connect opens a Socket if ctx has loops and the address is a plain one. Otherwise package net does the work.
func connect(ctx context.Context, address string) (net.Conn, error) {
	ls, _ := ctx.Value(loopsKey{}).(*Loops)
	to, err := netip.ParseAddrPort(address)
	if ls == nil || err != nil || to.Addr().Zone() != "" {
		return connectByNet(ctx, address)
	}
	s, err := ls.connect(ctx, netip.AddrPortFrom(to.Addr().Unmap(), to.Port()))
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	return s, nil
}

func (ls *Loops) connect(ctx context.Context, to netip.AddrPort) (_ *Socket, err error) {
	family, address := syscall.AF_INET6, syscall.Sockaddr(&syscall.SockaddrInet6{Port: int(to.Port()), Addr: to.Addr().As16()})
	if to.Addr().Is4() {
		family, address = syscall.AF_INET, &syscall.SockaddrInet4{Port: int(to.Port()), Addr: to.Addr().As4()}
	}
	fd, err := syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err == nil && fd >= descriptorsMax {
		syscall.Close(fd)
		err = syscall.EMFILE
	}
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	for _, o := range [...]struct{ level, name, value int }{
		{syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1},
		{syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1},
		{syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, int(probeAfter / time.Second)},
		{syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, int(probeEvery / time.Second)},
		{syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT, probes},
	} {
		syscall.SetsockoptInt(fd, o.level, o.name, o.value) // optional, as in package net
	}
	s := ls.newSocket(fd, to)
	s.in.ready = false
	stop := context.AfterFunc(ctx, func() { s.Close() })
	var failure error
	err = s.repeat(&s.out, inEvents|syscall.EPOLLOUT, func(fd uintptr) bool { // a repeated call tells the result
		failure = syscall.Connect(int(fd), address)
		return failure != syscall.EINPROGRESS && failure != syscall.EALREADY && failure != syscall.EINTR
	})
	switch stop(); {
	case ctx.Err() == context.DeadlineExceeded:
		err = os.ErrDeadlineExceeded
	case ctx.Err() != nil:
		err = ctx.Err()
	case err != nil:
	case failure != nil && failure != syscall.EISCONN:
		err = os.NewSyscallError("connect", failure)
	case s.LocalAddr().(*net.TCPAddr).AddrPort() == to: // nobody listens, and the kernel has chosen that port for this end
		err = os.NewSyscallError("connect", syscall.ECONNREFUSED)
	default:
		s.mu.Lock()
		err = s.registerLocked(inEvents) // MayHaveInput needs it
		s.mu.Unlock()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}
