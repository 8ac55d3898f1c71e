package usage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/standby"
	"jetway/internal/store"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// site has load balancers that all reach each other, and share one list.
type site struct {
	*testing.T
	all    map[string]*process // by name
	dirs   map[string]string
	list   map[string]store.Balancer
	served uint64
}

// peersInSite are the Peers of one of them.
type peersInSite struct {
	*process
	site *site
}

func (p peersInSite) Ask(ctx context.Context, name string, q []byte) (answers []standby.Answer) {
	if name != askUsage { // only the test asks that, so nothing else reads the site
		return nil
	}
	for _, other := range p.site.all {
		if other != p.process && !other.down.Load() {
			answers = append(answers, other.answer(ctx, name, q)...)
		}
	}
	return answers
}

func (p peersInSite) Call(ctx context.Context, to store.Contact, name string, q []byte) ([]byte, error) {
	a := p.site.all[nameOf(to.Way)].answer(ctx, name, q)[0]
	return a.Body, a.Err
}

func inSite(t *testing.T, name string, play func(*site)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{T: t, all: map[string]*process{}, dirs: map[string]string{}, list: map[string]store.Balancer{}}
			for _, name := range []string{"a", "b", "c"} {
				s.dirs[name] = t.TempDir()
				s.start(name)
			}
			play(s)
		})
	})
}

func (s *site) start(name string) {
	p := beginWith(s.T, name, s.dirs[name], daily(), func(o *Options) { o.Peers = peersInSite{o.Peers.(*process), s} })
	s.all[name] = p
	p.Store.NoticeRestore(&store.Folder{Path: filepath.Join(s.dirs[name], store.FolderName)})
	s.note(store.Balancer{Node: p.Node, Name: name, Since: time.Now().UnixMilli()})
}

func (s *site) note(b store.Balancer) {
	time.Sleep(time.Second)
	b.EndedAt = time.Now().UnixMilli() // Import needs the time of an entry, and replaces this
	s.list[b.Node] = b
	for _, p := range s.all {
		for _, b := range s.list {
			p.Store.Import(b, time.UnixMilli(b.EndedAt))
		}
	}
}

func (s *site) serve(name string, n int) {
	s.all[name].serve("acme", n)
	s.served += uint64(n)
}

func (s *site) leave(name, heir string) {
	p := s.all[name]
	p.stop()
	if err := p.HandOver(s.Context(), s.all[heir].Node); err != nil {
		s.Fatal(err)
	}
	s.note(store.Balancer{Node: p.Node, Name: name, Since: s.list[p.Node].Since, End: store.Left, Heir: s.all[heir].Node})
	time.Sleep(time.Second)
}

// backUp copies the folder of a load balancer. restore starts it with a copy of that.
func (s *site) backUp(name string) (restore func()) {
	backup := s.TempDir()
	s.all[name].stop()
	if err := os.CopyFS(backup, os.DirFS(s.dirs[name])); err != nil {
		s.Fatal(err)
	}
	s.start(name)
	return func() {
		s.dirs[name] = s.TempDir()
		if err := os.CopyFS(s.dirs[name], os.DirFS(backup)); err != nil {
			s.Fatal(err)
		}
		s.start(name)
	}
}

func (s *site) expectWholeBillAt(name string) {
	s.Helper()
	r, ids := s.all[name].usage(s.T, "2000-01", ""), map[string]bool{}
	if r.Total.Requests != s.served || len(r.Missing) > 0 {
		s.Errorf("the bill at %s has %d of %d requests; missing: %v", name, r.Total.Requests, s.served, r.Missing)
	}
	for _, record := range r.Records {
		if ids[record.ID] {
			s.Errorf("two records have the ID %s", record.ID)
		}
		ids[record.ID] = record.ID != ""
	}
}

// TestRestoreLosesNothingThatAPeerHas: c has given 15 requests to a, and returns with a backup that has 10.
func TestRestoreLosesNothingThatAPeerHas(t *testing.T) {
	harness.Thorough(t)
	f := func(name string, then func(s *site, restore func())) {
		inSite(t, name, func(s *site) {
			s.serve("c", 10)
			restore := s.backUp("c")
			s.serve("c", 5)
			s.leave("c", "a")
			s.expectWholeBillAt("b")
			then(s, restore)
			s.expectWholeBillAt("b")
			for _, p := range s.all {
				p.tidy(time.Now().Add(48 * time.Hour))
			}
			s.expectWholeBillAt("b")
		})
	}
	f("it stays", func(s *site, restore func()) {
		restore()
		s.serve("c", 3)
		s.expectWholeBillAt("c")
		s.serve("c", 30)
	})
	for _, heir := range []string{"a", "b"} {
		f("twice, and it leaves to "+heir, func(s *site, restore func()) {
			for _, n := range []int{3, 30} {
				restore()
				s.serve("c", n)
				s.leave("c", heir)
			}
		})
	}
	f("the heir is away, and then leaves", func(s *site, restore func()) {
		s.all["a"].stop()
		restore()
		s.serve("c", 3)
		s.all["c"].stop()
		s.start("c")
		s.serve("c", 30)
		s.all["c"].stop()
		s.start("a")
		s.leave("a", "b")
		s.start("c")
	})
	f("without a bill", func(s *site, restore func()) {
		restore()
		time.Sleep(giveBackEvery + time.Minute)
		if err := os.RemoveAll(s.all["a"].folderOf(s.all["c"].Node)); err != nil {
			s.Fatal(err)
		}
		if got := s.all["c"].serve("acme", 100); got != 85 {
			s.Errorf("the quota admits %d more, want 85", got)
		}
		s.served += 100
	})
}

func TestRestoredHeirGetsBackWhatItHasInherited(t *testing.T) {
	inSite(t, "", func(s *site) {
		restore := s.backUp("a")
		s.serve("c", 7)
		s.serve("a", 2)
		s.leave("c", "a")
		s.leave("a", "b")
		restore()
		s.expectWholeBillAt("a")
	})
}

// TestRenamedFolderCountsOnce: it has left under one name, and returns under another.
func TestRenamedFolderCountsOnce(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.serve("c", 10)
		s.leave("c", "a")
		s.dirs["cc"] = s.dirs["c"]
		s.start("cc")
		s.serve("cc", 3)
		s.expectWholeBillAt("b")
		s.leave("cc", "b")
		s.expectWholeBillAt("a")
		s.leave("a", "b")
		s.expectWholeBillAt("b")
	})
}

// TestMergeSurvivesACrash: a journal and the records that replace it never both count.
func TestMergeSurvivesACrash(t *testing.T) {
	p, who := period{0, 86400}, payer{tenant: "acme"}
	later, f := &folder{path: t.TempDir()}, &folder{path: t.TempDir()}
	err := errors.Join(f.add(p, tally{who: {Counts: meter.Counts{meter.Status2xx: 10}}}), later.add(p, tally{who: {Counts: meter.Counts{meter.Status2xx: 15}}}))
	journal, _ := os.ReadFile(f.pathOf(p.String(), openSuffix))
	later.tidy(time.Now(), time.Time{})
	c, _ := later.copyOf(p.String())
	if isTaken, failure := f.merge(&c, true); !isTaken || errors.Join(err, failure) != nil {
		t.Fatal(isTaken, err, failure)
	}
	os.WriteFile(f.pathOf(p.String(), closingSuffix), journal, 0o600)
	for range 2 {
		if r, err := ReadFolder(f.path, Query{From: time.Unix(0, 0)}); fmt.Sprint(r.Total.Requests, r.Missing, err) != "15 [] <nil>" {
			t.Error(r.Total.Requests, r.Missing, err)
		}
		f.tidy(time.Now(), time.Time{})
	}
}

// TestRenamedFolderUsesQuotasOnce: the store has what it has counted under both names.
func TestRenamedFolderUsesQuotasOnce(t *testing.T) {
	inSite(t, "", func(s *site) {
		s.serve("c", 30)
		s.leave("c", "a")
		s.dirs["cc"] = s.dirs["c"]
		s.start("cc")
		time.Sleep(2 * spentEvery)
		if left := s.all["cc"].serve("acme", 100); left != 70 {
			s.Errorf("%d requests are left, want 70", left)
		}
	})
}

// The heir notes the end by its own clock, which can still be in an earlier period.
func TestHeirWithSlowClockBillsAll(t *testing.T) {
	inSite(t, "b leaves", func(s *site) {
		a, b, slowClock := s.all["a"], s.all["b"], time.Now().Add(time.Second)
		b.Configure(Config{Period: time.Minute, Keep: time.Hour}, nil)
		time.Sleep(2 * time.Minute)
		s.serve("b", 3)
		b.stop()
		if err := b.HandOver(s.Context(), a.Node); err != nil {
			s.Fatal(err)
		}
		a.Store.Import(store.Balancer{Node: b.Node, Name: "b", End: store.Left, Heir: a.Node}, slowClock)
		if r := a.usage(s.T, "2000-01-01T00:02Z", ""); r.Total.Requests != 3 {
			s.Errorf("the bill has %d of 3 requests", r.Total.Requests)
		}
	})
}

// A copy of a folder need not keep the times of its files.
func TestCopiedFolderKnowsWhatItHasRemoved(t *testing.T) {
	inSite(t, "", func(s *site) {
		today := periodAt(time.Now(), 24*time.Hour)
		for _, path := range []string{s.all["a"].folder.path, filepath.Join(s.all["a"].folder.path, leftFolder, s.all["c"].Node)} {
			f := &folder{path: path}
			err := f.add(period{0, 86400}, tally{{tenant: "acme"}: {Counts: meter.Counts{meter.Status2xx: 1}}})
			for range 2 {
				_, failure := f.tidy(time.Now(), time.Unix(today.from, 0))
				err = errors.Join(err, failure)
			}
			if _, has := f.removedUntil(); !has || err != nil {
				s.Fatal(has, err)
			}
		}
		s.backUp("a")()
		s.serve("c", 7)
		s.leave("c", "a")
		s.expectWholeBillAt("b")
	})
}

// An heir waits for its disk once, and not for each file. Until then, the one that leaves has not handed over.
func TestHandOverEndsWithOneSync(t *testing.T) {
	inSite(t, "", func(s *site) {
		a, c, failure := s.all["a"], s.all["c"], errors.New("no power")
		s.serve("c", 7)
		c.stop()
		a.handlers[askInheritSync] = func(context.Context, []byte) ([]byte, error) { return nil, failure }
		if err := c.HandOver(s.Context(), a.Node); err != failure {
			s.Fatalf("without a sync: %v", err)
		}
		a.handlers[askInheritSync] = a.answerInheritSync
		for _, lost := range []string{"*", "*" + sealSuffix, "*" + recordsSuffix} {
			paths, _ := filepath.Glob(filepath.Join(a.folderOf(c.Node), lost))
			for _, path := range paths {
				os.Truncate(path, 0)
			}
			s.leave("c", "a")
			s.expectWholeBillAt("b")
		}
	})
}

// A pod has the files of all pods before it, and little time. So they go in few calls.
func TestHandOverMakesFewCalls(t *testing.T) {
	harness.Thorough(t)
	inSite(t, "", func(s *site) {
		a, c, calls := s.all["a"], s.all["c"], 0
		s.serve("c", 7)
		c.stop()
		for i := range int64(batchFilesMax) {
			from := time.Now().Unix()/60*60 - 60*i
			copied := fileCopy{stem: period{from - 60, from}.String(), modified: time.Now(), records: []byte(`{"version":1,"requests":1,"status_2xx":1}` + "\n")}
			f, _ := c.createFolderOf(fmt.Sprint("pod-", 10+i%16))
			if err := f.addCopy(&copied); err != nil {
				s.Fatal(err)
			}
		}
		for name, h := range a.handlers {
			a.handlers[name] = func(ctx context.Context, q []byte) ([]byte, error) { calls++; return h(ctx, q) }
		}
		for _, want := range []int{4, 2} { // offers, two batches and the sync; then it has all
			calls = 0
			if err := c.HandOver(s.Context(), a.Node); err != nil || calls != want {
				s.Errorf("%d calls, want %d: %v", calls, want, err)
			}
		}
		var got uint64
		for _, node := range a.copies() {
			r, _ := ReadFolder(a.folderOf(node), Query{From: time.Unix(0, 0)})
			got += r.Total.Requests
		}
		if got != batchFilesMax+7 {
			s.Errorf("the heir has %d requests", got)
		}
		if r, err := ReadFolder(a.folder.path, Query{}); !strings.Contains(fmt.Sprint(r.Notes, err), "that have left") {
			s.Errorf("the bill of its folder does not name the copies: %q, %v", r.Notes, err)
		}
	})
}

// An heir that is killed takes with it what it has inherited. An operator can accept that too.
func TestForgetAfterTheHeirIsLost(t *testing.T) {
	inSite(t, "", func(s *site) {
		a := s.all["a"]
		s.serve("c", 7)
		s.leave("c", "b")
		forget := func(name string, want store.End) {
			_, err := a.Store.Forget(s.Context(), name, nil)
			if b, _ := a.Store.Balancer(s.all[name].Node); err != nil || b.End != want {
				s.Errorf("%s has the end %d, want %d: %v", name, b.End, want, err)
			}
		}
		forget("c", store.Left)
		s.all["b"].stop()
		forget("b", store.Forgotten)
		if r := a.usage(s.T, "2000-01", ""); len(r.Missing) != 1 {
			s.Errorf("the bill does not miss c: %v", r.Missing)
		}
		forget("c", store.Forgotten)
		if r := a.usage(s.T, "2000-01", ""); len(r.Missing) > 0 {
			s.Errorf("the bill still misses %v", r.Missing)
		}
	})
}

func TestReadOnlyFolderIsNotHandedOver(t *testing.T) {
	for _, isReadOnly := range []bool{false, true} {
		k := &Keeper{Options: Options{IsReadOnly: isReadOnly}}
		if err := k.HandOver(t.Context(), "peer"); (err != nil) != isReadOnly {
			t.Errorf("read-only: %t; got %v", isReadOnly, err)
		}
	}
}
