package balancer

import "testing"

// TestChecksGoToMainPort: also if the first listener leads to a mapped one.
func TestChecksGoToMainPort(t *testing.T) {
	cfg, m := example(t), member("jet", "j1", 9001)
	cfg.Listeners, m.Ports = []Listener{{Name: "admin", PublicPort: 8280}, {Name: "http", PublicPort: 80}}, []PortMapping{{8280, 9002}}
	for i := range cfg.Clusters {
		cfg.Clusters[i].Health = standard()
		cfg.Clusters[i].Health.Type = CheckTCP
	}
	if c := newRouter(t, cfg, m).Table().byKey[ClusterID{Domain: "jet", SubDomain: DefaultSubDomain}]; c.checkAt[0].port != m.HTTP {
		t.Errorf("checks go to port %d", c.checkAt[0].port)
	}
}
