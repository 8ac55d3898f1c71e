package standby

import (
	"testing"
	"time"

	"jetway/balancer/session"
	"jetway/test/harness"

	"github.com/rs/zerolog"
)

// TestUnreachedPeer: a load balancer that cannot reach a peer is cold and says
// why, but it still does the work of the leader.
func TestUnreachedPeer(t *testing.T) {
	key := keyFile(t, session.NewSecret())
	f := func(peers map[string]*dialTarget, after time.Duration, want string) {
		t.Helper()
		m, err := New(Config{KeyFile: key}, OwnIdentity{"i", "a-1", "a", ""}, Options{Status: func() Status { return Status{} }}, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		m.dialTargets = peers
		m.started = time.Now().Add(-after)
		m.mu.Lock()
		m.updateWarmLocked(time.Now())
		m.mu.Unlock()
		if warm, reason := m.Warm(); warm != (want == "") || reason != want {
			t.Errorf("after %v: warm %v, %q, want %q", after, warm, reason, want)
		}
		if got := m.Leader(); got != (after >= peerSearchTimeout) {
			t.Errorf("after %v: leader %v", after, got)
		}
	}
	f(nil, 0, "looking for peers")
	f(nil, peerSearchTimeout, "")
	f(map[string]*dialTarget{"10.0.0.1:9281": {isSelf: true}}, peerSearchTimeout, "")
	f(map[string]*dialTarget{"10.0.0.1:9281": {isSelf: true}, "10.0.0.2:9281": {}}, peerSearchTimeout, "cannot reach the peer 10.0.0.2:9281, which may have newer state")
}

// TestPeersStartTogether: the second one does not lead for a moment because it is warm first.
func TestPeersStartTogether(t *testing.T) {
	key, book := keyFile(t, session.NewSecret()), &addressBook{}
	first, second := newPeer(t, key, "i", "lb0-1", book.list), newPeer(t, key, "i", "lb1-1", book.list)
	book.add(first.address())
	book.add(second.address())
	knowsOther := func(p *testPeer) bool { all := p.Peers(); return len(all) == 1 && all[0].Ready }
	harness.Eventually(t, "each has the status of the other", func() bool { return knowsOther(first) && knowsOther(second) })
	f := func(p *testPeer, warmFor time.Duration) (leads, isOtherWarm bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		now := time.Now()
		defer p.warm.Store(p.warm.Swap(true))
		p.warmSince = now.Add(-warmFor)
		leads = p.leaderLocked(now) == p.ownHello.NodeID
		for _, other := range p.peers {
			isOtherWarm = other.conn == nil || other.conn.link.view(now).Remote.Warm || !other.conn.link.view(now).Remote.Ready // or it reconnects
		}
		return leads, isOtherWarm
	}
	if leads, isOtherWarm := f(second, 0); leads && !isOtherWarm {
		t.Error("the second one leads at once")
	}
	if leads, isOtherWarm := f(second, warmSpread); !leads && !isOtherWarm {
		t.Error("the second one does not lead although the first one stays cold")
	}
	if leads, _ := f(first, 0); !leads {
		t.Error("the first one waits")
	}
}
