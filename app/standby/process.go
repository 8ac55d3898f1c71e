package standby

import (
	"context"
	"net"
	"slices"
	"time"
)

// During an upgrade, two processes of the same load balancer run. They share all
// state as two peers do, but neither is a peer of the other for anything else: not
// for operators, not for a handover, and not for the choice of the leader.

// catchUpTime is how long a load balancer that was warm stays warm after an upgrade,
// while it receives the same state again on new connections.
const catchUpTime = 10 * time.Second

// reconnectTime is how long the peers need at most to connect to a new process.
const reconnectTime = 2 * time.Second

// ServeProcess shares the state with another process of this load balancer, at the
// other end of raw, until the connection or ctx ends. Both must have different node
// IDs.
func (m *Mesh) ServeProcess(ctx context.Context, raw net.Conn) error {
	defer raw.Close()
	defer m.recoverPanic("process")
	c := newConn(raw, false)
	c.isProcess = true
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	theirs, err := m.exchangeHello(c) // the new process can need long to start
	stop()
	if err != nil {
		return err
	}
	now := time.Now()
	p := &peer{nodeID: theirs.NodeID, name: theirs.Name, stateSince: now}
	c.link = newLink(m.kinds, &theirs, m.ownHello.Generation, &p.progress, m.ownStatus, &m.clock, m.cfg.FullSyncRate, now)
	p.conn, c.link.isProcess = c, true
	m.mu.Lock()
	m.processes = append(m.processes, p)
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.processes = slices.DeleteFunc(m.processes, func(q *peer) bool { return q == p })
	}()
	return m.serve(ctx, c)
}

// processView returns the state of the process that this one replaces. copied says
// that this process has received everything.
func (m *Mesh) processView() (s Status, copied bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.processes) == 0 {
		return s, false
	}
	v := m.processes[0].conn.link.view(time.Now())
	return v.Remote.Status, v.Remote.Clock != 0 && v.ShardsToReceive == 0
}

// IsProcess reports whether a node is another process of this load balancer.
func (m *Mesh) IsProcess(node string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.processes, func(p *peer) bool { return p.nodeID == node })
}

// HasProcessState reports whether this process has the full state of the one that it
// replaces.
func (m *Mesh) HasProcessState() bool {
	_, copied := m.processView()
	return copied
}

// ContinueProcess makes this process as warm as the one that it replaces, and returns
// the state of that one. Call it before Run.
func (m *Mesh) ContinueProcess() Status {
	s, _ := m.processView()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.continuedSince = time.Now()
	m.warm.Store(s.Warm)
	return s
}

func (m *Mesh) continuesOther() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.continuedSince) < catchUpTime
}

// isCatchingUpLocked reports whether a peer, or this load balancer itself, has just
// continued an earlier process. Both sides had the same state before.
func (m *Mesh) isCatchingUpLocked(p *peer, now time.Time) bool {
	return now.Sub(m.continuedSince) < catchUpTime || p.continues && now.Sub(p.stateSince) < catchUpTime
}
