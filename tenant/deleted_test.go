package tenant

import "testing"

// TestReturningTenantOfEditor: no comment in the file tells of the deletion.
func TestReturningTenantOfEditor(t *testing.T) {
	withID := func(id ID) *List {
		l, err := NewList([]Entry{{Name: "acme", ID: 1}, {Name: "paint", ID: id}}, new(PlanNumbers))
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	stored := func(_ []byte, id ID) int64 { return map[ID]int64{5: 1000}[id] }
	for ids, want := range map[[2]ID]string{{80, 5}: "paint", {5, 5}: "", {5, 80}: "", {80, 81}: ""} {
		if got := withID(ids[0]).ReturningTenant(withID(ids[1]), stored); got != want {
			t.Errorf("from %d to %d: %q", ids[0], ids[1], got)
		}
	}
}
