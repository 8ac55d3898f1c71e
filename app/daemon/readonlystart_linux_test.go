package daemon

import (
	"errors"
	"os"
	"testing"

	"jetway/app/config"
	"jetway/test/harness"
)

// TestReadOnlyStartKeepsGuard: the saved configuration can be outdated, so neither it nor the new one may serve.
func TestReadOnlyStartKeepsGuard(t *testing.T) {
	dir := t.TempDir()
	path := dir + "/lb.conf"
	write := func(plan string) error {
		return os.WriteFile(path, []byte(`{loadbalancer: {state_dir: state}, tenants: {directory: {file: t.csv}, plans: {`+plan+`: {allow_from: [192.0.2.0/24]}}},
services: {app: {hosts: [app.test], members: ["192.0.2.2:80"]}}}`), 0o600)
	}
	prepared := errors.Join(write("gold"), os.WriteFile(dir+"/t.csv", []byte("name,id,plan\nacme,1,gold\n"), 0o600), os.Mkdir(dir+"/state", 0o700))
	cfg, err := config.Load(path)
	if err = errors.Join(prepared, err); err != nil {
		t.Fatal(err)
	}
	lb, err := newOffline(cfg)
	if err != nil {
		t.Fatal(err)
	}
	lb.reloader.save(true)
	harness.ProtectFolder(t, cfg.StateDir)
	if _, problem, err := LoadConfigOrSaved(path); problem != nil || err != nil {
		t.Errorf("unchanged: %v, %v", problem, err)
	}
	write("pro")
	if _, _, err := LoadConfigOrSaved(path); !errors.Is(err, errOpensTenants) {
		t.Errorf("with a renamed plan: %v", err)
	}
}
