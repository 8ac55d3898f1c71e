package command

import (
	"os/exec"
	"syscall"
)

// A service manager gives Jetway its capabilities as ambient ones, which every started program would inherit, also one
// that a library starts for credentials. So Jetway stops this at its start, and passes them on only where it says so.

// kept has a bit for each capability that was ambient at the start.
var kept uint64

// KeepCapabilities keeps the capabilities of this process from the programs that it starts. Call it before the first.
func KeepCapabilities() (err error) {
	kept, err = endInheritance()
	return err
}

// PassCapabilities lets c inherit the capabilities all the same. Only Jetway itself and nft need them.
func PassCapabilities(c *exec.Cmd) {
	for n := range uintptr(64) {
		if kept&(1<<n) == 0 {
			continue
		}
		if c.SysProcAttr == nil {
			c.SysProcAttr = &syscall.SysProcAttr{}
		}
		c.SysProcAttr.AmbientCaps = append(c.SysProcAttr.AmbientCaps, n)
	}
}
