package harness

import (
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
)

// Upgrade runs "jetway upgrade" with more arguments, and returns its output. From then on,
// Current is the new process. The first process stays, because this one is its parent.
func (j *Jetway) Upgrade(t testing.TB, args ...string) (output string, err error) {
	t.Helper()
	cmd := exec.Command(Binary(t), append([]string{"upgrade", "-o", "json", "--admin", "unix:" + j.Socket()}, args...)...)
	out, err := Output(cmd)
	if err != nil {
		return string(out), err
	}
	var result struct {
		PID int `json:"new_pid"`
	}
	if err := json.Unmarshal(out, &result); err != nil {
		t.Fatalf("invalid output of jetway upgrade: %v: %s", err, out)
	}
	j.upgraded = result.PID
	j.serving.Store(int64(result.PID))
	return string(out), nil
}

// Current returns the ID of the process that serves new clients.
func (j *Jetway) Current() int {
	if j.upgraded != 0 {
		return j.upgraded
	}
	return j.PID()
}

// KillAll is Kill, also for the process of the last upgrade.
func (j *Jetway) KillAll() {
	j.t.Helper()
	if j.killed = j.gone; j.upgraded != 0 {
		syscall.Kill(j.upgraded, syscall.SIGKILL) // an error means that it has ended
		Eventually(j.t, "the process has ended", func() bool { return !Running(j.upgraded) })
	}
	j.cmd.Process.Kill() // it can have followed the other one
	<-j.gone
}

// InstallBinary puts a copy of the program at a path, as an installation does.
func InstallBinary(t testing.TB, path string) {
	t.Helper()
	InstallCopy(t, path, Binary(t))
}

// InstallCopy is InstallBinary for any program, such as that of LastRelease.
func InstallCopy(t testing.TB, path, from string) {
	t.Helper()
	program, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	Install(t, path, program)
}

// Install replaces a program.
func Install(t testing.TB, path string, program []byte) {
	t.Helper()
	syscall.ForkLock.RLock() // a program that starts now would inherit the open file, which then cannot run
	err := os.WriteFile(path+".new", program, 0o755)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// Running reports whether a process runs.
func Running(pid int) bool {
	_, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/exe") // a dead process without a parent that waits for it has none
	return err == nil
}
