package files

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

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

// callerHasOpen reports whether this process or one above it has a descriptor of the file, beside own.
func callerHasOpen(path string, own int) bool {
	file, _ := os.Stat(path) // nil is not the same as any
	var links []string
	for pid := "self"; pid != ""; {
		more, _ := filepath.Glob("/proc/" + pid + "/fd/*")
		links = append(links, more...)
		status, _ := ReadMax("/proc/"+pid+"/status", 1<<20) // process 0 has none
		_, rest, _ := strings.Cut(string(status), "\nPPid:\t")
		pid, _, _ = strings.Cut(rest, "\n")
	}
	return slices.ContainsFunc(links, func(link string) bool {
		other, _ := os.Stat(link)
		return os.SameFile(file, other) && link != fmt.Sprint("/proc/self/fd/", own)
	})
}
