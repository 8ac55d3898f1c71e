package gossip

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/test/harness"
)

// inPool runs a test with a load balancer on a network in memory. Time is not
// real there: nothing depends on how busy the machine is.
func inPool(t *testing.T, test func(t *testing.T, n *network, lb *watcher)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Serf's last timers end
		n := &network{nodes: map[string]*wire{}, fast: true}
		test(t, n, startGossipIn(t, n, "lb", Config{}))
	})
}

// join starts an agent that joins the pool of lb.
func (n *network) join(t *testing.T, lb *watcher, node string) (a *Agent, stop func() time.Duration) {
	t.Helper()
	a, err := NewAgent(AgentConfig{Gossip: Config{Bind: "127.0.0.1:0", Join: []string{lb.addr}}, Node: node,
		Announcement: Announcement{Member: balancer.Member{Domain: "d", HTTP: 9763}}}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	n.attach(a.serf)
	return a, inBackground(t, node, a.Run)
}

// TestMissedAnnouncement: Jetway soon learns what a member announced while no
// packet of gossip reached Jetway.
func TestMissedAnnouncement(t *testing.T) {
	harness.Thorough(t)
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		a, _ := n.join(t, lb, "web")
		time.Sleep(time.Minute) // it repeats its first announcement for a while
		for i := range 20 {
			drain, want := i%2 == 0, "web@d"
			if drain {
				want = "web@d!"
			}
			n.node(lb.addr).deaf.Store(true)
			a.Drain(drain)
			time.Sleep(time.Second) // it sends that a few times
			n.node(lb.addr).deaf.Store(false)
			time.Sleep(pushPullInterval + publishDelayMax)
			if have := lb.list(); have != want {
				t.Fatalf("change %d: members %q, want %q", i, have, want)
			}
		}
	})
}

// TestRepeatedLeave: a member that left and came back stays, although nodes
// that missed its return still say that it left.
func TestRepeatedLeave(t *testing.T) {
	harness.Thorough(t)
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		a, _ := n.join(t, lb, "a")
		b, _ := n.join(t, lb, "b")
		_, stop := n.join(t, lb, "web")
		see := func(want string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if have := lb.list(); have != want {
				t.Fatalf("members %q, want %q; %+v", have, want, lb.Status())
			}
		}
		see("a@d b@d web@d")
		if took := stop(); took > leaveTimeout {
			t.Errorf("it took %v to leave", took)
		}
		see("a@d b@d")
		time.Sleep(time.Minute) // the library forgets the address, not the leave

		deaf := func(on bool) {
			for _, p := range []*serfRunner{lb.serf, a.serf, b.serf} {
				p.settings.transport.(*wire).deaf.Store(on)
			}
		}
		exchange := func(from, to *serfRunner) {
			t.Helper()
			if _, err := from.current.Load().serf.Memberlist().Join([]string{to.current.Load().address.String()}); err != nil {
				t.Fatal(err)
			}
		}
		deaf(true)
		for range 5 {
			exchange(a.serf, b.serf) // each makes the leave look newer to both
		}
		n.join(t, lb, "web")
		time.Sleep(time.Millisecond) // joins by a connection
		if alive := lb.Status().Nodes.Alive; alive != 4 {
			t.Fatalf("%d nodes are alive, want 4", alive)
		}
		exchange(lb.serf, a.serf)
		deaf(false)
		see("a@d b@d web@d")
	})
}

// TestLeaveWhileJoining: a node that is stopped before its join has ended
// leaves properly. The others do not see it as failed.
func TestLeaveWhileJoining(t *testing.T) {
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		n.node(lb.addr).replyDelay.Store(int64(500 * time.Millisecond))
		_, stop := n.join(t, lb, "web")
		time.Sleep(100 * time.Millisecond)
		if st := lb.Status(); st.Nodes.Alive != 2 {
			t.Fatalf("the node has not begun to join: %+v", st)
		}
		stop()
		time.Sleep(10 * time.Second)
		if st := lb.Status(); st.Nodes.Left != 1 || st.Nodes.Failed != 0 {
			t.Errorf("%d nodes left and %d failed, want 1 and 0", st.Nodes.Left, st.Nodes.Failed)
		}
	})
}

// TestLeaveDuringExchange: nodes leave at any time, also while Jetway exchanges
// its state with them. None is seen as failed.
func TestLeaveDuringExchange(t *testing.T) {
	harness.Thorough(t)
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		for i := range 40 {
			_, stop := n.join(t, lb, "web")
			time.Sleep(time.Duration(i)*pushPullInterval/40 + 5*time.Second)
			stop()
			time.Sleep(3 * time.Second)
			if st := lb.Status(); st.Nodes.Left != 1 || st.Nodes.Failed != 0 {
				t.Fatalf("leave %d: %d nodes left and %d failed, want 1 and 0", i, st.Nodes.Left, st.Nodes.Failed)
			}
		}
	})
}

// TestCompleteMeansDelivered: a load balancer that starts does not call its list of
// members complete before it has passed on those that other nodes know, however long
// that takes.
func TestCompleteMeansDelivered(t *testing.T) {
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		n.join(t, lb, "web")
		time.Sleep(time.Minute)
		g, err := New(Config{Bind: "127.0.0.1:0", Join: []string{lb.addr}}, Identity{Node: "lb2"}, nil, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		n.attach(g.serf)
		var delivered atomic.Int64
		inBackground(t, "lb2", func(ctx context.Context) error {
			return g.Run(ctx, discovery.Env{}, func(f discovery.Found) {
				time.Sleep(time.Second) // a busy machine, or DNS
				delivered.Store(int64(len(f.Members)))
			})
		})
		began := time.Now()
		for g.WhyIncomplete() != "" {
			time.Sleep(time.Millisecond)
		}
		if delivered.Load() != 1 {
			t.Errorf("complete after %v with %d members, want 1", time.Since(began), delivered.Load())
		}
	})
}

func TestPrunedMemberHasLeft(t *testing.T) {
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		see := func(want string, after time.Duration) {
			t.Helper()
			if time.Sleep(after); lb.list() != want {
				t.Fatalf("members %q, want %q", lb.list(), want)
			}
		}
		web, _ := n.join(t, lb, "web")
		see("web@d", 10*time.Second)
		s, _ := web.serf.currentSerf()
		s.Shutdown()
		see("web@d?", 10*time.Second)
		s, _ = lb.serf.currentSerf()
		s.RemoveFailedNodePrune("web")
		see("", publishDelayMax)
	})
}
