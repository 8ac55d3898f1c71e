package store_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
)

// The scenes of this file are about joining and leaving the list of load balancers.

func TestNewOnesDoNotVouchForEachOther(t *testing.T) {
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		put(t, a, "suspended")
		c, d := w.Add("c", "", "a", "c", "d"), w.Add("d", "", "a", "c", "d")
		w.Isolate(a)
		s := w.Start(c).Store
		w.Start(d)
		if time.Sleep(4 * time.Second); !s.Waiting() || s.Joined() {
			t.Error("it does not wait")
		}
		if time.Sleep(2 * time.Second); s.Waiting() || s.Joined() || len(s.Problems()) != 1 {
			t.Errorf("it must serve at last, and say what it lacks: %q", s.Problems())
		}
		if wantEverywhere(t, w, "suspended"); !s.Joined() || s.Problems() != nil {
			t.Error("it has not joined")
		}
	})
}

func TestReturningOnesWaitForTheThird(t *testing.T) {
	for _, answers := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, setUp)
			a, b, c := w.Add("a", "", "a", "b", "c"), w.Add("b", "", "a", "b", "c"), w.Add("c", "", "a", "b", "c")
			for _, h := range w.Hosts {
				w.Start(h)
			}
			time.Sleep(5 * time.Second)
			w.Crash(b)
			w.Crash(c)
			put(t, a, "revoked")
			if w.Isolate(a); answers {
				time.AfterFunc(time.Second, w.Heal)
			}
			w.Start(b)
			p, began := w.Start(c), time.Now()
			for p.Store.Waiting() && time.Since(began) < time.Minute {
				time.Sleep(time.Millisecond)
			}
			if got := of(p).orders.Get("k").Value; (got == "revoked") != answers || time.Since(began) > 3*time.Second {
				t.Errorf("it serves after %v, with the order %q", time.Since(began), got)
			}
		})
	}
}

func TestWaitOutlastsBreakInCopy(t *testing.T) {
	for _, resumes := range []bool{true, false} {
		scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
			const count = 50
			w.Crash(b)
			for i := range count {
				of(a.Process).orders.Take(store.Here, store.Record{Key: fmt.Sprint(i), Version: store.Version{Number: time.Now().UnixMilli()}, Value: "revoked"})
			}
			w.Distance.Store(int64(800 * time.Millisecond))
			p, began := w.Start(b), time.Now()
			time.Sleep(2100 * time.Millisecond)
			w.Isolate(a)
			w.Distance.Store(0)
			if time.Sleep(time.Second); resumes {
				w.Heal()
			}
			for p.Store.Waiting() && time.Since(began) < time.Minute {
				time.Sleep(time.Millisecond)
			}
			if got := of(p).orders.Len(); (got == count) != resumes || time.Since(began) > 5*time.Second {
				t.Errorf("it serves after %v, with %d orders", time.Since(began), got)
			}
		})
	}
}

func TestOnlyThoseLeaveThatNobodyHasConfigured(t *testing.T) {
	for _, configured := range []bool{true, false} {
		scene(t, configured, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
			w.Isolate(b)
			put(t, b, "only b has this")
			w.Heal()
			heir := b.Process.Store.Stop(t.Context(), func(context.Context, string) error { return nil })
			w.Crash(b)
			if !configured {
				w.Lock()
				w.Hosts = w.Hosts[:1]
				w.Unlock()
			}
			r := a.Process.Store.Ask(t.Context(), store.Question{})
			if (heir == "") != configured || slices.Contains(r.Lacking(), "b") != configured || of(a.Process).orders.Get("k").Key == "" {
				t.Errorf("configured %v: heir %q, lacking %v", configured, heir, r.Lacking())
			}
		})
	}
}

func TestPodLeavesToHeirThatHasNotJoined(t *testing.T) {
	for pod, want := range map[string]string{"c/ns/b/1": "a", "": ""} {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, setUp)
			a, b := w.Add("a", "eu"), w.Add("b", "eu")
			w.Add("never up", "us")
			b.Pod = pod
			s, node := w.Start(a).Store, w.Start(b).Node
			time.Sleep(6 * time.Second)
			put(t, b, "suspended")
			heir := b.Process.Store.Stop(t.Context(), func(context.Context, string) error { return nil })
			w.Crash(b)
			time.Sleep(6 * time.Second)
			if entry, _ := s.Balancer(node); heir != want || (entry.Heir == a.Process.Node) != (want != "") {
				t.Errorf("pod %q: heir %q, entry %+v", pod, heir, entry)
			}
			if s.Joined() || len(s.Problems()) == 0 || of(a.Process).orders.Get("k").Key == "" {
				t.Errorf("pod %q: the heir must have the order, and still say that it may lack others", pod)
			}
		})
	}
}

// TestPeerThatComesDuringTheWaitInherits: the database stays down.
func TestPeerThatComesDuringTheWaitInherits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, setUp)
		w.Database = storetest.NewDatabase()
		a, b := w.Add("a", ""), w.Add("b", "")
		s := w.Start(a).Store
		w.Start(b)
		time.Sleep(3 * time.Second)
		w.Lock()
		w.Database.IsDown = true
		w.Unlock()
		put(t, a, "revoked")
		readyAt := time.Now().Add(3 * time.Second)
		heir := s.Stop(t.Context(), func(_ context.Context, heir string) error {
			if heir == store.DatabaseHeir || time.Now().Before(readyAt) {
				return errors.New("not yet")
			}
			return nil
		})
		if heir != "b" {
			t.Errorf("the heir is %q", heir)
		}
	})
}

// TestLastOneWaitsForTheDatabase: its folder can end with it.
func TestLastOneWaitsForTheDatabase(t *testing.T) {
	for staysDown, want := range map[bool]string{false: store.DatabaseHeir, true: ""} {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, setUp)
			w.Database = storetest.NewDatabase()
			setDown := func(is bool) {
				w.Lock()
				defer w.Unlock()
				w.Database.IsDown = is
			}
			a := w.Add("a", "")
			a.IsAlone = true
			s := w.Start(a).Store
			time.Sleep(3 * time.Second)
			setDown(true)
			put(t, a, "revoked")
			setDown(staysDown)
			began := time.Now()
			if heir := s.Stop(t.Context(), func(context.Context, string) error { return nil }); heir != want || time.Since(began) > 10*time.Second {
				t.Errorf("down %v: the heir is %q after %v", staysDown, heir, time.Since(began))
			}
		})
	}
}

func TestOneFailureLeavesNobodyWithoutHeir(t *testing.T) {
	scene(t, false, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		stopped, stop := context.WithCancel(t.Context())
		stop()
		b.Process.Store.Ask(stopped, store.Question{}) // as a part that stops earlier can do
		errs := []error{errors.New("a file has just been replaced"), nil}
		heir := b.Process.Store.Stop(t.Context(), func(context.Context, string) (err error) {
			err, errs = errs[0], errs[1:]
			return err
		})
		if heir != "a" {
			t.Errorf("the heir is %q", heir)
		}
	})
}

// TestStopSaysWhyItHasNoHeir: a second try that could not begin hides nothing.
func TestStopSaysWhyItHasNoHeir(t *testing.T) {
	for want, happen := range map[string]func(ctx context.Context, w *storetest.World, a *storetest.Host){
		"the time has run out: a: copy failed": func(ctx context.Context, _ *storetest.World, _ *storetest.Host) { <-ctx.Done() },
		`"a: copy failed`: func(_ context.Context, w *storetest.World, a *storetest.Host) {
			w.Crash(a)
			time.Sleep(5 * time.Second)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			w := storetest.New(t, 1, setUp)
			a, b := w.Add("a", ""), w.Add("b", "")
			b.Log = zerolog.New(zerolog.SyncWriter(&log))
			w.Start(a)
			w.Start(b)
			time.Sleep(3 * time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			heir := b.Process.Store.Stop(ctx, func(ctx context.Context, _ string) error {
				happen(ctx, w, a)
				return errors.New("copy failed")
			})
			if synctest.Wait(); heir != "" || !strings.Contains(log.String(), want) {
				t.Errorf("heir %q, want %s in %s", heir, want, &log)
			}
		})
	}
}

func TestReturnWithoutPeersWaitsForTheDatabase(t *testing.T) {
	f := func(isDown bool, want string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, setUp)
			w.Database = storetest.NewDatabase()
			a, b := w.Add("a", ""), w.Add("b", "")
			a.IsAlone, b.IsAlone = true, true
			w.Start(a)
			time.Sleep(3 * time.Second)
			w.Crash(a)
			w.Start(b)
			time.Sleep(3 * time.Second)
			put(t, b, "revoked")
			w.Crash(b)
			w.Lock()
			w.Database.IsDown = isDown
			w.Unlock()
			p, began := w.Start(a), time.Now()
			for p.Store.Waiting() && time.Since(began) < time.Minute {
				time.Sleep(time.Millisecond)
			}
			if got := of(p).orders.Get("k").Value; got != want || time.Since(began) > 3*time.Second {
				t.Errorf("down %v: it serves after %v, with the order %q", isDown, time.Since(began), got)
			}
		})
	}
	f(false, "revoked")
	f(true, "")
}

// TestOnlyARunningProcessReturns: one that starts has nothing from the time in which it was off the list.
func TestOnlyARunningProcessReturns(t *testing.T) {
	for _, c := range []struct {
		isForgotten, restarts bool
		want                  int32
	}{{true, false, 1}, {true, true, 0}, {false, false, 0}} {
		var returns atomic.Int32
		count := func(p *storetest.Process) { setUp(p); p.OnReturn = func() { returns.Add(1) } }
		scene(t, true, count, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
			if w.Isolate(b); c.isForgotten {
				if _, err := a.Process.Store.Forget(t.Context(), "b", nil); err != nil {
					t.Fatal(err)
				}
			}
			if c.restarts {
				w.Crash(b)
				w.Start(b)
			}
			w.Heal()
			time.Sleep(10 * time.Second)
			if got := returns.Load(); got != c.want || !b.Process.Store.Joined() {
				t.Errorf("%+v: %d calls, joined: %v", c, got, b.Process.Store.Joined())
			}
		})
	}
}

func TestNewFoldersDecideNothingWhileTheOldOneIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, setUp)
		a, b, c := w.Add("a", "eu", "a", "b"), w.Add("b", "eu", "a", "b"), w.Add("c", "us", "a") // c can know of b only by the list
		give := func(owner string) error {
			return of(c.Process).ids.Decide(t.Context(), "1", "", func(old store.Record) (string, error) {
				if old.Key != "" {
					return "", store.ErrTaken
				}
				return owner, nil
			})
		}
		for _, h := range w.Hosts {
			w.Start(h)
		}
		if err := give("first"); err != nil {
			t.Fatalf("in a new installation: %v", err)
		}
		for _, h := range w.Hosts {
			w.Crash(h)
		}
		a.Folder, c.Folder = storetest.NewFolder(), storetest.NewFolder()
		w.Start(a)
		w.Start(c)
		time.Sleep(6 * time.Second)
		if _, isSilent := errors.AsType[*store.SilentError](give("second")); !isSilent {
			t.Error("c has not missed b")
		}
		w.Start(b)
		time.Sleep(3 * time.Second)
		if err := give("third"); err != store.ErrTaken || of(c.Process).ids.Get("1").Value != "first" {
			t.Errorf("with b: %v, %+v", err, of(c.Process).ids.Get("1"))
		}
	})
}

// TestNamesakeAtAnotherAddress: the silent one can be cut off and still serve, unless it is a pod.
func TestNamesakeAtAnotherAddress(t *testing.T) {
	for pod, want := range map[string][]string{"": {"b"}, "cluster/ns/b": nil} {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, setUp)
			a, old := w.Add("a", "eu"), w.Add("b", "eu", "a")
			old.Pod = pod
			s := w.Start(a).Store
			w.Start(old)
			time.Sleep(6 * time.Second)
			w.Crash(old)
			next := w.Add("c", "eu", "a")
			next.ListedAs = "b"
			w.Start(next)
			time.Sleep(6 * time.Second)
			r := s.Ask(t.Context(), store.Question{})
			if !slices.Equal(r.Lacking(), want) || !next.Process.Store.Joined() || strings.Contains(r.Silence(), "peers forget b-") != (pod == "") {
				t.Errorf("pod %q: it misses %q", pod, r.Silence())
			}
		})
	}
}

func TestAnAddressThatOnlyAnotherHasIsMissed(t *testing.T) {
	for _, scene := range []struct {
		site       string
		isRestored bool
	}{{"eu", false}, {"us", false}, {"us", true}} {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, setUp)
			a, c := w.Add("a", "eu"), w.Add("c", scene.site, "a")
			a.Peers = []string{"a", "b"}
			if scene.isRestored { // from a time without b
				w.Start(a).Store.NoteRestore(0)
				time.Sleep(3 * time.Second)
				w.Crash(a)
			}
			b := w.Add("b", "eu", "a", "b")
			w.Start(a)
			s := w.Start(c).Store
			time.Sleep(6 * time.Second)
			if lacking := s.Ask(t.Context(), store.Question{}).Lacking(); !slices.Equal(lacking, []string{"b"}) {
				t.Errorf("%+v: it misses %q", scene, lacking)
			}
			if !slices.ContainsFunc(s.Standings(), func(b store.Standing) bool { return b.Name == "b" }) {
				t.Errorf("%+v: it expects %+v", scene, s.Standings())
			}
			if err := s.Ask(t.Context(), store.Question{Without: []string{"b"}}).Err(); err != nil {
				t.Errorf("%+v, without b: %v", scene, err)
			}
			w.Start(b)
			time.Sleep(3 * time.Second)
			if r := s.Ask(t.Context(), store.Question{}); r.Err() != nil || len(r.Answers) != 3 {
				t.Errorf("%+v, with b: %+v", scene, r)
			}
		})
	}
}

func TestNewPeersJoinThatReachOnlyOneOther(t *testing.T) {
	for name, peers := range map[string][]string{"one address": {"a"}, "a blocked link": {"a", "b", "c"}} {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, setUp)
			w.Add("a", "eu", "a", "b", "c")
			b, c := w.Add("b", "eu", peers...), w.Add("c", "eu", peers...)
			b.Cut[c], c.Cut[b] = true, true
			for _, h := range w.Hosts {
				w.Start(h)
				time.Sleep(time.Second / 2)
			}
			time.Sleep(5 * time.Second)
			for _, h := range w.Hosts {
				if !h.Process.Store.Joined() {
					t.Errorf("%s, %s: %q", name, h.Name, h.Process.Store.Problems())
				}
			}
		})
	}
}

type onlyContact struct {
	store.Network
	contact store.Contact
}

func (n onlyContact) Contacts() []store.Contact { return []store.Contact{n.contact} }

// One that has left can return behind a firewall, and serve. Only gossip then tells of it.
func TestReturnThatOnlyGossipSees(t *testing.T) {
	f := func(c store.Contact, isMissed bool) {
		t.Helper()
		c.Address, c.Problem = "10.0.0.2:7947", "it cannot be reached"
		s := store.New(store.Options{Self: func() store.Balancer { return store.Balancer{Node: "a-1"} }, Network: onlyContact{contact: c}})
		s.Import(store.Balancer{Node: "b-1", Name: "b", Address: c.Address, End: store.Left}, time.Now())
		if all := s.Standings(); slices.ContainsFunc(all, func(b store.Standing) bool { return !b.IsSelf }) != isMissed {
			t.Errorf("with %+v it expects %+v", c, all)
		}
	}
	f(store.Contact{}, true)
	f(store.Contact{Node: "b-1"}, false) // gossip has not given it up yet
	f(store.Contact{IsDown: true}, true) // a firewall can refuse too
}

func TestStopAwaitsSlowCopy(t *testing.T) {
	scene(t, false, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		const count = 100
		w.Distance.Store(int64(750 * time.Millisecond))
		for i := range count {
			of(b.Process).orders.Take(store.Here, store.Record{Key: fmt.Sprint(i), Version: store.Version{Number: time.Now().UnixMilli()}, Value: strings.Repeat("x", 50<<10)})
		}
		began := time.Now()
		heir := b.Process.Store.Stop(t.Context(), func(context.Context, string) error { return nil })
		if got := of(a.Process).orders.Len(); heir != "a" || got != count || time.Since(began) < 7*time.Second {
			t.Errorf("after %v, the heir %q has %d orders", time.Since(began), heir, got)
		}
	})
}
