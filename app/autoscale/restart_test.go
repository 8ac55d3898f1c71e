package autoscale

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// TestScalerRestart: a process is killed while members are starting. The next
// one orders nothing twice, with and without a list of instances.
func TestScalerRestart(t *testing.T) {
	for _, lists := range []bool{true, false} {
		inRig(t, func(r *rig) {
			r.dir, r.boot = t.TempDir(), 10*time.Second
			r.asked.Store(45)
			if lists {
				r.list = func() (driver.InstanceList, error) {
					l := driver.InstanceList{Complete: true}
					r.orders.Lock()
					defer r.orders.Unlock()
					for id, names := range r.carried {
						for _, name := range names {
							l.Instances = append(l.Instances, driver.Instance{Order: id, Member: name})
						}
					}
					return l, nil
				}
			}
			r.run()
			r.want(r.after(1500*time.Millisecond), "0 up, 0 draining")
			r.end() // the state was not saved after the order, as when the process is killed
			r.run()
			r.want(r.after(4*time.Second), "0 up, 0 draining")
			r.end()
			r.run()
			r.want(r.after(30*time.Second), "5 up, 0 draining")
			sum := 0
			for _, names := range r.carried {
				sum += len(names)
			}
			if sum != 5 {
				t.Errorf("%d members started by %v, want 5", sum, r.starts())
			}
		})
	}
}

// TestScalerRestartAfterFullDisk: an order that could not be saved at once is saved later.
func TestScalerRestartAfterFullDisk(t *testing.T) {
	for _, wait := range []time.Duration{0, 2 * time.Second} {
		inRig(t, func(r *rig) {
			r.dir, r.boot = t.TempDir(), 30*time.Second
			r.asked.Store(45)
			r.run()
			path := filepath.Join(r.dir, savedStateFile)
			synctest.Wait()
			os.Remove(path)
			if err := os.Mkdir(path, 0o700); err != nil {
				t.Fatal(err)
			}
			r.after(15500 * time.Millisecond)
			before := r.starts()
			os.Remove(path)
			r.after(wait)
			if _, err := os.Stat(path); wait > 0 && err != nil {
				t.Errorf("a crash would lose the orders: %v", err)
			}
			r.end()
			r.run()
			r.want(r.after(30*time.Second), "5 up, 0 draining")
			r.want(fmt.Sprint(r.starts()), fmt.Sprint(before))
		})
	}
}

// TestScalerJoinedUnknown: a member of an open start had joined, but the next process does
// not know it yet. It starts no other one.
func TestScalerJoinedUnknown(t *testing.T) {
	inRig(t, func(r *rig) {
		r.dir = t.TempDir()
		r.asked.Store(25)
		var running []driver.Instance
		r.start = func(_ context.Context, o driver.Order) (names []string, _ error) {
			for range o.Count {
				names = append(names, string(rune('a'+len(running))))
				running = append(running, driver.Instance{Order: o.ID, Member: names[len(names)-1]})
			}
			return names, nil
		}
		r.list = func() (driver.InstanceList, error) {
			return driver.InstanceList{Complete: true, Instances: slices.Clone(running)}, nil
		}
		know := func(ids ...string) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.members = nil
			for _, id := range ids {
				r.members = append(r.members, MemberLoad{ID: id, State: "up"})
			}
		}
		r.run()
		r.after(3 * time.Second)
		know("a", "b")
		r.after(3 * time.Second)
		r.end()
		know("a")
		r.run()
		r.after(3 * time.Second)
		know("a", "b", "c")
		r.want(r.after(3*time.Second), "3 up, 0 draining")
		if len(running) != 3 {
			t.Errorf("running: %v, want 3", running)
		}
	})
}

// TestScalerHistoryLost: without saved state, the list of the driver shows what
// is running.
func TestScalerHistoryLost(t *testing.T) {
	inRig(t, func(r *rig) {
		r.asked.Store(25)
		r.list = func() (driver.InstanceList, error) {
			return driver.InstanceList{Complete: true, Instances: []driver.Instance{{Order: "d/worker/7", OrderSequence: 7, Member: "a"}, {Order: "d/worker/7", OrderSequence: 7, Member: "b"},
				{Order: "d/worker/9", OrderSequence: 9, Member: "c"}}}, nil
		}
		r.run()
		r.after(2500 * time.Millisecond)
		if n := r.starts(); len(n) != 0 {
			t.Errorf("starts %v although three are booting", n)
		}
		r.mu.Lock()
		r.members = []MemberLoad{{ID: "a", State: "up"}, {ID: "b", State: "up"}, {ID: "c", State: "up"}}
		r.mu.Unlock()
		r.want(r.after(5*time.Second), "3 up, 0 draining")
		r.asked.Store(65)
		r.after(15 * time.Second)
		n, sequence := r.starts(), 0
		if len(n) > 0 {
			fmt.Sscan(n[0], &sequence)
		}
		if sequence <= 9 {
			t.Errorf("starts %v, want numbers after those that were given", n)
		}
	})
}

// TestKeptMemberSurvivesRestart: the next process must not stop a member that was needed again.
func TestKeptMemberSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	inRig(t, func(r *rig) {
		r.dir, r.members = dir, []MemberLoad{{ID: "a", State: "up", Sessions: 1}, {ID: "b", State: "up", Sessions: 1}}
		r.run()
		r.scale(new(1))
		r.want(r.after(3500*time.Millisecond), "1 up, 1 draining")
		r.scale(new(2))
		r.want(r.after(time.Minute), "2 up, 0 draining")
		r.end()
		r.run()
		r.want(r.after(1500*time.Millisecond), "2 up, 0 draining")
	})
}

// emptyClusters is a fleet without members.
type emptyClusters struct {
	*world
	all []ClusterConfig
}

func (e emptyClusters) Observe(time.Time) (seen []Observation) {
	for _, c := range e.all {
		seen = append(seen, Observation{Key: c.Key})
	}
	return seen
}

// TestOrdersAreSavedTogether: each order is in the file before the driver gets it, but many orders need only one write.
func TestOrdersAreSavedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.dir = t.TempDir()
		fleet := emptyClusters{world: r.world}
		for i := range 50 {
			fleet.all = append(fleet.all, ClusterConfig{balancer.ClusterID{Domain: fmt.Sprint("d", i), SubDomain: "worker"}, r.settings})
		}
		isAnswered := make(chan struct{})
		r.list = func() (driver.InstanceList, error) {
			<-isAnswered
			return driver.InstanceList{}, driver.ErrNoList
		}
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			if saved, _ := os.ReadFile(filepath.Join(r.dir, savedStateFile)); !strings.Contains(string(saved), o.ID) {
				t.Errorf("order %s is not saved", o.ID)
			}
			<-ctx.Done()
			return nil, driver.ErrUnconfirmed
		}
		s, err := New(Config{StateDir: r.dir, Clusters: fleet.all}, Options{Fleet: fleet, NewDriver: func(driver.Config) (driver.Driver, error) { return r, nil }})
		if err != nil {
			t.Fatal(err)
		}
		s.callContext = t.Context()
		s.tick()
		close(isAnswered)
		synctest.Wait()
		s.giveOrdersNow()
		synctest.Wait()
		if len(r.starts()) != 50 || s.report.StateSerial != 1 {
			t.Errorf("%d orders after %d writes, want 50 after 1", len(r.starts()), s.report.StateSerial)
		}
		t.Cleanup(func() { s.runningCalls.Wait() })
		s.store.dir = "" // the calls end with the test
	})
}

// TestUndrainSurvivesRestart: the process ends before it has seen the order of the operator.
func TestUndrainSurvivesRestart(t *testing.T) {
	inRig(t, func(r *rig) {
		r.dir, r.members = t.TempDir(), []MemberLoad{{ID: "a", State: "up", Sessions: 1}, {ID: "b", State: "up", Sessions: 1}}
		r.run()
		r.scale(new(1))
		r.want(r.after(3500*time.Millisecond), "1 up, 1 draining")
		r.Drain(simKey, "b", false)
		r.end()
		r.run()
		r.want(r.after(10*time.Minute), "1 up, 0 draining")
		r.want(r.Observe(time.Now())[0].Members[0].ID, "b")
	})
}

// TestMemberWakesWithItsID: a request comes while the only member is being stopped, and the driver starts the same one again.
func TestMemberWakesWithItsID(t *testing.T) {
	inRig(t, func(r *rig) {
		r.settings.Min, r.members = 0, []MemberLoad{{ID: "a", State: "up"}}
		r.stop = func(ctx context.Context, o driver.Order) error {
			r.asked.Store(1)
			time.Sleep(5 * time.Second)
			return r.world.Stop(ctx, o)
		}
		r.start = func(context.Context, driver.Order) ([]string, error) {
			time.AfterFunc(15*time.Second, func() {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.members = []MemberLoad{{ID: "a", State: "up"}}
			})
			return nil, nil
		}
		r.run()
		r.want(r.after(5*time.Minute), "1 up, 0 draining")
		r.orders.Lock()
		given := len(r.given)
		r.orders.Unlock()
		r.want(fmt.Sprint(given, " orders"), "2 orders")
	})
}
