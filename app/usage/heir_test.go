package usage

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
)

// TestHeirKeepsWhatABackupLacks: a restored load balancer that leaves again does not replace the later copy of its heir.
func TestHeirKeepsWhatABackupLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Period: 24 * time.Hour, Keep: 24 * time.Hour}
		a, b := begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)
		connect(a, b)
		leave := func() {
			t.Helper()
			a.serve("acme", 3)
			if err := a.HandOver(t.Context(), b.Node); err != nil {
				t.Fatal(err)
			}
			os.Chtimes(b.folderOf(a.Node), time.Time{}, time.Now())
			time.Sleep(time.Minute)
		}
		leave()

		backup := &store.Folder{Path: t.TempDir()}
		os.WriteFile(filepath.Join(backup.Path, "original"), []byte("jetway original 1\n0-0 stopped 0\n"), 0o600)
		a.Store.NoticeRestore(backup)
		restores := a.Store.Restores()
		if len(restores) != 1 {
			t.Fatal(restores)
		}
		for range 2 {
			if err := b.keepBefore(restores, a.Node); err != nil {
				t.Fatal(err)
			}
			leave()
		}
		if kept, _ := filepath.Glob(b.folderOf(a.Node) + ".before-*/*.open"); len(kept) != 1 {
			t.Errorf("the heir has kept %v", kept)
		}
	})
}
