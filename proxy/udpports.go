package proxy

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/systemd"
	"jetway/proxy/http3"
	"jetway/proxy/tcp"
)

// This file opens, closes and passes on the UDP ports of listeners with http3.

// udpPort is the UDP port of a listener. All its clients use one socket. So unlike that for TCP, it stays
// open after a reload has removed it, until they have left. Another reload can use it again.
type udpPort struct {
	*http3.Port
	server    *Server
	admitting sync.Mutex               // held while a connection is added
	listener  atomic.Pointer[listener] // nil: it accepts no connections
	conns     atomic.Int64

	// Server.mu guards these.
	isKept  bool        // by the service manager
	cutting *time.Timer // ends the clients that have stayed; nil: it never had to
}

const (
	// altSvcSeconds is how long a client remembers that there is HTTP/3.
	altSvcSeconds = 3600
	// udpBufferMin is the buffer, as Linux reports it, below which a busy port loses packets.
	udpBufferMin = 4 << 20
	// udpLink begins the name under which the next process gets the link of a port.
	udpLink = systemd.Packets + "link "
)

// UseHTTP3Secret says where the secret for a new UDP port comes from, see http3.Port.Start. Call it before Listen.
func (s *Server) UseHTTP3Secret(secret func() [32]byte) { s.http3Secret = secret }

func (s *Server) addUDPPortLocked(address string, socket *net.UDPConn, previous *net.UnixConn) {
	p := &udpPort{server: s}
	p.Port = http3.NewPort(socket, previous, p)
	if s.udpPorts == nil {
		s.udpPorts = map[string]*udpPort{}
	}
	s.udpPorts[address] = p
}

// takeOverUDPLocked uses the socket of the previous process, if there is one.
func (s *Server) takeOverUDPLocked(st *listenerState) {
	if !st.HTTP3 {
		return
	}
	if socket, ok := s.serviceManager.Take(systemd.Packets + st.Address).(*net.UDPConn); ok {
		previous, _ := s.serviceManager.Take(udpLink + st.Address).(*net.UnixConn)
		s.addUDPPortLocked(st.Address, socket, previous)
	}
}

// bindUDPLocked binds the port that a bound listener needs with the state st, which no request uses yet.
func (s *Server) bindUDPLocked(l *listener, st *listenerState) error {
	if !st.HTTP3 || l.socket == nil {
		return nil
	}
	bound := l.socket.Addr().(*net.TCPAddr).Port // the configuration can have 0
	if s.udpPorts[st.Address] == nil {
		host, _, _ := net.SplitHostPort(st.Address)
		socket, err := tcp.ListenUDP(st.Name, net.JoinHostPort(host, strconv.Itoa(bound)), st.FreeBind)
		if err != nil {
			return err
		}
		s.addUDPPortLocked(st.Address, socket, nil)
	}
	if st.PublicPort != 0 {
		bound = int(st.PublicPort)
	}
	st.altSvc = fmt.Sprintf("Alt-Svc: h3=\":%d\"; ma=%d\r\n", bound, altSvcSeconds)
	return nil
}

// useUDPPortsLocked makes the ports serve the listeners as they are now. Clients of the others must leave.
func (s *Server) useUDPPortsLocked() {
	if s.startAccepting == nil {
		return
	}
	for address, p := range s.udpPorts {
		l := s.listenerWithHTTP3Locked(address)
		if p.listener.Load() == l {
			continue
		}
		if p.serveFor(l); p.cutting != nil {
			p.cutting.Stop()
		}
		if l == nil {
			isLeft := func(c *clientConn) bool {
				h, ok := c.socket.(*http3.Conn)
				return ok && h.Port() == p.Port && p.listener.Load() == nil
			}
			s.conns.closeIdleIf(isLeft)
			p.cutting = time.AfterFunc(s.activeConfig.Load().Timeouts.Drain, func() {
				if !s.draining.Load() { // a stop has its own time
					s.conns.closeIf(isLeft)
				}
			})
			continue
		}
		var secret [32]byte
		if rand.Read(secret[:]); s.http3Secret != nil {
			secret = s.http3Secret()
		}
		if err := p.Start(secret); err != nil {
			s.log.Error().Err(err).Str("listener", l.state.Load().Name).Msg("cannot serve HTTP/3; clients use TCP")
		}
		p.isKept = s.serviceManager.Keep(p.Socket(), systemd.Packets+address) == nil // an error is the same as for TCP, and was logged
	}
	s.closeUnusedUDPPortsLocked()
}

func (s *Server) listenerWithHTTP3Locked(address string) *listener {
	for _, l := range s.listeners {
		if st := l.state.Load(); st.HTTP3 && st.Address == address {
			return l
		}
	}
	return nil
}

// serveFor gives new connections to l. After it has returned, none begins for another listener.
func (p *udpPort) serveFor(l *listener) {
	p.admitting.Lock()
	defer p.admitting.Unlock()
	p.listener.Store(l)
}

func (p *udpPort) connEnded() {
	if p.conns.Add(-1) == 0 && p.listener.Load() == nil {
		p.server.mu.Lock()
		defer p.server.mu.Unlock()
		p.server.closeUnusedUDPPortsLocked()
	}
}

// closeUnusedUDPPortsLocked closes the ports that have neither a listener nor clients.
func (s *Server) closeUnusedUDPPortsLocked() {
	for address, p := range s.udpPorts {
		if p.conns.Load() == 0 && s.listenerWithHTTP3Locked(address) == nil {
			if p.isKept {
				s.serviceManager.Release(systemd.Packets + address)
			}
			p.Close()
			delete(s.udpPorts, address)
		}
	}
}

func (s *Server) closeUDPPortsLocked() {
	for _, p := range s.udpPorts {
		p.Close()
	}
	s.udpPorts = nil
}

// addUDPSocketsLocked adds what the next process needs to take the ports over. Call passed when it has started, also after an error.
func (s *Server) addUDPSocketsLocked(sockets map[string]io.Closer) (passed func(), err error) {
	var links []io.Closer
	passed = func() {
		for _, link := range links {
			link.Close()
		}
	}
	for address, p := range s.udpPorts {
		link, err := p.NewLink()
		if err != nil {
			return passed, fmt.Errorf("cannot pass the UDP socket of %s to the new process: %w", address, err)
		}
		links = append(links, link)
		sockets[systemd.Packets+address], sockets[udpLink+address] = p.Socket(), link
	}
	return passed, nil
}

// udpBufferWarning says that the kernel's buffers are too small for HTTP/3; "": they are not.
func (s *Server) udpBufferWarning() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.udpPorts {
		if n := p.BufferBytes(); p.listener.Load() != nil && n < udpBufferMin {
			return fmt.Sprintf("the kernel buffers only %d KiB for HTTP/3, so packets are lost under load; "+
				"run sysctl -w net.core.rmem_max=7500000 net.core.wmem_max=7500000, then jetway upgrade", n>>10)
		}
	}
	return ""
}
