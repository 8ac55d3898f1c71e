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
	"jetway/test/harness"
)

// TestTenantsComeLast: a copy is too large to be held, and either side can have begun it.
func TestTenantsComeLast(t *testing.T) {
	harness.Thorough(t)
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
					table.Take(store.Here, store.Record{Key: fmt.Sprint(table.Name, i), Version: store.Version{Number: 1}, Value: strings.Repeat("x", 20<<10)})
				}
			}
			copied := of(w.Start(b))
			if time.Sleep(10 * time.Second); copied.ids.Len() != n || early.Load() > 0 {
				t.Errorf("%s calls: %d of %d tenants have come before the last order", caller, early.Load(), copied.ids.Len())
			}
		})
	}
}

// TestCopyOverNarrowLink: at 40 KB per second, a message of the largest size would outlast its call.
func TestCopyOverNarrowLink(t *testing.T) {
	harness.Thorough(t)
	f := func(count, size int, compares bool) {
		t.Helper()
		scene(t, false, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
			if w.Isolate(b); compares {
				w.Upgrade(b.Process)
			}
			for i := range count {
				of(a.Process).orders.Take(store.Here, store.Record{Key: fmt.Sprint(i), Version: store.Version{Number: 1}, Value: strings.Repeat("x", size)})
			}
			w.Narrowness.Store(int64(25 * time.Microsecond))
			w.Heal()
			if time.Sleep(3 * time.Minute); of(b.Process).orders.Len() != count {
				t.Errorf("%d of %d orders have arrived; it compares: %t", of(b.Process).orders.Len(), count, compares)
			}
		})
	}
	f(600, 4<<10, true)
	f(600, 4<<10, false)
	f(30, 80<<10, true) // most shards are empty
}

// TestBrokenCopyChangesNothing: both sides have changed a few tenants and their orders in a partition.
func TestBrokenCopyChangesNothing(t *testing.T) {
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		w.Distance.Store(int64(100 * time.Millisecond))
		for round := range 12 {
			w.Isolate(b)
			w.Upgrade(b.Process) // so that they must compare
			for _, h := range w.Hosts {
				for i := range 20 {
					r := store.Record{Key: fmt.Sprint(h.Name, round, "-", i), Version: store.Version{Number: 1}}
					of(h.Process).orders.Take(store.Here, r)
					of(h.Process).ids.Take(store.Here, r)
				}
			}
			w.Heal()
			time.Sleep(time.Duration(round) * 100 * time.Millisecond)
			w.Isolate(b)
			time.Sleep(time.Minute)
			for _, h := range w.Hosts {
				if orders, ids := of(h.Process).orders.Len(), of(h.Process).ids.Len(); orders != ids {
					t.Fatalf("round %d: %s has %d orders for %d tenants", round, h.Name, orders, ids)
				}
			}
		}
		w.Heal()
		if time.Sleep(5 * time.Second); of(a.Process).ids.Len() != 480 || of(b.Process).orders.Len() != 480 {
			t.Error("the copy has not ended")
		}
	})
}

// TestCopyHasOrdersOfItsOwnTime: both sides give orders and then add tenants while they compare.
func TestCopyHasOrdersOfItsOwnTime(t *testing.T) {
	harness.Thorough(t)
	scene(t, true, setUp, func(t *testing.T, w *storetest.World, a, b *storetest.Host) {
		w.Distance.Store(int64(100 * time.Millisecond))
		for round := range 30 {
			w.Upgrade(b.Process)
			w.Heal()
			for i := range 2 * round {
				for _, h := range w.Hosts {
					r := store.Record{Key: fmt.Sprint(h.Name, round, "-", i), Version: store.Version{Number: 1}}
					of(h.Process).orders.Take(store.Here, r)
					of(h.Process).ids.Take(store.Here, r)
				}
				time.Sleep(51 * time.Millisecond)
			}
			w.Isolate(b)
			time.Sleep(time.Minute)
			for _, h := range w.Hosts {
				if orders, ids := of(h.Process).orders.Len(), of(h.Process).ids.Len(); orders < ids {
					t.Fatalf("round %d: %s has %d orders for %d tenants", round, h.Name, orders, ids)
				}
			}
		}
	})
}
