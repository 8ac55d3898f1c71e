package standby

import (
	"strings"
	"testing"

	"jetway/balancer/session"
	"jetway/test/harness"
)

// TestIsolated: a load balancer knows whether it is alone although it has peers.
func TestIsolated(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	key := keyFile(t, session.NewSecret())
	var others addressBook
	a := newPeer(t, key, "i", "a", others.list)
	if !a.IsolatedSince().IsZero() {
		t.Error("a load balancer without peers waits for them")
	}
	gone := newPeer(t, key, "i", "gone", nil)
	address := gone.address()
	gone.stop()
	others.add(address)
	harness.Eventually(t, "a is isolated", func() bool { return !a.IsolatedSince().IsZero() })
	b := newPeer(t, key, "i", "b", nil)
	others.add(b.address())
	harness.Eventually(t, "they are connected", func() bool { return a.connected() == 1 && b.connected() == 1 })
	if !a.IsolatedSince().IsZero() {
		t.Errorf("a is isolated since %v", a.IsolatedSince())
	}
	harness.Eventually(t, "a has copied the state of b", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.copiedPeer
	})
	b.stop()
	harness.Eventually(t, "a has lost b", func() bool { return a.connected() == 0 })
	if since := a.IsolatedSince(); !since.IsZero() {
		t.Errorf("a has all that b knew, but is isolated since %v", since)
	}
}

// TestUnreached: a and c are connected only to b.
func TestUnreached(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	key := keyFile(t, session.NewSecret())
	var middle addressBook
	b := newPeer(t, key, "i", "b", nil)
	middle.add(b.address())
	a := newPeer(t, key, "i", "a.12", middle.list) // both after an upgrade
	c := newPeer(t, key, "i", "c.34", middle.list)
	f := func(p *testPeer, want string, alive ...string) {
		t.Helper()
		harness.Eventually(t, "unreached "+want, func() bool { return strings.Join(p.Unreached(alive), " ") == want })
	}
	f(a, "c")
	f(c, "a")
	f(b, "", "a", "b", "c")
	f(a, "c d", "d", "c", "b")
	c.stop()
	f(a, "")
}
