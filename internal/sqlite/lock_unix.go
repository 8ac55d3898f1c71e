//go:build unix

package sqlite

import (
	"os"
	"syscall"
)

// isLockedForWriting reports whether a program has SQLite's exclusive lock, without which it changes no page of the file.
func isLockedForWriting(f *os.File) bool { return hinders(f, syscall.F_RDLCK) }

// isLocked also counts the shared lock, which a program with a write-ahead log holds as long as it has the file open.
func isLocked(f *os.File) bool { return hinders(f, syscall.F_WRLCK) }

func hinders(f *os.File, kind int16) bool {
	const sharedFirst, sharedSize = 1<<30 + 2, 510
	lock := syscall.Flock_t{Type: kind, Start: sharedFirst, Len: sharedSize}
	return syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock) == nil && lock.Type != syscall.F_UNLCK
}
