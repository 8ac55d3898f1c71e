package usage

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// TestLaterQuotaHasUsageOfThoseWhoLeft: b has served a tenant without a quota, and leaves. Then the tenant gets one.
func TestLaterQuotaHasUsageOfThoseWhoLeft(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		var hasQuota atomic.Bool
		who := tenant.Who{ID: 7}
		start := func(name, dir string) *process {
			p := beginWith(t, name, dir, daily(), func(o *Options) {
				o.FindTenant = func(string) (tenant.Who, bool) { return who, hasQuota.Load() }
			})
			p.ids.Store("acme", who.ID)
			return p
		}
		a, b := start("a", t.TempDir()), start("b", t.TempDir())
		expect := func(want int64) {
			t.Helper()
			if got := a.Meter.SpentOf(meter.Label("acme", who), plan()).Day[meter.UseRequests]; got != want {
				t.Fatalf("the quota has %d requests, want %d", got, want)
			}
		}
		connect(a, b)
		a.serve("acme", 5)
		b.serve("acme", 12)
		time.Sleep(2 * spentEvery)
		b.stop()
		if err := b.HandOver(t.Context(), a.Node); err != nil {
			t.Fatal(err)
		}
		a.Store.Import(store.Balancer{Node: a.Node, Name: a.Name}, time.Now())
		a.Store.Import(store.Balancer{Node: b.Node, Name: b.Name, End: store.Left, Heir: a.Node}, time.Now())
		a.stop()
		a = start("a", a.StateDir)
		time.Sleep(2 * spentEvery)
		if n := a.ledger.table.Len(); n > 0 {
			t.Errorf("the store has %d parts that no quota needs", n)
		}

		hasQuota.Store(true)
		time.Sleep(allSpentEvery + 2*spentEvery)
		expect(17)
		a.stop()
		a = start("a", a.StateDir)
		expect(17) // from the store
		time.Sleep(2 * spentEvery)
		expect(17) // and not once more from the copy
	})
}

// TestStopEndsReadingOfCopies: a pod has the copies of all pods before it, and little time to hand over its usage.
func TestStopEndsReadingOfCopies(t *testing.T) {
	k := &Keeper{Options: Options{Meter: meter.New(time.Now())}, folder: folder{path: t.TempDir()}}
	from, to := meter.Bounds(k.Meter.Date(), false)
	unreadable := filepath.Join(k.folderOf("b-2"), period{from.Unix(), to.Unix()}.String()+recordsSuffix)
	if err := os.MkdirAll(unreadable, 0o750); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	if err := k.takeCopy(ctx, "b-2", nil); !errors.Is(err, syscall.EISDIR) {
		t.Fatalf("before the stop: %v", err)
	}
	stop()
	if err := k.takeCopy(ctx, "b-2", nil); errors.Is(err, syscall.EISDIR) {
		t.Error("it reads a file after the stop")
	}
}
