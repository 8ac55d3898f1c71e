package order

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/stored"
	"jetway/test/harness"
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
				c.Body = map[string]json.RawMessage{"tenants": []byte(encode([]WholeTenant{{Name: "acme", ID: 1, Hosts: &[]Host{{"acme.test", "acme.a.test"}}}}))}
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
	f("bolt.a.test", "acme.a.test")
}

// TestPlaceThatAReleaseHasReplaced: after going back, the domain of the new version stays replaced for as long as it exists.
func TestPlaceThatAReleaseHasReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := pair(t)
		routing := routingWith(nil, "web: web next cell")
		routing.Tenants, _ = tenant.NewResolver(tenant.Config{DirectoryPlaces: true}, c.Stored.Live)
		routing.Tenants.SetPlans(nil, c.Stored.Live.Numbers())
		c.Router.Configure(routing)
		c.Router.SetReleases([]balancer.Release{{Service: "web", Replaced: map[string]string{"next": "web"}}})
		f := func(name, domain, want string) {
			t.Helper()
			c.Param, c.notes = func(p Param) string { return map[string]string{"name": name, "domain": domain}[p.Name] }, nil
			v, err := postTo("/tenants").Run(c)
			if err != nil {
				t.Fatal(err)
			}
			if got, _, _ := strings.Cut(strings.Join(v.(*TenantResult).Notes, "\n"), ","); got != want {
				t.Errorf("in %s, the note is %q, want %q", domain, got, want)
			}
		}
		f("acme", "next", "web serves in place of next")
		f("bolt", "cell", "")
		f("core", "web", "")
	})
}

// TestSetBesideAQuotaThatIsGone: the configuration can lose the amount or the service of a tenant's own quota.
func TestSetBesideAQuotaThatIsGone(t *testing.T) {
	f := func(has, change string, isTaken bool) {
		t.Helper()
		e := withStates(t)
		acme := e.Stored.Named("acme")
		acme.SetSettings(has)
		if err := e.changeSettings(acme, []string{change}); (err == nil) != isTaken {
			t.Errorf("%s beside %s: %v", change, has, err)
		}
	}
	f("daily_quota.amounts=gone:5", "allow_from=192.0.2.0/24", true)
	f("minute_quota.amounts=gone:5", "daily_quota.requests=5", true)
	f("monthly_quota.service=gone", "tenant_rate=5", true)
	f("monthly_quota.service=gone", "monthly_quota.requests=5", false) // it would not count
	f("", "daily_quota.amounts.gone=5", false)
	f("", `{"minute_quota": {"amounts": {"gone": 5}}}`, false)
}

func TestReplacedHostsCountForTheLimit(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := pair(t)
		c.Param = func(Param) string { return "" }
		var err error
		for round := 0; round < 4 && err == nil; round++ {
			var hosts []Host
			for i := range 1000 {
				hosts = append(hosts, Host{fmt.Sprint(strings.Repeat("long.", 40), round, "-", i, ".test"), "a.test"})
			}
			c.Body = map[string]json.RawMessage{"tenants": []byte(encode([]WholeTenant{{Name: "acme", ID: 1, Hosts: &hosts}}))}
			_, err = postTo("/stored-tenants").Run(c)
		}
		if !strings.Contains(fmt.Sprint(err), "512 KiB") {
			t.Errorf("got %v", err)
		}
	})
}

func TestTargetGoesByFirstRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := pair(t)
		routing := routingWith(nil, "web: web")
		routing.Clusters[0].Hosts = []string{"*.a.test"}
		routing.Tenants, _ = tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Host: "{tenant}.mgt.a.test"}, {Host: "{tenant}.a.test"}, {Path: "/t/{tenant}/"}}}, c.Stored.Live)
		c.Router.Configure(routing)
		f := func(name, target string, isValid bool) {
			t.Helper()
			if _, err := c.setHost(&stored.Tenant{Name: name}, Host{"own.test", target}, true); (err == nil) != isValid || err != nil && !strings.Contains(err.Error(), "is of tenant") {
				t.Errorf("%s at %s: %v", name, target, err)
			}
		}
		f("ash", "ash.mgt.a.test", true)
		f("oak.mgt", "oak.mgt.a.test", false)
		f("elm", "elm.mgt.a.test/t/ash", false)
		f("elm", "elm.mgt.a.test/t/elm.mgt", false)
	})
}
