package files

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func write(t *testing.T, path, text string, perm os.FileMode, modified time.Time) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), perm); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(path, modified, modified); err != nil {
		t.Fatal(err)
	}
}

func TestReplace(t *testing.T) {
	dir, modified := t.TempDir(), time.Unix(1000, 0)
	path, link := filepath.Join(dir, "a"), filepath.Join(dir, "link")
	write(t, path, "old", 0o640, time.Now())
	if err := os.Symlink("a", link); err != nil {
		t.Fatal(err)
	}
	text := func(s string, err error) func(*os.File) error {
		return func(f *os.File) error { f.WriteString(s); return err }
	}
	failed := errors.New("no")
	check := func(want string) {
		t.Helper()
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Fatalf("%q, %v, want %q", got, err, want)
		}
	}
	if err := Replace(link, 0o600, modified, text("half", failed)); !errors.Is(err, failed) {
		t.Fatal(err)
	}
	check("old")
	if err := Replace(link, 0o600, modified, text("new", nil)); err != nil {
		t.Fatal(err)
	}
	check("new")
	info, err := os.Lstat(link)
	if err != nil || info.Mode()&os.ModeSymlink == 0 {
		t.Errorf("the link is replaced: %v, %v", info, err)
	}
	if info, err = os.Stat(path); err != nil || info.Mode().Perm() != 0o640 || !info.ModTime().Equal(modified) {
		t.Errorf("%v, %v", info, err)
	}
	if all, _ := os.ReadDir(dir); len(all) != 2 {
		t.Errorf("temporary files are left: %v", all)
	}
}

// TestLeftovers: temporary files of a killed process are removed. Those that
// another process may be writing stay, and so do all other files.
func TestLeftovers(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{".a.1.tmp", ".a.2.tmp", ".a.old", "a.1.tmp", ".b.1.tmp"} {
		modified := time.Now().Add(-time.Hour)
		if name == ".a.2.tmp" {
			modified = time.Now()
		}
		write(t, filepath.Join(dir, name), "x", 0o600, modified)
	}
	if err := ReplaceText(filepath.Join(dir, "a"), 0o600, time.Time{}, "x"); err != nil {
		t.Fatal(err)
	}
	left, _ := os.ReadDir(dir)
	var names []string
	for _, f := range left {
		names = append(names, f.Name())
	}
	if got := strings.Join(names, " "); got != ".a.2.tmp .a.old .b.1.tmp a a.1.tmp" {
		t.Fatalf("left are %s", got)
	}
}

func TestReadMax(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	write(t, path, "abc", 0o600, time.Time{})
	if data, err := ReadMax(path, 3); err != nil || string(data) != "abc" {
		t.Errorf("%q, %v", data, err)
	}
	for _, large := range []string{path, "/dev/zero"} { // the size of the second one is 0
		if _, err := ReadMax(large, 2); err == nil || !strings.Contains(err.Error(), "larger than 2 bytes") {
			t.Errorf("%s: %v", large, err)
		}
	}
}

func TestLongNames(t *testing.T) {
	dir := t.TempDir()
	for size := 245; size < 255; size++ {
		stem := strings.Repeat("n", size)
		name := Name(stem, ".json")
		if isWhole := name == stem+".json"; isWhole != (size <= 250) {
			t.Errorf("a stem of %d bytes has the name %q", size, name)
		}
		if err := ReplaceText(filepath.Join(dir, name), 0o600, time.Time{}, "text"); err != nil {
			t.Error(err)
		}
	}
	if list, _ := os.ReadDir(dir); len(list) != 10 {
		t.Errorf("%d files, want 10", len(list))
	}
}

func TestReplaceAllOrNone(t *testing.T) {
	dir := t.TempDir()
	good := Text{Path: filepath.Join(dir, "a"), Content: []byte("new")}
	bad := Text{Path: filepath.Join(good.Path, "below a file")}
	write(t, good.Path, "old", 0o600, time.Time{})
	for _, list := range [][]Text{{good, bad}, {bad, good}} {
		err := ReplaceAll(0o600, list)
		text, _ := os.ReadFile(good.Path)
		if left, _ := os.ReadDir(dir); err == nil || string(text) != "old" || len(left) != 1 {
			t.Errorf("%q, %v, %v", text, left, err)
		}
	}
}

func TestReplaceFollowsLinkToNewFile(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	err := errors.Join(os.MkdirAll(in("releases/1"), 0o700), os.Symlink("releases/1", in("current")), os.Symlink("../../hop", in("current/keys")), os.Symlink("keys", in("hop")),
		ReplaceText(in("current/keys"), 0o600, time.Time{}, "new"))
	if text, _ := os.ReadFile(in("keys")); err != nil || string(text) != "new" {
		t.Errorf("%q, %v", text, err)
	}
}
