package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"os"

	"modernc.org/sqlite"
)

// SQLite opens a file of SQLite for reading. Each call opens the file again, because it can be replaced. Of the
// options, it uses Connections, and GiveUpAfter as the time to wait for a program that writes.
func SQLite(path string, o Options) *sql.DB {
	wait := fmt.Sprintf("_pragma=busy_timeout(%d)", o.GiveUpAfter.Milliseconds())
	db := sql.OpenDB(sqliteFile{path, wait})
	db.SetMaxOpenConns(o.Connections)
	db.SetMaxIdleConns(0)
	return db
}

// SQLiteAtRest opens a file that no program writes, and that has no file -wal. Unlike SQLite, it creates nothing
// beside a file in WAL mode.
func SQLiteAtRest(path string) *sql.DB { return sql.OpenDB(sqliteFile{path, "immutable=1"}) }

// sqliteFile is a driver.Connector.
type sqliteFile struct{ path, options string }

// Driver implements driver.Connector.
func (sqliteFile) Driver() driver.Driver { return &sqlite.Driver{} }

// Connect implements driver.Connector.
func (f sqliteFile) Connect(context.Context) (c driver.Conn, err error) {
	info, err := os.Stat(f.path)
	switch {
	case err != nil:
		err = errors.Unwrap(err)
	case !info.Mode().IsRegular(): // opening a pipe could block for ever
		err = errors.New("it is not a regular file")
	default:
		c, err = f.Driver().Open("file:" + url.PathEscape(f.path) + "?mode=ro&" + f.options)
	}
	if err != nil {
		text := fmt.Sprintf("cannot read the SQLite file %q: %v", f.path, err)
		return nil, &explained{text, errors.Join(err, ErrNoConnection)}
	}
	return c, nil
}
