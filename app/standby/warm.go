package standby

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	warmLagMax        = 100 * time.Millisecond // with a greater delay, a peer's changes arrive too late
	warmDelay         = 3 * time.Second        // the delay must be smaller for this long
	peerSearchTimeout = 5 * time.Second        // without any peer for this long, there is nothing to copy
	warmSpread        = time.Second            // peers that start together become warm within this time
)

// ownStatus returns the status that the peers receive.
func (m *Mesh) ownStatus() Status {
	s := m.opts.Status()
	s.Warm = m.warm.Load()
	return s
}

// updateWarmLocked decides whether this load balancer is warm: it has a full
// copy of its peers' state and receives their changes quickly.
func (m *Mesh) updateWarmLocked(now time.Time) {
	was := m.warm.Load()
	connected, cold := 0, ""
	for _, p := range m.peers {
		if p.conn == nil {
			continue
		}
		connected++
		v := p.conn.link.view(now)
		lag := time.Duration(v.Remote.LagMillis) * time.Millisecond
		m.copiedPeer = m.copiedPeer || v.Remote.Clock != 0 && v.ShardsToReceive == 0
		switch {
		case v.ShardsToReceive > 0:
			p.inSyncSince = time.Time{}
			cold = fmt.Sprintf("%d shards of %s have not been copied yet", v.ShardsToReceive, p.name)
		case lag >= warmLagMax:
			p.inSyncSince = time.Time{}
			cold = fmt.Sprintf("changes from %s arrive %v late", p.name, lag)
		case p.inSyncSince.IsZero():
			p.inSyncSince = now
		}
		if was && (!v.Remote.Warm || m.isCatchingUpLocked(p, now)) {
			continue // it has nothing that a warm one still needs
		}
		if p.inSyncSince.IsZero() || now.Sub(p.inSyncSince) < warmDelay {
			was = false
			if cold == "" {
				cold = fmt.Sprintf("in sync with %s for less than %v", p.name, warmDelay)
			}
		}
	}
	warm := was
	switch {
	case m.warm.Load():
	case connected > 0:
		warm = cold == ""
	case now.Sub(m.started) < peerSearchTimeout:
		cold = "looking for peers"
	default:
		cold = m.unreachedPeerLocked()
		warm = cold == "" // there is no peer to copy from
	}
	if warm {
		cold = ""
	}
	m.coldReason = cold
	if m.warm.Swap(warm) != warm {
		what := "cold: without the full state of the peers, a takeover would lose some of it"
		if warm {
			what, m.warmSince = "warm: ready to take over from the peers", now
		}
		m.log.Info().Bool("warm", warm).Str("reason", cold).Int("peers", connected).Msg(what)
		m.sendStatusNowLocked()
	}
}

// unreachedPeerLocked says which peer has been configured or found by gossip,
// but cannot be reached; empty: none. It may still have state that this load
// balancer lacks.
func (m *Mesh) unreachedPeerLocked() string {
	var addresses []string
	for address, d := range m.dialTargets {
		if !d.isSelf {
			addresses = append(addresses, address)
		}
	}
	if len(addresses) == 0 {
		return ""
	}
	return fmt.Sprintf("cannot reach the peer %s, which may have newer state", slices.Min(addresses))
}

// SendStatusNow sends our status to the peers immediately, not only with the
// next heartbeat.
func (m *Mesh) SendStatusNow() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sendStatusNowLocked()
}

func (m *Mesh) sendStatusNowLocked() {
	for _, p := range m.peers {
		if p.conn != nil {
			p.conn.link.sendStatusNow()
			p.conn.wakeWriter()
		}
	}
}

// Warm reports whether this load balancer is warm, and if not, why.
func (m *Mesh) Warm() (warm bool, coldReason string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.warm.Load(), m.coldReason
}

// PeerView is the state of a peer for operators.
type PeerView struct {
	Name             string    `json:"name"`
	NodeID           string    `json:"node"`
	Address          string    `json:"address"`
	Connected        bool      `json:"connected"`
	Since            time.Time `json:"since"` // when it was connected or lost
	DisconnectReason string    `json:"reason,omitempty"`
	Generation       uint64    `json:"generation"`
	Status
	Leader bool `json:"leader"` // does the work that only one load balancer may do, such as autoscaling

	SameConfig      bool     `json:"same_config"`
	ConfigState     string   `json:"config_state"`             // same, newer, older or other
	ConfigDiffers   []string `json:"config_differs,omitempty"` // what differs between the configurations, in words
	SendLag         float64  `json:"send_lag_seconds"`         // delay with which it receives our changes
	ReceiveLag      float64  `json:"receive_lag_seconds"`      // delay with which we receive its changes
	DivergentShards int      `json:"divergent_shards"`         // in the last comparison
	ShardsToReceive int      `json:"shards_to_receive"`        // not copied from it yet
	ShardsToSend    int      `json:"shards_to_send"`           // being sent to it as a whole
	ClockAhead      float64  `json:"clock_offset_seconds"`     // how far its clock is ahead of ours, less the time that the message needed
	Counts          Counts   `json:"-"`
}

// Peers returns all known peers, sorted by name.
func (m *Mesh) Peers() []PeerView {
	now := time.Now()
	own := m.opts.Status()
	var ownParts map[string]string
	if m.opts.ConfigParts != nil {
		ownParts = m.opts.ConfigParts()
	}
	parts := map[string]map[string]string{}
	for _, r := range m.configParts.OfPeers() {
		parts[r.Node] = r.Value
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	leader := m.leaderLocked(now)
	list := make([]PeerView, 0, len(m.peers))
	for _, p := range m.peers {
		v := p.lastView
		if p.conn != nil {
			v = p.conn.link.view(now)
		}
		e := PeerView{Name: p.name, NodeID: p.nodeID, Address: p.address, Connected: p.conn != nil, Since: p.stateSince.UTC(),
			Generation: p.generation, Status: v.Remote.Status, Leader: leader == p.nodeID,
			DivergentShards: v.DivergentShards, ShardsToReceive: v.ShardsToReceive, ShardsToSend: v.ShardsToSend,
			SendLag: v.SendLag.Seconds(), ReceiveLag: float64(v.Remote.LagMillis) / 1000, Counts: v.Counts}
		e.ConfigState = configState(&own, &e.Status)
		e.SameConfig = e.ConfigState == ConfigSame || e.ConfigState == ConfigUnknown
		if theirs := parts[p.nodeID]; e.Connected && !e.SameConfig && theirs != nil {
			if e.ConfigDiffers = partsThatDiffer(m.ownHello.Name, p.name, ownParts, theirs); e.ConfigDiffers == nil {
				e.ConfigState, e.SameConfig = ConfigSame, true // only one of the versions compares what differs
			}
		}
		if v.Remote.Clock != 0 {
			e.ClockAhead = v.Remote.Clock.Time().Sub(v.LastReceived).Seconds()
		}
		if p.conn == nil {
			e.DisconnectReason, e.Ready, e.Active, e.Warm, e.HandingOver = p.disconnectReason, false, false, false, false
		}
		list = append(list, e)
	}
	slices.SortStableFunc(list, func(a, b PeerView) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.NodeID, b.NodeID)) })
	return list
}

// MostAhead returns by how much the clock of a connected peer is ahead of ours at most.
func (m *Mesh) MostAhead() (most time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.conn == nil {
			continue
		}
		if v := p.conn.link.view(time.Now()); v.Remote.Clock != 0 {
			most = max(most, v.Remote.Clock.Time().Sub(v.LastReceived))
		}
	}
	return most
}

// Leader reports whether this load balancer does the work that only one of the
// installation may do.
//
// The leader is the active load balancer. If no load balancer knows which one
// is active, it is the first warm one by priority, then by name. There is no
// vote: during a network failure there can be two leaders, or none.
func (m *Mesh) Leader() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leaderLocked(time.Now()) == m.ownHello.NodeID
}

// leaderCandidate is a load balancer that could be the leader.
type leaderCandidate struct {
	nodeID, name string
	Status
}

func (m *Mesh) leaderLocked(now time.Time) string {
	all := []leaderCandidate{{m.ownHello.NodeID, m.ownHello.Name, m.ownStatus()}}
	for _, p := range m.peers {
		if p.conn == nil {
			continue
		}
		all = append(all, leaderCandidate{p.nodeID, p.name, p.conn.link.view(now).Remote.Status})
	}
	switch {
	case len(all) > 1:
	case now.Sub(m.continuedSince) < reconnectTime && !all[0].ActiveKnown:
		return "" // the peers have not connected to this process yet, and one of them can be the leader
	case now.Sub(m.started) >= peerSearchTimeout:
		all[0].Warm = true // cold, but it is the only one that can do the work
	}
	leader := leaderOf(all)
	if leader == m.ownHello.NodeID && now.Sub(m.warmSince) < warmSpread {
		for i := range all {
			all[i].Warm = true
		}
		if leaderOf(all) != leader { // otherwise it would begin work that the other one begins too, a moment later
			return ""
		}
	}
	return leader
}

// leaderOf returns the node ID of the leader, or an empty text if there is
// none.
func leaderOf(all []leaderCandidate) string {
	known := slices.ContainsFunc(all, func(c leaderCandidate) bool { return c.ActiveKnown })
	eligible := func(c leaderCandidate) bool { return c.Active }
	if !known {
		eligible = func(c leaderCandidate) bool { return c.Warm && !c.Draining }
	}
	slices.SortStableFunc(all, func(a, b leaderCandidate) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.name, b.name), cmp.Compare(a.nodeID, b.nodeID))
	})
	if i := slices.IndexFunc(all, eligible); i >= 0 {
		return all[i].nodeID
	}
	return ""
}

// AwaitPeers waits until all connected peers have received all our changes, or until
// timeout.
func (m *Mesh) AwaitPeers(timeout time.Duration) {
	for deadline := time.Now().Add(timeout); !m.peersUpToDate() && time.Now().Before(deadline); {
		time.Sleep(2 * time.Millisecond)
	}
}

func (m *Mesh) peersUpToDate() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.conn != nil && !p.conn.link.peerUpToDate() {
			return false
		}
	}
	return !slices.ContainsFunc(m.processes, func(p *peer) bool { return !p.conn.link.peerUpToDate() })
}

// refusals returns the number of refused connections, by reason.
func (m *Mesh) refusals() map[string]uint64 {
	counts := map[string]uint64{"too_many": m.strangers.Evicted()}
	for i, name := range []string{"unauthorized", "misconfigured", "version", "bad_message"} {
		counts[name] = m.refused[i].Load()
	}
	return counts
}
