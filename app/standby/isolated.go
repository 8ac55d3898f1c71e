package standby

import (
	"slices"
	"time"
)

// IsolatedSince returns since when this load balancer is connected to none of its peers.
// It is zero if one is connected, if there are no peers, or if this process has already copied the
// state of one.
func (m *Mesh) IsolatedSince() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.copiedPeer || m.unreachedPeerLocked() == "" {
		return time.Time{}
	}
	since := m.started
	for _, p := range m.peers {
		if p.conn != nil {
			return time.Time{}
		}
		if p.stateSince.After(since) {
			since = p.stateSince
		}
	}
	return since
}

// Unreached returns the nodes that are alive, but not connected to this load balancer, sorted. Alive are those that
// the caller knows, and those that are connected to a connected peer.
func (m *Mesh) Unreached(alive []string) []string {
	nodes, connected := slices.Clone(alive), m.connectedNodes()
	for _, r := range m.connections.OfPeers() {
		if !r.ConnectedSince.IsZero() {
			nodes = append(nodes, r.Value...)
		}
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(node string) bool {
		return node == StableNode(m.ownHello.NodeID) || slices.Contains(connected, node)
	})
}

// connectedNodes returns the StableNode of each connected peer, sorted.
func (m *Mesh) connectedNodes() (nodes []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.conn != nil {
			nodes = append(nodes, StableNode(p.nodeID))
		}
	}
	slices.Sort(nodes)
	return nodes
}
