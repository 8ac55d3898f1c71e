package order

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/tenant/directory"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// batches is a store.Disk in memory. A crash leaves the first few of them.
type batches struct {
	all    [][]byte
	isFull bool
}

func (d *batches) Read(take func([]byte) error) bool {
	return !slices.ContainsFunc(d.all, func(b []byte) bool { return take(b) != nil })
}

func (d *batches) Append(b []byte) error {
	if d.isFull {
		return errors.New("the disk is full")
	}
	d.all = append(d.all, slices.Clone(b))
	return nil
}

func (*batches) Rewrite(int64, func(func()), iter.Seq[[]byte]) error { return nil }
func (*batches) Problems() []string                                  { return nil }

// withStoredTenants starts a load balancer from a disk.
func withStoredTenants(t *testing.T, d *batches) *Env {
	e := storedTenantsIn(t, store.New(store.Options{}))
	e.Store.Read(d)
	return e
}

func storedTenantsIn(t *testing.T, s *store.Store) *Env {
	e := &Env{Store: s, Directory: noDirectory{}, State: func() State { return Running }, Renamed: func(string, tenant.ID) {},
		DirectoryConfig: func() *directory.Config { return &directory.Config{Store: true} }}
	e.Book, e.Stored = orders.NewBook(e.Store), stored.New(e.Store, new(tenant.PlanNumbers))
	e.ProvesNewHosts = func() bool { return true }
	e.Book.Site.Store(new(""))
	e.Add(deletions(), revocations(), receipts())
	e.Store.Handle(topicUsesStore, func(context.Context, []byte) ([]byte, error) { return nil, nil })
	tenants, _ := tenant.NewResolver(tenant.Config{}, e.Stored.Live)
	var err error
	if e.Router, err = balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{Orders: e.Book}); err != nil {
		t.Fatal(err)
	}
	return e
}

// pair starts two peers, and returns calls at them.
func pair(t *testing.T) (w *storetest.World, a, b *Call) {
	w = storetest.New(t, 1, func(p *storetest.Process) { p.Value = &Call{Context: p.Ctx, Env: storedTenantsIn(t, p.Store)} })
	first, second := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
	a, b = w.Start(first).Value.(*Call), w.Start(second).Value.(*Call)
	time.Sleep(10 * time.Second)
	return w, a, b
}

func postTo(path string) *Op {
	ops := signUps().Ops
	return ops[slices.IndexFunc(ops, func(op *Op) bool { return op.Method == "POST" && strings.HasSuffix(op.Path, path) })]
}

// TestNameLostInAMerge: the tokens of a name that no order has given up count for no other tenant.
func TestNameLostInAMerge(t *testing.T) {
	renameTo := func(name string) func(*stored.Tenant) { return func(t *stored.Tenant) { t.Rename(name) } }
	for _, winner := range []func(*stored.Tenant){(*stored.Tenant).Delete, renameTo("y")} {
		for _, byRename := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				w, a, b := pair(t)
				change := func(c *Call, id tenant.ID, name string, edit func(*stored.Tenant)) {
					t.Helper()
					err := c.changeStored(func(w *stored.Draft) (err error) {
						if edit == nil {
							_, err = w.Create(name, id, "")
						} else {
							edit(w.WithID(id))
						}
						return err
					}, nil, nil)
					if time.Sleep(time.Second); err != nil {
						t.Fatal(err)
					}
				}
				change(a, 1, "acme", nil)
				w.Isolate(w.Hosts[0])
				change(b, 1, "", renameTo("x"))
				change(a, 1, "", winner)
				issued := time.Now().UnixMilli()
				w.Heal()
				time.Sleep(15 * time.Second)
				if byRename {
					change(a, 2, "bolt", nil)
					change(a, 2, "", renameTo("x"))
				} else {
					change(a, 2, "x", nil)
				}
				taken := time.Now().UnixMilli()
				change(b, 2, "", func(t *stored.Tenant) { t.SetPlan("gold") })
				change(b, 2, "", renameTo("z"))
				change(b, 2, "", renameTo("x"))
				for _, c := range []*Call{a, b} {
					if lost := c.Book.NameLoss("x").For(2); lost <= issued || lost >= taken {
						t.Errorf("tokens count from %d; the old one is from %d, and a new one from %d", lost, issued, taken)
					}
				}
			})
		}
	}
}

// TestNameLostTwice: a rename counts as later than all losses that its load balancer knows.
func TestNameLostTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		book := withStoredTenants(t, &batches{}).Book
		for id := range tenant.ID(3) {
			issued := time.Now().UnixMilli()
			time.Sleep(time.Second)
			if book.NoteTaking("x", id+1, true); id > 0 && book.NameLoss("x").For(id+1) <= issued {
				t.Errorf("the tokens of tenant %d count for the next one", id)
			}
		}
	})
}

// TestImportRevivesNobody: the file of a peer can be older than a deletion that it knows.
func TestImportRevivesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, _ := pair(t)
		a.DirectoryConfig, a.Param = func() *directory.Config { return &directory.Config{TenantsFile: "t.csv"} }, func(Param) string { return "" }
		for _, id := range []int64{0, 7} {
			a.Book.Delete(orders.Deletion{Tenant: "acme", ID: tenant.KeyOf("acme", id)})
			a.Body = map[string]json.RawMessage{"tenants": []byte(encode([]WholeTenant{{Name: "acme", ID: id}}))}
			if _, err := postTo("/stored-tenants").Run(a); err == nil || !strings.Contains(err.Error(), "was deleted") {
				t.Errorf("ID %d: %v", id, err)
			}
		}
	})
}

// useFile makes a tenants file the directory.
func useFile(t *testing.T, e *Env, content string) {
	t.Helper()
	f, err := tenant.ReadCSV(content, &tenant.Columns{})
	if err != nil {
		t.Fatal(err)
	}
	list, err := tenant.NewList(f.Entries, new(tenant.PlanNumbers))
	if err != nil {
		t.Fatal(err)
	}
	list.SetRemoved(f.Removed)
	tenants, _ := tenant.NewResolver(tenant.Config{}, list)
	e.DirectoryConfig = func() *directory.Config { return &directory.Config{TenantsFile: "t.csv"} }
	if e.Router, err = balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{Orders: e.Book}); err != nil {
		t.Fatal(err)
	}
}

// TestImportNeedsAllSites: they share the store, and deletions.
func TestImportNeedsAllSites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, _ := pair(t)
		far := w.Add("c", "us", "a", "b", "c")
		w.Start(far)
		time.Sleep(15 * time.Second)
		w.Isolate(far)
		a.DirectoryConfig, a.Param = func() *directory.Config { return &directory.Config{} }, func(Param) string { return "" }
		a.Body = map[string]json.RawMessage{"tenants": []byte(`[{"name": "acme", "id": 7}]`)}
		if _, err := postTo("/stored-tenants").Run(a); err == nil {
			t.Error("the import has gone on")
		}
	})
}

// TestEndOfBlockFollowsNewID: a peer that has missed the end has kept the block for the new ID.
func TestEndOfBlockFollowsNewID(t *testing.T) {
	for ended, want := range map[int64]bool{10: true, 30: false} {
		e := withStoredTenants(t, &batches{})
		c := &Call{Context: t.Context(), Env: e}
		e.Add(blocks())
		if err := c.changeStored(func(w *stored.Draft) error { _, err := w.Create("acme", 7, ""); return err }, nil, nil); err != nil {
			t.Fatal(err)
		}
		now, key := time.Now().UnixMilli(), func(id tenant.ID) string { return fmt.Sprint("192.0.2.1/32 ", int64(id)) }
		e.Table(Blocks).Take(store.Elsewhere, store.Record{Key: key(tenant.KeyOf("acme", 0)), Version: store.Version{Number: now + ended}, Ended: true},
			store.Record{Key: key(7), Version: store.Version{Number: now + 20}, Value: encode(Block{Tenant: "acme", Until: time.Now().Add(time.Hour)})})
		if e.FollowNewIDs(); e.Table(Blocks).Get(key(7)).IsOn() != want {
			t.Errorf("ended at %d: want that it is on: %t", ended, want)
		}
	}
}

// TestImportNeedsAllPeers, if the store is not in use yet: only a silent one may know that a tenant of the file is deleted.
func TestImportNeedsAllPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, _ := pair(t)
		a.DirectoryConfig, a.Param = func() *directory.Config { return &directory.Config{} }, func(Param) string { return "" }
		a.Body = map[string]json.RawMessage{"tenants": []byte(`[{"name": "acme", "id": 7}]`)}
		w.Isolate(w.Hosts[0])
		for _, isAlone := range []bool{true, false} {
			if _, err := postTo("/stored-tenants").Run(a); (err != nil) != isAlone || a.Stored.Named("acme").Exists() == isAlone {
				t.Errorf("it is alone: %v: %v", isAlone, err)
			}
			w.Heal()
			time.Sleep(15 * time.Second)
		}
	})
}

// TestCrashWhileANameIsFreed: whenever the name is free, its tokens count for no other tenant. Its own keeps them if the call fails.
func TestCrashWhileANameIsFreed(t *testing.T) {
	for what, edit := range map[string]func(*stored.Tenant){"rename": func(t *stored.Tenant) { t.Rename("bolt") }, "deletion": (*stored.Tenant).Delete} {
		disk := &batches{}
		c := &Call{Context: t.Context(), Env: withStoredTenants(t, disk)}
		if err := c.changeStored(func(w *stored.Draft) error { _, err := w.Create("acme", 1, ""); return err }, nil, nil); err != nil {
			t.Fatal(err)
		}
		created := len(disk.all)
		for _, disk.isFull = range []bool{true, false} {
			if _, err := c.changeOne(&aTenant{Tenant: "acme"}, func(t *stored.Tenant) error { edit(t); return nil },
				nil, nil); (err != nil) != disk.isFull {
				t.Fatalf("%s: %v", what, err)
			}
		}
		for n := created; n <= len(disk.all); n++ {
			e := withStoredTenants(t, &batches{all: disk.all[:n:n]})
			isFree, loss := !e.Stored.Named("acme").Exists(), e.Book.NameLoss("acme")
			if isFree && loss.For(2) == 0 || !isFree && (loss.For(1) != 0 || n == len(disk.all)) {
				t.Errorf("%s, a crash after %d of %d writes: the name is free: %v; %+v", what, n, len(disk.all), isFree, loss)
			}
		}
	}
}

// TestStateOnlyWithItsTenant: otherwise the next customer gets the ID, and is suspended.
func TestStateOnlyWithItsTenant(t *testing.T) {
	for path, params := range map[string]map[string]string{"/tenants": {"name": "acme", "id": "7", "state": "suspended"}, "/stored-tenants": nil} {
		disk := &batches{}
		e, op := withStoredTenants(t, disk), postTo(path)
		for _, disk.isFull = range []bool{true, false} {
			c := &Call{Context: t.Context(), Env: e, Param: func(p Param) string { return params[p.Name] }}
			c.Body = map[string]json.RawMessage{"tenants": []byte(`[{"name": "acme", "id": 7, "state": "suspended"}]`)}
			if _, err := op.Run(c); (err != nil) != disk.isFull || (e.Book.Of([]byte("acme"), 7) == "") != disk.isFull {
				t.Fatalf("%s, the disk is full: %v: %v, %+v", path, disk.isFull, err, e.Book.Get("acme", 7))
			}
		}
		for n := range len(disk.all) + 1 {
			e := withStoredTenants(t, &batches{all: disk.all[:n:n]})
			if exists, state := e.Stored.Named("acme").Exists(), e.Book.Get("acme", 7).StateIn("").State; exists != (state == tenant.Suspended) {
				t.Errorf("%s, a crash after %d writes: it exists: %v, and is %s", path, n, exists, state)
			}
		}
	}
}

// TestOnlyASignUpIsKnownToBeNew: bills give other tenants the earlier usage of their names. A deletion must not change that.
func TestOnlyASignUpIsKnownToBeNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := pair(t)
		if err := a.changeStored(func(w *stored.Draft) error { _, err := w.Create("imported", 1, ""); return err }, nil, nil); err != nil {
			t.Fatal(err)
		}
		id := tenant.ID(mustRun(t, a, "POST /tenants", "name=new id=2").(*TenantResult).ID)
		mustRun(t, a, "DELETE /tenants/{tenant}", "tenant=new")
		if b.Stored.SignedUpAt(1) != 0 || b.Stored.SignedUpAt(id) == 0 || !b.Stored.WasDeleted(id) {
			t.Errorf("they have signed up at %d and %d", b.Stored.SignedUpAt(1), b.Stored.SignedUpAt(id))
		}
	})
}
