package admin

import (
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/discovery/gossip"
)

func TestProblems(t *testing.T) {
	now := time.Now()
	var unavailable []string
	f := func(change func(v *Overview, tenants *TenantsOverview), want ...string) {
		t.Helper()
		v := Overview{
			LastReload: Reload{OK: true},
			Standby:    &Health{ActiveKnown: true, AddressHolders: []string{"lb1"}, Warm: true},
			Clusters:   []ClusterView{{Domain: "shop", SubDomain: "worker", MembersUp: 1}, {Domain: "batch", Elastic: true}},
			Gossip:     &gossip.GossipStatus{Address: "10.0.0.4:7946"},
		}
		tenants := TenantsOverview{DirectoryUp: true}
		change(&v, &tenants)
		got := problems(&v, &tenants, unavailable, now)
		if len(got) != len(want) {
			t.Fatalf("%d problems, want %d: %q", len(got), len(want), got)
		}
		for i, p := range got {
			if !strings.Contains(p.Text, want[i]) || !strings.HasPrefix(p.Command, "jetway ") {
				t.Errorf("problem %d is %q, want %q", i, p, want[i])
			}
		}
	}
	f(func(*Overview, *TenantsOverview) {})
	f(func(v *Overview, _ *TenantsOverview) { v.Standby, v.Gossip = nil, nil })
	f(func(v *Overview, _ *TenantsOverview) { v.Standby.AddressHolders = []string{"lb1", "lb2"} }, "2 load balancers hold the virtual address: lb1, lb2")
	f(func(v *Overview, _ *TenantsOverview) { v.Standby.AddressHolders = nil }, "no load balancer holds the virtual address")
	f(func(v *Overview, _ *TenantsOverview) { v.Standby.AddressHolders, v.Standby.ActiveKnown = nil, false }) // without keepalived
	f(func(v *Overview, _ *TenantsOverview) {
		v.Gossip.LastProblem, v.Gossip.LastProblemTime = "old", time.Time{}
	})
	f(func(v *Overview, _ *TenantsOverview) {
		v.Gossip.LastProblem, v.Gossip.LastProblemTime = "name conflict", now
	}, "name conflict")
	f(func(v *Overview, _ *TenantsOverview) { v.LastReload.PendingChange = "domain jet is removed" }, "not in use yet, because domain jet is removed")
	for _, last := range []Reload{{Error: "line 3: unknown key"}, {OK: true, PendingChange: "domain jet is removed"}, {KeysNeedingRestart: []string{"standby"}}} {
		f(func(v *Overview, _ *TenantsOverview) { v.LastReload = last }, "; renewed certificate files and changes of the tenants file wait too")
	}
	f(func(_ *Overview, tenants *TenantsOverview) {
		tenants.Floods = []Flood{{Tenant: "acme", Domain: "shop", Percent: 100, Waiting: 90}, {Tenant: "zed", Domain: "api", Percent: 80, Waiting: 20, Others: 2}}
	}, "acme floods shop; it uses only the capacity that other tenants leave free, and 90 of its requests wait; no other tenant waits",
		"zed floods api; it has 80 % of the requests at the members, and 20 of its requests wait; other tenants wait with 2")
	f(func(v *Overview, _ *TenantsOverview) { v.MemberCount, v.LostMembers = 2, []string{"shop/w1"} }, "1 of 2 members lost: shop/w1")
	f(func(v *Overview, _ *TenantsOverview) {
		v.LastReload = Reload{KeysNeedingRestart: []string{"standby.peers", "loadbalancer.name"}}
	}, "needs a new process because of standby.peers, loadbalancer.name")
	f(func(v *Overview, _ *TenantsOverview) { v.Name, v.Standby.PeerWithSameName = "lb1", "10.0.0.5" }, "at 10.0.0.5 is also called lb1")
	f(func(v *Overview, _ *TenantsOverview) {
		v.Clusters[0].MembersUp = 0
		v.Clusters = append(v.Clusters, ClusterView{Domain: "site@us"}, ClusterView{Domain: "site@asia"})
		v.Sites = []balancer.SiteState{{Name: "eu", Own: true, State: "up"}, {Name: "us", State: "up"}, {Name: "asia", State: "unreachable"}}
	}, "no member is up in shop/worker; requests go to site us", "no load balancer of site asia is reachable")
	unavailable = []string{"shop/w1 is down"}
	f(func(v *Overview, _ *TenantsOverview) { v.MemberCount = 2 }, "1 of 2 members unavailable: shop/w1 is down")
	unavailable = nil
	// The worst ones come first.
	f(func(v *Overview, tenants *TenantsOverview) {
		*tenants = TenantsOverview{LastError: "connection refused"}
		v.Standby = &Health{ActiveKnown: true, DisconnectedPeers: []string{"lb2"}, ColdReason: "looking for peers"}
		v.Clusters[0].MembersUp = 0
		v.Gossip = &gossip.GossipStatus{LastError: "address in use"}
		v.PeersWithOtherConfig = []string{"lb3 has version 1"}
		v.LastReload.OK = false
	}, "no connected load balancer holds the virtual address", "no member is up in shop/worker", "connection refused", "gossip is down", "not connected to lb2",
		"looking for peers", "another configuration", "not loaded")
}
