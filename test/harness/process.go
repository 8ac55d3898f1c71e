package harness

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// stopPatience ends the wait for a program that does not stop after SIGTERM.
const stopPatience = time.Minute

// Process is a running program. Its output is stored.
type Process struct {
	Name string

	t    testing.TB
	cmd  *exec.Cmd
	log  logBuffer
	gone chan struct{} // closed after Wait has returned
	err  error         // result of Wait; read it after gone
}

// logBuffer stores the output of a program, standard output and standard error
// together.
type logBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

// maxLog is the largest output that is stored.
const maxLog = 4 << 20

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.buf.Len() < maxLog {
		l.buf.Write(p)
	}
	return len(p), nil
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// StartTool starts a program in the foreground, and stops it when the test
// ends. If the test fails, its output is shown.
func StartTool(t testing.TB, path string, args ...string) *Process {
	t.Helper()
	return startProcess(t, exec.Command(path, args...))
}

// StartToolIn is StartTool in a directory.
func StartToolIn(t testing.TB, dir, path string, args ...string) *Process {
	t.Helper()
	cmd := exec.Command(path, args...)
	cmd.Dir = dir
	return startProcess(t, cmd)
}

// StartCommand starts a command that Linux kills if this process dies, so that
// no test leaves a program behind.
func StartCommand(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	dieWithParent(cmd.SysProcAttr)
	err := make(chan error)
	starter() <- func() { err <- cmd.Start() }
	return <-err
}

// starter returns the thread that starts all commands. It never ends, because the
// kernel kills them when the thread that started them does. Others can end: those of
// tests that enter a namespace or become another user.
var starter = sync.OnceValue(func() chan<- func() {
	starts := make(chan func())
	go func() {
		runtime.LockOSThread()
		for start := range starts {
			start()
		}
	}()
	return starts
})

func startProcess(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	AwaitRoom(t)
	p := &Process{Name: cmd.Args[0], t: t, cmd: cmd, gone: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &p.log, &p.log
	if err := StartCommand(cmd); err != nil {
		t.Fatalf("cannot start %s: %v", p.Name, err)
	}
	go func() {
		p.err = cmd.Wait()
		close(p.gone)
	}()
	t.Cleanup(func() {
		p.Stop()
		if t.Failed() {
			t.Logf("output of %s:\n%s", p.Name, tail(p.Log(), 8<<10))
		}
	})
	return p
}

// Log returns the output of the program so far.
func (p *Process) Log() string { return p.log.String() }

// Signal sends sig.
func (p *Process) Signal(sig os.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Errorf("cannot signal %s: %v", p.Name, err)
	}
}

// Gone is closed when the program has ended.
func (p *Process) Gone() <-chan struct{} { return p.gone }

// Stop ends the program with SIGTERM, or with SIGKILL if that takes too long.
// It returns the exit code, or -1 if a signal ended the program. Further calls
// only return the code.
func (p *Process) Stop() int {
	p.t.Helper()
	select {
	case <-p.gone:
		return p.cmd.ProcessState.ExitCode()
	default:
	}
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.gone:
	case <-time.After(stopPatience):
		p.t.Errorf("%s did not stop within %v of SIGTERM", p.Name, stopPatience)
		p.Signal(syscall.SIGKILL)
		<-p.gone
	}
	return p.cmd.ProcessState.ExitCode()
}

// Kill ends the program with SIGKILL, as a crash would.
func (p *Process) Kill() {
	p.t.Helper()
	p.Signal(syscall.SIGKILL)
	<-p.gone
}

// PID returns the id of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// RSS returns the resident memory of the program in bytes, 0 if it has ended.
func (p *Process) RSS() int64 { return p.memory("VmRSS:") }

// AnonymousRSS is RSS without the pages of the program's file, which the kernel drops and reads again at any time.
func (p *Process) AnonymousRSS() int64 { return p.memory("RssAnon:") }

func (p *Process) memory(field string) int64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(status)) {
		if rest, ok := strings.CutPrefix(line, field); ok {
			kib, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			return kib << 10
		}
	}
	return 0
}

// Descriptors returns the number of open file descriptors of the program.
func (p *Process) Descriptors() int {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.cmd.Process.Pid))
	return len(entries)
}

// AwaitTCP waits until the program accepts connections at addr. The test fails
// if the program ends before.
func (p *Process) AwaitTCP(addr string) {
	p.t.Helper()
	p.await("a listener at "+addr, func() bool {
		c, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return false
		}
		c.Close()
		return true
	})
}

func (p *Process) await(what string, ready func() bool) {
	p.t.Helper()
	Eventually(p.t, p.Name+" has "+what, func() bool {
		select {
		case <-p.gone:
			p.t.Fatalf("%s ended (%v) before there was %s:\n%s", p.Name, p.err, what, tail(p.Log(), 4<<10))
		default:
		}
		return ready()
	})
}

func tail(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return "…" + s[len(s)-n:]
}
