package daemon

import (
	"os"
	"path/filepath"
	"testing"

	"jetway/app/config"
	"jetway/internal/store"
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
