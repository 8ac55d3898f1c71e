package files

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// isOpenForWriting asks for a lease, which only root and the owner of the file may. Network file systems refuse it for other reasons too.
func isOpenForWriting(path string) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var system unix.Statfs_t
	unix.Fstatfs(fd, &system) // after an error, it counts as a local one
	switch uint32(system.Type) {
	case unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC:
		return false
	}
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	return err == unix.EAGAIN && (unix.Flock(fd, unix.LOCK_SH|unix.LOCK_NB) == nil || !callerHasOpen(path, fd)) // it can do so only to lock it
}

// callerHasOpen reports whether this process or its parent has a descriptor of the file, beside own.
func callerHasOpen(path string, own int) bool {
	file, _ := os.Stat(path) // nil is not the same as any
	inherited, _ := filepath.Glob("/proc/self/fd/*")
	ofParent, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", os.Getppid()))
	return slices.ContainsFunc(append(inherited, ofParent...), func(link string) bool {
		other, _ := os.Stat(link)
		return os.SameFile(file, other) && link != fmt.Sprint("/proc/self/fd/", own)
	})
}
