package order

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/release"
	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// TestOrdersHaveNamesOfToday: a former name can be that of another tenant by now.
func TestOrdersHaveNamesOfToday(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := pair(t)
		err := c.changeStored(func(w *stored.Draft) error {
			_, err := w.Create("volt", 1, "")
			return err
		}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		c.Router.SetMove(balancer.Move{Tenant: "bolt", ID: 1, From: "web", To: "cell", Begun: true, StayTill: time.Now().Add(time.Hour)}, true)
		if v, _ := listMoves(c, nil); v.Moves[0].Tenant != "volt" {
			t.Errorf("the move is that of %s", v.Moves[0].Tenant)
		}

		c.Book.Delete(orders.Deletion{Tenant: "dash", ID: 3}) // and it has got its ID back
		time.Sleep(time.Second)
		var status release.Status
		status.Stages = []balancer.Stage{{Tenants: []string{"acme", "bolt", "core", "dash"}, IDs: []tenant.ID{2, 1, 0, 3}, Since: time.Now()}}
		c.Book.Delete(orders.Deletion{Tenant: "acme", ID: 2})
		c.Book.Delete(orders.Deletion{Tenant: "core", ID: tenant.KeyOf("core", 0)})
		v, err := new(addedTenants).give(c, "advance", func(*release.Keeper, context.Context, release.Order) (release.Status, store.Round, error) {
			return status, store.Round{}, nil
		}, release.Order{})
		if err != nil {
			t.Fatal(err)
		}
		if s := v.Releases[0].Stages[0]; fmt.Sprint(s.Tenants, s.IDs) != "[volt dash] [1 3]" {
			t.Errorf("the release has %v with the IDs %v", s.Tenants, s.IDs)
		}
		if s := status.Stages[0]; fmt.Sprint(s.Tenants, s.IDs) != "[acme bolt core dash] [2 1 0 3]" {
			t.Errorf("its record has changed to %v with the IDs %v", s.Tenants, s.IDs)
		}
	})
}
