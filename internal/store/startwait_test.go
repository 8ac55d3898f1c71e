package store_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/test/harness"
)

// TestRequestsWaitForLongCopy: an old folder needs longer than the usual wait for what it has missed, and the link can break meanwhile.
func TestRequestsWaitForLongCopy(t *testing.T) {
	harness.Thorough(t)
	for _, source := range []string{"peer", "site", "database"} {
		for _, breaks := range []bool{false, true} {
			t.Run(fmt.Sprint(source, " breaks ", breaks), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { playLongCopy(t, source, breaks) })
			})
		}
	}
}

func playLongCopy(t *testing.T, source string, breaks bool) {
	w := storetest.New(t, 1, setUp)
	a, b := w.Add("a", "eu", "a", "b"), w.Add("b", "eu", "a", "b")
	orders, text := 4000, strings.Repeat("x", 3<<10)
	switch source {
	case "site":
		a.Site = "us"
	case "database":
		w.Database, orders = storetest.NewDatabase(), 200 // its pages are small
	}
	w.Start(a)
	w.Start(b)
	time.Sleep(5 * time.Second)
	w.Crash(b)
	for i := range orders {
		of(a.Process).orders.Take(store.Here, store.Record{Key: fmt.Sprint(i), Version: store.Version{Number: 1}, Value: text})
	}
	if time.Sleep(5 * time.Second); source == "database" {
		w.Crash(a)
	}
	w.Distance.Store(int64(400 * time.Millisecond))
	p, began := w.Start(b), time.Now()
	time.Sleep(2500 * time.Millisecond)
	if got := of(p).orders.Len(); got == 0 || got == orders {
		t.Fatalf("the copy is not under way: it has %d orders", got)
	}
	if breaks {
		w.Isolate(b)
		if w.Lock(); w.Database != nil {
			w.Database.Restore(w.Database)
		}
		w.Unlock()
		w.Distance.Store(int64(50 * time.Millisecond))
		time.AfterFunc(time.Second, w.Heal)
	}
	for p.Store.Waiting() && time.Since(began) < time.Minute {
		time.Sleep(10 * time.Millisecond)
	}
	if got := of(p).orders.Len(); got != orders || p.Store.Waiting() {
		t.Errorf("after %v it has %d of %d orders; waiting: %t", time.Since(began), got, orders, p.Store.Waiting())
	}
}
