//go:build unix

package sqlite

import (
	"os"
	"syscall"
)

const sharedFirst, sharedSize = 1<<30 + 2, 510

// isLockedForWriting reports whether a program has SQLite's exclusive lock, without which it changes no page of the file.
func isLockedForWriting(f *os.File) bool { return hinders(f, syscall.F_RDLCK, sharedFirst, sharedSize) }

// isLocked also counts the shared lock, which a program with a write-ahead log holds as long as it has the file open.
func isLocked(f *os.File) bool { return hinders(f, syscall.F_WRLCK, sharedFirst, sharedSize) }

// isIndexInUse reports whether a program has the index of the log open.
func isIndexInUse(f *os.File) bool { return hinders(f, syscall.F_WRLCK, 128, 1) }

func hinders(f *os.File, kind int16, first, size int64) bool {
	lock := syscall.Flock_t{Type: kind, Start: first, Len: size}
	return syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock) == nil && lock.Type != syscall.F_UNLCK
}
