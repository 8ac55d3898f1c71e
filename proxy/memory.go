package proxy

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/cgroup"
	"jetway/proxy/http2"
	"jetway/proxy/http3"
	"jetway/proxy/tcp"
)

// memoryBudget keeps the client connections within a share of the memory that
// this process may use.
//
// Each connection has an estimate of its memory, which changes only when the
// connection opens, sleeps or wakes, or needs a larger buffer. If the sum is too large, Jetway
// closes the connections that make it wait, see makeRoom. This happens before
// the memory is used, so it also works if thousands of clients connect at once.
//
// The estimate does not include what the kernel buffers, sessions and garbage.
// So watchMemory also compares it with the real use.
type memoryBudget struct {
	limit         int64         // memory of the process; 0: unknown, so there is no budget
	estimate      atomic.Int64  // sum of clientConn.estimatedMemory
	makeRoomAbove atomic.Int64  // makeRoom has something to do if the sum is larger
	full          atomic.Bool   // there is nothing left to close, so Jetway refuses new connections and requests
	closed        atomic.Uint64 // connections closed because memory was short

	mu           sync.Mutex // serialises makeRoom and checkMemory; guards all below
	since        time.Time  // when memory became short; zero: it is sufficient
	last         time.Time  // when it was last short
	closedBefore uint64     // value of closed at the time since
}

// Estimated memory in bytes, including the kernel's structures for the socket.
const (
	connMemory    = 6 << 10  // an idle connection
	tlsMemory     = 8 << 10  // more with TLS
	awakeMemory   = 12 << 10 // more with a goroutine and a read buffer
	requestMemory = 16 << 10 // more with a request, whose member takes its time
	uploadMemory  = 8 << 10  // more while a body arrives
	streamMemory  = 32 << 10 // more while a long response is sent
	fieldMemory   = 80       // a parsed header

	// The figures above include copies of a request, and the headers of a response, up to these sizes. See Hold.
	usualCopyMemory, usualHeadMemory = 4 << 10, 48 << 10
)

const (
	// Jetway closes connections if they need more than clientsPercent of the
	// memory. If it finds none to close, it refuses new ones and new requests from
	// refusePercent on. The rest is for everything else, and for the garbage
	// collector.
	clientsPercent, refusePercent = 40, 60
	// dangerPercent is the real use from which Jetway closes connections.
	dangerPercent = 90

	memoryTick = 250 * time.Millisecond
	// calmAfter is the time after which a shortage is over.
	calmAfter = 10 * time.Second
	// goodRate is the rate, in bytes per second, from which a body is not slow.
	goodRate = 64 << 10
)

func (m *memoryBudget) start(limit int64) {
	m.limit = limit
	m.makeRoomAbove.Store(m.percent(clientsPercent))
}

// percent returns a share of the memory limit.
func (m *memoryBudget) percent(n int64) int64 { return cgroup.PercentOf(m.limit, n) }

// uploadWindow returns how much of an upload by HTTP/2 may wait for its member, so that the bodies of 50 fast ones fit into clientsPercent; 0: unknown.
func (m *memoryBudget) uploadWindow() int { return int(min(m.percent(clientsPercent)/50, 1<<30)) }

// clientMemory estimates the memory of all client connections and requests.
func (s *Server) clientMemory() int64 {
	return s.memory.estimate.Load() + s.stats.inFlight.Load()*requestMemory
}

// addMemory adds n bytes to the estimate of this connection, and makes room for
// them. n can be negative.
func (c *clientConn) addMemory(n int64) {
	c.estimatedMemory.Add(n)
	if c.carrier != nil {
		c.carrier.estimatedMemory.Add(n)
	}
	c.server.memory.estimate.Add(n)
	if n > 0 && c.server.clientMemory() > c.server.memory.makeRoomAbove.Load() {
		c.server.makeRoom()
	}
}

// Hold implements filter.Proxy. Whatever keeps a copy of a size that a client or member chooses must call it. Many requests
// can have been admitted while they were small, so it can still refuse them.
func (r *request) Hold(n int) bool {
	if n <= usualCopyMemory || r.dryRun {
		return true
	}
	r.held += int64(n)
	r.conn.addMemory(int64(n))
	return !r.server.memory.full.Load()
}

// holdHead is Hold for the headers of a response, of which n bytes have arrived: in a buffer that grows by half, parsed, and
// as the client gets them.
func (a *attempt) holdHead(n int) bool {
	more := 5*n/2 + fieldMemory*len(a.head.Fields) - usualHeadMemory - a.heldForHead
	if more <= usualCopyMemory {
		return true
	}
	a.heldForHead += more
	return a.request.Hold(more)
}

// reduceMemoryTo sets the estimate of this connection to n bytes. It must not be
// more than before.
func (c *clientConn) reduceMemoryTo(n int64) {
	c.server.memory.estimate.Add(n - c.estimatedMemory.Swap(n))
}

// countAwake counts the memory of a connection that has something to do.
func (c *clientConn) countAwake() {
	if !c.awake && c.closedFor.Load() == 0 {
		c.awake = true
		c.addMemory(awakeMemory)
	}
}

// countAsleep counts only the memory of an idle connection.
func (c *clientConn) countAsleep() {
	if c.awake = false; c.tls {
		c.reduceMemoryTo(connMemory + tlsMemory)
	} else {
		c.reduceMemoryTo(connMemory)
	}
}

// setWaitingForClientSince notes that Jetway has waited for the client since t.
// Zero means that it does not wait for the client, for example because it waits
// for a member.
func (c *clientConn) setWaitingForClientSince(t time.Time) {
	since := int64(0)
	if !t.IsZero() {
		since = t.UnixNano() &^ idleBit
	}
	c.waitingForClientSince.Store(since)
	switch s := c.socket.(type) {
	case *http2.Stream:
		s.WaitingForClientSince.Store(since)
	case *http3.Stream:
		s.WaitingForClientSince.Store(since)
	}
}

// idleBit in waitingForClientSince says that the client has had a response, and that nothing of its next request was seen.
const idleBit = 1

// markIdle sets the idleBit, until the next setWaitingForClientSince.
func (c *clientConn) markIdle() {
	if since := c.waitingForClientSince.Load(); since != 0 {
		c.waitingForClientSince.Store(since | idleBit)
	}
}

// waitsForClient returns since when Jetway has waited for the client, 0 if it does
// not. idle says that the client has no request.
func (c *clientConn) waitsForClient() (since int64, idle bool) {
	since = c.waitingForClientSince.Load()
	if h := c.streams(); h != nil && since == 0 {
		return h.WaitingForClientSince()
	}
	return since, since&idleBit != 0
}

// turnWaitMax is how long a connection may have to wait for a processor in a flood.
const turnWaitMax = 2 * time.Second

// awaitsItsTurn reports whether a wait for the client, which has lasted so long, is really one for Jetway: the connection could go on.
func (c *clientConn) awaitsItsTurn(waited time.Duration) bool {
	socket, hasLoop := c.socket.(*tcp.Socket)
	if !hasLoop || waited > turnWaitMax || c.streams() != nil {
		return false
	}
	reader, writer := socket.Blocks()
	return !reader && !writer
}

// setWaitingForBody is setWaitingForClientSince for a body that began at started
// and has n bytes so far. The slower it is, the longer Jetway has waited.
func (c *clientConn) setWaitingForBody(started time.Time, n int64) {
	since, now := started.Add(time.Duration(n)*(time.Second/goodRate)), time.Now()
	if since.After(now) {
		since = now
	}
	c.setWaitingForClientSince(since)
}

// handshakeConn counts the memory of a TLS handshake. crypto/tls keeps each message
// until it is complete, and a message may have 64 KB.
type handshakeConn struct {
	net.Conn
	client        *clientConn // nil after the handshake
	ahead         []byte      // data that was read before, delivered first
	countedMemory int64
}

// Read implements net.Conn.
func (h *handshakeConn) Read(b []byte) (int, error) {
	if len(h.ahead) > 0 {
		n := copy(b, h.ahead)
		h.ahead = h.ahead[n:]
		return n, nil
	}
	n, err := h.Conn.Read(b)
	if h.client != nil && n > 0 {
		more := int64(2 * n) // the buffer doubles when it is full
		h.countedMemory += more
		h.client.addMemory(more)
	}
	return n, err
}

// ClientAddr implements certs.ClientConn.
func (h *handshakeConn) ClientAddr() netip.Addr { return h.client.addr }

func (h *handshakeConn) done() {
	h.client.addMemory(-h.countedMemory)
	h.client = nil
}

// makeRoom closes connections until an eighth of the budget is free.
func (s *Server) makeRoom() {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.clientMemory() > m.makeRoomAbove.Load() { // otherwise another goroutine has made room
		s.makeRoomLocked()
	}
}

func (s *Server) makeRoomLocked() {
	m := &s.memory
	goal, total := m.percent(clientsPercent), s.clientMemory()
	if total > goal {
		total -= s.cache.Shrink(total - goal + goal/8)
	}
	if total > goal {
		total -= s.shedLocked(total - goal + goal/8)
	}
	// If there are too few to close, do not search again for each new connection.
	m.makeRoomAbove.Store(max(goal, total+goal/32))
	full := total > m.percent(refusePercent)
	m.full.Store(full)
	if full {
		s.shortLocked(time.Now())
	}
}

// shedLocked closes client connections that together have about need bytes, and
// returns how many bytes they have. It closes only connections for whose client
// Jetway waits.
//
// There are two kinds: idle clients that have had a response, and those in the
// middle of something, such as headers, a TLS handshake or reading a response.
// An attack makes one of them large. Only that kind loses connections, first
// those that have cost most: their memory multiplied by the time of the wait.
func (s *Server) shedLocked(need int64) (freed int64) {
	var busy, idle []waiting
	var busySum, idleSum int64
	now := time.Now().UnixNano()
	s.conns.each(func(c *clientConn) {
		held := c.estimatedMemory.Load()
		switch since, isIdle := c.waitsForClient(); {
		case since == 0 || since >= now || c.closedFor.Load() != 0 || c.awaitsItsTurn(time.Duration(now-since)):
		case isIdle:
			idle = append(idle, waiting{c, float64(now - since)})
			idleSum += held
		default:
			busy = append(busy, waiting{c, float64(now-since) * float64(held)})
			busySum += held
		}
	})
	list, sum := busy, busySum
	if idleSum > busySum {
		list, sum = idle, idleSum
	}
	if sum < need/2 { // a few new clients, whose first request is on its way
		return 0
	}
	need = min(need, sum/2) // normal clients are in the cheaper half
	n, freed := s.closeCostliest(list, len(list), need)
	if n > 0 {
		s.shortLocked(time.Now())
		s.memory.closed.Add(uint64(n))
	}
	return freed
}

// waiting is a connection for whose client Jetway waits.
type waiting struct {
	conn *clientConn
	cost float64
}

// closeCostliest closes at most so many connections, until it has freed need bytes.
func (s *Server) closeCostliest(list []waiting, most int, need int64) (n int, freed int64) {
	slices.SortFunc(list, func(a, b waiting) int { return cmp.Compare(b.cost, a.cost) })
	for _, w := range list {
		c := w.conn
		if freed >= need || n >= most {
			break
		}
		since, isIdle := c.waitsForClient()
		if socket, ok := c.socket.(*tcp.Socket); since == 0 || isIdle && ok && !socket.Awaited() { // its request has arrived meanwhile
			continue
		}
		freed += c.estimatedMemory.Load()
		c.closedFor.Store(uint32(overloaded))
		c.reduceMemoryTo(0)
		c.socket.Close() // wakes its goroutine
		n++
	}
	if n > 0 {
		for _, c := range s.idleConns.TakeIf(func(c *clientConn) bool { return c.closedFor.Load() != 0 }) {
			c.closeAndRemove()
		}
	}
	return n, freed
}

// acceptBrake lets in at most 1,000 new clients a second while those before them need the memory. Otherwise all requests of a
// crowd would begin at once, and fill it. It lets go if that does not help, as with many WebSockets.
type acceptBrake struct{ waited time.Duration }

func (b *acceptBrake) wait(s *Server) {
	if s.clientMemory() <= s.memory.percent(clientsPercent) {
		b.waited = 0
	} else if b.waited < turnWaitMax {
		b.waited += time.Millisecond
		time.Sleep(time.Millisecond)
	}
}

// shortLocked notes that memory is short, and logs it if this is new.
func (s *Server) shortLocked(now time.Time) {
	m := &s.memory
	if m.since.IsZero() {
		m.since, m.closedBefore = now, m.closed.Load()
		s.log.Warn().Int64("memory_limit", m.limit).Msg("memory is short; closing slow and idle client connections, and refusing new connections and requests if that is not enough")
	}
	m.last = now
}

// watchMemory compares the estimate with the real use of memory until ctx ends.
func (s *Server) watchMemory(ctx context.Context, group *cgroup.Group) {
	if s.memory.limit <= 0 {
		return
	}
	if group.SetsGoLimit && group.Limit == 0 {
		debug.SetMemoryLimit(s.memory.percent(cgroup.GoPercent))
	}
	tick := time.NewTicker(memoryTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			s.checkMemory(group, now)
		}
	}
}

// checkMemory closes connections if the group uses too much memory, or if the
// estimate is over the budget.
func (s *Server) checkMemory(group *cgroup.Group, now time.Time) {
	m := &s.memory
	used := group.MeasureAndSetGoLimit()
	if used > group.Percent(dangerPercent) {
		runtime.GC() // only then it is certain what is in use
		used = group.MeasureAndSetGoLimit()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if used > group.Percent(dangerPercent) {
		// Close the same share of the connections by which the use is too high.
		s.shedLocked(int64(float64(s.clientMemory()) * float64(used-group.Percent(cgroup.GoPercent)) / float64(used)))
	}
	s.makeRoomLocked()
	if !m.since.IsZero() && now.Sub(m.last) > calmAfter {
		s.log.Info().Uint64("closed", m.closed.Load()-m.closedBefore).Msg("memory is sufficient again")
		m.since = time.Time{}
	}
}

// warning describes a shortage of memory, "" if there is none.
func (m *memoryBudget) warning(now time.Time) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.since.IsZero() {
		return ""
	}
	text := fmt.Sprintf("memory is short (limit %d MiB): Jetway has closed %d slow or idle client connections in the last %s",
		m.limit>>20, m.closed.Load()-m.closedBefore, now.Sub(m.since).Round(time.Second))
	if m.full.Load() {
		text += ", and refuses new connections and requests"
	}
	return text
}
