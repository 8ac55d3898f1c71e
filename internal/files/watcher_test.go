package files

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestWatcher(t *testing.T) {
	disk := map[string]fileState{"a": {size: 1}, "b": {size: 1}}
	w := NewWatcher()
	w.stat = func(path string) fileState {
		m, ok := disk[path]
		return fileState{size: m.size, inode: m.inode, changed: m.changed, missing: !ok}
	}
	files := []string{"a"}
	w.RecordBeforeLoad(files)
	poll := func(why string, want bool) {
		t.Helper()
		if got := w.PollForChange(files); got != want {
			t.Fatalf("%s: %v, want %v", why, got, want)
		}
	}
	poll("nothing happened", false)
	poll("nothing happened again", false)
	disk["a"] = fileState{size: 2}
	poll("it changed just now", false)
	disk["a"] = fileState{size: 3}
	poll("it is still being written", false)
	poll("it was the same for two polls", true)
	w.RecordBeforeLoad(files)
	poll("it was loaded, good or bad", false)
	disk["a"] = fileState{size: 3, inode: 9}
	poll("another file took its place", false)
	poll("and stays", true)
	w.RecordBeforeLoad(files)
	disk["a"] = fileState{size: 3, inode: 9, changed: time.Unix(5, 0)}
	poll("same size, other time", false)
	disk["a"] = fileState{size: 3, inode: 9}
	poll("it went back before it was loaded", false)
	poll("so nothing differs", false)
	delete(disk, "a")
	poll("it vanished", false)
	poll("and is still missing: loading will tell", true)
	w.RecordBeforeLoad(files)
	poll("told once", false)

	files = []string{"a", "b"}
	w.Add(files)
	poll("a file that the new configuration names", false)
	poll("is not a change", false)
	disk["b"] = fileState{size: 2}
	poll("but then it changed", false)
	poll("and stays", true)
}

// Editors replace files, and platforms swap a symbolic link to the directory.
func TestStatFile(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		when := time.Unix(1000, 0)
		if err := os.Chtimes(path, when, when); err != nil {
			t.Fatal(err)
		}
		return path
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := write("x.conf", "abc")
	before := statFile(path)
	if statFile(path) != before || before.missing {
		t.Fatal("an untouched file differs")
	}
	check(os.Rename(write("x.conf.new", "abd"), path)) // same size, same time
	if statFile(path) == before {
		t.Fatal("a replaced file is not noticed")
	}
	write("v1/c", "1")
	write("v2/c", "2")
	link := filepath.Join(dir, "data")
	check(os.Symlink("v1", link))
	before = statFile(filepath.Join(link, "c"))
	check(os.Symlink("v2", link+".new"))
	check(os.Rename(link+".new", link))
	if statFile(filepath.Join(link, "c")) == before {
		t.Fatal("a swapped link is not noticed")
	}
	if !statFile(filepath.Join(dir, "nothing")).missing {
		t.Fatal("a missing file is there")
	}
}

// A file can become readable, or get another content, and keep its size, inode and modification time.
func TestStatFileSeesOtherChanges(t *testing.T) {
	path, when := filepath.Join(t.TempDir(), "key"), time.Unix(1, 0)
	copyWithTime := func() error {
		return errors.Join(os.WriteFile(path, []byte("abc"), 0o600), os.Chtimes(path, when, when))
	}
	f := func(what string, change func() error) {
		t.Helper()
		for before, start := statFile(path), time.Now(); statFile(path) == before; { // the clock of a file system is coarse
			if err := change(); err != nil || time.Since(start) > 5*time.Second {
				t.Fatalf("%s is not noticed: %v", what, err)
			}
		}
	}
	f("a new file", copyWithTime)
	f("chmod", func() error { return os.Chmod(path, 0o640) })
	f("cp -p", copyWithTime)
}

// TestFileThatIsReplacedAgainAndAgain: it must not wait for a pause. One that grows must.
func TestFileThatIsReplacedAgainAndAgain(t *testing.T) {
	f := func(file string, next func(*fileState), want ...bool) {
		t.Helper()
		var state fileState
		w := NewWatcher()
		w.stat = func(string) fileState { return state }
		w.RecordBeforeLoad([]string{file})
		w.PollForChange([]string{file}, "tenants")
		for i, want := range want {
			if next(&state); w.PollForChange([]string{file}, "tenants") != want {
				t.Errorf("%s, poll %d: want %t", file, i, want)
			}
		}
	}
	replace := func(s *fileState) { s.inode, s.size, s.changed, s.touched = s.inode+1, 1, time.Unix(0, 1), 2 }
	f("tenants", func(s *fileState) { replace(s); s.touched = 1 }, false, false, false) // an editor writes a new file
	f("tenants", replace, false, true, true)
	f("conf", replace, false, false, false)
	f("tenants", func(s *fileState) { s.inode, s.size = 1, s.size+1 }, false, false, false)
}

func TestNewFileCanBeUnfinished(t *testing.T) {
	path, w := filepath.Join(t.TempDir(), "a"), NewWatcher()
	all := []string{path}
	w.RecordBeforeLoad(all)
	if err := os.WriteFile(path, []byte("half"), 0o600); err != nil || len(w.Overwritten(all)) != 1 {
		t.Errorf("a file that was just written counts as finished: %v", err)
	}
	if err := ReplaceText(path, 0o600, time.Time{}, "whole"); err != nil || len(w.Overwritten(all)) != 0 {
		t.Errorf("a replaced file must rest: %v", err)
	}
}
