package proxy

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"jetway/internal/connlimit"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/proxy/http2"
	"jetway/proxy/tcp"
)

const (
	// headBuffer is the initial size of a client connection's read buffer. It
	// grows up to limits.header_bytes.
	headBuffer = 4 << 10
	// smallHeadBuffer is the size of the one that a short request without a body keeps.
	smallHeadBuffer = http2.SmallBuffer
	// bufferSize is the size of the pooled buffers for bodies and responses.
	bufferSize = 16 << 10
	// largeBufferSize is the size of the pooled buffers for long bodies.
	largeBufferSize = 64 << 10
	// lingerIdle and lingerMax limit how long Jetway reads from a connection
	// before it closes it, if the client may still be sending: until it is silent
	// for lingerIdle, at most lingerMax. Without this the client could get a TCP
	// reset instead of the response. Many clients look for a response only after
	// they have sent a whole body, so the number of bytes has no limit.
	lingerIdle = time.Second
	lingerMax  = 30 * time.Second
)

// clientConn is one client connection. A goroutine runs Serve whenever it has something to do.
type clientConn struct {
	server                *Server
	listener              *listener
	outdated              *atomic.Bool // see listenerState; nil: no listener has accepted it
	socket                net.Conn     // as accepted; other goroutines may close or wake it
	stream                tcp.Conn     // for reading and writing: the socket, or TLS on top of it
	tls                   bool
	shardKey              uint32 // random, to spread connections over shards
	addr                  netip.Addr
	addrText              string
	in                    tcp.Buffer
	sni                   string              // server name of the TLS handshake, lower case
	cert                  *clientCert         // nil: the client has shown none
	shown                 []*x509.Certificate // for filter.ClientCert
	tlsInFrontPort        uint16              // the port at which a proxy in front of Jetway has ended TLS; 0: none has
	fromSite              bool                // the client is a load balancer of another site: it has the site key
	consent               filter.Consent      // with background
	background            bool                // there is no client, see repeatInBackground
	awaitsCertificate     bool                // the TLS certificate was self-signed, until the authority has issued one
	sourceNetwork         netip.Prefix        // for which connSet has counted it; zero: not yet
	headerRulesConfig     *activeConfig       // the configuration that headerRules belong to
	headerRules           http1.Rules
	waitingForClientSince atomic.Int64  // since when Jetway waits for the client, in Unix nanoseconds; 0: it does not
	estimatedMemory       atomic.Int64  // its estimated memory in bytes, see memoryBudget
	closedFor             atomic.Uint32 // the fault for which Jetway has closed it, also with a request; 0: it has not
	awaitsRequest         atomic.Bool   // waits for a request
	hadRequest            atomic.Bool   // has had a request
	parked                bool          // Serve ends or has ended, because the connection waits without a goroutine
	awake                 bool          // estimatedMemory has awakeMemory
	resume                func()        // Resume, without an allocation
	returnsSoon           bool          // it has left the tcp.IdlePoller within moveToPollerAfter, so moving there does not pay
	idleUntil             time.Time     // when Jetway closes the idle connection
	requestCount          int           // number of requests
	recentTime            time.Time     // a recent time, at most about clientWatchDelay old, to save readings of the clock
	left                  atomic.Bool   // the client has closed the connection
	mayGetEmptyLine       bool          // once after each request; some clients end a body with it, and the connection stays idle
	lingerOnClose         bool          // the client may still be sending
	resetsOnClose         bool          // see resetOnClose
	headerReadTime        time.Duration // time to receive the request headers; 0: they came in one piece

	memberConn *memberConn // the connection on which a member has logged in this client; nil: none
	hook       closeHook

	http2   atomic.Pointer[http2.Conn] // nil: the client uses HTTP/1.1
	carrier *clientConn                // the HTTP/2 connection of which this is a stream; nil: it is none
}

func newClientConn(s *Server, l *listener, conn net.Conn) *clientConn {
	return &clientConn{server: s, listener: l, outdated: l.state.Load().outdated, socket: conn, stream: tcp.Conn{Conn: conn},
		addr: connlimit.AddrOf(conn.RemoteAddr()), shardKey: rand.Uint32()}
}

// fill reads once from the client. The read buffer can grow up to limit bytes.
func (c *clientConn) fill(limit int) error {
	grown, err := c.in.Reserve(limit)
	if err != nil {
		return err
	}
	if grown > 0 {
		c.addMemory(int64(grown))
	}
	return c.in.Fill(c.stream.Conn)
}

// Serve handles the connection until it ends or is parked.
func (c *clientConn) Serve() {
	s := c.server
	over := true
	s.connsWithGoroutine.Add(1)
	defer func() {
		s.connsWithGoroutine.Add(-1)
		s.logPanic("client connection", recover())
		if over {
			c.closeAndRemove()
		}
	}()
	c.countAwake()
	if c.in.Pool == nil && !c.setUp() {
		return
	}
	socket, hasLoop := c.socket.(*tcp.Socket)
	if !c.tls && !hasLoop {
		c.stream.Conn, _ = tcp.Direct(c.socket)
	}
	for c.http2.Load() == nil && c.serveRequest() {
	}
	if h := c.http2.Load(); h != nil {
		c.serveHTTP2(h)
	} else if c.parked {
		c.limitMemberConns()
		c.countAsleep()
	}
	if !c.parked {
		return
	}
	c.in.Release()
	over = false // soon another goroutine may own the connection
	if hasLoop {
		c.watch(socket)
		return
	}
	if !c.tls {
		c.stream.Conn = c.socket // the faster one costs memory
	}
	if !s.idleConns.Add(c, c.requestCount > 0, c.idleUntil) {
		c.Expire()
	}
}

// watch serves a parked connection again when its read would end. So deadlines and Close wake it like one with a goroutine.
func (c *clientConn) watch(socket *tcp.Socket) {
	if c.resume == nil {
		c.resume = c.Resume
	}
	if !socket.Watch(c.resume) {
		c.Resume()
	}
}

// fillOrPark is fill, but sets c.parked in place of a wait if the connection has an event loop. Then Serve must end.
func (c *clientConn) fillOrPark(limit int) error {
	socket, hasLoop := c.socket.(*tcp.Socket)
	if !hasLoop {
		return c.fill(limit)
	}
	socket.SetNoWait(true)
	err := c.fill(limit) // TLS can have data although the socket has none
	socket.SetNoWait(false)
	c.parked = err == tcp.ErrWouldWait
	return err
}

// headerRulesFor returns the header rules for this connection with
// configuration cfg.
func (c *clientConn) headerRulesFor(cfg *activeConfig) *http1.Rules {
	if c.headerRulesConfig != cfg {
		c.headerRulesConfig, c.headerRules = cfg, cfg.headerRules
		c.headerRules.Trusted = cfg.trusts(c.addr)
		c.allowSiteHeaders()
	}
	return &c.headerRules
}

// isSecure reports whether the client has connected with TLS, to Jetway or to a TCP proxy in front of it.
func (c *clientConn) isSecure() bool { return c.tls || c.tlsInFrontPort != 0 }

// publicPort returns the port to which the client has connected.
func (c *clientConn) publicPort() uint16 {
	return cmp.Or(c.tlsInFrontPort, c.listener.state.Load().PublicPort)
}

// closedBy returns the fault for which Jetway has closed the connection; noFault: it has not.
func (c *clientConn) closedBy() fault {
	if c.carrier != nil {
		c = c.carrier
	}
	return fault(c.closedFor.Load())
}

// readClock reads the clock and remembers the time.
func (c *clientConn) readClock() time.Time {
	c.recentTime = time.Now()
	return c.recentTime
}

// readFault returns the fault for a failed read of a request body.
func (c *clientConn) readFault(err error) fault {
	if tcp.TimedOut(err) {
		return bodyTimeout
	}
	c.left.Store(true)
	return clientGone
}

// The following methods implement tcp.IdleConn.

func (c *clientConn) Socket() net.Conn { return c.socket }
func (c *clientConn) Resume()          { c.server.workers.serve(c.shardKey, c) }

// MayIdle implements tcp.IdleConn. It refuses those that wakeIdle would have had to find.
func (c *clientConn) MayIdle() bool {
	return !c.acceptsNoRequests() && !(c.server.leavesClients.Load() && c.hasUsedHTTP2())
}

// Expire implements tcp.IdleConn. An HTTP/2 client must know which requests were not
// served, so its connection does not just close.
func (c *clientConn) Expire() {
	if c.http2.Load() != nil {
		c.Resume()
		return
	}
	c.closeAndRemove()
}

// acceptsNoRequests reports whether the connection closes after the current
// request.
func (c *clientConn) acceptsNoRequests() bool {
	return c.server.draining.Load() || c.listener.removed.Load() || c.outdated != nil && c.outdated.Load() || c.cert.hasExpired() ||
		c.requestCount > 0 && c.server.keepAlives.Load() == keepAlivesOffIdleClosed
}

// localHost returns the address that the client connected to, in the form of a
// Host header.
func (c *clientConn) localHost() []byte {
	return []byte(net.JoinHostPort(connlimit.AddrOf(c.socket.LocalAddr()).String(), c.listener.state.Load().publicPortText))
}

// closeAndRemove closes the connection for good.
func (c *clientConn) closeAndRemove() {
	c.discardMemberConn()
	c.close()
	c.in.Release()
	c.server.conns.remove(c)
	c.reduceMemoryTo(0)
	if c.http2.Load() != nil {
		c.server.stats.http2Connections.Add(-1)
	}
}

// setUp does everything before the first request, within timeouts.header: it
// finds the client's address, checks its limit and does the TLS handshake.
func (c *clientConn) setUp() bool {
	s, cfg := c.server, c.server.activeConfig.Load()
	c.in.Pool = &s.headBuffers
	if wait := cfg.Timeouts.Header; wait > 0 {
		c.socket.SetDeadline(time.Now().Add(wait))
	}
	st := c.listener.state.Load()
	var ahead []byte // data that was read with the PROXY protocol header
	if st.ProxyProtocol {
		var err error
		if ahead, err = c.readProxyHeader(); err != nil {
			s.stats.handshakeErrors.Add(1)
			c.logBadProxyHeader(st, err)
			return false
		}
	}
	if st.TLSInFront {
		c.tlsInFrontPort = st.PublicPort
	}
	perSource := cfg.connectionsMaxFrom(c)
	if st.SiteKeyFile != "" {
		perSource = 0 // all clients of that site use its load balancers
	}
	if !s.conns.countSource(c, perSource) {
		c.refuseConnection(tooManyFromSource)
		return false
	}
	c.addrText = c.addr.String()
	if st.tls == nil {
		c.in.Replace(ahead)
	} else if !c.handshake(st, ahead) {
		return false
	}
	c.socket.SetDeadline(time.Time{})
	return true
}

// handshake does the TLS handshake. ahead is data that was already read.
func (c *clientConn) handshake(st *listenerState, ahead []byte) bool {
	c.addMemory(tlsMemory)
	hello := &handshakeConn{Conn: c.socket, client: c, ahead: ahead}
	tc := tls.Server(hello, st.tls)
	if err := tc.Handshake(); err != nil {
		c.server.stats.handshakeErrors.Add(1)
		c.logRefusedCert(st, err)
		return false
	}
	hello.done()
	c.stream.Conn, c.tls = tc, true
	state := tc.ConnectionState()
	if c.fromSite = st.SiteKeyFile != ""; !c.fromSite {
		c.setTLSInfo(st, state)
	} else if serve := c.server.onSiteCall; state.ServerName == callName && serve != nil {
		serve(tc)
		return false
	}
	if state.NegotiatedProtocol == "h2" {
		c.startHTTP2(c.server.activeConfig.Load())
	}
	return true
}

// serveRequest serves one request. It returns false if the connection must
// close, or if the client begins to use HTTP/2.
func (c *clientConn) serveRequest() (more bool) {
	head, f := c.readRequestHeaders(c.server.activeConfig.Load())
	if head == nil && f == noFault {
		return false
	}
	return c.serveExchange(head, f)
}

// serveExchange serves a request whose headers were read, with result f.
func (c *clientConn) serveExchange(head []byte, f fault) (more bool) {
	s := c.server
	c.setWaitingForClientSince(time.Time{})
	s.stats.inFlight.Add(1)
	x := s.exchanges.Get().(*exchange)
	cfg, table := s.configAndTable()
	x.begin(c, cfg)
	x.request.firstTable = table
	served, isLate := false, s.leavesClients.Load() && !c.background
	if isLate {
		s.late.begin()
		f = cmp.Or(f, c.closedBy())
	}
	defer func() {
		if s.stats.inFlight.Add(-1); isLate {
			s.late.running.Add(-1)
		}
		if !served {
			x.endAfterPanic()
		}
	}()
	keep := x.serve(head, f)
	served = true
	c.markIdle()
	x.record()
	x.end()
	s.exchanges.Put(x)
	if c.requestCount++; c.requestCount == 1 {
		c.hadRequest.Store(true)
	}
	return keep // also if Jetway stops now: this response has not told the client
}

// close closes the connection. If the client may still be sending, it first
// reads for a while.
func (c *clientConn) close() {
	if c.resetsOnClose {
		tcp.TCP(c.socket).SetLinger(-1)
	}
	if c.lingerOnClose {
		c.readBeforeClose()
	}
	c.stream.Close()
}

func (c *clientConn) readBeforeClose() {
	half, ok := c.stream.Conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	b := c.server.buffers.Get().(*[]byte)
	defer c.server.buffers.Put(b)
	now := time.Now()
	for end := now.Add(lingerMax); now.Before(end); now = time.Now() {
		c.stream.SetReadDeadline(now.Add(lingerIdle))
		if _, err := c.stream.Read(*b); err != nil {
			// A slow reader can send again, such as a WINDOW_UPDATE. The reset for it would drop what the kernel still has.
			if _, waits := tcp.LastSent(tcp.TCP(c.socket)); !waits || !tcp.TimedOut(err) {
				return
			}
		}
	}
}

// abort closes the connection in the middle of a response. With reset, the
// client gets a TCP reset, because it could otherwise take the partial response
// as complete.
func (c *clientConn) abort(reset bool) {
	c.lingerOnClose = false
	if reset {
		c.resetOnClose()
	}
	c.socket.Close()
}

// resetOnClose gives the client a TCP reset if anything but close ends the connection, such as timeouts.drain or a crash.
func (c *clientConn) resetOnClose() {
	if t := tcp.TCP(c.socket); t != nil {
		c.resetsOnClose = t.SetLinger(0) == nil
	}
}
