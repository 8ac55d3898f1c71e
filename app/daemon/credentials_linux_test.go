package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestOutdatedIssuerKeysDoNotStay: after a crash, a key that the issuer has withdrawn would count again.
func TestOutdatedIssuerKeysDoNotStay(t *testing.T) {
	dir, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys})
	room := func() int { return syscall.PathMax - len(filepath.Join(dir, issuerKeysFile)) }
	for room() > 3 { // no temporary file fits beside it, as on a full disk
		dir = filepath.Join(dir, strings.Repeat("d", min(room()-2, 200)))
	}
	path := filepath.Join(dir, issuerKeysFile)
	os.MkdirAll(dir, 0o700)
	if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	lb.reloader.current.Load().StateDir = dir
	lb.credentials.issuers++
	if lb.saveCredentials() == nil {
		t.Fatal("it could save")
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the old file stays: %v", err)
	}
}
