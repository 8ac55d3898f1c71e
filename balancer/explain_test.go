package balancer

import (
	"jetway/test/harness"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestForesee: for every policy, the next pick returns the predicted member, or
// one of those that are named as possible. The prediction changes nothing.
func TestForesee(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	f := func(policy string, n int, certain bool) {
		t.Helper()
		cfg := example(t)
		cfg.Clusters = cfg.Clusters[:1]
		c := &cfg.Clusters[0]
		c.Balance, c.HashBy = policy, "path"
		members := make([]Member, n)
		for i := range members {
			members[i] = member("shared", string(rune('a'+i/26))+string(rune('a'+i%26)), uint16(1000+i))
			members[i].Weight = 1 + i%3
		}
		r := newRouter(t, cfg, members...)
		rnd := rand.New(rand.NewPCG(7, uint64(n)))
		now := time.Now().UnixNano()
		sure, missing := 0, 0
		for i := range 300 {
			var d RoutingDecision
			path := []byte{'/', byte('a' + rnd.IntN(26)), byte('a' + rnd.IntN(26))}
			if reason := r.Table().Route(&Request{Host: []byte("as.test"), Path: path, PublicPort: 80, Now: now}, &d); reason != OK {
				t.Fatal(reason)
			}
			turn := d.Cluster.State.turn.Load()
			choose := func() *Endpoint { return d.Pick(now, nil) }
			d.Predict(choose)
			fs := d.Predict(choose)
			if d.Cluster.State.turn.Load() != turn || d.Cluster.State.InFlight.Load() != int64((i+1)/2) {
				t.Fatalf("%s: foreseeing took a turn", policy)
			}
			d.Cluster.BeginRequest(time.Unix(0, now))
			e := d.Pick(now, nil)
			switch {
			case fs.Certain && e != fs.Choice:
				t.Fatalf("%s of %d: %s was certain, %s was picked", policy, n, fs.Choice.Address, e.Address)
			case !slices.Contains(fs.PossibleChoices, e):
				if missing++; missing > 10 { // very unlikely ones are not named
					t.Fatalf("%s of %d: %s was picked, which is not among the %d named", policy, n, e.Address, len(fs.PossibleChoices))
				}
			}
			if fs.Certain {
				sure++
			}
			if list := d.AllMembers(now); len(list) != n || list[0].Grade != "available" || list[0].Endpoint == nil {
				t.Fatalf("%s: survey %+v", policy, list)
			}
			e.BeginRequest()
			if i%2 == 1 {
				e.EndRequest()
				d.Cluster.EndRequest(200)
			}
		}
		if certain && sure != 300 || !certain && sure > 200 {
			t.Errorf("%s of %d: %d of 300 were certain", policy, n, sure)
		}
	}
	f("least_requests", 1, true)
	f("round_robin", 5, true)
	f("hash", 5, true)
	f("hash", 100, true)
	f("random", 5, false)
	f("peak_ewma", 5, false)
	f("least_requests", 5, false)
	f("least_requests", 30, false)
}

// TestSurveyUnfit: members that are out have a reason, and the best of the
// others is predicted.
func TestSurveyUnfit(t *testing.T) {
	cfg := example(t)
	cfg.Clusters = cfg.Clusters[:1]
	r := newRouter(t, cfg, member("shared", "a", 1), member("shared", "b", 2), Member{Domain: "shared", ID: "c", Host: "127.0.0.1", HTTPS: 3, Weight: 1})
	if _, err := r.SetDrained("a", true); err != nil {
		t.Fatal(err)
	}
	now := time.Now().UnixNano()
	var d RoutingDecision
	r.Table().Route(&Request{Host: []byte("as.test"), Path: []byte("/"), PublicPort: 80, Now: now}, &d)
	list := d.AllMembers(now)
	if list[0].Grade != "unavailable" || list[1].Grade != "available" || list[2].Endpoint != nil || list[2].Grade != "unavailable" {
		t.Errorf("%+v", list)
	}
	if fs := d.Predict(func() *Endpoint { return d.Pick(now, nil) }); !fs.Certain || fs.Choice != list[1].Endpoint {
		t.Errorf("%+v", fs)
	}
}
