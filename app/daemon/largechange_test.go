package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"jetway/app/config"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/stored"
)

func TestDryRunNamesStoredTenants(t *testing.T) {
	file := filepath.Join(t.TempDir(), "lb.conf")
	write := func(plans, domains string) {
		os.WriteFile(file, []byte(`{loadbalancer: {state_dir: state}, tenants: {identify: [{host: "{tenant}.app.test"}], directory: {store: true}, plans: {`+plans+`}},
services: {app: {hosts: ["*.app.test"], domains: {d: {}, `+domains+`}}}}`), 0o600)
	}
	const private = "private: {tenant_range: none}"
	write("gold: {}", private)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	lb, err := newOffline(cfg)
	if err != nil {
		t.Fatal(err)
	}
	folder := &store.Folder{Path: t.TempDir()}
	defer folder.Close()
	lb.orders.Store.Read(folder)
	if _, err := lb.tenants.stored.Change(t.Context(), stored.Change{Edit: func(d *stored.Draft) error {
		acme, err := d.Create("acme", 1, "")
		if err == nil {
			acme.SetDomain("private")
			acme.SetPlan("gold")
		}
		return err
	}}); err != nil {
		t.Fatal(err)
	}
	for next, want := range map[[2]string]string{{"Gold: {}", private}: "", {"", private}: "1 stored tenants lose the limits and quotas of plan gold",
		{"gold: {}", ""}: "domain private is removed; 1 stored tenants get 503, because they are placed in private"} {
		write(next[0], next[1])
		if got, err := lb.reloader.dryRun(); got != want || err != nil {
			t.Errorf("%q: %q, %v", next, got, err)
		}
	}
}

// TestLostPlacesWait: the tenants of a directory without places leave their domains, although nobody has asked it for them yet.
func TestLostPlacesWait(t *testing.T) {
	f := func(directory, want string) {
		t.Helper()
		load := func(directory string) *config.Config {
			file := filepath.Join(t.TempDir(), "lb.conf")
			os.WriteFile(filepath.Join(filepath.Dir(file), "t.csv"), []byte("name,id,cell\nacme,1,private\nbolt,2,private\ncore,3,\n"), 0o600)
			os.WriteFile(file, []byte(`{tenants: {identify: [{host: "{tenant}.app.test"}], directory: {`+directory+`}},
services: {app: {hosts: ["*.app.test"], domains: {d: {}, private: {tenant_range: none}}}}}`), 0o600)
			cfg, err := config.Load(file)
			if err != nil {
				t.Fatal(err)
			}
			return cfg
		}
		old, next := load("file: t.csv, domain_column: cell"), load(directory)
		list, err := old.ReadTenantList(new(tenant.PlanNumbers))
		if err == nil {
			err = checkLargeChange(old, next, directoryOfFile(old, list), directoryOfFile(next, nil))
		}
		if fmt.Sprint(err) != want {
			t.Errorf("%s: %v, want %s", directory, err, want)
		}
	}
	const service = `http: {url: "http://127.0.0.1:1/{tenant}"}`
	f(service, "2 of 3 tenants move to another domain")
	f(service+", domain_column: cell", "<nil>")
	f("store: true", "<nil>")
}

// TestLostGuardWaits: tenants keep the name of their plan when it is renamed, and would then serve all clients.
func TestLostGuardWaits(t *testing.T) {
	f := func(directory, before, after, planInFile string, waits bool) {
		t.Helper()
		load := func(plans, planInFile string) (*config.Config, *tenantDirectory) {
			file := filepath.Join(t.TempDir(), "lb.conf")
			os.WriteFile(filepath.Join(filepath.Dir(file), "t.csv"), []byte("name,id,plan\nacme,1,"+planInFile+"\n"), 0o600)
			os.WriteFile(file, []byte(`{tenants: {identify: [{host: "{tenant}.app.test"}], directory: {`+directory+`}, plans: {`+plans+`}},
services: {app: {hosts: ["*.app.test"], domains: {d: {}}}}}`), 0o600)
			cfg, err := config.Load(file)
			if err != nil {
				t.Fatal(err)
			}
			list, err := cfg.ReadTenantList(new(tenant.PlanNumbers))
			if err != nil {
				t.Fatal(err)
			}
			return cfg, directoryOfFile(cfg, list)
		}
		old, oldTenants := load(before, "gold")
		next, nextTenants := load(after, planInFile)
		if err := checkLargeChange(old, next, oldTenants, nextTenants); (err != nil) != waits {
			t.Errorf("%s, %s to %s: %v", directory, before, after, err)
		}
	}
	const office = ": {allow_from: [192.0.2.0/24]}"
	for _, directory := range []string{"file: t.csv", "store: true", `http: {url: "http://127.0.0.1:1/{tenant}"}`} {
		f(directory, "gold"+office, "office"+office, "gold", true)
		f(directory, "Gold"+office, "", "gold", true)
		f(directory, "gold"+office, "Gold"+office, "gold", false)
		f(directory, "gold: {}", "", "gold", false)
	}
	f("file: t.csv", "gold"+office, "office"+office, "office", false)
}
