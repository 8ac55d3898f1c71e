package order

import (
	"encoding/json"
	"testing"
	"testing/synctest"

	"jetway/balancer"
	"jetway/tenant"
)

// TestHostFollowsRenameAfterImport: the configuration can lack the service of a target for a while.
func TestHostFollowsRenameAfterImport(t *testing.T) {
	f := func(want string, servedHosts ...string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			_, c, _ := pair(t)
			c.Param = func(Param) string { return "" }
			for _, host := range servedHosts {
				tenants, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Host: "{tenant}.a.test"}}}, c.Stored.Live)
				if err != nil {
					t.Fatal(err)
				}
				cfg := balancer.Config{Tenants: tenants, Clusters: []balancer.ClusterConfig{{Service: "app", Key: balancer.ClusterID{Domain: "d", SubDomain: "worker"}, Hosts: []string{host}}}}
				if c.Router, err = balancer.NewRouter(cfg, balancer.Options{Orders: c.Book}); err != nil {
					t.Fatal(err)
				}
				c.Body = map[string]json.RawMessage{"tenants": []byte(encode([]WholeTenant{{Name: "acme", ID: 1, Active: true, Hosts: &[]Host{{"acme.test", "acme.a.test"}}}}))}
				if _, err := postTo("/stored-tenants").Run(c); err != nil {
					t.Fatal(err)
				}
			}
			acme := c.Stored.Named("acme")
			if acme.Rename("bolt"); acme.Hosts()[0].Target != want {
				t.Errorf("with %v, the target is %s, want %s", servedHosts, acme.Hosts()[0].Target, want)
			}
		})
	}
	f("bolt.a.test", "*.a.test", "other.test")
	f("bolt.a.test", "other.test", "*.a.test")
}
