package standby

import "time"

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
