package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"jetway/app/config"
)

// TestStartInLinkedFolder: a deployment replaces the link "current", and keeps the tenants beside its releases.
func TestStartInLinkedFolder(t *testing.T) {
	dir := t.TempDir()
	current := filepath.Join(dir, "current")
	deploy := func(name string) {
		release := filepath.Join(dir, "releases", name)
		conf := "loadbalancer: {name: " + name + ", state_dir: ../first}\ntenants: {directory: {file: ../../tenants.csv}}\nservices: {app: {hosts: [app.test], members: [127.0.0.1:1]}}\n"
		if err := errors.Join(os.MkdirAll(release, 0o700), os.WriteFile(filepath.Join(release, "lb.conf"), []byte(conf), 0o600),
			os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte("acme,1\n"), 0o600), os.RemoveAll(current), os.Symlink(release, current)); err != nil {
			t.Fatal(err)
		}
	}
	deploy("first")
	t.Chdir(current)
	var p program
	file := p.followLinks("lb.conf")
	deploy("second")
	if cfg, err := config.Load(file); err != nil || cfg.Name != "second" || p.folder != current {
		t.Errorf("%s is not the new file, or an upgrade starts in %q: %v", file, p.folder, err)
	} else if cfg.StateDir != filepath.Join(dir, "first") {
		t.Errorf("the state folder is %s, only because that exists", cfg.StateDir)
	}
}
