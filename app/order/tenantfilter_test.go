package order

import (
	"strings"
	"testing"
	"testing/synctest"

	"jetway/balancer"
	"jetway/tenant"
)

// TestFilterByWhatIsGone: an operator must find the tenants whose plan or domain the configuration lacks.
func TestFilterByWhatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, numbers := withStoredTenants(t, &batches{}), new(tenant.PlanNumbers)
		list, err := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1, Plan: "iron", Domain: "old"}, {Name: "bolt", ID: 2, Plan: "gold", Domain: "api old"},
			{Name: "core", ID: 3, Plan: "tin", Domain: "api"}, {Name: "dash", ID: 4}}, numbers)
		if err != nil {
			t.Fatal(err)
		}
		tenants, _ := tenant.NewResolver(tenant.Config{}, list)
		tenants.SetPlans([]tenant.Plan{{Name: "gold"}}, numbers)
		if e.Router, err = balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{Orders: e.Book}); err != nil {
			t.Fatal(err)
		}
		f := func(q TenantQuery, want string) {
			t.Helper()
			q.Limit = 10
			page, err := e.ListTenants(&q)
			var got []string
			for _, row := range page.Tenants {
				got = append(got, row.Name)
			}
			if err != nil {
				got = []string{"refused"}
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%v %v, want %q", got, err, want)
			}
		}
		f(TenantQuery{Plan: new("iron")}, "acme")
		f(TenantQuery{Plan: new("iron"), Search: "bolt"}, "")
		f(TenantQuery{Plan: new("gold")}, "bolt")
		f(TenantQuery{Plan: new("lead")}, "refused")
		f(TenantQuery{Domain: "old"}, "acme bolt")
		f(TenantQuery{Domain: "old", Plan: new("gold")}, "bolt")
		f(TenantQuery{Domain: "older"}, "refused")
	})
}
