package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/internal/files"
	"jetway/test/harness"
)

// TestReadOnlyRecord: a record that no process can replace says nothing about the
// last one.
func TestReadOnlyRecord(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, lastStart)
	if err := os.WriteFile(path, []byte(startRecord("lb.conf", false)), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := readRecord(dir); string(got) != startRecord("lb.conf", false) {
		t.Errorf("record %q", got)
	}
	if err := os.Chmod(path, 0o444); err != nil {
		t.Fatal(err)
	}
	becomeOtherUser(t, dir)
	if _, err := os.ReadFile(path); err != nil {
		t.Fatal(err)
	}
	if got := readRecord(dir); got != nil {
		t.Errorf("record %q of a read-only file", got)
	}
	if !hasUsedFile(dir, "lb.conf") || hasUsedFile(dir, "other.conf") {
		t.Error("it does not tell to which file the orders of its folder belong")
	}
}

// becomeOtherUser makes the modes of the files in a temporary folder count for this test, also if it runs as root.
func becomeOtherUser(t *testing.T, dir string) {
	if os.Geteuid() != 0 {
		return
	}
	runtime.LockOSThread() // and no unlock, so that the thread ends with this goroutine
	if err := errors.Join(os.Chmod(dir, 0o755), os.Chmod(filepath.Dir(dir), 0o755), syscall.Setfsuid(65534)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Setfsuid(0) }) // so that the folder can be removed
}

// TestCommandWithoutStateAccess: it cannot see whether Jetway has crashed, and says so.
func TestCommandWithoutStateAccess(t *testing.T) {
	dir := t.TempDir()
	file, record := filepath.Join(dir, "lb.conf"), filepath.Join(dir, "state", lastStart)
	err := errors.Join(os.WriteFile(file, []byte("loadbalancer: {state_dir: state}\n"), 0o644), os.Mkdir(filepath.Dir(record), 0o755))
	if err = errors.Join(err, CheckStateAccess(file)); err != nil {
		t.Fatalf("before the first start: %v", err)
	}
	if err = errors.Join(os.WriteFile(record, []byte(startRecord(file, false)), 0o600), CheckStateAccess(file), os.Chmod(record, 0o400)); err != nil {
		t.Fatalf("with access: %v", err)
	}
	becomeOtherUser(t, dir)
	if err := CheckStateAccess(file); !errors.Is(err, os.ErrPermission) {
		t.Errorf("without access: %v", err)
	}
}

// TestFailedSave: if the folder for state is full, a crash does not bring back an
// older configuration.
func TestFailedSave(t *testing.T) {
	harness.Thorough(t)
	state, path := t.TempDir(), filepath.Join(t.TempDir(), "lb.conf")
	t.Setenv("STATE_DIRECTORY", state)
	state = filepath.Join(state, "lb1")
	if err := os.Mkdir(state, 0o700); err != nil {
		t.Fatal(err)
	}
	os.WriteFile(filepath.Join(filepath.Dir(path), "tenants.csv"), []byte("acme.com,7\n"), 0o600)
	load := func(text string) *config.Config {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.Load(path)
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	const jet = `, jet: {tenant_range: "1-9", hosts: [a.example.com]}`
	r := newReloader(load(strings.Replace(reloadConf, "hosts: [a.example.com]}", "hosts: [a.example.com]}"+jet, 1)), files.NewWatcher(), zerolog.Nop())
	r.save(false)
	load(reloadConf)
	if _, problem, _ := LoadConfigOrSaved(path); problem == nil {
		t.Fatal("the copy is not used")
	}
	// Move the folder to where its path is so long that no temporary file fits. Then
	// nothing can be written, but files can be removed, as on a full disk.
	long := t.TempDir()
	const pathMax = 4095
	for {
		rest := pathMax - len(long) - len("//lb1/last-tenants.csv") // the longest name
		if rest <= 0 {
			break
		}
		long = filepath.Join(long, strings.Repeat("x", min(rest, 200)))
	}
	if err := os.MkdirAll(long, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(state, filepath.Join(long, "lb1")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("STATE_DIRECTORY", long)
	if _, problem, _ := LoadConfigOrSaved(path); problem == nil {
		t.Fatal("the copy is not used after the move")
	}
	r.current.Store(load(reloadConf)) // as "jetway reload" does
	r.save(false)
	if _, problem, err := LoadConfigOrSaved(path); problem != nil || err != nil {
		t.Errorf("an older configuration is used: %v (%v)", problem, err)
	}
}
