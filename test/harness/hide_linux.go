package harness

import (
	"runtime"
	"syscall"
	"testing"
)

// HideFolder makes a folder look empty to the calling goroutine, until that ends. Without root, it skips the test.
func HideFolder(t *testing.T, dir string) {
	t.Helper()
	runtime.LockOSThread() // so the thread ends with the goroutine
	if err := syscall.Unshare(syscall.CLONE_NEWNS); err != nil {
		missing(t, "a mount namespace needs root")
	}
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("none", dir, "tmpfs", syscall.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
}
