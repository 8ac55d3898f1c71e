package meter

import (
	"testing"
	"time"

	"jetway/tenant"
)

// TestReportOfNamesake: the load balancer that asks can have another tenant under the name.
func TestReportOfNamesake(t *testing.T) {
	for _, here := range []tenant.ID{9, 0} { // a cache can have forgotten it
		m := New(time.Now())
		m.WhoHas = func(string) tenant.Who { return tenant.Who{ID: here} }
		m.Count([]byte(Label("acme", tenant.Who{ID: 9})), 0, &Sample{Ended: true, Counts: Counts{Status2xx: 1}})
		for asked, want := range map[tenant.ID]uint64{9: 1, 0: 1, 1: 0} {
			var got uint64
			Rows(m.Report(Query{Tenants: []string{"acme"}, ID: asked, Minutes: HistoryMinutes, BySpan: true}), func(r *Row) { got += r.Counts.Requests() })
			if got != want {
				t.Errorf("ID %d has %d requests where the name has %d, want %d", asked, got, here, want)
			}
		}
	}
}
