//go:build !cgo

package command

import (
	"fmt"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// endInheritance empties the inheritable capabilities of all threads, and with them the ambient ones, which it returns.
func endInheritance() (ambient uint64, err error) {
	for n := range uintptr(64) {
		if is, _ := unix.PrctlRetInt(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_IS_SET, n, 0, 0); is == 1 {
			ambient |= 1 << n
		}
	}
	if ambient == 0 {
		return 0, nil
	}
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return 0, fmt.Errorf("capget: %w", err)
	}
	sets[0].Inheritable, sets[1].Inheritable = 0, 0
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_CAPSET,
		uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&sets)), 0)
	if errno != 0 {
		return 0, fmt.Errorf("capset: %w", errno)
	}
	return ambient, nil
}
