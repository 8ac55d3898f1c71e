package balancer

import "testing"

// TestCandidatesOfAvoidMappedPorts: another program there could answer each question of a login with 200.
func TestCandidatesOfAvoidMappedPorts(t *testing.T) {
	f := func(mapping []PortMapping, publicPort uint16, want string) {
		t.Helper()
		cfg, m := example(t), member("shared", "w1", 9001)
		cfg.Listeners, m.Ports = []Listener{{Name: "ops", PublicPort: 8281}, {Name: "web", PublicPort: 8280}}, mapping
		for i := range cfg.Clusters {
			cfg.Clusters[i].Listeners = []string{"ops"} // that is about clients
		}
		if got := newRouter(t, cfg, m).Table().CandidatesOf(ClusterID{Domain: "shared", SubDomain: "worker"}, false, publicPort).View.Endpoints()[0].Port(); got != want {
			t.Errorf("%v at %d: port %s, want %s", mapping, publicPort, got, want)
		}
	}
	f([]PortMapping{{8281, 9002}}, 8280, "9001")
	f([]PortMapping{{8281, 9002}}, 8281, "9001")
	f([]PortMapping{{8281, 9002}, {8280, 9003}}, 8280, "9003")
}
