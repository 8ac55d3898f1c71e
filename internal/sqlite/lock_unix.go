//go:build unix

package sqlite

import (
	"os"
	"syscall"
)

// isLockedForWriting reports whether a program has SQLite's exclusive lock, without which it changes no page of the file.
func isLockedForWriting(f *os.File) bool {
	const sharedFirst, sharedSize = 1<<30 + 2, 510
	lock := syscall.Flock_t{Type: syscall.F_RDLCK, Start: sharedFirst, Len: sharedSize}
	return syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock) == nil && lock.Type != syscall.F_UNLCK
}
