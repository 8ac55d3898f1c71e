package balancer

import (
	"slices"
	"testing"
)

// TestChecksGoToMainPort: also if the first listener leads to a mapped one, unless the service may not use the other.
func TestChecksGoToMainPort(t *testing.T) {
	cfg, m := example(t), member("jet", "j1", 9001)
	cfg.Listeners, m.Ports = []Listener{{Name: "admin", PublicPort: 8280}, {Name: "http", PublicPort: 80}}, []PortMapping{{8280, 9002}}
	for i := range cfg.Clusters {
		cfg.Clusters[i].Health = standard()
		cfg.Clusters[i].Health.Type = CheckTCP
	}
	for n := range 6 {
		listeners, want := [][]string{nil, {"http"}, {"admin"}}[n%3], []uint16{9001, 9001, 9002}[n%3]
		slices.Reverse(cfg.Listeners)
		for i := range cfg.Clusters {
			cfg.Clusters[i].Listeners = listeners
		}
		if c := newRouter(t, cfg, m).Table().byKey[ClusterID{Domain: "jet", SubDomain: DefaultSubDomain}]; c.checkAt[0].port != want {
			t.Errorf("with the listeners %v, checks go to port %d", listeners, c.checkAt[0].port)
		}
	}
}
