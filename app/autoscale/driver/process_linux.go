package driver

import (
	"bytes"
	"os"
	"strconv"
	"syscall"

	"jetway/internal/command"
	"jetway/internal/files"
)

func canIdentifyProcesses() bool { return true }

// seesProcesses reports whether /proc has the processes under the IDs that Jetway knows. A chroot can have none, and a
// PID namespace can have that of its host.
func seesProcesses() bool {
	self, err := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid()) || files.IsShortage(err)
}

func newSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// startTime returns the start time of a process in clock ticks since the boot,
// and the ID of the boot. It returns an empty text if the process has ended or
// cannot be seen, and an error if that is not known for the moment.
// See proc(5): field 22 of stat is the start time, field 3 the state.
func startTime(pid int) (string, error) {
	if !seesProcesses() {
		return "", nil
	}
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return "", onlyShortage(err)
	}
	_, afterName, _ := bytes.CutLast(b, []byte(")")) // the name of a process can contain any character
	fields := bytes.Fields(afterName)
	if len(fields) < 20 || fields[0][0] == 'Z' || fields[0][0] == 'X' {
		return "", nil
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err := onlyShortage(err); err != nil { // ProcSubset=pid of systemd hides it; then the start time must do
		return "", err
	}
	return string(fields[19]) + "@" + string(bytes.TrimSpace(boot)), nil
}

// signalProcess sends a signal to the process with this PID and start time. It
// opens the process before it compares the times, so that another process with
// the same PID is never hit.
func signalProcess(pid int, started string, sig syscall.Signal) (isSent bool, _ error) {
	p, err := os.FindProcess(pid)
	if err != nil {
		return false, nil
	}
	defer p.Release()
	if now, err := startTime(pid); err != nil || !isSameStart(now, started) {
		return false, err
	}
	if sig == syscall.SIGKILL {
		syscall.Kill(-pid, sig) // its child processes; it leads the group and still runs, so the group is its own
	}
	return p.Signal(sig) == nil, nil
}

// findByEnvironment returns the PID of the process that was started with this
// environment variable, 0 if there is none. It returns an error if that is not known.
func findByEnvironment(variable string) (int, error) {
	// Processes started by spawn lead their group; their child processes do not.
	found, err := command.Find(func(p command.Process) bool { return p.Group == p.PID && p.Has(variable) })
	if found != nil {
		return found[0], nil
	}
	return 0, onlyShortage(err)
}
