package store_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
)

// TestTenantsComeLast: a copy can break at any time, and either side can have begun it.
func TestTenantsComeLast(t *testing.T) {
	for _, caller := range []string{"a", "b", "both"} {
		synctest.Test(t, func(t *testing.T) {
			const n = 300
			var early atomic.Int64
			w := storetest.New(t, 1, func(p *storetest.Process) {
				orders := p.Store.Table(store.Kind{Name: "order"})
				p.Value = tables{orders, p.Store.Table(store.Kind{Name: "tenant", GoesLast: true, Changed: func(_, _ store.Record, _ store.Origin) {
					if orders.Len() < n {
						early.Add(1)
					}
				}})}
			})
			a, b := w.Add("a", "eu", "a"), w.Add("b", "us", "b")
			if caller != "b" {
				a.Peers = append(a.Peers, "b")
			}
			if caller != "a" {
				b.Peers = append(b.Peers, "a")
			}
			source := of(w.Start(a))
			for _, table := range []*store.Table{source.orders, source.ids} {
				for i := range n {
					table.Take(store.Here, store.Record{Key: fmt.Sprint(table.Name, i), Version: store.Version{Number: 1}, Value: strings.Repeat("x", 8<<10)})
				}
			}
			copied := of(w.Start(b))
			if time.Sleep(10 * time.Second); copied.ids.Len() != n || early.Load() > 0 {
				t.Errorf("%s calls: %d of %d tenants have come before the last order", caller, early.Load(), copied.ids.Len())
			}
		})
	}
}
