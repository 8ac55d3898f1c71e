package orders

import (
	"testing"

	"jetway/internal/store"
	"jetway/tenant"
)

func TestOrdersOfRemovedTenantStayWithItsID(t *testing.T) {
	b := NewBook(store.New(store.Options{}))
	b.Merge(func(string) tenant.ID { return 0 }, &Record{Tenant: "acme", ChangedAt: 5, States: map[string]State{"": {State: tenant.Suspended, Number: 5}}})
	for _, at := range []int64{10, 20} {
		b.NoteUndated([]tenant.LostName{{Hash: tenant.HashName("acme"), At: at, ID: 1, IsRename: true}})
	}
	if lost := b.LostNames(); len(lost) != 1 {
		t.Errorf("one removal gives %v", lost)
	}
	b.leaveToRemoved(Directory{WasRemoved: func(id tenant.ID) bool { return id == 1 }}, b.table.Get(keyOfName+"acme"), 0)
	if old, next := b.Of([]byte("acme"), 1).InEffect(), b.Of([]byte("acme"), 4).InEffect(); !old || next {
		t.Errorf("the removed tenant is suspended: %v; the next one: %v", old, next)
	}
}
