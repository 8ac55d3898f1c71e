package store_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/test/harness"
)

// scene starts hosts that all have each other in their configuration, or else find each other by gossip.
func scene(t *testing.T, configured bool, setUp func(*storetest.Process), play func(t *testing.T, w *storetest.World, a, b *storetest.Host)) {
	synctest.Test(t, func(t *testing.T) {
		var peers []string
		if configured {
			peers = []string{"a", "b"}
		}
		w := storetest.New(t, 1, setUp)
		a, b := w.Add("a", "", peers...), w.Add("b", "", peers...)
		w.Start(a)
		w.Start(b)
		time.Sleep(3 * time.Second)
		play(t, w, a, b)
	})
}

func put(t *testing.T, h *storetest.Host, value string) store.Round {
	t.Helper()
	r, err := of(h.Process).orders.Order(t.Context(), store.Order{By: "ann", Plan: store.Put(store.Record{Key: "k", Value: value, Ended: value == ""})})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func wantEverywhere(t *testing.T, w *storetest.World, value string) {
	t.Helper()
	w.Heal()
	time.Sleep(3 * time.Second)
	for _, h := range w.Hosts {
		if got := of(h.Process).orders.Get("k"); got.Value != value || got.By != "ann" {
			t.Errorf("%s has %+v, want %q", h.Name, got, value)
		}
	}
}

func TestLaterOrderBeatsWhatFollowsFromAnEarlierOne(t *testing.T) {
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		put(t, a, "running")
		w.Isolate(b)
		put(t, a, "finished")
		time.Sleep(time.Minute)
		old := of(b.Process).orders.Get("k")
		if !of(b.Process).orders.Follow("k", old, store.Record{Version: store.Version{Step: 1000}, Value: "aborted"}) {
			t.Fatal("it has not followed")
		}
		wantEverywhere(t, w, "finished")
	})
}

func TestSlowClockLosesNoOrder(t *testing.T) {
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		w.Lock()
		b.Skew = -time.Hour
		w.Unlock()
		w.Isolate(b)
		put(t, a, "first")
		w.Heal()
		put(t, b, "second") // before any exchange in the background
		wantEverywhere(t, w, "second")
	})
}

func TestOldFolderBringsNothingBack(t *testing.T) {
	harness.Thorough(t)
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		put(t, a, "drained")
		backup := b.Folder.Copy()
		put(t, a, "")
		time.Sleep(10 * time.Minute)
		w.Crash(a)
		w.Crash(b)
		b.Folder = backup
		w.Start(b)
		w.Start(a)
		wantEverywhere(t, w, "")
	})
}

func TestAnswerNamesWhoLacksTheOrder(t *testing.T) {
	scene(t, false, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		if r := put(t, a, "1"); len(r.Answers) != 2 || r.Notes() != nil {
			t.Errorf("all is well: %+v", r)
		}
		w.Lock()
		b.Folder.Full = true
		w.Unlock()
		if r := put(t, a, "2"); fmt.Sprint(r.Lacking()) != "[b]" || !strings.Contains(r.Notes()[0], "the disk of b is full") {
			t.Errorf("full disk: %+v", r)
		}
		w.Crash(a)
		w.Crash(b)
		w.Hosts = w.Hosts[:1] // only the list knows of b
		w.Start(a)
		if r := put(t, a, "3"); fmt.Sprint(r.Lacking()) != "[b]" {
			t.Errorf("after a restart: %+v", r)
		}
		if r := a.Process.Store.Ask(t.Context(), store.Question{Without: []string{"b"}}); r.Err() != nil || put(t, a, "4").Lacking() != nil {
			t.Errorf("without b: %+v", r)
		}
		w.Lock()
		w.Hosts = append(w.Hosts, b)
		w.Unlock()
		w.Start(b)
		wantEverywhere(t, w, "4")
		if len(a.Process.Store.Listed()) != 2 || !b.Process.Store.Joined() {
			t.Error("b has not joined again")
		}
	})
}

func TestPeerCanRefuseAndMustAgree(t *testing.T) {
	var agrees bool
	setUp := func(p *storetest.Process) {
		p.Value = tables{orders: p.Store.Table(store.Kind{Name: "order", Settled: func(store.Record) bool { return agrees || p.Host.Name == "a" },
			Check: func(r store.Record) error {
				if p.Host.Name == "b" && r.Value == "new" {
					return errors.New("no such domain")
				}
				return nil
			}})}
	}
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		table := of(a.Process).orders
		if _, err := table.Order(t.Context(), store.Order{Plan: store.Put(store.Record{Key: "k", Value: "new"})}); err == nil || !strings.Contains(err.Error(), "at b: no such domain") || table.Len() > 0 {
			t.Errorf("refusal: %v", err)
		}
		put(t, a, "old")
		settles := func() bool { list, _ := table.Settle(t.Context(), table.Get("k")); return len(list) == 1 }
		if settles() {
			t.Error("settled although b disagrees")
		}
		if agrees = true; !settles() {
			t.Error("not settled although all agree")
		}
		if w.Isolate(b); settles() {
			t.Error("settled although b is away")
		}
	})
}

// TestCatchUpSettled: a load balancer that takes its agreement back learns of the end that it has allowed.
func TestCatchUpSettled(t *testing.T) {
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		for _, h := range []*storetest.Host{a, b} {
			put(t, a, "moving")
			table, end := of(h.Process).orders, h.Process.Store.BeginSettling()
			time.AfterFunc(2*time.Second, func() {
				defer end()
				table.Follow("k", table.Get("k"), store.Record{Version: store.Version{Step: 1}, Ended: true})
			})
			if b.Process.Store.CatchUpSettled(t.Context()); !of(b.Process).orders.Get("k").Ended {
				t.Errorf("b lacks the end that %s was about to store", h.Name)
			}
		}
	})
}

func TestOrdersWaitOnceForPeerThatStops(t *testing.T) {
	scene(t, false, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		heir := b.Process.Store.Stop(t.Context(), func(context.Context, string) error {
			for _, most := range []time.Duration{2 * time.Second, time.Second / 2} {
				ctx, cancel := context.WithTimeout(t.Context(), most)
				if release, _, err := of(a.Process).orders.Hold(ctx, []string{"k"}); err != nil {
					t.Errorf("within %v: %v", most, err)
				} else {
					release()
				}
				cancel()
			}
			return nil
		})
		if heir != "a" {
			t.Errorf("the heir is %q", heir)
		}
	})
}

func TestDistantPeersTakeTurns(t *testing.T) {
	scene(t, false, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		w.Distance.Store(int64(150 * time.Millisecond))
		var refused atomic.Int32
		for range 20 {
			var operators sync.WaitGroup
			for _, h := range []*storetest.Host{a, b} {
				operators.Go(func() {
					if _, err := of(h.Process).orders.Order(t.Context(), store.Order{Turn: "k", Plan: store.Put(store.Record{Key: "k", Value: h.Name})}); err != nil {
						refused.Add(1)
					}
				})
			}
			operators.Wait()
		}
		if n := refused.Load(); n > 4 { // the pauses are random
			t.Errorf("%d of 40 orders were refused", n)
		}
		w.Distance.Store(0)
		time.Sleep(time.Second) // for the messages on their way
	})
}

func TestOneSiteAndLifetime(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, func(p *storetest.Process) {
			p.Value = tables{orders: p.Store.Table(store.Kind{Name: "order", Reach: store.OneSite, Lifetime: time.Hour})}
		})
		a, b, c := w.Add("a", "eu", "a", "b", "c"), w.Add("b", "eu", "a", "b", "c"), w.Add("c", "us", "a", "b", "c")
		for _, h := range w.Hosts {
			w.Start(h)
		}
		time.Sleep(3 * time.Second)
		r := put(t, a, "drained")
		if time.Sleep(5 * time.Second); r.Lacking() != nil || of(b.Process).orders.Len() != 1 || of(c.Process).orders.Len() != 0 {
			t.Errorf("it must reach the peer, and only that: %+v", r)
		}
		w.Crash(b)
		w.Crash(c)
		time.Sleep(62 * time.Minute)
		if w.Start(b); of(a.Process).orders.Len()+of(b.Process).orders.Len() != 0 {
			t.Error("it has outlived its lifetime")
		}
	})
}

// More changes than a process remembers, and a kind that the peer does not know.
func TestLargeCopyThroughAnEarlierRelease(t *testing.T) {
	harness.Thorough(t)
	setUp := func(p *storetest.Process) {
		if p.Host.Name != "b" {
			setUp(p)
		}
	}
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, _ *storetest.Host) {
		const n = 70_000
		w.Isolate(a)
		for i := range n {
			of(a.Process).orders.Take(store.Here, store.Record{Key: fmt.Sprint(i), Version: store.Version{Number: 1}, Value: "some text of a usual length, or near to it"})
		}
		w.Heal()
		time.Sleep(5 * time.Second)
		w.Crash(a)
		p := w.Start(w.Add("c", "", "b"))
		for p.Store.Waiting() {
			time.Sleep(time.Millisecond)
		}
		if got := of(p).orders.Len(); got != n || !p.Store.Joined() {
			t.Errorf("it serves with %d of %d records", got, n)
		}
	})
}

// TestDatabaseGetsWhatItDidNotTake: it takes no secrets while some of its rows have a key that this process lacks.
func TestDatabaseGetsWhatItDidNotTake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, setUp)
		w.Database = storetest.NewDatabase()
		w.Database.RefusedKinds.Store("order", true)
		a := w.Add("a", "")
		a.IsAlone = true
		w.Start(a)
		time.Sleep(3 * time.Second)
		put(t, a, "first")
		put(t, a, "second")
		for _, want := range []string{"", "second"} {
			time.Sleep(3 * time.Second)
			w.Lock()
			saved := w.Database.Folder()
			w.Unlock()
			if got := w.Saved(saved, store.Kind{Name: "order"}).Get("k").Value; got != want {
				t.Errorf("the database has %q, want %q", got, want)
			}
			w.Database.RefusedKinds.Clear()
		}
	})
}

// TestWhatIsKeptReplacesNoOrder: an order carries an earlier one on under another key, for which a silent peer has a newer one.
func TestWhatIsKeptReplacesNoOrder(t *testing.T) {
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		earlier := store.Record{Key: "k", Version: store.Version{Number: time.Now().UnixMilli(), Step: 1}, Value: "kept"}
		w.Isolate(b)
		time.Sleep(time.Second)
		put(t, b, "newer")
		orders := of(a.Process).orders
		_, err := orders.Order(t.Context(), store.Order{Plan: store.Put(store.Record{Key: "other", Value: "x"}), Kept: func() []store.Record { return []store.Record{earlier} }})
		if got := orders.Get("k"); err != nil || got != earlier {
			t.Fatal(got, err)
		}
		wantEverywhere(t, w, "newer")
	})
}

// TestOnlyLoadBalancerOfSiteLosesFolder: its contact with itself is no peer, so its name is enough to replace it.
func TestOnlyLoadBalancerOfSiteLosesFolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, func(*storetest.Process) {})
		a, b := w.Add("a", "eu", "a", "b"), w.Add("b", "us", "a", "b")
		a.HasNoAddress, b.HasNoAddress = true, true
		s := w.Start(a).Store
		w.Start(b)
		time.Sleep(10 * time.Second)
		w.Crash(b)
		b.Folder = storetest.NewFolder()
		w.Start(b)
		time.Sleep(10 * time.Second)
		if r := s.Ask(t.Context(), store.Question{}); len(r.Answers) != 2 || len(r.Silent) > 0 {
			t.Errorf("%d answers; silent: %s", len(r.Answers), r.Silence())
		}
	})
}
