package admin

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"strconv"
	"sync"
	"sync/atomic"

	"jetway/app/order"
)

// operatorListener accepts connections on the admin socket and notes which user
// each one belongs to. It has its own limit of connections, so that clients of the
// TCP address cannot keep operators out.
type operatorListener struct {
	net.Listener
	open    atomic.Int64
	refused *atomic.Uint64
	auth    *atomic.Pointer[auth]
}

// operatorConnsMax is the largest number of connections on the admin socket.
const operatorConnsMax = 128

// operatorConn is a connection on the admin socket.
type operatorConn struct {
	net.Conn
	uid   int    // of the client; -1: unknown
	group int    // admin.group when it was accepted
	leave func() // frees the place of the connection; once
}

func (c *operatorConn) Close() error {
	c.leave()
	return c.Conn.Close()
}

func (l *operatorListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.open.Add(1) <= operatorConnsMax {
			return &operatorConn{c, clientUID(c), l.auth.Load().socketGroup, sync.OnceFunc(func() { l.open.Add(-1) })}, nil
		}
		l.open.Add(-1)
		l.refused.Add(1)
		c.Close()
	}
}

func isOnSocket(r *http.Request) bool {
	_, ok := r.Context().Value(connKey{}).(*operatorConn)
	return ok
}

// socketUser returns the operator who sent a request on the admin socket. The kernel checks only new connections, so one that a
// group has let in counts no longer than that group.
func (a *auth) socketUser(r *http.Request) (operator, bool) {
	c, ok := r.Context().Value(connKey{}).(*operatorConn)
	if !ok || c.group >= 0 && c.group != a.socketGroup && c.uid != 0 && c.uid != os.Geteuid() {
		return operator{}, false
	}
	return operator{uid: c.uid, onSocket: true, scope: order.ScopeAll}, true
}

// userName returns a text such as "alice (uid 1000)". The lookup can take long if
// users are in a directory service.
func userName(uid int) string {
	if uid < 0 {
		return "a user of this machine"
	}
	id := strconv.Itoa(uid)
	if u, err := user.LookupId(id); err == nil {
		return fmt.Sprintf("%s (uid %s)", u.Username, id)
	}
	return "uid " + id
}
