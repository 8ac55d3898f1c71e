package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

func open(t *testing.T, dir string) (*Store, *Table) {
	s, f := New(Options{}), &Folder{Path: dir}
	table := s.Table(Kind{Name: "order", Alias: func(r Record) string { return r.Value }})
	s.Load(f)
	t.Cleanup(f.Close)
	return s, table
}

func order(t *testing.T, table *Table, key, value string) {
	t.Helper()
	r, err := table.Order(t.Context(), Order{Plan: Put(Record{Key: key, Value: value})})
	if err != nil || r.Lacking() != nil {
		t.Fatal(err, r.Notes())
	}
}

func filesIn(dir string) []string {
	list, _ := filepath.Glob(filepath.Join(dir, "*"+fileSuffix))
	return list
}

// Each cut and each wrong byte is reported, and costs at most the batches that it touches.
func TestDamageIsNoticed(t *testing.T) {
	dir := t.TempDir()
	_, table := open(t, dir)
	for i := range 3 {
		order(t, table, fmt.Sprint("key", i), "value")
	}
	whole, _ := os.ReadFile(filesIn(dir)[0])
	copyDir := t.TempDir()
	read := func(content []byte) (records int, problems string) {
		os.WriteFile(filepath.Join(copyDir, "a"+fileSuffix), content, 0o600)
		s, table := open(t, copyDir)
		return table.Len(), strings.Join(s.Problems(), "\n")
	}
	for at := range whole {
		if _, problems := read(whole[:at]); !strings.Contains(problems, "revoked keys") {
			t.Errorf("cut at %d of %d: %q", at, len(whole), problems)
		}
		wrong := []byte(string(whole))
		wrong[at] ^= 0x10
		if n, problems := read(wrong); problems == "" || n < 2 {
			t.Errorf("wrong byte %d: %d records, %q", at, n, problems)
		}
	}
	if n, problems := read(append(whole, 0, 0, 0, 50, 1, 2, 3, 4, 5)); n != 3 || problems != "" {
		t.Errorf("an interrupted write is no damage: %d records, %q", n, problems)
	}
}

func TestDamageIsReportedUntilItsFileIsRemoved(t *testing.T) {
	dir := t.TempDir()
	_, table := open(t, dir)
	order(t, table, "kept", "value")
	order(t, table, "lost", "value")
	info, _ := os.Stat(filesIn(dir)[0])
	os.Truncate(filesIn(dir)[0], info.Size()-1)
	if s, _ := open(t, dir); s.rewrite(true) != nil {
		t.Fatal("cannot rewrite")
	}
	s, table := open(t, dir)
	refused, _ := filepath.Glob(filepath.Join(dir, "*.refused"))
	if len(refused) != 1 || len(s.Problems()) != 1 || !table.Get("kept").IsOn() {
		t.Fatalf("%q, %q", refused, s.Problems())
	}
	if os.Remove(refused[0]); s.Problems() != nil {
		t.Error(s.Problems())
	}
}

// Two processes write during an upgrade, and neither removes what only the other has.
func TestRewriteBesideAnotherProcess(t *testing.T) {
	dir := t.TempDir()
	_, old := open(t, dir)
	order(t, old, "before", "1")
	s, next := open(t, dir)
	order(t, old, "after", "1")
	for i := range 30 {
		order(t, next, "large", fmt.Sprint(i, strings.Repeat("x", 100_000)))
	}
	if err := s.rewrite(true); err != nil {
		t.Fatal(err)
	}
	order(t, next, "last", "1")
	size := int64(0)
	for _, path := range filesIn(dir) {
		info, _ := os.Stat(path)
		size += info.Size()
	}
	if s, table := open(t, dir); table.Len() != 4 || !strings.HasPrefix(table.Get("large").Value, "29x") || size > 200_000 || s.Problems() != nil {
		t.Errorf("%d records in %d bytes; %q", table.Len(), size, s.Problems())
	}
}

// A running process writes removed files again. Otherwise the next one reports them.
func TestRemovedFiles(t *testing.T) {
	dir := t.TempDir()
	begin := func(key string) (*Store, *Table) {
		s, table := open(t, dir)
		order(t, table, key, "1")
		return s, table
	}
	s, _ := begin("a")
	s.disk.(*Folder).Close()
	s, table := begin("b")
	for i, remove := range []func(){
		func() { os.Remove(s.disk.(*Folder).taken[0]) },
		func() { os.RemoveAll(dir) },
		func() { order(t, table, "c", "1"); os.RemoveAll(dir); order(t, table, "d", "1") },
		func() { order(t, table, "e", "1"); os.Rename(dir, filepath.Join(t.TempDir(), "moved")) },
		func() {
			order(t, table, "in backup", "1")
			path := pathOf(s.disk.(*Folder).file)
			backup, _ := os.ReadFile(path)
			order(t, table, "after backup", "1")
			os.WriteFile(path, backup, 0o600)
		},
	} {
		remove()
		if err := s.rewrite(false); err != nil {
			t.Fatal(err)
		}
		if next, got := open(t, dir); got.Len() != table.Len() || next.Problems() != nil {
			t.Errorf("case %d: %d of %d records; %q", i, got.Len(), table.Len(), next.Problems())
		}
	}
	begin("f")
	os.Remove(filesIn(dir)[0])
	if s, table := open(t, dir); len(s.Problems()) != 1 || table.Len() == 0 {
		t.Errorf("%d records; %q", table.Len(), s.Problems())
	}
}

func TestReading(t *testing.T) {
	harness.Thorough(t)
	_, table := open(t, t.TempDir())
	for round := range int64(2) {
		for i := range 20_000 {
			table.Take(Here, Record{Key: fmt.Sprint("key", i), Version: Version{Number: round + 1}, Value: fmt.Sprint("alias", (i+int(round))/2)})
		}
	}
	var keys []string
	table.WithAlias([]byte("alias7"), func(r Record) { keys = append(keys, r.Key) })
	if len(keys) != 2 || !strings.Contains("key13 key14", keys[0]) || !strings.Contains("key13 key14", keys[1]) || table.Len() != 20_000 {
		t.Errorf("%q of %d", keys, table.Len())
	}
	name, found := []byte("alias9"), 0
	if n := testing.AllocsPerRun(10, func() {
		table.WithAlias(name, func(r Record) { found += len(table.Get(r.Key).Key) })
	}); n > 0 || found == 0 {
		t.Errorf("%v allocations", n)
	}
}

// Peers of all releases must choose the same shards, and get the same checksums.
func TestHashNeverChanges(t *testing.T) {
	if got := fmt.Sprintf("%x", checksum("kind", &Record{Key: "a key of some length", Version: Version{1, 2, 3}, Value: "value", By: "ann"})); got != "ae0755cb1c15f1df" {
		t.Error(got)
	}
}

func TestBackupOverEarlierFile(t *testing.T) {
	for _, isUpgrade := range []bool{false, true} {
		dir := t.TempDir()
		old, table := open(t, dir)
		order(t, table, "in backup", "1")
		path := filesIn(dir)[0]
		backup, _ := os.ReadFile(path)
		if order(t, table, "after backup", "1"); !isUpgrade {
			old.disk.(*Folder).Close()
		}
		s, _ := open(t, dir)
		err := errors.Join(os.WriteFile(path, backup, 0o600), s.rewrite(false))
		if _, got := open(t, dir); got.Len() != 2 || err != nil {
			t.Errorf("upgrade %v: %d records; %v", isUpgrade, got.Len(), err)
		}
	}
}

// TestUnreadableFileIsNotDamaged: it can be whole at the next start. A folder in its place opens, but cannot be read.
func TestUnreadableFileIsNotDamaged(t *testing.T) {
	f := Folder{Path: t.TempDir()}
	if err := os.Mkdir(filepath.Join(f.Path, "a"+fileSuffix), 0o700); err != nil {
		t.Fatal(err)
	}
	if CheckReadable(f.Path) == nil {
		t.Error("a start goes on")
	}
	if f.Read(func([]byte) error { return nil }) || len(f.damaged)+len(f.taken) > 0 || len(f.Problems()) != 1 {
		t.Errorf("damaged: %v, taken: %v, problems: %q", f.damaged, f.taken, f.Problems())
	}
}
