package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"jetway/internal/store"
)

func TestNodeName(t *testing.T) {
	dir := t.TempDir()
	first := nodeName("lb1", dir, "")
	if again := nodeName("lb1", dir, ""); again != first || len(first) != len("lb1-")+8 {
		t.Fatalf("%q, then %q", first, again)
	}
	if nodeName("lb1", "", "") == first {
		t.Fatal("without state_dir the digits are not fresh")
	}
	for _, damaged := range []string{"", "../../etc"} { // by a power failure, for example
		if err := os.WriteFile(filepath.Join(dir, "node"), []byte(damaged), 0o600); err != nil {
			t.Fatal(err)
		}
		if next := nodeName("lb1", dir, ""); len(next) != len(first) || next == first || nodeName("lb1", dir, "") != next {
			t.Fatalf("with %q in the file, the name is %q", damaged, next)
		}
	}
	if name := nodeName("lb1", filepath.Join(dir, "node", "no folder"), ""); len(name) != len(first) {
		t.Fatalf("without a usable folder, the name is %q", name)
	}
	if name := nodeName("lb1", "", first); name != first {
		t.Fatalf("an upgrade without a folder changes the name from %q to %q", first, name)
	}
}

// Root can read any file, so links that lead nowhere stand for closed ones.
func TestNoStartWithUnreadableState(t *testing.T) {
	f := func(closed, target string, refuses bool) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "state")
		path := filepath.Join(dir, closed)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.Symlink(target, path)); err != nil {
			t.Fatal(err)
		}
		if err := checkStateReadable(dir); (err != nil) != refuses {
			t.Errorf("%q: %v", closed, err)
		}
	}
	for _, name := range []string{"", "node", "store", "usage"} {
		f(name, "gone", true)
	}
	f("store/1.records", "1.records", true)
	f("store/other", "other", false)
	f("sessions", "gone", false)
	f("", t.TempDir(), false)
}

// TestSecondProcess: a second process with the same folder for state would damage it.
func TestSecondProcess(t *testing.T) {
	dir := t.TempDir()
	first, err := lockStateDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockStateDir(dir); err == nil {
		t.Error("two processes use the same folder")
	}
	first.Close()
	again, err := lockStateDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	again.Close()
}

// TestLockIsNoLink: whoever owns the folder for state cannot get another file by a link.
func TestLockIsNoLink(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink(filepath.Join(t.TempDir(), "other"), filepath.Join(dir, lockFile)); err != nil {
		t.Fatal(err)
	}
	if lock, err := lockStateDir(dir); err == nil {
		lock.Close()
		t.Error("the lock can be a link")
	}
}

// TestDamagedNodeFile: the store knows the digits too.
func TestDamagedNodeFile(t *testing.T) {
	dir := t.TempDir()
	node, folder := nodeName("lb1", dir, ""), &store.Folder{Path: filepath.Join(dir, store.FolderName)}
	defer folder.Close()
	s := store.New(store.Options{Self: func() store.Balancer { return store.Balancer{Node: node} }})
	s.Load(folder)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	s.Run(ctx) // one round
	if err := errors.Join(s.Save(), os.WriteFile(filepath.Join(dir, "node"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if next := nodeName("lb1", dir, ""); next != node {
		t.Errorf("%s has become %s", node, next)
	}
	if err := os.Remove(filepath.Join(dir, "node")); err != nil { // as if the disk was full at the first start
		t.Fatal(err)
	}
	if next := nodeName("lb1", dir, ""); next != node {
		t.Errorf("without the file, %s has become %s", node, next)
	}
}
