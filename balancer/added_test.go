package balancer

import (
	"slices"
	"testing"

	"jetway/tenant"
)

// tableWithRoutes has tenants at {tenant}.app.test, a service with one host pattern, and added routes with others.
func tableWithRoutes(t *testing.T, ofService string, ofRoutes ...string) *Table {
	t.Helper()
	tenants, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Host: "{tenant}.app.test"}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	r := newRouter(t, Config{Tenants: tenants, Clusters: []ClusterConfig{cluster(t, "shop", "shop", "worker", "*", ofService)}})
	var routes Added
	for _, pattern := range ofRoutes {
		routes.Hosts = append(routes.Hosts, AddedHost{Listener: "http", Pattern: pattern, Filters: noFilters{}})
	}
	r.ChangeAdded(routes)
	return r.Table()
}

// A tenant with the name of another application would get its requests in the bill, and could lock its users out.
func TestAddressTakenByRoute(t *testing.T) {
	f := func(want, ofService string, ofRoutes ...string) {
		t.Helper()
		table := tableWithRoutes(t, ofService, ofRoutes...)
		if got, free := table.TakenAddress("wiki"), table.TakenAddress("acme"); got != want || free != "" {
			t.Errorf("got %q and %q, want %q", got, free, want)
		}
	}
	f("wiki.app.test", "shop.test", "wiki.app.test", "*.app.test")
	f("wiki.app.test", "shop.test", "wiki.app.test", "*")
	f("wiki.app.test", "*", "wiki.app.test")
	f("", "shop.test", "wiki.app.test")  // each tenant has a route of its own
	f("", "*.app.test", "wiki.app.test") // the service gets its requests
}

func TestTenantsAtAnyName(t *testing.T) {
	f := func(want bool, ofService string, ofRoutes ...string) {
		t.Helper()
		table := tableWithRoutes(t, ofService, ofRoutes...)
		if got := table.TenantsAtAnyName("acme.app.test"); slices.Contains(got, "acme") != want || table.TenantsAtAnyName("www.acme.test") != nil {
			t.Errorf("got %q", got)
		}
	}
	f(true, "*")
	f(true, "*/app")
	f(true, "shop.test", "*")
	f(false, "shop.test", "wiki.test")
}

type noFilters struct{}

func (noFilters) Common(Filters) Filters { return nil }

func (noFilters) OfService() ServiceFilters { return ServiceFilters{} }

// A Table that is changed in place of being built must know the cookies of its new clusters too.
func TestCookiesOfAddedCluster(t *testing.T) {
	r := newRouter(t, Config{Tenants: tableWithRoutes(t, "shop.test").Tenants()})
	c := cluster(t, "wiki", "wiki", DefaultSubDomain, "*")
	c.IsAdded, c.Affinity.Mode, c.Affinity.Cookies = true, AffinityRoute, []string{"sid"}
	r.ChangeAdded(Added{Domains: map[string]*AddedCluster{"wiki": {Config: c}}})
	if got := r.Table().routed; !slices.Equal(got, c.Affinity.Cookies) {
		t.Errorf("got %q", got)
	}
}
