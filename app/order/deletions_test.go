package order

import (
	"testing"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

type noDirectory struct{ Directory }

func (noDirectory) Drop(orders.Deletion) {}

// TestFinalDeletion: it ends also an order that a load balancer gave later, and a repeat changes nothing.
func TestFinalDeletion(t *testing.T) {
	e := &Env{Store: store.New(store.Options{}), Directory: noDirectory{}}
	book := orders.NewBook(e.Store)
	e.Add(deletions(), moves())
	tenants, _ := tenant.NewResolver(tenant.Config{}, nil)
	var err error
	if e.Router, err = balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{Orders: book}); err != nil {
		t.Fatal(err)
	}
	e.Store.Load(nil)
	later := store.Version{Number: time.Now().Add(time.Hour).UnixMilli()}
	for _, id := range []string{"7", "8"} {
		e.Table(Moves).Take(store.Elsewhere, store.Record{Key: id, Version: later, Value: encode(balancer.Move{Tenant: "acme", From: "a", To: "b"})})
	}
	final := orders.Deletion{Tenant: "acme", ID: 7, IsFinal: true}
	book.Delete(final)
	e.EndDeleted()
	at := book.DeletedAt(nil, 7)
	if at == 0 || e.Table(Moves).Get("7").IsOn() || !e.Table(Moves).Get("8").IsOn() {
		t.Errorf("deleted at %d, and the moves are %v", at, inEffect(e.Table(Moves)))
	}
	book.ForgetNames(time.Now().AddDate(0, 0, 8))
	if book.Delete(final); book.DeletedAt(nil, 7) != at {
		t.Error("a repeat has changed it")
	}
	if n := testing.AllocsPerRun(10, func() { book.DeletedAt(nil, 7) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
