package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestCopyOnFullDisk: a copy that fails takes no space, and keeps the previous one.
func TestCopyOnFullDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "copy")
	if err := writeCopy(path, strings.NewReader("old"), time.Now(), ""); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/dev/full", path+".new"); err != nil {
		t.Fatal(err)
	}
	if err := writeCopy(path, strings.NewReader("new"), time.Now(), ""); err == nil {
		t.Skip("this system has no /dev/full")
	}
	if _, err := os.Lstat(path + ".new"); err == nil {
		t.Error("a part of the copy stays")
	}
	if b, _ := os.ReadFile(path); string(b) != "old" {
		t.Errorf("the previous copy is now %q", b)
	}
}

func TestStateDirOfLargeJSON(t *testing.T) {
	file := write(t, t.TempDir(), "lb.conf", `{"loadbalancer": {"state_dir": "/edge"},`+strings.Repeat(" ", 70_000)+`"srvices": {}}`)
	if got := StateDir(file); got != "/edge" {
		t.Error(got)
	}
}
