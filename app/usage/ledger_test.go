package usage

import (
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// TestLedger: what a peer has counted follows the ID of its tenant, and a wrong clock hides nothing.
func TestLedger(t *testing.T) {
	ids, today := map[string]tenant.ID{"bolt": 1}, meter.DateOf(time.Now())
	m := meter.New(time.Now())
	m.SetDate(today, true)
	l := newLedger(Options{Meter: m, Node: "here", Store: store.New(store.Options{}), FindTenant: func(name string) (tenant.ID, bool) { return ids[name], true }})
	count := func(name string, date int32, requests int64) {
		l.raise(name, spentPart{id: ids[name], node: "peer", Spent: meter.Spent{Date: date, Day: meter.Use{requests}, Month: meter.Use{requests}}})
	}
	expect := func(name string, want int64) {
		t.Helper()
		if got := l.accounts[name].told.Day[0]; got != want {
			t.Errorf("%s has used %d, want %d", name, got, want)
		}
	}
	for _, ahead := range []int32{1, 2} {
		count("bolt", today+ahead, 1)
		count("bolt", today, int64(5+ahead))
		expect("bolt", int64(5+ahead))
	}
	ids = map[string]tenant.ID{"volt": 1, "bolt": 2}
	l.rebind(func(visit func([]byte, tenant.ID)) {
		for name, id := range ids {
			visit([]byte(name), id)
		}
	})
	count("volt", today, 2)
	expect("volt", 9)
	expect("bolt", 0)
}

// TestRenameAtFirstRequest: a directory that is asked name by name tells of a rename only with a request.
func TestRenameAtFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := begin(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour})
		for i, step := range []struct {
			name        string
			id          tenant.ID
			send, admit int
		}{{"bolt", 1, 70, 70}, {"volt", 1, 70, 30}, {"bolt", 2, 110, 100}, {"bolt", 1, 10, 0}, {"core", 2, 10, 0}} {
			p.ids.Store(step.name, step.id)
			if got := p.serve(step.name, step.send); got != step.admit {
				t.Errorf("step %d: %d requests are admitted, want %d", i, got, step.admit)
			}
		}
	})
}
