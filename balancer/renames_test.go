package balancer

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// TestMaintenanceOfRenamedService: if its name and its host change at once, only the members tell that it is the same one.
func TestMaintenanceOfRenamedService(t *testing.T) {
	f := func(members string, keepsHost, isLost bool) {
		t.Helper()
		old, next := example(t), example(t)
		old.Clusters, old.Members = []ClusterConfig{cluster(t, "php", "php", "worker", "*", "php.test")}, map[string]string{"php": "a b"}
		next.Clusters, next.Members = []ClusterConfig{cluster(t, "shop", "shop", "worker", "*", "shop.test")}, map[string]string{"shop": members}
		if keepsHost {
			next.Clusters = append(next.Clusters, cluster(t, "php", "", "worker", "*", "php.test"))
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

// TestOldHostBecomesRedirect: the orders count where the servers are, and not at the redirect.
func TestOldHostBecomesRedirect(t *testing.T) {
	f := func(service, want string, before ...ClusterConfig) {
		t.Helper()
		old, next := example(t), example(t)
		old.Clusters, old.Members = append(before, cluster(t, "php", "php", "worker", "*", "php.test")), map[string]string{"php": "a"}
		next.Clusters, next.Members = []ClusterConfig{cluster(t, service, service, "worker", "*", "shop.test"), cluster(t, "old", "", "worker", "*", "php.test")}, map[string]string{service: "a"}
		r := newRouter(t, old)
		r.opts.Orders = orders.NewBook(store.New(store.Options{}))
		r.rebuildLocked()
		r.opts.Orders.Merge(func(string) tenant.ID { return 5 }, &orders.Record{Tenant: "t5", ChangedAt: 1, States: map[string]orders.State{"php": {Number: 1, State: tenant.Suspended}}})
		r.maintenance.Store(&map[string]*Maintenance{"php": {}})
		if lost, err := r.OrdersLostBy(next); err != nil || !regexp.MustCompile(want).MatchString(fmt.Sprint(lost)) {
			t.Errorf("with the service %s: %q, %v", service, lost, err)
		}
	}
	f("shop", "php is in maintenance.*t5 is suspended")
	f("shop", "php is in maintenance.*t5 is suspended", cluster(t, "shop", "", "worker", "*", "shop.test"))
	f("shop", "php is in maintenance.*t5 is suspended", cluster(t, "soon", "soon", "worker", "*", "shop.test"))
	f("php", `^\[\]$`)
}

// TestRenameWithMembersThatJoin: the file lists none, so only the domain tells where they have gone.
func TestRenameWithMembersThatJoin(t *testing.T) {
	f := func(domain string, isLost bool) {
		t.Helper()
		in := func(service, domain, host string) ClusterConfig {
			return cluster(t, service, domain, "worker", "*", host)
		}
		old, next := example(t), example(t)
		old.Clusters = []ClusterConfig{in("php", "d", "php.test")}
		next.Clusters = []ClusterConfig{in("php", "", "php.test"), in("shop", domain, "shop.test")}
		r := newRouter(t, old)
		r.maintenance.Store(&map[string]*Maintenance{"php": {}})
		if lost, err := r.OrdersLostBy(next); err != nil || (len(lost) > 0) != isLost {
			t.Errorf("with the domain %s: %q, %v", domain, lost, err)
		}
	}
	f("d", true)
	f("e", false)
}

// TestServiceJoinsItsNeighbour: the two have shared their servers, so only a new host tells that the one that is gone lives on.
func TestServiceJoinsItsNeighbour(t *testing.T) {
	f := func(isLost bool, hosts ...string) {
		t.Helper()
		old, next := example(t), example(t)
		old.Clusters = []ClusterConfig{cluster(t, "php", "a", "worker", "*", "php.test"), cluster(t, "api", "b", "worker", "*", "api.test")}
		next.Clusters = []ClusterConfig{cluster(t, "api", "b", "worker", "*", hosts...)}
		old.Members, next.Members = map[string]string{"a": "m", "b": "m"}, map[string]string{"b": "m"}
		r := newRouter(t, old)
		r.maintenance.Store(&map[string]*Maintenance{"php": {}})
		if lost, err := r.OrdersLostBy(next); err != nil || (len(lost) > 0) != isLost {
			t.Errorf("with the hosts %s: %q, %v", hosts, lost, err)
		}
	}
	f(true, "api.test", "new.test")
	f(false, "api.test")
}
