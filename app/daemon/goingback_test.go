package daemon

import (
	"os"
	"path/filepath"
	"testing"

	"jetway/app/migrate"
	"jetway/app/order"
)

const (
	oneDrain = `{"version":1,"members":[{"domain":"a","id":"w","drained":true}]}`
	noDrain  = `{"version":1,"members":[]}`
)

// startAgain returns the orders of the next process with a folder, which has saved nothing yet.
func startAgain(t *testing.T, dir string) *orderKeeper {
	_, lb := loadOffline(t, dir)
	lb.orders.restore(dir)
	t.Cleanup(lb.orders.folder.Close)
	return lb.orders
}

func writeOldFile(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// saveWithoutMark saves like a process whose disk has room for the records, but not for a new file.
func saveWithoutMark(t *testing.T, k *orderKeeper) {
	t.Helper()
	k.oldFiles.SaveLeftKeys = func() error { return os.ErrInvalid }
	if k.Store.Save() == nil || migrate.IsRaised(k.oldFiles.Dir) {
		t.Fatal("the mark is raised")
	}
}

// TestImportWithoutMark: after an upgrade that has failed halfway, what the earlier release ends stays ended.
func TestImportWithoutMark(t *testing.T) {
	dir, _ := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "overrides.json": oneDrain})
	saveWithoutMark(t, startAgain(t, dir))
	writeOldFile(t, dir, "overrides.json", noDrain)
	if r := startAgain(t, dir).Table(order.Drains).Get("a/w"); !r.Ended {
		t.Errorf("the drain is %+v", r)
	}
}
