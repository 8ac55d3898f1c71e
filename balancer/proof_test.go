package balancer

import (
	"testing"

	"jetway/balancer/fair"
	"jetway/tenant"
	"jetway/tenant/admission"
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

// TestLoadsHaveTheirTenant: also one without an ID. The next tenant with the ID of a deleted one has a share of its own.
func TestLoadsHaveTheirTenant(t *testing.T) {
	f := func(id tenant.ID, deletedAt int64) (share int64) {
		t.Helper()
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: id}}, nil)
		list.SetWrittenAt(deletedAt)
		tenants, _ := tenant.NewResolver(tenant.Config{}, list)
		tenants.SetDeletions(func([]byte, tenant.ID) int64 { return deletedAt })
		table, d := &Table{tenants: tenants}, &RoutingDecision{}
		tenants.ResolveName(&d.Tenant, "acme", 0)
		number, key := table.NumberOf(admission.Usage{Name: "acme", ID: d.Tenant.ID})
		for _, d.onlyNamed = range []bool{true, false} {
			claim, _ := table.claimOf(d, 0)
			if share = claim.Tenant; TenantOfLoad(fair.Load{Tenant: share}) != number || key != d.Tenant.Key() {
				t.Errorf("the share %d is not that of the number %d and the key %d", share, number, key)
			}
		}
		return share
	}
	for _, id := range []tenant.ID{0, 42} {
		if f(id, 0) == f(id, 1000) {
			t.Errorf("with the ID %d, a new tenant has the share of the deleted one", id)
		}
	}
}
