package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// Listener accepts TCP connections.
type Listener struct {
	net.Listener
	name   string
	paused atomic.Pointer[pause] // nil: new connections are not paused
	loops  *acceptor             // nil: package net accepts

	accepting sync.Mutex // held while loops accepts one; guards closed
	closed    bool
}

// pause is the state of a listener whose new connections are paused.
type pause struct {
	filler  net.Conn      // our own connection, which fills the accept queue; nil: not yet
	resumed chan struct{} // closed when the listener accepts connections again
}

// Listen binds an address. With freeBind, this host need not have it yet, for
// example a virtual address that another host holds now. name is for messages.
func Listen(name, address string, freeBind bool) (*Listener, error) {
	socket, err := listenConfig(freeBind).Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %q (listener %q): %w%s", address, name, err, cureFor(err))
	}
	return Use(name, socket), nil
}

// ListenUDP is Listen for the UDP port of a listener.
func ListenUDP(name, address string, freeBind bool) (*net.UDPConn, error) {
	socket, err := listenConfig(freeBind).ListenPacket(context.Background(), "udp", address)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %q with UDP (http3 of listener %q): %w%s", address, name, err, strings.Replace(cureFor(err), "-ltnp", "-lunp", 1))
	}
	return socket.(*net.UDPConn), nil
}

// cureFor says what an operator can do against an error of Listen.
func cureFor(err error) string {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return `; "ss -ltnp" shows the process that uses the port`
	case errors.Is(err, syscall.EACCES):
		return "; ports below 1024 need root or the capability CAP_NET_BIND_SERVICE"
	}
	return ""
}

// Use returns a Listener for a socket that is already bound.
func Use(name string, socket net.Listener) *Listener { return &Listener{Listener: socket, name: name} }

// Accept implements net.Listener. While new connections are paused, it waits.
func (l *Listener) Accept() (net.Conn, error) {
	if l.loops != nil {
		return l.acceptSocket()
	}
	for {
		c, err := l.Listener.Accept()
		p := l.paused.Load()
		if err == nil || p == nil && !TimedOut(err) { // a timeout without a pause: it has just ended
			return c, err
		}
		if p != nil {
			<-p.resumed
		}
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.accepting.Lock()
	l.closed = true
	l.accepting.Unlock()
	l.loops.stop()
	err := l.Listener.Close()
	l.paused.Swap(nil).end()
	return err
}

// end makes the listener accept connections again. Call it only once.
func (p *pause) end() {
	if p == nil {
		return
	}
	if p.filler != nil {
		p.filler.Close()
	}
	close(p.resumed)
}
