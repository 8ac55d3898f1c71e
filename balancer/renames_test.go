package balancer

import (
	"fmt"
	"strings"
	"testing"
)

// TestMaintenanceOfRenamedService: if its name and its host change at once, only the members tell that it is the same one.
func TestMaintenanceOfRenamedService(t *testing.T) {
	f := func(members string, keepsHost, isLost bool) {
		t.Helper()
		old, next := example(t), example(t)
		old.Clusters, old.Members = []ClusterConfig{cluster(t, "php", "php", "worker", "*", "php.test")}, map[string]string{"php": "a b"}
		next.Clusters, next.Members = []ClusterConfig{cluster(t, "shop", "shop", "worker", "*", "shop.test")}, map[string]string{"shop": members}
		if keepsHost {
			next.Clusters = append(next.Clusters, cluster(t, "php", "notice", "worker", "*", "php.test"))
		}
		r := newRouter(t, old)
		r.maintenance.Store(&map[string]*Maintenance{"php": {}})
		if lost, err := r.OrdersLostBy(next); err != nil || strings.Contains(fmt.Sprint(lost), "php is in maintenance") != isLost {
			t.Errorf("with the members %s: %q, %v", members, lost, err)
		}
	}
	f("a", false, true)
	f("a b", true, true)
	f("c", false, false)
}
