package proxy

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"jetway/proxy/tcp"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// This file knows which requests of a tenant are in flight, so that a pause can wait for them. It also
// cuts them off, for a pause and for permit.go.
//
// A request enters before it reads the orders, and a pause is in effect before it counts. So either the request
// sees the pause, or the pause sees the request.

// flights has the requests with a tenant, from routing until no member works for them, and others that have a permit.
type flights struct {
	shards [64]flightShard

	mu        sync.Mutex // guards all below
	held      map[string]int
	abandoned map[flightKey]time.Time // until when a member may still work on a request that has ended
	tidyAt    int                     // size of abandoned at which old entries are removed
}

type flightKey struct {
	tenant string
	id     tenant.ID
	routedTo
}

// routedTo is where a request was routed. A reload can give its host to another service.
type routedTo struct {
	service string
	host    string // empty: an added one, which belongs to no service
}

type flightShard struct {
	mu    sync.Mutex // guards the list
	first *flight
	_     [48]byte // one cache line each
}

// flight is a request in flights.
type flight struct {
	shard      *flightShard // nil: it has not entered
	prev, next *flight
	tenant     []byte    // its name when the request was routed
	id         tenant.ID // 0: the directory did not have it
	routedTo
	writes bool    // it could change something
	isCall bool    // gRPC, whose calls can be streams
	permit *permit // nil: none; the lock of shard guards it

	state   atomic.Int32
	mc      atomic.Pointer[memberConn] // nil: it uses none now
	upload  atomic.Pointer[upload]     // that its member has confirmed before its end; nil: none
	endWait atomic.Pointer[func()]     // see watchWait; nil: it does not wait
}

// The states of a flight.
const (
	flightFree    = iota
	flightAwaited // a member may have a write and has not responded, so cutting it off would not end its work
	flightCut     // plus the fault for which it is cut off
)

// settleTime is how long a member gets for the last messages of a stream that a pause has cut off.
const settleTime = time.Second

func (fs *flights) enter(f *flight, shardKey uint32) {
	s := &fs.shards[shardKey%uint32(len(fs.shards))]
	s.mu.Lock()
	if f.shard, f.prev, f.next = s, nil, s.first; f.next != nil {
		f.next.prev = f
	}
	s.first = f
	s.mu.Unlock()
}

func (f *flight) leave() {
	s := f.shard
	if s == nil {
		return
	}
	s.mu.Lock()
	if f.dropPermitLocked(); f.next != nil {
		f.next.prev = f.prev
	}
	if f.prev != nil {
		f.prev.next = f.next
	} else {
		s.first = f.next
	}
	s.mu.Unlock()
	f.shard, f.prev, f.next = nil, nil, nil
	if f.state.Load() != flightFree {
		f.state.Store(flightFree)
	}
}

// watchWait calls cancel if the client leaves, or the request is cut off, before endWatch. It can do so twice.
func (r *request) watchWait(cancel func()) {
	if r.permitStage == noPermit {
		r.enterLate()
		r.usePermit(r.newPermit(), permitToWait)
	}
	if r.flight.endWait.Store(new(cancel)); r.flight.isCut() {
		cancel()
	}
	r.watchClient(cancel)
}

func (r *request) endWatch() {
	r.watch.stop(r.conn, nil)
	r.flight.endWait.Store(nil)
}

func (f *flight) isCut() bool { return f.state.Load() >= flightCut }

// cutFor returns why the request is cut off; noFault: it is not.
func (f *flight) cutFor() fault { return fault(max(f.state.Load()-flightCut, 0)) }

// use notes the connection on which the request is about to be sent. It returns false if it must not be sent.
func (f *flight) use(mc *memberConn) bool {
	if f.shard == nil {
		return true
	}
	f.mc.Store(mc)
	if f.writes && !f.isCall {
		f.state.CompareAndSwap(flightFree, flightAwaited)
	}
	return !f.isCut()
}

// responded notes that the member has begun its response, or that the attempt has ended.
func (f *flight) responded() {
	if f.writes {
		f.state.CompareAndSwap(flightAwaited, flightFree)
	}
}

// owesBody reports whether a member that has confirmed the request still lacks a part of its body, and that is no stream.
func (f *flight) owesBody() bool {
	u, mc := f.upload.Load(), f.mc.Load()
	if u == nil || mc == nil {
		return false
	}
	if u.isOpen() {
		return !u.isStream
	}
	_, waits := tcp.LastSent(mc.tcpConn())
	return waits
}

// release notes that the request no longer uses its connection. It returns false if a pause may close it.
func (f *flight) release() bool {
	if f.shard == nil {
		return true
	}
	f.responded()
	f.mc.Store(nil)
	if f.upload.Load() != nil {
		f.upload.Store(nil)
	}
	return !f.isCut()
}

// abandon notes that a member may work on a request for some more time.
func (fs *flights) abandon(f *flight, d time.Duration) {
	if len(f.tenant) == 0 { // no pause can wait for it
		return
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	now := time.Now()
	if fs.abandoned == nil {
		fs.abandoned = map[flightKey]time.Time{}
	}
	if len(fs.abandoned) >= fs.tidyAt {
		maps.DeleteFunc(fs.abandoned, func(_ flightKey, until time.Time) bool { return !now.Before(until) })
		fs.tidyAt = 2*len(fs.abandoned) + 64
	}
	if key := (flightKey{string(f.tenant), f.id, f.routedTo}); now.Add(d).After(fs.abandoned[key]) {
		fs.abandoned[key] = now.Add(d)
	}
}

// cutLocked ends a request if it still has the state from. The caller holds the lock of its shard. abandoned is how
// long a member may go on with a write.
func (fs *flights) cutLocked(f *flight, from int32, why fault, abandoned time.Duration) {
	if from >= flightCut || !f.state.CompareAndSwap(from, flightCut+int32(why)) {
		return
	}
	mc := f.mc.Load()
	if mc == nil {
		if endWait := f.endWait.Load(); endWait != nil {
			(*endWait)()
		}
		return
	}
	if u := f.upload.Load(); u != nil && !u.isOpen() || from == flightAwaited {
		fs.abandon(f, abandoned)
	} else if f.writes {
		fs.abandon(f, min(settleTime, abandoned))
	}
	if p := f.permit; p != nil && p.tunnel != nil {
		p.tunnel.end(why)
	} else {
		go mc.abandon() // with TLS it can block
	}
}

// TenantLoad returns what this process has of a tenant in a service; empty: in all. With cut, it ends the requests
// whose end does not hide work of a member: reads, streams, and those that were not sent yet.
//
// A request can be older than the tenant's name or than its ID, so each of them is enough. id can be 0. If its host has left its
// service since, it counts for every service.
func (s *Server) TenantLoad(name string, id tenant.ID, service string, cut bool) (l orders.Load) {
	hasMoved := map[routedTo]bool{}
	mayBeInService := func(to routedTo) bool {
		if _, isKnown := hasMoved[to]; !isKnown {
			hasMoved[to] = to.host != "" && !s.router.Table().ServesHost(to.service, to.host)
		}
		return hasMoved[to]
	}
	counts := func(hasName bool, itsID tenant.ID, to routedTo) bool {
		return (hasName || id != 0 && itsID == id) && (service == "" || service == to.service || mayBeInService(to))
	}
	fs, abandoned := &s.flights, s.router.Table().Tenants().Pause().Abandoned
	for i := range fs.shards {
		shard := &fs.shards[i]
		shard.mu.Lock()
		for f := shard.first; f != nil; f = f.next {
			if !counts(string(f.tenant) == name, f.id, f.routedTo) || f.isCut() {
				continue
			}
			if l.InFlight++; cut && !f.owesBody() {
				fs.cutLocked(f, flightFree, tenantPaused, abandoned)
			}
		}
		shard.mu.Unlock()
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for key, until := range fs.abandoned {
		if counts(key.tenant == name, key.id, key.routedTo) && time.Now().Before(until) {
			l.Abandoned++
		}
	}
	l.Held = fs.held[name]
	return l
}

// AbandonedFor returns how much longer members may work on requests that have ended.
func (s *Server) AbandonedFor() (most time.Duration) {
	s.flights.mu.Lock()
	defer s.flights.mu.Unlock()
	for _, until := range s.flights.abandoned {
		most = max(most, time.Until(until))
	}
	return most
}

// HeldRequests returns how many requests are held, by tenant.
func (s *Server) HeldRequests() map[string]int {
	s.flights.mu.Lock()
	defer s.flights.mu.Unlock()
	return maps.Clone(s.flights.held)
}

// countHeld changes the number of held requests of a tenant, unless it would be above limit.
func (fs *flights) countHeld(name string, change, limit int) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	switch n := fs.held[name] + change; {
	case change > 0 && n > limit:
		return false
	case n == 0:
		delete(fs.held, name)
	case fs.held == nil:
		fs.held = map[string]int{name: n}
	default:
		fs.held[name] = n
	}
	return true
}
