package directory

import (
	"context"
	"net/url"
	"strings"
)

// sqlitePath returns the file of a DSN, which is a file name or a URL. Options after a question mark do not count.
func sqlitePath(dsn string) string {
	path, _, _ := strings.Cut(dsn, "?")
	if rest, isURL := strings.CutPrefix(path, "file:"); isURL {
		if path, err := url.PathUnescape(strings.TrimPrefix(strings.TrimPrefix(rest, "//localhost"), "//")); err == nil {
			return path
		}
	}
	return path
}

// TrySQLite runs the query on the file as a lookup does, and returns why that fails.
func (c *SQL) TrySQLite() error {
	s, err := openSQL(*c, extraTimeoutMin)
	if err != nil {
		return err
	}
	defer s.Close()
	ctx, cancel := s.forExtraQuery(context.Background())
	defer cancel()
	rows, err := s.db.QueryContext(ctx, s.query, "")
	if err != nil {
		return err
	}
	return rows.Close()
}
