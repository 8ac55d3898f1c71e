package stored

import (
	"errors"
	"testing"
	"testing/synctest"

	"jetway/internal/store/storetest"
	"jetway/tenant"
)

func TestUnprovedClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const host = "shop.test"
		w := installation(t, 1)
		a, b := w.ProcessOf(w.Hosts[0]), w.ProcessOf(w.Hosts[1])
		ask := func(p *storetest.Process, id tenant.ID) error {
			return change(p, func(w *Draft) error {
				w.WithID(id).SetHost(host, "app.test")
				w.WithID(id).SetHostUnproved(host, true)
				return nil
			})
		}
		want := func(id tenant.ID, isUnproved bool, rivals int) {
			t.Helper()
			heal(w, true)
			for _, h := range w.Hosts {
				d := at(w.ProcessOf(h))
				first, owner := d.Hosts.Get([]byte(host))
				if owner != id || first.IsUnproved != isUnproved || len(d.UnprovedRivals(host)) != rivals {
					t.Fatalf("%s has %+v, and the rivals %+v", h.Name, first, d.UnprovedRivals(host))
				}
				if len(d.Conflicts()) > 0 || (len(d.AsServed(id).Hosts()) == 0) != isUnproved {
					t.Fatalf("%s has the conflicts %v, and exports %v", h.Name, d.Conflicts(), d.AsServed(id).Hosts())
				}
			}
		}
		for i, name := range []string{"bolt", "acme", "late"} {
			if _, err := create(a, name, tenant.ID(i+1), ""); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(ask(a, 1), ask(b, 2)); err != nil {
			t.Fatal(err)
		}
		want(1, true, 1)
		at(b).Prove(host, 2)
		want(2, false, 1)
		at(a).Prove(host, 1)
		want(2, false, 1)
		if _, is := errors.AsType[*TakenError](ask(a, 3)); !is {
			t.Error("a proved host is not taken")
		}
		if err := change(a, func(w *Draft) error { w.WithID(2).SetHost(host, ""); return nil }); err != nil {
			t.Fatal(err)
		}
		want(1, true, 0)
	})
}
