package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"jetway/internal/command"
)

// This file runs the command that copies the data of a cutover.

// runCommand runs the copy. If that fails, it ends all its parts, because one that goes on could overwrite the copy
// of the next cutover.
func (o *cutover) runCommand(ctx context.Context, command []string, from string) error {
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	mark := "JETWAY_CHILD=" + rand.Text()
	c.Env = append(c.Environ(), "JETWAY_TENANT="+strings.ToLower(o.tenant), "JETWAY_FROM="+from, "JETWAY_TO="+o.to, mark)
	if c.Stdin, c.Stdout, c.Stderr = os.Stdin, o.c.OutOrStdout(), o.c.ErrOrStderr(); o.output == outputJSON {
		c.Stdout = c.Stderr
	}
	c.WaitDelay = commandStopWait
	var children []int
	c.Cancel = func() error {
		children = descendants(c.Process.Pid, nil)
		err := c.Process.Signal(syscall.SIGTERM)
		for _, pid := range children {
			syscall.Kill(pid, syscall.SIGTERM) // it may have ended
		}
		return err
	}
	jobs := adoptJobs()
	defer jobs.release()
	err := jobs.run(c)
	if err == nil {
		return nil
	}
	if left := jobs.end(mark, children); left != nil {
		fmt.Fprintf(o.c.ErrOrStderr(), "jetway: warning: the command has left the processes %v; if they still copy, end them before you try again\n", left)
	}
	return fmt.Errorf("the command failed: %w", err)
}

// copyJobs finds what a command has left behind, also if sudo has cleared its environment: this process becomes the parent.
type copyJobs struct {
	others  []int // were below this process before, such as a "tee" of the shell that it has replaced
	isAlone bool  // none of them runs, so each orphan is of the command
}

func adoptJobs() copyJobs {
	command.AdoptOrphans(true)
	others := descendants(os.Getpid(), nil)
	running, err := command.Find(func(p command.Process) bool { return slices.Contains(others, p.PID) })
	return copyJobs{others, running == nil && err == nil}
}

func (copyJobs) release() { command.AdoptOrphans(false) }

// run also collects the jobs that end meanwhile, because a script can wait until one is gone.
func (j copyJobs) run(c *exec.Cmd) error {
	ended, result := make(chan os.Signal, 1), make(chan error)
	signal.Notify(ended, syscall.SIGCHLD)
	defer signal.Stop(ended)
	if err := c.Start(); err != nil {
		return err
	}
	others := append([]int{c.Process.Pid}, j.others...)
	go func() { result <- c.Wait() }()
	for {
		select {
		case err := <-result:
			return err
		case <-ended:
			collectEnded(descendants(os.Getpid(), others))
		}
	}
}

func collectEnded(pids []int) {
	for _, pid := range pids {
		syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // it may still run, or have another parent
	}
}

// end ends the jobs and the processes that have mark in their environment, and returns those that are left. asked have had SIGTERM already.
// Daemons stay, such as a database that the command has started: they have their own session.
func (j copyJobs) end(mark string, asked []int) (left []int) {
	var jobs []int
	isJob := func(p command.Process) bool { return slices.Contains(jobs, p.PID) || p.Has(mark) }
	session, _ := unix.Getsid(0) // cannot fail for this process
	for began, emptyLooks := time.Now(), 0; time.Since(began) < 2*commandStopWait; time.Sleep(50 * time.Millisecond) {
		jobs = descendants(os.Getpid(), j.others)
		collectEnded(jobs) // for hasLostTerminal
		rest, err := command.Find(func(p command.Process) bool {
			return isJob(p) && (j.isAlone || p.Has(mark)) && (p.Session == session || hasLostTerminal(p))
		})
		if rest != nil || err != nil {
			emptyLooks = 0
		} else if emptyLooks++; emptyLooks == 4 { // a process shows no environment while it loads a program
			break
		}
		for _, pid := range rest { // each may have ended
			if time.Since(began) > commandStopWait {
				syscall.Kill(pid, syscall.SIGKILL)
			} else if !slices.Contains(asked, pid) {
				syscall.Kill(pid, syscall.SIGTERM)
				asked = append(asked, pid)
			}
		}
	}
	left, _ = command.Find(isJob) // only for a warning
	return left
}

// hasLostTerminal tells a job in a session that sudo has made and left from a daemon, which is in the first group of its own.
func hasLostTerminal(p command.Process) bool {
	return p.Session > 1 && syscall.Kill(-p.Session, 0) == syscall.ESRCH
}

// descendants returns the processes below one, apart from the branches of except; without the /proc of Linux, none. A process group cannot do this
// here, because the command must be able to ask for a password at the terminal.
func descendants(pid int, except []int) (all []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, path := range lists {
		text, _ := os.ReadFile(path) // the thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil && !slices.Contains(except, child) {
				all = append(append(all, child), descendants(child, except)...)
			}
		}
	}
	return all
}
