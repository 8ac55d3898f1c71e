package tenant

import (
	"fmt"
	"testing"
)

func TestOwnQuotaForMissingService(t *testing.T) {
	r, _ := NewResolver(Config{}, nil)
	r.SetPlans([]Plan{{Name: "free", Tenants: []string{"acme"}, Daily: Quota{Requests: 2}}}, new(PlanNumbers))
	r.SetServices([]string{"app"})
	f := func(service string, want Quota, hasProblem bool) {
		t.Helper()
		found := r.Peek("acme")
		found.Own = ownOf("weight=3 daily_quota.requests=9 daily_quota.service=" + service)
		if p, problem := r.Terms(&found), r.SettingsProblem(&found); p.Daily != want || p.Weight != 3 || (problem != "") != hasProblem {
			t.Errorf("%+v, %q", p, problem)
		}
	}
	f("app", Quota{Requests: 9, AmountQuota: AmountQuota{Service: "app"}}, false)
	f("*", Quota{Requests: 9}, false)
	f("ap", Quota{Requests: 2}, true)
}

// TestOwnQuotaForMissingAmount: what was used of it is still known, and must not refuse the tenant.
func TestOwnQuotaForMissingAmount(t *testing.T) {
	f := func(reported []string, want string) {
		t.Helper()
		r, _ := NewResolver(Config{}, nil)
		r.SetAmounts(reported)
		found := r.Peek("acme")
		found.Own = ownOf("monthly_quota.amounts=cost:1,rows:2 daily_quota.amounts=rows:3 minute_quota.amounts=tokens:4")
		got := ""
		for _, l := range r.Terms(&found).AppendAmountLimits(nil) {
			got += fmt.Sprint(l.Limit)
		}
		if problem := r.SettingsProblem(&found); got != want || (problem == "") != (want == "1234") {
			t.Errorf("the limits are %s, and the problem is %q", got, problem)
		}
	}
	f([]string{"rows", "tokens"}, "1234")
	f([]string{"tokens"}, "14")
	f(nil, "1")
}
