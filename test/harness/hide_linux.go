package harness

import (
	"runtime"
	"syscall"
	"testing"
)

// HideFolder makes a folder look empty to the calling goroutine, until that ends. It skips the test where it cannot
// mount: without root, in a chroot, or in some containers.
func HideFolder(t *testing.T, dir string) {
	t.Helper()
	runtime.LockOSThread() // so the thread ends with the goroutine
	err := syscall.Unshare(syscall.CLONE_NEWNS)
	if err == nil {
		err = syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	}
	if err == nil {
		err = syscall.Mount("none", dir, "tmpfs", syscall.MS_RDONLY, "")
	}
	if err != nil {
		missing(t, "cannot mount in a namespace, which needs root: "+err.Error())
	}
}
