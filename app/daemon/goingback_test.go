package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/migrate"
	"jetway/app/order"
	"jetway/app/usage"
	"jetway/internal/files"
	"jetway/internal/store"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

const (
	oneDrain = `{"version":1,"members":[{"domain":"a","id":"w","drained":true}]}`
	noDrain  = `{"version":1,"members":[]}`
)

// startAgain returns the orders of the next process with a folder, which has saved nothing yet.
func startAgain(t *testing.T, dir string) *orderKeeper {
	_, lb := loadOffline(t, dir)
	lb.orders.restore(dir)
	t.Cleanup(lb.orders.folder.Close)
	return lb.orders
}

func writeOldFile(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func goBack(t *testing.T, k *orderKeeper) {
	t.Helper()
	if err := k.oldFiles.Export(); err != nil {
		t.Fatal(err)
	}
}

// saveWithoutMark saves like a process whose disk has room for the records, but not for a new file.
func saveWithoutMark(t *testing.T, k *orderKeeper) {
	t.Helper()
	k.oldFiles.SaveLeftKeys = func() error { return os.ErrInvalid }
	if k.Store.Save() == nil || migrate.IsRaised(k.oldFiles.Dir) {
		t.Fatal("the mark is raised")
	}
}

// TestOrdersWithoutMark: the old files do not undo what a peer has ordered after they were written.
func TestOrdersWithoutMark(t *testing.T) {
	dir, _ := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys,
		"maintenance.json": `{"version":1,"services":[{"service":"app","since":"2020-01-01T00:00:00Z"}]}`})
	k, now := startAgain(t, dir), store.Version{Number: time.Now().UnixMilli()}
	goBack(t, k)
	records := map[string]store.Record{order.Drains: {Key: "a/w", Version: now}, order.Maintenances: {Key: "app", Version: now, Value: `{"service":"app","on":true}`}}
	for kind, r := range records {
		k.Table(kind).Take(store.Elsewhere, r)
	}
	saveWithoutMark(t, k)
	k = startAgain(t, dir)
	for kind, r := range records {
		if got := k.Table(kind).Get(r.Key); got != r {
			t.Errorf("%s is %+v", kind, got)
		}
	}
}

// TestImportWithoutMark: after an upgrade that has failed halfway, what the earlier release ends stays ended.
func TestImportWithoutMark(t *testing.T) {
	dir, _ := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "overrides.json": oneDrain})
	saveWithoutMark(t, startAgain(t, dir))
	writeOldFile(t, dir, "overrides.json", noDrain)
	if r := startAgain(t, dir).Table(order.Drains).Get("a/w"); !r.Ended {
		t.Errorf("the drain is %+v", r)
	}
}

// TestOutdatedOverrides: with peers, an old file of drains only ends them.
func TestOutdatedOverrides(t *testing.T) {
	harness.Thorough(t)
	f := func(before, after string, want bool) {
		t.Helper()
		dir, _ := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "overrides.json": before})
		k := startAgain(t, dir)
		goBack(t, k)
		writeOldFile(t, dir, "overrides.json", after)
		if err := os.Chtimes(filepath.Join(dir, "overrides.json"), time.Time{}, time.Now().Add(-2*time.Hour)); err != nil {
			t.Fatal(err)
		}
		if k.oldFiles.Import(false, true); k.Table(order.Drains).Get("a/w").IsOn() != want {
			t.Errorf("the drain is %+v", k.Table(order.Drains).Get("a/w"))
		}
	}
	f(oneDrain, noDrain, false)
	f(oneDrain, oneDrain, true)
	f(noDrain, oneDrain, false)
}

// TestForgottenEnds: the earlier release drops the record of a tenant 30 days after it has ended its orders.
func TestForgottenEnds(t *testing.T) {
	harness.Thorough(t)
	const (
		file      = `{"version":1,"tenants":[%s]}`
		suspended = `{"tenant":"acme","changed_at":9,"places":{"app":{"number":8,"domain":"b"}},"states":{"":{"number":9,"state":"suspended"}}}`
	)
	f := func(away time.Duration, after, want string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			dir, _ := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "orders.json": fmt.Sprintf(file, suspended)})
			goBack(t, startAgain(t, dir))
			time.Sleep(away)
			writeOldFile(t, dir, "orders.json", fmt.Sprintf(file, after))
			r := startAgain(t, dir).book.Get("acme", 1)
			if got := fmt.Sprint(r.StateIn("app").State, " in ", r.Places["app"].Domain); got != want {
				t.Errorf("after %v with %q, it is %s", away, after, got)
			}
		})
	}
	f(orders.EarlierKeepsFor, "", "active in ")
	f(orders.EarlierKeepsFor, suspended, "suspended in b")
	f(orders.EarlierKeepsFor, `{"tenant":"acme","changed_at":99,"places":{"app":{"number":99,"domain":"c"}}}`, "active in c")
	f(orders.EarlierKeepsFor, "damaged", "suspended in b")
	f(time.Hour, "", "suspended in b") // it is a backup
}

// TestQuotasWhileGoingBack: what tenants use while the earlier release starts does not keep it from taking over.
func TestQuotasWhileGoingBack(t *testing.T) {
	harness.Thorough(t)
	for _, isUpgrading := range []bool{true, false} {
		dir, _ := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys})
		k := startAgain(t, dir)
		k.Store.Import(store.Balancer{Node: "lb2-1", Name: "lb2"}, time.Now())
		k.Store.Import(store.Balancer{Node: "lb3-1", Name: "lb3"}, time.Now())
		k.lb.upgrading.Store(isUpgrading)
		goBack(t, k)
		if err := k.oldFiles.AfterSave(map[string]bool{usage.SpentKind: true}); err != nil || migrate.IsRaised(dir) == isUpgrading {
			t.Errorf("in an upgrade: %t, but the mark is raised: %t; %v", isUpgrading, migrate.IsRaised(dir), err)
		}
	}
}

// TestMarkThatWasPutAside: 0.3.0 does that if an order comes while it starts.
func TestMarkThatWasPutAside(t *testing.T) {
	for _, hasDamaged := range []bool{false, true} {
		dir, _ := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys})
		k := startAgain(t, dir)
		goBack(t, k)
		if err := k.oldFiles.RepairMark(); err != nil || migrate.IsRaised(dir) {
			t.Fatalf("it raises the mark without an order: %v", err)
		}
		k.Table(order.Drains).Take(store.Elsewhere, store.Record{Key: "a/w", Version: store.Version{Number: time.Now().UnixMilli()}})
		if err := k.Store.Save(); err != nil {
			t.Fatal(err)
		}
		if hasDamaged {
			writeOldFile(t, dir, "orders.json.refused", "{")
		}
		files.KeepDamaged(filepath.Join(dir, "orders.json"))
		if err := k.oldFiles.RepairMark(); err != nil || !migrate.IsRaised(dir) {
			t.Errorf("the mark is lost: %v", err)
		}
		if said := k.oldFiles.Warnings(); (said != nil) != hasDamaged {
			t.Errorf("with a damaged file: %v; warnings: %q", hasDamaged, said)
		}
	}
}
