package sqlconn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

func mustOpen(t *testing.T, open func(string, Options) (*sql.DB, error), dsn string, o Options) *sql.DB {
	t.Helper()
	db, err := open(dsn, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

func openMySQL(dsn string, o Options) (*sql.DB, error) { return MySQL(dsn, nil, o) }

// ask returns the one value of a query.
func ask(db *sql.DB, timeout time.Duration, query string, args ...any) (value string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err = db.QueryRowContext(ctx, query, args...).Scan(&value)
	return value, err
}

// fill makes n connections.
func fill(t *testing.T, db *sql.DB, n int) {
	t.Helper()
	for range n {
		c, err := db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
}

// checkFewConnections expects that all callers are served although the server allows their user only one connection.
func checkFewConnections(t *testing.T, open func(string, Options) (*sql.DB, error), dsn, slowQuery string) {
	db := mustOpen(t, open, dsn, Options{Connections: 4})
	fill(t, db, 1)
	var callers sync.WaitGroup
	for range 6 {
		callers.Go(func() {
			if _, err := ask(db, time.Minute, slowQuery); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
}

// checkNetwork disturbs the way to a server. dsn has %s for the hosts, and echo returns its parameter.
func checkNetwork(t *testing.T, server *harness.Database, open func(string, Options) (*sql.DB, error), dsn, echo string) {
	t.Run("a login takes longer than a caller waits", func(t *testing.T) {
		relay := harness.StartRelay(t, harness.Loopback(server.Port))
		relay.Delay.Store(int64(30 * time.Millisecond))
		db := mustOpen(t, open, fmt.Sprintf(dsn, relay.Addr), Options{Connections: 2})
		harness.Eventually(t, "a connection", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			c, err := db.Conn(ctx)
			return err == nil && c.Close() == nil
		})
	})
	t.Run("idle connections have fallen silent", func(t *testing.T) {
		old := harness.StartRelay(t, harness.Loopback(server.Port))
		db := mustOpen(t, open, fmt.Sprintf(dsn, old.Addr+","+harness.Loopback(server.Port)), Options{Connections: 2, CheckAfter: 1})
		fill(t, db, 2)
		old.Set(harness.Silent)
		if got, err := ask(db, time.Minute, echo, "a"); got != "a" {
			t.Errorf("%q, %v", got, err)
		}
	})
	t.Run("all connections fall silent", func(t *testing.T) {
		old := harness.StartRelay(t, harness.Loopback(server.Port))
		db := mustOpen(t, open, fmt.Sprintf(dsn, old.Addr+","+harness.Loopback(server.Port)), Options{Connections: 8})
		fill(t, db, 8)
		old.Set(harness.Silent)
		if _, err := ask(db, 20*time.Millisecond, echo, "a"); err == nil {
			t.Error("a silent server has responded")
		}
		if got, err := ask(db, time.Minute, echo, "a"); got != "a" { // on a silent connection, it would wait the minute
			t.Errorf("%q, %v", got, err)
		}
	})
	t.Run("a query on a silent connection", func(t *testing.T) {
		relay := harness.StartRelay(t, harness.Loopback(server.Port))
		db := mustOpen(t, open, fmt.Sprintf(dsn, relay.Addr), Options{})
		fill(t, db, 1)
		relay.Set(harness.Silent)
		if _, err := ask(db, 20*time.Millisecond, echo, "a"); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), relay.Addr) {
			t.Error(err)
		}
	})
	t.Run("the server closes all connections", func(t *testing.T) {
		relay := harness.StartRelay(t, harness.Loopback(server.Port))
		db := mustOpen(t, open, fmt.Sprintf(dsn, relay.Addr), Options{Connections: 8})
		fill(t, db, 8)
		relay.Set(harness.Closed)
		relay.Set(harness.Open)
		ask(db, time.Minute, echo, "a") // it fails if the end arrives after it is sent
		if got, err := ask(db, time.Minute, echo, "a"); got != "a" {
			t.Errorf("%q, %v", got, err)
		}
	})
}

func checkErrors(t *testing.T, open func(string, Options) (*sql.DB, error), query string, wants map[string]string) {
	t.Helper()
	for dsn, want := range wants {
		_, err := ask(mustOpen(t, open, dsn, Options{}), time.Minute, query)
		if got := fmt.Sprint(Explain(err)); !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s: %s, want %s", dsn, got, want)
		}
	}
}

// checkCancelled: a query that was given up does not stay in the server.
func checkCancelled(t *testing.T, pg *harness.Database, dsn string) {
	db := mustOpen(t, Postgres, dsn, Options{})
	running := func(n string) func() bool {
		return func() bool {
			return pg.Query(t, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == n
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go db.ExecContext(ctx, "SELECT pg_sleep($1)", 3600)
	harness.Eventually(t, "the query runs", running("1"))
	cancel()
	harness.Eventually(t, "the query has ended", running("0"))
}

func TestPostgres(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	pg := harness.StartPostgres(t)
	at := harness.Loopback(pg.Port)
	pg.Query(t, `CREATE TABLE t (n int); CREATE USER few CONNECTION LIMIT 1; CREATE USER lb PASSWORD 's3cret +/@?'`)
	if err := os.WriteFile(filepath.Join(pg.Dir, "data/pg_hba.conf"), []byte("host all lb all scram-sha-256\nhost all,replication jetway,few all trust\nlocal all all trust\n"), 0); err != nil {
		t.Fatal(err)
	}
	pg.Exec(t, "SELECT pg_reload_conf()")
	checkNetwork(t, pg, Postgres, "postgres://jetway@%s/jetway?connect_timeout=1", "SELECT $1::text")
	checkCancelled(t, pg, pg.DSN())
	checkFewConnections(t, Postgres, "postgres://few@"+at+"/jetway", "SELECT pg_sleep(0.05)")
	closed := harness.Loopback(harness.FreePort(t))
	checkErrors(t, Postgres, "SELECT count(*) FROM t", map[string]string{
		"postgres://lb:s3cret@" + closed + "/jetway":                                            closed + ": wrong address",
		"postgres://lb:s3cret@" + at + "/jetway":                                                "wrong user or password",
		"postgres://other:s3cret@" + at + "/jetway":                                             "does not let this user in",
		"postgres://jetway:s3cret@" + at + "/other":                                             `wrong name of the database: FATAL: database "other"`,
		"postgres://lb:s3cret%20+%2F%40?@" + at + "/jetway":                                     "lacks a right: ERROR: permission denied for table t",
		"postgres://jetway@" + closed + "?target_session_attrs=prefer-standby":                  "wrong address",
		"postgres://jetway@" + at + "/jetway?target_session_attrs=prefer-standby":               "<nil>",
		"postgres://jetway@" + closed + "," + at + "/jetway?keepalives_idle=30":                 "<nil>",
		"postgres://jetway@" + at + "/jetway?channel_binding=prefer&gssencmode=disable":         "<nil>",
		"postgres://jetway@" + at + "/jetway?search_path=other":                                 `"t" does not exist`,
		"postgres://jetway@" + at + "/jetway?options=-c%20search_path%3Dother":                  `"t" does not exist`,
		fmt.Sprintf("host=%s port=%d user=jetway client_encoding=auto", pg.Dir, pg.Port):        "<nil>",
		fmt.Sprintf("postgres://jetway@%s:%d", strings.ReplaceAll(pg.Dir, "/", "%2F"), pg.Port): "<nil>",
	})
	t.Run("a slow login makes connections ready", func(t *testing.T) {
		fill(t, mustOpen(t, Postgres, "postgres://jetway@"+at+"/jetway?application_name=far", Options{Connections: 3, Slow: 1}), 1)
		harness.Eventually(t, "3 connections", func() bool {
			return pg.Query(t, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'far'") == "3"
		})
	})
	t.Run("PgBouncer", func(t *testing.T) {
		bouncer := pg.StartPgBouncer(t)
		db := mustOpen(t, Postgres, bouncer.DSN(), Options{Connections: 8, Lifetime: 50 * time.Millisecond})
		var all sync.WaitGroup
		for i := range 16 {
			all.Go(func() {
				for range 20 {
					if got, err := ask(db, time.Minute, fmt.Sprintf("SELECT $1::int + %d", i), 100); got != fmt.Sprint(100+i) {
						t.Errorf("%d: %q, %v", i, got, err)
					}
				}
			})
		}
		all.Wait()
		checkCancelled(t, pg, bouncer.DSN())
	})
	t.Run("failover", func(t *testing.T) {
		standby := pg.StartStandby(t)
		db := mustOpen(t, PostgresPrimary, standby.DSN(pg), Options{Connections: 4})
		insert := func() error { _, err := ask(db, time.Minute, "INSERT INTO t VALUES ($1) RETURNING n", 1); return err }
		fill(t, db, 4)
		if err := insert(); err != nil {
			t.Fatal(err)
		}
		standby.AwaitReplay(t, pg)
		pg.Crash()
		if insert() == nil {
			t.Fatal("a standby has written")
		}
		standby.Promote(t)
		harness.Eventually(t, "the standby writes", func() bool { return insert() == nil })
		pg.Start(t)
		if old, next := pg.Query(t, "SELECT count(*) FROM t"), standby.Query(t, "SELECT count(*) FROM t"); old != "1" || next != "2" {
			t.Errorf("%s and %s rows", old, next)
		}
	})
}

// TestChannelBinding: the login is bound to the certificate of the server, so it fails without TLS.
func TestChannelBinding(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	pg := harness.StartPostgres(t)
	_, cert, key := harness.Certificate(t, "localhost")
	for name, content := range map[string]string{"server.crt": cert, "server.key": key,
		"pg_hba.conf": "host all lb all scram-sha-256\nhost all jetway all trust\nlocal all all trust\n"} {
		// Only the server's own user can make a file that it accepts as a key.
		write := fmt.Sprintf("COPY (SELECT unnest(string_to_array($$%s$$, E'\\n'))) TO PROGRAM 'umask 077; cat > %s'", content, name)
		pg.Query(t, write)
	}
	pg.Query(t, "CREATE USER lb PASSWORD 's3cret²'")
	pg.Query(t, "ALTER SYSTEM SET ssl = on")
	pg.Query(t, "SELECT pg_reload_conf()")
	harness.Eventually(t, "TLS is on", func() bool { return pg.Query(t, "SHOW ssl") == "on" })
	dsn := fmt.Sprintf("host=127.0.0.1 port=%d dbname=jetway password=s3cret² channel_binding=require", pg.Port)
	checkErrors(t, Postgres, "SELECT 1", map[string]string{
		dsn + " user=lb":                 "<nil>",
		dsn + " user=lb sslmode=disable": "channel binding",
		dsn + " user=jetway":             "channel binding",
	})
}

func TestMariaDB(t *testing.T) {
	harness.LongOnly(t)
	t.Parallel()
	maria := harness.StartMariaDB(t)
	at := harness.Loopback(maria.Port)
	checkNetwork(t, maria, openMySQL, "jetway@tcp(%s)/jetway?timeout=1s", "SELECT ?")
	maria.Exec(t, "CREATE USER few@'127.0.0.1' WITH MAX_USER_CONNECTIONS 1")
	checkFewConnections(t, openMySQL, "few@tcp("+at+")/", "SELECT sleep(0.05)")
	maria.Exec(t, "SET GLOBAL autocommit = 0")
	limited := mustOpen(t, openMySQL, "jetway@tcp("+at+")/jetway", Options{GiveUpAfter: time.Minute})
	if got, err := ask(limited, time.Minute, "SELECT concat_ws(' ', @@autocommit + 0, @@lock_wait_timeout, round(@@max_statement_time))"); got != "1 61 61" {
		t.Errorf("the session has %q, %v", got, err)
	}
	checkErrors(t, openMySQL, "SELECT count(*) FROM mysql.user", map[string]string{
		"jetway:s3cret@tcp(" + harness.Loopback(harness.FreePort(t)) + ")/jetway": "wrong address",
		"jetway:s3cret@tcp(" + at + ")/jetway":                                    "wrong user or password",
		"jetway@tcp(" + at + ")/other":                                            "wrong name of the database",
		"jetway@tcp(" + at + ")/jetway":                                           "lacks a right",
	})
}
