package stored

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/test/harness"
)

// TestRestoredFolder: a load balancer that starts alone from a backup gives no ID again, and soon waits for nobody.
func TestRestoredFolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		h := w.Hosts[0]
		w.Lock()
		backup := h.Folder.Copy()
		w.Unlock()
		first, _ := create(w.ProcessOf(h), "first", 0, "")
		w.Crash(h)
		w.Isolate(h)
		h.Folder = backup
		p := w.Start(h)
		time.Sleep(time.Minute)
		began := time.Now()
		if second, err := create(p, "second", 0, ""); err != nil || second.ID == first.ID || time.Since(began) > time.Second {
			t.Errorf("IDs %d and %d after %v: %v", first.ID, second.ID, time.Since(began), err)
		}
	})
}

// TestLostFolderLeavesGap: the others lack the last IDs of a load balancer that has ended without an heir.
func TestLostFolderLeavesGap(t *testing.T) {
	harness.Thorough(t)
	f := func(how string, lose func(w *storetest.World, gone *storetest.Host, by *storetest.Process, entry store.Balancer)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := installation(t, 1)
			a, b := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[1])
			w.Isolate(a.Host)
			create(a, "first", 0, "")
			last, _ := create(a, "last", 0, "")
			w.Crash(a.Host)
			w.Heal()
			lose(w, a.Host, b, b.Store.Listed()[0])
			time.Sleep(15 * time.Second)
			if next, err := create(b, "next", 0, ""); err != nil || next.ID <= last.ID {
				t.Errorf("%s: the ID after %d is %d: %v", how, last.ID, next.ID, err)
			}
		})
	}
	f("a new folder", func(w *storetest.World, gone *storetest.Host, _ *storetest.Process, _ store.Balancer) {
		gone.Folder = storetest.NewFolder()
		w.Start(gone)
	})
	f("forgotten", func(_ *storetest.World, gone *storetest.Host, by *storetest.Process, _ store.Balancer) {
		by.Store.Forget(by.Ctx, gone.Name, nil)
	})
	f("a pod has ended", func(_ *storetest.World, _ *storetest.Host, by *storetest.Process, entry store.Balancer) {
		by.Store.Lose(entry)
	})
}

func TestGapEndsEarlierBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		c := w.ProcessOf(w.Hosts[2])
		first, _ := create(c, "first", 0, "")
		at(c).SkipUpTo(first.ID + 10)
		if next, err := create(c, "next", 0, ""); err != nil || next.ID <= first.ID+10 {
			t.Errorf("the ID after %d is %d: %v", first.ID, next.ID, err)
		}
	})
}

// TestChosenIDInBlock: one call chooses the ID that its other tenant would get.
func TestChosenIDInBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		c := w.ProcessOf(w.Hosts[2])
		first, _ := create(c, "first", 0, "")
		err := change(c, func(w *Draft) error {
			_, errChosen := w.Create("chosen", first.ID+1, "")
			_, errOther := w.Create("other", 0, "")
			return errors.Join(errChosen, errOther)
		})
		if err != nil || at(c).Len() != 3 {
			t.Errorf("%d tenants: %v", at(c).Len(), err)
		}
	})
}

// TestBlockWithoutSilentDigits: the database agrees to a block for a load balancer that is cut off, and goes on giving IDs.
func TestBlockWithoutSilentDigits(t *testing.T) {
	f := func(wantGap bool, digitsOfSilent ...int64) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := installationWith(t, 1, storetest.NewDatabase())
			a, c := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[2])
			at(c).OwnerOfDigit = func(digit int64) string {
				return map[bool]string{true: a.Node}[slices.Contains(digitsOfSilent, digit)]
			}
			first, _ := create(a, "first", 0, "")
			w.Isolate(a.Host)
			w.Lock()
			w.Database.Cut[a.Host] = true
			w.Unlock()
			time.Sleep(15 * time.Second)
			given := map[tenant.ID]bool{}
			for _, p := range []*storetest.Process{a, c} {
				for i := range 25 {
					next, err := create(p, fmt.Sprint(p.Host.Name, i), 0, "")
					if err != nil {
						t.Fatal(err)
					}
					if hasGap := next.ID-first.ID >= leap; given[next.ID] || hasGap != (wantGap && p == c) {
						t.Fatalf("digits %v: %s gives %d after %d; given before: %v", digitsOfSilent, p.Host.Name, next.ID, first.ID, given[next.ID])
					}
					given[next.ID] = true
				}
			}
		})
	}
	f(false, 3)
	f(false, 0, 1, 2, 3, 4, 5, 6, 8, 9) // it needs several blocks
	f(true, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9)
}

// TestReturnAfterAnother: only the database can tell a load balancer that had left of one that has run meanwhile.
func TestReturnAfterAnother(t *testing.T) {
	f := func(database string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, func(p *storetest.Process) { p.Value = New(p.Store, new(tenant.PlanNumbers)) })
			w.Database = storetest.NewDatabase()
			a, b := w.Add("a", ""), w.Add("b", "")
			a.IsAlone, b.IsAlone = true, true
			run := func(h *storetest.Host, name string) tenant.ID {
				p := w.Start(h)
				time.Sleep(5 * time.Second)
				created, err := create(p, name, 0, "")
				if err != nil {
					t.Fatal(err)
				}
				p.Store.Stop(p.Ctx, func(context.Context, string) error { return nil })
				w.Crash(h)
				return created.ID
			}
			run(a, "first")
			w.Lock()
			backup := w.Database.Copy()
			w.Unlock()
			last := run(b, "last")
			w.Lock()
			if w.Database.IsDown = database == "down"; database == "restored" {
				w.Database.Restore(backup)
			}
			w.Unlock()
			if next := run(a, "next"); next <= last || database == "whole" && next != last+blockSize {
				t.Errorf("the database is %s; the ID after %d is %d", database, last, next)
			}
		})
	}
	f("whole")
	f("restored")
	f("down")
}

// TestLeaveWithFullDisk: the folder does not say that its load balancer has left, so the successor leaves the gap.
func TestLeaveWithFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, func(p *storetest.Process) { p.Value = New(p.Store, new(tenant.PlanNumbers)) })
		w.Database = storetest.NewDatabase()
		a, b := w.Add("a", ""), w.Add("b", "")
		a.IsAlone, b.IsAlone = true, true
		_, p := startAndCreate(t, w, a, "first")
		w.Lock()
		saved := a.Folder.Copy()
		a.Folder.Full = true
		w.Unlock()
		if heir := p.Store.Stop(p.Ctx, func(context.Context, string) error { return nil }); heir != store.DatabaseHeir {
			t.Fatalf("the heir is %q", heir)
		}
		w.Crash(a)
		ofB, _ := startAndCreate(t, w, b, "second")
		w.Lock()
		a.Folder, w.Database.IsDown = saved, true
		w.Unlock()
		if ofA, _ := startAndCreate(t, w, a, "third"); ofA == ofB {
			t.Errorf("two tenants have the ID %d", ofA)
		}
	})
}

// TestJoinPeerWithFullDisk: a peer that cannot save the new one would take itself for the only one after a crash.
func TestJoinPeerWithFullDisk(t *testing.T) {
	f := func(isFull bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, func(p *storetest.Process) { p.Value = New(p.Store, new(tenant.PlanNumbers)) })
			w.Database = storetest.NewDatabase()
			a, b := w.Add("a", ""), w.Add("b", "", "a")
			first, _ := startAndCreate(t, w, a, "first")
			w.Lock()
			a.Folder.Full = isFull
			w.Unlock()
			if next, _ := startAndCreate(t, w, b, "next"); next-first >= leap != isFull {
				t.Errorf("full: %v; the ID after %d is %d", isFull, first, next)
			}
		})
	}
	f(true)
	f(false)
}

func startAndCreate(t *testing.T, w *storetest.World, h *storetest.Host, name string) (tenant.ID, *storetest.Process) {
	t.Helper()
	p := w.Start(h)
	time.Sleep(5 * time.Second)
	created, err := create(p, name, 0, "")
	if err != nil {
		t.Fatal(err)
	}
	return created.ID, p
}

// byGossip starts load balancers that no configuration names.
func byGossip(t *testing.T, prepare func(*store.Store), names ...string) *storetest.World {
	w := storetest.New(t, 1, func(p *storetest.Process) {
		d := New(p.Store, new(tenant.PlanNumbers))
		d.OwnDigit = func() int64 { return int64(slices.Index(names, p.Host.Name)) }
		p.Value = d
		prepare(p.Store)
	})
	for _, name := range names {
		w.Start(w.Add(name, ""))
	}
	time.Sleep(10 * time.Second)
	return w
}

// TestSilentPeerWithoutStore: it can have been upgraded since, and have given IDs.
func TestSilentPeerWithoutStore(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := byGossip(t, func(s *store.Store) {
				s.Import(store.Balancer{Node: "old-1", Name: "old"}, time.Now())
			}, "a")
			a := w.ProcessOf(w.Hosts[0])
			if a.Store.Accept(); forgets {
				if _, err := a.Store.Forget(a.Ctx, "old", nil); err != nil {
					t.Fatal(err)
				}
			}
			if first, err := create(a, "first", 0, ""); err != nil || first.ID < leap {
				t.Errorf("forgotten: %t; %+v, %v", forgets, first, err)
			}
		})
	}
}

func TestStopLeavesNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := byGossip(t, func(*store.Store) {}, "a", "b")
		a, b := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[1])
		var refusal error
		a.Store.Stop(a.Ctx, func(context.Context, string) error {
			_, refusal = create(a, "acme", 0, "")
			return nil
		})
		if acme, err := create(b, "acme", 0, ""); refusal == nil || err != nil || acme.ID > leap {
			t.Errorf("%v; then %+v, %v", refusal, acme, err)
		}
	})
}

// TestBegunApart: an installation that begins a month after another one has none of its IDs, and counts on without a second gap.
func TestBegunApart(t *testing.T) {
	var highest tenant.ID
	for month := range 2 {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(time.Unix(clockBegins, 0).AddDate(1, month, 0)))
			w := installation(t, 1)
			p := w.ProcessOf(w.Hosts[0])
			at(p).MayBeginHigh = func() bool { return true }
			create(p, "imported", 1, "")
			first, _ := create(p, "first", 0, "")
			second, err := create(p, "second", 0, "")
			if err != nil || first.ID <= highest || second.ID != first.ID+10 {
				t.Errorf("after %d, the IDs are %d and %d: %v", highest, first.ID, second.ID, err)
			}
			highest = second.ID
		})
	}
}

// TestImportAfterFirstSignUp: the folder that has made the export has gone on counting.
func TestImportAfterFirstSignUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		p := w.ProcessOf(w.Hosts[0])
		at(p).MayBeginHigh = func() bool { return true }
		first, _ := create(p, "first", 0, "")
		imported, _ := create(p, "imported", first.ID+rangeSize, "")
		if next, err := create(p, "next", 0, ""); err != nil || next.ID < imported.ID+leap {
			t.Errorf("%d follows %d: %v", next.ID, imported.ID, err)
		}
	})
}
