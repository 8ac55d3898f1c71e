package daemon

import (
	"context"
	"os"
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/internal/store"
	"jetway/tenant/orders"
)

// TestNoOrderEndsDuringRollback: the configuration that has followed an order is still in use while the rollback loads the earlier one.
func TestNoOrderEndsDuringRollback(t *testing.T) {
	dir := t.TempDir()
	lb, err := newOffline(hostsConfig(t, dir, ""))
	if err != nil {
		t.Fatal(err)
	}
	table := lb.orders.Store.Table(store.Kind{Name: "followed", Settled: func(store.Record) bool { return true }})
	lb.orders.restore(dir)
	defer lb.orders.folder.Close()
	lb.orders.Store.Accept()
	agrees := func() bool {
		agreed, err := table.Settle(t.Context(), store.Record{Key: "a"})
		return err == nil && len(agreed) == 1
	}
	r, steps := lb.reloader, 0
	r.components = []component{{prepare: func(c *change) (commit, abort func(), err error) {
		if steps++; agrees() == c.undoes {
			t.Errorf("in a rollback: %t, and it agrees: %[1]t", c.undoes)
		}
		return nil, nil, nil
	}}}
	p, err := r.prepareConfig(admin.ConfigFile{Text: "loadbalancer: {state_dir: " + dir + "}\nservices: {app: {hosts: [new.test], domains: {d: {}}}}\n"})
	if err == nil {
		_, err = r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
	}
	if err == nil {
		err = r.rollbackConfig(p.ID)
	}
	if err != nil || steps < 3 || !agrees() {
		t.Errorf("after %d steps: %v", steps, err)
	}
}

// TestRollbackAsksForEnds: an order can end at a peer, to which this load balancer has agreed just before the rollback.
func TestRollbackAsksForEnds(t *testing.T) {
	r, hasEnded := newReloadFixture(t), false
	r.neededOrders = func() []neededOrder { return []neededOrder{{"the move", func() bool { return hasEnded }}} }
	r.catchUpOrders = func() { hasEnded = r.rollingBack.Load() } // an earlier question would leave time to agree again
	p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf + "# changed\n"})
	if err == nil {
		_, err = r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
	}
	if err == nil {
		err = r.rollbackConfig(p.ID)
	}
	if err == nil || !strings.Contains(err.Error(), "the move has ended") {
		t.Errorf("got %v, want a refusal", err)
	}
}

// TestFileOfStartGetsAnotherTry: the folder had an order that the peers have ended.
func TestFileOfStartGetsAnotherTry(t *testing.T) {
	for _, laterEdit := range []string{"", "# more\n"} {
		r, isCareful := newReloadFixture(t), true
		r.components = []component{{prepare: func(c *change) (commit, abort func(), err error) {
			isCareful = c.careful
			return nil, nil, nil
		}}}
		r.ofStart, r.awaitsOrders = r.current.Load(), func() bool { return true }
		text, _ := os.ReadFile(r.ofStart.File)
		os.WriteFile(r.ofStart.File, append(text, laterEdit...), 0o600)
		r.files.SetOutdated(r.ofStart.File)
		if r.filesChanged(); r.filesChanged() {
			t.Error("it does not wait for the orders")
		}
		for _, want := range []bool{laterEdit != "", true} {
			if err := r.reload(causeFileChanged); err != nil || isCareful != want {
				t.Errorf("with %q, a large change waits: %t, %v", laterEdit, isCareful, err)
			}
		}
	}
}

// TestAnswersInUpgradeWithChangedFile: a pause must not take the warning for "no request in flight".
func TestAnswersInUpgradeWithChangedFile(t *testing.T) {
	_, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys})
	lb.upgrading.Store(true)
	lb.reloader.upgradesFile.Store(true)
	for _, awaits := range []bool{false, true} {
		a, err := lb.orders.answer(t.Context(), &orders.Question{Tenant: "acme", Service: "app", Await: awaits})
		if a.MayRename == awaits || (err != nil) != awaits {
			t.Errorf("for a pause: %t, %+v, %v", awaits, a, err)
		}
	}
}

// TestOldProcessWithoutServiceIsNeverQuiet: an upgrade can have renamed the service of the pause.
func TestOldProcessWithoutServiceIsNeverQuiet(t *testing.T) {
	for _, service := range []string{"app", "shop"} {
		_, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys})
		replaced, replace := context.WithCancel(t.Context())
		lb.replaced = replaced
		lb.orders.book.Merge(lb.orders.idOf, &orders.Record{Tenant: "acme", ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding, Service: service}})
		isQuiet := func() bool {
			return lb.orders.load(t.Context(), "acme", &orders.Question{Tenant: "acme", ID: 1}).IsQuiet()
		}
		before := isQuiet()
		if replace(); !before || isQuiet() != (service == "app") {
			t.Errorf("%s is quiet: %t, then %t", service, before, isQuiet())
		}
	}
}

// TestFileOfStartThatPeerUses: a crash has held it back, but the orders of the peer rely on it.
func TestFileOfStartThatPeerUses(t *testing.T) {
	r, isCareful := newReloadFixture(t), true
	r.components = []component{{prepare: func(c *change) (commit, abort func(), err error) {
		isCareful = c.careful
		return nil, nil, nil
	}}}
	r.write("lb.conf", strings.Replace(reloadConf, "a.example.com", "b.example.com", 1))
	next, err := loadNext(r.current.Load())
	if err != nil {
		t.Fatal(err)
	}
	r.awaitsOrders = func() bool { return false }
	for _, version := range []string{"another one", configVersion(next)} {
		r.noteFallback(largeChange("it moves a host"))
		r.peerVersions = func() []string { return []string{version} }
		if r.filesChanged(); r.reload(causeFileChanged) != nil || isCareful != (version == "another one") {
			t.Errorf("beside %s, a large change waits: %t", version, isCareful)
		}
	}
}
