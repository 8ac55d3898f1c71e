package balancer

import (
	"net/netip"
	"slices"
	"testing"
)

func TestLostProtectionNamesTheService(t *testing.T) {
	cfg := example(t)
	cfg.Clusters = nil
	for domain, ranges := range map[string]string{"old": "*", "next": "1"} {
		guest := cluster(t, "api", domain, "worker", ranges, "api.test")
		if guest.Key = guest.Key.For("api"); domain == "old" {
			guest.AllowFrom = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
		}
		cfg.Clusters = append(cfg.Clusters, cluster(t, "web", domain, "worker", ranges, "web.test"), guest)
	}
	if got := newRouter(t, cfg).Table().ProtectionLost("api", "old", "next"); !slices.Equal(got, []string{"old/worker of api has allow_from, and next/worker of api does not"}) {
		t.Error(got)
	}
}
