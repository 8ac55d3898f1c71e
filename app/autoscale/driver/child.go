package driver

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"jetway/internal/command"
	"jetway/internal/files"
)

// child is one local process. A PID alone does not identify a process, because
// the system uses PIDs again. PID and start time together do.
type child struct {
	Order         string `json:"order"`
	OrderSequence uint64 `json:"sequence"`
	Index         int    `json:"index"` // within its order
	Domain        string `json:"domain"`
	SubDomain     string `json:"sub_domain"`
	Member        string `json:"member"`
	Port          uint16 `json:"port,omitempty"`
	PID           int    `json:"pid"`     // 0: not started yet
	StartTime     string `json:"started"` // start time from the system, see startTime
	Dead          bool   `json:"dead,omitempty"`

	ended chan struct{} // closed when the process ends; nil: a previous Jetway started it
}

// environmentVariable returns the environment variable that identifies this
// child.
func (c *child) environmentVariable() string {
	return "JETWAY_CHILD=" + c.Order + "#" + strconv.Itoa(c.Index)
}

// findPID looks for a process whose PID was not saved. The PID stays 0 if there is none, or after an error.
func (c *child) findPID() error {
	pid, err := findByEnvironment(c.environmentVariable())
	if pid == 0 {
		return err
	}
	if c.StartTime, err = startTime(pid); err == nil {
		c.PID = pid
	}
	return err
}

// alive reports whether the process still runs and is not another one with the
// same PID. If that cannot be found out now, it still runs.
func (c *child) alive() bool {
	if c.Dead || c.PID <= 0 {
		return false
	}
	if !seesProcesses() {
		return c.ended != nil // awaitEnd sets Dead
	}
	started, err := startTime(c.PID)
	if c.StartTime == "" && c.ended != nil { // it could not be read at the start; a child keeps its PID until awaitEnd
		c.StartTime = started
	}
	return err != nil || started != "" && isSameStart(started, c.StartTime)
}

// isSameStart compares two results of startTime. The boot counts only if both have it.
func isSameStart(a, b string) bool {
	ticks, boot, _ := strings.Cut(a, "@")
	otherTicks, otherBoot, _ := strings.Cut(b, "@")
	return ticks == otherTicks && (boot == otherBoot || boot == "" || otherBoot == "")
}

// groupRuns reports whether the process group with the ID of the child has a process. It is the group of the child only if
// it was so a moment ago, because the system uses the ID again when the last process has ended.
func (c *child) groupRuns() (bool, error) {
	if !seesProcesses() {
		return syscall.Kill(-c.PID, 0) == nil, nil // this also counts zombies
	}
	return anyProcess(func(p command.Process) bool { return p.Group == c.PID })
}

// anyProcess reports whether a process matches. It returns an error if that is not known.
func anyProcess(match func(command.Process) bool) (bool, error) {
	found, err := command.Find(match)
	if found != nil {
		return true, nil
	}
	return false, onlyShortage(err)
}

// onlyShortage returns nil for other errors, which mean that the process is gone or belongs to somebody else.
func onlyShortage(err error) error {
	if files.IsShortage(err) {
		return fmt.Errorf("cannot look for a process: %w: %w", err, ErrUnconfirmed)
	}
	return nil
}

// hasLeftProcesses is groupRuns for a child that may have ended long ago.
func (c *child) hasLeftProcesses() (bool, error) {
	if started, err := startTime(c.PID); err != nil || started != "" || !seesProcesses() { // another process can have its ID
		return false, err
	}
	return anyProcess(func(p command.Process) bool { return p.Group == c.PID && p.Has(c.environmentVariable()) })
}

// checkAliveLocked is alive. It also records when a process has ended.
func (c *child) checkAliveLocked(t *processTable) bool {
	if c.Dead {
		return false
	}
	if !c.alive() {
		if c.ended == nil {
			c.Dead = true
			t.saveLocked()
		}
		return false
	}
	return true
}
