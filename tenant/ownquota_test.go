package tenant

import "testing"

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
