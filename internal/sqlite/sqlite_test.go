package sqlite

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// sqlite3 runs a script in the folder of a database, and returns its lines.
func sqlite3(t *testing.T, db, script string) []string {
	t.Helper()
	if _, err := exec.LookPath("sqlite3"); err != nil && os.Getenv("JETWAY_REQUIRE_ALL") == "" {
		t.Skip("sqlite3 is missing")
	}
	c := exec.Command("sqlite3", "-bail", db)
	c.Dir, c.Stdin = filepath.Dir(db), strings.NewReader(script)
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return slices.Sorted(strings.Lines(string(out)))
}

// rows returns the table t as sqlite3 prints it.
func rows(db string) (lines []string, err error) {
	err = Read(db, func(f *File) error {
		lines = nil
		table, err := f.Table("T")
		if err != nil {
			return err
		}
		return table.Rows([]string{"id", "name", "n", "late"}, func(v []Value) error {
			lines = append(lines, v[0].Text+"|"+v[1].Text+"|"+v[2].Text+"|"+v[3].Text+"\n")
			return nil
		})
	})
	slices.Sort(lines)
	return lines, err
}

// makeDatabase leaves copy.db as it is when a program is killed: with a log, it has complete and
// incomplete transactions that are only there. It returns the rows that SQLite finds in it.
func makeDatabase(t *testing.T, r *rand.Rand) (db string, want []string) {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	dir, mode := t.TempDir(), pick("wal", "wal", "delete")
	script := fmt.Sprintf("PRAGMA page_size=%s; PRAGMA encoding='%s'; PRAGMA auto_vacuum=%s; PRAGMA journal_mode=%s; PRAGMA synchronous=off;\nCREATE TABLE %s;\n",
		pick("512", "1024", "4096", "65536"), pick("UTF-8", "UTF-16le", "UTF-16be"), pick("0", "1"), mode, pick(
			"t (id INTEGER PRIMARY KEY AUTOINCREMENT, name VARCHAR(255) NOT NULL, n DECIMAL(20, 0))",
			"\"t\" (n INT, /* a, b */ [name] TEXT DEFAULT 'x,y', `id` integer NOT NULL, -- it's (odd\n CONSTRAINT k PRIMARY KEY (id), UNIQUE (name))",
			"t (name TEXT, id INT PRIMARY KEY, twice AS (id * 2), n CHECK (CAST(n AS TEXT) <> 'x'))",
			"t (n, id INTEGER, name TEXT PRIMARY KEY) WITHOUT ROWID",
			"t (n, id INTEGER, name TEXT, PRIMARY KEY (name COLLATE BINARY, id DESC)) WITHOUT ROWID"))
	insert := func(from, n int) {
		for id := from; id < from+n; id++ {
			name := fmt.Sprint("ü😀", id, strings.Repeat("x", r.IntN(1<<r.IntN(12))))
			script += fmt.Sprintf("INSERT INTO t (id, name, n) VALUES (%d, '%s', %s);\n", id, name, pick("NULL", "0", "1", fmt.Sprint(int64(r.Uint64())>>r.IntN(64))))
		}
	}
	insert(-5, r.IntN(400))
	script += "ALTER TABLE t ADD COLUMN late BOOLEAN DEFAULT 1;\n" + pick("", "PRAGMA wal_checkpoint;\n")
	insert(1000, r.IntN(40))
	script += "DELETE FROM t WHERE id % 7 = 0; UPDATE t SET late = 0 WHERE id % 5 = 0;\n"
	if mode == "wal" {
		script += "PRAGMA cache_size=1; BEGIN; UPDATE t SET n = 99;\n.system cp live.db-wal copy.db-wal; cp live.db-wal judge.db-wal\n"
	}
	sqlite3(t, filepath.Join(dir, "live.db"), script+".system cp live.db copy.db; cp live.db judge.db\n")
	return filepath.Join(dir, "copy.db"), sqlite3(t, filepath.Join(dir, "judge.db"), "SELECT id, name, n, late FROM t;")
}

func seeds() uint64 {
	if os.Getenv("JETWAY_LONG") == "1" {
		return 100
	}
	return 5
}

// TestSameAsSQLite: the reader finds the rows that SQLite finds, and damage causes no panic and no endless loop.
func TestSameAsSQLite(t *testing.T) {
	for seed := range seeds() {
		r := rand.New(rand.NewPCG(seed, 1))
		db, want := makeDatabase(t, r)
		before := Stamp(db)
		if got, err := rows(db); err != nil || !slices.Equal(got, want) || Stamp(db) != before {
			t.Fatalf("seed %d: %v; got %d rows, want %d:\n%.40q\n%.40q", seed, err, len(got), len(want), got[:min(5, len(got))], want[:min(5, len(want))])
		}
		os.Remove(db + "-wal")
		data, _ := os.ReadFile(db)
		for range 10 {
			for range 8 {
				data[r.IntN(len(data))&^511+r.IntN(24)] = byte(r.IntN(256)) // in the header of a page
				data[r.IntN(len(data))] = byte(r.IntN(256))
			}
			os.WriteFile(db, data, 0o600)
			rows(db)
		}
	}
}

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(script, want string) {
			t.Helper()
			db := filepath.Join(t.TempDir(), "a.db")
			sqlite3(t, db, "PRAGMA synchronous=off;\n"+script)
			if _, err := rows(db); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", script, err, want)
			}
		}
		f("CREATE TABLE u (id);", "no such table: T")
		f("CREATE TABLE t (id);", "no stored column name")
		f("CREATE VIEW t AS SELECT 1;", "is a view")
		f("CREATE TABLE t (id, name, n, late, PRIMARY KEY (name, name COLLATE NOCASE)) WITHOUT ROWID;", "a column twice")
		f("CREATE TABLE t (id, name, n, late);\n.system mkdir a.db-journal; touch a.db-journal/x", "read its journal") // root can read any file
		f(".system echo name,id > a.db", "no SQLite database")
		f("CREATE TABLE t (id, name, n, late);\n.system truncate -s 4096 a.db", "damaged")
	})
}

// After a checkpoint, the log is written again from its beginning, so it keeps its size. Its time can be coarse.
func TestStampChangesWithinOneTick(t *testing.T) {
	db := filepath.Join(t.TempDir(), "live.db")
	keep := func(name string) string {
		return fmt.Sprintf(".system mkdir %[1]s; cp live.db* %[1]s; touch -t 202601010000 %[1]s/*\n", name)
	}
	sqlite3(t, db, "PRAGMA journal_mode=wal; PRAGMA synchronous=off; CREATE TABLE t (id, name, n, late); INSERT INTO t VALUES (1, 'a', 0, 0);\n"+
		"PRAGMA wal_checkpoint; UPDATE t SET n = 1;\n"+keep("before")+"UPDATE t SET n = 2;\n"+keep("after"))
	if in := filepath.Dir(db); Stamp(filepath.Join(in, "before", "live.db")) == Stamp(filepath.Join(in, "after", "live.db")) {
		t.Error("a change has not changed the stamp")
	}
}

// TestKeyIsRowID: that is so only if its whole type is INTEGER.
func TestKeyIsRowID(t *testing.T) {
	for _, kind := range []string{"INTEGER", "[integer]", `"INTEGER" NOT NULL`, "INTEGER DEFAULT 1", "INTEGER UNSIGNED", "INTEGER AUTO_INCREMENT", "INTEGER(11)", ""} {
		db := filepath.Join(t.TempDir(), "a.db")
		want := sqlite3(t, db, "PRAGMA synchronous=off; CREATE TABLE t (id "+kind+", name, n, late, PRIMARY KEY (id));\n"+
			"INSERT INTO t (id, name) VALUES (7, 'a'), (NULL, 'b'); SELECT * FROM t;")
		if got, err := rows(db); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v; want %q", kind, got, err, want)
		}
	}
}

// TestChangeDuringRead: a busy application commits during each read, and that leaves the pages of the reader alone.
func TestChangeDuringRead(t *testing.T) {
	f := func(change string, wantReads int) {
		t.Helper()
		dir := t.TempDir()
		sqlite3(t, filepath.Join(dir, "a.db"), "PRAGMA journal_mode=wal; PRAGMA synchronous=off; CREATE TABLE t (n); PRAGMA wal_checkpoint; INSERT INTO t VALUES (1);\n"+
			".system mkdir before after; cp a.db* before\n"+change+"\n.system cp a.db* after; touch -t 202601010000 before/* after/*\n")
		reads := 0
		err := Read(filepath.Join(dir, "before", "a.db"), func(*File) error {
			reads++
			return exec.Command("cp", "-Rp", dir+"/after/.", dir+"/before").Run()
		})
		if err != nil || reads != wantReads {
			t.Errorf("%s: %d reads, %v", change, reads, err)
		}
	}
	f("UPDATE t SET n = 2;", 1)
	f("UPDATE t SET n = 2; PRAGMA wal_checkpoint;", 2)
	f("PRAGMA wal_checkpoint; UPDATE t SET n = 2;", 2)
}

func TestStampShowsHiddenLog(t *testing.T) {
	dir := t.TempDir()
	db, alone := filepath.Join(dir, "a.db"), filepath.Join(dir, "alone.db")
	sqlite3(t, db, "PRAGMA journal_mode=wal; PRAGMA synchronous=off; CREATE TABLE t (n);\n.system ln a.db alone.db")
	before := Stamp(alone)
	whileWriting(t, db, "INSERT INTO t VALUES (1);")
	if Stamp(alone) == before {
		t.Error("rows from before the change would stay in use")
	}
}

// whileWriting runs a script, and keeps the database open until the test ends.
func whileWriting(t *testing.T, db, script string) {
	c := exec.Command("sqlite3", "-bail", db)
	c.Dir = filepath.Dir(db)
	in, _ := c.StdinPipe()
	out, _ := c.StdoutPipe()
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close(); c.Wait() })
	fmt.Fprintf(in, "PRAGMA synchronous=off; %s\n.system echo ready\n", script)
	for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() != "ready"; {
	}
}

// TestWriterInTransaction: its small cache has spilled pages into the file.
func TestWriterInTransaction(t *testing.T) {
	const spill = "PRAGMA cache_size=1; BEGIN; UPDATE t SET n = 99; INSERT INTO t (name) VALUES (zeroblob(200000));"
	f := func(script string, want error) {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			db := filepath.Join(t.TempDir(), "a.db")
			committed := sqlite3(t, db, "PRAGMA synchronous=off; CREATE TABLE t (id, name, n, late); INSERT INTO t VALUES (1, 'a', 0, 0); SELECT * FROM t;")
			whileWriting(t, db, script)
			synctest.Test(t, func(t *testing.T) {
				if got, err := rows(db); !errors.Is(err, want) || err == nil && !slices.Equal(got, committed) {
					t.Errorf("%.40q, %v", got, err)
				}
			})
		})
	}
	for _, mode := range []string{"memory", "off", "delete"} {
		f("PRAGMA journal_mode="+mode+"; "+spill, errChanging)
	}
	f("PRAGMA journal_mode=memory;\n.system touch -t 202001010000 a.db-journal\n"+spill, errChanging) // another program has left it
	f("PRAGMA journal_mode=wal; "+spill, nil)
	f("PRAGMA journal_mode=wal; UPDATE t SET n = 1;\n.system mv a.db-wal elsewhere", errChanging)
	f("PRAGMA locking_mode=exclusive; UPDATE t SET n = 1; UPDATE t SET n = 0;", nil)
	f("PRAGMA locking_mode=exclusive; UPDATE t SET n = 1; UPDATE t SET n = 0;\n.system touch -d 2020-01-01T00:00:00.0 a.db-journal; touch -d 2020-01-01T00:00:00.1 a.db", nil) // as after VACUUM
	f("PRAGMA locking_mode=exclusive; PRAGMA journal_mode=wal; UPDATE t SET n = 1; UPDATE t SET n = 0;", nil)
}

func TestGeneratedColumns(t *testing.T) {
	db := filepath.Join(t.TempDir(), "a.db")
	want := sqlite3(t, db, `PRAGMA synchronous=off; CREATE TABLE t (stored DEFAULT 8, half AS (stored / 2), id, n AS (stored + 1) STORED, name, late);
		INSERT INTO t (id, name, late) VALUES (7, 'a', 3); SELECT id, name, n, late FROM t;`)
	if got, err := rows(db); err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
}

func TestOddDefinitions(t *testing.T) {
	db := filepath.Join(t.TempDir(), "a.db")
	sqlite3(t, db, `PRAGMA synchronous=off; CREATE TABLE t (id INTEGER, name TEXT CHECK (name <> 'www' COLLATE NOCASE), PRIMARY KEY ((id)));
		INSERT INTO t VALUES (7, 'a'); ALTER TABLE t ADD n DEFAULT -1; ALTER TABLE t ADD late DEFAULT +1; INSERT INTO t VALUES (8, 'b', 3000000.0, 0.5);`)
	if got, err := rows(db); err != nil || strings.Join(got, "") != "7|a|-1|1\n8|b|3000000|0.5\n" {
		t.Errorf("%q, %v", got, err)
	}
	Read(db, func(f *File) error {
		if table, _ := f.Table("t"); table.IgnoresCase("name") {
			t.Error("the collation of a check counts for the column")
		}
		return nil
	})
}

func TestDefaults(t *testing.T) {
	for _, late := range []string{"DEFAULT 'Ab''C'", "DEFAULT ('NULL')", "DEFAULT 1 DEFAULT 0", "REFERENCES t ON DELETE SET DEFAULT DEFAULT 0",
		"DEFAULT 2 REFERENCES t ON DELETE SET DEFAULT NOT NULL", "DEFAULT NULL", ""} {
		db := filepath.Join(t.TempDir(), "a.db")
		want := sqlite3(t, db, "PRAGMA synchronous=off; CREATE TABLE t (note DEFAULT 'known as ( y', n, id, name); INSERT INTO t (n, id, name) VALUES (1, 2, 'a');\n"+
			"ALTER TABLE t ADD late "+late+"; SELECT id, name, n, late FROM t;")
		if got, err := rows(db); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v; want %q", late, got, err, want)
		}
	}
}

// TestFailedCommit: its frames are in the log, but not in the index. They count only once nobody has that open.
func TestFailedCommit(t *testing.T) {
	dir := t.TempDir()
	live, left := filepath.Join(dir, "a.db"), filepath.Join(dir, "left", "a.db")
	sqlite3(t, live, "PRAGMA journal_mode=wal; PRAGMA synchronous=off; CREATE TABLE t (id, name, n, late);")
	whileWriting(t, live, "INSERT INTO t VALUES (1, 'a', 0, 0);\n.system cp a.db-shm before\nINSERT INTO t VALUES (2, 'b', 0, 0);\n"+
		".system dd if=before of=a.db-shm conv=notrunc; mkdir left; cp a.db* left")
	for db, n := range map[string]int{live: 1, left: 2} {
		got, err := rows(db)
		if want := sqlite3(t, db, "SELECT * FROM t;"); err != nil || len(got) != n || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v; want %q", db, got, err, want)
		}
	}
}
