package daemon

import (
	"net"
	"os"
	"os/exec"
	"syscall"

	"jetway/internal/command"
)

// startSibling starts c as a child of the parent of this process: the service manager,
// or a Follower. So the parent sees its end, and it can outlive this process.
func startSibling(c *exec.Cmd) error {
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_PARENT}
	command.PassCapabilities(c)
	return c.Start()
}

// newConnection returns the two ends of a connection between this process and another
// one, which inherits theirs.
func newConnection() (ours net.Conn, theirs *os.File, err error) {
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	f := os.NewFile(uintptr(ends[0]), "upgrade")
	defer f.Close()
	theirs = os.NewFile(uintptr(ends[1]), "upgrade")
	if ours, err = net.FileConn(f); err != nil {
		theirs.Close()
	}
	return ours, theirs, err
}
