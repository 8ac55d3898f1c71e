package filter

import (
	"errors"
	"net"
	"syscall"
	"time"

	"jetway/proxy/tcp"
)

// serviceConn is a connection to a service. It takes no further request if something has arrived since the last response.
// Package fasthttp would take that for the next response, and so give a client the verdict about another one.
type serviceConn struct {
	net.Conn
	socket  net.Conn // below TLS, if there is any
	hasRead bool     // since the last Write
}

var errNotSilent = errors.New("it has closed a connection, or sent data without a request")

// Read implements net.Conn.
func (c *serviceConn) Read(b []byte) (int, error) {
	c.hasRead = true
	return c.Conn.Read(b)
}

// Write implements net.Conn.
func (c *serviceConn) Write(b []byte) (int, error) {
	if c.hasRead && !c.isSilent() {
		return 0, errNotSilent
	}
	c.hasRead = false
	return c.Conn.Write(b)
}

func (c *serviceConn) isSilent() bool {
	silent := true
	if s, ok := c.socket.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { silent = tcp.Silent(fd) }) // after an error, Write fails too
		}
	}
	if !silent || c.Conn == c.socket {
		return silent
	}
	// Package tls can have read ahead. Each request sets its own deadline afterwards.
	c.SetReadDeadline(time.Unix(1, 0))
	_, err := c.Conn.Read(make([]byte, 1))
	return tcp.TimedOut(err)
}
