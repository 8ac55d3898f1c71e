package proxy

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// What the cache serves is usage, but says nothing about a domain: a release would take it for that of its new version.
func TestCacheHitsCountForNoDomain(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	o.send(lasts + "\nAge: 700\nETag: \"v\"")
	p.expect(t, "GET /a", "stored")
	o.send("304 Same\nX-A: 1")
	p.expect(t, "GET /a", "fwd-status=304")
	for range 3 {
		p.expect(t, "GET /a", "; hit")
	}
	expectCounts(t, p, func(r *meter.Row) string { return r.Domain }, map[string]uint64{"d": 2, "": 3})
}

// A name in a plan is a tenant for figures and quotas, also if no directory has it. Other names are not.
func TestListedNamesCount(t *testing.T) {
	t.Parallel()
	var o origin
	o.send("200 OK")
	p := startFilteredTenants(t, balancer.ClusterConfig{}, o.serve, func(r *tenant.Resolver) {
		r.SetPlans([]tenant.Plan{{Name: "free", Tenants: []string{"listed"}, Weight: 1, Daily: tenant.Quota{Requests: 1}}}, nil)
	})
	p.Meter().SetCounting(tenant.CountTenants)
	p.Meter().SetDay(meter.DateOf(time.Now()))
	p.expect(t, "GET /t/invented/", "HTTP/1.1 200 ")
	p.expect(t, "GET /t/listed/", "HTTP/1.1 200 ")
	p.expect(t, "GET /t/listed/", "over_quota")
	expectCounts(t, p, func(r *meter.Row) string { return r.Tenant }, map[string]uint64{"listed": 2, "": 1})
}

func expectCounts(t *testing.T, p *testProxy, key func(*meter.Row) string, want map[string]uint64) {
	t.Helper()
	harness.Eventually(t, fmt.Sprint("the requests are ", want), func() bool {
		got := map[string]uint64{}
		meter.Rows(p.Meter().Report(meter.Query{}), func(r *meter.Row) { got[key(r)] += r.Counts.Requests() })
		return maps.Equal(got, want)
	})
}
