package usage

import (
	"os"
	"testing"
)

// TestOwnersOutliveUnreadableJournal: only a journal that is gone ends them. A link to itself gives another error.
func TestOwnersOutliveUnreadableJournal(t *testing.T) {
	f, in := &folder{path: t.TempDir()}, &file{stem: "period", suffix: ".open"}
	path := f.pathOf(in.stem, in.suffix)
	os.WriteFile(path+ownersSuffix, []byte(ownersMark), 0o600)
	os.Symlink(path, path)
	for _, want := range []bool{true, false} {
		if f.prepareOwners(in); exists(path+ownersSuffix) != want {
			t.Errorf("with a journal: %t; its owners: %t", want, !want)
		}
		os.Remove(path)
	}
}
