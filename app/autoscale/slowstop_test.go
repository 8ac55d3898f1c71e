package autoscale

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// TestSlowStop: while the driver has not confirmed a stop, no other member goes in its place. The member returns if it is needed.
func TestSlowStop(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "a", State: "up"}, {ID: "b", State: "up"}}
		var first atomic.Pointer[driver.Order]
		r.stop = func(_ context.Context, o driver.Order) error {
			if !first.CompareAndSwap(nil, &o) && (o.ID != first.Load().ID || !o.IsRepeat) {
				t.Errorf("%+v follows %+v", o, first.Load())
			}
			return driver.ErrUnconfirmed
		}
		r.run()
		r.scale(new(1))
		r.want(r.after(20*time.Minute), "1 up, 1 draining")
		r.scale(new(2))
		if r.want(r.after(10*time.Second), "2 up, 0 draining"); len(r.starts()) > 0 {
			t.Errorf("starts: %+v", r.starts())
		}
	})
}

// TestSlowStopFailsOnce: attempts that were not confirmed are no failures.
func TestSlowStopFailsOnce(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "a", State: "up"}, {ID: "b", State: "up"}}
		var orders []string
		r.stop = func(ctx context.Context, o driver.Order) error {
			if orders = append(orders, o.ID); len(orders) <= 3 {
				return []error{driver.ErrUnconfirmed, driver.ErrUnconfirmed, io.ErrUnexpectedEOF}[len(orders)-1]
			}
			return r.world.Stop(ctx, o)
		}
		r.run()
		r.scale(new(1))
		if r.want(r.after(time.Minute), "1 up, 0 draining"); len(orders) != 4 || orders[3] != orders[0] {
			t.Error(orders)
		}
	})
}

// TestSlowStopSparesNextMemberWithID: the stop has worked, but the driver never says so.
func TestSlowStopSparesNextMemberWithID(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "a", State: "up"}, {ID: "b", State: "up"}}
		var stopped atomic.Pointer[string]
		r.stop = func(ctx context.Context, o driver.Order) error {
			stopped.Store(&o.Member)
			r.world.Stop(ctx, o)
			return driver.ErrUnconfirmed
		}
		r.start = func(context.Context, driver.Order) ([]string, error) {
			r.world.mu.Lock()
			defer r.world.mu.Unlock()
			r.members = append(r.members, MemberLoad{ID: *stopped.Load(), State: "draining"}) // the drain goes by the ID
			return nil, nil
		}
		r.run()
		r.scale(new(1))
		r.want(r.after(10*time.Second), "1 up, 0 draining")
		r.scale(new(2))
		if r.want(r.after(10*time.Minute), "2 up, 0 draining"); len(r.starts()) != 1 {
			t.Errorf("starts: %+v", r.starts())
		}
	})
}

// TestSlowStopSparesLateMember: a member joins after its start has failed, and before the driver takes the stop of the rest.
func TestSlowStopSparesLateMember(t *testing.T) {
	for _, namesMembers := range []bool{false, true} {
		inRig(t, func(r *rig) {
			r.start = func(context.Context, driver.Order) ([]string, error) {
				if len(r.starts()) > 1 {
					return nil, io.ErrUnexpectedEOF
				}
				time.AfterFunc(90*time.Second, func() {
					r.world.mu.Lock()
					defer r.world.mu.Unlock()
					r.members = append(r.members, MemberLoad{ID: "late", State: "up"})
				})
				return map[bool][]string{true: {"late", "never"}}[namesMembers], nil
			}
			var taken atomic.Pointer[driver.Order]
			r.stop = func(_ context.Context, o driver.Order) error {
				if time.Since(r.begun) < time.Hour {
					return driver.ErrUnconfirmed
				}
				taken.Store(&o)
				return nil
			}
			r.settings.Min = 2
			r.run()
			r.want(r.after(70*time.Minute), "1 up, 0 draining")
			if o := taken.Load(); o == nil || o.Count != 1 || !slices.Equal(o.Joined, []string{"late"}) {
				t.Errorf("the driver takes %+v", o)
			}
		})
	}
}

// TestLeavingMemberCompletesNoStart: otherwise nothing would stop the machine that has not joined.
func TestLeavingMemberCompletesNoStart(t *testing.T) {
	inRig(t, func(r *rig) {
		r.start = func(context.Context, driver.Order) ([]string, error) {
			r.world.mu.Lock()
			defer r.world.mu.Unlock()
			r.members = []MemberLoad{{ID: "ending", State: "draining"}}
			return nil, nil
		}
		var stopsRest atomic.Bool
		r.stop = func(_ context.Context, o driver.Order) error {
			stopsRest.Store(o.FailedStart == r.given[0].ID)
			return nil
		}
		r.run()
		if r.after(65 * time.Second); !stopsRest.Load() {
			t.Error("the first start counts as complete")
		}
	})
}

// TestDrainEndsWithAutoscaling: when it is switched on again, its deadline is long over, and the drain can be an operator's.
func TestDrainEndsWithAutoscaling(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "a", State: "up", Sessions: 1}, {ID: "b", State: "up", Sessions: 1}}
		r.run()
		r.scale(new(1))
		r.want(r.after(5*time.Second), "1 up, 1 draining")
		r.scaler.configure(Config{}, nil)
		r.want(r.after(time.Hour), "1 up, 1 draining")
		r.scaler.configure(Config{Clusters: []ClusterConfig{{simKey, r.settings}}}, map[balancer.ClusterID]driver.Driver{simKey: r})
		if r.after(5 * time.Second); len(r.given) > 0 {
			t.Errorf("orders: %+v", r.given)
		}
	})
}

// TestMemberJoinsBeforeItIsNamed: an earlier start hangs, and has named other members.
func TestMemberJoinsBeforeItIsNamed(t *testing.T) {
	inRig(t, func(r *rig) {
		r.start = func(context.Context, driver.Order) ([]string, error) {
			if len(r.starts()) != 2 {
				return []string{"hangs"}, nil
			}
			r.world.mu.Lock()
			r.members = []MemberLoad{{ID: "works", State: "up"}}
			r.world.mu.Unlock()
			time.Sleep(5 * time.Second)
			return []string{"works"}, nil
		}
		var stop atomic.Pointer[driver.Order]
		r.stop = func(_ context.Context, o driver.Order) error {
			stop.Store(&o)
			return nil
		}
		r.run()
		r.after(5 * time.Second)
		r.scale(new(2))
		if r.after(62 * time.Second); stop.Load() == nil || !slices.Equal(stop.Load().Members, []string{"hangs"}) {
			t.Errorf("the stop is %+v", stop.Load())
		}
	})
}
