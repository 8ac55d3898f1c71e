package cli

import (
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
	var csv, table strings.Builder
	printUsageCSV(&csv, &v)
	printUsage(&table, &v)
	for _, text := range []string{csv.String(), table.String()} {
		if strings.Count(text, "1970-01-01T00:00:01.5Z") != 1 {
			t.Error(text)
		}
	}
}
