package admin

import (
	"testing"
	"time"

	"jetway/balancer"
)

func TestFailingDomains(t *testing.T) {
	type second = TrafficRates
	f := func(up int, want string, seconds ...second) {
		t.Helper()
		var m TrafficMeter
		for i, s := range seconds {
			m.addFailuresLocked(&Traffic{Time: time.Unix(int64(i), 0), Clusters: []ClusterTraffic{{Domain: "d", SubDomain: balancer.DefaultSubDomain, TrafficRates: s}}})
		}
		got := ""
		for _, p := range problems(&Overview{LastReload: Reload{OK: true}}, &TenantsOverview{DirectoryUp: true}, nil, time.Now(),
			m.failingDomains([]ClusterView{{Domain: "d", SubDomain: balancer.DefaultSubDomain, MembersUp: up}})...) {
			got += p.Text
		}
		if got != want {
			t.Errorf("%v: %q, want %q", seconds, got, want)
		}
	}
	const all = "d/worker responds with errors; all of its requests fail"
	bad, good := second{Requests: 100, Failed: 100}, second{Requests: 100}
	f(1, all, good, bad, bad)
	f(0, "", bad) // that no member is up says more
	f(1, "", bad, good)
	f(1, all, append([]second{{Requests: 1, Failed: 1}}, make([]second, 10)...)...)
	f(1, "", append([]second{bad}, make([]second, 20)...)...)
	f(1, "d/worker responds with errors; 5 % of its requests fail", second{Requests: 100, Failed: 5}, second{Requests: 20})
	f(1, "", second{Requests: 100, Failed: 1})
	f(1, "", second{Requests: 10_000, Failed: 10})
}

func TestDrainedDomainDoesNotFail(t *testing.T) {
	for failed, want := range map[float64]int{2: 0, 5: 1} {
		var m TrafficMeter
		m.addFailuresLocked(&Traffic{Clusters: []ClusterTraffic{{Domain: "d", TrafficRates: TrafficRates{Requests: failed, Failed: failed}, closed: 2}}})
		if got := m.failingDomains([]ClusterView{{Domain: "d", MembersUp: 1}}); len(got) != want {
			t.Errorf("%g failed, 2 of them during a drain: %v", failed, got)
		}
	}
}
