package database

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/app/usage"
	"jetway/internal/store"
	"jetway/test/harness"
)

func open(t *testing.T, pg *harness.Database, schema, settings string) *DB {
	t.Helper()
	pg.Query(t, "CREATE SCHEMA IF NOT EXISTS "+schema)
	db, err := Open(Options{DSN: pg.DSN() + "&search_path=" + schema + settings, Installation: "test", SecretKinds: "secret-"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	return db
}

// readAll returns the records after a position, and the next one.
func readAll(t *testing.T, db *DB, site string, at store.Position) (records []string, _ store.Position) {
	t.Helper()
	for page := (store.Page{HasMore: true}); page.HasMore; at = page.Position {
		var err error
		if page, err = db.Read(t.Context(), site, at, false); err != nil {
			t.Error(err)
			break
		}
		for _, r := range page.Rows {
			records = append(records, string(r.Record))
		}
	}
	return records, at
}

func write(t *testing.T, db *DB, site string, at store.Position, rows ...store.Row) {
	t.Helper()
	if err := db.Write(t.Context(), site, at, rows); err != nil {
		t.Error(err)
	}
}

func row(key, record string) store.Row { return store.Row{Kind: "k", Key: key, Record: []byte(record)} }

func TestPostgres(t *testing.T) {
	harness.Thorough(t)
	pg := harness.StartPostgres(t)
	expect := func(t *testing.T, db *DB, site, want string) store.Position {
		t.Helper()
		got, at := readAll(t, db, site, store.Position{})
		if strings.Join(got, " ") != want {
			t.Errorf("site %q reads %q, want %q", site, got, want)
		}
		return at
	}

	t.Run("the server does not compile the most frequent statement", func(t *testing.T) {
		expect(t, open(t, pg, "plans", ""), "", "")
		if plan := pg.Query(t, "SET search_path = plans; EXPLAIN "+headSQL); strings.Contains(plan, "JIT") {
			t.Error(plan)
		}
	})

	t.Run("a write replaces only what it has read, in its run", func(t *testing.T) {
		db := open(t, pg, "writes", "")
		empty := expect(t, db, "", "")
		odd := "'); DROP TABLE jetway_head; --\x00\xff\\" + strings.Repeat("long", 5000)
		write(t, db, "", empty, row("a", "first"), row(odd+"1", "\x00\xff"), row(odd+"2", `{"\`))
		write(t, db, "", empty, row("a", "blind"))
		at := expect(t, db, "", "first \x00\xff {\"\\")
		write(t, db, "", store.Position{Run: "earlier", Change: at.Change}, row("a", "stale"), row("b", "stale"))
		write(t, db, "", at, row("a", "second"))
		expect(t, db, "", "\x00\xff {\"\\ second")
	})
	t.Run("a connection that only reads is given up, although nothing is written", func(t *testing.T) {
		db := open(t, pg, "fenced", "")
		db.orders.SetMaxOpenConns(1)
		expect(t, db, "", "")
		db.orders.Exec("SET default_transaction_read_only = on")
		var readOnly string
		if err := db.Check(t.Context()); err != nil {
			t.Error(err)
		}
		if db.orders.QueryRow("SHOW transaction_read_only").Scan(&readOnly); readOnly != "off" {
			t.Errorf("transaction_read_only is %q", readOnly)
		}
	})
	t.Run("tables that the user may not see are not made again", func(t *testing.T) {
		expect(t, open(t, pg, "hidden", ""), "", "")
		pg.Query(t, "CREATE ROLE outsider")
		db := open(t, pg, "hidden", "&options=-c%20role%3Doutsider")
		if err := db.Check(t.Context()); !strings.Contains(fmt.Sprint(err), `USAGE on the schema "hidden"`) {
			t.Errorf("the error is %v", err)
		}
	})
	t.Run("nor are those outside a search path that the DSN has not chosen", func(t *testing.T) {
		expect(t, open(t, pg, "aside", ""), "", "")
		defer pg.Query(t, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
		f := func(settings, installation, want string) {
			t.Helper()
			db, _ := Open(Options{DSN: pg.DSN() + settings, Installation: installation})
			defer db.Close()
			if err := db.Check(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("the error is %v, want %s", err, want)
			}
		}
		f("", "test", `in the schema "aside"`)
		f("&search_path=typo", "test", "the schema in search_path does not exist")
		f("", "other", "<nil>")
	})
	t.Run("emptied tables name the way out, which works", func(t *testing.T) {
		expect(t, open(t, pg, "cleared", ""), "", "")
		pg.Query(t, "TRUNCATE cleared.jetway_schema, cleared.jetway_head")
		if err := open(t, pg, "cleared", "").Check(t.Context()); !strings.Contains(fmt.Sprint(err), "drop them all, running load balancers fill new ones, but without") {
			t.Errorf("the error is %v", err)
		}
		pg.Query(t, "DROP SCHEMA cleared CASCADE")
		expect(t, open(t, pg, "cleared", ""), "", "")
	})
	t.Run("sites, and what expires", func(t *testing.T) {
		db := open(t, pg, "sites", "")
		at := expect(t, db, "eu", "")
		for _, site := range []string{"eu", "us"} {
			write(t, db, site, at, row(site, "all-"+site), store.Row{Kind: "one", Key: "k", IsOneSite: true, Record: []byte(site)})
		}
		write(t, db, "eu", at, store.Row{Kind: "k", Key: "old", Expires: time.Now().Add(-time.Hour), Record: []byte("old")},
			store.Row{Kind: "k", Key: "new", Expires: time.Now().Add(time.Hour), Record: []byte("new")})
		if err := db.RemoveExpired(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(t, db, "us", "all-eu all-us us new")
	})
	t.Run("REINDEX begins no run, and a restore of rows does", func(t *testing.T) {
		db := open(t, pg, "runs", "")
		first := expect(t, db, "", "")
		pg.Query(t, "REINDEX SCHEMA runs")
		second := expect(t, db, "", "")
		pg.Query(t, "TRUNCATE runs.jetway_usage")
		if third := expect(t, db, "", ""); second.Run != first.Run || third.Run == first.Run {
			t.Errorf("the runs are %q, %q and %q", first.Run, second.Run, third.Run)
		}
	})
	t.Run("a copy of the database in the same server is another run", func(t *testing.T) {
		runOf := func(name string) string {
			db := open(t, pg, "public", "&dbname="+name)
			defer db.Close() // a template can have no connections
			return expect(t, db, "", "").Run
		}
		pg.Exec(t, "CREATE DATABASE original")
		first := runOf("original")
		if pg.Exec(t, "CREATE DATABASE copied TEMPLATE original"); runOf("copied") == first {
			t.Errorf("both have the run %q", first)
		}
	})
	t.Run("the server can hide the names of its databases", func(t *testing.T) {
		pg.Query(t, "CREATE ROLE guest; CREATE SCHEMA hosted AUTHORIZATION guest; REVOKE SELECT ON pg_database FROM PUBLIC")
		expect(t, open(t, pg, "hosted", "&options=-c%20role%3Dguest"), "", "")
	})
	t.Run("a reader misses nothing of many writers", func(t *testing.T) {
		const writers, each = 4, 3 * store.RowsMax / 4
		var work sync.WaitGroup
		for w := range writers {
			db := open(t, pg, "many", "&options=-c%20default_transaction_isolation%3Dserializable%20-c%20synchronous_commit%3Doff")
			work.Go(func() {
				_, at := readAll(t, db, "", store.Position{}) // all make the tables at once
				for n := 0; n < each; {
					var rows []store.Row
					for ; len(rows) < 100; n++ {
						rows = append(rows, row(fmt.Sprint(w, " ", n), "r"))
					}
					write(t, db, "", at, rows...)
				}
			})
		}
		reader, seen, at := open(t, pg, "many", ""), 0, store.Position{}
		harness.Eventually(t, "it has read all", func() bool {
			var got []string
			got, at = readAll(t, reader, "", at)
			seen += len(got)
			return seen >= writers*each || t.Failed()
		})
		if work.Wait(); seen != writers*each {
			t.Errorf("it has read %d of %d", seen, writers*each)
		}
		if again, _ := readAll(t, reader, "", store.Position{}); len(again) != seen {
			t.Errorf("the pages have %d of %d", len(again), seen)
		}
	})
	t.Run("large records come in small pages", func(t *testing.T) {
		db, large := open(t, pg, "large", ""), strings.Repeat("x", pageBytes/4)
		at := expect(t, db, "", "")
		for i := range 10 {
			write(t, db, "", at, row(fmt.Sprint(i), large))
		}
		page, err := db.Read(t.Context(), "", at, false)
		if rest, _ := readAll(t, db, "", page.Position); err != nil || len(page.Rows) != 4 || !page.HasMore || len(rest) != 6 {
			t.Errorf("%d records, and then %d: %v", len(page.Rows), len(rest), err)
		}
	})
	t.Run("a later release migrates the tables, and the earlier one refuses them", func(t *testing.T) {
		old, next := open(t, pg, "versions", ""), open(t, pg, "versions", "")
		at := expect(t, old, "", "")
		write(t, old, "", at, row("a", "kept"))
		next.scripts = append(next.scripts, "ALTER TABLE jetway_usage ADD more int; UPDATE jetway_schema SET version = 3;")
		expect(t, next, "", "kept")
		write(t, old, "", at, row("b", "late"))
		if _, err := old.Read(t.Context(), "", at, false); err == nil || !strings.Contains(err.Error(), "newer Jetway") {
			t.Error(err)
		}
		expect(t, next, "", "kept")
	})
	t.Run("the usage of version 1 stays, and amounts join it", func(t *testing.T) {
		old, db := open(t, pg, "amounts", ""), open(t, pg, "amounts", "")
		old.scripts = old.scripts[:1]
		expect(t, old, "", "")
		pg.Query(t, `INSERT INTO amounts.jetway_usage VALUES (now(), now(), '', 'lb', 'acme', 1, '', 0, 'shop', '', 1, 0, 1, 0, 0, 0, 0, 0, 0, 2.5, 0, 1, 'f', 'old')`)
		run := expect(t, db, "", "").Run
		for _, stem := range []string{"a", "a", "b"} {
			a := usage.Amounts{MemberSeconds: 1, WholeMemberSeconds: 3, Unknown: 1, Named: map[string]uint64{"tokens": 7}}
			if err := db.WriteFile(t.Context(), run, usage.StoredFile{Folder: "f", Stem: stem, From: time.Now(), To: time.Now()}, []usage.Row{{Tenant: "acme", TenantID: 1, Service: "shop", CountedAt: 1, Amounts: a}}); err != nil {
				t.Fatal(err)
			}
		}
		var got string
		err := db.Rows(t.Context(), usage.Selection{}, func(r *usage.Row) { got += fmt.Sprint(r.MemberSeconds, r.WholeMemberSeconds, r.Unknown, r.Named) })
		if got != "4.5 8.5 2 map[tokens:14]" || err != nil {
			t.Error(got, err)
		}
	})
	t.Run("the rest of a stream does not decide on the plan", func(t *testing.T) {
		db := open(t, pg, "plans", "")
		run := expect(t, db, "", "").Run
		for i, plan := range []string{"free", "gold", "free"} {
			row := usage.Row{Tenant: "acme", TenantID: 1, Plan: plan, CountedAt: int64(i + 1), Amounts: usage.Amounts{Requests: uint64(2 - i)}}
			if err := db.WriteFile(t.Context(), run, usage.StoredFile{Folder: "f", Stem: fmt.Sprint(i), From: time.Now(), To: time.Now()}, []usage.Row{row}); err != nil {
				t.Fatal(err)
			}
		}
		got := map[string]int64{}
		if err := db.Rows(t.Context(), usage.Selection{}, func(r *usage.Row) { got[r.Plan] = r.CountedAt }); fmt.Sprint(got) != "map[free:1 gold:2]" || err != nil {
			t.Error(got, err)
		}
	})
	t.Run("a file that has lost its rows says so, and can be written again", func(t *testing.T) {
		db := open(t, pg, "emptied", "")
		f := usage.StoredFile{Folder: "f", Stem: "s", From: time.Now(), To: time.Now(), Total: 1, IsClosed: true}
		expectFile := func(isWhole bool) {
			t.Helper()
			list, err := db.Files(t.Context(), usage.Selection{})
			if err != nil || len(list) != 1 || list[0].IsClosed != isWhole || list[0].LacksRows == isWhole || (list[0].Problem == "") != isWhole {
				t.Errorf("%+v, %v", list, err)
			}
		}
		for range 2 {
			if err := db.WriteFile(t.Context(), expect(t, db, "", "").Run, f, []usage.Row{{CountedAt: 1, Amounts: usage.Amounts{Requests: 1}}}); err != nil {
				t.Fatal(err)
			}
			expectFile(true)
			pg.Query(t, "TRUNCATE emptied.jetway_usage")
			expectFile(false)
		}
	})
	t.Run("the server looks for the rows of a file in the primary key", func(t *testing.T) {
		db := open(t, pg, "first", "")
		f := usage.StoredFile{Folder: "f", Stem: strings.Repeat("s", 53), From: time.Now(), To: time.Now(), Total: 1}
		var rows []usage.Row
		for i := range 2000 {
			rows = append(rows, usage.Row{Tenant: fmt.Sprint(i), CountedAt: 1})
		}
		if err := db.WriteFile(t.Context(), expect(t, db, "", "").Run, f, rows); err != nil {
			t.Fatal(err)
		}
		plan := pg.Query(t, "SET search_path = first; ANALYZE jetway_usage; EXPLAIN SELECT "+lacksRowsSQL+" FROM jetway_usage_files f")
		if !strings.Contains(plan, "jetway_usage_pkey") {
			t.Error(plan)
		}
	})
	t.Run("a clock that is ahead removes no usage", func(t *testing.T) {
		db, now := open(t, pg, "ahead", ""), time.Now()
		f := usage.StoredFile{Folder: "f", Stem: "s", Site: "eu", From: now.Add(-2 * time.Hour), To: now.Add(-time.Hour)}
		err := errors.Join(db.WriteFile(t.Context(), expect(t, db, "", "").Run, f, []usage.Row{{Tenant: "acme", CountedAt: 1}}),
			db.RemoveUsage(t.Context(), "eu", now.AddDate(1, 0, 0), now.AddDate(2, 0, 0)))
		if got := pg.Query(t, "SELECT count(*) FROM ahead.jetway_usage"); got != "1" || err != nil {
			t.Errorf("%s rows are left; %v", got, err)
		}
	})
	t.Run("a bill meets a lock in its first call, which has a time limit", func(t *testing.T) {
		db := open(t, pg, "locks", "&options=-c%20lock_timeout%3D1")
		expect(t, open(t, pg, "locks", ""), "", "")
		for _, table := range []string{"jetway_usage", "jetway_usage_files"} {
			tx, err := open(t, pg, "locks", "").orders.BeginTx(t.Context(), nil)
			if err == nil {
				_, err = tx.Exec("LOCK TABLE " + table)
			}
			if err != nil {
				t.Fatal(err)
			}
			if _, err := db.Nodes(t.Context()); !hasCode(err, "55P03") {
				t.Errorf("%s: %v", table, err)
			}
			tx.Rollback()
		}
	})
	t.Run("usage goes after its time, at one site", func(t *testing.T) {
		db := open(t, pg, "usage", "")
		run, day := expect(t, db, "", "").Run, func(n int) time.Time { return time.Date(2026, 3, n, 0, 0, 0, 0, time.UTC) }
		for i, site := range []string{"eu", "eu", "eu", "us"} {
			f := usage.StoredFile{Folder: site, Stem: fmt.Sprint(i), Site: site, From: day(1 + i%3), To: day(2 + i%3)}
			if err := db.WriteFile(t.Context(), run, f, []usage.Row{{Tenant: "acme", CountedAt: 1, Amounts: usage.Amounts{Requests: 1 << i}}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := db.RemoveUsage(t.Context(), "eu", day(4), time.Now()); err != nil {
			t.Fatal(err)
		}
		nodes, err := db.Nodes(t.Context())
		if got := pg.Query(t, "SELECT sum(requests) FROM usage.jetway_usage"); got != "12" || err != nil || len(nodes) != 1 || !nodes[0].Until.Equal(day(3)) {
			t.Errorf("%s requests are left; %v, %v", got, nodes, err)
		}
	})
}
