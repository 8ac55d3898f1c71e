package files

import "golang.org/x/sys/unix"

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
	return err == unix.EAGAIN && unix.Flock(fd, unix.LOCK_SH|unix.LOCK_NB) == nil // a script can open it only to lock it
}
