package order

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestEditsAreOpenToReadersOfTheirFile(t *testing.T) {
	path, group := filepath.Join(t.TempDir(), "keys.csv"), os.Getgid()
	if os.Getuid() == 0 {
		group = 4321
	}
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o444), os.Chown(path, -1, group), NoteEdit(path, Edit{Command: "revoke"})); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(EditsFile(path)); err != nil || info.Mode() != 0o644 || int(info.Sys().(*syscall.Stat_t).Gid) != group {
		t.Errorf("%+v, %v", info, err)
	}
}

func TestUnreadableEditsAreNotNone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.csv")
	if edits, err := ReadEdits(path); edits != "" || err != nil {
		t.Errorf("without a file: %q, %v", edits, err)
	}
	os.Mkdir(EditsFile(path), 0o700)
	if _, err := ReadEdits(path); err == nil {
		t.Error("no error")
	}
}
