package meter

import (
	"fmt"
	"testing"
	"time"

	"jetway/tenant"
)

// A day has each request once, in its hour, also after an upgrade. Then it is forgotten.
func TestDay(t *testing.T) {
	m, day := New(start()), Query{Tenants: []string{"acme"}, Minutes: HistoryMinutes, BySpan: true, Day: true}
	for minute := range 20 * 60 {
		if s := request(200, 40*time.Millisecond); minute < 10*60 { // afterwards it is idle
			s.Method, s.Path, s.PathMicros = []byte("GET"), []byte("/report"), 40_000
			m.Count([]byte("acme#7"), 0, s)
		}
		m.TakeUsage(ignore)
		m.BeginMinute(start().Add(time.Duration(minute+1) * time.Minute))
		if f, _ := sum(t, m, day); minute%7 == 0 && f.Counts.Requests() != uint64(min(minute+1, 10*60)) {
			t.Fatalf("%d requests in minute %d", f.Counts.Requests(), minute)
		}
	}
	if paths := m.PathsOfDay("acme"); m.Active() != 0 || len(paths.List) != 1 || paths.List[0].Requests != 600 || len(m.Paths("acme").List) > 0 {
		t.Errorf("%d active, paths %v", m.Active(), paths)
	}
	m.IsPast = func(string, tenant.Who) bool { return true }
	if _, rows := sum(t, m, day); rows > 0 || len(m.PathsOfDay("acme").List) > 0 {
		t.Error("the next tenant with the name has the day")
	}
	m.IsPast = nil
	next := New(start().Add(20 * time.Hour))
	next.TakeOverPaths(m.HandOverPaths())
	if err := next.TakeOver(m.HandOver()); err != nil {
		t.Fatal(err)
	}
	if paths := next.PathsOfDay("acme"); len(paths.List) != 1 || paths.List[0].Requests != 600 || len(next.Paths("acme").List) > 0 {
		t.Errorf("paths after an upgrade: %v", paths)
	}
	for _, step := range [][2]int{{21, 10}, {27, 7}, {34, 0}} {
		next.BeginMinute(start().Add(time.Duration(step[0]) * time.Hour))
		if f, rows := sum(t, next, day); rows != step[1] || f.Counts.Requests() != uint64(60*rows) || f.Times.Count() != f.Counts.Requests() {
			t.Errorf("after %d hours: %d requests in %d hours", step[0], f.Counts.Requests(), rows)
		}
	}
}

func TestBusyTenantsKeepTheirDay(t *testing.T) {
	m := New(start())
	m.shardOf("busy").locked(func(sh *shard) {
		var w scratch
		for i := range daySizeMax / daySize {
			sh.days.change(fmt.Sprint("small", i), func(d *day) { d.addSpan(start().Unix()/60, &Figures{Counts: Counts{Status2xx: 1}}, &w) })
		}
	})
	for range 2 {
		m.Count([]byte("busy"), 0, request(200, time.Millisecond))
	}
	m.BeginMinute(start().Add(time.Minute))
	if !m.MayLackHours("busy") {
		t.Error("a tenant without a day can have lost it")
	}
	m.BeginMinute(start().Add(2 * time.Hour))
	if f, _ := sum(t, m, Query{Tenants: []string{"busy"}, Minutes: 1, BySpan: true, Day: true}); f.Counts.Requests() != 2 || m.shardOf("busy").days.size > daySizeMax {
		t.Errorf("%d requests, %d bytes", f.Counts.Requests(), m.shardOf("busy").days.size)
	}
}
