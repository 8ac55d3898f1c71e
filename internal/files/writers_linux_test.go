package files

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestWriterWithLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tenants.csv")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if !isOpenForWriting(path) {
		t.Skip("this file system has no leases")
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil || isOpenForWriting(path) {
		t.Errorf("the lock of the caller counts as a writer: %v", err)
	}
	other := exec.CommandContext(t.Context(), "sleep", "600")
	other.Stdout = f
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.Wait() })
	if f.Close(); !isOpenForWriting(path) {
		t.Error("another program does not count, because it has a lock")
	}
}
