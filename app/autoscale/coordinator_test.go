package autoscale

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/autoscale/driver"
	"jetway/internal/replica"
)

// relay connects two processes with each other. One of them is the leader.
type relay struct {
	mu        sync.Mutex // guards all below
	leader    string
	dead      string
	unreached []string
	reports   map[string]*replica.Reports[Report]
}

type relayPeer struct {
	*relay
	node string
}

func (p relayPeer) Leader() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.carryLocked()
	return p.leader == p.node
}

func (p relayPeer) AwaitPeers(time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.carryLocked()
}

func (p relayPeer) Unreached() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unreached
}

// join connects a Scaler with the others.
func (p relayPeer) join(s *Scaler) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.Reports.Join(&replica.Peers{Self: p.node, Clock: &replica.Clock{}, ConnectedSince: func(node string) (since time.Time) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if node != p.dead {
			since = s.startedAt
		}
		return since
	}})
	p.reports[p.node] = &s.Reports
	p.carryLocked() // before that, it cannot be the leader
}

func (p *relay) carryLocked() {
	for _, from := range p.reports {
		b := replica.NewBatch()
		from.Walk(0, 0, b)
		for _, to := range p.reports {
			if to != from {
				to.Apply(0, b.Count(), b.Records())
			}
		}
	}
}

// TestLeaderLog: only a load balancer with elastic clusters logs that it
// controls autoscaling.
func TestLeaderLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(want bool, clusters ...ClusterConfig) {
			t.Helper()
			r := newRig(t)
			var log bytes.Buffer
			s, err := New(Config{StateDir: r.dir, MaxMembers: r.max, Clusters: clusters},
				Options{Fleet: r, Log: zerolog.New(&log), NewDriver: func(driver.Config) (driver.Driver, error) { return r, nil }})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			s.Run(ctx)
			if said := strings.Contains(log.String(), "controls autoscaling"); said != want {
				t.Errorf("with %d clusters: %s", len(clusters), &log)
			}
		}
		f(false)
		f(true, ClusterConfig{simKey, newRig(t).settings})
	})
}

// TestScalerTakeOver: the leader dies while members are starting. The other
// load balancer knows all orders, even those of the last moment.
func TestScalerTakeOver(t *testing.T) {
	f := func(members string, wait func(r *rig)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.boot = 10 * time.Second
			r.asked.Store(20) // at each of the two load balancers
			both := &relay{leader: "a", reports: map[string]*replica.Reports[Report]{}}
			r.peers = relayPeer{both, "a"}
			r.run()
			cancelA, endedA := r.cancel, r.ended
			time.Sleep(time.Millisecond)
			r.peers = relayPeer{both, "b"}
			r.run()
			defer func() { r.end() }()
			wait(r)
			both.mu.Lock()
			both.leader, both.dead = "b", "a"
			both.mu.Unlock()
			cancelA()
			<-endedA
			r.want(r.after(20*time.Second), members+", 0 draining")
		})
	}
	f("4 up", func(r *rig) {
		r.want(r.after(3500*time.Millisecond), "0 up, 0 draining")
		sum := 0
		for _, st := range r.scaler.Status() {
			sum += st.Booting
		}
		if sum != 4 {
			t.Errorf("%d booting by %v, want 4: both have 20 in flight", sum, r.starts())
		}
	})
	f("2 up", func(r *rig) { // the dead one has no more requests
		for len(r.starts()) == 0 {
			time.Sleep(time.Microsecond)
		}
	})
}

// withPeer runs a leader with three members, and returns the reports of a peer.
func withPeer(r *rig) *replica.Reports[Report] {
	both, peer := &relay{leader: "a", reports: map[string]*replica.Reports[Report]{}}, &Scaler{}
	r.peers = relayPeer{both, "a"}
	r.run()
	relayPeer{both, "b"}.join(peer)
	r.sizes.set(new(3))
	r.want(r.after(10500*time.Millisecond), "3 up, 0 draining")
	return &peer.Reports
}

// TestStopWaitsForRequestsOfPeers, or of the process before an upgrade.
func TestStopWaitsForRequestsOfPeers(t *testing.T) {
	inRig(t, func(r *rig) {
		peer, busy := withPeer(r), map[string]int64{}
		for _, m := range r.Observe(time.Now())[0].Members {
			busy[simKey.Domain+"/"+m.ID] = 1
		}
		report := func(draining map[string]int64) string {
			for range 10 {
				peer.Publish(Report{MeasuredAt: time.Since(r.begun), Loads: []Load{{Key: simKey}}, Draining: draining})
				time.Sleep(time.Second)
			}
			return r.after(0)
		}
		r.scale(new(1))
		r.want(report(busy), "1 up, 2 draining")
		r.want(report(nil), "1 up, 0 draining")
	})
}

// TestUnreachedPeerKeepsMembers: they may serve its requests. Once it is dead, they are stopped.
func TestUnreachedPeerKeepsMembers(t *testing.T) {
	inRig(t, func(r *rig) {
		both := &relay{leader: "a", unreached: []string{"c"}, reports: map[string]*replica.Reports[Report]{}}
		r.peers = relayPeer{both, "a"}
		r.asked.Store(30)
		r.run()
		r.want(r.after(20500*time.Millisecond), "3 up, 0 draining")
		r.asked.Store(5)
		r.want(r.after(15*time.Minute), "3 up, 0 draining")
		if why := r.scaler.Status()[0].ScaleDownBlocked; !strings.Contains(why, "c is alive") {
			t.Errorf("the status says %q", why)
		}
		both.mu.Lock()
		both.unreached = nil
		both.mu.Unlock()
		r.want(r.after(15*time.Minute), "1 up, 0 draining")
	})
}

// TestPeersKnowStopFirst: if the leader dies in the call, the next one must repeat the order with the same ID.
func TestPeersKnowStopFirst(t *testing.T) {
	inRig(t, func(r *rig) {
		peer := withPeer(r)
		r.stop = func(ctx context.Context, o driver.Order) error {
			if known := peer.OfPeers()[0].Value.SavedState; !bytes.Contains(known, []byte(o.ID)) {
				t.Errorf("the peer has %s, which lacks %s", known, o.ID)
			}
			return r.world.Stop(ctx, o)
		}
		r.scale(new(2))
		r.want(r.after(10*time.Second), "2 up, 0 draining")
	})
}

// TestLeaderAdoptsOrdersOfAnother: that one has led while this one stood still.
func TestLeaderAdoptsOrdersOfAnother(t *testing.T) {
	inRig(t, func(r *rig) {
		peer, known := withPeer(r), memberIDs(r.Observe(time.Now())[0].Members)
		start := &PendingStart{Order: driver.NewOrder(simKey, driver.ActionStart, 1), OrderedAt: time.Now(), Confirmed: true, OtherMembers: known}
		start.Order.Count = 2
		state, _ := json.Marshal(SavedState{FollowsOrders: true, Clusters: map[string]*SavedCluster{simKey.String(): {Starts: []*PendingStart{start}}}})
		peer.Publish(Report{StateSerial: 1000, SavedState: state})
		r.peers.AwaitPeers(0)
		r.sizes.set(new(5))
		r.want(r.after(20*time.Second), "3 up, 0 draining")
	})
}

// TestDrainWithoutStopEnds: the drain is an order that all have, but its stop can be lost with a folder.
func TestDrainWithoutStopEnds(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "m", State: "draining", IsDrained: true}}
		r.run()
		if got := r.after(40 * time.Second); got != "1 up, 0 draining" {
			t.Error(got)
		}
	})
}

// drainedByOrder is a Fleet whose drains are all orders.
type drainedByOrder struct{ Fleet }

func (f drainedByOrder) Observe(now time.Time) []Observation {
	all := f.Fleet.Observe(now)
	for i := range all[0].Members {
		m := &all[0].Members[i]
		m.IsDrained = m.State == "draining"
	}
	return all
}

// TestDrainOfAnotherLeader: the link to that one is blocked, so its drain comes before the record of its stop.
func TestDrainOfAnotherLeader(t *testing.T) {
	inRig(t, func(r *rig) {
		r.fleet = drainedByOrder{r}
		peer := withPeer(r)
		report := func(times int) string {
			for range times {
				peer.Publish(Report{MeasuredAt: time.Since(r.begun), Loads: []Load{{Key: simKey}}})
				time.Sleep(time.Second)
			}
			return r.after(0)
		}
		report(2)
		r.Drain(simKey, r.Observe(time.Now())[0].Members[0].ID, true)
		r.scale(new(2))
		r.want(report(5), "2 up, 1 draining")
		r.want(report(15), "2 up, 0 draining") // no stop has come, so it has ended that drain, and stopped a member itself
	})
}

// TestAdoptedInstanceEndsAlone: an instance that is no member any more is stopped as the rest of its start. The other members of
// that start, which was complete long ago, go on.
func TestAdoptedInstanceEndsAlone(t *testing.T) {
	inRig(t, func(r *rig) {
		const order = "d/worker/7"
		r.asked.Store(15)
		r.members = []MemberLoad{{ID: "a", State: "up"}, {ID: "c", State: "up"}}
		r.list = func() (driver.InstanceList, error) {
			return driver.InstanceList{Complete: true, Instances: []driver.Instance{{Order: order, Member: "a"}, {Order: order, Member: "b"}, {Order: order, Member: "c"}}}, nil
		}
		r.run()
		r.after(r.settings.StartupDelay + 5*time.Second)
		r.orders.Lock()
		defer r.orders.Unlock()
		if len(r.given) != 1 || r.given[0].FailedStart != order || r.given[0].Count != 1 || !slices.Equal(r.given[0].Joined, []string{"a", "c"}) {
			t.Errorf("orders %+v, want one that stops only b", r.given)
		}
	})
}

// standing is a Fleet whose next Observe takes a while, as if the process stood still.
type standing struct {
	Fleet
	duration atomic.Int64
}

func (f *standing) Observe(now time.Time) []Observation {
	all := f.Fleet.Observe(now)
	time.Sleep(time.Duration(f.duration.Swap(0)))
	return all
}

// TestLeaderThatStoodStill: another one has led meanwhile, and has kept a member. That is not known in the first moment.
func TestLeaderThatStoodStill(t *testing.T) {
	inRig(t, func(r *rig) {
		fleet := &standing{Fleet: r}
		r.fleet, r.members = fleet, []MemberLoad{{ID: "a", State: "up", Sessions: 1}, {ID: "b", State: "up", Sessions: 1}}
		r.run()
		r.scale(new(1))
		r.want(r.after(3500*time.Millisecond), "1 up, 1 draining")
		fleet.duration.Store(int64(time.Minute))
		r.want(r.after(time.Minute+2*time.Second), "1 up, 1 draining")
		r.Drain(simKey, "b", false)
		r.scale(new(2))
		r.want(r.after(10*time.Second), "2 up, 0 draining")
		if starts := r.starts(); len(starts) > 0 {
			t.Errorf("it has started %v, want no order", starts)
		}
		r.scale(new(1))
		r.want(r.after(time.Minute), "1 up, 0 draining") // it leads again
	})
}

// TestOrdersOfLeaderWithAnotherClock: after a failover, a drain and a start have the time that was left.
func TestOrdersOfLeaderWithAnotherClock(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, 0, time.Hour} {
		inRig(t, func(r *rig) {
			both, peer := &relay{leader: "b", reports: map[string]*replica.Reports[Report]{}}, &Scaler{}
			r.peers, r.members = relayPeer{both, "a"}, []MemberLoad{{ID: "m", State: "draining", Sessions: 1}}
			r.run()
			relayPeer{both, "b"}.join(peer)
			then := time.Now().Add(ahead)
			start := &PendingStart{Order: driver.NewOrder(simKey, driver.ActionStart, 1), OrderedAt: then, Confirmed: true, OtherMembers: []string{"m"}}
			start.Order.Count = 1
			stop := &PendingStop{Member: "m", DrainingSince: then, Deadline: then.Add(30 * time.Second)}
			state, _ := json.Marshal(SavedState{FollowsOrders: true, Clusters: map[string]*SavedCluster{simKey.String(): {Starts: []*PendingStart{start}, Stops: []*PendingStop{stop}}}})
			peer.Reports.Publish(Report{SentAt: then, StateSerial: 1000, SavedState: state})
			r.peers.AwaitPeers(0)
			time.Sleep(10500 * time.Millisecond)
			both.mu.Lock()
			both.leader, both.dead = "a", "b"
			both.mu.Unlock()
			given := func(after time.Duration) string {
				time.Sleep(after)
				r.orders.Lock()
				defer r.orders.Unlock()
				return fmt.Sprint(len(r.given), " orders")
			}
			r.want(given(15*time.Second), "0 orders")
			r.want(given(10*time.Second), "1 orders") // the drain is over
			r.want(given(30*time.Second), "2 orders") // the start is late
		})
	}
}

// TestSlowDiskIsNoStandstill: each new leader saves the state, and repeats that while it fails. It would never stay the leader.
func TestSlowDiskIsNoStandstill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{StateDir: t.TempDir()}, Options{Fleet: newRig(t), Log: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		s.store.isBehind, s.store.maySave = true, func() bool {
			time.Sleep(stoodStillMin + time.Second)
			return false
		}
		for i := range 3 {
			if s.tick(); !s.leader {
				t.Fatalf("it does not lead after %d slow saves", i)
			}
			s.saveAgain()
		}
	})
}
