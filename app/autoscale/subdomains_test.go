package autoscale

import (
	"context"
	"fmt"
	"testing"
	"time"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// withConsole is a Fleet whose members also serve the sub-domain mgt, which has no requests.
type withConsole struct{ *rig }

var consoleKey = balancer.ClusterID{Domain: simKey.Domain, SubDomain: "mgt"}

func (f withConsole) Observe(now time.Time) []Observation {
	seen := f.rig.Observe(now)
	return append(seen, Observation{Key: consoleKey, Members: seen[0].Members})
}

// TestMemberOfTwoSubDomains: the idle one must not stop what the other one needs.
func TestMemberOfTwoSubDomains(t *testing.T) {
	f := func(workerMin int, load int64, wantBusy, wantIdle string) {
		t.Helper()
		inRig(t, func(r *rig) {
			r.fleet, r.settings.Min = withConsole{r}, workerMin
			console := r.settings
			console.Min = 0
			r.runWithConsole(console)
			r.asked.Store(load)
			r.want(r.after(5*time.Minute), wantBusy)
			if stops := r.scaler.Counts().StopsOrdered; stops > 0 {
				t.Errorf("%d members were stopped under a constant load", stops)
			}
			r.asked.Store(0)
			r.want(r.after(10*time.Minute), wantIdle)
		})
	}
	f(0, 25, "3 up, 0 draining", "0 up, 0 draining")
	f(1, 0, "1 up, 0 draining", "1 up, 0 draining")
}

// runWithConsole starts the rig with the sub-domain mgt.
func (r *rig) runWithConsole(console Settings) {
	r.run()
	commit, err := r.scaler.Prepare(Config{Clusters: []ClusterConfig{{simKey, r.settings}, {consoleKey, console}}})
	if err != nil {
		r.t.Fatal(err)
	}
	commit()
}

// withHalfLoad is like withConsole, but mgt has half as many requests as worker.
type withHalfLoad struct{ *rig }

func (f withHalfLoad) Observe(now time.Time) []Observation {
	seen := f.rig.Observe(now)
	half := seen[0].Totals
	half.RequestTime, half.InFlight, half.Ended = half.RequestTime/2, half.InFlight/2, half.Ended/2
	return append(seen, Observation{Key: consoleKey, Members: seen[0].Members, Totals: half})
}

// TestSubDomainWithLowerTarget: the one with fewer requests can need more members.
func TestSubDomainWithLowerTarget(t *testing.T) {
	inRig(t, func(r *rig) {
		r.fleet, r.settings.Min = withHalfLoad{r}, 0
		console := r.settings
		console.Concurrency.Target = 1
		r.runWithConsole(console)
		r.asked.Store(7)
		r.after(2 * time.Minute)
		before := r.scaler.Counts().StopsOrdered
		r.want(r.after(5*time.Minute), "4 up, 0 draining")
		r.want(fmt.Sprint(r.scaler.Counts().StopsOrdered-before, " stops"), "0 stops")
		r.asked.Store(0)
		r.want(r.after(10*time.Minute), "0 up, 0 draining")
	})
}

// TestOnlyIdleSubDomainCanStop: members that its driver has started must not wait for the other one.
func TestOnlyIdleSubDomainCanStop(t *testing.T) {
	f := func(policy func(*Settings)) {
		t.Helper()
		inRig(t, func(r *rig) {
			r.stop = func(ctx context.Context, o driver.Order) error {
				if o.SubDomain != consoleKey.SubDomain {
					return driver.ErrNotStartedByDriver
				}
				return r.world.Stop(ctx, o)
			}
			r.fleet = withConsole{r}
			console := r.settings
			policy(&r.settings)
			r.runWithConsole(console)
			r.asked.Store(25)
			r.want(r.after(5*time.Minute), "3 up, 0 draining")
			r.asked.Store(0)
			r.want(r.after(10*time.Minute), "1 up, 0 draining")
		})
	}
	f(func(*Settings) {})
	f(func(s *Settings) {
		s.Policy = PolicyWSO2
		s.WSO2 = WSO2Config{Interval: 10 * time.Second, RoundsToAverage: 2, MaxRequestsPerSecond: 1, AlarmingUpperRate: 1, AlarmingLowerRate: 0.5, ScaleDownFactor: 1}
	})
}
