package daemon

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
)

// TestDayOfTenantWithoutID: a tenant keeps its figures when it gets an ID, but a deleted one leaves none to the next with its name.
func TestDayOfTenantWithoutID(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte("name,id\nkept,1\nnext,2\n"), 0o600)
	lb, err := newOffline(hostsConfig(t, dir, "directory: {file: tenants.csv}"))
	if err != nil {
		t.Fatal(err)
	}
	defer lb.tenants.current().close()
	now := time.Now()
	m := meter.New(now.Add(-5 * time.Hour))
	m.WhoHas, m.IsPast = lb.orders.whoHas, lb.orders.isPast
	for _, name := range []string{"kept", "next"} {
		m.Count([]byte(name), 0, &meter.Sample{Ended: true, Counts: meter.Counts{meter.Status2xx: 1}})
	}
	m.BeginMinute(now.Add(-4*time.Hour - 50*time.Minute))
	m.BeginMinute(now.Add(-3 * time.Hour))
	lb.orders.book.Delete(orders.Deletion{Tenant: "next", ID: tenant.KeyOf("next", 0), At: now.Add(-2 * time.Hour).UnixMilli()})
	lb.orders.EndDeleted()
	m.BeginMinute(now)
	for name, want := range map[string]uint64{"kept": 1, "next": 0} {
		var got uint64
		meter.Rows(m.Report(meter.Query{Tenants: []string{name}, Minutes: meter.HistoryMinutes, BySpan: true, Day: true}), func(r *meter.Row) { got += r.Counts.Requests() })
		if got != want {
			t.Errorf("the day of %s has %d requests, want %d", name, got, want)
		}
	}
}
