package standby

import (
	"net/netip"
	"testing"
)

// TestUpgradedPeerWithTwoAddresses: we have dialled its old process, and the new one dials from another address.
func TestUpgradedPeerWithTwoAddresses(t *testing.T) {
	old := &peer{name: "lb1", nodeID: "lb1-a", host: netip.MustParseAddr("10.0.0.1")}
	next := &peer{name: "lb1", nodeID: "lb1-a.7", host: netip.MustParseAddr("10.0.1.1"), conn: new(conn)}
	namesake := &peer{name: "lb1", nodeID: "lb1-b", host: netip.MustParseAddr("10.0.0.2")}
	m := &Mesh{peers: map[string]*peer{old.nodeID: old, next.nodeID: next, namesake.nodeID: namesake}}
	if m.forgetRestartedLocked(old); len(m.peers) != 2 || m.peers[old.nodeID] != nil {
		t.Error(m.peers)
	}
}
