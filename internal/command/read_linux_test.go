package command

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestFailedProgramLeavesNoChild: the pipe ends when its only writer, the child, is gone.
func TestFailedProgramLeavesNoChild(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Skip(err)
	}
	pipe, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	if _, err := new(Settings).Read(t.Context(), Program{Args: []string{"sh", "-c", `exec 3>"$0"; sleep 99 >&- 2>&- & exit 1`, path}, Timeout: time.Minute}); err == nil {
		t.Fatal("it has not failed")
	}
	pipe.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadAll(pipe); err != nil {
		t.Errorf("the child still runs: %v", err)
	}
}
