package orders

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/test/harness"
)

// The command of a cutover must not copy from a domain that only some load balancers use.
func TestOldDomainInDoubt(t *testing.T) {
	in := func(name, domain string) Answer {
		return Answer{Name: name, Plan: Plan{From: map[string]string{"api": "one", "app": domain}, HasMembers: true}}
	}
	for _, other := range []string{"two", "new"} {
		answers := []Answer{in("a", "one"), in("b", "one"), in("c", other)}
		if _, err := commonPlan(&Order{To: "new"}, answers); err == nil || !strings.Contains(err.Error(), "app, a sends the tenant to one, and c to "+other) {
			t.Errorf("%s: %v", other, err)
		}
		if plan, err := commonPlan(&Order{To: "new", Force: true}, answers); err != nil || plan.From["app"] != "one" {
			t.Errorf("%s with force: %+v, %v", other, plan, err)
		}
	}
}

func TestRefusalNamesClusterWithoutMember(t *testing.T) {
	for lacking, want := range map[string]string{"new/mgt": "no member of new/mgt is up", "new/worker": "no member of new/worker is up"} {
		answers := []Answer{{Plan: Plan{From: map[string]string{"app": "old"}, Lacking: lacking}}}
		if _, err := commonPlan(&Order{To: "new"}, answers); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestFailedCutoverLeavesThePauseAsItWas(t *testing.T) {
	f := func(pausedIn, cutoverIn string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t}
			w.World = storetest.New(t, 1, w.setUp)
			w.Add("a", "", "a")
			w.Start(w.Hosts[0])
			time.Sleep(time.Second)
			p, pause, cutover := w.processOf(w.Hosts[0]), acme(), acme()
			pause.Service, cutover.Service, cutover.To, cutover.ID = pausedIn, cutoverIn, "d1", "first"
			for _, o := range []Order{pause, cutover} {
				if _, err := p.desk.Pause(t.Context(), o); err != nil || !p.orders().Pause().Covers(o.Service) {
					t.Fatalf("%+v: %v", p.orders().Pause(), err)
				}
			}
			_, err := p.desk.Abort(t.Context(), cutover)
			if got := p.orders().Pause(); err != nil || !got.IsOn() || got.Service != pausedIn {
				t.Errorf("paused in %q, with a cutover in %q: %+v, %v", pausedIn, cutoverIn, got, err)
			}
		})
	}
	f("app", "")
	f("app", "app")
	f("", "app")
}

func TestSuspendWhileTheDiskHangs(t *testing.T) {
	harness.Thorough(t)
	w := &world{t: t}
	w.World = storetest.New(t, 1, w.setUp)
	a, b := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
	here, there := w.Start(a).Value.(*process), w.Start(b).Value.(*process)
	harness.Eventually(t, "both have joined", func() bool { return here.Store.Joined() && there.Store.Joined() })
	thaw := a.Folder.Hang()
	defer thaw()
	for _, want := range []tenant.State{tenant.Suspended, tenant.Active, tenant.Suspended} {
		r, err := here.desk.SetState(t.Context(), acme(), State{State: want})
		if err != nil || strings.Join(r.Round.Lacking(), ",") != "a" || here.orders().StateIn("app").State != want || there.orders().StateIn("app").State != want {
			t.Fatalf("%s: %+v, %v", want, r.Round, err)
		}
	}
	thaw()
	harness.Eventually(t, "the disk has returned", func() bool { return here.Store.Problems() == nil })
	if err := here.Store.Save(); err != nil || here.orders().StateIn("app").State != tenant.Suspended {
		t.Errorf("the first write has ended, and the state is %s; error: %v", here.orders().StateIn("app").State, err)
	}
}

// TestFinishLostByARestore: only the operator knows where the data is. A restore from before the cutover casts no doubt.
func TestFinishLostByARestore(t *testing.T) {
	f := func(site string, skew time.Duration, joinsLater, isRestored bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t}
			w.World = storetest.New(t, 1, w.setUp)
			a, b := w.Add("a", ""), w.Add("b", site)
			b.Skew = skew
			var backup *storetest.Folder
			start := func() {
				w.Start(b).Store.NoteRestore(0)
				time.Sleep(10 * time.Second)
				w.Lock()
				defer w.Unlock()
				backup = b.Folder.Copy()
			}
			o := acme()
			o.To, o.ID = "d1", "first"
			if joinsLater {
				a.Peers, b.Peers = []string{"a"}, []string{"a"}
			}
			if w.Start(a); !joinsLater {
				start()
			}
			time.Sleep(10 * time.Second)
			if _, err := w.processOf(a).desk.Pause(t.Context(), o); err != nil {
				t.Fatal(err)
			}
			if joinsLater {
				start()
			}
			if isRestored {
				w.Isolate(b)
				if _, err := w.processOf(b).desk.Finish(t.Context(), o); err != nil {
					t.Fatal(err)
				}
				w.Crash(b)
				w.Lock()
				b.Folder = backup
				w.Unlock()
				w.Heal()
				start()
			}
			desk := &w.processOf(a).desk
			_, err := desk.Resume(t.Context(), acme())
			if asks := err != nil && strings.Contains(err.Error(), "--finish first"); asks != isRestored || !asks && err != nil {
				t.Errorf("site %q, skew %v, joins later: %v: %v", site, skew, joinsLater, err)
			}
			if _, err := desk.Finish(t.Context(), o); (err == nil) != isRestored {
				t.Errorf("site %q, skew %v, joins later: %v: the finish: %v", site, skew, joinsLater, err)
			}
		})
	}
	f("", 0, false, true)
	f("us", 0, false, true)
	f("", -time.Hour, false, true)
	f("", 0, true, true)
	f("", time.Hour, false, false)
}

// TestResumeAfterMissedFinish: the only one that knows of the finish is gone. No refusal may keep the operator from repeating it.
func TestResumeAfterMissedFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t}
		w.World = storetest.New(t, 1, w.setUp)
		a, b := w.Add("a", "", "a"), w.Add("b", "", "a")
		w.Start(a)
		w.Start(b)
		time.Sleep(10 * time.Second)
		o := acme()
		o.To, o.ID = "d1", "cutover-1"
		if _, err := w.processOf(a).desk.Pause(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		w.Crash(b)
		if _, err := w.processOf(a).desk.Finish(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		w.Crash(a)
		w.Start(b)
		time.Sleep(10 * time.Second)
		desk := &w.processOf(b).desk
		for i, without := range [][]string{nil, nil, {"a"}} {
			resume := acme()
			resume.Without, resume.Force = without, i == 1
			if _, err := desk.Resume(t.Context(), resume); err == nil || !strings.Contains(err.Error(), "--finish cutover-1") {
				t.Errorf("without %v: %v", without, err)
			}
		}
		if _, err := desk.Finish(t.Context(), o); err != nil {
			t.Error(err)
		}
	})
}

// TestDryRunLeavesTheList: later orders would not wait for a load balancer that was taken off it, and that may serve clients.
func TestDryRunLeavesTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t}
		w.World = storetest.New(t, 1, w.setUp)
		a, b := w.Add("a", "", "a"), w.Add("b", "", "a")
		w.Start(a)
		w.Start(b)
		time.Sleep(10 * time.Second)
		w.Isolate(b)
		desk, o := &w.processOf(a).desk, acme()
		o.To, o.Without, o.DryRun = "d1", []string{"b"}, true
		if r, err := desk.Pause(t.Context(), o); err != nil || len(r.Round.Skipped) != 1 {
			t.Fatalf("the dry run: %+v, %v", r, err)
		}
		if _, err := desk.Pause(t.Context(), acme()); err == nil || !strings.Contains(err.Error(), "--without b") {
			t.Errorf("a pause after the dry run: %v", err)
		}
	})
}

// TestRepeatedOrdersAreNew: the one that is away has ended them, but earlier.
func TestRepeatedOrdersAreNew(t *testing.T) {
	repeatOrders(t, "")
	repeatOrders(t, "app")
}

func repeatOrders(t *testing.T, pausedIn string) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t}
		w.World = storetest.New(t, 1, w.setUp)
		a, b := w.Add("a", "", "a"), w.Add("b", "", "a")
		must := func(_ Result, err error) {
			t.Helper()
			if time.Sleep(10 * time.Second); err != nil {
				t.Fatal(err)
			}
		}
		without := func(name string) Order { o := acme(); o.Without = []string{name}; return o }
		pause := func(o Order) { o.Service = pausedIn; must(w.processOf(a).desk.Pause(t.Context(), o)) }
		w.Start(a)
		w.Start(b)
		must(Result{}, nil)
		pause(acme())
		must(w.processOf(a).desk.SetState(t.Context(), acme(), State{State: tenant.ReadOnly, Message: "until noon"}))
		w.Crash(a)
		must(w.processOf(b).desk.Resume(t.Context(), without("a")))
		must(w.processOf(b).desk.SetState(t.Context(), acme(), State{}))
		w.Crash(b)
		w.Start(a)
		must(Result{}, nil)
		w.processOf(a).desk.Book.RaiseState(nil, "acme", 1, tenant.ReadOnly, "import", time.Now())
		pause(without("b"))
		w.Start(b)
		must(Result{}, nil)
		for _, h := range []*storetest.Host{a, b} {
			if o := w.processOf(h).orders(); !o.IsPaused() || o.StateIn("").Message != "until noon" {
				t.Errorf("%+v", o.Decode())
			}
		}
	})
}
