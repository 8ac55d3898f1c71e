package store

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestFolderKnowsThatItIsACopy(t *testing.T) {
	folder := &Folder{Path: t.TempDir()}
	f := func(what, boot string, want bool) {
		t.Helper()
		if _, got := folder.copiedSince(boot); got != want {
			t.Errorf("%s: a copy: %v, want %v", what, got, want)
		}
	}
	f("a new folder", "one", false)
	folder.markOriginal("one")
	f("a crash of the process", "one", false)
	f("a snapshot of a running machine", "two", true)

	path := filepath.Join(folder.Path, originalFile)
	older, _ := os.ReadFile(path)
	folder.markOriginal(stopped)
	f("a reboot", "two", false)
	if err := os.WriteFile(path, older, 0o600); err != nil {
		t.Fatal(err)
	}
	f("a backup that was copied over it", "one", true)

	folder.markOriginal(stopped)
	if err := os.Link(path, path+".link"); err != nil {
		t.Skip(err)
	}
	folder.markOriginal(stopped)
	f("a folder that has a backup of hard links", "one", false)
	os.Rename(path+".link", path)
	f("that backup", "one", true)
}

func TestFolderBesideIsACopy(t *testing.T) {
	folder := &Folder{Path: t.TempDir(), Beside: filepath.Join(t.TempDir(), "usage")}
	f := func(what string, want bool) {
		t.Helper()
		if _, got := folder.copiedSince("one"); got != want {
			t.Errorf("%s: a copy: %v, want %v", what, got, want)
		}
		folder.markOriginal(stopped)
	}
	folder.markOriginal(stopped)
	os.Mkdir(folder.Beside, 0o700)
	f("it is new", false)
	path := filepath.Join(folder.Beside, originalFile)
	older, _ := os.ReadFile(path)
	f("it has stayed", false)
	os.WriteFile(path, older, 0o600)
	f("a backup is unpacked over it", true)
	markOriginal(folder.Beside, stopped, time.Now().Add(time.Hour).UnixMilli(), "")
	f("a crash came between the two marks", false)
	markOriginal(folder.Beside, stopped, 1, "")
	f("an earlier one is moved back", true)
	os.RemoveAll(folder.Beside)
	f("it is gone", true)
	f("that was noticed before", false)
}

func TestDamageRaisesDoubt(t *testing.T) {
	s := New(Options{})
	if s.Load(&Folder{Path: t.TempDir(), WasUsed: true}); s.DoubtedAt() == 0 {
		t.Error("the files are gone, but IDs would go on without a gap")
	}
}

// TestOnlyARunLeavesTheFolderInUse: a reboot after a failed start or upgrade, or after a command, is no restore.
func TestOnlyARunLeavesTheFolderInUse(t *testing.T) {
	folder := &Folder{Path: t.TempDir()}
	defer folder.Close()
	f := func(what string, want bool) {
		t.Helper()
		if _, got := folder.copiedSince("the next boot"); got != want {
			t.Errorf("a reboot after %s is a restore: %v, want %v", what, got, want)
		}
	}
	New(Options{Continues: true}).NoticeRestore(folder)
	f("an upgrade that has failed", false)
	s := New(Options{})
	s.Load(folder)
	s.NoticeRestore(folder)
	f("a start that has failed", false)
	s.markIfDue()
	f("a run", true)
	s.NoteStop(folder)
	s.original.markedAt = time.Time{}
	s.markIfDue()
	f("a stop", false)
}
