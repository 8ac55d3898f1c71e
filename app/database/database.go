// Package database keeps the store and the usage in PostgreSQL. It has only SQL: packages store and usage decide what is
// written, and when.
//
// Each call is one statement without a transaction around it. So a load balancer that stands still holds no lock, and
// PgBouncer can pass the calls on in any mode.
package database

import (
	"cmp"
	"context"
	"database/sql"
	_ "embed" // for the tables
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"jetway/internal/loop"
	"jetway/internal/sqlconn"
)

// Config is the section store of loadbalancer.conf.
type Config struct {
	// a connection string as for psql, such as `postgres://jetway@db/jetway`, see
	// [connections](tenants.md#connections); Jetway never shows it. Give PgBouncer transaction mode: in session mode,
	// its PAUSE waits for Jetway, and with a full pool a stop can end with exit code 1
	DSN string `key:"dsn" is:"secret"`
	// a file with the connection string, instead of dsn
	DSNFile string `key:"dsn_file,optional" is:"file" check:"any"`
	// keys that encrypt certificates in the database, one per line, see `jetway keygen peer`; Jetway uses the first one and
	// reads with all; if missing: standby.key_file. Keep the old key until the database has been up with the new one; otherwise only a warning in `jetway status` tells of it
	KeyFile string `key:"key_file,optional" is:"file" check:"peer keys"`
}

// Options are a Config with the content of its files.
type Options struct {
	DSN, Installation string
	Keys              [][]byte
	// SecretKinds is the prefix of the kinds that are encrypted. Without keys, they are not written.
	SecretKinds string
	OnlyReads   bool // it makes no tables
}

// DB is a store.Database and a usage.Database. It is safe for concurrent use.
type DB struct {
	opts Options
	// Long bills must not use up the connections for orders.
	orders, usage *sql.DB
	secrets
	scripts    []string  // at index N, what makes version N+1 of the one before
	headReadAt time.Time // by a Read that found no change; zero: something has happened since

	mu           sync.Mutex // guards the next line
	seen, missed time.Time  // when the tables were last there, and since when they are not
}

// Open connects when it is first used.
func Open(o Options) (db *DB, err error) {
	db = &DB{opts: o, scripts: []string{tables1, tables2}}
	if err = db.secrets.init(o.Keys); err != nil {
		return nil, err
	}
	limits := sqlconn.Options{Connections: 2, IdleFor: time.Minute, Lifetime: 5 * time.Minute} // so that a pooler can move them to another server
	if db.orders, err = sqlconn.PostgresPrimary(o.DSN, limits); err == nil {
		limits.CheckAfter = time.Second // a bill has no time limit, and a process that stops has only one try
		db.usage, err = sqlconn.PostgresPrimary(o.DSN, limits)
	}
	return db, err
}

// Close ends the connections. db can be nil.
func (db *DB) Close() {
	if db != nil {
		db.orders.Close()
		db.usage.Close()
	}
}

// tables1 makes version 1. To change the tables, add a script in Open, and never change one that was released.
//
//go:embed tables1.sql
var tables1 string

//go:embed tables2.sql
var tables2 string

// runSQL identifies the run, in a statement that reads jetway_schema as s. It is NULL until a restore has made the
// primary keys, which it does after it has copied the rows. A restore gives a table another file, and REINDEX does not.
// A copy by CREATE DATABASE … TEMPLATE differs only in the OID of the database, which is in the path of a file.
const runSQL = `(extract(epoch FROM pg_postmaster_start_time())::text || '/' || s.xmin::text
	|| '/' || pg_relation_filepath(to_regclass('jetway_records')) || '/' || pg_relation_filenode(to_regclass('jetway_usage'))
	|| '/' || pg_relation_filenode(to_regclass('jetway_usage_files')) || '/' || pg_relation_filenode(to_regclass('jetway_usage_nodes'))
	|| CASE WHEN num_nulls(to_regclass('jetway_records_pkey'), to_regclass('jetway_usage_pkey'),
		to_regclass('jetway_usage_files_pkey'), to_regclass('jetway_usage_nodes_pkey')) = 0 THEN '' END)`

// inRunSQL has one row if $1 is the run. It also makes sure that a commit is on the disk before it is confirmed.
const inRunSQL = `in_run AS MATERIALIZED (
	SELECT CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'local', true) END
	FROM jetway_schema s WHERE ` + runSQL + ` = $1 LIMIT 1)`

// headSQL has one row. PostgreSQL never analyzes tables that small, so without the limit it expects millions, and compiles
// the statement to machine code each time.
const headSQL = `SELECT s.version, s.installation, ` + runSQL + `, h.change, pg_is_in_recovery(), current_setting('transaction_read_only')::bool
	FROM jetway_schema s, jetway_head h LIMIT 1`

// restoreWait is how long a process waits for a restore before it makes the tables again.
const restoreWait = 15 * time.Second

// head is the state of the tables.
type head struct {
	run    string
	change int64
}

// Check returns why the database cannot be used.
func (db *DB) Check(ctx context.Context) error {
	_, err := db.readHead(ctx)
	return err
}

// readHead makes or migrates the tables if that is needed.
func (db *DB) readHead(ctx context.Context) (h head, err error) {
	for try := 0; ; try++ {
		var version int
		var installation, run sql.NullString
		var isStandby, isReadOnly bool
		err = again(ctx, func() error {
			return db.orders.QueryRowContext(ctx, headSQL).Scan(&version, &installation, &run, &h.change, &isStandby, &isReadOnly)
		})
		if isReadOnly && !db.opts.OnlyReads { // also a former primary after a switchover
			db.orders.ExecContext(ctx, `UPDATE jetway_head SET change = change WHERE false`) // its error ends the connection, so the next one can lead to the primary
		}
		if h.run = run.String; hasCode(err, "42703") || hasCode(err, "42P01") { // a later version can have other tables and columns
			if version, err = db.readVersion(ctx); err == nil && version == len(db.scripts) && try == 0 {
				continue // another process has just made them
			}
		}
		switch known := len(db.scripts); {
		case errors.Is(err, sql.ErrNoRows) || err == nil && version == known && !run.Valid:
			return h, errors.New("its tables are incomplete; unless a restore is running or row security hides their rows, restore a backup; if you drop them all, running load balancers fill new ones, but without the usage of those that are gone")
		case err != nil:
			return h, sqlconn.Explain(err)
		case version > known:
			return h, fmt.Errorf("its tables have version %d, from a newer Jetway; this one knows version %d, so upgrade it", version, known)
		case installation.Valid && installation.String != db.opts.Installation:
			return h, fmt.Errorf("it belongs to the installation %q, and this is %q; give each its own database, or its own schema with search_path", installation.String, db.opts.Installation)
		case isStandby && !db.opts.OnlyReads:
			return h, errors.New("the server only reads, as a standby does")
		case version == known && (installation.Valid || db.opts.OnlyReads):
			db.noteTables(true)
			return h, nil
		case db.opts.OnlyReads || try > 2:
			return h, errors.New("it lacks the tables of Jetway; the first load balancer that uses it makes them")
		case version == 0 && !db.noteTables(false):
			return h, fmt.Errorf("its tables are gone; unless they are restored within %s, Jetway makes and fills them again", restoreWait)
		}
		if err := db.migrate(ctx, version); err != nil {
			return h, err
		}
	}
}

// readVersion returns 0 if there are no tables.
func (db *DB) readVersion(ctx context.Context) (version int, err error) {
	if err = db.orders.QueryRowContext(ctx, `SELECT version FROM jetway_schema`).Scan(&version); hasCode(err, "42P01") {
		return 0, cmp.Or(db.checkSchemas(ctx), db.checkOtherSchemas(ctx))
	}
	return version, err
}

// noteTables reports whether missing tables can be made.
func (db *DB) noteTables(areThere bool) bool {
	db.mu.Lock()
	defer db.mu.Unlock()
	if areThere {
		db.seen, db.missed = time.Now(), time.Time{}
	} else if db.missed.IsZero() {
		db.missed = time.Now()
	}
	return db.seen.IsZero() || time.Since(db.missed) >= restoreWait
}

// migrate runs all scripts after a version as one transaction. If several processes try, all but one fail.
func (db *DB) migrate(ctx context.Context, from int) (err error) {
	if from == len(db.scripts) {
		_, err = db.change(ctx, db.orders, `UPDATE jetway_schema SET installation = $1 WHERE installation IS NULL`, db.opts.Installation)
		return err
	}
	if _, err = db.orders.ExecContext(ctx, `SELECT pg_advisory_xact_lock(hashtext('jetway_schema'));`+strings.Join(db.scripts[from:], "")); err == nil {
		return nil
	}
	if now, _ := db.readVersion(ctx); now > from {
		return nil
	}
	if hasCode(err, "3F000") {
		return errors.New("cannot make its tables: the schema in search_path does not exist, or the user lacks the right USAGE on it")
	}
	return fmt.Errorf("cannot make its tables: %w", sqlconn.Explain(err))
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == code
}

// again repeats a statement that has met another one. That happens if the server has another default isolation.
func again(ctx context.Context, statement func() error) (err error) {
	for try := 0; try < 50 && ctx.Err() == nil; try++ {
		if err = statement(); !hasCode(err, "40001") && !hasCode(err, "40P01") {
			return sqlconn.Explain(err)
		}
		loop.Pause(ctx, loop.Jitter(time.Duration(try+1)*time.Millisecond)) // or it could lose against each next writer
	}
	return errors.Join(err, ctx.Err())
}

// each calls scan for each row of a query.
func each(ctx context.Context, in *sql.DB, scan func(*sql.Rows) error, query string, args ...any) error {
	rows, err := in.QueryContext(ctx, query, args...)
	if err != nil {
		return sqlconn.Explain(err)
	}
	defer rows.Close()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return sqlconn.Explain(rows.Err())
}
