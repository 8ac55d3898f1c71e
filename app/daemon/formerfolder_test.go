package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/app/config"
	"jetway/app/usage"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
	"jetway/test/harness"
)

// TestNewNameLeavesNoStateBehind: a rename is refused, but a second load balancer starts. The first one is always called lb1.
func TestNewNameLeavesNoStateBehind(t *testing.T) {
	harness.Thorough(t)
	const refused = "refused"
	f := func(before, after, scene, want string) {
		t.Helper()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		state, has := t.TempDir(), func(word string) bool { return strings.Contains(scene, word) }
		t.Setenv("STATE_DIRECTORY", state)
		t.Setenv("TEST_NAME", "lb1")
		r := newReloadFixture(t)
		r.write("lb.conf", strings.Replace(reloadConf, "lb1", before, 1))
		old, err := config.Load(r.path)
		must(err)
		lock, err := lockStateDir(old.StateDir)
		must(err)
		defer lock.Close()
		r.current.Store(old)
		r.save(has("stopped"))
		if has("usage") {
			dir, line := filepath.Join(old.StateDir, usage.Folder), "acme\tapp\t0\t20\t0\t0\t0\t0\t1751\t6960\t131551\t0\n"
			if has("no tenant") {
				line = strings.Replace(line, "acme", "", 1)
			}
			must(errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "20260101T0000Z-20260102T0000Z.open"), []byte(line), 0o600)))
		}
		if has("order") {
			lb, deleteTenant := twoSites(t, old.StateDir, "name,id\nacme,1\n")
			deleteTenant(orders.Deletion{Tenant: "bolt", ID: 2})
			must(lb.orders.Store.Save())
		}
		if has("tenants") {
			lb, _ := twoSites(t, old.StateDir, "name,id\n")
			lb.orders.Store.Accept()
			_, err := lb.orders.Stored.Change(t.Context(), stored.Change{Edit: func(w *stored.Draft) error {
				_, err := w.Create("acme", 1, "")
				return err
			}})
			must(err)
		}
		var p *predecessor
		if has("upgrade") {
			p = &predecessor{stateLock: lock}
		} else if !has("runs") {
			lock.Close()
		}
		if has("mkdir") {
			must(os.Mkdir(filepath.Join(state, "lb2"), 0o700))
		}
		if os.Unsetenv("TEST_NAME"); has("process") {
			t.Setenv("TEST_NAME", "lb2")
		}
		if has("file") {
			r.write("environment", "TEST_NAME=lb2")
		}
		r.write("lb.conf", strings.Replace(reloadConf, "lb1", strings.ReplaceAll(after, "STATE", state), 1))
		got := refused
		if cfg, _, err := p.loadConfig(r.path); err == nil {
			got = cfg.Name
		} else if !strings.Contains(err.Error(), `state_dir: "`+old.StateDir) {
			t.Fatal(err)
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("lb1", "lb2", "tenants, stopped", refused)
	f("lb1", "lb2", "usage, order, stopped", "lb2") // as with 0.3.0
	f("lb1", "lb2", "usage, order, crashed", "lb2")
	f("lb1", "lb2", "order, upgrade", refused)
	f("lb1", "lb2", "usage, upgrade", refused)
	f("lb1", "lb2", "tenants, crashed", "lb1")
	f("lb1", "lb2", "stopped", "lb2")
	f("lb1", "lb2", "usage of no tenant, upgrade", "lb2")
	f("lb1", "lb2", "tenants, runs", "lb2")
	f("lb1", "lb2", "tenants, stopped, mkdir", "lb2")
	f("lb1", "lb2\n  state_dir: STATE/other", "tenants, stopped", "lb2")
	f("${TEST_NAME}", "${TEST_NAME}", "tenants, stopped, file", refused)
	f("${TEST_NAME}", "${TEST_NAME}", "tenants, stopped, file, process", refused) // as with systemd
	f("${TEST_NAME}", "${TEST_NAME}", "tenants, stopped, process", "lb2")
	f("${TEST_NAME:-lb2}", "${TEST_NAME:-lb2}", "tenants, stopped", "lb2")
}
