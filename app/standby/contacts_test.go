package standby

import (
	"net"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"jetway/balancer/session"
	"jetway/internal/store"
)

// TestAddressOfMovedPeer: another load balancer can serve there, so the peer that has left it must not confirm for it.
func TestAddressOfMovedPeer(t *testing.T) {
	const address = "10.0.0.3:7947"
	for host, wantNode := range map[byte]string{3: "c", 4: ""} {
		m, err := New(Config{KeyFile: keyFile(t, session.NewSecret()), Peers: []string{address}}, OwnIdentity{"i", "lb-0", "lb", ""},
			Options{Status: func() Status { return Status{} }}, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		m.dialTargets[address] = &dialTarget{}
		first, before := &conn{Conn: &remoteConn{remote: net.TCPAddr{IP: net.IPv4(10, 0, 0, 3)}}, dialled: true, done: make(chan struct{})}, &hello{NodeID: "c", Generation: 1}
		p, err := m.register(first, before, address)
		if err != nil {
			t.Fatal(err)
		}
		m.recordDisconnect(p, first, before, errStopping)
		from := net.TCPAddr{IP: net.IPv4(10, 0, 0, host), Port: 40000}
		if _, err := m.register(&conn{Conn: &remoteConn{remote: from}, done: make(chan struct{})}, &hello{NodeID: "c", Generation: 2}, from.String()); err != nil {
			t.Fatal(err)
		}
		if list := m.Contacts(); !slices.ContainsFunc(list, func(c store.Contact) bool { return c.Address == address && c.Node == wantNode }) {
			t.Errorf("after a start at host %d: %+v", host, list)
		}
	}
}
