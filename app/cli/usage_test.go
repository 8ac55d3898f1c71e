package cli

import (
	"encoding/csv"
	"strings"
	"testing"
	"time"

	"jetway/app/admin"
	"jetway/app/usage"
)

// TestBillOfTenantWithReusedID: its line differs from that of the deleted tenant.
func TestBillOfTenantWithReusedID(t *testing.T) {
	var v admin.UsageReport
	v.Sums = []usage.Sum{{Tenant: "acme", Identity: usage.Identity{TenantID: 7}}, {Tenant: "acme", Identity: usage.Identity{TenantID: 7, AfterDeletion: time.UnixMilli(1500).UTC()}}}
	var bill, table strings.Builder
	printUsageCSV(&bill, &v)
	printUsage(&table, &v)
	for _, text := range []string{bill.String(), table.String()} {
		if strings.Count(text, "1970-01-01T00:00:01.5Z") != 1 {
			t.Error(text)
		}
	}
}

// TestTextIDInCSV: bills are made by tenant_id, so it changes only where a spreadsheet would run it.
func TestTextIDInCSV(t *testing.T) {
	f := func(id, want, wantCell string) {
		t.Helper()
		var v admin.UsageReport
		v.Sums = []usage.Sum{{Tenant: "acme", Identity: usage.Identity{TenantTextID: id}}}
		var bill strings.Builder
		printUsageCSV(&bill, &v)
		rows, err := csv.NewReader(strings.NewReader(bill.String())).ReadAll()
		if err != nil || rows[1][15] != want || !strings.Contains(bill.String(), ","+wantCell+",") {
			t.Errorf("%v: %s", err, &bill)
		}
	}
	f("a-b", "a-b", "a-b")
	f("a;b", "a;b", `"a;b"`) // some spreadsheets divide at commas and semicolons
	f("a\u00a0b", "a\u00a0b", "a\u00a0b")
	f(" a", " a", `" a"`)
	f(`a,"b"`, `a,"b"`, `"a,""b"""`)
	f("a\u200cb", `a\u200cb`, `a\u200cb`)
	f("=1+1", "'=1+1", "'=1+1")
	f("a;=1+1", "a;'=1+1", `"a;'=1+1"`)
}
