package tenant

import (
	"fmt"
	"testing"
)

func TestUsedIDs(t *testing.T) {
	f := func(tenants int, above ID, name string, want ID) {
		t.Helper()
		entries := []Entry{{Name: "typo", ID: 70000}}
		for id := range ID(tenants) {
			entries = append(entries, Entry{Name: fmt.Sprint("t", id+1), ID: id + 1})
		}
		used := UsedIDs{}
		for _, entries := range [][]Entry{entries, entries[1:2], {{Name: "without-id"}}} {
			list, err := NewList(entries, nil)
			if err != nil {
				t.Fatal(err)
			}
			used.Add(list)
			used = ParseUsedIDs(used.String() + "damaged\n")
		}
		if got := used.Next(above, name); got != want || len(used) != min(tenants+1, usedIDsMax) {
			t.Errorf("%d tenants, %s above %d: ID %d, want %d; %d are kept", tenants, name, above, got, want, len(used))
		}
	}
	f(5, 5, "new", 6)
	f(5, 2, "new", 6)
	f(5, 2, "T3", 3) // a script writes the file anew
	f(5000, 4900, "new", 5001)
	f(5000, 2, "new", 70001)
}
