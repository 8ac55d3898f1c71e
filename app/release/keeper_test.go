package release

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/standby"
	"jetway/app/usage"
	"jetway/balancer"
	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// configure gives a service the domains blue, green and empty. The first two have a member, and shared has all tenants.
func configure(shared string) (balancer.Config, []balancer.Member) {
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}}, nil)
	resolver, _ := tenant.NewResolver(tenant.Config{}, list)
	routing := balancer.Config{Tenants: resolver, Listeners: []balancer.Listener{{Name: "http", PublicPort: 80}}}
	var members []balancer.Member
	for _, domain := range []string{"blue", "green", "empty"} {
		c := balancer.ClusterConfig{Service: "shop", Key: balancer.ClusterID{Domain: domain, SubDomain: balancer.DefaultSubDomain}, Hosts: []string{"a.test"}, Balance: "round_robin"}
		if domain == shared {
			c.TenantRanges, _ = tenant.ParseRanges("*")
		}
		routing.Clusters, members = append(routing.Clusters, c), append(members, balancer.Member{ID: domain, Domain: domain, Host: "127.0.0.1", HTTP: 80, Weight: 1})
	}
	return routing, members[:2]
}

func keeperWith(t *testing.T, s *store.Store) *Keeper {
	routing, members := configure("blue")
	router, _ := balancer.NewRouter(routing, balancer.Options{})
	router.SetMembers(members)
	mesh, err := standby.New(standby.Config{}, standby.OwnIdentity{NodeID: "a"}, standby.Options{Status: func() standby.Status { return standby.Status{Ready: true} }}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	k := New(Options{Router: router, Peers: mesh, Store: s, Usage: usage.New(usage.Options{Meter: meter.New(time.Now()), Peers: mesh, Store: s}), Log: zerolog.Nop(),
		Site: func() string { return "" }, Ready: func() bool { return true }})
	mesh.Share("progress", &k.Reports)
	return k
}

func newKeeper(t *testing.T, dir string) *Keeper {
	k, folder := keeperWith(t, store.New(store.Options{})), &store.Folder{Path: dir}
	t.Cleanup(folder.Close)
	k.Store.Load(folder)
	return k
}

func (k *Keeper) domainOfAcme() string {
	table := k.Router.Table()
	hosts := slices.DeleteFunc(table.HostsOf("shop"), func(h *balancer.Host) bool { return h.Pattern == "mgt.test" })
	return table.PlaceOf(hosts[0], new(table.Tenants().Peek("acme"))).Cluster.Config.Key.Domain
}

func TestAbortNamesWhatIsLost(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	routing, members := configure("blue")
	routing.Clusters[1].Listeners = []string{"http"}
	k.Router, _ = balancer.NewRouter(routing, balancer.Options{})
	k.Router.SetMembers(members)
	if _, _, err := k.Start(t.Context(), Order{Service: "shop", To: "green", Percent: 100}); err != nil {
		t.Fatal(err)
	}
	if s, _, err := k.Abort(t.Context(), Order{Service: "shop"}); err != nil || !strings.Contains(fmt.Sprint(s), "lets more clients in") {
		t.Errorf("%+v, %v", s, err)
	}
}

// TestGoingBackSaysHowToEnd: the advice for a finished release would make the bad version the only one.
func TestGoingBackSaysHowToEnd(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	f := func(err error, want string) {
		t.Helper()
		if got := k.Statuses()[0].Notes; err != nil || len(got) != 1 || !strings.Contains(got[0], want) {
			t.Fatalf("%q, %v; want %q", got, err, want)
		}
	}
	if err := startRelease(t, 100)(k); err != nil {
		t.Fatal(err)
	}
	f(finishRelease(t)(k), "move its members to blue")
	_, _, err := k.Start(t.Context(), Order{Service: "shop", To: "blue", Percent: 100})
	f(err, `run "jetway release finish shop" before you remove green`)
	_, _, err = k.Abort(t.Context(), Order{Service: "shop"})
	f(err, "move its members to blue")
}

// TestOwnStepsNameWhatIsLost: also a protection that the old domain has got after the start.
func TestOwnStepsNameWhatIsLost(t *testing.T) {
	for protected, verdict := range []Verdict{Unclear, Worse} {
		k := newKeeper(t, t.TempDir())
		var log strings.Builder
		k.Log = zerolog.New(&log)
		if _, _, err := k.Start(t.Context(), Order{Service: "shop", To: "green", Steps: []float64{50, 100}}); err != nil || k.Warnings() != nil {
			t.Fatal(err, k.Warnings())
		}
		routing, members := configure("blue")
		routing.Clusters[protected].Listeners = []string{"http"}
		k.Router, _ = balancer.NewRouter(routing, balancer.Options{})
		k.Router.SetMembers(members)
		r, _ := k.record("shop")
		said := ""
		if verdict == Worse {
			k.act(t.Context(), &watch{}, r, Progress{Verdict: verdict, Detail: "errors"})
			said = log.String()
		} else if s, _, err := k.Advance(t.Context(), Order{Service: "shop"}); err == nil {
			said = fmt.Sprint(s.Notes)
		}
		if want := "has listeners"; !strings.Contains(said, want) || !strings.Contains(fmt.Sprint(k.Warnings()), want) {
			t.Errorf("%s: %s, %q", verdict, said, k.Warnings())
		}
	}
}

// TestStepWaitsForUnreachedPeer: the new version may fail the tenants that use it.
func TestStepWaitsForUnreachedPeer(t *testing.T) {
	k, ctx := newKeeper(t, t.TempDir()), t.Context()
	k.Unreached = func() []string { return []string{"c"} }
	if _, _, err := k.Start(ctx, Order{Service: "shop", To: "green", Steps: []float64{50, 100}, Every: time.Minute}); err != nil {
		t.Fatal(err)
	}
	r, _ := k.record("shop")
	w := &watch{judge: newJudge(r.From, r.To, warmUpMax), figures: k.Usage.Watch(meter.Query{})}
	if p := k.lookAt(ctx, w, r); p.Verdict != Unclear || !strings.Contains(p.Detail, "c is alive") {
		t.Errorf("%s: %s", p.Verdict, p.Detail)
	}
	f := func(sinceReturn time.Duration, want float64) {
		t.Helper()
		w.lookedAt = time.Now().Add(time.Hour)
		w.incompleteAt = w.lookedAt.Add(-sinceReturn)
		k.act(ctx, w, r, Progress{Verdict: Good})
		if now, _ := k.record("shop"); now.Percent() != want {
			t.Errorf("%v after the peer has returned: at %v%%, want %v", sinceReturn, now.Percent(), want)
		}
	}
	f(time.Second, 50)
	f(time.Minute, 100)
}

// TestOrders plays blue to green and back, with wrong orders and restarts between.
func TestOrders(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	k := newKeeper(t, dir)
	f := func(do func(*Keeper, context.Context, Order) (Status, store.Round, error), o Order, want string) {
		t.Helper()
		o.Service = "shop"
		s, _, err := do(k, ctx, o)
		k = newKeeper(t, dir)
		if got := fmt.Sprint(k.domainOfAcme(), " ", s.State, " ", s.Percent, " ", err); !strings.Contains(got, want) {
			t.Fatalf("%+v: %s, expected %s", o, got, want)
		}
	}
	start, advance, abort, finish := (*Keeper).Start, (*Keeper).Advance, (*Keeper).Abort, (*Keeper).Finish
	f(abort, Order{}, "has no release")
	f(start, Order{To: "green"}, "would take no tenant")
	f(start, Order{To: "empty", Percent: 1}, "no member of empty")
	f(start, Order{To: "blue", Percent: 1}, "already in blue")
	f(start, Order{To: "green", From: "other", Percent: 1}, `no domain "other"`)
	f(start, Order{To: "green", Steps: []float64{10, 10}}, "rising")
	f(start, Order{To: "green", Percent: 0.001}, "decimal places")
	f(start, Order{To: "green", Tenants: []string{"acne"}}, "unknown")
	f(start, Order{To: "green", Plans: []string{"gold"}}, `no plan "gold"`)
	f(start, Order{To: "green", Percent: 100, DryRun: true}, "blue running 100 <nil>")
	f(start, Order{To: "green", Steps: []float64{0, 20}, Tenants: []string{"ACME"}}, "green running 0 <nil>")
	f(start, Order{To: "green", Percent: 1}, "already has a release")
	f(advance, Order{}, "green running 20 <nil>")
	f(advance, Order{}, "no further step")
	f(advance, Order{Percent: 10}, "already has 20%")
	f(abort, Order{}, "blue aborted 20 <nil>")
	f(finish, Order{}, "was taken back")
	f(start, Order{To: "green", Percent: 0.01}, "blue running")
	f(finish, Order{}, "green finished 100 <nil>")
	f(abort, Order{}, "--from green --to blue --percent 100")
	f(start, Order{From: "blue", To: "green", Percent: 1}, "begin there")
	f(start, Order{To: "blue", Percent: 100}, "blue running 100 <nil>")
	f(abort, Order{}, "green aborted")
	f(start, Order{To: "blue", Percent: 0.01}, "green running")
	f(finish, Order{}, "blue finished")
	f(start, Order{To: "green", Percent: 0.01}, "blue running")
	f(finish, Order{}, "green finished")

	for _, shared := range []string{"green", "blue"} { // once the configuration has followed, it decides again
		routing, _ := configure(shared)
		k.Router.Configure(routing)
		k.forgetReplaced(ctx, k.all()[0])
		if got := k.domainOfAcme(); got != shared || len(k.Warnings()) > 0 {
			t.Errorf("%s in place of %s, %q", got, shared, k.Warnings())
		}
	}
}

// TestLeaderLeavesAnnouncementAlone: its change would replace that by which Start gives the release its tenants.
func TestLeaderLeavesAnnouncementAlone(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	if err := errors.Join(startRelease(t, 100)(k), finishRelease(t)(k)); err != nil {
		t.Fatal(err)
	}
	routing, _ := configure("green")
	k.Router.Configure(routing)
	if _, _, err := k.Start(t.Context(), Order{Service: "shop", To: "blue", Percent: 50}); err != nil {
		t.Fatal(err)
	}
	announced := k.all()[0]
	announced.Stages = []balancer.Stage{{Since: announced.Stages[0].Since}}
	if k.forgetReplaced(t.Context(), announced) || !k.forgetReplaced(t.Context(), k.all()[0]) {
		t.Errorf("%+v", k.all()[0])
	}
}

// TestMoveKeepsTenantOut: a move back to the old domain lasts as long as the release would take the tenant.
func TestMoveKeepsTenantOut(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	k.Start(t.Context(), Order{Service: "shop", To: "green", Percent: 100})
	back := balancer.Move{Tenant: "acme", ID: 1, From: "green", To: "blue", Begun: true}
	if k.Router.SetMove(back, true); k.Router.Table().IsComplete(&back) || k.domainOfAcme() != "blue" {
		t.Fatal(k.domainOfAcme())
	}
	if k.Abort(t.Context(), Order{Service: "shop"}); !k.Router.Table().IsComplete(&back) {
		t.Error("the move outlasts the release")
	}
}

// TestEarlierMoveEnds: a move that only waits for its sessions does not keep its tenant out of a later release for ever.
func TestEarlierMoveEnds(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	k.Start(t.Context(), Order{Service: "shop", To: "green", Percent: 100})
	f := func(from string, since time.Duration, want bool) {
		t.Helper()
		m := balancer.Move{Tenant: "acme", ID: 1, From: from, To: "blue", Begun: true, Since: time.Now().Add(since)}
		if got := k.Router.Table().IsComplete(&m); got != want {
			t.Errorf("from %s, since %s: complete is %v", from, since, got)
		}
	}
	for range 2 {
		f("empty", -time.Hour, true)
		f("empty", time.Hour, false)  // the operator knew the release
		f("green", -time.Hour, false) // the tenant has fled from this version before
		k.Finish(t.Context(), Order{Service: "shop"})
	}
}

// TestMovesAgainstRelease: its start and its abort tell of the tenants that a move keeps on the other version.
func TestMovesAgainstRelease(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	k.Router.SetMove(balancer.Move{Tenant: "acme", ID: 1, From: "empty", To: "blue", Begun: true}, true)
	if s, _, _ := k.Start(t.Context(), Order{Service: "shop", To: "green", Percent: 100}); !strings.Contains(fmt.Sprint(s.Notes), "stay in blue until their move ends: 1") {
		t.Errorf("%q", s.Notes)
	}
	m := balancer.Move{Tenant: "acme", ID: 1, From: "blue", To: "green", Begun: true, Since: time.Now()}
	k.Router.SetMove(m, true)
	s, _, _ := k.Abort(t.Context(), Order{Service: "shop"})
	if !strings.Contains(fmt.Sprint(s.Notes), "still in green because of a move during its release: 1") || len(k.Warnings()) != 1 {
		t.Errorf("%q, %v", s.Notes, k.Warnings())
	}
	m.Since = time.Now().Add(time.Second)
	if k.Router.SetMove(m, true); len(k.Warnings()) != 0 {
		t.Errorf("a move after the release: %v", k.Warnings())
	}
}

// TestPartition: what an operator has ended stays ended, and what the leader does by itself undoes no later order.
func TestPartition(t *testing.T) {
	type step func(*Keeper) error
	order := func(do func(*Keeper, context.Context, Order) (Status, store.Round, error), percent float64) step {
		return func(k *Keeper) error {
			_, _, err := do(k, context.Background(), Order{Service: "shop", Percent: percent})
			return err
		}
	}
	byItself := func(state balancer.ReleaseState, n int32) step {
		return func(k *Keeper) error {
			r, _ := k.record("shop")
			r.State = state
			return k.follow(context.Background(), &r, n, state == balancer.Finished)
		}
	}
	abort, finish, goBack := order((*Keeper).Abort, 0), order((*Keeper).Finish, 0), byItself(balancer.Aborted, stepAborted)
	f := func(first, later step, want string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, 1, func(p *storetest.Process) { p.Value = keeperWith(t, p.Store) })
			x, y := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
			a, b := w.Start(x).Value.(*Keeper), w.Start(y).Value.(*Keeper)
			time.Sleep(time.Second)
			if _, r, err := a.Start(t.Context(), Order{Service: "shop", To: "green", Percent: 5}); err != nil || r.Lacking() != nil {
				t.Fatal(err, r)
			}
			w.Isolate(y)
			first(a)
			time.Sleep(time.Second)
			later(b)
			w.Heal()
			time.Sleep(3 * time.Second)
			for _, k := range []*Keeper{a, b} {
				if r, _ := k.record("shop"); fmt.Sprint(r.State, " ", r.Percent()) != want {
					t.Errorf("it is %s at %v, want %s", r.State, r.Percent(), want)
				}
			}
		})
	}
	f(abort, order((*Keeper).Advance, 10), "aborted 5")
	f(finish, order((*Keeper).Advance, 10), "finished 100")
	f(order((*Keeper).Advance, 10), order((*Keeper).Advance, 20), "running 20")
	f(goBack, order((*Keeper).Advance, 10), "running 10")
	f(finish, goBack, "finished 100")
	upgrade := func(k *Keeper) error { // a file of 0.3.0 has no numbers
		old := k.Table.Get("shop")
		old.Version = store.Version{Number: old.Number + 50}
		k.Table.Take(store.Here, old)
		return nil
	}
	f(order((*Keeper).Advance, 10), upgrade, "running 10")
	f(goBack, upgrade, "aborted 5")
	f(goBack, byItself(balancer.Running, 0), "aborted 5")
	f(byItself(balancer.Finished, stepFinished), byItself(balancer.Running, 0), "running 5") // it cannot finish alone
}

// TestOwnFinishOutlastsBackup: a peer that is restored alone still shows the release as running, so an operator can advance it there.
func TestOwnFinishOutlastsBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, func(p *storetest.Process) { p.Value = keeperWith(t, p.Store) })
		x, y := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
		a := w.Start(x).Value.(*Keeper)
		w.Start(y)
		time.Sleep(time.Second)
		if _, _, err := a.Start(t.Context(), Order{Service: "shop", To: "green", Steps: []float64{5, 10, 100}}); err != nil {
			t.Fatal(err)
		}
		backup := y.Folder.Copy()
		r, _ := a.record("shop")
		if err := errors.Join(a.finish(&r, "all is well"), a.follow(t.Context(), &r, stepFinished, true)); err != nil {
			t.Fatal(err)
		}
		w.Crash(y)
		y.Folder = backup
		w.Isolate(y)
		b := w.Start(y).Value.(*Keeper)
		time.Sleep(10 * time.Second)
		if _, _, err := b.Advance(t.Context(), Order{Service: "shop"}); err != nil {
			t.Fatal(err)
		}
		w.Heal()
		time.Sleep(3 * time.Second)
		for _, k := range []*Keeper{a, b} {
			if r, _ := k.record("shop"); r.State != balancer.Finished || k.domainOfAcme() != "green" {
				t.Errorf("it is %s at %v, and acme is in %s", r.State, r.Percent(), k.domainOfAcme())
			}
		}
	})
}

// The lead changes whenever a load balancer is slow for a moment. The next leader must know what has happened before.
func TestWatchingWithoutTheLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, watches := newKeeper(t, t.TempDir()), map[string]*watch{}
		status := standby.Status{Ready: true, Draining: true}
		k.Peers, _ = standby.New(standby.Config{}, standby.OwnIdentity{NodeID: "a"}, standby.Options{Status: func() standby.Status { return status }}, zerolog.Nop())
		if _, _, err := k.Start(t.Context(), Order{Service: "shop", To: "green", Steps: []float64{50, 100}}); err != nil {
			t.Fatal(err)
		}
		k.look(t.Context(), watches)
		for range 50 {
			k.Usage.Meter.Count([]byte("acme"), 0, &meter.Sample{Service: "shop", Domain: "green", Counts: meter.Counts{meter.Status5xx: 1}, Ended: true})
		}
		for _, want := range []balancer.ReleaseState{balancer.Running, balancer.Aborted} {
			time.Sleep(20 * time.Second)
			k.look(t.Context(), watches)
			if r, _ := k.record("shop"); r.State != want {
				t.Fatalf("draining %v: it is %s", status.Draining, r.State)
			}
			status.Draining = false
		}
	})
}

// TestFinishNeedsTheDomainEverywhere: a peer that was away for the start can lack it.
func TestFinishNeedsTheDomainEverywhere(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	if _, _, err := k.Start(t.Context(), Order{Service: "shop", To: "green", Steps: []float64{100}}); err != nil {
		t.Fatal(err)
	}
	r, _ := k.record("shop")
	k.finish(&r, "")
	finished, _ := r.next()
	with := k.agrees(finished)
	routing, _ := configure("blue")
	routing.Clusters = routing.Clusters[:1]
	if k.Router.Configure(routing); !with || k.agrees(finished) {
		t.Errorf("it agrees with the domain: %v, without: %v", with, k.agrees(finished))
	}
}

// TestWatchFollowsAnotherRelease: both sides of a partition give their release the same number. The one that stays must be judged.
func TestWatchFollowsAnotherRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, func(p *storetest.Process) {
			k := keeperWith(t, p.Store)
			_, members := configure("blue")
			k.Router.SetMembers(append(members, balancer.Member{ID: "third", Domain: "empty", Host: "127.0.0.1", HTTP: 80, Weight: 1}))
			p.Value = k
		})
		x, y := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
		a, b, watches := w.Start(x).Value.(*Keeper), w.Start(y).Value.(*Keeper), map[string]*watch{}
		time.Sleep(time.Second)
		w.Isolate(y)
		a.Start(t.Context(), Order{Service: "shop", To: "empty", Steps: []float64{50, 100}})
		a.look(t.Context(), watches)
		time.Sleep(time.Second)
		b.Start(t.Context(), Order{Service: "shop", To: "green", Steps: []float64{50, 100}})
		w.Heal()
		time.Sleep(3 * time.Second)
		a.look(t.Context(), watches)
		for range 50 {
			a.Usage.Meter.Count([]byte("acme"), 0, &meter.Sample{Service: "shop", Domain: "green", Counts: meter.Counts{meter.Status5xx: 1}, Ended: true})
		}
		time.Sleep(20 * time.Second)
		a.look(t.Context(), watches)
		if r, _ := a.record("shop"); r.To != "green" || r.State != balancer.Aborted {
			t.Errorf("the release to %s is %s, although all requests to green fail", r.To, r.State)
		}
	})
}

// A start follows its announcement like the leader who takes a release back, and a finish saves a second record.
func TestReleaseWhileTheDiskHangs(t *testing.T) {
	harness.Thorough(t)
	w := storetest.New(t, 1, func(p *storetest.Process) { p.Value = keeperWith(t, p.Store) })
	x, y := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
	a, b := w.Start(x).Value.(*Keeper), w.Start(y).Value.(*Keeper)
	harness.Eventually(t, "both have joined", func() bool { return a.Store.Joined() && b.Store.Joined() })
	defer x.Folder.Hang()()
	if _, r, err := a.Start(t.Context(), Order{Service: "shop", To: "green", Percent: 5}); err != nil || fmt.Sprint(r.Lacking()) != "[a]" {
		t.Fatalf("start: %+v, %v", r, err)
	}
	if _, _, err := a.Finish(t.Context(), Order{Service: "shop"}); err != nil || b.domainOfAcme() != "green" || a.Store.Problems() == nil {
		t.Errorf("finish: %v; acme is in %s; problems: %q", err, b.domainOfAcme(), a.Store.Problems())
	}
	if a.keepSightings(); a.sightingTable.Select(store.Record.IsOn) == nil || a.Store.Problems() == nil {
		t.Error("the next look at the releases has waited for the disk, or has noted nothing")
	}
}

type fixedScaler struct{ canStart, isStarting bool }

func (s *fixedScaler) CanStart(balancer.ClusterID) bool   { return s.canStart }
func (s *fixedScaler) IsStarting(balancer.ClusterID) bool { return s.isStarting }

// TestReleaseToEmptyElasticDomain: a version that does not start has no figures, so the old one alone would let it advance.
func TestReleaseToEmptyElasticDomain(t *testing.T) {
	k, ctx, scaler := newKeeper(t, t.TempDir()), t.Context(), &fixedScaler{}
	routing, members := configure("blue")
	routing.Clusters[2].Elastic = true
	k.Router, _ = balancer.NewRouter(routing, balancer.Options{})
	k.Router.SetMembers(members)
	k.Scaler = scaler
	order := Order{Service: "shop", To: "empty", Steps: []float64{10, 50, 100}, Every: time.Minute}
	if _, _, err := k.Start(ctx, order); err == nil {
		t.Fatal("a release has begun to a domain that cannot start members")
	}
	scaler.canStart = true
	if _, _, err := k.Start(ctx, order); err != nil {
		t.Fatal(err)
	}
	r, _ := k.record("shop")
	w := &watch{judge: newJudge(r.From, r.To, warmUpMax), figures: k.Usage.Watch(meter.Query{})}
	f := func(state fixedScaler, want Verdict) {
		t.Helper()
		*scaler = state
		if p := k.lookAt(ctx, w, r); p.Verdict != want {
			t.Errorf("%s (%s), want %s", p.Verdict, p.Detail, want)
		}
	}
	f(fixedScaler{canStart: true}, Unknown) // nobody has asked for it
	f(fixedScaler{canStart: true, isStarting: true}, Unclear)
	f(fixedScaler{}, Unclear)
	w.lackingSince = w.lackingSince.Add(-memberPatience)
	f(fixedScaler{}, Worse)
}

// TestNoWayBackToDeadDomain: some errors are better than only errors.
func TestNoWayBackToDeadDomain(t *testing.T) {
	const clusters = "blue/worker* blue/mgt* green/worker green/mgt"
	f := func(downAtFirst, downLater string, want balancer.ReleaseState) {
		t.Helper()
		k, ctx := newKeeper(t, t.TempDir()), t.Context()
		k.useClusters(clusters)
		stop := func(down string) {
			_, members := withClusters(clusters)
			k.Router.SetMembers(slices.DeleteFunc(members, func(m balancer.Member) bool { return strings.Contains(down, m.ID) }))
		}
		stop(downAtFirst)
		if _, _, err := k.Start(ctx, Order{Service: "shop", To: "green", Steps: []float64{100}, Every: time.Minute}); err != nil {
			t.Fatal(err)
		}
		r, _ := k.record("shop")
		w := &watch{judge: newJudge(r.From, r.To, warmUpMax), figures: k.Usage.Watch(meter.Query{})}
		stop(downLater) // the watch is new, as after a restart
		k.lookAt(ctx, w, r)
		p := k.act(ctx, w, r, Progress{Verdict: Worse})
		if now, _ := k.record("shop"); now.State != want || strings.Contains(p.Detail, "member of blue") != (want == balancer.Running) {
			t.Errorf("without %q, then %q: %s (%s), want %s", downAtFirst, downLater, now.State, p.Detail, want)
		}
		p.Number, p.Stage = r.Number, len(r.Stages)
		k.progress = map[string]Progress{"shop": p}
		if said := fmt.Sprint(k.Warnings()); want == balancer.Running && (!strings.Contains(said, "member of blue") || strings.Contains(said, "release abort")) {
			t.Errorf("the warning is %s", said)
		}
	}
	f("", "blue/worker", balancer.Running)
	f("blue/mgt", "blue/mgt blue/worker", balancer.Running)
	f("blue/mgt blue/worker", "blue/mgt blue/worker", balancer.Running)
	f("", "blue/worker green/worker", balancer.Running) // somebody repairs the new version
	f("blue/worker", "", balancer.Aborted)
	f("blue/mgt", "blue/mgt", balancer.Aborted)
	f("", "blue/mgt green/worker", balancer.Aborted)
}
