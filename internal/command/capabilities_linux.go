package command

import (
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// A service manager gives Jetway its capabilities as ambient ones, which every started program would inherit, also one
// that a library starts for credentials. So Jetway stops this at its start, and passes them on only where it says so.

// KeepCapabilities keeps the capabilities of this process from the programs that it starts. Call it before the first.
func KeepCapabilities() error {
	if sets := capabilities(); sets[0].Inheritable|sets[1].Inheritable != 0 {
		sets[0].Inheritable, sets[1].Inheritable = 0, 0 // this also ends the ambient ones
		return os.NewSyscallError("capset", setForAllThreads(&sets))
	}
	return nil
}

// PassCapabilities lets c inherit the capabilities all the same. Only Jetway itself and nft need them.
func PassCapabilities(c *exec.Cmd) {
	const noRoot = 1 // SECBIT_NOROOT
	if bits, _ := unix.PrctlRetInt(unix.PR_GET_SECUREBITS, 0, 0, 0, 0); os.Geteuid() == 0 && bits&noRoot == 0 {
		return // each program of root gets all
	}
	sets := capabilities()
	for n := range uintptr(64) {
		if sets[n/32].Permitted&(1<<(n%32)) == 0 {
			continue
		}
		if c.SysProcAttr == nil {
			c.SysProcAttr = &syscall.SysProcAttr{}
		}
		c.SysProcAttr.AmbientCaps = append(c.SysProcAttr.AmbientCaps, n)
	}
}

// capabilities returns those of this process. In a sandbox that has no ambient ones, it returns none.
func capabilities() (sets [2]unix.CapUserData) {
	if unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_IS_SET, 0, 0, 0) == nil {
		unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]) // an error leaves none
	}
	return sets
}
