package directory

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"jetway/internal/problem"
	"jetway/internal/sqlconn"
	"jetway/tenant"
)

// The queries for the WSO2 user manager.
const (
	wso2Query       = "SELECT UM_ID FROM UM_TENANT WHERE UM_DOMAIN_NAME = ?"
	wso2QueryActive = "SELECT UM_ID, UM_ACTIVE FROM UM_TENANT WHERE UM_DOMAIN_NAME = ?"
)

// sqlSource is a Source that uses database/sql.
type sqlSource struct {
	db         *sql.DB
	query      string
	hostsQuery string // empty: tenants have no own hosts
	columns    tenant.Columns
	timeout    time.Duration
}

func openSQL(cfg SQL, timeout time.Duration) (*sqlSource, error) {
	query, err := cfg.query()
	if err != nil {
		return nil, err
	}
	db, err := cfg.open(timeout)
	if err != nil {
		return nil, err
	}
	source := &sqlSource{db: db, query: query, timeout: timeout}
	if cfg.HostsQuery != "" {
		if source.hostsQuery, err = cfg.withPlaceholder(cfg.HostsQuery); err != nil {
			db.Close()
			return nil, err
		}
	}
	return source, nil
}

// query returns the query with the placeholder of its driver.
func (c *SQL) query() (string, error) {
	query := c.Query
	switch {
	case query == "" && c.ReadActive:
		query = wso2QueryActive
	case query == "":
		query = wso2Query
	}
	return c.withPlaceholder(query)
}

// withPlaceholder returns a query with the placeholder of the driver.
func (c *SQL) withPlaceholder(query string) (string, error) {
	if c.Driver == Postgres && strings.Contains(query, "$1") {
		return query, nil
	}
	if strings.Count(query, "?") != 1 {
		return "", fmt.Errorf("cannot use query %q: expected exactly one ? for the name", query)
	}
	if c.Driver == Postgres {
		query = strings.Replace(query, "?", "$1", 1)
	}
	return query, nil
}

// Check returns an error if the configuration is invalid. The error contains no
// secrets.
func (c *SQL) Check() error {
	if _, err := c.query(); err != nil {
		return err
	}
	if c.HostsQuery != "" {
		if _, err := c.withPlaceholder(c.HostsQuery); err != nil {
			return err
		}
	}
	db, err := c.open(0)
	if err != nil {
		return err
	}
	return db.Close()
}

// open does not connect yet. timeout is that of a lookup.
func (c *SQL) open(timeout time.Duration) (*sql.DB, error) {
	o := sqlconn.Options{Connections: c.Connections, IdleFor: c.IdleFor, Lifetime: c.Lifetime, Slow: timeout / 2, GoBackAfter: time.Minute,
		GiveUpAfter: max(timeout, extraTimeoutMin)}
	hasTLSFiles := c.CAFile != "" || c.CertFile != "" || c.KeyFile != ""
	switch {
	case c.Driver == Postgres && hasTLSFiles:
		return nil, problem.New("ca_file, cert_file and key_file are for mysql", "sslrootcert, sslcert and sslkey in the DSN")
	case c.Driver == SQLite && hasTLSFiles:
		return nil, problem.New("ca_file, cert_file and key_file are for mysql", "a section without them")
	case c.Driver == SQLite:
		return sqlconn.SQLite(sqlitePath(c.DSN), o), nil
	case c.Driver == Postgres:
		return sqlconn.Postgres(c.DSN, o)
	case c.Driver != MySQL:
		return nil, fmt.Errorf("cannot use driver %q; expected %s, %s or %s", c.Driver, Postgres, MySQL, SQLite)
	case (c.CertFile == "") != (c.KeyFile == ""):
		return nil, problem.New("only one of cert_file and key_file is given", "both, or none")
	case hasTLSFiles:
		return sqlconn.MySQL(c.DSN, c.readTLS, o)
	}
	return sqlconn.MySQL(c.DSN, nil, o)
}

// Close implements Source.
func (d *sqlSource) Close() error { return d.db.Close() }

// Lookup implements tenant.Source.
func (d *sqlSource) Lookup(ctx context.Context, name string) (tenant.Entry, error) {
	e, err := d.queryEntry(ctx, name)
	if err == nil {
		err = d.refuseOtherName(ctx, name, func(other string) (bool, error) {
			ctx, cancel := d.forExtraQuery(ctx)
			defer cancel()
			found, err := d.queryEntry(ctx, other)
			return found.ID == e.ID && found.TextID == e.TextID, err
		})
	}
	return e, forValue(err, name)
}

func (d *sqlSource) queryEntry(ctx context.Context, name string) (tenant.Entry, error) {
	e := tenant.Entry{Name: name}
	err := d.ask(ctx, d.query, name, func(rows *sql.Rows) error {
		columns, err := rows.Columns()
		if err != nil {
			return err
		}
		values, err := scanners(&e, columns, &d.columns)
		if err != nil {
			return err
		}
		if err := scanFirst(rows, values...); err != nil {
			return err
		}
		if rows.Next() {
			return invalidResponse("the query returns several rows for one name")
		}
		return rows.Err()
	})
	if err != nil {
		return tenant.Entry{}, err
	}
	return e, nil
}

// scanFirst returns tenant.ErrNotFound if there is no row.
func scanFirst(rows *sql.Rows, values ...any) error {
	if !rows.Next() {
		return cmp.Or(rows.Err(), tenant.ErrNotFound)
	}
	if err := rows.Scan(values...); err != nil {
		return invalidResponse("%v", err)
	}
	return nil
}

// LookupHost implements tenant.HostSource.
func (d *sqlSource) LookupHost(ctx context.Context, host string) (tenant.OwnHost, error) {
	var name, target sql.NullString
	err := d.ask(ctx, d.hostsQuery, host, func(rows *sql.Rows) error {
		if err := scanFirst(rows, &name, &target); err != nil || hasOrder(d.hostsQuery) {
			return err
		}
		for rows.Next() { // any of them could come first next time
			var other string
			if rows.Scan(&other, new(any)) != nil || !strings.EqualFold(text(other), text(name.String)) {
				return invalidResponse("the query returns several tenants for one host; expected one, or ORDER BY")
			}
		}
		return rows.Err()
	})
	if err != nil {
		return tenant.OwnHost{}, forValue(err, host)
	} else if !name.Valid { // after a failure, the host would stay with its former tenant
		return tenant.OwnHost{}, tenant.ErrNotFound
	}
	return parseTarget(host, text(name.String), text(target.String))
}

// hasOrder reports whether a query says which row comes first.
func hasOrder(query string) bool {
	return strings.Contains(strings.Join(strings.Fields(strings.ToUpper(query)), " "), "ORDER BY")
}

// idColumn, activeColumn and planColumn convert the values that drivers return
// for a column.
type (
	idColumn     struct{ e *tenant.Entry }
	activeColumn struct{ e *tenant.Entry }
	planColumn   struct{ e *tenant.Entry }
)

// Scan implements sql.Scanner.
func (c idColumn) Scan(v any) error {
	switch v := v.(type) {
	case nil:
		return nil
	case int64, uint64:
		return c.e.SetID(fmt.Sprint(v))
	case []byte:
		if len(v) == 16 && !tenant.ValidTextID(string(v)) { // a UUID in BINARY(16)
			return c.e.SetID(fmt.Sprintf("%x-%x-%x-%x-%x", v[:4], v[4:6], v[6:8], v[8:10], v[10:]))
		}
		return c.e.SetID(text(v))
	case string:
		return c.e.SetID(text(v))
	}
	return fmt.Errorf("the id has type %T, expected a number or text", v)
}

// Scan implements sql.Scanner. NULL means active.
func (c activeColumn) Scan(v any) error {
	switch v := v.(type) {
	case nil:
	case bool:
		c.e.Inactive = !v
	case int64:
		c.e.Inactive = v == 0
	case uint64:
		c.e.Inactive = v == 0
	case []byte, string:
		s := text(v)
		if len(s) == 1 && s[0] <= 1 { // BIT(1) in MySQL
			c.e.Inactive = s[0] == 0
			return nil
		}
		active, err := tenant.ParseActive(s)
		c.e.Inactive = !active
		return err
	default:
		return fmt.Errorf("the column for active has type %T, expected true or false", v)
	}
	return nil
}

// Scan implements sql.Scanner.
func (c planColumn) Scan(v any) error {
	switch v := v.(type) {
	case nil:
	case []byte, string:
		c.e.Plan = text(v)
	default:
		return fmt.Errorf("the plan has type %T, expected text", v)
	}
	return nil
}

// text returns a column without the spaces that fill a CHAR(n).
func text(v any) string {
	if b, ok := v.([]byte); ok {
		v = string(b)
	}
	return strings.TrimRight(v.(string), " ")
}
