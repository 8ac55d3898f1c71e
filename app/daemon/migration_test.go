package daemon

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/order"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/test/promised"
)

const (
	oneDrain = `{"version":1,"members":[{"domain":"a","id":"w","drained":true}]}`
	noDrain  = `{"version":1,"members":[]}`
)

// startAgain returns the orders of the next process with a folder, which has saved nothing yet.
func startAgain(t *testing.T, dir string) *orderKeeper {
	cfg, lb := loadOffline(t, dir)
	lb.orders.restore(cmp.Or(cfg.StateDir, dir))
	t.Cleanup(lb.orders.folder.Close)
	return lb.orders
}

// folderWith returns a folder with a configuration, that is also its state_dir. pairs has names and texts of more files.
func folderWith(t *testing.T, pairs ...string) string {
	dir := t.TempDir()
	pairs = append(pairs, "loadbalancer.conf", `loadbalancer: {state_dir: .}
services: {app: {hosts: ["*.app.test"], domains: {a: {}, b: {tenant_range: none}}}}
tenants: {directory: {file: tenants.csv}}`)
	writeOldFile(t, dir, "tenants.csv", "name,id\nacme,1\n")
	for pair := range slices.Chunk(pairs, 2) {
		writeOldFile(t, dir, pair[0], pair[1])
	}
	return dir
}

func writeOldFile(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// finish ends the migration, as a process does that owns its folder.
func finish(t *testing.T, k *orderKeeper) {
	k.Table(order.Blocks).Take(store.Here, store.Record{Key: "any", Version: store.Version{Number: 1}, Ended: true})
	k.oldFiles.Finish(t.Context())
}

// TestOldFilesUndoNoOrder: they stay in the folder, and a crash can repeat their import.
func TestOldFilesUndoNoOrder(t *testing.T) {
	for _, isFinished := range []bool{false, true} {
		dir := folderWith(t, "overrides.json", oneDrain,
			"maintenance.json", `{"version":1,"services":[{"service":"app","on":true,"since":"2020-01-01T00:00:00Z"}]}`)
		k, now := startAgain(t, dir), store.Version{Number: time.Now().UnixMilli()}
		ends := map[string]store.Record{
			order.Drains:       {Key: "a/w", Version: now, Ended: true},
			order.Maintenances: {Key: "app", Version: now, Ended: true},
		}
		for kind, r := range ends {
			if !k.Table(kind).Get(r.Key).IsOn() {
				t.Errorf("it has not imported the %s", kind)
			}
			k.Table(kind).Take(store.Elsewhere, r)
		}
		if k.Store.Save(); isFinished {
			finish(t, k)
		}
		k = startAgain(t, dir)
		for kind, r := range ends {
			if got := k.Table(kind).Get(r.Key); got.IsOn() {
				t.Errorf("finished: %t; the %s is %+v", isFinished, kind, got)
			}
		}
	}
}

// TestReturnFromEarlierRelease: what that has ended in its files stays ended.
func TestReturnFromEarlierRelease(t *testing.T) {
	dir := folderWith(t, "overrides.json", oneDrain)
	finish(t, startAgain(t, dir))
	writeOldFile(t, dir, "overrides.json", noDrain)
	if r := startAgain(t, dir).Table(order.Drains).Get("a/w"); !r.Ended {
		t.Errorf("the drain is %+v", r)
	}
}

// TestOutdatedOverrides: with peers, an old file of drains only ends them.
func TestOutdatedOverrides(t *testing.T) {
	f := func(before, after string, want bool) {
		t.Helper()
		dir := folderWith(t, "overrides.json", before)
		k := startAgain(t, dir)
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

// TestForgottenEnds: release 0.3.0 drops the record of a tenant 30 days after it has ended its orders.
func TestForgottenEnds(t *testing.T) {
	const (
		file      = `{"version":1,"tenants":[%s]}`
		suspended = `{"tenant":"acme","changed_at":9,"places":{"app":{"number":8,"domain":"b"}},"states":{"":{"number":9,"state":"suspended"}}}`
		month     = 30 * 24 * time.Hour
	)
	f := func(away time.Duration, after, want string) {
		t.Helper()
		dir := folderWith(t, "orders.json", fmt.Sprintf(file, suspended))
		startAgain(t, dir).Store.Save()
		writeOldFile(t, dir, "store/exported", fmt.Sprintf(`{"tenants":[%s],"at":%q}`, suspended, time.Now().Add(-away).Format(time.RFC3339)))
		writeOldFile(t, dir, "orders.json", fmt.Sprintf(file, after))
		r := startAgain(t, dir).book.Get("acme", 1)
		if got := fmt.Sprint(r.StateIn("app").State, " in ", r.Places["app"].Domain); got != want {
			t.Errorf("after %v with %q, it is %s", away, after, got)
		}
	}
	f(month, "", "active in ")
	f(month, suspended, "suspended in b")
	f(month, `{"tenant":"acme","changed_at":99,"places":{"app":{"number":99,"domain":"c"}}}`, "active in c")
	f(month, "damaged", "suspended in b")
	f(time.Hour, "", "suspended in b") // it is a backup
}

// TestDamagedOldFile: each start warns of it, until it is removed.
func TestDamagedOldFile(t *testing.T) {
	dir := folderWith(t, "moves.json", "damaged")
	var k *orderKeeper
	for range 2 {
		k = startAgain(t, dir)
		if finish(t, k); len(k.oldFiles.Warnings()) != 1 {
			t.Errorf("warnings: %q", k.oldFiles.Warnings())
		}
	}
	if os.Remove(filepath.Join(dir, "moves.json")); k.oldFiles.Warnings() != nil {
		t.Errorf("warnings without the file: %q", k.oldFiles.Warnings())
	}
}

// TestPeersWithoutStore: they are known for bills, but no order waits for them.
func TestPeersWithoutStore(t *testing.T) {
	dir := folderWith(t, "orders.json", `{"version":1,"balancers":{"lb2-1":{"name":"lb2"}}}`, "usage/peers/lb3-1.spent", "jetway spent 1\n")
	k, seen := startAgain(t, dir), time.Now().Add(-time.Hour).UnixMilli()
	ofLastRelease := fmt.Sprintf(`{"name":"lb4","until":%d}`, seen+(30*24*time.Hour).Milliseconds())
	k.Store.Kind(store.ListKind).Take(store.Here, store.Record{Key: "lb4-1", Version: store.Version{Number: seen}, Value: ofLastRelease})
	k.Store.Save()
	k = startAgain(t, dir)
	for _, node := range []string{"lb2-1", "lb3-1", "lb4-1"} {
		if b, _ := k.Store.Balancer(node); b.End != store.Lost || node == "lb4-1" && b.EndedAt != seen {
			t.Errorf("%s is %+v", node, b)
		}
	}
}

// TestUndatedRemoval: the tokens of a tenant that release 0.3.0 has removed end once, at the migration.
func TestUndatedRemoval(t *testing.T) {
	dir := folderWith(t, "tenants.csv", "name,id\nacme,1\n#removed bolt,2\n")
	startAgain(t, dir).Store.Save()
	if lost := startAgain(t, dir).book.LostNames(); len(lost) != 1 || lost[0].Hash != tenant.HashName("bolt") || lost[0].ID != 2 {
		t.Errorf("the lost names are %+v", lost)
	}
}

// TestPassingOrdersOfSample: blocks and traces run out, so only a start at the time of the sample shows them.
func TestPassingOrdersOfSample(t *testing.T) {
	s := promised.Named(t, "0.4.0-file")
	shown, err := promised.JSON[struct{ Orders order.ItemList }]([]byte(s.Read(t, "shown.json")))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(s.Time) + time.Second)
		got, _ := json.Marshal(allOrders(startAgain(t, s.Dir)))
		for _, item := range shown.Orders.Orders {
			if want, _ := json.Marshal(item); !strings.Contains(string(got), string(want)) {
				t.Errorf("%s is not in %s", want, got)
			}
		}
	})
}
