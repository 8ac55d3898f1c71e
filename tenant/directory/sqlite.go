package directory

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"jetway/internal/files"
	"jetway/internal/problem"
	"jetway/internal/sqlite"
	"jetway/tenant"
)

// sqliteSource answers the default query from a SQLite file. It keeps the table in memory, and
// reads it again when the file has changed.
type sqliteSource struct {
	path    string
	columns []string

	turn  chan struct{} // capacity 1; guards all below
	stamp string        // of the file, when it was read
	rows  map[string]sqliteRow
}

// sqliteRow is a tenant, or why its row cannot be used.
type sqliteRow struct {
	id       tenant.ID
	textID   string
	inactive bool
	err      error
}

func openSQLite(cfg SQL) (*sqliteSource, error) {
	s := &sqliteSource{path: sqlitePath(cfg.DSN), columns: []string{"UM_DOMAIN_NAME", "UM_ID"}, turn: make(chan struct{}, 1)}
	if cfg.ReadActive || sameQuery(cfg.Query, wso2QueryActive) {
		s.columns = append(s.columns, "UM_ACTIVE")
	}
	return s, cfg.CheckSQLite()
}

// sqlitePath returns the file of a DSN, which is a file name or a URL, with options after a question mark.
func sqlitePath(dsn string) string {
	path, _, _ := strings.Cut(dsn, "?")
	if rest, isURL := strings.CutPrefix(path, "file:"); isURL {
		if path, err := url.PathUnescape(strings.TrimPrefix(strings.TrimPrefix(rest, "//localhost"), "//")); err == nil {
			return path
		}
	}
	return path
}

func sameQuery(a, b string) bool {
	return strings.EqualFold(strings.Join(strings.Fields(strings.TrimRight(a, "; ")), ""), strings.Join(strings.Fields(b), ""))
}

// CheckSQLite is Check for the driver sqlite. It refuses other queries than the default ones.
func (c *SQL) CheckSQLite() error {
	switch {
	case c.HostsQuery != "":
		return problem.New("driver sqlite cannot run hosts_query", "a tenants file with a column hosts, or another database")
	case c.Query == "" || sameQuery(c.Query, wso2Query) || sameQuery(c.Query, wso2QueryActive):
		return nil
	}
	all := "SELECT name, id, active, plan FROM your_table"
	// The same query for all names: the column that is compared with ? comes first.
	const name = `(\w+\([\w."]+\)|[\w."]+)`
	if m := regexp.MustCompile(`(?is)^\s*select\s+(.+?\s)` + name + `\s*=\s*(?:\?|lower\(\?\))(.*?)(?:\s+limit\s+1)?[\s;]*$`).FindStringSubmatch(c.Query); m != nil {
		all = fmt.Sprintf("SELECT %s, %s%[1]s IS NOT NULL%[3]s", m[2], m[1], m[3])
	}
	file := "FILE"
	if c.DSN != "" {
		file = shellQuote(sqlitePath(c.DSN))
	}
	return problem.New("driver sqlite can run only the default query",
		fmt.Sprintf("tenants.directory.file: tenants.csv, with a header line if it has further columns, made by: sqlite3 -csv %s %s > tenants.csv", file, shellQuote(all)))
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// Close implements Source.
func (s *sqliteSource) Close() error { return nil }

// Lookup implements tenant.Source. The call that reads the file does so to its end, so that
// a large one is also read at some time.
func (s *sqliteSource) Lookup(ctx context.Context, name string) (tenant.Entry, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return tenant.Entry{}, ctx.Err()
	}
	if stamp := sqlite.Stamp(s.path) + files.Stamp(s.path); s.rows == nil || stamp != s.stamp {
		if err := sqlite.Read(s.path, s.read); err != nil {
			s.rows = nil
			return tenant.Entry{}, err
		}
		s.stamp = stamp
	}
	row, exists := s.rows[name]
	if !exists {
		return tenant.Entry{}, tenant.ErrNotFound
	}
	return tenant.Entry{Name: name, ID: row.id, TextID: row.textID, Inactive: row.inactive}, row.err
}

func (s *sqliteSource) read(f *sqlite.File) error {
	table, err := f.Table("UM_TENANT")
	if err != nil {
		return err
	}
	s.rows = make(map[string]sqliteRow, len(s.rows))
	ignoresCase := table.IgnoresCase(s.columns[0])
	return table.Rows(s.columns, func(v []sqlite.Value) error {
		e := tenant.Entry{Name: v[0].Text}
		if name, isName := tenant.CleanName(e.Name); ignoresCase && isName { // NOCASE knows only ASCII
			e.Name = name
		}
		err := idColumn{&e}.Scan([]byte(v[1].Text))
		if err == nil && len(v) > 2 && !v[2].Null {
			if n, notNumber := strconv.ParseInt(v[2].Text, 10, 64); notNumber == nil {
				err = activeColumn{&e}.Scan(n)
			} else {
				err = activeColumn{&e}.Scan(v[2].Text)
			}
		}
		if _, twice := s.rows[e.Name]; twice {
			err = invalidResponse("the query returns several rows for one name")
		} else if err != nil {
			err = invalidResponse("%v", err)
		}
		s.rows[e.Name] = sqliteRow{e.ID, e.TextID, e.Inactive, err}
		return nil
	})
}

// TrySQLite reads the file as a lookup does, and returns why that fails.
func (c *SQL) TrySQLite() error {
	s, err := openSQLite(*c)
	if err != nil {
		return err
	}
	return sqlite.Read(s.path, s.read)
}
