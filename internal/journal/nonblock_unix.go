//go:build unix

package journal

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// nonBlock lets the Go runtime wait for a pipe without blocking a thread.
const nonBlock = syscall.O_NONBLOCK

// closeLosesLines closes the file, and reports whether it was a named pipe that had lines and no other process.
func (t *target) closeLosesLines() bool {
	hasLines := false
	if f, isFile := t.file.(*os.File); isFile && isStream(f) {
		if raw, err := f.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) {
				state := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
				unix.Poll(state, 0) // after an error, it has no events
				hasLines = state[0].Revents&unix.POLLIN != 0
			})
		}
	}
	if t.close(); !hasLines {
		return false
	}
	f, err := os.OpenFile(t.path, os.O_WRONLY|nonBlock, 0)
	if err == nil {
		f.Close()
	}
	return errors.Is(err, syscall.ENXIO)
}
