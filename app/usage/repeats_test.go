package usage

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant/meter"
)

// A backup has a part of the journal that an heir has whole, under another name. The list does not show that they are one folder.
func TestBillCountsEachFileOnce(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.serve("c", 10)
		restore := s.backUp("c")
		s.serve("c", 5)
		s.all["c"].stop()
		s.dirs["cc"] = s.dirs["c"]
		s.start("cc")
		s.serve("cc", 3)
		s.leave("cc", "b")
		restore()
		s.note(store.Balancer{Node: s.all["c"].Node, Name: "c", Since: 1})
		s.note(store.Balancer{Node: s.all["cc"].Node, Name: "cc", Since: time.Now().Add(time.Hour).UnixMilli(), End: store.Left, Heir: s.all["b"].Node}) // by a wrong clock
		s.serve("c", 2)
		s.expectWholeBillAt("a")
	})
}

// By the clock of its heir, a clone has left before the time of its only file.
func TestRepeatAtHeirWithSlowClock(t *testing.T) {
	inSite(t, "", func(s *site) {
		a, c, slowClock := s.all["a"], s.all["c"], time.Now()
		c.Configure(Config{Period: time.Minute, Keep: time.Hour}, nil)
		time.Sleep(2 * time.Minute)
		s.serve("c", 3)
		c.flush(nil)
		clone := "cc-" + folderID(c.Node)
		if err := os.CopyFS(a.folderOf(clone), os.DirFS(c.folder.path)); err != nil {
			s.Fatal(err)
		}
		a.Store.Import(store.Balancer{Node: clone, Name: "cc", Since: time.Now().UnixMilli(), End: store.Left, Heir: a.Node}, slowClock)
		if r := a.usage(s.T, "2000-01-01T00:02Z", ""); r.Total.Requests != 3 || len(r.Missing) > 0 {
			s.Errorf("the bill has %d of 3 requests; missing: %v", r.Total.Requests, r.Missing)
		}
	})
}

// Clones with release 0.3.0 have counted different requests into files with one stem.
func TestOldClonesAddUp(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.dirs["cc"] = s.TempDir()
		s.start("cc")
		for _, name := range []string{"c", "cc"} {
			n := uint64(len(name))
			if err := (&folder{path: s.all[name].folder.path}).add(periodAt(time.Now(), 24*time.Hour), tally{{tenant: "acme"}: {Counts: meter.Counts{meter.Status2xx: n}}}); err != nil {
				s.Fatal(err)
			}
			s.served += n
		}
		s.expectWholeBillAt("a")
		s.leave("c", "a") // by the times, it is an earlier name
		s.expectWholeBillAt("a")
	})
}

// An operator who adds the folder of a missing load balancer to the bill would count some of it twice.
func TestBillSaysWhatItHasOfAMissingOne(t *testing.T) {
	expect := func(s *site, reason string) {
		if r := s.all["a"].usage(s.T, "2000-01", ""); r.Total.Requests != 3 || len(r.Missing) != 1 || !strings.Contains(r.Missing[0].Reason, reason) {
			s.Errorf("the bill has %d of 3 requests; missing: %v", r.Total.Requests, r.Missing)
		}
	}
	inSite(t, "a copy", func(s *site) {
		s.serve("c", 3)
		s.leave("c", "a")
		s.note(store.Balancer{Node: s.all["c"].Node, Name: "c", End: store.Lost})
		expect(s, "a part of its usage")
	})
	inSite(t, "a name from release 0.3.0", func(s *site) {
		s.serve("c", 3)
		s.note(store.Balancer{Node: "old-" + folderID(s.all["c"].Node), Name: "old", End: store.Lost})
		expect(s, "if it is now called c,")
	})
}

// c has given a copy to a, has moved with its folder, and has left all its usage to the database of the other site.
func TestCopyOfAMovedFolderCountsAtOneSite(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.serve("c", 3)
		s.leave("c", "a")
		s.served = 0
		moved := store.Balancer{Node: s.all["c"].Node, Name: "c", Site: "us", StoredAs: "us", HasDatabase: true}
		s.note(moved)
		s.expectWholeBillAt("a")
		moved.End, moved.Heir = store.Left, store.DatabaseHeir
		s.note(moved)
		s.expectWholeBillAt("a")
	})
}

// TestClones: c runs with a copy of the folder of b.
func TestClones(t *testing.T) {
	all := Query{From: time.Unix(0, 0)}
	f := func(name string, hasDatabase bool, play func(l *lives, a, b, c *storetest.Host)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLives(t, 0, 2, hasDatabase)
				a, b, c := l.Hosts[0], l.Hosts[1], l.Add("c", "")
				l.count(b)
				clone := l.copyOf(b.Folder)
				l.locked(func() { c.Folder = clone })
				l.Start(c)
				l.pass(3 * time.Second)
				play(l, a, b, c)
			})
		})
	}
	f("what both have counts once", false, func(l *lives, a, _, _ *storetest.Host) { l.check(a, all, true) })
	f("a merge loses nothing", false, func(l *lives, a, b, c *storetest.Host) {
		for _, h := range []*storetest.Host{b, c} {
			l.stop(h)
			l.Start(h)
			l.pass(moment)
			l.count(h)
		}
		l.leave(c)
		l.leave(b)
		l.Start(b)
		l.pass(moment)
		l.check(a, all, true)
	})
	f("only one of them reaches the database", true, func(l *lives, a, b, c *storetest.Host) {
		l.count(c)
		keeperAt(b).UseDatabase(nil)
		expectBoth := func(when string) {
			if r := keeperAt(a).usage(l.T, "2000-01", ""); r.Total.Requests != 2 {
				l.Errorf("%s, the bill has %d of 2 requests, and misses %v", when, r.Total.Requests, r.Missing)
			}
		}
		expectBoth("while it runs")
		l.leave(c)
		l.pass(moment)
		expectBoth("after it has left")
	})
	f("one is lost, and passes for an earlier name", false, func(l *lives, a, b, c *storetest.Host) {
		l.count(c)
		lost, _ := a.Process.Store.Balancer(c.Process.Node)
		l.stop(c)
		a.Process.Store.Lose(lost)
		l.leave(b)
		l.Start(b)
		l.pass(3 * time.Second)
		l.check(a, all, false)
	})
}

// A backup brings back the time at which its name was first listed. Quotas would count the folder twice.
func TestRestoreEndsALaterName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLives(t, 0, 2, false)
		a, b := l.Hosts[0], l.Hosts[1]
		restore := l.backUp(b)
		l.stop(b)
		l.locked(func() { b.Name = "bx" })
		later := l.Start(b).Node
		l.pass(3 * time.Second)
		l.count(b)
		l.leave(b)
		l.locked(func() { b.Name = "b" })
		restore()
		l.pass(3 * time.Second)
		if renames := keeperAt(a).likelyRenames(); renames[later] != b.Process.Node {
			t.Errorf("the renames are %v", renames)
		}
		l.check(a, Query{From: time.Unix(0, 0)}, true)
		if r, _ := ReadFolder(keeperAt(b).folder.path, Query{From: time.Unix(0, 0)}); r.Total.Requests != 1 {
			t.Errorf("its folder has got %d requests back, want 1", r.Total.Requests)
		}
	})
}
