package sqlconn

import (
	"database/sql"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// serve calls f for each connection, and returns the address.
func serve(t *testing.T, f func(c net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				f(c)
			}()
		}
	}()
	return l.Addr().String()
}

func TestOtherProtocol(t *testing.T) {
	f := func(open func(string, Options) (*sql.DB, error), dsn, greeting, want string) {
		t.Helper()
		at := serve(t, func(c net.Conn) {
			io.WriteString(c, greeting)
			io.Copy(io.Discard, c)
		})
		if _, err := ask(mustOpen(t, open, fmt.Sprintf(dsn, at), Options{}), time.Minute, "SELECT 1"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, want %s", greeting, err, want)
		}
	}
	const other, ofMySQL, ofPostgres = "another protocol", "u@tcp(%s)/d", "postgres://u@%s/d"
	f(openMySQL, ofMySQL, "\x05\x00\x00\x00\x0b\x08\x05\x1a\x00", other) // MySQL's port 33060
	f(openMySQL, ofMySQL, "\x03\x00\x00\x00\x0a8\x00", other)            // it ends too early
	f(openMySQL, ofMySQL, "SSH-2.0-server\r\n", other)
	f(openMySQL, ofMySQL, "\x07\x00\x00\x00\xff\x10\x04full", "full")
	f(Postgres, ofPostgres, "HTTP/1.1 400 Bad Request\r\n\r\n", other)
	f(Postgres, ofPostgres+"?sslmode=disable", "SSH-2.0-server\r\n", other)
	f(Postgres, ofPostgres+"?sslmode=disable", "R\x00\x00\x00\x04", other)
	f(Postgres, ofPostgres, "Ecannot fork\x00", "cannot fork")
}
