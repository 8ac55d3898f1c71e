package proxy

import (
	"math"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/connlimit"
	"jetway/proxy/tcp"
)

// connSet has all client connections, to limit their number and to close them
// when Jetway stops. Its lock is taken when a connection begins and ends, not
// for each request.
type connSet struct {
	mu            sync.Mutex // guards all below
	conns         map[*clientConn]struct{}
	countBySource map[netip.Prefix]int

	count    atomic.Int64 // of conns, after the last add
	searchAt atomic.Int64 // see freeDescriptors
}

// refusal is the reason why Jetway refuses a connection.
type refusal uint8

const (
	tooManyConnections refusal = iota
	tooManyFromSource
	outOfMemory
	refusalCount // number of refusals
)

// nearLimit reports whether one of the limits that count for c is nearly reached.
func (cs *connSet) nearLimit(c *clientConn, set *activeConfig) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return nearly(len(cs.conns), set.connectionsMax) || nearly(cs.countBySource[c.sourceNetwork], set.connectionsMaxFrom(c))
}

// isFullFor reports whether a new connection like c would be refused.
func (cs *connSet) isFullFor(c *clientConn, set *activeConfig) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	perSource := set.connectionsMaxFrom(c)
	return set.connectionsMax > 0 && len(cs.conns) >= set.connectionsMax ||
		perSource > 0 && cs.countBySource[connlimit.SourceOf(c.addr)] >= perSource
}

// connectionsMaxFrom returns the limit for the source of c; 0: none. The connections of a trusted proxy are those of many clients.
func (cfg *activeConfig) connectionsMaxFrom(c *clientConn) int {
	if cfg.Limits.ConnectionsPerSource == 0 || cfg.trusts(c.addr) {
		return 0
	}
	return cfg.Limits.ConnectionsPerSource
}

// nearly reports whether n is at least three quarters of limit; 0 means no limit.
func nearly(n, limit int) bool { return limit > 0 && n >= limit-limit/4 }

// add adds a connection whose client address is not known yet. It returns false if
// there are too many.
func (cs *connSet) add(c *clientConn, limit int) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if limit > 0 && len(cs.conns) >= limit {
		return false
	}
	if cs.conns == nil {
		cs.conns, cs.countBySource = map[*clientConn]struct{}{}, map[netip.Prefix]int{}
	}
	cs.conns[c] = struct{}{}
	cs.count.Store(int64(len(cs.conns)))
	return true
}

// countSource counts the connection for its client address. It returns false if
// there are too many.
func (cs *connSet) countSource(c *clientConn, limit int) bool {
	p := connlimit.SourceOf(c.addr)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if limit > 0 && cs.countBySource[p] >= limit {
		return false
	}
	cs.countBySource[p]++
	c.sourceNetwork = p
	return true
}

func (cs *connSet) remove(c *clientConn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.conns, c)
	if !c.sourceNetwork.IsValid() {
		return
	}
	if cs.countBySource[c.sourceNetwork]--; cs.countBySource[c.sourceNetwork] == 0 {
		delete(cs.countBySource, c.sourceNetwork)
	}
}

func (cs *connSet) len() int {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(cs.conns)
}

// each calls f for all connections.
func (cs *connSet) each(f func(*clientConn)) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c := range cs.conns {
		f(c)
	}
}

// closeIdleIf wakes idle connections, which then close themselves.
func (cs *connSet) closeIdleIf(which func(*clientConn) bool) {
	cs.each(func(c *clientConn) {
		if c.awaitsRequest.Load() && which(c) {
			c.socket.SetReadDeadline(time.Unix(1, 0))
		}
	})
}

// closeIf closes connections immediately.
func (cs *connSet) closeIf(which func(*clientConn) bool) {
	cs.each(func(c *clientConn) {
		if which(c) {
			c.closedFor.CompareAndSwap(0, uint32(drainTimeout))
			if c.socket.Close(); !c.awaitsRequest.Load() {
				go c.runCloseHook() // with TLS to the member it can block
			}
		}
	})
}

// idleMin is how long a connection is idle at least before it makes room for a new one.
const idleMin = time.Second

// freeDescriptors closes the idlest connections if the descriptors run out. Otherwise those that the flood of one
// tenant has left would keep out the new clients of all. A limit of the operator only refuses.
func (s *Server) freeDescriptors(cfg *activeConfig) {
	cs, most := &s.conns, cfg.connectionsMax
	if int(cs.count.Load()) < most-most/16 || most == cfg.Limits.Connections {
		return
	}
	now := time.Now().UnixNano()
	if last := cs.searchAt.Load(); time.Duration(now-last).Abs() < idleMin/4 || !cs.searchAt.CompareAndSwap(last, now) {
		return
	}
	var idle []waiting
	cs.each(func(c *clientConn) {
		if since, isIdle := c.waitsForClient(); isIdle && since != 0 && now-since > int64(idleMin) && c.closedFor.Load() == 0 {
			idle = append(idle, waiting{c, float64(now - since)})
		}
	})
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	s.closeCostliest(idle, most/8, math.MaxInt64)
}

// clientDescriptorPercent is the percentage of the descriptors for clients,
// without those reserved for files and other ports. The rest is for members.
// Clients get more, because idle ones need no member.
const clientDescriptorPercent = 60

// divideDescriptors divides the descriptors of the process between clients and
// members.
func divideDescriptors(limit uint64) (clients, members int) {
	left := int(min(limit, 1<<30)) - connlimit.ReservedDescriptors(limit) - 2*tcp.PipeLimit(limit) - 3*tcp.LoopCount(limit)
	clients = max(left*clientDescriptorPercent/100, 1)
	return clients, max(left-clients, 1)
}

// tooManyConnectionsResponse is the complete response for a connection over a
// limit.
const tooManyConnectionsResponse = "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: 42\r\n" +
	"Retry-After: 1\r\nConnection: close\r\n\r\nToo many connections. (connection_limit)\r\n"

// refuseConnection refuses a connection over a limit at little cost. It sends
// the response only if the socket accepts it immediately.
func (c *clientConn) refuseConnection(why refusal) {
	c.server.stats.refusedConnections[why].Add(1)
	if c.listener.state.Load().tls == nil {
		c.socket.SetWriteDeadline(time.Now().Add(time.Second)) // it does not wait: an empty send buffer accepts the response
		c.socket.Write([]byte(tooManyConnectionsResponse))     // the connection is closed with or without an error
		tcp.DiscardInput(c.socket)
	}
	c.socket.Close()
}
