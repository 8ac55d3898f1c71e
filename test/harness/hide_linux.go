package harness

import (
	"errors"
	"runtime"
	"syscall"
	"testing"
)

// HideFolder makes a folder look empty to the calling goroutine, until that ends. It skips the test where it cannot
// mount: without root, in a chroot, or in some containers.
func HideFolder(t *testing.T, dir string) {
	t.Helper()
	mountAlone(t, func() error { return syscall.Mount("none", dir, "tmpfs", syscall.MS_RDONLY, "") })
}

// ProtectFolder is like HideFolder, but the folder keeps its files, and only becomes read-only.
func ProtectFolder(t *testing.T, dir string) {
	t.Helper()
	mountAlone(t, func() error {
		return errors.Join(syscall.Mount(dir, dir, "", syscall.MS_BIND, ""), syscall.Mount("", dir, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	})
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
}

func mountAlone(t *testing.T, mount func() error) {
	t.Helper()
	runtime.LockOSThread() // so the thread ends with the goroutine
	err := syscall.Unshare(syscall.CLONE_NEWNS)
	if err == nil {
		err = syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	}
	if err == nil {
		err = mount()
	}
	if err != nil {
		missing(t, "cannot mount in a namespace, which needs root: "+err.Error())
	}
}
