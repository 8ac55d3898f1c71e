package balancer

import (
	"strings"
	"testing"

	"jetway/tenant"
)

// uncached is a directory whose cache has no room.
type uncached struct{ tenant.Directory }

func (uncached) Lookup([]byte, int64) (tenant.Facts, tenant.Outcome) {
	return tenant.Facts{}, tenant.NotCached
}

// TestPlacesElsewhereWithoutCache: new members move no tenant, or a request could ask its login for ever. A reload can.
func TestPlacesElsewhereWithoutCache(t *testing.T) {
	config := func(id tenant.ID) Config {
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: id}}, nil)
		cfg := example(t)
		cfg.Tenants, _ = tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "/t/{tenant}/"}}}, uncached{list})
		return cfg
	}
	f := func(id tenant.ID, change func(*Router), want bool) {
		t.Helper()
		r := newRouter(t, config(id))
		old, req, d := r.Table(), &Request{Host: []byte("as.test"), Path: []byte("/t/acme/")}, new(RoutingDecision)
		old.Route(req, d)
		old.RouteWithLookup(req, d)
		if change(r); r.Table().PlacesElsewhere(old, req, d) != want {
			t.Errorf("tenant %d: want %v", id, want)
		}
	}
	f(42, func(r *Router) { r.SetMembers(nil) }, false)
	f(1, func(r *Router) { r.Configure(config(42)) }, true)
}

func TestServeSameServices(t *testing.T) {
	table := newRouter(t, example(t)).Table()
	for domains, want := range map[string]bool{"jet": true, "group": true, "esb": false, "esb shared": true} {
		if table.ServeSameServices(strings.Fields(domains), "jet") != want {
			t.Errorf("%s in place of jet: want %v", domains, want)
		}
	}
}
