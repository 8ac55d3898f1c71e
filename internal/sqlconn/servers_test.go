package sqlconn

import (
	"database/sql"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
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

func TestPostgresEndsConnectionInItalian(t *testing.T) {
	message := func(kind, text string) string {
		return string(binary.BigEndian.AppendUint32([]byte(kind), uint32(4+len(text)))) + text
	}
	for code, failures := range map[string]int{"57P01": 0, "XX000": 2} { // a restart, and any other end
		var connections atomic.Int32
		at := serve(t, func(c net.Conn) {
			isFirst, request := connections.Add(1) == 1, make([]byte, 4096)
			c.Read(request)
			io.WriteString(c, message("R", "\x00\x00\x00\x00")+message("Z", "I"))
			if c.Read(request); isFirst {
				io.WriteString(c, message("E", "SFATALE\x00C"+code+"\x00Mfine\x00\x00"))
				return
			}
			io.WriteString(c, message("1", "")+message("2", "")+message("n", "")+message("C", "DELETE 1\x00")+message("Z", "I"))
		})
		db := mustOpen(t, Postgres, "postgres://u@"+at+"/d?sslmode=disable", Options{})
		for try := 0; ; try++ {
			if _, err := db.ExecContext(t.Context(), "DELETE FROM t WHERE n = $1", 1); err == nil {
				break
			} else if try == failures {
				t.Fatalf("%s: %v", code, err)
			}
		}
	}
}
