package database

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"jetway/internal/sqlconn"
)

// This file keeps a new load balancer from beginning with empty tables, because it does not see those of its installation.

// checkSchemas returns an error if the tables only seem to be missing: the server skips a schema of the search path that the user may not use.
func (db *DB) checkSchemas(ctx context.Context) error {
	var schema string
	err := db.orders.QueryRowContext(ctx, `SELECT n.nspname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
		regexp_split_to_table(replace(current_setting('search_path'), '$user', current_user), ',') AS item
		WHERE c.relname = 'jetway_schema' AND btrim(item, ' "') = n.nspname AND NOT has_schema_privilege(n.oid, 'USAGE')`).Scan(&schema)
	if err == nil {
		return fmt.Errorf("the user lacks the right USAGE on the schema %q, which has the tables of Jetway", schema)
	} else if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	return err
}

// checkOtherSchemas returns an error if this installation has tables outside a search path that the DSN has not chosen. Such a path
// changes with the user, and behind PgBouncer with the connection.
func (db *DB) checkOtherSchemas(ctx context.Context) error {
	var schemas []string
	err := each(ctx, db.orders, func(rows *sql.Rows) error {
		schemas = append(schemas, "")
		return rows.Scan(&schemas[len(schemas)-1])
	}, `SELECT n.nspname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.relname = 'jetway_schema' AND NOT pg_table_is_visible(c.oid)
		AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
		AND (SELECT source FROM pg_settings WHERE name = 'search_path') <> 'client' ORDER BY 1`)
	for i := 0; err == nil && i < len(schemas); i++ {
		var isOwn bool // tables of another version can lack the column
		table := pgx.Identifier{schemas[i], "jetway_schema"}.Sanitize()
		query := `SELECT EXISTS (SELECT FROM ` + table + ` s WHERE to_jsonb(s)->>'installation' = $1)`
		err = db.orders.QueryRowContext(ctx, query, db.opts.Installation).Scan(&isOwn)
		if isOwn {
			return fmt.Errorf("the tables of this installation are in the schema %q, which is not in the search_path of this user; add it, or begin anew with another loadbalancer.installation", schemas[i])
		}
	}
	return sqlconn.Explain(err)
}
