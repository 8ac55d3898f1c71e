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

func TestOwnerOfEdits(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can give files away")
	}
	const ofFolder = 1000
	for ofFile, want := range map[int]uint32{0: ofFolder, 2000: 2000} {
		path := filepath.Join(t.TempDir(), "keys.csv")
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chown(path, ofFile, -1), os.Chown(filepath.Dir(path), ofFolder, -1), NoteEdit(path, Edit{})); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(EditsFile(path)); err != nil || info.Sys().(*syscall.Stat_t).Uid != want {
			t.Errorf("for a file of user %d: %+v, %v", ofFile, info, err)
		}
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
