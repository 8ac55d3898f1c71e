package orders

import (
	"testing"

	"jetway/internal/store"
	"jetway/tenant"
)

func TestOrdersOfRemovedTenantStayWithItsID(t *testing.T) {
	b := NewBook(store.New(store.Options{}))
	b.Merge(func(string) tenant.ID { return 0 }, &Record{Tenant: "acme", ChangedAt: 5, States: map[string]State{"": {State: tenant.Suspended, Number: 5}}})
	b.NoteLostNames(tenant.LostName{Hash: tenant.HashName("acme"), At: 10, ID: 1, IsRename: true})
	b.leaveToEarlier(Directory{WasRemoved: func(id tenant.ID) bool { return id == 1 }}, b.table.Get(keyOfName+"acme"), 0)
	if old, next := b.Of([]byte("acme"), 1).InEffect(), b.Of([]byte("acme"), 4).InEffect(); !old || next {
		t.Errorf("the removed tenant is suspended: %v; the next one: %v", old, next)
	}
}

// TestOrderByNameFollowsRename: a peer that knew no tenant has given it, and it arrives after the rename.
func TestOrderByNameFollowsRename(t *testing.T) {
	for givenAt, want := range map[int64][2]bool{5: {true, false}, 15: {false, true}} {
		b := NewBook(store.New(store.Options{}))
		b.NoteLostNames(tenant.LostName{Hash: tenant.HashName("acme"), At: 10, ID: 1, IsRename: true})
		b.Merge(func(string) tenant.ID { return 0 }, &Record{Tenant: "acme", ChangedAt: givenAt, States: map[string]State{"": {State: tenant.Suspended, Number: 5}}})
		b.Review(Directory{Tenants: directoryOf("bolt=1 acme=2")})
		if got := [2]bool{b.Of([]byte("bolt"), 1).InEffect(), b.Of([]byte("acme"), 2).InEffect()}; got != want {
			t.Errorf("given at %d: the renamed and the new tenant are suspended: %v", givenAt, got)
		}
	}
}
