package proxy

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"jetway/proxy/http1"
	"jetway/proxy/http2"
	"jetway/proxy/tcp"
)

const (
	// http2IdleTimeout is how long an HTTP/2 connection to a member stays open without
	// requests.
	http2IdleTimeout = time.Minute
	// separateConnsMax is up to how many connections of a kind Jetway opens another one so that
	// bodies cannot hold each other up.
	separateConnsMax = 64
)

// http2Kind is a kind of requests. Each kind has its own connections to a member, because
// some requests end their connection or hold up all others on it.
type http2Kind uint8

const (
	completeRequest http2Kind = iota
	// unfinishedRequest: a part of the body is missing. If the member does not read it, it
	// accepts no other bodies on this connection. Tomcat ends the connection if the parts
	// are small.
	unfinishedRequest
	// largeHeaders: nginx, for example, ends the connection if a header is larger than it
	// allows: 8 KiB, before version 1.19.7 only 4 KiB.
	largeHeaders
	// hugeHeader: one is over those 8 KiB, or all are near the 16 KiB of HAProxy.
	hugeHeader
	// oddRequest: it has trailers, on which nginx ends the connection, or control characters, on which Caddy does.
	oddRequest
	// loginRequest: the member may log in the whole connection, so no other request may use it.
	loginRequest
	http2Kinds
)

// sharedHeadersMax is the largest size of headers that are not largeHeaders, as HTTP/2
// counts it: with 32 bytes more for each (RFC 9113, 6.5.2).
const sharedHeadersMax = 4 << 10

// http2Kind returns the kind of a request, and the size of its body.
func (r *request) http2Kind() (kind http2Kind, body int) {
	if body = len(r.toMember) - r.headLength; !r.complete || r.head.Upgrade != "" {
		kind, body = unfinishedRequest, http2.Unfinished
	}
	head := r.toMember[:r.headLength]
	if size := len(head) + 32*len(r.head.Fields); size > sharedHeadersMax {
		kind = largeHeaders
		for line := range bytes.Lines(head) {
			if len(line) > 2*sharedHeadersMax || size > 3*sharedHeadersMax {
				kind = hugeHeader
			}
		}
	}
	if r.complete && r.body.HasTrailers() || slices.ContainsFunc(head, isOddCharacter) {
		kind = oddRequest
	}
	if r.authenticatesConnection() {
		kind = loginRequest
	}
	return kind, body
}

func isOddCharacter(c byte) bool { return c < ' ' && c != '\r' && c != '\n' && c != '\t' || c == 0x7f }

// mayEndConnection reports whether members that end connections without an answer can do so because of the request itself.
func (r *request) mayEndConnection() bool {
	kind, _ := r.http2Kind()
	return kind == hugeHeader || kind == oddRequest
}

// http2Conns are the HTTP/2 connections to an endpoint.
type http2Conns struct {
	pool   *endpointPool
	limits atomic.Pointer[http2.Limits] // of the newest connection, and so probably of the next; nil: there was none

	mu       sync.Mutex               // guards all below
	groups   [http2Kinds][]*http2Conn // the requests of a kind share its connections
	upgrades *endpointPool            // see openUpgrade; nil: there was none
}

// http2Conn is one of them. It has streams while it is still being opened, so that a burst of requests
// opens as many connections at once as it needs.
type http2Conn struct {
	*http2.Conn
	frames memberFrames
	client uint32        // shardKey of the client connection that got the last stream; http2Conns.mu guards it
	ready  chan struct{} // closed when requests can be sent, or never will be
	err    error         // why there is no connection; valid then
}

// open returns a stream for a request; nil: for any one. To an attempt, it is a connection
// to the member that can have only one request.
func (hs *http2Conns) open(ctx context.Context, timeout time.Duration, r *request) (*memberConn, error) {
	if r != nil && r.head.Upgrade != "" {
		return hs.openUpgrade(ctx, timeout, r)
	}
	mc, _, err := hs.openStream(ctx, timeout, r)
	return mc, err
}

func (hs *http2Conns) openStream(ctx context.Context, timeout time.Duration, r *request) (*memberConn, *http2Conn, error) {
	h, s := hs.takeStream(timeout, r)
	reused := true
	select {
	case <-h.ready:
	default:
		reused = false
		select {
		case <-h.ready:
		case <-ctx.Done():
			s.Close()
			return nil, nil, ctx.Err()
		}
	}
	if h.err != nil {
		s.Close()
		return nil, nil, h.err
	}
	if r != nil {
		r.writtenBefore = h.frames.written.Load()
	}
	return &memberConn{Conn: tcp.Conn{Conn: s}, pool: hs.pool, fd: -1, isStream: true, reused: reused}, h, nil
}

// takeStream finds a connection on which no other request can hold up this one, or begins to open one.
// The gRPC calls of one client share a connection in any case, as they would without Jetway.
func (hs *http2Conns) takeStream(timeout time.Duration, r *request) (*http2Conn, *http2.Stream) {
	kind, body, client := completeRequest, 0, uint32(0)
	if r != nil {
		kind, body = r.http2Kind()
		client = r.conn.shardKey
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	conns := hs.groups[kind]
	for _, h := range conns {
		s := h.Open(body)
		if s == nil && body == http2.Unfinished && r.grpc.is && h.client == client {
			s = h.OpenAnyway(body)
		}
		if s != nil {
			h.client = client
			return h, s
		}
	}
	if len(conns) >= separateConnsMax {
		first := rand.N(len(conns))
		for i := range conns {
			h := conns[(first+i)%len(conns)]
			if s := h.OpenAnyway(body); s != nil {
				return h, s
			}
		}
	}
	h, cfg := &http2Conn{client: client, ready: make(chan struct{})}, hs.config()
	cfg.OneRequest = kind == loginRequest
	ready := sync.OnceFunc(func() { close(h.ready) })
	cfg.Greeted = func(l http2.Limits) {
		hs.limits.Store(&l)
		ready()
	}
	if l := hs.limits.Load(); l != nil {
		cfg.Expected = *l
	}
	h.Conn = http2.NewClient(&h.frames, nil, cfg)
	h.frames.http2, h.frames.in.Pool = h.Conn, cfg.Buffers
	hs.groups[kind] = append(conns, h)
	s := h.Open(body)
	go hs.run(h, kind, timeout, ready)
	return h, s
}

// run opens a connection and serves it until it ends.
func (hs *http2Conns) run(h *http2Conn, kind http2Kind, timeout time.Duration, ready func()) {
	mc, err := hs.pool.getConn(context.Background(), timeout, true, nil)
	if h.err = err; err == nil {
		mc.in = &h.frames.in
		h.frames.mc.Store(mc)
		defer time.AfterFunc(timeout, ready).Stop() // a member that is too busy to say its limits gets the requests nevertheless
		hs.serve(h.Conn)
		if _, retransmits := tcp.Unacknowledged(mc.tcpConn()); retransmits > 0 { // more than the last frame is on its way
			mc.abandon()
		}
		mc.Close() // ends a write that the member does not read
		defer mc.discard()
	}
	hs.mu.Lock()
	hs.groups[kind] = slices.DeleteFunc(hs.groups[kind], func(c *http2Conn) bool { return c == h })
	hs.mu.Unlock()
	h.Close()
	ready()
}

// openUpgrade returns a connection for a request that wants to change the protocol: a stream if the member
// offers WebSocket on streams, otherwise one with HTTP/1.1. Most members speak both on one port.
func (hs *http2Conns) openUpgrade(ctx context.Context, timeout time.Duration, r *request) (*memberConn, error) {
	if l := hs.limits.Load(); r.head.Upgrade == "websocket" && (l == nil || l.WebSocket) {
		mc, h, err := hs.openStream(ctx, timeout, r)
		if err != nil || h.Limits().WebSocket {
			return mc, err
		}
		mc.discard()
	}
	hs.mu.Lock()
	if hs.upgrades == nil {
		hs.upgrades = hs.pool.forUpgrades()
	}
	p := hs.upgrades
	hs.mu.Unlock()
	return p.getConn(ctx, timeout, true, nil)
}

// forUpgrades returns a pool for the same endpoint that speaks HTTP/1.1 and keeps no connections.
func (p *endpointPool) forUpgrades() *endpointPool {
	other := &endpointPool{pools: p.pools, endpoint: p.endpoint, closed: true}
	if p.tls != nil {
		t := *p.tls
		if other.tls = &t; t.err == nil {
			t.Config = t.Clone()
			t.NextProtos = []string{"http/1.1"}
		}
	}
	return other
}

// guessesProtocol reports whether the member may not speak the protocol of this attempt, see openUpgrade.
// Then a failure says nothing about its health.
func (a *attempt) guessesProtocol() bool { return a.endpoint.HTTP2 && a.request.head.Upgrade != "" }

func (hs *http2Conns) config() http2.Config {
	c := http2.Config{HeaderBytes: http1.ResponseHeadersMax, HeaderFields: http1.ResponseFieldsMax, Scheme: "http", Buffers: &hs.pool.pools.buffers}
	if hs.pool.tls != nil {
		c.Scheme = "https"
	}
	return c
}

// serve reads frames until the connection ends. A panic ends only this connection.
func (hs *http2Conns) serve(h *http2.Conn) {
	defer func() {
		if p := recover(); p != nil {
			logPanic(&hs.pool.pools.log, "HTTP/2 connection to a member", p)
		}
	}()
	h.Serve()
}

// close closes the connections when their requests have ended. hs may be nil.
func (hs *http2Conns) close() { hs.leave(func(*http2.Conn) bool { return true }) }

// closeIdle begins to close the connections without requests. hs may be nil.
func (hs *http2Conns) closeIdle() { hs.leave((*http2.Conn).Idle) }

func (hs *http2Conns) leave(ends func(*http2.Conn) bool) {
	if hs == nil {
		return
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for i := range hs.groups {
		for _, h := range hs.groups[i] {
			if ends(h.Conn) {
				h.Leave()
			}
		}
	}
}
