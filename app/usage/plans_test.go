package usage

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// TestStreamAtPeerKeepsNoPlan: a stream outlasts the plan with which it began, and the later requests go to a peer.
func TestStreamAtPeerKeepsNoPlan(t *testing.T) {
	harness.Thorough(t)
	f := func(id tenant.ID, beforeRequest, afterRequest time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			cfg, plans := Config{Period: time.Minute, Keep: time.Hour}, func(o *Options) {
				o.PlanName = func(_ string, number uint8) string { return []string{"free", "gold"}[number] }
			}
			a, b := beginWith(t, "a", t.TempDir(), cfg, plans), beginWith(t, "b", t.TempDir(), cfg, plans)
			connect(a, b)
			a.ids.Store("bolt", id)
			b.ids.Store("bolt", id)
			count := func(p *process, plan uint8, c meter.Counts) {
				p.Meter.Count([]byte(meter.Label("bolt", tenant.Who{ID: id})), 0, &meter.Sample{Service: "shop", Plan: plan, Counts: c})
			}
			count(a, 0, meter.Counts{meter.Status1xx: 1})
			time.Sleep(beforeRequest)
			count(b, 1, meter.Counts{meter.Status2xx: 1})
			time.Sleep(afterRequest)
			count(a, 0, meter.Counts{meter.BytesOut: 5})
			for _, p := range []*process{a, b} {
				if r := p.usage(t, "", ""); len(r.Sums) != 1 || r.Sums[0].Plan != "gold" || r.Total.Requests != 2 || r.Total.BytesOut != 5 {
					t.Errorf("after %s and %s, %s has %+v", beforeRequest, afterRequest, p.Name, r.Sums)
				}
			}
		})
	}
	f(7, 7*time.Second, 7*time.Second)
	f(7, 61*time.Second, 61*time.Second) // each in its own period
	f(tenant.KeyOf("bolt", 0), 61*time.Second, 61*time.Second)
}

// TestPlanStaysWhenItsPeriodEnds: a tenant gets another plan, and its later requests go to a peer. Afterwards it goes back.
func TestPlanStaysWhenItsPeriodEnds(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		cfg, plans := Config{Period: time.Minute, Keep: time.Hour}, func(o *Options) {
			o.PlanName = func(_ string, number uint8) string { return []string{"free", "gold"}[number] }
			o.PlanOfToday = func(string) string { return "free" }
		}
		a, b := beginWith(t, "a", t.TempDir(), cfg, plans), beginWith(t, "b", t.TempDir(), cfg, plans)
		connect(a, b)
		for plan, p := range []*process{a, b} {
			p.Meter.Count([]byte(meter.Label("bolt", tenant.Who{ID: 7})), 0, &meter.Sample{Service: "shop", Plan: uint8(plan), Counts: meter.Counts{meter.Status2xx: 1}})
			time.Sleep(2 * flushEvery)
		}
		time.Sleep(time.Minute)
		if r := a.usage(t, "", ""); len(r.Sums) != 1 || r.Sums[0].Plan != "gold" {
			t.Errorf("the bill has %+v", r.Sums)
		}
	})
}

// TestStreamKeepsNoName: the stream of a tenant outlasts its name, and the requests of the next one with that name.
func TestStreamKeepsNoName(t *testing.T) {
	sum := func(id, at int64, c meter.Counts) timedSum {
		return timedSum{Sum: payer{"bolt", "shop", owner{id: id}}.sum(&line{Counts: c}), At: at}
	}
	var r Result
	r.setSums([]timedSum{sum(7, 20, meter.Counts{meter.BytesOut: 5}), sum(8, 10, meter.Counts{meter.Status2xx: 1})}, &Query{Tenant: new("bolt")}, history{})
	if len(r.Sums) != 1 || r.Sums[0].TenantID != 8 {
		t.Errorf("the bill has %+v", r.Sums)
	}
}

// TestStreamWithoutIDCountsUntilItsEnd: that time decides whether another tenant can have had the name.
func TestStreamWithoutIDCountsUntilItsEnd(t *testing.T) {
	journal, p := tally{}, payer{tenant: "bolt"}
	journal.add(p, &line{Counts: meter.Counts{meter.Status1xx: 1}, at: 10})
	if journal.add(p, &line{Counts: meter.Counts{meter.BytesOut: 5}, at: 20}); journal[p].at != 20 {
		t.Errorf("it was counted until %d", journal[p].at)
	}
}

// TestPeersAgreeOnPlan: they have two plans for one period, and each takes its own answer first.
func TestPeersAgreeOnPlan(t *testing.T) {
	f := func(today, want string) {
		t.Helper()
		for _, plans := range [][]string{{"free", "gold"}, {"gold", "free"}} {
			var sums []timedSum
			for _, plan := range plans {
				sums = append(sums, timedSum{Sum: payer{"bolt", "shop", owner{id: 7}}.sum(&line{Counts: meter.Counts{meter.Status2xx: 1}, plan: plan}), At: 10})
			}
			var r Result
			if r.setSums(sums, &Query{}, history{planOf: func(string) string { return today }}); r.Sums[0].Plan != want {
				t.Errorf("with %q today, %v give %q, want %q", today, plans, r.Sums[0].Plan, want)
			}
		}
	}
	f("free", "free")
	f("gold", "gold")
	f("trial", "gold")
	f("", "gold") // it is renamed or deleted
}

// TestDatabaseAgreesOnPlan: its rows can have one time, such as the end of their period.
func TestDatabaseAgreesOnPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := beginWith(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, func(o *Options) { o.PlanOfToday = func(string) string { return "free" } })
		db := newMemoryDatabase()
		for i := range 20 { // it has its rows in no order
			plan := "gold"
			if i == 0 {
				plan = "free"
			}
			db.WriteFile(t.Context(), "", StoredFile{Folder: fmt.Sprint(i), Stem: "s", Site: p.Store.StoredAs(), From: time.Now(), To: time.Now().Add(time.Hour)},
				[]Row{{Tenant: "bolt", TenantID: 7, Plan: plan, CountedAt: 1}})
		}
		if r, err := p.ReadDatabase(t.Context(), db, Query{}); err != nil || len(r.Sums) != 1 || r.Sums[0].Plan != "free" {
			t.Errorf("the bill has %+v; %v", r.Sums, err)
		}
	})
}
