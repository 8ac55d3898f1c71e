package harness

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Demo is a running `jetway demo`.
type Demo struct {
	Dashboard   string           // link that logs a browser in, once
	Admin, HTTP []string         // addresses of its load balancers
	Dir         string           // its configuration and logs
	RuntimeDir  string           // see Jetway
	PIDs        map[string][]int // of each load balancer, and of each member and its agent
}

// StartDemo starts `jetway demo` and waits until it has described itself. It
// stops when the test ends.
func StartDemo(t testing.TB) *Demo {
	t.Helper()
	d, said := tryDemo(t)
	if d == nil && strings.Contains(said, "address already in use") { // the load balancers of other tests take the default admin address
		d, said = tryDemo(t)
	}
	if d == nil {
		t.Fatalf("the demo did not start:\n%s", said)
	}
	return d
}

// tryDemo returns the output of a demo that has not started.
func tryDemo(t testing.TB) (_ *Demo, output string) {
	t.Helper()
	AwaitRoom(t)
	cmd := exec.Command(Binary(t), "demo")
	cmd.Dir = t.TempDir()
	d := &Demo{PIDs: map[string][]int{}, RuntimeDir: newRuntimeDir(t)}
	cmd.Env = append(os.Environ(), "RUNTIME_DIRECTORY="+d.RuntimeDir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var errs strings.Builder
	cmd.Stderr = &errs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		kill := time.AfterFunc(30*time.Second, func() { cmd.Process.Kill() })
		cmd.Wait()
		kill.Stop()
	})
	hang := time.AfterFunc(90*time.Second, func() { cmd.Process.Kill() }) // ends the loop
	defer hang.Stop()
	var said strings.Builder
	process := regexp.MustCompile(`^\s+(\w+)\s+pid (\d+)(?:\s+agent pid (\d+))?`)
	balancer := regexp.MustCompile(` http (\S+?),.* admin (\S+)`)
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		line := lines.Text()
		said.WriteString(line + "\n")
		if m := process.FindStringSubmatch(line); m != nil {
			for _, text := range m[2:] {
				if pid, err := strconv.Atoi(text); err == nil {
					d.PIDs[m[1]] = append(d.PIDs[m[1]], pid)
				}
			}
		}
		if m := balancer.FindStringSubmatch(line); m != nil {
			d.HTTP, d.Admin = append(d.HTTP, m[1]), append(d.Admin, m[2])
		}
		if strings.Contains(line, "/#login=") {
			d.Dashboard = strings.TrimSpace(line)
		}
		if _, dir, ok := strings.Cut(line, "configuration and logs: "); ok {
			d.Dir = strings.TrimSpace(dir)
		}
		if strings.HasPrefix(line, "changes as lb1 sees them") {
			go io.Copy(io.Discard, out)
			break
		}
	}
	if len(d.Admin) != 2 {
		cmd.Wait() // for all of errs
		return nil, said.String() + errs.String()
	}
	return d, ""
}
