package autoscale

import (
	"context"
	"errors"
	"testing"
	"time"

	"jetway/app/autoscale/driver"
)

// TestSizeAfterDrainTime: no process has run since the second order, and the drains of the first are over.
func TestSizeAfterDrainTime(t *testing.T) {
	inRig(t, func(r *rig) {
		r.dir = t.TempDir()
		r.asked.Store(5)
		r.run()
		r.scale(new(3))
		r.want(r.after(10*time.Second+tickEvery/2), "3 up, 0 draining") // between two ticks
		r.scale(new(0))
		r.want(r.after(time.Second), "0 up, 3 draining")
		r.end()
		r.sizes.set(new(2))
		time.Sleep(2 * r.settings.DrainTimeout)
		starts := len(r.starts())
		r.run()
		r.want(r.after(10*time.Second), "2 up, 0 draining")
		if got := r.starts(); len(got) != starts {
			t.Errorf("the members were replaced: %v", got)
		}
	})
}

func TestSizeEndsPauseAtOnce(t *testing.T) {
	inRig(t, func(r *rig) {
		r.start = func(ctx context.Context, o driver.Order) ([]string, error) {
			if len(r.starts()) <= failedStartsMax {
				return nil, errors.New("no quota")
			}
			return r.world.Start(ctx, o)
		}
		for r.run(); !r.scaler.Status()[0].Alarm; {
			r.after(time.Second)
		}
		r.scale(new(2))
		r.want(r.after(10*time.Second), "2 up, 0 draining")
	})
}

func TestStatusSaysThatTheListFails(t *testing.T) {
	inRig(t, func(r *rig) {
		worksAt := time.Now().Add(time.Minute)
		r.list = func() (driver.InstanceList, error) {
			if time.Now().Before(worksAt) {
				return driver.InstanceList{}, errors.New("denied")
			}
			return driver.InstanceList{}, nil
		}
		r.run()
		for _, want := range []bool{true, false} {
			if r.after(40 * time.Second); r.scaler.Status()[0].AwaitsList != want {
				t.Errorf("want %v: %+v", want, r.scaler.Status())
			}
		}
	})
}

func TestDeadMemberIsNotUsedAgain(t *testing.T) {
	inRig(t, func(r *rig) {
		r.asked.Store(5)
		r.run()
		r.want(r.after(10*time.Second+tickEvery/2), "1 up, 0 draining")
		r.scale(new(0))
		r.want(r.after(time.Second), "0 up, 1 draining")
		r.mu.Lock()
		r.members[0].IsFailing = true
		r.mu.Unlock()
		r.scale(new(1))
		if r.after(time.Second); len(r.starts()) != 2 {
			t.Errorf("starts: %v", r.starts())
		}
	})
}

func TestMembersThatJoinDuringTheFirstList(t *testing.T) {
	inRig(t, func(r *rig) {
		r.members = []MemberLoad{{ID: "a", State: "up"}}
		r.list = func() (driver.InstanceList, error) {
			time.Sleep(tickEvery / 2)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.members = append(r.members, MemberLoad{ID: "b", State: "up"}, MemberLoad{ID: "c", State: "up"})
			return driver.InstanceList{}, nil
		}
		r.run()
		r.want(r.after(r.settings.Concurrency.ScaleDownDelay/2), "3 up, 0 draining")
	})
}
