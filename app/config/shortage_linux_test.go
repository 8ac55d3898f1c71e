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
