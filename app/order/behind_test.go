package order

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// ballast is a kind whose records only make a copy long.
const ballast = "ballast"

// cutOffPair starts two peers that have the tenant acme with the ID 1, and separates them.
func cutOffPair(t *testing.T) (w *storetest.World, a, b *Call) { return cutOffSites(t, "", "") }

func cutOffSites(t *testing.T, ofA, ofB string) (w *storetest.World, a, b *Call) {
	w = storetest.New(t, 1, func(p *storetest.Process) {
		e := storedTenantsIn(t, p.Store)
		e.Add(tokens(), blocks(), Kind{Records: func(*Env) store.Kind { return store.Kind{Name: ballast} }})
		p.Store.Handle(orders.Topic, func(context.Context, []byte) ([]byte, error) { return []byte("{}"), nil })
		p.Value = &Call{Context: p.Ctx, Env: e}
	})
	first, second := w.Add("a", ofA, "a", "b"), w.Add("b", ofB, "a", "b")
	a, b = w.Start(first).Value.(*Call), w.Start(second).Value.(*Call)
	time.Sleep(2 * time.Second)
	mustRun(t, a, "POST /tenants", "name=acme id=1")
	w.Isolate(second)
	return w, a, b
}

// mustRun calls a route, with parameters as NAME=VALUE.
func mustRun(t *testing.T, c *Call, route, params string) Response {
	t.Helper()
	r, err := runRoute(c, route, params)
	if err != nil {
		t.Fatalf("%s %s: %v", route, params, err)
	}
	return r
}

func runRoute(c *Call, route, params string) (Response, error) {
	method, path, _ := strings.Cut(route, " ")
	ops, values := slices.Concat(c.Ops(), signUps().Ops, tenants().Ops), map[string]string{}
	for param := range strings.FieldsSeq(params) {
		name, value, _ := strings.Cut(param, "=")
		values[name] = value
	}
	op := ops[slices.IndexFunc(ops, func(op *Op) bool { return op.Method == method && op.Path == "/api/v1"+path })]
	return op.Run(&Call{Context: c.Context, Env: c.Env, Param: func(p Param) string { return values[p.Name] }, Has: func(p Param) bool { return values[p.Name] != "" }})
}

// healSoon lets the peers meet while the next call runs, as they do when a process continues after a pause.
func healSoon(w *storetest.World) { time.AfterFunc(300*time.Millisecond, w.Heal) }

const renameRoute = "PATCH /tenants/{tenant}"

// TestOrderAtPeerThatIsBehind: it is for the tenant that has the name now.
func TestOrderAtPeerThatIsBehind(t *testing.T) {
	harness.Thorough(t)
	for route, isRight := range map[string]func(*Call, Response) bool{
		"POST /tenants/{tenant}/state": func(c *Call, _ Response) bool {
			return c.Book.Of([]byte("acme"), 2).StateIn("").State == tenant.Suspended && c.Book.Of([]byte("bolt"), 1).StateIn("").State == tenant.Active
		},
		"DELETE /tenants/{tenant}": func(c *Call, _ Response) bool { return c.Stored.WasDeleted(2) && c.Stored.WithID(1).Exists() },
		"POST /tokens":             func(_ *Call, r Response) bool { return r.(*NewToken).TenantID == 2 },
		"POST /blocks":             func(c *Call, _ Response) bool { return slices.Equal(idsWithBlocks(c.Env, "acme"), []tenant.ID{2}) },
	} {
		for _, meet := range []func(*testing.T, *storetest.World, *Call, *Call){func(_ *testing.T, w *storetest.World, _, _ *Call) { healSoon(w) }, beginSlowCopy} {
			synctest.Test(t, func(t *testing.T) {
				w, a, b := nameChangesHands(t)
				meet(t, w, a, b)
				const params = "tenant=acme state=suspended name=ci address=192.0.2.1"
				r, err := runRoute(b, route, params)
				for try := 0; err != nil && StatusOf(err) == http.StatusServiceUnavailable && try < 10; try++ { // as commands do
					r, err = runRoute(b, route, params)
				}
				if err != nil {
					t.Fatal(err)
				}
				if time.Sleep(20 * time.Second); !isRight(a, r) {
					t.Errorf("%s is for the former owner of the name: %+v", route, r)
				}
			})
		}
	}
}

// TestNameBehindBacklog: no process is new, so the name changes hands twice in changes, each time after many others.
func TestNameBehindBacklog(t *testing.T) {
	harness.Thorough(t)
	f := func(sites [2]string, wasCutOff bool, narrowness, after time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			w, a, b := cutOffSites(t, sites[0], sites[1])
			const free = "bolt" // a bill for it would be that of its last owner
			if w.Narrowness.Store(int64(narrowness)); !wasCutOff {
				w.Heal()
				time.Sleep(5 * time.Second)
			}
			for id := 2; id <= 3; id++ {
				addBallast(a, id*1000, 100)
				mustRun(t, a, renameRoute, "tenant=acme name=former"+strconv.Itoa(id))
				mustRun(t, a, "POST /tenants", "name=acme id="+strconv.Itoa(id))
			}
			addBallast(a, 4000, 100)
			mustRun(t, a, "POST /tenants", "name="+free+" id=4")
			w.Heal()
			time.Sleep(after)
			for i, name := range []string{"acme", free} {
				for try := 0; b.CatchUpOnNames(b, name) != nil; try++ {
					if try == 50 {
						t.Fatal("it stays behind")
					}
				}
				if id := b.Stored.Named(name).ID; id != tenant.ID(3+i) {
					t.Errorf("sites %q, cut off %t, %v a byte, after %v: an order or a bill for %s would be for tenant %d", sites, wasCutOff, narrowness, after, name, id)
				}
			}
		})
	}
	for _, sites := range [][2]string{{"", ""}, {"eu", "us"}} {
		for _, narrowness := range []time.Duration{20 * time.Microsecond, 150 * time.Microsecond} {
			for _, after := range []time.Duration{0, 3 * time.Second, 12 * time.Second} {
				f(sites, true, narrowness, after)
				f(sites, false, narrowness, after)
			}
		}
	}
}

// TestOrderAfterCopyHasBroken: it waits until the other one counts as cut off, and no longer.
func TestOrderAfterCopyHasBroken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := nameChangesHands(t)
		beginSlowCopy(t, w, a, b)
		if time.Sleep(3 * time.Second); !b.isAnybodyCutOff() {
			t.Error("what it lacks seems not to exist")
		}
		w.Crash(w.Hosts[0])
		if err := b.CatchUpOnNames(b, "acme"); StatusOf(err) != http.StatusServiceUnavailable {
			t.Errorf("just after the break: %v", err)
		}
		if time.Sleep(10 * time.Second); b.CatchUpOnNames(b, "acme") != nil {
			t.Error("a lone survivor gives no orders")
		}
	})
}

// TestOrderWhereOnlyTheOtherSiteCanCall: its signs of life must not keep the order waiting for ever.
func TestOrderWhereOnlyTheOtherSiteCanCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := cutOffSites(t, "eu", "us")
		mustRun(t, a, renameRoute, "tenant=acme name=bolt")
		mustRun(t, a, "POST /tenants", "name=acme id=2")
		w.Lock()
		w.Hosts[1].CannotCall = true
		w.Unlock()
		w.Heal()
		time.Sleep(time.Minute)
		began := time.Now()
		mustRun(t, b, "DELETE /tenants/{tenant}", "tenant=acme")
		if took := time.Since(began); !b.Stored.WasDeleted(2) || took > 15*time.Second {
			t.Errorf("after %v, acme is %+v", took, b.Stored.Named("acme"))
		}
	})
}

// TestNameBehindBacklogOfPeer: only that peer reaches the other site.
func TestNameBehindBacklogOfPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, _ := cutOffSites(t, "us", "eu")
		w.Heal()
		third := w.Add("c", "eu", "b")
		c := w.Start(third).Value.(*Call)
		time.Sleep(10 * time.Second)
		w.Lock()
		third.Cut[w.Hosts[0]], w.Hosts[0].Cut[third] = true, true
		w.Unlock()
		time.Sleep(20 * time.Second)
		if err := c.CatchUpOnNames(c, "acme"); err != nil {
			t.Fatal("without a backlog: ", err)
		}
		w.Narrowness.Store(int64(20 * time.Microsecond))
		addBallast(a, 0, 400)
		mustRun(t, a, renameRoute, "tenant=acme name=bolt")
		mustRun(t, a, "POST /tenants", "name=acme id=2")
		for try := 0; c.CatchUpOnNames(c, "acme") != nil; try++ {
			if time.Sleep(time.Second); try == 100 {
				t.Fatal("it stays behind")
			}
		}
		if c.Stored.Named("acme").ID == 1 {
			t.Error("an order would be for the former tenant")
		}
	})
}

func addBallast(c *Call, first, count int) {
	for i := first; i < first+count; i++ {
		c.Table(ballast).Take(store.Here, store.Record{Key: strconv.Itoa(i), Version: store.Version{Number: 1}, Value: strings.Repeat("x", 4<<10)})
	}
}

// nameChangesHands is cutOffPair, after which acme gets the ID 2 at a. That then has a new process, so the peers must compare all records.
func nameChangesHands(t *testing.T) (w *storetest.World, a, b *Call) {
	w, a, b = cutOffPair(t)
	mustRun(t, a, renameRoute, "tenant=acme name=bolt")
	mustRun(t, a, "POST /tenants", "name=acme id=2")
	return w, w.Upgrade(w.ProcessOf(w.Hosts[0])).Value.(*Call), b
}

// beginSlowCopy lets the peers meet for a copy of about half a minute. Both have changes, and those of b are the later ones.
func beginSlowCopy(t *testing.T, w *storetest.World, a, b *Call) {
	addBallast(a, 0, 400)
	mustRun(t, b, "POST /tenants", "name=late id=3")
	w.Narrowness.Store(int64(20 * time.Microsecond))
	w.Heal()
	time.Sleep(2 * time.Second)
}

func TestPeerThatIsAheadAwaitsNoCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := nameChangesHands(t)
		beginSlowCopy(t, w, a, b)
		mustRun(t, a, "POST /tenants/{tenant}/state", "tenant=acme state=suspended")
		if a.Stored.Named("late").Exists() {
			t.Error("the order has waited for the end of the copy")
		}
	})
}

// TestNameChangesHandsWhilePauseWaits: a pause waits longer for a silent peer than the look at its name does.
func TestNameChangesHandsWhilePauseWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, b := nameChangesHands(t)
		time.AfterFunc(2*time.Second, w.Heal)
		if _, err := runRoute(b, "POST /tenants/{tenant}/pause", "tenant=acme"); err == nil || !strings.Contains(err.Error(), "has lost it meanwhile") {
			t.Errorf("got %v, and these are paused: %v", err, b.Book.Paused())
		}
	})
}

// TestRenameRepeatedAtPeerThatIsBehind: a call without a response can be repeated at any load balancer.
func TestRenameRepeatedAtPeerThatIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := cutOffPair(t)
		mustRun(t, a, renameRoute, "tenant=acme name=bolt")
		healSoon(w)
		if r := mustRun(t, b, renameRoute, "tenant=acme name=bolt").(*TenantResult); r.Name != "bolt" {
			t.Errorf("%+v", r)
		}
	})
}

// TestTokenForNameWithNewOwner: one that is made in a partition must not show the new owner the usage of the former one.
func TestTokenForNameWithNewOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := cutOffPair(t)
		create := func(name string) string {
			time.Sleep(time.Second)
			defer time.Sleep(time.Second)
			return mustRun(t, b, "POST /tokens", "tenant=acme name="+name).(*NewToken).Secret
		}
		before := create("before")
		mustRun(t, a, renameRoute, "tenant=acme name=bolt")
		after := create("after")
		w.Heal()
		expect := func(wantAfter bool) {
			t.Helper()
			time.Sleep(2 * time.Second)
			for _, c := range []*Call{a, b} {
				for secret, want := range map[string]bool{before: true, after: wantAfter} {
					token, _ := c.FindToken(sha256.Sum256([]byte(secret)))
					if f := c.Router.Table().Tenants().Peek("bolt"); token.IsOf(c.Env, &f) != want {
						t.Errorf("token %q counts for the renamed tenant: want %t", token.Name, want)
					}
				}
			}
		}
		expect(true)
		mustRun(t, a, "POST /tenants", "name=acme id=2")
		expect(false)
		mustRun(t, a, renameRoute, "tenant=acme name=core")
		expect(false)
	})
}

// TestChangeAfterHandOverIsNotConfirmed: a call can have waited since before the stop, and the heir has taken all without it.
func TestChangeAfterHandOverIsNotConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := cutOffPair(t)
		w.Heal()
		third := w.Add("c", "", "a", "b")
		c := w.Start(third).Value.(*Call)
		time.Sleep(6 * time.Second)
		if c.Store.Stop(c, func(context.Context, string) error { return nil }) == "" {
			t.Fatal("it has no heir")
		}
		w.Isolate(third)
		for _, route := range []string{"POST /tenants/{tenant}/state", "POST /tenants", "POST /blocks"} {
			_, err := runRoute(c, route, "tenant=acme state=suspended name=bolt id=7 address=192.0.2.1")
			if r, is := errors.AsType[*Refusal](err); !is || r.Status != http.StatusServiceUnavailable {
				t.Errorf("%s: %v", route, err)
			}
		}
	})
}

func TestNamesakeHidesNobodyWhoIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, _ := cutOffPair(t)
		next := w.Add("c", "", "a")
		next.ListedAs = "b"
		w.Start(next)
		w.Isolate(w.Hosts[1])
		if time.Sleep(6 * time.Second); !a.isAnybodyCutOff() {
			t.Errorf("nobody is away: %+v", a.Store.Standings())
		}
	})
}

func TestNewFolderMissesThoseItHasNotMet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := cutOffPair(t)
		w.Crash(w.Hosts[0])
		w.Crash(w.Hosts[1])
		c := w.Start(w.Add("c", "", "a", "b")).Value.(*Call)
		time.Sleep(10 * time.Second)
		if _, err := runRoute(c, "DELETE /tokens/{name}", "name=t"); err == nil || !strings.Contains(err.Error(), "away can have it") {
			t.Error(err)
		}
	})
}
