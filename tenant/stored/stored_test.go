package stored

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/test/harness"
)

// installation has three load balancers. The last one has no digit of its own.
func installation(t *testing.T, seed uint64) *storetest.World {
	return installationWith(t, seed, nil)
}

func installationWith(t *testing.T, seed uint64, db *storetest.Database) *storetest.World {
	w := storetest.New(t, seed, func(p *storetest.Process) {
		d := New(p.Store, new(tenant.PlanNumbers))
		d.OwnDigit = func() int64 { return map[string]int64{"a": 3, "b": 7, "c": -1}[p.Host.Name] }
		p.Value = d
	})
	w.Database = db
	for _, name := range []string{"a", "b", "c"} {
		w.Add(name, "", "a", "b", "c")
	}
	for _, h := range w.Hosts {
		w.Start(h)
	}
	time.Sleep(10 * time.Second)
	return w
}

func at(p *storetest.Process) *Directory { return p.Value.(*Directory) }

func change(p *storetest.Process, edit func(*Draft) error) error {
	_, err := at(p).Change(p.Ctx, Change{By: p.Host.Name, Edit: edit})
	return errors.Join(err, p.Ctx.Err())
}

func create(p *storetest.Process, name string, id tenant.ID, call string, keys ...string) (t *Tenant, err error) {
	err = change(p, func(w *Draft) (err error) {
		t, err = w.Create(name, id, call)
		for i := 0; i < len(keys) && err == nil; i++ {
			t.AddKey(tenant.Key{Hash: sha256.Sum256([]byte(keys[i]))})
		}
		return err
	})
	return t, err
}

func ownerOfKey(d *Directory, key string) (name string, id tenant.ID) {
	hash := sha256.Sum256([]byte(key))
	return d.Keys.Get(hash[:])
}

// heal lets all have all records. With settle, they also settle their conflicts.
func heal(w *storetest.World, settle bool) {
	w.Heal()
	for _, h := range w.Hosts {
		if w.ProcessOf(h) == nil {
			w.Start(h)
		}
	}
	time.Sleep(15 * time.Second)
	for i := 0; i < 2 && settle; i++ {
		p := w.ProcessOf(w.Hosts[i])
		at(p).SettleConflicts(p.Ctx)
		time.Sleep(15 * time.Second)
	}
}

// served returns all that requests can find.
func served(t *testing.T, d *Directory) map[string]string {
	all := map[string]string{}
	ids, _ := d.IDs()
	hosts, keys := map[string]bool{}, map[string]bool{}
	for _, id := range ids {
		x := d.WithID(id)
		if f, _ := d.Get([]byte(x.Name)); f.ID != id {
			t.Errorf("the name %s of tenant %d leads to %d", x.Name, id, f.ID)
		}
		all[x.Name] = fmt.Sprint(x.Entry())
		for _, h := range x.Hosts() {
			own, owner := d.Hosts.Get([]byte(h.Host))
			if own == nil || own.Tenant != d.WithID(owner).Name || own.Target != own.Tenant+".test" {
				t.Fatalf("host %s of %d leads to %v", h.Host, owner, own)
			}
			hosts[h.Host], all["host "+h.Host] = true, own.Tenant
		}
		for _, k := range x.Keys() {
			name, owner := d.Keys.Get(k.Hash[:])
			if name != d.WithID(owner).Name {
				t.Errorf("a key of %d leads to %s", owner, name)
			}
			keys[k.Hash.String()], all["key "+k.Hash.String()] = true, name
		}
	}
	if d.Len() != len(ids) || d.Hosts.Len() != len(hosts) || d.Keys.Len() != len(keys) {
		t.Errorf("requests find %d tenants, %d hosts and %d keys; want %d, %d and %d", d.Len(), d.Hosts.Len(), d.Keys.Len(), len(ids), len(hosts), len(keys))
	}
	return all
}

// run is what clients have seen.
type run struct {
	*storetest.World
	mu             sync.Mutex
	serial         int
	keys           map[string]tenant.ID // confirmed ones
	created        map[tenant.ID]int
	tried, deleted map[tenant.ID]bool // deletions, and the confirmed ones
	increased      int
}

func (r *run) note(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *run) act(p *storetest.Process) {
	var key string
	r.note(func() { r.serial++; key = fmt.Sprint("key", r.serial) })
	name, other, kind := fmt.Sprint("n", r.Chance(6)), fmt.Sprint("n", r.Chance(6)), r.Chance(8)
	if kind < 2 {
		if t, err := create(p, name, 0, "", key); err == nil {
			r.note(func() { r.created[t.ID]++; r.keys[key] = t.ID })
		}
		return
	}
	if kind == 7 {
		name = "counter"
	}
	var t *Tenant
	err := change(p, func(w *Draft) error {
		if t = w.Named(name); !t.Exists() {
			return tenant.ErrNotFound
		}
		switch kind {
		case 2:
			t.Rename(other)
		case 3:
			t.SetHost(other+".example", NameMark+".test")
		case 4:
			t.SetHost(other+".example", "")
			t.NoteAllHosts()
		case 5:
			t.AddKey(tenant.Key{Hash: sha256.Sum256([]byte(key))})
		case 6:
			t.Delete()
			r.note(func() { r.tried[t.ID] = true })
		case 7:
			n, _ := strconv.Atoi(t.Entry().Plan)
			t.SetPlan(strconv.Itoa(n + 1))
		}
		return nil
	})
	if err == nil {
		r.note(map[int]func(){2: func() {}, 3: func() {}, 4: func() {}, 5: func() { r.keys[key] = t.ID }, 6: func() { r.deleted[t.ID] = true }, 7: func() { r.increased++ }}[kind])
	}
	if err == nil && kind == 6 && r.Chance(2) == 0 {
		at(p).End(t.ID)
	}
}

func (r *run) fault() {
	switch h, p := r.Pick(); r.Chance(4) {
	case 0:
		r.Isolate(h)
	case 1:
		r.Heal()
	default:
		if p == nil {
			r.Start(h)
		} else {
			r.Crash(h)
		}
	}
}

// TestRandomSignUps: callers fight for a few names and hosts. Without faults nothing is given out twice, and no update is lost.
// With them, all that was confirmed lasts, and all load balancers end with the same directory, in whatever order records come.
func TestRandomSignUps(t *testing.T) {
	harness.Thorough(t)
	conflicts := 0
	played := harness.Play(t, 6, func(t *testing.T, seed uint64) {
		r := &run{World: installation(t, seed), keys: map[string]tenant.ID{}, created: map[tenant.ID]int{}, tried: map[tenant.ID]bool{}, deleted: map[tenant.ID]bool{}}
		hasFaults := seed%3 > 0
		if _, err := create(r.ProcessOf(r.Hosts[0]), "counter", 0, ""); err != nil {
			t.Fatal(err)
		}
		var clients sync.WaitGroup
		for range 5 {
			clients.Go(func() {
				for i := 0; i < 30 && r.Sleep(300*time.Millisecond); i++ {
					if _, p := r.Pick(); p != nil {
						r.act(p)
					}
				}
			})
		}
		for i := 0; i < 8 && hasFaults && r.Sleep(4*time.Second); i++ {
			r.fault()
		}
		clients.Wait()
		for _, settle := range []bool{false, true} {
			heal(r.World, settle)
			r.judge(t, seed)
		}
		d := at(r.ProcessOf(r.Hosts[0]))
		if conflicts += len(d.Conflicts()); len(d.rivals)+len(d.standIns) > 0 {
			t.Errorf("not settled: %v", d.Conflicts())
		}
		if count, _ := strconv.Atoi(d.Named("counter").Entry().Plan); !hasFaults && (count != r.increased || len(d.Conflicts()) > 0) {
			t.Errorf("without faults: the counter is %d after %d increases; conflicts: %v", count, r.increased, d.Conflicts())
		}
	})
	if played >= 100 && conflicts == 0 {
		t.Error("no run had a conflict")
	}
}

func (r *run) judge(t *testing.T, seed uint64) {
	d := at(r.ProcessOf(r.Hosts[0]))
	want, records := served(t, d), slices.Collect(d.table.All())
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
	fresh := New(store.New(store.Options{}), new(tenant.PlanNumbers))
	fresh.table.Take(store.Loaded, records...)
	for _, other := range []*Directory{fresh, at(r.ProcessOf(r.Hosts[1])), at(r.ProcessOf(r.Hosts[2]))} {
		if got := served(t, other); !maps.Equal(got, want) {
			t.Errorf("two load balancers differ:\n%v\n%v", got, want)
		}
	}
	for id, times := range r.created {
		isConfirmed, wasTried := r.deleted[id], r.tried[id]
		if exists := d.WithID(id).Exists(); times > 1 || !exists && !wasTried || exists && isConfirmed {
			t.Errorf("ID %d was given %d times; it exists: %v; its deletion was confirmed: %v", id, times, exists, isConfirmed)
		}
	}
	for key, id := range r.keys {
		if _, owner := ownerOfKey(d, key); owner != id && d.WithID(id).Exists() || owner != 0 && !d.WithID(id).Exists() {
			t.Errorf("%s of tenant %d leads to %d", key, id, owner)
		}
	}
}

// inPartition creates a tenant at each of two load balancers that cannot reach each other, the first one earlier.
func inPartition(t *testing.T, first, second func(*storetest.Process) (*Tenant, error), check func(d *Directory, first, second *Tenant)) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		w.Isolate(w.Hosts[1])
		a, errA := first(w.ProcessOf(w.Hosts[1]))
		b, errB := second(w.ProcessOf(w.Hosts[0]))
		if err := errors.Join(errA, errB); err != nil {
			t.Fatal(err)
		}
		for _, settle := range []bool{false, true} {
			heal(w, settle)
			for _, h := range w.Hosts {
				check(at(w.ProcessOf(h)), a, b)
			}
		}
	})
}

func signUp(name string, id tenant.ID, call, key string) func(*storetest.Process) (*Tenant, error) {
	return func(p *storetest.Process) (*Tenant, error) { return create(p, name, id, call, key) }
}

func TestOneNameAtBothSides(t *testing.T) {
	inPartition(t, signUp("acme", 0, "x", "k1"), signUp("acme", 0, "y", "k2"), func(d *Directory, first, second *Tenant) {
		name, id := ownerOfKey(d, "k2")
		if c := d.Conflicts(); d.Named("acme").ID != first.ID || id != second.ID || name != fmt.Sprint("acme--", id) || len(c) != 1 || c[0].Tenant != name || c[0].Value != "acme" {
			t.Errorf("acme is %d, the later key leads to %s, and the conflicts are %v", d.Named("acme").ID, name, c)
		}
	})
}

func TestStandInFitsIntoHost(t *testing.T) {
	long := "a." + strings.Repeat("b", 60)
	inPartition(t, signUp(long, 0, "x", "k1"), signUp(long, 0, "y", "k2"), func(d *Directory, _, _ *Tenant) {
		if name, id := ownerOfKey(d, "k2"); len(name) != len("a.")+63 || !strings.HasSuffix(name, fmt.Sprint("b--", id)) {
			t.Error(name)
		}
	})
}

func TestDeletionJustAfterPartition(t *testing.T) {
	inPartition(t, signUp("acme", 0, "x", "k"), signUp("acme", 0, "y", "k"), func(d *Directory, first, _ *Tenant) {
		if d.WithID(first.ID).Exists() {
			if _, err := d.Change(context.Background(), Change{Edit: func(w *Draft) error { w.WithID(first.ID).Delete(); return nil }}); err != nil {
				t.Error(err)
			}
		}
		if name, _ := ownerOfKey(d, "k"); name != "" || d.Named("acme").Exists() {
			t.Errorf("the key leads to %q, and the name to %d", name, d.Named("acme").ID)
		}
	})
}

func TestLostClaimIsNotServed(t *testing.T) {
	inPartition(t, signUp("acme", 0, "", "k"), signUp("bolt", 0, "", "k"), func(d *Directory, first, second *Tenant) {
		if won, lost := d.AsServed(first.ID).Keys(), d.AsServed(second.ID).Keys(); len(won) != 1 || len(lost) != 0 {
			t.Errorf("the earlier tenant has %d keys, and the later one %d", len(won), len(lost))
		}
	})
}

func TestNewTargetKeepsContestedHost(t *testing.T) {
	withHost := func(name string) func(*storetest.Process) (*Tenant, error) {
		return func(p *storetest.Process) (made *Tenant, err error) {
			err = change(p, func(w *Draft) (err error) {
				if made, err = w.Create(name, 0, ""); err == nil {
					made.SetHost("shop.test", "app.test")
				}
				return err
			})
			return made, err
		}
	}
	inPartition(t, withHost("acme"), withHost("bolt"), func(d *Directory, first, second *Tenant) {
		isContested := len(d.WithID(second.ID).Hosts()) > 0
		_, err := d.Change(context.Background(), Change{Edit: func(w *Draft) error { w.Named("acme").SetHost("shop.test", "api.test"); return nil }})
		if _, owner := d.Hosts.Get([]byte("shop.test")); owner != first.ID || (err != nil) != isContested {
			t.Errorf("the host is that of %d, not %d: %v", owner, first.ID, err)
		}
	})
}

// TestRepeatedCallAtOtherSide: the caller has not heard of the first tenant, so the second one must keep the name.
func TestRepeatedCallAtOtherSide(t *testing.T) {
	harness.Thorough(t)
	inPartition(t, signUp("acme", 0, "x", "k1"), signUp("acme", 0, "x", "k2"), func(d *Directory, _, second *Tenant) {
		if got := d.Named("acme").ID; got != second.ID {
			t.Errorf("acme is %d, want %d", got, second.ID)
		}
	})
	inPartition(t, signUp("acme", 42, "", "k1"), signUp("acme", 42, "", "k2"), func(d *Directory, _, _ *Tenant) {
		if x := d.Named("acme"); len(x.Keys()) != 2 || d.Len() != 1 || len(d.Conflicts()) > 0 {
			t.Errorf("%d tenants, %d keys, conflicts %v", d.Len(), len(x.Keys()), d.Conflicts())
		}
	})
}

// TestSettingsAtBothSides: each side sets, changes and removes other keys, and all of that lasts.
func TestSettingsAtBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		a, b := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[1])
		set := func(p *storetest.Process, text string) error {
			time.Sleep(time.Second)
			return change(p, func(w *Draft) error { return w.Named("acme").ChangeSettings(text) })
		}
		_, err := create(a, "acme", 42, "")
		err = errors.Join(err, set(a, "tenant_burst=1 weight=2 guaranteed=3"))
		w.Isolate(w.Hosts[1])
		err = errors.Join(err, set(a, "tenant_rate=1 tenant_burst= weight=5 allow_from=192.0.2.0/24,10.0.0.0/8 daily_quota.requests=9"),
			set(b, "tenant_rate=500 guaranteed= daily_quota.requests="))
		heal(w, false)
		want, _ := tenant.ChangeSettings("", "tenant_rate=500 weight=5 allow_from=192.0.2.0/24,10.0.0.0/8")
		for _, h := range w.Hosts {
			if got := at(w.ProcessOf(h)).Named("acme").Entry().Settings; err != nil || got != want {
				t.Errorf("%v; %s has %q, want %q", err, h.Name, got, want)
			}
		}
	})
}

// TestWholeListAtBothSides: a list replaces what the other side has added before, but not what it adds afterwards.
func TestWholeListAtBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		a, b := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[1])
		_, err := create(a, "acme", 42, "")
		edit := func(p *storetest.Process, f func(*Tenant)) {
			time.Sleep(time.Second)
			err = errors.Join(err, change(p, func(w *Draft) error { f(w.Named("acme")); return nil }))
		}
		edit(a, func(x *Tenant) { x.SetHost("kept.example", "acme.test"); x.SetSettings("weight=2") })
		w.Isolate(w.Hosts[1])
		edit(a, func(x *Tenant) {
			x.SetHost("before.example", "acme.test")
			x.SetIssuerID("before", true)
			x.SetSettings("tenant_rate=500 weight=5")
		})
		edit(b, func(x *Tenant) {
			x.NoteAllHosts()
			x.NoteAllIssuerIDs()
			x.SetSettings("weight=2")
		})
		edit(a, func(x *Tenant) { x.SetHost("later.example", "acme.test"); x.ChangeSettings("guaranteed=3") })
		heal(w, false)
		settings, _ := tenant.ChangeSettings("", "weight=2 guaranteed=3")
		for _, h := range w.Hosts {
			d := at(w.ProcessOf(h))
			x := d.Named("acme")
			if hosts := x.Hosts(); err != nil || len(hosts) != 2 || d.Hosts.Len() != 2 || hosts[0].Host != "kept.example" || len(x.IssuerIDs()) > 0 || x.Entry().Settings != settings {
				t.Errorf("%v; %s has %v, %v and %q", err, h.Name, hosts, x.IssuerIDs(), x.Entry().Settings)
			}
		}
	})
}

// TestEntryAfterListWithEarlierClock: it must not count as one that the list has replaced.
func TestEntryAfterListWithEarlierClock(t *testing.T) {
	x := &Tenant{fields: fields{{markBirth, 1, "birth"}, {markName, 1, "acme"}}, now: 100}
	x.NoteAllHosts()
	before := x.fields.record(1, "")
	x.now = 50
	x.SetHost("shop.example", "acme.test")
	if got := decode(merge(before, x.fields.record(1, "")).Value).marked(markHost); len(got) != 1 {
		t.Errorf("the hosts are %v", got)
	}
}

// TestOneIDAtBothSides: the key of one customer must not open the other.
func TestOneIDAtBothSides(t *testing.T) {
	inPartition(t, signUp("acme", 42, "", "k1"), signUp("zed", 42, "", "k2"), func(d *Directory, _, _ *Tenant) {
		own, _ := ownerOfKey(d, "k1")
		other, _ := ownerOfKey(d, "k2")
		if c := d.Conflicts(); own != "acme" || other != "" || d.Named("zed").Exists() || len(c) != 1 || c[0].Tenant != "zed" || c[0].Kind != "id" {
			t.Errorf("the keys lead to %q and %q; conflicts %v", own, other, c)
		}
	})
}

// TestDeletionOfLaterOneWithSameID: it must not end the earlier tenant.
func TestDeletionOfLaterOneWithSameID(t *testing.T) {
	inPartition(t, signUp("acme", 42, "", "k1"), func(p *storetest.Process) (*Tenant, error) {
		x, err := create(p, "zed", 42, "")
		err = errors.Join(err, change(p, func(w *Draft) error { w.Named("zed").Delete(); return nil }))
		at(p).End(42)
		return x, err
	}, func(d *Directory, _, _ *Tenant) {
		if own, _ := ownerOfKey(d, "k1"); own != "acme" || len(d.Conflicts()) > 0 {
			t.Errorf("the key leads to %q; conflicts %v", own, d.Conflicts())
		}
		shared := d.SharedIDs()
		if len(shared) != 1 || shared[0].Name != "acme" {
			t.Fatalf("shared IDs: %v, want that of acme", shared)
		}
		shared[0].AnswerConflicts()
		if after := merge(d.table.Get("42"), shared[0].fields.record(42, "")); len(decode(after.Value).unanswered()) > 0 {
			t.Error("a change does not end the report")
		}
	})
}

// TestDeletionEndsKeyOfOtherSide: the load balancer that has made a key in a partition ends it when it hears of the deletion.
func TestDeletionEndsKeyOfOtherSide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		a, b, key := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[1]), tenant.Key{Hash: sha256.Sum256([]byte("late"))}
		_, err := create(a, "acme", 42, "")
		w.Isolate(w.Hosts[1])
		err = errors.Join(err, change(a, func(w *Draft) error { w.Named("acme").Delete(); return nil }),
			change(b, func(w *Draft) error { w.Named("acme").AddKey(key); return nil }))
		at(a).End(42)
		heal(w, false)
		if ended := at(b).TakeEndedKeys(); err != nil || !slices.Contains(ended, key.Hash) {
			t.Errorf("%v; the ended keys are %v", err, ended)
		}
	})
}

// TestNewLoadBalancerAlone: one that has reached nobody calls no name free or unknown.
func TestNewLoadBalancerAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		h := w.Hosts[0]
		w.Crash(h)
		w.Isolate(h)
		h.Folder = storetest.NewFolder()
		p := w.Start(h)
		if _, outcome := at(p).Lookup([]byte("acme"), 0); outcome != tenant.NotCached {
			t.Errorf("at the start: %v", outcome)
		}
		time.Sleep(15 * time.Second)
		_, err := create(p, "acme", 0, "")
		if _, outcome := at(p).Fetch([]byte("acme"), 0); outcome != tenant.LookupFailed || !errors.Is(err, ErrNotJoined) {
			t.Errorf("later: %v, %v", outcome, err)
		}
	})
}

// TestFullDisk: a load balancer that cannot save makes no tenant, and the others name it.
func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := installation(t, 1)
		w.Lock()
		w.Hosts[0].Folder.Full = true
		w.Unlock()
		full, other := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[1])
		if _, err := create(full, "acme", 0, ""); err == nil || at(full).Len() > 0 {
			t.Errorf("it has %d tenants: %v", at(full).Len(), err)
		}
		round, err := at(other).Change(other.Ctx, Change{Edit: func(w *Draft) error { _, err := w.Create("acme", 0, ""); return err }})
		if err != nil || !slices.Equal(round.Lacking(), []string{"a"}) || at(full).Len() != 1 {
			t.Errorf("%v lack it: %v", round.Lacking(), err)
		}
	})
}

func TestRequestsAllocateNothing(t *testing.T) {
	s := store.New(store.Options{})
	d := New(s, new(tenant.PlanNumbers))
	s.Read(nil)
	x := &Tenant{ID: 1, now: 1}
	x.Rename("acme")
	x.SetHost("shop.example", "acme.test")
	x.AddKey(tenant.Key{Hash: tenant.KeyHash{1}})
	d.table.Take(store.Here, x.fields.record(1, ""))
	r, _ := tenant.NewResolver(tenant.Config{}, d.Live)
	r.SetOwnHosts(d.Live, nil)
	r.SetCredentials(d.Credentials())
	name, host := []byte("acme"), []byte("shop.example")
	if n := testing.AllocsPerRun(100, func() {
		own, _ := r.OwnHost(host, 0, 0)
		owner, _ := r.TenantOfKey(tenant.KeyHash{1}, 0, 0)
		if f, _ := d.Lookup(name, 0); f.ID != 1 || own.Tenant != "acme" || owner != "acme" {
			t.Fatal(f, own, owner)
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestStoredForm: what a release has stored must open in all later ones.
func TestStoredForm(t *testing.T) {
	const value = "\x01!\x07\x08birth...\x01a\x07\x011\x01d\x07\x01b\x05hx.ex\x07\x10{tenant}.test/to\x02io\x07\x011\x02kk\x07\x0e2026-01-02\nuse" +
		"\x01n\x87\x01\x04acme\x01p\x07\x04gold\x07sweight\x07\x012"
	d := New(store.New(store.Options{}), new(tenant.PlanNumbers))
	d.table.Take(store.Loaded, store.Record{Key: "42", Value: value})
	x := d.Named("acme")
	if x.Entry() != (tenant.Entry{Name: "acme", ID: 42, Inactive: true, Plan: "gold", Domain: "b", Settings: "weight=2"}) || x.fields.record(42, "").Value != value ||
		!slices.Equal(x.Hosts(), []tenant.OwnHost{{Host: "x.ex", Tenant: "acme", Target: "acme.test", Path: "/to"}}) || !slices.Equal(x.IssuerIDs(), []string{"o"}) ||
		!slices.Equal(x.Keys(), []tenant.Key{{Tenant: "acme", Hash: tenant.KeyHash{'k'}, Name: "use", Created: "2026-01-02"}}) {
		t.Errorf("%+v", x)
	}
}
