package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/test/harness"
)

// TestVariablesStay: no default replaces a value whose file is there, but can no longer be read.
func TestVariablesStay(t *testing.T) {
	harness.Thorough(t)
	r := newReloadFixture(t)
	file, text := filepath.Join(filepath.Dir(r.path), "environment"), strings.Replace(reloadConf, "a.example.com", `"${TEST_HOST:-a.example.com}"`, 1)
	f := func(create func() error, isRefused bool) {
		t.Helper()
		if err := errors.Join(os.RemoveAll(file), create()); err != nil {
			t.Fatal(err)
		}
		_, ofApply := r.prepareConfig(admin.ConfigFile{Text: text})
		for _, err := range []error{ofApply, r.checkFilesForUpgrade(), r.reload("SIGHUP")} {
			if (err != nil) != isRefused {
				t.Errorf("error: %v", err)
			}
		}
	}
	folder := func() error { return os.Mkdir(file, 0o700) }
	r.write("lb.conf", text)
	f(folder, false) // it has never given a value
	f(func() error { return os.WriteFile(file, []byte("TEST_HOST=b.example.com\n"), 0o600) }, false)
	f(folder, true)
	f(func() error { return os.Symlink("gone", file) }, true)
	if err := errors.Join(os.Remove(file), r.checkFilesForUpgrade(), r.reload("SIGHUP")); err != nil { // apply must wait for this
		t.Errorf("without the file: %v", err)
	}
	f(func() error { return nil }, false)
}

// TestLostVariableWaits: a change of another file must not apply an "environment" that is being written.
func TestLostVariableWaits(t *testing.T) {
	r := newReloadFixture(t)
	r.write("lb.conf", strings.Replace(reloadConf, "a.example.com", `"${TEST_HOST:-a.example.com}"`, 1))
	f := func(variables, cause string, waits bool) {
		t.Helper()
		r.write("environment", variables)
		err := r.reload(cause)
		if _, isLarge := errors.AsType[largeChange](err); isLarge != waits || (err != nil) != waits {
			t.Errorf("%q, %s: error %v", variables, cause, err)
		}
		if waits && !slices.Contains(r.refusedFiles, config.VariablesFile(r.path)) {
			t.Error("the return of the value would go unseen")
		}
	}
	f("TEST_HOST=a.example.com\n", causeFileChanged, false)
	f("", causeFileChanged, true)
	f("TEST_HOST=", causeFileChanged, true)
	f("TEST_HOST=a.example.com\n", causeFileChanged, false)
	f("", "SIGHUP", false)
	f("", causeFileChanged, false)
}

// TestNewVariableUnderSystemd: the process lacks a line that was added after its start to a file that only root can read.
func TestNewVariableUnderSystemd(t *testing.T) {
	t.Setenv("INVOCATION_ID", "1")
	r := newReloadFixture(t)
	if err := os.Mkdir(config.VariablesFile(r.path), 0o700); err != nil {
		t.Fatal(err)
	}
	r.write("lb.conf", strings.Replace(reloadConf, "a.example.com", `"${TEST_HOST:-a.example.com}"`, 1))
	f := func(warns bool) {
		t.Helper()
		err := r.reload("SIGHUP")
		if got := fmt.Sprint(r.current.Load().Warnings); err != nil || strings.Contains(got, "TEST_HOST until a restart") != warns {
			t.Errorf("error %v, warnings %s", err, got)
		}
	}
	f(true)
	f(true)
	restarted, err := config.Load(r.path)
	if err != nil {
		t.Fatal(err)
	}
	r.current.Store(restarted)
	f(false)
}

// TestUpgradeNoticesChangedVariables: they can end orders just as the text can.
func TestUpgradeNoticesChangedVariables(t *testing.T) {
	r := newReloadFixture(t)
	r.write("environment", "TEST_HOST=a.example.com\n")
	r.write("lb.conf", strings.Replace(reloadConf, "a.example.com", `"${TEST_HOST}"`, 1))
	if err := r.reload("SIGHUP"); err != nil {
		t.Fatal(err)
	}
	// The last one comes too late for a new process that has read the second.
	for i, text := range []string{"TEST_HOST=a.example.com\nUNUSED=1\n", "TEST_HOST=b.example.com\n", "TEST_HOST=a.example.com\n"} {
		want := i > 0
		r.write("environment", text)
		if err := r.checkFilesForUpgrade(); err != nil || r.upgradesFile.Load() != want {
			t.Errorf("%q: %v; want it to count as a change: %t", text, err, want)
		}
	}
}
