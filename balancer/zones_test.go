package balancer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/replica"
	"jetway/test/harness"
)

// zoneSim simulates a load balancer in each zone, with all their members.
type zoneSim struct {
	t       *testing.T
	zones   []string
	routers []*Router
	rand    *rand.Rand
	dead    string // the zone whose members refuse connections
	// Results since the last call of run.
	byMember map[string]int
	sent     []float64 // requests of each load balancer
	near     []float64 // which share of them stayed in its zone
	failed   int       // attempts at dead members; each request has two
}

// newZoneSim creates the zones a, b and so on, with these numbers of members.
func newZoneSim(t *testing.T, policy string, members ...int) *zoneSim {
	s := &zoneSim{t: t, rand: rand.New(rand.NewPCG(1, 2))}
	var list []Member
	for i, n := range members {
		s.zones = append(s.zones, string(rune('a'+i)))
		for k := range n {
			m := member("shared", fmt.Sprint(s.zones[i], k), uint16(8000+100*i+k))
			m.Zone = s.zones[i]
			list = append(list, m)
		}
	}
	for _, zone := range s.zones {
		cfg := example(t)
		for k := range cfg.Clusters {
			cfg.Clusters[k].Health, cfg.Clusters[k].Balance = standard(), policy
		}
		r, err := NewRouter(cfg, Options{Now: func() int64 { return time.Now().UnixNano() }, Random: s.rand.Uint64})
		if err != nil {
			t.Fatal(err)
		}
		connected := time.Now()
		r.Shared.Places.Join(&replica.Peers{Self: zone, Clock: &replica.Clock{Now: time.Now}, ConnectedSince: func(string) time.Time { return connected }})
		r.SetZone(zone)
		r.SetMembers(list)
		s.routers = append(s.routers, r)
	}
	return s
}

// run sends requests for some time: on average, so many to each load balancer every 10 ms.
func (s *zoneSim) run(d time.Duration, requests ...int) {
	s.byMember, s.sent, s.near, s.failed = map[string]int{}, make([]float64, len(s.routers)), make([]float64, len(s.routers)), 0
	for step := range int(d / (10 * time.Millisecond)) {
		if step%50 == 0 {
			s.sync()
		}
		for i, n := range requests {
			for range s.rand.IntN(2*n + 1) {
				s.request(i)
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	for i := range s.near {
		s.near[i] /= max(s.sent[i], 1)
	}
}

// request sends a request to load balancer i. The response takes 25 ms.
func (s *zoneSim) request(i int) {
	v := view(s.t, s.routers[i], "as.test")
	now := time.Now().UnixNano()
	var tried []*Upstream
	for {
		e := v.Pick(now, 0, tried)
		m := e.Upstream.Member()
		if m.Zone == s.dead {
			s.failed++
			v.RecordUnreachable(e, now, now, "refused")
			if tried = append(tried, e.Upstream); len(tried) == 2 {
				s.t.Errorf("a request fails: both attempts are in the dead zone")
			}
			continue
		}
		s.byMember[m.ID]++
		s.sent[i]++
		if m.Zone == s.zones[i] {
			s.near[i]++
		}
		v.state.InFlight.Add(1)
		e.BeginRequest()
		time.AfterFunc(25*time.Millisecond, func() {
			e.EndRequest()
			v.state.InFlight.Add(-1)
			v.state.Responses[2].Add(1)
		})
		return
	}
}

// sync exchanges the reports of all load balancers.
func (s *zoneSim) sync() {
	for _, r := range s.routers {
		r.SyncWithPeers()
	}
	for _, from := range s.routers {
		b := replica.NewBatch()
		from.Shared.Places.Walk(0, 0, b)
		for _, to := range s.routers {
			if _, err := to.Shared.Places.Apply(0, b.Count(), b.Records()); err != nil {
				s.t.Fatal(err)
			}
		}
	}
}

// wantEqual checks that all members have got nearly the same number of requests.
func (s *zoneSim) wantEqual(what string) {
	s.t.Helper()
	counts := slices.Sorted(maps.Values(s.byMember))
	s.t.Logf("%s: %.3f stay in their zone; requests of the members %v", what, s.near, counts)
	if least, most := counts[0], counts[len(counts)-1]; float64(most) > 1.1*float64(least) {
		s.t.Errorf("%s: a member gets %d requests, and another one %d", what, least, most)
	}
}

// TestZones: requests stay in their zone, but all members get the same number of them.
func TestZones(t *testing.T) {
	harness.Thorough(t)
	f := func(what, policy string, members, requests []int, near ...float64) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			s := newZoneSim(t, policy, members...)
			s.run(4*time.Second, requests...)
			for i, want := range near {
				if want == 1 && s.near[i] < 0.97 {
					t.Errorf("%s: just after the start, %.3f of the requests in zone %s stay there", what, s.near[i], s.zones[i])
				}
			}
			s.run(10*time.Second, requests...)
			s.wantEqual(what)
			for i, want := range near {
				if got := s.near[i]; got < want-0.05 || got > want+0.05 {
					t.Errorf("%s: %.3f of the requests in zone %s stay there, want %.2f", what, got, s.zones[i], want)
				}
			}
		})
	}
	f("equal load", "least_requests", []int{3, 3}, []int{2, 2}, 1, 1)
	f("one zone twice as busy", "least_requests", []int{3, 3}, []int{4, 2}, 0.75, 1)
	f("one zone twice as busy, in turn", "round_robin", []int{3, 3}, []int{4, 2}, 0.75, 1)
	f("one active load balancer", "least_requests", []int{3, 3}, []int{4, 0}, 0.5)
	f("three zones with 4, 2 and 1 members", "least_requests", []int{4, 2, 1}, []int{2, 2, 2}, 1, 0.857, 0.429)
	f("a zone without members", "least_requests", []int{3, 3, 0}, []int{2, 2, 2}, 1, 1, 0)
}

func TestZonePicksAllocateNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newZoneSim(t, "least_requests", 2, 2)
		now, c := time.Now().UnixNano(), Candidates{View: view(t, s.routers[0], "as.test")}
		if got := testing.AllocsPerRun(200, func() { c.Pick(now, nil) }); got != 0 || c.View.zones == nil {
			t.Errorf("%v allocations", got)
		}
	})
}

// TestZoneFails: if all members of a zone fail, the others take over at once. When they return, the
// requests do so in one direction, without going back and forth.
func TestZoneFails(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		s := newZoneSim(t, "least_requests", 3, 3)
		s.run(10*time.Second, 2, 2)
		s.dead = "a"
		s.run(5*time.Second, 2, 2)
		if s.failed > 2*3 {
			t.Errorf("%d attempts at the dead members, want one of each load balancer at most", s.failed)
		}
		s.wantEqual("zone a is dead")
		s.dead = ""
		before := 0.0
		for n := range 7 {
			s.run(10*time.Second, 2, 2)
			t.Logf("%d s later: %.3f stay in their zone", 10*n, s.near)
			if s.near[0] < before-0.05 || s.near[1] < 0.95 {
				t.Errorf("after %d s, %.3f stay in their zone, and %.3f of a before", 10*n, s.near, before)
			}
			before = s.near[0]
		}
		if before < 0.95 {
			t.Errorf("in the end, only %.3f of the requests stay in zone a", before)
		}
		s.wantEqual("zone a is back")
	})
}
