//go:build unix

package files

import (
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

func inode(info os.FileInfo) uint64 {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(s.Ino)
	}
	return 0
}

// statusChanged returns the ctime of a file in Unix nanoseconds; 0: it is not known. Unlike the modification time, it
// changes with the owner and the rights, and a program that copies the file cannot set it back.
func statusChanged(path string) int64 {
	var s unix.Stat_t
	if unix.Stat(path, &s) != nil {
		return 0
	}
	return s.Ctim.Nano()
}

// keepOwner gives f the owner and the group of the file that it replaces. Otherwise
// Jetway could no longer read a file that root has edited with a command.
func keepOwner(f *os.File, before os.FileInfo) {
	if s, ok := before.Sys().(*syscall.Stat_t); ok {
		f.Chown(-1, int(s.Gid)) // without the right to do this, the new file belongs to this user
		f.Chown(int(s.Uid), -1)
	}
}

func giveFromRootToFolderOwner(f *os.File) {
	var file, dir unix.Stat_t
	if unix.Fstat(int(f.Fd()), &file) == nil && file.Uid == 0 && unix.Stat(filepath.Dir(f.Name()), &dir) == nil {
		f.Chown(int(dir.Uid), -1)
	}
}

// IsDeleted reports whether f is a regular file that no longer has a name.
func IsDeleted(f *os.File) bool {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && s.Nlink == 0
}
