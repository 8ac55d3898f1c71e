package config

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestNoDefaultForUnreadVariable: a file that the system fails to read is not a missing one.
func TestNoDefaultForUnreadVariable(t *testing.T) {
	const text = `services: {app: {hosts: [app.test], members: [10.0.0.1:80], allow_from: ["${TEST_OFFICE:-0.0.0.0/0}"]}}`
	dir := t.TempDir()
	file := write(t, dir, "lb.conf", text)
	f := func(want error) {
		t.Helper()
		if _, err := load(file, []byte(text), time.Time{}, ""); !errors.Is(err, want) {
			t.Errorf("error %v, want %v", err, want)
		}
	}
	environment := filepath.Join(dir, "environment")
	harness.WithoutDescriptors(t, func() { f(nil) }) // it is missing
	write(t, dir, "environment", "TEST_OFFICE=192.0.2.0/24\n")
	harness.WithoutDescriptors(t, func() { f(syscall.EMFILE) })
	if err := errors.Join(os.Remove(environment), os.Symlink("/proc/self/mem", environment)); err != nil {
		t.Fatal(err)
	}
	f(syscall.EIO)
}

// TestShortageStaysVisible: a reload must know that the files may be right.
func TestShortageStaysVisible(t *testing.T) {
	const text = "tenants: {directory: {file: tenants.csv}}\nservices: {app: {hosts: [app.test], members: [10.0.0.1:80], basic_auth: {file: users}}}\n"
	dir := t.TempDir()
	write(t, dir, "tenants.csv", "acme,1\n")
	write(t, dir, "users", "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n")
	c, err := Load(write(t, dir, "lb.conf", text))
	if err != nil {
		t.Fatal(err)
	}
	harness.WithoutDescriptors(t, func() {
		_, err := load(c.File, []byte(text), time.Time{}, "")
		if _, ok := errors.AsType[Problems](err); !ok || !errors.Is(err, syscall.EMFILE) {
			t.Errorf("a named file: %v", err)
		}
		if err := c.readFileFingerprints(); !errors.Is(err, syscall.EMFILE) {
			t.Errorf("fingerprints: %v", err)
		}
	})
}
