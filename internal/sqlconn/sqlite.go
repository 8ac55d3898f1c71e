package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"modernc.org/sqlite"

	"jetway/internal/loop"
)

// SQLite opens a file of SQLite for reading, and creates nothing beside it. Each call opens the file again, because it
// can be replaced. Of the options, it uses GiveUpAfter, as the time to wait for a program that writes.
func SQLite(path string, o Options) *sql.DB {
	db := sql.OpenDB(sqliteFile{path, o.GiveUpAfter})
	db.SetMaxOpenConns(1) // closing the file ends all locks that this process has on it
	db.SetMaxIdleConns(0)
	return db
}

// sqliteFile is a driver.Connector.
type sqliteFile struct {
	path string
	wait time.Duration
}

// sqliteConn keeps the lock of isAtRest until it is closed.
type sqliteConn struct {
	driver.Conn
	file *os.File
}

// Close implements driver.Conn.
func (c sqliteConn) Close() error { return errors.Join(c.Conn.Close(), c.file.Close()) }

// Driver implements driver.Connector.
func (sqliteFile) Driver() driver.Driver { return &sqlite.Driver{} }

// Connect implements driver.Connector.
func (f sqliteFile) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := f.open(ctx)
	if err == nil {
		return c, nil
	}
	if ofPath, is := errors.AsType[*os.PathError](err); is {
		err = ofPath.Err
	}
	text := fmt.Sprintf("cannot read the SQLite file %q: %v", f.path, err)
	return nil, &explained{text, errors.Join(err, ErrNoConnection)}
}

func (f sqliteFile) open(ctx context.Context) (c sqliteConn, err error) {
	path, err := filepath.EvalSymlinks(f.path)
	if err != nil {
		return c, err
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // opening a pipe could block for ever
		return c, errors.New("it is not a regular file")
	}
	if c.file, err = os.Open(path); err != nil {
		return c, err
	}
	atRest, err := f.isAtRest(ctx, c.file)
	if err == nil {
		const form = "file:%s?mode=ro&immutable=%t&_pragma=busy_timeout(%d)"
		c.Conn, err = f.Driver().Open(fmt.Sprintf(form, url.PathEscape(path), atRest, f.wait.Milliseconds()))
	}
	if err != nil {
		c.file.Close()
	}
	return c, err
}

// isAtRest reports whether a database is in WAL mode, and no program has it open. SQLite would then create the files
// -wal and -shm for our user, and the application could no longer write. So the caller reads the file as it is.
//
// It takes the shared lock of SQLite. A program that closes the database then neither writes its log into the file,
// nor removes those two.
func (f sqliteFile) isAtRest(ctx context.Context, file *os.File) (bool, error) {
	const versionAt, versionOfWAL, sharedAt, sharedSize = 18, 2, 1<<30 + 2, 510
	var version [1]byte
	if file.ReadAt(version[:], versionAt); version[0] != versionOfWAL { // SQLite reports a file that it cannot read
		return false, nil
	}
	shared := syscall.Flock_t{Type: syscall.F_RDLCK, Start: sharedAt, Len: sharedSize}
	for began := time.Now(); syscall.FcntlFlock(file.Fd(), syscall.F_SETLK, &shared) != nil; {
		if time.Since(began) > f.wait || !loop.Pause(ctx, time.Millisecond) {
			return false, errors.New("another program has locked it")
		}
	}
	if log, err := os.Stat(file.Name() + "-wal"); err != nil || log.Size() > 0 {
		return err != nil, nil
	}
	_, err := os.Stat(file.Name() + "-shm")
	return err != nil, nil
}
