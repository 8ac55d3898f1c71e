package balancer

import (
	"testing"

	"jetway/balancer/fair"
	"jetway/tenant"
)

// TestSecondShare: requests that only name a tenant have its weight, but neither its share nor its guarantee.
func TestSecondShare(t *testing.T) {
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 42}}, nil)
	tenants, _ := tenant.NewResolver(tenant.Config{}, list)
	tenants.SetPlans([]tenant.Plan{{Name: "gold", Tenants: []string{"acme"}, Weight: 3, Guaranteed: 5}}, nil)
	table, d := &Table{tenants: tenants}, &RoutingDecision{}
	tenants.ResolveName(&d.Tenant, "acme", 0)
	proved, guaranteed := table.claimOf(d, 0)
	d.onlyNamed = true
	if named, _ := table.claimOf(d, 0); TenantOfLoad(fair.Load{Tenant: named.Tenant}) != 42 || TenantOfLoad(fair.Load{Tenant: noTenant + 1}) > 0 {
		t.Error("the second share does not have the name of its tenant")
	}
	if named, none := table.claimOf(d, 0); named.Tenant == proved.Tenant || named.Weight != 3 || proved.Weight != 3 || guaranteed != 5 || none != 0 {
		t.Errorf("proved: %+v and %d; named: %+v and %d", proved, guaranteed, named, none)
	}
}
