package directory

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/tenant"
)

func TestSQLite(t *testing.T) {
	if _, err := exec.LookPath("sqlite3"); err != nil && os.Getenv("JETWAY_REQUIRE_ALL") == "" {
		t.Skip("sqlite3 is missing")
	}
	dir := t.TempDir()
	db := filepath.Join(dir, "it's a.db")
	run := func(args ...string) {
		t.Helper()
		c := exec.Command(args[0], args[1:]...)
		c.Dir = dir
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	s, err := Open(Config{SQL: &SQL{Driver: SQLite, DSN: "file:" + strings.ReplaceAll(db, " a.db", "%20a.db") + "?mode=ro", ReadActive: true}})
	if err != nil {
		t.Fatal(err)
	}
	f := func(name string, id tenant.ID, inactive bool, want error) {
		t.Helper()
		if e, err := s.Lookup(t.Context(), name); !errors.Is(err, want) || err == nil && (e.ID != id || e.Inactive != inactive) {
			t.Errorf("%s: %+v, %v", name, e, err)
		}
	}
	f("a.com", 0, false, os.ErrNotExist)
	run("sqlite3", db, `CREATE TABLE UM_TENANT (UM_ID INTEGER PRIMARY KEY, UM_DOMAIN_NAME VARCHAR(255) COLLATE NOCASE, UM_ACTIVE BOOLEAN DEFAULT FALSE);
		INSERT INTO UM_TENANT VALUES (1, 'A.com', 1), (2, 'b.com', 0), (3, 'c.com', NULL), (4, 'twice', 1), (5, 'twice', 1), (6, 'odd', 'perhaps'), (20, 'two', 2), (21, 'İzmir', 1)`)
	f("izmir", 0, false, tenant.ErrNotFound)
	f("two", 20, false, nil)
	f("a.com", 1, false, nil)
	f("b.com", 2, true, nil)
	f("c.com", 3, false, nil)
	f("twice", 0, false, tenant.ErrInvalidResponse)
	f("odd", 0, false, tenant.ErrInvalidResponse)
	f("d.com", 0, false, tenant.ErrNotFound)
	run("sqlite3", db, "INSERT INTO UM_TENANT VALUES (7, 'd.com', 1)")
	f("d.com", 7, false, nil)

	run("sqlite3", db, `PRAGMA journal_mode = WAL;
		CREATE TABLE own (name TEXT, id, plan, org TEXT COLLATE NOCASE, number INTEGER);
		INSERT INTO own VALUES ('acme', 9, 'gold', 'org_Ab', 14)`)
	cfg := Config{SQL: &SQL{Driver: SQLite, DSN: db, Query: "SELECT id, 1, plan FROM own WHERE number = ?",
		IssuerIDQuery: "SELECT name FROM own WHERE org = ?"}}
	if s, err = Open(cfg); err != nil {
		t.Fatal(err)
	}
	f("14", 9, false, nil)
	f("014", 0, false, tenant.ErrNotFound)
	byIssuerID := s.(*sqlSource).issuerIDSource(cfg.SQL)
	for id, want := range map[string]string{"org_Ab": "acme", "org_ab": ""} {
		if name, err := byIssuerID(t.Context(), id); name != want {
			t.Errorf("%s: %q, %v", id, name, err)
		}
	}
	if beside, _ := filepath.Glob(db + "-*"); beside != nil {
		t.Errorf("lookups have left %q, to which an application with another user could not write", beside)
	}
	run("sqlite3", db, ".dbconfig no_ckpt_on_close on", "INSERT INTO own VALUES ('bolt', 10, '', '', 15)")
	f("15", 10, false, nil) // it is only in the log
}

// TestSQLiteOfSameSizeAndTime: reproducible builds make such files.
func TestSQLiteOfSameSizeAndTime(t *testing.T) {
	if _, err := exec.LookPath("sqlite3"); err != nil && os.Getenv("JETWAY_REQUIRE_ALL") == "" {
		t.Skip("sqlite3 is missing")
	}
	db := filepath.Join(t.TempDir(), "a.db")
	s, _ := Open(Config{SQL: &SQL{Driver: SQLite, DSN: db}})
	for _, id := range []tenant.ID{7, 8} {
		err := exec.Command("sqlite3", db+".new", fmt.Sprintf("CREATE TABLE UM_TENANT (UM_ID, UM_DOMAIN_NAME); INSERT INTO UM_TENANT VALUES (%d, 'a')", id)).Run()
		if err = errors.Join(err, os.Chtimes(db+".new", time.Time{}, time.Unix(1, 0)), os.Rename(db+".new", db)); err != nil {
			t.Fatal(err)
		}
		if e, err := s.Lookup(t.Context(), "a"); err != nil || e.ID != id {
			t.Errorf("%+v, %v; want ID %d", e, err, id)
		}
	}
}
