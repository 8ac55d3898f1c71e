package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/test/harness"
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
	f(openMySQL, ofMySQL, "\x07\x00\x00\x00\xff\x10\x04full", "full")
	f(Postgres, ofPostgres, "HTTP/1.1 400 Bad Request\r\n\r\n", other)
	f(Postgres, ofPostgres+"?sslmode=disable", "SSH-2.0-server\r\n", other)
}

// servePostgres lets anyone in. refuse returns the severity and the code of the error for a statement, or nothing.
func servePostgres(t *testing.T, refuse func() (severity, code string)) string {
	message := func(kind, text string) string {
		return string(binary.BigEndian.AppendUint32([]byte(kind), uint32(4+len(text)))) + text
	}
	return serve(t, func(c net.Conn) {
		request, ready := make([]byte, 4096), message("Z", "I")
		c.Read(request)
		io.WriteString(c, message("R", "\x00\x00\x00\x00")+ready)
		if c.Read(request); request[0] == 'Q' { // a ping
			io.WriteString(c, message("I", "")+ready)
			c.Read(request)
		}
		if request[0] != 'P' {
			return
		}
		severity, code := refuse()
		switch failure := message("E", "S"+severity+"\x00C"+code+"\x00Mrefused\x00\x00"); severity {
		case "":
			io.WriteString(c, message("1", "")+message("2", "")+message("n", "")+message("C", "DELETE 1\x00")+ready)
		case "ERROR":
			io.WriteString(c, failure+ready)
		default:
			io.WriteString(c, failure)
		}
	})
}

// failOnce returns a function for servePostgres.
func failOnce(severity, code string) func() (string, string) {
	var hasFailed atomic.Bool
	return func() (string, string) {
		if hasFailed.Swap(true) {
			return "", ""
		}
		return severity, code
	}
}

// checkWrites expects that a statement succeeds after some failures at most.
func checkWrites(t *testing.T, hosts string, failures int) {
	t.Helper()
	db := mustOpen(t, Postgres, "postgres://u@"+hosts+"/d?sslmode=disable", Options{})
	for try := 0; ; try++ {
		if _, err := db.ExecContext(t.Context(), "DELETE FROM t WHERE n = $1", 1); err == nil {
			return
		} else if try == failures {
			t.Fatal(err)
		}
	}
}

func TestPostgresEndsConnectionInItalian(t *testing.T) {
	checkWrites(t, servePostgres(t, failOnce("FATALE", "57P01")), 0) // a restart
	checkWrites(t, servePostgres(t, failOnce("FATALE", "XX000")), 2)
}

func TestPgBouncerTakesLoginsInVain(t *testing.T) {
	down := servePostgres(t, func() (string, string) { return "FATAL", "08P01" })
	standby := servePostgres(t, func() (string, string) { return "ERROR", "25006" })
	checkWrites(t, down+","+servePostgres(t, func() (string, string) { return "", "" }), 0)
	checkWrites(t, standby+","+servePostgres(t, failOnce("ERROR", "25006")), 3) // the second one is promoted late
}

// TestNameWithSeveralAddresses: the lookup takes longer than a login may, and the first address is that of a server that hangs.
func TestNameWithSeveralAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tried []string
		h := &hosts{lookUp: func(context.Context, string) ([]string, error) {
			time.Sleep(2 * loginTimeout)
			return []string{"192.0.2.1", "192.0.2.2"}, nil
		}}
		one := &host{name: "db", login: func(ctx context.Context, ip string) (driver.Conn, error) {
			if tried = append(tried, ip); ip == "192.0.2.1" {
				<-ctx.Done()
			}
			return struct{ driverConn }{}, ctx.Err()
		}}
		for i := range 3 {
			if i == 2 {
				one.avoid()
			}
			if _, err := h.connectToAny(t.Context(), one); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Join(tried, " "); got != "192.0.2.1 192.0.2.2 192.0.2.2 192.0.2.1 192.0.2.2" {
			t.Errorf("it has tried %s", got)
		}
	})
}

func TestPausedPgBouncer(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	paused := serve(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, "R\x00\x00\x00\x08\x00\x00\x00\x00Z\x00\x00\x00\x05I")
		io.Copy(io.Discard, c)
	})
	hosts := paused + "," + servePostgres(t, func() (string, string) { return "", "" })
	db := mustOpen(t, Postgres, "postgres://u@"+hosts+"/d?sslmode=disable&connect_timeout=2", Options{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := db.ExecContext(ctx, "DELETE FROM t WHERE n = $1", 1); err != nil {
		t.Fatal(err)
	}
}

// serveMySQL lets anyone in. respond returns the number of the error for a statement, or 0.
func serveMySQL(t *testing.T, respond func(statement string) uint16) string {
	const ok = "\x00\x00\x00\x02\x00\x00\x00"
	return serve(t, func(c net.Conn) {
		send := func(number byte, text string) { c.Write(append([]byte{byte(len(text)), 0, 0, number}, text...)) }
		send(0, "\x0a8\x00abcd12345678\x00\x00\x02"+strings.Repeat("\x00", 16)+"123456789012\x00")
		for head := make([]byte, 4); ; {
			if _, err := io.ReadFull(c, head); err != nil {
				return
			}
			body := make([]byte, int(head[0])|int(head[1])<<8)
			io.ReadFull(c, body)
			response := ok
			if head[3] == 0 && body[0] == 3 {
				if number := respond(string(body[1:])); number != 0 {
					response = string(binary.LittleEndian.AppendUint16([]byte{0xff}, number)) + "refused"
				}
			}
			send(head[3]+1, response)
		}
	})
}

func TestSessionOfMySQL(t *testing.T) {
	f := func(parameters, unknown, want string) {
		t.Helper()
		var last atomic.Value
		at := serveMySQL(t, func(statement string) uint16 {
			if strings.Contains(statement, unknown) {
				return 1193
			}
			last.Store(statement)
			return 0
		})
		fill(t, mustOpen(t, openMySQL, "u@tcp("+at+")/d"+parameters, Options{GiveUpAfter: 1500 * time.Millisecond}), 1)
		if got, _ := last.Load().(string); got != want {
			t.Errorf("%s: %q, want %q", parameters, got, want)
		}
	}
	f("?autocommit=0", "nothing", "SET autocommit = 1, lock_wait_timeout = 3 /*!50708 , max_execution_time = 3000 */ /*M!100101 , max_statement_time = 3 */")
	f("?MAX_EXECUTION_TIME=9&max_statement_time=9", "nothing", "SET autocommit = 1, lock_wait_timeout = 3")
	f("", "lock_wait_timeout", "SET autocommit = 1")
	f("", "SET", "")
}

func TestNodeOfGaleraIsNotReady(t *testing.T) {
	cutOff, ready := serveMySQL(t, func(string) uint16 { return 1047 }), serveMySQL(t, func(string) uint16 { return 0 })
	if _, err := mustOpen(t, openMySQL, "u@tcp("+cutOff+","+ready+")/d", Options{}).ExecContext(t.Context(), "DO 1"); err != nil {
		t.Error(err)
	}
	if _, err := mustOpen(t, openMySQL, "u@tcp("+cutOff+")/d", Options{}).ExecContext(t.Context(), "DO 1"); !strings.Contains(fmt.Sprint(err), "not ready") {
		t.Error(err)
	}
}

// TestNewRightOfMySQL: only a new session has it.
func TestNewRightOfMySQL(t *testing.T) {
	var sessions atomic.Int32
	db := mustOpen(t, openMySQL, "u@tcp("+serveMySQL(t, func(statement string) uint16 {
		if strings.HasPrefix(statement, "SET") {
			sessions.Add(1)
		} else if sessions.Load() == 1 {
			return 1142
		}
		return 0
	})+")/d", Options{})
	for _, fails := range []bool{true, false} {
		if _, err := db.ExecContext(t.Context(), "DO 1"); (err != nil) != fails {
			t.Errorf("fails: %v, but got %v", fails, err)
		}
	}
}

// TestGoesBackToFirstHost: the second one can be a replica that lags.
func TestGoesBackToFirstHost(t *testing.T) {
	for _, connections := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			var isDown atomic.Bool
			h := &hosts{}
			for _, address := range []string{"fallback", "first", "second"} {
				h.all = append(h.all, &host{address: address, isFallback: address == "fallback", login: func(ctx context.Context, ip string) (driver.Conn, error) {
					if address == "first" && isDown.Load() {
						<-ctx.Done()
						return nil, io.EOF
					}
					return idleConn{}, nil
				}})
			}
			p := &pool{Options: Options{Connections: connections, GoBackAfter: avoidFor}, hosts: h, ctx: t.Context()}
			after := func(seconds int, want string) {
				t.Helper()
				var c *conn
				for i := range seconds {
					time.Sleep(time.Second)
					asked := time.Now()
					if c, _ = p.take(t.Context()); i > 0 && time.Since(asked) > 0 {
						t.Errorf("with %d connections, a lookup waits for the silent host", connections)
					}
					p.giveBack(c)
				}
				if synctest.Wait(); c.host.address != want {
					t.Errorf("with %d connections, it uses the %s host", connections, c.host.address)
				}
			}
			isDown.Store(true)
			after(200, "second")
			isDown.Store(false)
			after(75, "first")
			after(200, "first")
			if p.total != 1 {
				t.Errorf("%d connections are left", p.total)
			}
		})
	}
}

// idleConn always works, and takes no statement.
type idleConn struct{ driverConn }

func (idleConn) Ping(context.Context) error { return nil }
func (idleConn) IsValid() bool              { return true }
func (idleConn) Close() error               { return nil }
