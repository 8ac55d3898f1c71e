// Package proxy is the data path. It accepts clients, routes their requests with
// package balancer, forwards them to members and streams the responses back.
//
// One request is three things. A request (request.go) is what the client has sent,
// and what follows from it: the route, the session, and the bytes for a member. An
// attempt (attempt.go) tries one member: it sends, reads, and knows whether the
// request may be repeated. A response (response.go) is what the client gets.
// exchange.go joins them, from the first byte to the last. Package http1 checks
// and writes all bytes, and package tcp does what package net cannot. pool.go keeps
// a connection pool for each endpoint of a member.
//
// Server owns the listeners and the client connections. Each client connection
// with a request has one goroutine. A request adds a second one while its body
// streams to a member, or while Jetway watches a client that waits for long.
// All goroutines end with Run.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/cgroup"
	"jetway/internal/connlimit"
	"jetway/internal/journal"
	"jetway/internal/problem"
	"jetway/internal/systemd"
	"jetway/proxy/accesslog"
	"jetway/proxy/cache"
	"jetway/proxy/certs"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/proxy/http2"
	"jetway/proxy/tcp"
	"jetway/proxy/trace"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// Server accepts clients and forwards their requests to members. It is safe for
// concurrent use.
type Server struct {
	router              *balancer.Router
	log                 zerolog.Logger
	activeConfig        atomic.Pointer[activeConfig]
	preparedConfig      atomic.Pointer[activeConfig] // of the last reload; see configAndTable
	stats               stats
	meter               *meter.Meter
	usualAmounts        [tenant.AmountsMax + 1]atomic.Int64 // estimates for tenants without their own, in the order of amountNames
	buffers             sync.Pool                           // of *[]byte, bufferSize each
	exchanges           sync.Pool                           // of *exchange
	streamConns         sync.Pool                           // of *clientConn, for HTTP/2 streams
	largeBuffers        sync.Pool                           // of *[]byte, largeBufferSize each
	headBuffers         sync.Pool                           // of *[]byte, headBuffer each
	smallHeadBuffers    sync.Pool                           // of *[]byte, smallHeadBuffer each
	frameBuffers        sync.Pool                           // of *[]byte, http2.OutputBuffer each
	noFilters           filter.Runner                       // of all requests without filters; it never changes
	splicer             tcp.Splicer
	loops               *tcp.Loops                   // set by Listen; nil: package net does their work
	dialContext         context.Context              // gives new connections to members to loops
	yieldsCPU           bool                         // see yieldCPUCoresMax
	accessLogWriter     *journal.Writer              // writes the access log; writes nothing if there is none
	accessLogError      atomic.Pointer[error]        // of the last write; points to nil: it succeeded
	serviceManager      *systemd.Manager             // keeps the listening sockets during a restart; nil: there is none
	idleConns           *tcp.IdlePoller[*clientConn] // watches idle client connections; set by Listen; nil: they keep their goroutine
	workers             workers
	alarmClocks         []alarmClock
	connsWithGoroutine  atomic.Int64 // client connections that have a goroutine
	draining            atomic.Bool
	keepAlives          atomic.Int32 // keepAlivesOn, or one of the values after it
	leavesClients       atomic.Bool  // another process takes all new connections
	conns               connSet
	flights             flights
	heldPlaces          heldPlaces
	onSiteCall          func(net.Conn) // see OnSiteCall; nil: none
	queues              requestQueues
	failureLogsPerFault [faultCount]failureLogLimiter
	proxyHeaderLogs     failureLogLimiter
	refusedCertLogs     [16]failureLogLimiter // by the hash of the certificate, so that one client rarely hides another
	memory              memoryBudget
	memoryGroup         *cgroup.Group
	uploads             uploadCounts
	cache               *cache.Store
	refreshes           atomic.Int64     // requests in the background
	ordered             certs.Ordered    // set before Listen
	adminHandler        http.HandlerFunc // set before Listen
	tracer              *trace.Tracer    // set before Run; nil: none
	addedCerts          atomic.Pointer[AddedCertificates]
	addresses           atomic.Pointer[[]net.Addr]
	late                lateRequests
	drainBy             atomic.Pointer[time.Time] // end of the time for running requests; nil: timeouts.drain from the end of Run's context
	http3Secret         func() [32]byte           // set before Listen; nil: a random one
	fullSites           sync.Map                  // from siteCluster to fullSite

	mu             sync.Mutex // serialises Listen, Prepare and the start of Run; guards all below
	listeners      []*listener
	udpPorts       map[string]*udpPort // for HTTP/3, by the address of their listener
	listens        bool                // from Listen until Run ends
	startAccepting func(*listener)     // starts the accept loop; nil before Run
}

// activeConfig is the loaded configuration as requests read it. A reload
// replaces it as a whole.
type activeConfig struct {
	Config
	headerRules    http1.Rules      // for clients without TLS that are no trusted proxies
	connectionsMax int              // limit on client connections; derived from the descriptor limit if none is set
	accessLog      *accesslog.Log   // nil: none
	secure         []*listenerState // those with TLS
}

// ErrDrainTimeout is returned by Run if it had to cut off running requests.
var ErrDrainTimeout = errors.New("requests were still running after timeouts.drain")

// yieldCPUCoresMax is the largest number of cores at which a connection calls
// runtime.Gosched after a response, before it reads the next request.
//
// The next request has often arrived by then, which saves a failed read and a
// pass through the poller. With more cores this costs more than it saves,
// because all cores share the queue in which the goroutine waits.
const yieldCPUCoresMax = 4

// New validates the configuration and reads certificates. It starts nothing.
func New(cfg Config, router *balancer.Router, log zerolog.Logger) (*Server, error) {
	s := &Server{router: router, log: log, accessLogWriter: journal.New(), splicer: tcp.Splicer{Limit: tcp.PipeLimit(connlimit.DescriptorLimit())}}
	s.queues.server, s.meter = s, meter.New(time.Now())
	limit, group, err := cgroup.FindMemoryLimit("/")
	if err != nil {
		log.Warn().Err(err).Msg("cannot get the memory limit of the ECS task; set one for the container, or GOMEMLIMIT")
	}
	s.memory.start(limit)
	s.dialContext, s.workers, s.alarmClocks = context.Background(), newWorkers(), newAlarmClocks()
	s.memoryGroup, s.cache = group, cache.NewStore(s)
	s.resizeCache(&cfg)
	s.yieldsCPU = runtime.GOMAXPROCS(0) <= yieldCPUCoresMax
	s.buffers.New = func() any { b := make([]byte, bufferSize); return &b }
	s.largeBuffers.New = func() any { b := make([]byte, largeBufferSize); return &b }
	s.headBuffers.New = func() any { b := make([]byte, headBuffer); return &b }
	s.smallHeadBuffers.New = func() any { b := make([]byte, smallHeadBuffer); return &b }
	s.frameBuffers.New = func() any { b := make([]byte, http2.OutputBuffer); return &b }
	s.streamConns.New = func() any { return new(clientConn) }
	s.exchanges.New = func() any { return new(exchange) }
	var states []*listenerState
	for _, lc := range cfg.allListeners() {
		l, err := s.newListener(lc)
		if err != nil {
			return nil, err
		}
		s.listeners, states = append(s.listeners, l), append(states, l.state.Load())
	}
	s.activeConfig.Store(newActiveConfig(cfg, states, s.accessLogWriter))
	return s, nil
}

func newActiveConfig(cfg Config, listeners []*listenerState, out *journal.Writer) *activeConfig {
	if cfg.Limits.HeaderBytes <= 0 {
		cfg.Limits.HeaderBytes = 32 << 10
	}
	if cfg.Limits.HeaderFields <= 0 {
		cfg.Limits.HeaderFields = 100
	}
	st := &activeConfig{Config: cfg, connectionsMax: cfg.Limits.Connections, accessLog: accesslog.New(cfg.AccessLog, out), headerRules: http1.Rules{
		FieldsMax: cfg.Limits.HeaderFields, ProofHeader: strings.ToLower(cfg.TenantHeaders.Proof),
		TenantHeaders: [2]string{strings.ToLower(cfg.TenantHeaders.ID), strings.ToLower(cfg.TenantHeaders.Name)}}}
	for _, l := range listeners {
		if l.certs != nil {
			st.secure = append(st.secure, l)
		}
	}
	for _, name := range cfg.TenantHeaders.FromTrustedProxies {
		st.headerRules.ProxyTenantHeaders = append(st.headerRules.ProxyTenantHeaders, strings.ToLower(name))
	}
	if derived, _ := divideDescriptors(connlimit.DescriptorLimit()); st.connectionsMax <= 0 || st.connectionsMax > derived {
		st.connectionsMax = derived
	}
	return st
}

// trusts reports whether an address is a trusted proxy.
func (cfg *activeConfig) trusts(a netip.Addr) bool {
	return slices.ContainsFunc(cfg.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(a) })
}

// KeepSockets lets the service manager keep the listening sockets while Jetway
// restarts. Call it before Listen.
func (s *Server) KeepSockets(m *systemd.Manager) { s.serviceManager = m }

// Listen binds all listeners, so that an address in use is found before Jetway
// announces itself. If it returns an error, no listener stays bound.
func (s *Server) Listen() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		if err != nil {
			closeAll(s.listeners)
			s.closeUDPPortsLocked()
		}
	}()
	for _, l := range s.listeners {
		l.takeOver(s.serviceManager)
		s.takeOverUDPLocked(l.state.Load())
	}
	awaitsUDP := s.serviceManager.CloseUnused() // before bind, because the configuration can have ":80" instead of "10.0.0.1:80" now
	for _, l := range s.listeners {
		if err := l.bind(); err != nil && !l.isAdded() {
			return err
		}
		err := s.bindUDPLocked(l, l.state.Load())
		for end := time.Now().Add(2 * time.Second); awaitsUDP && errors.Is(err, syscall.EADDRINUSE) && time.Now().Before(end); {
			time.Sleep(20 * time.Millisecond)
			err = s.bindUDPLocked(l, l.state.Load())
		}
		if err != nil {
			return err
		}
	}
	s.setListenersLocked(slices.DeleteFunc(s.listeners, func(l *listener) bool { return l.socket == nil }))
	s.listens = true
	useLog, _, err := s.accessLogWriter.Prepare(s.activeConfig.Load().AccessLog.Path)
	if err != nil {
		return err
	}
	useLog()
	s.idleConns = tcp.NewIdlePoller[*clientConn]()
	s.checkSplice()
	return s.startLoops()
}

// Addresses returns the addresses of the listeners, in the order of the
// configuration. It takes no lock, because a reload calls it between Prepare and commit.
func (s *Server) Addresses() []net.Addr {
	if addrs := s.addresses.Load(); addrs != nil {
		return slices.Clone(*addrs)
	}
	return nil
}

func (s *Server) setListenersLocked(list []*listener) {
	var addrs []net.Addr
	for _, l := range list {
		if l.socket != nil {
			addrs = append(addrs, l.socket.Addr())
		}
	}
	s.listeners = list
	s.addresses.Store(&addrs)
}

// Sockets returns the listening sockets by their configured address, for the process
// that replaces this one. Call passed when it has started.
func (s *Server) Sockets() (sockets map[string]io.Closer, passed func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sockets = map[string]io.Closer{}
	for _, l := range s.listeners {
		sockets[l.state.Load().Address] = l.socket.Listener
	}
	passed, err = s.addUDPSocketsLocked(sockets)
	return sockets, passed, err
}

// InFlight returns the number of running requests.
func (s *Server) InFlight() int64 { return s.stats.inFlight.Load() }

// Run serves clients until ctx ends. Then it accepts no new connections and
// waits for running requests, for timeouts.drain at most. It returns
// ErrDrainTimeout if it had to cut off requests. Call Listen first.
func (s *Server) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	defer s.loops.Close()
	defer s.startAccessLog()()                                      // ends after the last request
	reviews, endReviews := context.WithCancel(context.Background()) // these too
	defer endReviews()
	go s.reviewAfterChanges(reviews)
	s.mu.Lock()
	s.startAccepting = func(l *listener) {
		if err := s.serviceManager.Keep(l.socket.Listener, l.state.Load().Address); err != nil {
			s.log.Warn().Err(err).Str("listener", l.state.Load().Name).Msg("new connections will be refused during a restart")
		}
		l.socket.RestoreQueue()
		l.socket.UseLoops(s.loops)
		if ctx.Err() == nil { // else it has never become ready, and would serve waiting clients without routes or orders
			loops.Go(func() { l.run(s) })
		}
	}
	for _, l := range s.listeners {
		s.startAccepting(l)
	}
	if ctx.Err() == nil {
		s.useUDPPortsLocked()
	}
	s.mu.Unlock()
	loops.Go(func() { s.idleConns.Run(ctx) })
	loops.Go(func() { s.watchMemory(ctx, s.memoryGroup) })
	s.runMemberConnCleanup(ctx)

	s.draining.Store(true)
	s.mu.Lock()
	s.startAccepting, s.listens = nil, false
	closeAll(s.listeners)
	for _, p := range s.udpPorts {
		p.serveFor(nil)
	}
	wait := s.activeConfig.Load().Timeouts.Drain
	if by := s.drainBy.Load(); by != nil {
		wait = max(time.Until(*by), 2*lastRequestWait)
	}
	s.mu.Unlock()
	loops.Wait()
	s.conns.closeIdleIf(anyConn)
	var cut atomic.Int64
	timer := time.AfterFunc(wait, func() {
		cut.Store(s.InFlight())
		s.conns.closeIf(anyConn)
	})
	s.workers.stop()
	timer.Stop()
	s.mu.Lock()
	s.closeUDPPortsLocked()
	s.mu.Unlock()
	if n := cut.Load(); n > 0 {
		return fmt.Errorf("cut off %d requests: %w", n, ErrDrainTimeout)
	}
	return nil
}

// runMemberConnCleanup closes old idle connections to members, unused pipes and waiting workers,
// until ctx ends.
func (s *Server) runMemberConnCleanup(ctx context.Context) {
	tick, workersTick := time.NewTicker(sweepInterval), time.NewTicker(releaseWorkersInterval)
	defer tick.Stop()
	defer workersTick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-workersTick.C:
			s.workers.release()
		case now := <-tick.C:
			s.splicer.CloseUnused()
			short := false
			for p := range s.endpointPools() {
				p.closeExpired(now)
				short = short || p.isShort()
			}
			if short {
				s.endUnread(now.Add(-s.activeConfig.Load().Timeouts.Header))
			}
		}
	}
}

// endUnread ends responses that clients have not read since before, if these clients have
// many of them on one connection. Long ones keep a connection to a member.
func (s *Server) endUnread(before time.Time) {
	s.conns.each(func(c *clientConn) {
		if h := c.streams(); h != nil {
			h.EndUnread(before)
		}
	})
}

// endpointPools returns the connection pools of all members.
func (s *Server) endpointPools() iter.Seq[*endpointPool] {
	return func(yield func(*endpointPool) bool) {
		for _, u := range s.router.Table().Upstreams() {
			for _, e := range u.Endpoints() {
				if p, ok := e.ConnPool.(*endpointPool); ok && !yield(p) {
					return
				}
			}
		}
	}
}

// Prepare does everything in a reload that can fail: it reads certificates and
// binds new listeners. The caller must then call either commit or abort,
// exactly once. Connections on a removed listener finish their request.
func (s *Server) Prepare(cfg Config) (commit, abort func(), err error) {
	s.mu.Lock()
	useLog, keepLog, err := s.accessLogWriter.Prepare(cfg.AccessLog.Path)
	if err != nil {
		s.mu.Unlock()
		return nil, nil, err
	}
	var next, added []*listener
	var states []*listenerState
	abort = func() {
		closeAll(added)
		s.closeUnusedUDPPortsLocked()
		keepLog()
		s.mu.Unlock()
	}
	for _, lc := range cfg.allListeners() {
		i := slices.IndexFunc(s.listeners, func(l *listener) bool { return l.staysAs(lc) })
		if i < 0 { // it can be renamed
			i = slices.IndexFunc(s.listeners, func(l *listener) bool {
				return l.state.Load().Address == lc.Address && !slices.Contains(next, l) && !slices.ContainsFunc(cfg.Listeners, l.staysAs)
			})
		}
		if i < 0 {
			added = append(added, &listener{})
			next = append(next, added[len(added)-1])
		} else {
			next = append(next, s.listeners[i])
		}
		l := next[len(next)-1]
		state, err := s.newListenerState(lc, l.state.Load())
		if err == nil && i < 0 {
			l.state.Store(state)
			err = l.bind()
		}
		if err == nil {
			err = s.bindUDPLocked(l, state)
		}
		if err != nil {
			abort()
			return nil, nil, err
		}
		states = append(states, state)
	}
	prepared := newActiveConfig(cfg, states, s.accessLogWriter)
	s.preparedConfig.Store(prepared)
	commit = func() {
		defer s.mu.Unlock()
		useLog()
		s.resizeCache(&cfg)
		s.activeConfig.Store(prepared)
		for i, l := range next {
			s.useState(l, states[i])
		}
		for _, old := range s.listeners {
			if old.isAdded() {
				next = append(next, old)
			} else if !slices.Contains(next, old) {
				s.removeListener(old, cfg.Timeouts.Drain)
			}
		}
		s.setListenersLocked(next)
		for _, l := range added {
			if s.startAccepting != nil {
				s.startAccepting(l)
			}
		}
		s.useUDPPortsLocked()
	}
	return commit, abort, nil
}

// configAndTable returns the two of one configuration, although a reload changes the routes first. Otherwise new routes
// could rely on a header that the old settings let clients send.
func (s *Server) configAndTable() (*activeConfig, *balancer.Table) {
	cfg, table := s.activeConfig.Load(), s.router.Table()
	if table.Origin() != cfg.Origin {
		if next := s.preparedConfig.Load(); next != nil && next.Origin == table.Origin() {
			return next, table
		}
	}
	return cfg, table
}

// removeListener stops a listener. It closes idle connections immediately, the
// others after their request, and those that still run after the drain time.
func (s *Server) removeListener(l *listener, drain time.Duration) {
	l.removed.Store(true)
	s.serviceManager.Release(l.state.Load().Address)
	closeAll([]*listener{l})
	of := func(c *clientConn) bool { return c.listener == l }
	s.wakeIdle(of)
	time.AfterFunc(drain, func() { s.conns.closeIf(of) })
}

// CutClients ends all connections at once.
func (s *Server) CutClients() { s.conns.closeIf(anyConn) }

func anyConn(*clientConn) bool { return true }

// Warnings describes the problems of the listeners at now, for
// example certificates that expire soon.
func (s *Server) Warnings(now time.Time) (list []problem.Problem) {
	s.eachCertificate(func(listener string, p *certs.Pair) {
		if what := p.Warning(now); what != "" {
			list = append(list, problem.Certificate.Sayf("listener %q: %s", listener, what))
		}
	})
	if what := s.memory.warning(now); what != "" {
		list = append(list, problem.Memory.Say(what))
	}
	if what := s.udpBufferWarning(); what != "" {
		list = append(list, problem.UDPBuffer.Say(what))
	}
	if err := s.accessLogError.Load(); err != nil && *err != nil && s.accessLogWriter.Path() != "" {
		list = append(list, problem.AccessLog.Sayf("the access log loses lines: %v", *err))
	} else if s.accessLogWriter.IsStuck() {
		list = append(list, problem.AccessLog.Say("the access log loses lines, because its file or pipe takes no data"))
	}
	return list
}

// eachCertificate calls report for each certificate in use.
func (s *Server) eachCertificate(report func(listener string, p *certs.Pair)) {
	s.mu.Lock()
	listeners := s.listeners
	s.mu.Unlock()
	for _, l := range listeners {
		st := l.state.Load()
		if st.certs == nil {
			continue
		}
		for i := range st.certs.Pairs {
			report(st.Name, &st.certs.Pairs[i])
		}
		for _, p := range s.addedPairs(st.Name) {
			report(st.Name, p)
		}
	}
}

// logPanic logs and counts a panic p, nil for none. Each goroutine defers it,
// so that a panic ends only the connection of that goroutine.
func (s *Server) logPanic(where string, p any) (panicked bool) {
	if p == nil {
		return false
	}
	s.stats.panics.Add(1)
	logPanic(&s.log, where, p)
	return true
}

func logPanic(log *zerolog.Logger, where string, p any) {
	log.Error().Str("where", where).Str("panic", fmt.Sprint(p)).Bytes("stack", debug.Stack()).Msg("internal error (panic); Jetway continues; please report this bug")
}
