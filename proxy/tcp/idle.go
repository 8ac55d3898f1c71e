package tcp

import "net"

// IdleConn is a connection that an IdlePoller can watch.
type IdleConn interface {
	Socket() net.Conn
	MayIdle() bool // false: the connection must close; may be called by other goroutines
	Resume()       // there is data, or the IdlePoller ends: the connection needs a goroutine again; it must not block
	Expire()       // the idle time is over
}
