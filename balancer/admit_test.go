package balancer

import (
	"net/netip"
	"testing"
	"time"

	"jetway/tenant"
	"jetway/tenant/admission"
)

// TestRefusedRequestKeepsRateOfRule: a client that the service refuses, and that waits as long as it is told, is admitted.
func TestRefusedRequestKeepsRateOfRule(t *testing.T) {
	f := func(rule Rule, sourceRate float64, limits tenant.Limits) {
		t.Helper()
		c := cluster(t, "as", "shared", "worker", "*", "as.test")
		c.SourceRate, c.TenantLimits = sourceRate, limits
		table := newRouter(t, Config{Tenants: resolver(t, false), Clusters: []ClusterConfig{c}}, member("shared", "w1", 8001)).Table()
		now := time.Hour
		admit := func(rule *Rule) (*RoutingDecision, bool) {
			d := new(RoutingDecision)
			table.Route(&Request{Host: []byte("as.test"), Path: []byte("/t/t1/"), Client: netip.MustParseAddr("192.0.2.1"), Rule: rule}, d)
			return d, table.Admit(d, int64(now)) == admission.Admitted
		}
		first, _ := admit(nil)
		refused, ok := admit(&rule)
		if ok {
			t.Fatal("the service has no limit")
		}
		table.Release(first)
		now += refused.ExceededLimit.RetryAfter
		second, ok := admit(&rule)
		if !ok {
			t.Fatalf("refused again with %+v", second.ExceededLimit)
		}
		table.Release(second)
		now += time.Minute
		if _, ok := admit(&rule); ok {
			t.Fatal("the rule has not counted the admitted request")
		}
		if _, ok := admit(nil); !ok {
			t.Fatal("the service has counted a request that the rule has refused")
		}
	}
	for _, rule := range []Rule{{SourceRate: 0.01}, {TenantRate: 0.01}} {
		f(rule, 0, tenant.Limits{Rate: 0.1})
		f(rule, 0, tenant.Limits{InFlight: 1})
	}
	f(Rule{SourceRate: 0.01}, 0.1, tenant.Limits{})
}

// TestRetryAfterIsOfSlowestLimit: whichever limit refuses a client, it is admitted after the time that it is told, and not before.
func TestRetryAfterIsOfSlowestLimit(t *testing.T) {
	f := func(rule Rule, sourceRate float64, limits tenant.Limits) {
		t.Helper()
		c := cluster(t, "as", "shared", "worker", "*", "as.test")
		c.SourceRate, c.TenantLimits = sourceRate, limits
		table := newRouter(t, Config{Tenants: resolver(t, false), Clusters: []ClusterConfig{c}}, member("shared", "w1", 8001)).Table()
		route := func() *RoutingDecision {
			d := new(RoutingDecision)
			table.Route(&Request{Host: []byte("as.test"), Path: []byte("/t/t1/"), Client: netip.MustParseAddr("192.0.2.1"), Rule: &rule}, d)
			return d
		}
		now, first, refused := int64(time.Hour), route(), route()
		if table.Admit(first, now) != admission.Admitted || table.Admit(refused, now) == admission.Admitted {
			t.Fatal("the limits do not allow exactly one request")
		}
		if _, _, explained := table.PeekAdmission(route(), now); explained != refused.ExceededLimit {
			t.Errorf("explain says %+v, and the client gets %+v", explained, refused.ExceededLimit)
		}
		table.Release(first)
		now += int64(refused.ExceededLimit.RetryAfter)
		if _, early, _ := table.PeekAdmission(route(), now-1); early == admission.Admitted {
			t.Errorf("%+v is too long", refused.ExceededLimit)
		}
		if again := route(); table.Admit(again, now) != admission.Admitted {
			t.Errorf("refused with %+v, and again with %+v", refused.ExceededLimit, again.ExceededLimit)
		}
	}
	slow := tenant.Limits{Rate: 0.01}
	f(Rule{TenantRate: 1}, 0, slow)
	f(Rule{TenantInFlight: 1}, 0, slow)
	f(Rule{SourceRate: 0.1}, 0, slow)
	f(Rule{}, 0.1, slow)
	f(Rule{}, 0, tenant.Limits{Rate: 0.01, InFlight: 1})
	f(Rule{TenantRate: 0.01}, 0.1, tenant.Limits{Rate: 1})
	f(Rule{SourceRate: 0.1}, 0.01, tenant.Limits{})
	f(Rule{Added: &AddedRule{Limit: &SourceLimit{Counts: new(SourceCounts), Rates: []SourceRate{{1, 1}, {0.01, 1}}}}}, 0, tenant.Limits{})
}
