package usage

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/standby"
	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// copiedFolder is a Database with what a folder had at one time.
type copiedFolder struct {
	Database
	files []StoredFile
	nodes []StoredNode
	rows  map[string][]Row // by stem
}

// copyToDatabase returns what a load balancer would have uploaded so far.
func (s *site) copyToDatabase(name string) *copiedFolder {
	p := s.all[name]
	db := &copiedFolder{rows: map[string][]Row{}, nodes: []StoredNode{{Site: p.Store.StoredAs(), Node: p.Node, Until: time.Now()}}}
	p.flush(nil)
	list, release, _ := p.folder.snapshot(allTime())
	defer release()
	for _, in := range list {
		f := StoredFile{Folder: folderOfFile(in.recordsStem, p.Node), Stem: in.recordsStem, Node: p.Node}
		f.From, f.To = in.times()
		p.folder.recordsOf(&in, func(r *Record) {
			_, l := r.line()
			row := rowOf(r)
			row.From, row.To = r.From, r.To
			f.Total, db.rows[f.Stem] = f.Total+int64(l.total()), append(db.rows[f.Stem], row)
		})
		db.files = append(db.files, f)
	}
	return db
}

func (db *copiedFolder) CheckRun(context.Context, string) error { return nil }

func (db *copiedFolder) Nodes(context.Context) ([]StoredNode, error) { return db.nodes, nil }

func (db *copiedFolder) Files(_ context.Context, s Selection) ([]StoredFile, error) {
	return slices.DeleteFunc(slices.Clone(db.files), func(f StoredFile) bool { return !f.To.After(s.From) || !s.To.IsZero() && !f.From.Before(s.To) }), nil
}

func (db *copiedFolder) Rows(_ context.Context, s Selection, add func(*Row)) error {
	for _, row := range db.rows[s.Stem] {
		add(&row)
	}
	return nil
}

// The backup has a part of one journal, and lacks another one. Until the folder has them back, it must not pass for whole.
func TestRestoredFolderIsRefilledByTheDatabase(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.serve("c", 10)
		restore := s.backUp("c")
		s.serve("c", 5)
		s.all["c"].flush(nil)
		s.all["c"].UseDatabase(new(copiedFolder))
		s.serve("c", 4)
		db := s.copyToDatabase("c")
		s.all["c"].stop()
		restore()
		c := s.all["c"]
		c.UseDatabase(db)
		s.serve("c", 2)
		gaps := func() []Missing {
			q := Query{From: time.Unix(0, 0), Run: "1"}
			question, _ := json.Marshal(q)
			answer, _ := c.answerUsage(s.Context(), question)
			r, _, err := c.usageWithDatabase(s.Context(), db, q, []standby.Answer{{Name: "c", Node: c.Node, Body: answer}})
			gaps := slices.DeleteFunc(r.Missing, func(m Missing) bool { return m.LoadBalancer != "the database" })
			if err != nil || (r.Total.Requests == s.served) != (len(gaps) == 0) {
				s.Errorf("the bill has %d of %d requests, and the gaps %q: %v", r.Total.Requests, s.served, gaps, err)
			}
			return gaps
		}
		if len(gaps()) != 1 {
			s.Errorf("before the refill, the bill has the gaps %q", gaps())
		}
		files := db.files
		db.files = nil // a backup from before these, until it is restored again
		if err := c.refill(s.Context(), c.uploads.Load(), "1"); err != nil {
			s.Fatal(err)
		}
		db.files = files
		stopping, stop := context.WithCancel(s.Context())
		stop()
		if err := c.refill(stopping, c.uploads.Load(), "2"); err == nil {
			s.Error("it does not end with its context")
		}
		gaps() // it has one of two files
		for _, run := range []string{"2", "3"} {
			if err := c.refill(s.Context(), c.uploads.Load(), run); err != nil || len(gaps()) > 0 {
				s.Fatal(err, gaps())
			}
			s.serve("c", 1)
			s.expectWholeBillAt("a")
		}
	})
}

func TestFetchTakesNoPartForTheWhole(t *testing.T) {
	inSite(t, "", func(s *site) {
		a, c := s.all["a"], s.all["c"]
		s.serve("c", 5)
		backup := s.copyToDatabase("c")
		s.serve("c", 20)
		whole := s.copyToDatabase("c")
		whole.nodes[0].HasLeft, whole.nodes[0].Until = true, time.Now().Add(time.Second)
		c.stop()
		s.note(store.Balancer{Node: c.Node, Name: "c", Since: s.list[c.Node].Since, End: store.Left, HasDatabase: true})
		emptied := &copiedFolder{files: slices.Clone(whole.files), nodes: whole.nodes}
		emptied.files[0].LacksRows, emptied.files[0].Problem = true, "it has lost its rows"
		for _, db := range []Database{backup, emptied} {
			if _, err := a.Fetch(s.Context(), db); err == nil || len(a.usage(s.T, "2000-01", "").Missing) != 1 {
				s.Errorf("the bill does not miss c after a fetch with the error %v", err)
			}
		}
		if n, err := a.Fetch(s.Context(), whole); n != 1 || err != nil {
			s.Error(n, err)
		}
		s.expectWholeBillAt("a")
	})
}

// The backup of an heir is from after the time of the bill, but lacks what was handed over later.
func TestBillWarnsOfWhatARestoredHeirHasLost(t *testing.T) {
	for name, want := range map[string]int{"a": 1, "b": 0} {
		inSite(t, name, func(s *site) {
			q, backedUp := Query{From: time.Unix(0, 0), To: time.Now()}, time.Now().Add(time.Second)
			s.leave("c", "a")
			time.Sleep(2 * time.Minute)
			p := s.all[name]
			if p.Store.NoteRestore(backedUp.UnixMilli()); len(p.restoredIn(&q)) != want {
				s.Errorf("the notes are %q, want %d", p.restoredIn(&q), want)
			}
		})
	}
}

func (s *site) forget(node string) {
	for _, p := range s.all {
		if !p.down.Load() {
			if _, err := p.Store.Forget(s.Context(), node, nil); err != nil {
				s.Fatal(err)
			}
		}
	}
}

// Forgetting takes nothing from a bill and adds nothing, but accepts that an heir has lost its copy.
func TestForgetOneWhoseHeirRuns(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.serve("c", 10)
		s.leave("c", "a")
		s.dirs["cc"] = s.dirs["c"]
		s.start("cc")
		former := s.list[s.all["c"].Node]
		former.NextNode = s.all["cc"].Node
		s.note(former)
		s.serve("cc", 3)
		s.leave("cc", "b")
		s.forget(s.all["cc"].Node)
		s.expectWholeBillAt("a")
		for _, heir := range []string{"a", "b"} {
			os.RemoveAll(s.all[heir].folder.path)
		}
		s.served = 0
		s.expectWholeBillAt("a")
	})
}

// c has left and returned, and is then lost with its folder.
func TestCopyOfAForgottenOneIsBilled(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.serve("c", 10)
		s.leave("c", "a")
		s.start("c")
		s.all["c"].stop()
		s.forget("c")
		s.expectWholeBillAt("a")
	})
}

// a has a copy from the first stop. The heir of the second one is lost.
func TestEarlierCopyIsBilledIfTheHeirIsForgotten(t *testing.T) {
	for _, name := range []string{"c", "cc"} {
		inSite(t, "it returns as "+name, func(s *site) {
			s.serve("c", 10)
			s.leave("c", "a")
			s.dirs[name] = s.dirs["c"]
			s.start(name)
			s.leave(name, "b")
			s.all["b"].stop()
			s.forget("b")
			s.forget(name)
			s.expectWholeBillAt("a")
		})
	}
}

// a answers for a folder under its first name, until b takes it over under the second one, in the middle of a bill.
func TestBillThatFindsACopyCountsItOnce(t *testing.T) {
	inSite(t, "", func(s *site) {
		a, b := s.all["a"], s.all["b"]
		s.serve("c", 10)
		s.leave("c", "a")
		s.dirs["cc"] = s.dirs["c"]
		s.start("cc")
		s.serve("cc", 3)
		s.leave("cc", "b")
		s.start("cc")
		cc := s.all["cc"]
		cc.stop()
		s.forget("cc")
		b.handlers[askUsage] = func(ctx context.Context, q []byte) ([]byte, error) {
			defer func() { // as the store shares it
				adopted, _ := b.Store.Balancer(cc.Node)
				a.Store.Import(adopted, time.Now().Add(time.Second))
			}()
			return b.answerUsage(ctx, q)
		}
		s.expectWholeBillAt("a")
	})
}

// The heir of its first name has only the beginning. A backup or a clock can make the second name look older.
func TestFetchTakesARenamedFolder(t *testing.T) {
	for _, earlier := range []time.Duration{0, time.Hour} {
		inSite(t, "", func(s *site) {
			s.serve("c", 10)
			s.leave("c", "a")
			s.dirs["cc"] = s.dirs["c"]
			s.start("cc")
			s.serve("cc", 3)
			cc, db := s.all["cc"], s.copyToDatabase("cc")
			db.nodes[0].HasLeft, db.nodes[0].Until = true, time.Now().Add(time.Second)
			cc.stop()
			s.note(store.Balancer{Node: cc.Node, Name: "cc", Since: s.list[cc.Node].Since - earlier.Milliseconds(), End: store.Left, Heir: store.DatabaseHeir, HasDatabase: true})
			delete(s.all, "b") // it would not learn of the fetch
			s.note(store.Balancer{Node: "b-2", Name: "b", End: store.Forgotten})
			if _, err := s.all["a"].Fetch(s.Context(), db); err != nil {
				s.Fatal(err)
			}
			s.expectWholeBillAt("a")
		})
	}
}

// The database has files of a name that the folder had before there was a database.
func TestFetchRefillsWhatAFormerNameHasCounted(t *testing.T) {
	inSite(t, "", func(s *site) {
		restore := s.backUp("c")
		s.serve("c", 5)
		db := s.copyToDatabase("c")
		s.all["c"].stop()
		db.files[0].Node = "cc-3"
		restore()
		s.note(store.Balancer{Node: "cc-3", Name: "cc", End: store.Left, Heir: s.all["c"].Node, NextNode: s.all["c"].Node})
		if _, err := s.all["c"].Fetch(s.Context(), db); err != nil {
			s.Fatal(err)
		}
		s.expectWholeBillAt("a")
	})
}

// The heir of a lost load balancer has no more than the database had, so it cannot vouch for the rest.
func TestFetchKeepsTheWarningOfADatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLives(t, 0, 2, true)
		a, b := l.Hosts[0], l.Hosts[1]
		node := b.Process.Node
		l.stop(b)
		until := l.db.nodes[node].Until
		l.pass(moment)
		lost, _ := a.Process.Store.Balancer(node)
		a.Process.Store.Lose(lost)
		l.fetch(a)
		l.pass(moment)
		if lost, _ = a.Process.Store.Balancer(node); lost.Heir == "" || !l.db.nodes[node].Until.Equal(until) {
			t.Errorf("with the heir %q, the database claims its usage up to %v, want %v", lost.Heir, l.db.nodes[node].Until, until)
		}
	})
}

// TestLivesWithCopies has lives that are rare among the random ones.
func TestLivesWithCopies(t *testing.T) {
	harness.Thorough(t)
	f := func(name string, hasDatabase bool, play func(l *lives, a, b, c *storetest.Host)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLives(t, 0, 3, hasDatabase)
				play(l, l.Hosts[0], l.Hosts[1], l.Hosts[2])
				l.checkWithAllBack()
			})
		})
	}
	// returnAndVanish leaves a copy with a, but no heir.
	returnAndVanish := func(l *lives, c *storetest.Host) (node string) {
		l.count(c)
		l.leave(c)
		node = l.Start(c).Node
		l.pass(3 * time.Second)
		l.stop(c)
		l.giveNewFolder(c)
		return node
	}
	f("only a copy without an heir has it", true, func(l *lives, a, _, c *storetest.Host) {
		l.locked(func() { l.records.IsDown = true })
		l.pass(11 * time.Second)
		returnAndVanish(l, c)
	})
	f("a backup has closed a part of a journal", false, func(l *lives, a, _, c *storetest.Host) {
		l.count(c)
		restore := l.backUp(c)
		l.count(c)
		l.leave(c)
		l.stop(a)
		restore()
		l.endPeriod()
		l.useDatabase(true)
		l.pass(3 * time.Second)
	})
	for i, name := range []string{"its own usage", "what it had inherited"} {
		f("a restored folder fetches "+name, false, func(l *lives, a, _, _ *storetest.Host) {
			restore, h := l.backUp(a), l.Hosts[2*i]
			if l.count(h); h != a {
				l.leave(h)
				l.giveNewFolder(h)
			}
			l.useDatabase(true)
			l.pass(3 * time.Second)
			l.useDatabase(false)
			restore()
		})
	}
	f("a fetch has only the beginning of a lost folder", true, func(l *lives, _, _, c *storetest.Host) {
		l.useDatabase(false)
		l.pass(moment)
		l.count(c)
		l.stop(c)
		l.giveNewFolder(c)
	})
	f("a fetch has closed a part of a journal", true, func(l *lives, a, _, c *storetest.Host) {
		l.count(c)
		l.locked(func() { l.records.IsDown = true })
		l.pass(11 * time.Second)
		l.count(c)
		l.endPeriod()
		node := c.Process.Node
		l.stop(c)
		l.Heal()
		l.forget(a, node)
		l.fetch(a)
		l.pass(11 * time.Second)
	})
	f("the whole of that journal goes to another heir", true, func(l *lives, a, b, c *storetest.Host) {
		l.count(c)
		keeperAt(c).uploads.Store(nil)
		l.count(c)
		node := c.Process.Node
		l.stop(c)
		l.forget(b, node)
		l.fetch(b)
		l.locked(func() { l.records.IsDown = true })
		l.Start(c)
		l.pass(3 * time.Second)
		l.leave(c)
		l.giveNewFolder(c)
		keeperAt(a).uploads.Store(nil) // b is first
		l.Heal()
		l.pass(11 * time.Second)
		keeperAt(a).UseDatabase(l.db)
	})
	f("it leaves twice during an outage, once without requests", true, func(l *lives, a, _, c *storetest.Host) {
		for i := range 2 {
			l.locked(func() { l.records.IsDown = true })
			if l.pass(11 * time.Second); i == 0 {
				l.count(c)
			}
			l.leave(c)
			l.Heal()
			l.pass(11 * time.Second)
			if r := keeperAt(a).usage(l.T, "2000-01", ""); len(r.Missing) > 0 {
				l.Errorf("the bill misses %v", r.Missing)
			}
			l.Start(c)
		}
	})
	f("the heir of a forgotten one leaves to the database, and gets another name", false, func(l *lives, a, b, _ *storetest.Host) {
		node := b.Process.Node
		l.count(b)
		l.leave(b)
		l.useDatabase(true)
		l.pass(3 * time.Second)
		l.forget(a, node)
		l.leave(a)
		l.useDatabase(false)
		l.locked(func() { a.Name = "ax" })
		l.Start(a)
		l.pass(3 * time.Second)
		l.check(a, Query{From: time.Unix(0, 0)}, true)
	})
	f("the holder of a forgotten copy has a full disk", false, func(l *lives, a, b, c *storetest.Host) {
		node := returnAndVanish(l, c)
		l.locked(func() { a.Folder.Full = true })
		l.forget(b, node)
		l.check(b, Query{From: time.Unix(0, 0)}, false)
	})
}

// A file that may be too low comes back too, and bills go on saying so.
func TestRefillKeepsAProblem(t *testing.T) {
	inSite(t, "", func(s *site) {
		restore := s.backUp("c")
		s.serve("c", 5)
		db := s.copyToDatabase("c")
		db.files[0].Problem = "1 lines are damaged"
		s.all["c"].stop()
		restore()
		err := s.all["c"].refill(s.Context(), &uploads{Database: db}, "1")
		if r := s.all["a"].usage(s.T, "2000-01", ""); err != nil || r.Total.Requests != 5 || len(r.Missing) != 1 {
			s.Errorf("the bill has %d of 5 requests, and misses %v: %v", r.Total.Requests, r.Missing, err)
		}
	})
}

// A backup that is unpacked over its folder has a journal that has become records since. Late usage must not be taken for that.
func TestJournalBesideItsRecords(t *testing.T) {
	k, p := &Keeper{folder: folder{path: t.TempDir()}}, period{0, 60}
	f, backup := &k.folder, map[string][]byte{}
	usage := func(n uint64) tally {
		return tally{payer{tenant: "acme", service: "app"}: {Counts: meter.Counts{meter.Status2xx: n}}}
	}
	backUp := func() (err error) {
		paths, _ := filepath.Glob(filepath.Join(f.path, "*"))
		for clear(backup); len(paths) > 0 && err == nil; paths = paths[1:] {
			backup[paths[0]], err = os.ReadFile(paths[0])
		}
		return err
	}
	unpack := func() (err error) {
		for path, text := range backup {
			err = errors.Join(err, os.WriteFile(path, text, 0o600))
		}
		return err
	}
	expect := func(what string, want uint64, steps ...error) {
		t.Helper()
		f.number = 0 // a new process
		if r, err := ReadFolder(f.path, Query{From: time.Unix(0, 0), To: time.Unix(60, 0)}); err != nil || len(r.Sums) != 1 || r.Sums[0].Requests != want {
			t.Errorf("%s: before a start, the bill is %+v, want %d: %v", what, r.Sums, want, err)
		}
		steps = append(steps, k.RemoveBilledJournals())
		_, err := f.tidy(time.Now(), time.Time{})
		var got uint64
		list, _ := f.list()
		for _, in := range list {
			f.recordsOf(&in, func(r *Record) { got += r.Requests })
		}
		if err = errors.Join(append(steps, err)...); got != want || err != nil {
			t.Fatalf("%s: the records have %d requests, want %d: %v", what, got, want, err)
		}
	}
	expect("at first", 45, f.add(p, usage(20)), backUp(), f.add(p, usage(25)))
	expect("after a restore", 45, unpack())
	expect("with late usage", 50, f.add(p, usage(5)))
	expect("with more of it", 150, f.add(p, usage(100)), backUp())
	expect("after its restore", 150, unpack())
	expect("with that of 0.3.0", 151, os.WriteFile(f.pathOf(p.String(), openSuffix), usage(1).appendLines([]byte(journalMark)), 0o600))
}
