package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"jetway/internal/command"
)

// Follower is the parent of a load balancer, and knows which process it is after upgrades.
// It is the other side of a guardLink.
//
// "jetway guard" has one. A load balancer that is replaced has one if its own parent would
// believe that Jetway has ended: a container, a shell, or a service manager other than
// systemd.
type Follower struct {
	stop      *os.File                  // each process reads one byte if it must stop
	processes *os.File                  // each process writes its ID when it takes over
	end       func() syscall.WaitStatus // the system tells it only once

	mu       sync.Mutex // guards all below
	pid      int        // of the load balancer
	replaced []int      // those before it that have not ended
}

// processesMax is how many processes there can be after upgrades, if the old ones still
// have clients.
const processesMax = 1000

// Start starts a load balancer. c can have more files, which come after those for this
// Follower. lock is a file that the load balancer keeps open; nil: none.
func (f *Follower) Start(c *exec.Cmd, lock *os.File) error {
	stop, stopWrite, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("cannot create a pipe to Jetway: %w", err)
	}
	defer stop.Close()
	processesRead, processes, err := os.Pipe()
	if err != nil {
		stopWrite.Close()
		return fmt.Errorf("cannot create a pipe from Jetway: %w", err)
	}
	defer processes.Close()
	f.stop, f.processes = stopWrite, processesRead
	if lock == nil {
		lock = stop // the numbers of the files must stay the same
	}
	c.ExtraFiles = append([]*os.File{stop, lock, processes}, c.ExtraFiles...)
	c.Env = append(c.Environ(), guardEnv+"=1")
	command.PassCapabilities(c)
	if err := c.Start(); err != nil {
		f.close()
		return err
	}
	f.pid, f.end = c.Process.Pid, sync.OnceValue(f.awaitEnd)
	return nil
}

func (f *Follower) close() {
	f.stop.Close()
	f.processes.Close()
}

// Stop tells all processes to stop.
func (f *Follower) Stop() { f.stop.Write(make([]byte, processesMax)) }

// Signal sends a signal to the load balancer.
func (f *Follower) Signal(s os.Signal) { syscall.Kill(f.PID(), s.(syscall.Signal)) }

// PID returns the process of the load balancer. Each one reports its ID before the
// one that it replaces ends.
func (f *Follower) PID() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	var reports [1024]byte
	n := 0
	if pipe, err := f.processes.SyscallConn(); err == nil {
		pipe.Read(func(fd uintptr) bool {
			n, _ = syscall.Read(int(fd), reports[:]) // does not wait
			return true
		})
	}
	for line := range strings.Lines(string(reports[:max(n, 0)])) {
		if pid, err := strconv.Atoi(strings.TrimSpace(line)); err == nil && pid != f.pid {
			f.replaced, f.pid = append(f.replaced, f.pid), pid
		}
	}
	return f.pid
}

// AwaitEnd waits for the end of the load balancer. Other processes are also children of
// this one: those that it has replaced, and new ones that did not work.
func (f *Follower) AwaitEnd() syscall.WaitStatus { return f.end() }

func (f *Follower) awaitEnd() (status syscall.WaitStatus) {
	for {
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if err != nil && !errors.Is(err, syscall.EINTR) || err == nil && pid == f.PID() {
			return status
		}
		f.mu.Lock()
		f.replaced = slices.DeleteFunc(f.replaced, func(old int) bool { return old == pid })
		f.mu.Unlock()
	}
}

// awaitReplaced follows AwaitEnd. It waits for the processes that still finish their requests, which the end of a container would kill.
func (f *Follower) awaitReplaced() {
	f.mu.Lock()
	replaced := slices.Clone(f.replaced)
	f.mu.Unlock()
	for _, pid := range replaced {
		for err := error(syscall.EINTR); errors.Is(err, syscall.EINTR); {
			_, err = syscall.Wait4(pid, nil, 0, nil)
		}
	}
}

// mustStay reports whether this process must not end before Jetway does, because its
// parent would believe that Jetway has ended.
func (lb *loadBalancer) mustStay() bool {
	return lb.guard == nil && (os.Getpid() == 1 || !lb.manager.IsConnected())
}

// passOn passes requests to stop (the end of ctx), to reload and to reopen the logs to
// the process that has replaced this one, if others know only this one.
func (lb *loadBalancer) passOn(ctx context.Context) {
	if lb.follower == nil {
		return
	}
	context.AfterFunc(ctx, lb.follower.Stop)
	reopen := make(chan os.Signal, 1)
	signal.Notify(reopen, syscall.SIGUSR1)
	go func() {
		for {
			select {
			case <-lb.reloader.hangup:
				lb.follower.Signal(syscall.SIGHUP)
			case s := <-reopen:
				lb.follower.Signal(s)
			}
		}
	}()
}
