package directory

import (
	"database/sql"
	"strings"
	"testing"

	"jetway/tenant"
)

// TestNamedColumns: the columns for domain and state can be anywhere in a query, and count only if they are named.
func TestNamedColumns(t *testing.T) {
	f := func(named tenant.Columns, columns string, row []any, want tenant.Entry, wantError string) {
		t.Helper()
		var e tenant.Entry
		values, err := scanners(&e, strings.Split(columns, ","), &named)
		for i := 0; i < len(values) && err == nil; i++ {
			err = values[i].(sql.Scanner).Scan(row[i])
		}
		if err == nil && (wantError != "" || e != want) || err != nil && (wantError == "" || !strings.Contains(err.Error(), wantError)) {
			t.Errorf("%s: %+v, %v", columns, e, err)
		}
	}
	both := tenant.Columns{Domain: "cell", State: "status"}
	f(both, "STATUS,id,cell,active", []any{[]byte("suspended  "), int64(4), int64(7), false}, tenant.Entry{ID: 4, Domain: "7", State: tenant.Suspended, Inactive: true}, "")
	f(both, "id,cell,status", []any{int64(4), nil, nil}, tenant.Entry{ID: 4}, "")
	f(tenant.Columns{}, "id,active,domain", []any{int64(4), true, "x"}, tenant.Entry{ID: 4, Plan: "x"}, "")
	f(both, "id,cell", nil, tenant.Entry{}, `no column "status"`)
	f(both, "cell,status", []any{"a", nil}, tenant.Entry{Domain: "a"}, "")
	f(both, "cell,status,plan", []any{"a", nil, "gold"}, tenant.Entry{Domain: "a", Plan: "gold"}, "")
	f(both, "cell,status,id,active,plan,more", nil, tenant.Entry{}, "returns 6 columns, expected at most 5")
	f(both, "id,cell,status", []any{int64(4), "a", "gone"}, tenant.Entry{}, "not a state")
}
