package driver

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"jetway/test/harness"
)

// TestWithoutBootID: ProcSubset=pid of systemd hides /proc/sys. Members still run, also for the next Jetway.
func TestWithoutBootID(t *testing.T) {
	harness.HideFolder(t, "/proc/sys")
	dir := t.TempDir()
	first := processOf(t, dir, "/bin/sleep", "5")
	if _, err := first.Start(t.Context(), startOrder(ownOrders(), 1)); err != nil {
		t.Fatal(err)
	}
	for _, d := range []*processDriver{first, processOf(t, dir, "/bin/sleep", "5")} {
		if l, err := d.List(t.Context(), testKey()); err != nil || len(l.Instances) != 1 {
			t.Errorf("list: %+v, %v", l, err)
		}
	}
}

// TestBootIDGoes: the next Jetway can have other settings than the one that has started a member.
func TestBootIDGoes(t *testing.T) {
	dir := t.TempDir()
	names, err := processOf(t, dir, "/bin/sleep", "10").Start(t.Context(), startOrder(ownOrders(), 1))
	if err != nil {
		t.Fatal(err)
	}
	harness.HideFolder(t, "/proc/sys")
	next := processOf(t, dir, "/bin/sleep", "10")
	if l, err := next.List(t.Context(), testKey()); err != nil || len(l.Instances) != 1 {
		t.Errorf("list: %+v, %v", l, err)
	}
	stop := NewOrder(testKey(), ActionStop, 2)
	stop.Member = names[0]
	if err := next.Stop(t.Context(), stop); err != nil {
		t.Error(err)
	}
}

func TestIsSameStart(t *testing.T) {
	f := func(a, b string, want bool) {
		t.Helper()
		if isSameStart(a, b) != want || isSameStart(b, a) != want {
			t.Errorf("%q and %q: want %v", a, b, want)
		}
	}
	f("12@a", "12@a", true)
	f("12@a", "12@", true)
	f("12@a", "12@b", false)
	f("123@a", "12@", false)
	f("12@", "", false)
}

// TestWithoutProc: the driver knows the processes that it has started itself, and a stop ends their programs too.
func TestWithoutProc(t *testing.T) {
	harness.Thorough(t)
	harness.HideFolder(t, "/proc")
	unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // the first process of a container may leave zombies, which would count
	defer unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
	ready := filepath.Join(t.TempDir(), "ready")
	d := processOf(t, t.TempDir(), "/bin/sh", "-c", `sleep 5 & echo $! > "$0"; wait`, ready)
	names, err := d.Start(t.Context(), startOrder(ownOrders(), 1))
	if err != nil {
		t.Fatal(err)
	}
	program := 0
	harness.Eventually(t, "the start of the program", func() bool {
		text, _ := os.ReadFile(ready)
		program, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return program != 0
	})
	if l, err := d.List(t.Context(), testKey()); err != nil || len(l.Instances) != 1 {
		t.Errorf("list: %+v, %v", l, err)
	}
	stop := NewOrder(testKey(), ActionStop, 2)
	stop.Member = names[0]
	if err := d.Stop(t.Context(), stop); err != nil || syscall.Kill(program, 0) == nil {
		t.Errorf("it still runs; error: %v", err)
	}
}
