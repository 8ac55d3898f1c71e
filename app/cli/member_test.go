package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/internal/files"
)

func TestMemberNoticesNewDomainKey(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"shop.key", "shop@worker.key"} { // the second one replaces the first
		cfg, watcher := &config.MemberFile{}, files.NewWatcher()
		cfg.Announcement.Member.Domain = "shop"
		findDomainKey(dir, cfg)
		watcher.Add(cfg.Files)
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil || !watcher.Changed(cfg.Files) {
			t.Errorf("%s is not noticed: %v", name, err)
		}
	}
}

func TestMemberWatchesSignatureOfFlag(t *testing.T) {
	cfg := &config.MemberFile{}
	cfg.Announcement.Signing.SignatureFile = "w1.sig"
	if findDomainKey(t.TempDir(), cfg); len(cfg.Files) != 1 || cfg.Files[0] != "w1.sig" {
		t.Errorf("it watches %v", cfg.Files)
	}
}

func TestMemberSaysWhyItsNodeChanges(t *testing.T) {
	inDomain := func(domain string) (*config.MemberFile, error) {
		cfg := &config.MemberFile{}
		cfg.Announcement.Member.ID, cfg.Announcement.Member.Domain = "w1", domain
		return cfg, new(memberFlags).setNodeName(cfg, nil)
	}
	var log strings.Builder
	m := memberRun{files: files.NewWatcher(), log: zerolog.New(&log), load: func() (*config.MemberFile, error) { return inDomain("b") }}
	m.cfg, _ = inDomain("a")
	if m.reload(nil, "SIGHUP"); !strings.Contains(log.String(), "from w1.a to w1.b") || !strings.Contains(log.String(), "id and domain") {
		t.Error(log.String())
	}
}
