package driver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/command"
	"jetway/internal/files"
)

const (
	processFile       = "processes.json"
	childrenMax       = 10_000 // including ended ones
	deadChildrenMax   = 200    // ended ones to remember, so that their order is not executed again
	logFilesMax       = 50
	childPollInterval = 20 * time.Millisecond
	groupPollInterval = 100 * time.Millisecond // longer, because each look reads all processes
)

// processDriver starts members as processes on this machine. They continue when
// Jetway ends, and the next Jetway finds them again.
type processDriver struct {
	cfg   ProcessConfig
	table *processTable
}

// processTable holds the processes of all clusters and stores them in a file.
type processTable struct {
	dir       string                           // empty: no file
	ownsState func() bool                      // see NewDriverFactory
	isListed  func(domain, member string) bool // see Factory.FollowMembers
	log       zerolog.Logger
	copies    atomic.Pointer[[]child] // of children at their last change, for readers that must not wait for the disk
	isUnsaved atomic.Bool             // the last save that has ended has written nothing; set under mu

	mu       sync.Mutex // guards all below
	opened   bool
	children []*child
}

func newProcessTable(dir string, log zerolog.Logger) *processTable {
	return &processTable{dir: dir, log: log, isListed: func(string, string) bool { return false }}
}

func (t *processTable) mayUseFile() bool { return t.ownsState == nil || t.ownsState() }

// open reads the file and finds the processes that still run.
func (t *processTable) open() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.opened {
		return nil
	}
	if !canIdentifyProcesses() {
		return errors.New("the scaling driver \"process\" needs Linux; use \"exec\" or \"webhook\" on this system")
	}
	if !seesProcesses() {
		t.log.Warn().Msg("/proc is missing or of another PID namespace: after a restart or upgrade, the scaling driver does not find the processes that it has started")
	}
	if t.dir == "" {
		t.log.Warn().Msg("there is no state_dir: after a restart, the scaling driver does not find the processes that it has started")
		t.opened = true
		return nil
	}
	b, err := files.ReadMax(filepath.Join(t.dir, processFile), SavedStateSizeMax)
	if errors.Is(err, fs.ErrNotExist) {
		t.opened = true
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot read the list of processes: %w", err)
	}
	if err := json.Unmarshal(b, &t.children); err != nil {
		t.children = nil
		t.log.Error().Err(err).Str("kept_as", files.KeepDamaged(filepath.Join(t.dir, processFile))).Msg("cannot use the saved list of member processes; stop those that still run yourself")
	}
	if err := t.findRunningLocked(); err != nil {
		t.children = nil // the next call reads the file again
		return err
	}
	t.opened = true
	return nil
}

// findRunningLocked finds out which stored processes still run. If the previous
// Jetway ended while it started a process, the table has no PID; the process is
// then found by its environment.
func (t *processTable) findRunningLocked() (shortage error) {
	adopted := 0
	t.children = slices.DeleteFunc(t.children, func(c *child) bool {
		if c == nil || c.Order == "" {
			return true
		}
		if c.PID == 0 {
			if err := c.findPID(); err != nil {
				shortage = err
				return false
			}
			if c.PID == 0 {
				return true // it was never started; the order can be sent again
			}
		}
		if !c.Dead && !c.alive() {
			c.Dead = true
		}
		if !c.Dead {
			adopted++
		}
		return false
	})
	if shortage != nil {
		return shortage
	}
	if adopted > 0 {
		t.log.Info().Int("processes", adopted).Msg("found running members that the previous Jetway process started")
	}
	t.saveLocked()
	return nil
}

func (t *processTable) saveLocked() {
	dead := 0
	for _, c := range slices.Backward(t.children) {
		if c.Dead {
			dead++
		}
	}
	t.children = slices.DeleteFunc(t.children, func(c *child) bool {
		if !c.Dead || dead <= deadChildrenMax || t.isListed(c.Domain, c.Member) { // see freePortLocked
			return false
		}
		dead--
		return true
	})
	copies := make([]child, len(t.children))
	for i, c := range t.children {
		copies[i] = *c
	}
	t.copies.Store(&copies)
	if t.dir == "" || !t.mayUseFile() {
		t.isUnsaved.Store(t.dir != "")
		return
	}
	b, err := json.Marshal(t.children)
	if err == nil {
		err = files.ReplaceText(filepath.Join(t.dir, processFile), 0o600, time.Time{}, string(b))
	}
	if wasUnsaved := t.isUnsaved.Swap(err != nil); err != nil && !wasUnsaved {
		t.log.Error().Err(err).Msg("cannot save the list of member processes; after a restart, Jetway may not find them and cannot stop them; check state_dir")
	}
}

// Start implements Driver. It does not start a process of the same order twice.
func (d *processDriver) Start(ctx context.Context, o Order) ([]string, error) {
	t := d.table
	if err := t.open(); err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var names []string
	for i := range o.Count {
		at := slices.IndexFunc(t.children, func(c *child) bool { return c.Order == o.ID && c.Index == i })
		if at >= 0 {
			names = append(names, t.children[at].Member)
			continue
		}
		c, err := t.startProcessLocked(&d.cfg, &o, i)
		if err != nil && len(names) == 0 {
			return nil, err
		}
		if err != nil { // the others run; the Scaler notices the missing ones
			t.log.Warn().Str("order", o.ID).Err(err).Msg("started only some processes of an order; Jetway orders the others again")
			break
		}
		names = append(names, c.Member)
	}
	return names, nil
}

func (t *processTable) startProcessLocked(cfg *ProcessConfig, o *Order, index int) (*child, error) {
	if len(t.children) >= childrenMax {
		return nil, fmt.Errorf("cannot start a process: there are already %d member processes", len(t.children))
	}
	c := &child{Order: o.ID, OrderSequence: o.Sequence, Index: index, Domain: o.Domain, SubDomain: o.SubDomain, ended: make(chan struct{}),
		Member: o.SubDomain + "-" + strconv.FormatUint(o.Sequence, 36) + "-" + strconv.Itoa(index)}
	if cfg.Ports.First > 0 {
		var err error
		if c.Port, err = t.freePortLocked(cfg.Ports, c); err != nil {
			return nil, err
		}
	}
	t.children = append(t.children, c)
	t.saveLocked() // before it starts, so that the next Jetway finds it whenever this one ends
	cmd, err := t.spawn(cfg, c)
	if err != nil {
		t.children = t.children[:len(t.children)-1]
		t.saveLocked()
		return nil, fmt.Errorf("cannot start a process: %w", err)
	}
	c.PID = cmd.Process.Pid
	c.StartTime, _ = startTime(c.PID) // after an error, alive reads it
	t.saveLocked()
	t.log.Info().Str("member", c.Member).Int("pid", c.PID).Uint16("port", c.Port).Str("order", o.ID).Msg("member process started")
	go t.awaitEnd(cmd, c)
	return c, nil
}

// spawn starts the command in its own session, so that it continues when
// the terminal closes or Jetway ends.
func (t *processTable) spawn(cfg *ProcessConfig, c *child) (*exec.Cmd, error) {
	replace := strings.NewReplacer("{id}", c.Member, "{port}", strconv.Itoa(int(c.Port)), "{domain}", c.Domain,
		"{sub_domain}", c.SubDomain, "{order}", c.Order)
	argv := make([]string, len(cfg.Command))
	for i, a := range cfg.Command {
		argv[i] = replace.Replace(a)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = cmp.Or(cfg.Directory, workingDir(argv[0], cfg.ConfigDir))
	cmd.SysProcAttr = newSession()
	err := cfg.Settings.Apply(cmd, c.environmentVariable(), "JETWAY_ORDER="+c.Order, "JETWAY_MEMBER="+c.Member,
		"JETWAY_DOMAIN="+c.Domain, "JETWAY_SUB_DOMAIN="+c.SubDomain, "JETWAY_PORT="+strconv.Itoa(int(c.Port)))
	if err != nil {
		return nil, err
	}
	if t.dir != "" {
		out, err := t.openLog(c)
		if err != nil {
			return nil, err
		}
		defer out.Close()
		cmd.Stdout, cmd.Stderr = out, out
	}
	return cmd, cfg.Settings.Explain(cmd.Start())
}

// openLog creates the log file of a child and removes the oldest files of ended
// ones.
func (t *processTable) openLog(c *child) (*os.File, error) {
	dir := filepath.Join(t.dir, "processes")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	running := map[string]bool{}
	for _, o := range t.children {
		if !o.Dead {
			running[files.Name(o.Member, ".log")] = true
		}
	}
	entries, _ := os.ReadDir(dir) // sorted by name; on an error there are none to remove
	old := slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return running[e.Name()] })
	for i := range max(len(old)-logFilesMax, 0) {
		os.Remove(filepath.Join(dir, old[i].Name())) // on an error, the next start tries again
	}
	return os.OpenFile(filepath.Join(dir, files.Name(c.Member, ".log")), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// awaitEnd waits for the end of a process that this Jetway has started.
func (t *processTable) awaitEnd(cmd *exec.Cmd, c *child) {
	err := cmd.Wait()
	command.ReapGroup(cmd)
	t.mu.Lock()
	defer t.mu.Unlock()
	c.Dead = true
	t.saveLocked()
	close(c.ended)
	e := t.log.Info()
	if err != nil {
		e = e.Str("end", err.Error())
	}
	e.Str("member", c.Member).Int("pid", c.PID).Msg("member process ended")
}

// Stop implements Driver.
func (d *processDriver) Stop(ctx context.Context, o Order) error {
	t := d.table
	if err := t.open(); err != nil {
		return err
	}
	t.mu.Lock()
	var targets []*child
	known := false
	for _, c := range t.children {
		switch {
		case o.FailedStart != "":
			known = true
			if c.Order == o.FailedStart && !slices.Contains(o.Joined, c.Member) {
				targets = append(targets, c)
			}
		case c.Domain == o.Domain && c.Member == o.Member:
			known = true
			targets = append(targets, c)
		}
	}
	t.mu.Unlock()
	if !known && o.Member != "" {
		return fmt.Errorf("%q: %w", o.Member, ErrNotStartedByDriver)
	}
	var errs []error
	for _, c := range targets {
		errs = append(errs, t.stopProcess(ctx, c, d.cfg.StopWait))
	}
	return errors.Join(errs...)
}

// stopProcess sends SIGTERM to a process, and SIGKILL if it still runs after
// wait. The rest of its group gets SIGTERM only when it has ended, so that a
// script can stop its programs in its own order.
func (t *processTable) stopProcess(ctx context.Context, c *child, wait time.Duration) error {
	runs, err := t.signal(c, syscall.SIGTERM)
	if err == nil && !runs {
		runs, err = c.hasLeftProcesses()
	}
	if !runs {
		return err // nil: it has ended
	}
	deadline := time.NewTimer(wait)
	defer deadline.Stop()
	poll := time.NewTicker(childPollInterval)
	defer poll.Stop()
	ended, groupAsked, killed := c.ended, false, false
	for {
		select {
		case <-ctx.Done():
			return fmt.Errorf("process %d of %q still runs: %w", c.PID, c.Member, ErrUnconfirmed)
		case <-ended: // nil, so never, for a process of an earlier Jetway
			ended = nil
		case <-poll.C:
		case <-deadline.C:
			if killed {
				return fmt.Errorf("process %d of %q cannot be killed", c.PID, c.Member)
			}
			killed = true
			t.log.Warn().Str("member", c.Member).Int("pid", c.PID).Dur("after", wait).Msg("process did not stop in time; killing it")
			runs, err := t.signal(c, syscall.SIGKILL)
			if err == nil && !runs {
				if runs, err = c.groupRuns(); runs {
					syscall.Kill(-c.PID, syscall.SIGKILL)
				}
			}
			if err != nil {
				return err
			}
			deadline.Reset(5 * time.Second)
		}
		if t.isAlive(c) {
			continue
		}
		switch runs, err := c.groupRuns(); {
		case !runs:
			return err // nil: it has ended
		case !groupAsked:
			groupAsked = true
			syscall.Kill(-c.PID, syscall.SIGTERM) // an error means that it has ended meanwhile
			poll.Reset(groupPollInterval)
		}
	}
}

// signal sends a signal to a process. SIGKILL also goes to its process group.
// It returns false if the process has ended.
func (t *processTable) signal(c *child, sig syscall.Signal) (stillRunning bool, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !c.checkAliveLocked(t) {
		return false, nil
	}
	return signalProcess(c.PID, c.StartTime, sig)
}

func (t *processTable) isAlive(c *child) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return c.checkAliveLocked(t)
}

// List implements Driver.
func (d *processDriver) List(_ context.Context, key balancer.ClusterID) (InstanceList, error) {
	t := d.table
	if err := t.open(); err != nil {
		return InstanceList{}, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := InstanceList{Complete: true, CompleteFor: []string{}} // complete only for orders of this load balancer
	for _, c := range slices.Clone(t.children) {               // checkAliveLocked can remove some
		if c.Domain != key.Domain || c.SubDomain != key.SubDomain {
			continue
		}
		l.CompleteFor = append(l.CompleteFor, c.Order)
		if c.checkAliveLocked(t) {
			l.Instances = append(l.Instances, Instance{c.Order, c.OrderSequence, c.Member})
		}
	}
	return l, nil
}

// HasEnded implements EndWatcher.
func (d *processDriver) HasEnded(domain, member string) bool {
	list := d.table.copies.Load()
	return list != nil && slices.ContainsFunc(*list, func(c child) bool {
		return c.Domain == domain && c.Member == member && (c.Dead || c.PID != 0 && !c.alive())
	})
}
