package harness

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// Database is a real database server on a free port. It has its own directory
// and runs as an unprivileged user.
type Database struct {
	*Process
	Port int
	Dir  string // has its socket, and its files in data
	run  func(sql string) *exec.Cmd

	server func() *exec.Cmd
}

// Start starts a server that has ended, with the same port and files.
func (d *Database) Start(t testing.TB) {
	t.Helper()
	cmd := unprivileged(d.server())
	cmd.Dir = d.Dir
	d.Process = startProcess(t, cmd)
	if filepath.Base(cmd.Path) == "postgres" {
		p := d.Process
		t.Cleanup(func() { p.Signal(syscall.SIGINT) }) // after SIGTERM it would wait for its clients
	}
	d.await("a connection", func() bool { return d.run("SELECT 1").Run() == nil })
}

// Shutdown stops PostgreSQL in order, and ends its connections.
func (d *Database) Shutdown() {
	d.Signal(syscall.SIGINT)
	<-d.Gone()
}

// Crash ends all processes of PostgreSQL at once. The next start recovers.
func (d *Database) Crash() {
	d.Signal(syscall.SIGQUIT)
	<-d.Gone()
}

// DSN returns the connection string for the database jetway of PostgreSQL or PgBouncer, with further hosts.
func (d *Database) DSN(others ...*Database) string {
	hosts := Loopback(d.Port)
	for _, other := range others {
		hosts += "," + Loopback(other.Port)
	}
	return "postgres://jetway@" + hosts + "/jetway?sslmode=disable"
}

// Query returns the rows of a query without headings. For PostgreSQL, it runs in the database jetway, and "|" separates
// the columns.
func (d *Database) Query(t testing.TB, sql string) string {
	t.Helper()
	cmd := d.run(sql)
	if filepath.Base(cmd.Path) == "psql" {
		cmd.Args = append(cmd.Args, "-At", "-d", "jetway")
	} else {
		cmd.Args = append(cmd.Args, "-N", "jetway")
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("cannot run %.200q: %v\n%s", sql, err, out)
	}
	return strings.TrimSpace(string(out))
}

// Dump returns a backup of the database jetway of PostgreSQL.
func (d *Database) Dump(t testing.TB) string {
	t.Helper()
	out, err := exec.Command(postgresTool(t, "pg_dump"), "--clean", "--if-exists", d.DSN()).Output()
	if err != nil {
		t.Fatalf("pg_dump: %v", err)
	}
	return string(out)
}

// Restore drops the tables of a Dump and fills them again, statement by statement.
func (d *Database) Restore(t testing.TB, dump string) {
	t.Helper()
	d.Query(t, dump)
}

// Exec runs statements.
func (d *Database) Exec(t testing.TB, sql string) {
	t.Helper()
	cmd := d.run(sql)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("cannot run %.200q: %v\n%s", sql, err, out)
	}
}

// nobody is the user for databases if the tests run as root, because they
// refuse to run as root.
const nobody = 65534

// unprivileged makes cmd run as nobody if the tests run as root.
func unprivileged(cmd *exec.Cmd) *exec.Cmd {
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return cmd
}

// databaseDir returns a directory that the unprivileged user owns.
func databaseDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "jetway-db-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if os.Getuid() == 0 {
		if err := os.Chown(dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// postgresTool finds a program that Debian installs in a folder for each
// version.
func postgresTool(t testing.TB, name string) string {
	t.Helper()
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); len(found) > 0 {
		return found[len(found)-1]
	}
	return RequireTool(t, name)
}

// StartPostgres starts PostgreSQL with a user and database called jetway. options are for the server.
func StartPostgres(t testing.TB, options ...string) *Database {
	t.Helper()
	d := newPostgres(t, options)
	setup(t, d.Dir, newPostgresFiles(t), "tar", "-x")
	d.Start(t)
	return d
}

var postgresFiles struct {
	sync.Mutex
	archive []byte
}

// newPostgresFiles returns an archive with the files of a new server. To make them takes longer than most tests.
func newPostgresFiles(t testing.TB) []byte {
	t.Helper()
	postgresFiles.Lock()
	defer postgresFiles.Unlock()
	if postgresFiles.archive == nil {
		dir := databaseDir(t)
		setup(t, dir, nil, postgresTool(t, "initdb"), "-D", "data", "-U", "jetway", "-A", "trust", "--no-sync", "-E", "UTF8", "--locale=C")
		setup(t, dir, []byte("CREATE DATABASE jetway"), postgresTool(t, "postgres"), "--single", "-F", "-D", "data", "postgres")
		postgresFiles.archive = setup(t, dir, nil, "tar", "-c", "data")
	}
	return postgresFiles.archive
}

// StartStandby starts a copy of PostgreSQL that follows it by streaming, and only reads until Promote.
func (d *Database) StartStandby(t testing.TB) *Database {
	t.Helper()
	standby := newPostgres(t, nil)
	setup(t, standby.Dir, nil, postgresTool(t, "pg_basebackup"), "-D", "data", "-d", d.DSN(), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	standby.Start(t)
	return standby
}

// AwaitReplay waits until a standby has all that its primary has now.
func (d *Database) AwaitReplay(t testing.TB, primary *Database) {
	t.Helper()
	position := primary.Query(t, "SELECT pg_current_wal_flush_lsn()")
	d.await("all changes", func() bool { return d.Query(t, "SELECT pg_last_wal_replay_lsn() >= '"+position+"'") == "t" })
}

// Promote makes a standby a primary.
func (d *Database) Promote(t testing.TB) {
	t.Helper()
	d.Exec(t, "SELECT pg_promote()")
}

// StartPgBouncer starts PgBouncer in transaction mode before PostgreSQL. Its clients share two connections.
func (d *Database) StartPgBouncer(t testing.TB) *Database {
	t.Helper()
	pgbouncer, b := RequireTool(t, "pgbouncer"), newPostgres(t, nil)
	for name, text := range map[string]string{"users": `"jetway" ""`, "pgbouncer.ini": fmt.Sprintf(`[databases]
* = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = trust
auth_file = users
pool_mode = transaction
default_pool_size = 2
server_round_robin = 1
server_login_retry = 1
max_client_conn = 500
`, d.Port, b.Port)} {
		if err := os.WriteFile(filepath.Join(b.Dir, name), []byte(text+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b.server = func() *exec.Cmd { return exec.Command(pgbouncer, "pgbouncer.ini") }
	b.Start(t)
	return b
}

func newPostgres(t testing.TB, options []string) *Database {
	t.Helper()
	postgres, psql := postgresTool(t, "postgres"), postgresTool(t, "psql")
	d := &Database{Port: FreePort(t), Dir: databaseDir(t)}
	d.server = func() *exec.Cmd {
		return exec.Command(postgres, append([]string{"-D", filepath.Join(d.Dir, "data"), "-p", fmt.Sprint(d.Port), "-c", "listen_addresses=127.0.0.1",
			"-c", "unix_socket_directories=" + d.Dir, "-c", "fsync=off", "-c", "shared_buffers=16MB"}, options...)...)
	}
	d.run = func(sql string) *exec.Cmd {
		cmd := exec.Command(psql, "-h", "127.0.0.1", "-p", fmt.Sprint(d.Port), "-U", "jetway", "-d", "postgres", "-q", "-v", "ON_ERROR_STOP=1")
		cmd.Stdin = strings.NewReader(sql)
		return cmd
	}
	return d
}

// StartMariaDB starts MariaDB with a database and a user called jetway. The
// user has no password. options are for the server.
func StartMariaDB(t testing.TB, options ...string) *Database {
	t.Helper()
	install, mariadbd, client := RequireTool(t, "mariadb-install-db"), RequireTool(t, "mariadbd"), RequireTool(t, "mariadb")
	dir := databaseDir(t)
	data, socket := filepath.Join(dir, "data"), filepath.Join(dir, "sock")
	setup(t, dir, nil, install, "--no-defaults", "--datadir="+data, "--auth-root-authentication-method=normal", "--skip-test-db")
	d := &Database{Port: FreePort(t), Dir: dir}
	d.server = func() *exec.Cmd {
		return exec.Command(mariadbd, append([]string{"--no-defaults", "--datadir=" + data, "--socket=" + socket, "--bind-address=127.0.0.1",
			fmt.Sprintf("--port=%d", d.Port), "--pid-file=" + filepath.Join(dir, "pid"), "--innodb-flush-log-at-trx-commit=0", "--innodb-buffer-pool-size=32M"}, options...)...)
	}
	d.run = func(sql string) *exec.Cmd {
		cmd := exec.Command(client, "--no-defaults", "--protocol=socket", "--socket="+socket, "-u", "root")
		cmd.Stdin = strings.NewReader(sql)
		return cmd
	}
	d.Start(t)
	d.Exec(t, "CREATE DATABASE jetway; CREATE USER jetway@'127.0.0.1'; GRANT ALL ON jetway.* TO jetway@'127.0.0.1';")
	return d
}

// setup runs a program that prepares a database and ends. It returns its output.
func setup(t testing.TB, dir string, input []byte, path string, args ...string) []byte {
	t.Helper()
	cmd := unprivileged(exec.Command(path, args...))
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "HOME="+dir, "TMPDIR="+dir)
	var problems bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", path, err, tail(string(out)+problems.String(), 4<<10))
	}
	return out
}
