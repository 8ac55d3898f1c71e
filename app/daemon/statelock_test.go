package daemon

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/internal/store"
)

func TestMovedStateDirWarns(t *testing.T) {
	dir := t.TempDir() + "/state"
	lock, err := lockStateDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	lb := &loadBalancer{succession: newSuccession(nil), stateDir: dir, logging: NewLogging(io.Discard, zerolog.ErrorLevel)}
	lb.stateLock = lock
	before := lb.processWarnings()
	err = os.Rename(dir, dir+".old")
	if after := fmt.Sprint(lb.processWarnings()); before != nil || !strings.Contains(after, "was moved") {
		t.Errorf("before: %v; after: %s; %v", before, after, err)
	}
}

// TestEmptyStoreIsNoCopy: a folder that cannot be written serves the stored tenants only if it has them.
func TestEmptyStoreIsNoCopy(t *testing.T) {
	cfg := &config.Config{StateDir: t.TempDir()}
	cfg.Tenants.Directory.Store = true
	folder := filepath.Join(cfg.StateDir, store.FolderName)
	if err := os.Mkdir(folder, 0o700); err != nil || !lacksOnlyCopy(cfg, os.ErrPermission) {
		t.Errorf("an empty folder counts as a copy (%v)", err)
	}
	if err := os.WriteFile(filepath.Join(folder, "records"), []byte("x"), 0o600); err != nil || lacksOnlyCopy(cfg, os.ErrPermission) {
		t.Errorf("a folder with files counts as no copy (%v)", err)
	}
}
