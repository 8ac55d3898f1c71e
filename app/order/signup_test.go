package order

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/internal/store"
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
	e := &Env{Store: store.New(store.Options{}), Directory: noDirectory{}, State: func() State { return Running }, Renamed: func(string, tenant.ID) {},
		DirectoryConfig: func() *directory.Config { return &directory.Config{Store: true} }}
	e.Book, e.Stored = orders.NewBook(e.Store), stored.New(e.Store, new(tenant.PlanNumbers))
	e.Book.Site.Store(new(""))
	e.Add(deletions(), revocations())
	e.Store.Handle(topicUsesStore, func(context.Context, []byte) ([]byte, error) { return nil, nil })
	tenants, _ := tenant.NewResolver(tenant.Config{}, e.Stored.Live)
	var err error
	if e.Router, err = balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{Orders: e.Book}); err != nil {
		t.Fatal(err)
	}
	e.Store.Read(d)
	return e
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
			if _, err := c.changeOne(&aTenant{Tenant: "acme"}, func(t *stored.Tenant) error { edit(t); return nil }, nil); (err != nil) != disk.isFull {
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
		e, ops := withStoredTenants(t, disk), signUps().Ops
		op := ops[slices.IndexFunc(ops, func(op *Op) bool { return op.Method == "POST" && strings.HasSuffix(op.Path, path) })]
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
