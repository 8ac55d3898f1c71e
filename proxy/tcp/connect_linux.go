package tcp

import (
	"context"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// connect opens a Socket if ctx has loops and the address is a plain one. Otherwise package net does the work. It
// calls slow, which can be nil, if there is no result after secondDialDelay.
func connect(ctx context.Context, address string, slow func()) (net.Conn, error) {
	ls, _ := ctx.Value(loopsKey{}).(*Loops)
	to, err := netip.ParseAddrPort(address)
	if ls == nil || err != nil || to.Addr().Zone() != "" {
		return connectByNet(ctx, address, slow)
	}
	s, err := ls.connect(ctx, netip.AddrPortFrom(to.Addr().Unmap(), to.Port()), slow)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	return s, nil
}

func (ls *Loops) connect(ctx context.Context, to netip.AddrPort, slow func()) (_ *Socket, err error) {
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
	switch err = s.awaitConnection(ctx, address, slow); {
	case err != nil:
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

// awaitConnection connects. When a time is over, the kernel has the last word: if this process is so busy that it is late,
// the member is not to blame, and more attempts would only make it busier.
func (s *Socket) awaitConnection(ctx context.Context, address syscall.Sockaddr, slow func()) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	var failure error
	ended := func(fd uintptr) bool { // a repeated call tells the result
		failure = syscall.Connect(int(fd), address)
		return failure != syscall.EINPROGRESS && failure != syscall.EALREADY && failure != syscall.EINTR
	}
	if slow != nil {
		s.SetWriteDeadline(time.Now().Add(secondDialDelay))
	}
	woken := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { s.SetWriteDeadline(time.Unix(1, 0)); close(woken) })
	defer func() {
		if !stop() {
			<-woken
		}
		s.SetWriteDeadline(time.Time{})
	}()
	for {
		err := s.repeat(&s.out, inEvents|syscall.EPOLLOUT, ended)
		if err != nil && !TimedOut(err) {
			return err
		}
		hasEnded := err == nil
		if !hasEnded {
			s.SetWriteDeadline(time.Time{})
			s.control(func(fd int) error { hasEnded = ended(uintptr(fd)); return nil })
		}
		switch {
		case hasEnded && (failure == nil || failure == syscall.EISCONN):
			return nil
		case hasEnded:
			return os.NewSyscallError("connect", failure)
		case ctx.Err() != nil:
			return contextError(ctx)
		}
		slow()
	}
}

func contextError(ctx context.Context) error {
	if ctx.Err() == context.DeadlineExceeded {
		return os.ErrDeadlineExceeded
	}
	return ctx.Err()
}
