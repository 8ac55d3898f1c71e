package autoscale

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// TestScalerUpAndDown: members start when the load grows. When it falls, they
// drain one after the other, the one with the fewest sessions first.
func TestScalerUpAndDown(t *testing.T) {
	inRig(t, func(r *rig) {
		r.asked.Store(5)
		r.run()
		r.want(r.after(5*time.Second), "1 up, 0 draining") // min
		r.asked.Store(45)
		r.want(r.after(2500*time.Millisecond), "1 up, 0 draining")
		r.want(r.after(3*time.Second), "5 up, 0 draining")
		r.mu.Lock()
		for i := range r.members {
			r.members[i].Sessions, r.members[i].InFlight = 3, 9
		}
		first := r.members[2].ID
		r.members[2].Sessions = 1
		r.mu.Unlock()
		r.asked.Store(5)
		r.want(r.after(20*time.Second), "5 up, 0 draining")
		r.want(r.after(10*time.Second), "4 up, 1 draining")
		r.mu.Lock()
		if m := r.members[2]; m.ID != first || m.State != "draining" {
			t.Errorf("%+v drains first", r.members)
		}
		r.members[2].Sessions, r.members[2].InFlight = 0, 0
		r.mu.Unlock()
		r.want(r.after(12*time.Second), "3 up, 1 draining") // idle before its deadline, but the next one is not
		r.want(r.after(15*time.Second), "3 up, 1 draining")
		r.after(20 * time.Second)
		if d := r.scaler.Decisions(); !slices.ContainsFunc(d, func(d Decision) bool {
			return strings.Contains(d.Reason, "is over; 9 requests and 3 sessions are cut off")
		}) {
			t.Errorf("not stopped at its deadline: %+v", d)
		}
		r.want(r.after(3*time.Minute), "1 up, 0 draining")
		for _, d := range r.scaler.Decisions() {
			if d.Formula == "" || d.Result == "" || d.Kind == "" {
				t.Errorf("decision without an explanation: %+v", d)
			}
		}
	})
}

// TestScalerKeepsWhoIsNeededAgain: if the load returns, a draining member is
// used again instead of a new one.
func TestScalerKeepsWhoIsNeededAgain(t *testing.T) {
	inRig(t, func(r *rig) {
		r.asked.Store(35)
		r.run()
		r.after(15 * time.Second)
		r.mu.Lock()
		for i := range r.members {
			r.members[i].Sessions = 1
		}
		r.mu.Unlock()
		r.asked.Store(1)
		r.want(r.after(40*time.Second), "3 up, 1 draining")
		n := len(r.starts())
		r.asked.Store(35)
		r.want(r.after(15*time.Second), "4 up, 0 draining")
		if len(r.starts()) != n {
			t.Errorf("starts %v", r.starts())
		}
	})
}

// TestScalerInDrainedZone: drained members are replaced, but not without end.
func TestScalerInDrainedZone(t *testing.T) {
	inRig(t, func(r *rig) {
		r.settings.Min, r.settings.Max = 2, 2
		r.run()
		for range 10 {
			r.after(10 * time.Second)
			r.mu.Lock()
			for i := range r.members {
				r.members[i].State = "draining"
			}
			r.mu.Unlock()
		}
		r.want(r.after(10*time.Second), "0 up, 4 draining")
		r.want(r.scaler.Status()[0].Limit, "2 unavailable members count towards max_app_instances")
		r.scale(new(0))
		r.after(2 * time.Second)
		r.want(r.scaler.Status()[0].Limit, "")
	})
}

func TestDecisionsCountNoSessionsOfCookies(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "a", State: "up", Sessions: 1, HasCookies: true}, {ID: "b", State: "up", Sessions: 1, HasCookies: true}}
		r.run()
		if err := r.scale(new(1)); err != nil {
			t.Fatal(err)
		}
		r.want(r.after(time.Minute), "1 up, 0 draining")
		for _, want := range []string{"it has the fewest requests (0)", "0 requests and any remaining sessions are cut off"} {
			if d := r.scaler.Decisions(); !slices.ContainsFunc(d, func(d Decision) bool { return strings.HasSuffix(d.Reason, want) }) {
				t.Errorf("no decision says %q: %+v", want, d)
			}
		}
	})
}

// TestScalerRespectsUndrain: another member goes in place of the one that an operator wants.
func TestScalerRespectsUndrain(t *testing.T) {
	for _, isNewLeader := range []bool{false, true} {
		inRig(t, func(r *rig) {
			r.members = []MemberLoad{{ID: "a", State: "up", Sessions: 1}, {ID: "b", State: "up", Sessions: 1}, {ID: "c", State: "up", Sessions: 1}}
			r.run()
			if err := r.scale(new(1)); err != nil {
				t.Fatal(err)
			}
			r.want(r.after(3500*time.Millisecond), "1 up, 2 draining")
			r.want(r.scaler.Decisions()[0].Reason, "an operator has set the size; it has the fewest requests (0) and sessions (1)")
			r.Drain(simKey, "b", false)
			r.scaler.mu.Lock()
			r.scaler.leader = !isNewLeader
			r.scaler.mu.Unlock()
			r.want(r.after(time.Second), "1 up, 2 draining")
			r.want(r.after(10*time.Minute), "1 up, 0 draining")
			r.want(r.Observe(time.Now())[0].Members[0].ID, "b")
		})
	}
}

// TestUndrainEndsStopOrder: an order that has failed, or has had no effect, is not sent again.
func TestUndrainEndsStopOrder(t *testing.T) {
	for _, result := range []error{driver.ErrUnconfirmed, nil} {
		inRig(t, func(r *rig) {
			r.members = []MemberLoad{{ID: "a", State: "up"}, {ID: "b", State: "up"}}
			wanted := ""
			r.stop = func(ctx context.Context, o driver.Order) error {
				if wanted != "" {
					return r.world.Stop(ctx, o)
				}
				wanted = o.Member
				r.Drain(simKey, wanted, false)
				return result
			}
			r.run()
			r.scale(new(1))
			r.want(r.after(10*time.Minute), "1 up, 0 draining")
			r.want(r.Observe(time.Now())[0].Members[0].ID, wanted)
		})
	}
}

// TestStoppedMemberIsNotReady: its drain has ended, but it is about to go. So no other member goes in its place.
func TestStoppedMemberIsNotReady(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "a", State: "up"}, {ID: "b", State: "up"}}
		var stopped []string
		r.stop = func(_ context.Context, o driver.Order) error {
			stopped = append(stopped, o.Member)
			err := r.Drain(simKey, o.Member, false)
			time.Sleep(5 * time.Second) // the call takes its time
			return err
		}
		r.run()
		r.scale(new(1))
		r.want(r.after(r.settings.StartupDelay/2), "2 up, 0 draining")
		if len(stopped) != 1 {
			t.Errorf("it has stopped %v, want one member", stopped)
		}
	})
}

// TestScalerFromZero: the first member is ordered immediately, not at the next
// tick.
func TestScalerFromZero(t *testing.T) {
	inRig(t, func(r *rig) {
		r.settings.Min = 0
		r.run()
		r.want(r.after(5500*time.Millisecond), "0 up, 0 draining")
		begun := time.Now()
		r.asked.Store(1)
		for range 50 {
			r.scaler.NotifyEmptyCluster(simKey)
		}
		synctest.Wait()
		if n := r.starts(); len(n) != 1 || time.Since(begun) != 0 {
			t.Errorf("starts %v after %s, want one at once", n, time.Since(begun))
		}
		r.want(r.after(4*time.Second), "1 up, 0 draining")
		r.asked.Store(0)
		r.want(r.after(2*time.Minute), "0 up, 0 draining")
		if n := r.starts(); len(n) != 1 {
			t.Errorf("starts %v, want one", n)
		}
	})
}

// TestScalerDriverFails: the Scaler waits longer after each failure. After some
// failures, it pauses until an operator releases it.
func TestScalerDriverFails(t *testing.T) {
	inRig(t, func(r *rig) {
		broken := true
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			if broken {
				return nil, errors.New("no quota")
			}
			return r.world.Start(ctx, o)
		}
		r.run()
		r.after(9 * time.Second)
		if n := len(r.starts()); n != 1 {
			t.Errorf("%d starts within the first backoff, want 1", n)
		}
		r.after(time.Hour)
		if n := len(r.starts()); n != failedStartsMax {
			t.Errorf("%d starts, want %d and then a pause", n, failedStartsMax)
		}
		st := r.scaler.Status()[0]
		if !st.Alarm || !strings.Contains(st.Paused, "no quota") {
			t.Errorf("%+v", st)
		}
		broken = false
		if err := r.scale(nil); err != nil {
			t.Error(err)
		}
		r.want(r.after(10*time.Second), "1 up, 0 draining")
		if st := r.scaler.Status()[0]; st.Alarm || st.Failures != 0 {
			t.Errorf("%+v", st)
		}
	})
}

// TestScalerDriverHangs: other work continues, and an order that may have
// arrived is sent again with the same ID.
func TestScalerDriverHangs(t *testing.T) {
	inRig(t, func(r *rig) {
		hangs := 2
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			if hangs--; hangs >= 0 {
				time.Sleep(20 * time.Second)
				return nil, fmt.Errorf("time-out: %w", driver.ErrUnconfirmed)
			}
			return r.world.Start(ctx, o)
		}
		r.run()
		r.want(r.after(55*time.Second), "1 up, 0 draining")
		n := r.starts()
		if len(n) != 3 || n[0] != n[1] || n[1] != n[2] {
			t.Errorf("starts %v, want the same one three times", n)
		}
	})
}

// TestScalerDriverOutage: a member that could not be stopped while the driver did not
// work is stopped later.
func TestScalerDriverOutage(t *testing.T) {
	inRig(t, func(r *rig) {
		var down atomic.Bool
		down.Store(true)
		r.stop = func(ctx context.Context, o driver.Order) error {
			if down.Load() {
				return fmt.Errorf("connection refused: %w", driver.ErrUnconfirmed)
			}
			return r.world.Stop(ctx, o)
		}
		r.asked.Store(15)
		r.run()
		r.want(r.after(30*time.Second), "2 up, 0 draining")
		r.asked.Store(1)
		r.after(2 * time.Minute)
		down.Store(false)
		r.want(r.after(10*time.Minute), "1 up, 0 draining")
	})
}

// TestScalerDriverLies: started members do not join. They are stopped and
// ordered again. After some failures, autoscaling is paused.
func TestScalerDriverLies(t *testing.T) {
	inRig(t, func(r *rig) {
		r.start = func(context.Context, driver.Order) ([]string, error) { return []string{"ghost"}, nil }
		r.run()
		r.after(65 * time.Second)
		r.orders.Lock()
		last := r.given[len(r.given)-1]
		r.orders.Unlock()
		if last.Action != driver.ActionStop || last.FailedStart == "" || last.Count != 1 || !slices.Equal(last.Members, []string{"ghost"}) {
			t.Errorf("%+v, want a stop of what did not join", last)
		}
		if c := r.scaler.Counts(); c.StartsFailed != 1 {
			t.Errorf("%+v", c)
		}
		r.after(time.Hour)
		if n := len(r.starts()); n != failedStartsMax || !r.scaler.Status()[0].Alarm {
			t.Errorf("%d starts, %+v", n, r.scaler.Status())
		}
	})
}

// TestScalerDriverStartsTwice: members that were not ordered are stopped later.
func TestScalerDriverStartsTwice(t *testing.T) {
	inRig(t, func(r *rig) {
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			twice := o
			twice.Sequence += 1000
			r.world.Start(ctx, twice)
			_, err := r.world.Start(ctx, o)
			return nil, err // it does not return their IDs either
		}
		r.run()
		r.want(r.after(5*time.Second), "2 up, 0 draining")
		r.want(r.after(2*time.Minute), "1 up, 0 draining")
		if n := r.starts(); len(n) != 1 {
			t.Errorf("starts %v", n)
		}
	})
}

// TestScalerDoubt: while gossip or the directory is down, no member is stopped,
// and members that gossip lost still count.
func TestScalerDoubt(t *testing.T) {
	inRig(t, func(r *rig) {
		r.asked.Store(45)
		r.run()
		r.want(r.after(10*time.Second), "5 up, 0 draining")
		r.asked.Store(0)
		r.say("gossip is lost")
		r.want(r.after(time.Hour), "5 up, 0 draining")
		r.say("")
		r.mu.Lock()
		for i := range r.members {
			r.members[i].State = "suspect"
		}
		r.mu.Unlock()
		r.after(time.Hour)
		r.mu.Lock()
		if len(r.members) != 5 {
			t.Errorf("%+v", r.members)
		}
		for i := range r.members {
			r.members[i].State = "up"
		}
		r.mu.Unlock()
		r.want(r.after(15*time.Second), "5 up, 0 draining") // scale_down_delay begins again
		r.want(r.after(3*time.Minute), "1 up, 0 draining")
	})
}

// TestDoubtDuringDrain: a member that drains already is not stopped either. If no other one works, it serves again.
func TestDoubtDuringDrain(t *testing.T) {
	f := func(doubt, stateOfOther, during string) {
		t.Helper()
		inRig(t, func(r *rig) {
			r.members = []MemberLoad{{ID: "a", State: "up", Sessions: 1}, {ID: "b", State: "up", Sessions: 1}}
			set := func(doubt, state string) {
				r.say(doubt)
				r.mu.Lock()
				defer r.mu.Unlock()
				r.members[0].State = state
			}
			r.run()
			r.want(r.after(25500*time.Millisecond), "1 up, 1 draining")
			set(doubt, stateOfOther)
			r.want(r.after(50*time.Second), during)
			set("", "up")
			r.want(r.after(2*time.Minute), "1 up, 0 draining")
		})
	}
	f("gossip is lost", "up", "1 up, 1 draining")
	f("", "down", "1 up, 0 draining")
}

// TestScalerLimitOfAll: there is a limit for the members of all clusters
// together.
func TestScalerLimitOfAll(t *testing.T) {
	inRig(t, func(r *rig) {
		r.max = 4
		r.asked.Store(95)
		r.run()
		r.want(r.after(time.Minute), "4 up, 0 draining")
		if !slices.ContainsFunc(r.scaler.Decisions(), func(d Decision) bool { return d.Kind == decisionLimited && d.Result == "limited" }) {
			t.Errorf("%+v", r.scaler.Decisions())
		}
	})
}

// TestScalerDryRun: a dry run makes decisions, but gives no orders.
func TestScalerDryRun(t *testing.T) {
	inRig(t, func(r *rig) {
		r.settings.DryRun = true
		r.asked.Store(45)
		r.run()
		r.want(r.after(time.Minute), "0 up, 0 draining")
		if d := r.scaler.Decisions()[0]; d.Kind != decisionDryRun || d.Result != "dry run: would start 5" {
			t.Errorf("%+v", d)
		}
		if n := r.scaler.DecisionCounts(); len(n) != 1 || n[0].Kind != "dry_run" {
			t.Errorf("%+v", n)
		}
	})
}

// TestScalerManual: the size that an operator has set stays until it is
// released.
func TestScalerManual(t *testing.T) {
	inRig(t, func(r *rig) {
		r.asked.Store(5)
		r.run()
		r.after(5 * time.Second)
		if err := r.scale(new(3)); err != nil {
			t.Error(err)
		}
		r.want(r.after(time.Hour), "3 up, 0 draining")
		if err := r.scale(new(11)); err == nil {
			t.Error("above max")
		}
		r.asked.Store(95)
		r.want(r.after(time.Minute), "3 up, 0 draining")
		if err := r.scale(nil); err != nil {
			t.Error(err)
		}
		r.want(r.after(time.Minute), "10 up, 0 draining")
		if err := r.scaler.CheckSize(balancer.ClusterID{Domain: "other"}, nil); !errors.Is(err, ErrUnknownCluster) {
			t.Error(err)
		}
	})
}

// TestScalerFailedStartKeepsMembers: if the driver does not name what it starts, a new member
// can count towards the wrong start. When that start fails, the driver must not stop a
// member that serves.
func TestScalerFailedStartKeepsMembers(t *testing.T) {
	inRig(t, func(r *rig) {
		first, stops := true, 0
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			if first {
				first = false // nothing starts
				return nil, nil
			}
			_, err := r.world.Start(ctx, o)
			return nil, err
		}
		r.stop = func(_ context.Context, o driver.Order) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			for _, m := range r.members {
				if o.FailedStart != "" && !slices.Contains(o.Joined, m.ID) {
					t.Errorf("the driver can stop %s, because only %v must continue", m.ID, o.Joined)
				}
			}
			stops++
			return nil
		}
		r.run()
		r.after(5 * time.Second)
		r.asked.Store(25)
		r.after(70 * time.Second)
		if stops == 0 {
			t.Error("no start has failed")
		}
	})
}

// TestListOlderThanStart: a list says nothing about a start that the driver has confirmed while it was making the list.
func TestListOlderThanStart(t *testing.T) {
	inRig(t, func(r *rig) {
		var running atomic.Pointer[[]driver.Instance]
		running.Store(new([]driver.Instance))
		r.boot = 20 * time.Second
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			time.Sleep(4 * time.Second)
			running.Store(&[]driver.Instance{{Order: o.ID}})
			return r.world.Start(ctx, o)
		}
		r.list = func() (driver.InstanceList, error) {
			defer time.Sleep(3 * time.Second)
			return driver.InstanceList{Complete: true, Instances: *running.Load()}, nil
		}
		r.run()
		r.after(time.Minute)
		r.want(fmt.Sprint(r.scaler.Counts().StartsFailed, " failed"), "0 failed")
	})
}

func TestCanStart(t *testing.T) {
	inRig(t, func(r *rig) {
		var isMended atomic.Bool
		r.settings.Min = 0
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			if !isMended.Load() {
				return nil, errors.New("no such program")
			}
			return r.world.Start(ctx, o)
		}
		r.run()
		f := func(wait time.Duration, canStart, isStarting bool) {
			t.Helper()
			time.Sleep(wait)
			r.want(fmt.Sprint(r.scaler.CanStart(simKey), r.scaler.IsStarting(simKey)), fmt.Sprint(canStart, isStarting))
		}
		f(1500*time.Millisecond, true, false)
		r.asked.Store(1)
		f(3*time.Second, true, true) // the requests wait for the second attempt
		f(backoffFirst, false, true)
		r.asked.Store(0)
		f(10*time.Minute, true, false) // an old failure does not hinder the next attempt
		r.scale(new(0))
		f(time.Second, false, false)
		isMended.Store(true)
		r.scale(new(1))
		f(time.Second, true, true)
		f(5*time.Second, true, false)
	})
}

// withQueue is a Fleet whose requests all wait.
type withQueue struct{ *rig }

func (f withQueue) Observe(now time.Time) []Observation {
	seen := f.rig.Observe(now)
	seen[0].Totals.Queued = f.asked.Load()
	return seen
}

// TestWaitingRequestsCountAsStart: they appear in no figure, whatever keeps their member from starting.
func TestWaitingRequestsCountAsStart(t *testing.T) {
	inRig(t, func(r *rig) {
		r.fleet, r.settings.Min = withQueue{r}, 0
		r.list = func() (driver.InstanceList, error) { return driver.InstanceList{}, errors.New("no route") }
		r.run()
		r.asked.Store(1)
		time.Sleep(3 * time.Second)
		r.want(fmt.Sprint(r.scaler.IsStarting(simKey)), "true")
	})
}
