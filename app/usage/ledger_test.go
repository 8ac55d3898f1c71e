package usage

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
)

// TestLedger: what a peer has counted follows the ID of its tenant, also what it has counted without one, and a wrong clock hides nothing.
func TestLedger(t *testing.T) {
	ids, today := map[string]tenant.ID{"bolt": 1}, meter.DateOf(time.Now())
	m := meter.New(time.Now())
	m.SetDate(today, true)
	find := func(name string) (tenant.Who, bool) { return tenant.Who{ID: ids[name]}, true }
	l := newLedger(Options{Meter: m, Node: "here", Store: store.New(store.Options{}), FindTenant: find})
	label := func(name string) string { return meter.Label(name, tenant.Who{ID: ids[name]}) }
	part := func(node string, date int32, requests int64) spentPart {
		return spentPart{node: node, Spent: meter.Spent{Date: date, Day: meter.Use{requests}, Month: meter.Use{requests}}}
	}
	expect := func(name string, want int64) {
		t.Helper()
		if got := m.SpentOf(label(name), plan()).Day[0]; got != want {
			t.Errorf("%s has used %d, want %d", name, got, want)
		}
	}
	for _, ahead := range []int32{1, 2} {
		l.raise(label("bolt"), part("peer", today+ahead, 1))
		l.raise(label("bolt"), part("peer", today, int64(5+ahead)))
		expect("bolt", int64(5+ahead))
	}
	l.raiseByName("bolt", part("old", today, 100))
	l.raiseByName("bolt", part("peer", today, 17)) // it has gone back to the earlier release
	expect("bolt", 117)
	l.raiseByName("bolt", part("upgraded", today, 40)) // from the files of the earlier release, before the peer itself is heard
	l.raise(label("bolt"), part("upgraded", today, 40))
	expect("bolt", 157)
	ids = map[string]tenant.ID{"volt": 1, "bolt": 2}
	l.raise(label("volt"), part("peer", today, 2))
	expect("volt", 159)
	expect("bolt", 0)
}

// TestRenameWithRequestInFlight: it counts for the tenant that has sent it, also after a restart.
func TestRenameWithRequestInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, cfg := t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}
		p, old := begin(t, "lb", dir, cfg), []byte(meter.Label("bolt", tenant.Who{ID: 1}))
		p.Meter.Admit(old, "", plan(), true)
		p.ids.Store("bolt", tenant.ID(2))
		p.serve("bolt", 5)
		p.Meter.Count(old, 0, &meter.Sample{Service: "shop", Ended: true, Admitted: true, Counts: meter.Counts{meter.Status2xx: 1}})
		p.stop()
		p = begin(t, "lb", dir, cfg)
		p.ids.Store("bolt", tenant.ID(2))
		p.ids.Store("volt", tenant.ID(1))
		if sums := p.usage(t, "", "").Sums; len(sums) != 2 || sums[0].Requests != 1 || sums[1].Requests != 5 || sums[1].TenantID != 2 {
			t.Errorf("the bill is %+v", sums)
		}
		if renamed, fresh := p.serve("volt", 200), p.serve("bolt", 200); renamed != 99 || fresh != 95 {
			t.Errorf("the quotas admit %d and %d", renamed, fresh)
		}
	})
}

// TestLinesWithoutID: what release 7e7b4e3 has written into a journal joins the line and the quota of its tenant, unless that is deleted.
func TestLinesWithoutID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, cfg := t.TempDir(), Config{Period: time.Hour, Keep: 2 * time.Hour}
		os.Mkdir(filepath.Join(dir, Folder), 0o700)
		text := appendJournalLine([]byte(journalMark), payer{tenant: "bolt", service: "shop"}, &meter.Counts{meter.Status2xx: 60})
		if err := os.WriteFile(filepath.Join(dir, Folder, periodAt(time.Now(), time.Hour).String()+openSuffix), text, 0o600); err != nil {
			t.Fatal(err)
		}
		p := begin(t, "lb", dir, cfg)
		p.ids.Store("bolt", tenant.ID(1))
		if got := p.serve("bolt", 50); got != 40 {
			t.Errorf("the quota admits %d", got)
		}
		time.Sleep(time.Hour + 2*time.Minute)
		r := p.usage(t, "", "")
		if len(r.Sums) != 1 || r.Sums[0].Requests != 110 || r.Sums[0].TenantID != 1 || len(r.Records) != 2 || r.Records[0].ID == r.Records[1].ID || len(r.Missing) > 0 {
			t.Errorf("the bill is %+v", r)
		}
		all := tally{}
		for _, record := range r.Records {
			all.add(record.line())
		}
		deleted := history{deletedAt: func(_ string, id tenant.ID) int64 { return map[tenant.ID]int64{0: time.Now().UnixMilli()}[id] }}
		if r.setSums(all, &Query{From: r.From, Tenant: new("bolt"), Who: tenant.Who{ID: 1}}, deleted); r.Total.Requests != 50 || r.Namesakes != 1 {
			t.Errorf("after a deletion, the bill is %+v", r)
		}
	})
}

// TestLinesWithoutIDOfLostName: they stay with a renamed tenant, and go to neither if release 7e7b4e3 can have served both.
func TestLinesWithoutIDOfLostName(t *testing.T) {
	from := time.Now().Add(-time.Hour)
	now := time.Now().UnixMilli()
	for loss, want := range map[tenant.NameLoss][2]int{{At: now, By: 1}: {27, 1}, {At: now}: {2, 1}, {At: now, By: 1, WentBack: true}: {2, 1}} {
		h := history{lossOf: func(name string) tenant.NameLoss {
			return map[string]tenant.NameLoss{"bolt": loss}[name]
		}, whoHas: func(string) (tenant.Who, bool) { return tenant.Who{ID: 2}, false }}
		for i, name := range []string{"volt", "bolt"} {
			all, r := tally{}, Result{}
			all.add(payer{tenant: "bolt"}, &line{Counts: meter.Counts{meter.Status2xx: 25}})
			all.add(payer{tenant: "volt", owner: owner{id: 1}}, &line{Counts: meter.Counts{meter.Status2xx: 2}})
			all.add(payer{tenant: "bolt", owner: owner{id: 2}}, &line{Counts: meter.Counts{meter.Status2xx: 1}})
			if r.setSums(all, &Query{From: from, Tenant: &name, Who: tenant.Who{ID: tenant.ID(i + 1)}}, h); int(r.Total.Requests) != want[i] {
				t.Errorf("%+v: %s is billed %d requests, want %d", loss, name, r.Total.Requests, want[i])
			}
		}
	}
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

// TestRenameBeforeFirstRequest: what was counted without an ID goes with the tenant, and not with its name.
func TestRenameBeforeFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loss atomic.Pointer[tenant.NameLoss]
		loss.Store(&tenant.NameLoss{})
		p := beginWith(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, func(o *Options) {
			find := o.FindTenant
			o.NameLoss = func(name string) tenant.NameLoss { return map[string]tenant.NameLoss{"bolt": *loss.Load()}[name] }
			o.FindPlan = func(name string) (tenant.Who, *tenant.Plan) {
				who, _ := find(name)
				return who, plan()
			}
		})
		p.serve("bolt", 60)
		time.Sleep(flushEvery + spentEvery)
		p.ids.Store("volt", tenant.ID(1))
		loss.Store(&tenant.NameLoss{At: time.Now().UnixMilli(), By: 1})
		p.NoteRename("bolt", "volt")
		p.ids.Store("bolt", tenant.ID(2))
		if next, renamed := p.serve("bolt", 200), p.serve("volt", 200); next != 100 || renamed != 40 {
			t.Errorf("the quota admits %d of the new tenant, and %d of the renamed one", next, renamed)
		}
	})
}

// TestFolderKnowsDeletions: a load balancer that does not run bills no tenant for an earlier one with its name.
func TestFolderKnowsDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		p := beginWith(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, func(o *Options) { book = orders.NewBook(o.Store) })
		p.serve("bolt", 25)
		book.UseStore(true)
		book.Delete(orders.Deletion{Tenant: "bolt", ID: 1, IsFinal: true})
		p.ids.Store("bolt", tenant.ID(2))
		p.serve("bolt", 1)
		p.stop()
		r, err := ReadFolder(filepath.Join(p.StateDir, Folder), Query{})
		if err != nil || len(r.Sums) != 2 || slices.ContainsFunc(r.Sums, func(s Sum) bool { return s.TenantID == 2 && s.Requests != 1 }) {
			t.Errorf("%v %+v", err, r.Sums)
		}
	})
}
