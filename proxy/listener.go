package proxy

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"jetway/internal/sharedkey"
	"jetway/internal/systemd"
	"jetway/proxy/certs"
	"jetway/proxy/tcp"
)

// listener accepts clients on one address. It keeps its socket when a reload
// changes its configuration.
type listener struct {
	state   atomic.Pointer[listenerState]
	socket  *tcp.Listener
	removed atomic.Bool // removed by a reload: its connections close after their request
}

// listenerState is the configuration of a listener, with its certificates
// loaded.
type listenerState struct {
	ListenerConfig
	tls            *tls.Config // nil: plain HTTP
	certs          *certs.Store
	publicPortText string // PublicPort in decimal
	altSvc         string // the line that offers HTTP/3; empty: none
	siteKeys       [][]byte

	// outdated is set when the listener begins to check new connections in another way. The states until then share it.
	outdated *atomic.Bool
}

// checksClientsLike reports whether both accept the same connections, and believe the same of them, see clientConn.setUp.
func (st *listenerState) checksClientsLike(other *listenerState) bool {
	if st.ProxyProtocol != other.ProxyProtocol || st.TLSInFront != other.TLSInFront {
		return false
	}
	a, b := st.tls, other.tls
	if a == nil || b == nil {
		return a == b
	}
	return a.ClientAuth == b.ClientAuth && a.ClientCAs.Equal(b.ClientCAs) && slices.EqualFunc(st.siteKeys, other.siteKeys, bytes.Equal)
}

// useState gives a listener another state. A connection is checked only at its beginning, so if that check changes, open ones
// close after their request.
func (s *Server) useState(l *listener, st *listenerState) {
	before := l.state.Load()
	if before == st {
		return
	}
	if before != nil && st.checksClientsLike(before) {
		st.outdated = before.outdated
	}
	if l.state.Store(st); before != nil && before.outdated != st.outdated {
		before.outdated.Store(true)
		s.wakeIdle(func(c *clientConn) bool { return c.outdated == before.outdated })
	}
}

// wakeIdle makes idle connections look whether they must close.
func (s *Server) wakeIdle(which func(*clientConn) bool) {
	s.idleConns.ResumeIf(which)
	s.conns.closeIdleIf(which)
}

func (s *Server) newListener(lc ListenerConfig) (*listener, error) {
	state, err := s.newListenerState(lc, nil)
	if err != nil {
		return nil, err
	}
	l := &listener{}
	l.state.Store(state)
	return l, nil
}

// newListenerState loads the configuration of a listener. before is the one
// that it replaces; nil for a new listener.
func (s *Server) newListenerState(lc ListenerConfig, before *listenerState) (*listenerState, error) {
	st := &listenerState{ListenerConfig: lc, outdated: new(atomic.Bool)}
	if st.PublicPort == 0 {
		_, port, err := net.SplitHostPort(lc.Address)
		if err != nil {
			return nil, fmt.Errorf("cannot listen on %q: %w", lc.Address, err)
		}
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("cannot listen on %q: port %q is not a number up to 65535", lc.Address, port)
		}
		st.PublicPort = uint16(n)
	}
	st.publicPortText = strconv.Itoa(int(st.PublicPort))
	var err error
	if lc.SiteKeyFile != "" {
		if st.siteKeys, err = readSiteKeys(lc.SiteKeyFile); err == nil {
			st.tls, err = sharedkey.Sites.TLS(st.siteKeys)
		}
		return st, err
	}
	if lc.TLS == nil {
		return st, nil
	}
	if before == nil {
		before = &listenerState{}
	}
	if st.certs, err = certs.NewStore(lc.Name, lc.TLS.Certificates, before.certs, s.log); err != nil {
		return nil, err
	}
	if st.certs.Ordered, st.certs.Added = &s.ordered, s.addedCertificates(lc); lc.OnlyAdded {
		st.certs.Ordered = &certs.Ordered{}
	}
	if st.tls, err = newServerTLS(&lc, st.certs, before); err == nil {
		st.tls.GetConfigForClient = refusingLongNames(s.askingForCertificate(st))
	}
	return st, err
}

// takeOver uses the socket of the previous process, if there is one.
func (l *listener) takeOver(m *systemd.Manager) {
	st := l.state.Load()
	if socket := m.Listener(st.Address); socket != nil {
		l.socket = tcp.Use(st.Name, socket)
	}
}

// bind binds the listener, unless it has a socket.
func (l *listener) bind() (err error) {
	if st := l.state.Load(); l.socket == nil {
		l.socket, err = tcp.Listen(st.Name, st.Address, st.FreeBind)
	}
	return err
}

// closeAll closes listeners. Those that are not bound stay as they are.
func closeAll(list []*listener) {
	for _, l := range list {
		if l.socket != nil {
			l.socket.Close() // an error would mean that it is closed already
		}
	}
}

const (
	backoffMin = 5 * time.Millisecond
	backoffMax = time.Second
)

// run accepts clients until the socket is closed. After other errors, such as a
// lack of descriptors, it waits and tries again.
func (l *listener) run(s *Server) {
	backoff := backoffMin
	var logs failureLogLimiter // at the limit, each connection that ends lets one more in
	var brake acceptBrake
	for {
		brake.wait(s)
		conn, err := l.socket.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			s.stats.acceptErrors.Add(1)
			if backoff == backoffMin {
				logs.warn(&s.log).Err(err).Str("listener", l.state.Load().Name).Msg("cannot accept connections; retrying")
			}
			time.Sleep(backoff)
			backoff = min(2*backoff, backoffMax)
			continue
		}
		backoff = backoffMin
		l.serveAccepted(s, conn)
	}
}

// serveAccepted serves an accepted client, unless a limit is reached.
func (l *listener) serveAccepted(s *Server, conn net.Conn) {
	c := newClientConn(s, l, conn)
	if !s.admit(c) {
		return
	}
	c.setWaitingForClientSince(time.Now())
	c.addMemory(connMemory)
	s.workers.serve(c.shardKey, c)
}

// admit counts a new connection. If a limit is reached, it refuses it and returns false.
func (s *Server) admit(c *clientConn) bool {
	s.stats.acceptedConnections.Add(1)
	cfg := s.activeConfig.Load()
	switch s.freeDescriptors(cfg); {
	case s.memory.full.Load():
		c.refuseConnection(outOfMemory)
	case !s.conns.add(c, cfg.connectionsMax):
		c.refuseConnection(tooManyConnections)
	default:
		return true
	}
	return false
}

// PauseNewConnections delays new connections to addr until you call
// ResumeNewConnections. Open connections continue. It needs no privileges and
// is safe for concurrent use. It works on Linux only.
func (s *Server) PauseNewConnections(addr netip.Addr) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		if l.socket == nil {
			continue
		}
		if err := l.socket.Pause(addr, func(c net.Conn) { l.serveAccepted(s, c) }); err != nil {
			s.resumeNewConnectionsLocked()
			return fmt.Errorf("cannot pause new connections to %q: %w", addr, err)
		}
	}
	return nil
}

// ResumeNewConnections undoes PauseNewConnections. It does nothing if new
// connections are not paused.
func (s *Server) ResumeNewConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumeNewConnectionsLocked()
}

func (s *Server) resumeNewConnectionsLocked() {
	for _, l := range s.listeners {
		if l.socket != nil {
			l.socket.Resume(func(c net.Conn) { l.serveAccepted(s, c) })
		}
	}
}

// staysAs reports whether a new configuration means this listener. The address is not enough, because several can have port 0.
func (l *listener) staysAs(next ListenerConfig) bool {
	st := l.state.Load()
	return next.Address == st.Address && next.Name == st.Name
}
