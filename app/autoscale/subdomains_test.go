package autoscale

import (
	"testing"
	"time"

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
			r.run()
			commit, err := r.scaler.Prepare(Config{Clusters: []ClusterConfig{{simKey, r.settings}, {consoleKey, console}}})
			if err != nil {
				t.Fatal(err)
			}
			commit()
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
