package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/test/harness"
)

// ownOrders returns a number for the first order of a test that starts
// processes. The driver finds all processes of this machine by this number, so
// it must be unique.
func ownOrders() uint64 { return uint64(time.Now().UnixNano()) }

func processOf(t *testing.T, dir string, command ...string) *processDriver {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("the process driver needs Linux")
	}
	d, err := NewFactory(dir, nil, zerolog.Nop()).NewDriver(Config{Process: &ProcessConfig{Command: command, StopWait: 200 * time.Millisecond,
		Ports: PortRange{20000, 30000}}})
	if err != nil {
		t.Fatal(err)
	}
	p := d.(*processDriver)
	t.Cleanup(func() { // wait for the processes and the last write before the directory is removed
		for _, c := range p.table.all() {
			if c.ended != nil {
				p.table.signal(p.table.find(c.PID), syscall.SIGKILL)
				<-c.ended
			}
		}
	})
	return p
}

// all returns the current child processes.
func (n *processTable) all() []child {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := make([]child, len(n.children))
	for i, c := range n.children {
		list[i] = *c
	}
	return list
}

func (n *processTable) find(pid int) *child {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.children[slices.IndexFunc(n.children, func(c *child) bool { return c.PID == pid })]
}

// TestProcessesAfterFullDisk: the next Jetway must find a process that could not be saved at once.
func TestProcessesAfterFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, path := processOf(t, dir, "sleep", "60"), filepath.Join(dir, processFile)
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := d.Start(t.Context(), startOrder(ownOrders(), 1))
	if err := errors.Join(err, os.Remove(path)); err != nil {
		t.Fatal(err)
	}
	(&Factory{processes: d.table}).SaveAgain()
	if found := processOf(t, dir, "sleep", "60").table.all(); len(found) != 1 || found[0].Dead {
		t.Errorf("found %+v", found)
	}
}

// TestProcessDriver starts real processes, is replaced by a new driver as after
// a restart, and stops them.
func TestProcessDriver(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	own := ownOrders()
	dir := t.TempDir()
	ctx := context.Background()
	d := processOf(t, dir, "/bin/sh", "-c", `echo {id} {port} > `+dir+`/{id}; trap 'exit 0' TERM; while :; do sleep 0.05; done`)
	defer func() {
		for _, o := range []uint64{1, 2, 3} { // whatever became of it
			stop := NewOrder(testKey(), ActionStop, 100+o)
			stop.FailedStart = startOrder(own+o, 0).ID
			d.Stop(ctx, stop)
		}
	}()
	names, err := d.Start(ctx, startOrder(own+1, 2))
	if err != nil || len(names) != 2 {
		t.Fatalf("%q, %v", names, err)
	}
	again, err := d.Start(ctx, startOrder(own+1, 2))
	if err != nil || !slices.Equal(names, again) {
		t.Errorf("%q, %v: the same order is another one", again, err)
	}
	harness.Eventually(t, "the list is written", func() bool { text, _ := os.ReadFile(filepath.Join(dir, names[1])); return len(text) > 0 })
	first := d.table.all()[0].PID

	// The next driver finds the processes, and executes no order twice.
	d = processOf(t, dir, "/bin/sh", "-c", `trap '' TERM; while :; do sleep 0.05; done`)
	l, err := d.List(ctx, testKey())
	if err != nil || len(l.Instances) != 2 || !l.Complete || d.table.all()[0].PID != first {
		t.Fatalf("%+v, %v", l, err)
	}
	if again, err = d.Start(ctx, startOrder(own+1, 2)); err != nil || !slices.Equal(names, again) || len(d.table.all()) != 2 {
		t.Errorf("%q, %v", again, err)
	}
	stop := NewOrder(testKey(), ActionStop, 2)
	stop.Member = names[0]
	if err := d.Stop(ctx, stop); err != nil {
		t.Error(err)
	}
	for name, want := range map[string]bool{names[0]: true, names[1]: false, "foreign": false} {
		if d.HasEnded(testKey().Domain, name) != want {
			t.Errorf("%s has ended: want %v", name, want)
		}
	}
	harness.Eventually(t, "the process is gone", func() bool { return hasEnded(first) }) // this process is its parent and must wait for it
	if err := d.Stop(ctx, stop); err != nil {
		t.Errorf("%v for one that is gone", err)
	}
	stop.Member = "stranger"
	if err := d.Stop(ctx, stop); !errors.Is(err, ErrNotStartedByDriver) {
		t.Errorf("%v for a stranger", err)
	}
	if l, _ := d.List(ctx, testKey()); len(l.Instances) != 1 || l.Instances[0].Member != names[1] {
		t.Errorf("%+v", l)
	}

	// Members of a start that have not joined are stopped, even if they ignore
	// SIGTERM.
	if names, err = d.Start(ctx, startOrder(own+3, 3)); err != nil {
		t.Fatal(err)
	}
	stop = NewOrder(testKey(), ActionStop, 4)
	stop.FailedStart, stop.Joined = startOrder(own+3, 0).ID, []string{names[1]}
	if err := d.Stop(ctx, stop); err != nil {
		t.Error(err)
	}
	if l, _ := d.List(ctx, testKey()); len(l.Instances) != 2 || l.Instances[1].Member != names[1] {
		t.Errorf("%+v", l)
	}
}

func hasEnded(pid int) bool {
	started, err := startTime(pid)
	return started == "" && err == nil
}

// TestProcessesOutliveShortage: a process that cannot be looked at has not ended.
func TestProcessesOutliveShortage(t *testing.T) {
	dir := t.TempDir()
	first := processOf(t, dir, "/bin/sleep", "60")
	names, err := first.Start(t.Context(), startOrder(ownOrders(), 1))
	if err != nil {
		t.Fatal(err)
	}
	next := processOf(t, dir, "/bin/sleep", "60") // as after a restart
	stop := NewOrder(testKey(), ActionStop, 2)
	stop.Member = names[0]
	harness.WithoutDescriptors(t, func() {
		for _, d := range []*processDriver{first, next} {
			if l, err := d.List(t.Context(), testKey()); err != nil || len(l.Instances) != 1 {
				t.Errorf("list: %+v, %v", l, err)
			}
			if err := d.Stop(t.Context(), stop); !errors.Is(err, ErrUnconfirmed) {
				t.Errorf("stop: %v", err)
			}
		}
	})
	if err := next.Stop(t.Context(), stop); err != nil || !hasEnded(first.table.all()[0].PID) {
		t.Errorf("it still runs; error: %v", err)
	}
}

// TestGroupOutlivesShortage: a stop is not confirmed while the programs of an ended script cannot be looked for.
func TestGroupOutlivesShortage(t *testing.T) {
	ready := filepath.Join(t.TempDir(), "ready")
	d := processOf(t, t.TempDir(), "/bin/sh", "-c", "sleep 60 & : >"+ready+"; wait")
	if _, err := d.Start(t.Context(), startOrder(ownOrders(), 1)); err != nil {
		t.Fatal(err)
	}
	c := d.table.all()[0]
	defer syscall.Kill(-c.PID, syscall.SIGKILL)
	harness.Eventually(t, "the script has started its program", func() bool { _, err := os.Stat(ready); return err == nil })
	harness.WithoutDescriptors(t, func() {
		if runs, err := c.groupRuns(); !runs && !errors.Is(err, ErrUnconfirmed) {
			t.Errorf("the group counts as ended; error: %v", err)
		}
	})
}

// TestStopEndsProgramsOfScript: a shell does not pass SIGTERM on to the application that it has started.
func TestStopEndsProgramsOfScript(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(script string, endsByItself bool, want string) {
		t.Helper()
		dir := t.TempDir()
		d := processOf(t, dir, "/bin/sh", "-c", "cd "+dir+"; app='echo $$ >pid; sleep 60 & wait'; "+script)
		if want != "" {
			d.cfg.StopWait = harness.ClientTimeout
		}
		names, err := d.Start(t.Context(), startOrder(ownOrders(), 1))
		if err != nil {
			t.Fatal(err)
		}
		app, c := 0, d.table.all()[0]
		harness.Eventually(t, "the application runs", func() bool {
			text, _ := os.ReadFile(filepath.Join(dir, "pid"))
			app, _ = strconv.Atoi(strings.TrimSpace(string(text)))
			return app > 0
		})
		if endsByItself {
			<-c.ended
		}
		stop := NewOrder(testKey(), ActionStop, 2)
		stop.Member = names[0]
		if err := d.Stop(t.Context(), stop); err != nil || !hasEnded(app) {
			syscall.Kill(-c.PID, syscall.SIGKILL)
			t.Errorf("the application still runs; error: %v", err)
		}
		if got, _ := os.ReadFile(filepath.Join(dir, "ends")); string(got) != want {
			t.Errorf("ends = %q, want %q", got, want)
		}
	}
	const polite = `sh -c "trap 'echo app >>ends; exit' TERM; $app" & `
	f(polite+"wait", false, "app\n")
	f(polite, true, "app\n")
	f(`trap 'sleep 0.1; echo script >>ends; exit' TERM; `+polite+"wait", false, "script\napp\n")
	f(`sh -c "trap '' TERM; $app" & wait`, false, "")
}

// TestProcessDriverKnowsItsOwn: a PID that now belongs to another process is
// ignored. A process that was started but not recorded is found.
func TestProcessDriverKnowsItsOwn(t *testing.T) {
	t.Parallel()
	own := ownOrders()
	dir := t.TempDir()
	ctx := context.Background()
	d := processOf(t, dir, "/bin/sleep", "60")
	if _, err := d.Start(ctx, startOrder(own+1, 2)); err != nil {
		t.Fatal(err)
	}
	a, b := d.table.all()[0], d.table.all()[1]
	// This is the file after PID a was reused, and after Jetway was killed
	// between the start of b and the next write.
	text := fmt.Sprintf(`[{"order":%q,"sequence":1,"index":0,"domain":"as.d","sub_domain":"worker","member":%q,"pid":%d,"started":"1@other"},
		{"order":%q,"sequence":1,"index":1,"domain":"as.d","sub_domain":"worker","member":%q},
		{"order":"as.d/worker/2","sequence":2,"index":0,"domain":"as.d","sub_domain":"worker","member":"never"}]`, a.Order, a.Member, a.PID, b.Order, b.Member)
	if err := os.WriteFile(filepath.Join(dir, processFile), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	next := processOf(t, dir, "/bin/sleep", "60")
	l, err := next.List(ctx, testKey())
	if err != nil || len(l.Instances) != 1 || l.Instances[0].Member != b.Member {
		t.Fatalf("%+v, %v", l, err)
	}
	stop := NewOrder(testKey(), ActionStop, 5)
	stop.Member = a.Member
	if err := next.Stop(ctx, stop); err != nil {
		t.Error(err)
	}
	if hasEnded(a.PID) {
		t.Error("another process was killed by its pid")
	}
	stop.Member = b.Member
	if err := next.Stop(ctx, stop); err != nil {
		t.Error(err)
	}
	harness.Eventually(t, "the process is gone", func() bool { return hasEnded(b.PID) })
}

// TestListWithManyEndedProcesses: one more that has ended makes the table shorter while it is listed.
func TestListWithManyEndedProcesses(t *testing.T) {
	d := processOf(t, "", "true")
	for i := range deadChildrenMax + 2 {
		d.table.children = append(d.table.children, &child{Dead: i < deadChildrenMax})
	}
	if l, err := d.List(t.Context(), balancer.ClusterID{}); err != nil || len(l.Instances) > 0 {
		t.Error(l, err)
	}
}

// TestUnrecordedProcessOutlivesShortage: if it counted as never started, nothing would stop it, and its order would start a second one.
func TestUnrecordedProcessOutlivesShortage(t *testing.T) {
	first := processOf(t, t.TempDir(), "/bin/sleep", "60")
	if _, err := first.Start(t.Context(), startOrder(ownOrders(), 1)); err != nil {
		t.Fatal(err)
	}
	started, next := first.table.all()[0], newProcessTable("", zerolog.Nop())
	next.children = []*child{{Order: started.Order}}
	harness.WithoutDescriptors(t, func() {
		if err := next.findRunningLocked(); !errors.Is(err, ErrUnconfirmed) || len(next.children) == 0 {
			t.Errorf("the process is forgotten; error: %v", err)
		}
	})
}

// TestRunningProcessesNeedsNoDisk: the status asks for them, also while a save hangs.
func TestRunningProcessesNeedsNoDisk(t *testing.T) {
	d := processOf(t, t.TempDir(), "/bin/sleep", "60")
	if _, err := d.Start(t.Context(), startOrder(ownOrders(), 1)); err != nil {
		t.Fatal(err)
	}
	d.table.mu.Lock() // as during a save
	defer d.table.mu.Unlock()
	var found atomic.Int64
	go func() { found.Store(int64(len((&Factory{processes: d.table}).RunningProcesses()[testKey()]))) }()
	harness.Eventually(t, "the process is named", func() bool { return found.Load() == 1 })
}

// TestSaveAgainWaitsForNoOtherSave: the Scaler calls it after each tick, so all clusters would stand still with one start.
func TestSaveAgainWaitsForNoOtherSave(t *testing.T) {
	d := processOf(t, t.TempDir(), "/bin/sleep", "60")
	var hangs, returned atomic.Bool
	thaw := make(chan struct{})
	defer close(thaw)
	d.table.ownsState = func() bool {
		hangs.Store(true)
		<-thaw
		return true
	}
	saved := make(chan struct{})
	t.Cleanup(func() { <-saved })
	go func() {
		defer close(saved)
		d.table.mu.Lock()
		defer d.table.mu.Unlock()
		d.table.saveLocked()
	}()
	harness.Eventually(t, "a save hangs", hangs.Load)
	go func() {
		(&Factory{processes: d.table}).SaveAgain()
		returned.Store(true)
	}()
	harness.Eventually(t, "SaveAgain returns", returned.Load)
}
