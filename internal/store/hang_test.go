package store_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/test/harness"
)

func TestDiskHangs(t *testing.T) {
	harness.Thorough(t)
	w := storetest.New(t, 1, setUp)
	a, b := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
	here, there := w.Start(a), w.Start(b)
	harness.Eventually(t, "both have joined", func() bool { return here.Store.Joined() && there.Store.Joined() })
	thaw := a.Folder.Hang()
	defer thaw()

	if r := put(t, a, "here"); fmt.Sprint(r.Lacking()) != "[a]" || of(here).orders.Get("k").Value != "here" || of(there).orders.Get("k").Value != "here" {
		t.Fatalf("order at the disk that hangs: %+v", r)
	}
	if r := put(t, b, "there"); !strings.Contains(r.Silence(), "a (its disk has not responded") || of(here).orders.Get("k").Value != "there" {
		t.Errorf("order at its peer: %+v", r)
	}
	err := of(here).orders.Update(true, func() ([]store.Record, error) { return []store.Record{{Key: "refused"}}, nil })
	if _, ok := errors.AsType[*store.NotSavedError](err); !ok {
		t.Errorf("change that must be saved: %v", err)
	}
	if lines := here.Store.Problems(); len(lines) != 1 || !strings.Contains(lines[0], "its disk has not responded") {
		t.Errorf("problems: %q", lines)
	}

	thaw()
	harness.Eventually(t, "the last order is saved", func() bool {
		return here.Store.Problems() == nil && w.Saved(a.Folder, store.Kind{Name: "order"}).Get("k").Value == "there"
	})
	if r := put(t, a, "afterwards"); r.Lacking() != nil {
		t.Errorf("after the disk has returned: %+v", r)
	}
}

// TestOrderFailsAfterPanic: the others would confirm that they have all records, although the order is not in effect.
func TestOrderFailsAfterPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, func(p *storetest.Process) {
			p.Value = p.Store.Table(store.Kind{Name: "order", Changed: func(_, _ store.Record, _ store.Origin) { panic("BUG") }})
		})
		orders := w.Start(w.Add("a", "", "a")).Value.(*store.Table)
		if _, err := orders.Order(t.Context(), store.Order{Plan: store.Put(store.Record{Key: "k", Value: "v"})}); err == nil {
			t.Error("the order is confirmed")
		}
	})
}
