package directory

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/tenant"
)

func TestTarget(t *testing.T) {
	f := func(url, name, want string) {
		t.Helper()
		s, err := openHTTP(HTTP{URL: url}, tenant.CacheConfig{Timeout: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		if got := s.urlFor(name); got != want {
			t.Fatalf("%s, want %s", got, want)
		}
	}
	f("http://d/t/{tenant}", "acme.com", "http://d/t/acme.com")
	f("http://d/t/{tenant}/x?n={tenant}", "a/b?c&d=%", "http://d/t/a%2Fb%3Fc&d=%25/x?n=a%2Fb%3Fc%26d%3D%25")
}

func TestHTTPCheckRefuses(t *testing.T) {
	for _, url := range []string{"", "ftp://d/{tenant}", "http://d/", "http://{tenant}/", "http://{tenant}.d/x", "http://u:p@d/{tenant}", "d/{tenant}", "http://d/#{tenant}"} {
		if (&HTTP{URL: url}).Check() == nil {
			t.Errorf("%q was accepted", url)
		}
	}
	if (&HTTP{URL: "http://d/{tenant}", Token: "a\r\nX: y"}).Check() == nil {
		t.Error("a token of two lines was accepted")
	}
}

// TestHTTPOverTLS: certificates are verified, the token is sent, redirects are
// not followed, and responses are checked strictly.
func TestHTTPOverTLS(t *testing.T) {
	answer := func(w http.ResponseWriter, r *http.Request) {}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		answer(w, r)
	}))
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	lookup := func(cfg HTTP) (tenant.Entry, error) {
		cfg.URL = server.URL + "/{tenant}"
		s, err := openHTTP(cfg, tenant.CacheConfig{Timeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		return s.Lookup(context.Background(), "acme.com")
	}
	f := func(body string, status int, want tenant.Entry, wantErr error) {
		t.Helper()
		answer = func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}
		got, err := lookup(HTTP{CAFile: ca, Token: "secret"})
		if wantErr != nil {
			if !errors.Is(err, wantErr) {
				t.Fatalf("%d %.50q: error %v, want %v", status, body, err, wantErr)
			}
			return
		}
		want.Name = "acme.com"
		if err != nil || got != want {
			t.Fatalf("%q: %+v, %v", body, got, err)
		}
	}
	f(`{"id": 42}`, 200, tenant.Entry{ID: 42}, nil)
	f(`{"id": "42"}`, 200, tenant.Entry{ID: 42}, nil)
	f(`{"id": 42, "plan": "gold  "}`, 200, tenant.Entry{ID: 42, Plan: "gold"}, nil) // from a column of fixed width
	f(`{"id": 42, "active": false, "plan": "gold", "name": "ACME.com", "x": []}`, 200, tenant.Entry{ID: 42, Inactive: true, Plan: "gold"}, nil)
	f(``, 404, tenant.Entry{}, tenant.ErrNotFound)
	f(`{}`, 200, tenant.Entry{}, tenant.ErrInvalidResponse)
	f(`{"id": 4.2}`, 200, tenant.Entry{}, tenant.ErrInvalidResponse)
	f(`{"id": 42, "name": "other"}`, 200, tenant.Entry{}, tenant.ErrInvalidResponse)
	f(`<html>`, 200, tenant.Entry{}, tenant.ErrInvalidResponse)
	f(`{"id": 42} `+strings.Repeat(" ", responseMax), 200, tenant.Entry{}, tenant.ErrInvalidResponse)
	for _, status := range []int{302, 401, 403, 500, 503} {
		answer = func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", server.URL+"/elsewhere")
			w.WriteHeader(status)
			fmt.Fprint(w, `{"id": 42}`)
		}
		if _, err := lookup(HTTP{CAFile: ca, Token: "secret"}); err == nil || errors.Is(err, tenant.ErrNotFound) {
			t.Fatalf("%d is %v", status, err)
		}
	}
	if _, err := lookup(HTTP{Token: "secret"}); err == nil {
		t.Fatal("a certificate of nobody was accepted")
	}
	if _, err := lookup(HTTP{CAFile: ca}); err == nil || errors.Is(err, tenant.ErrNotFound) {
		t.Fatalf("without token: %v", err)
	}
}

func TestQuery(t *testing.T) {
	f := func(c SQL, want string) {
		t.Helper()
		got, err := c.query()
		if (err != nil) != (want == "") || got != want {
			t.Fatalf("%+v: %q, %v", c, got, err)
		}
	}
	f(SQL{Driver: MySQL}, wso2Query)
	f(SQL{Driver: Postgres}, "SELECT UM_ID FROM UM_TENANT WHERE UM_DOMAIN_NAME = $1")
	f(SQL{Driver: MySQL, ReadActive: true}, wso2QueryActive)
	f(SQL{Driver: Postgres, Query: "SELECT id FROM t WHERE n = $1 AND m = $1"}, "SELECT id FROM t WHERE n = $1 AND m = $1")
	f(SQL{Driver: MySQL, Query: "SELECT id FROM t"}, "")
	f(SQL{Driver: MySQL, Query: "SELECT id FROM t WHERE a = ? OR b = ?"}, "")
}

func TestDSNIsNotTold(t *testing.T) {
	for _, c := range []SQL{{Driver: Postgres, DSN: "postgres://u:hunter2@[db/x"}, {Driver: MySQL, DSN: "u:hunter2@db"}, {Driver: "oracle", DSN: "hunter2"}} {
		if err := c.Check(); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", c.Driver, err)
		}
	}
}

// oneRow is a database with one row, for the tenant acme. It is the driver, the
// connection, the statement and the result in one.
type oneRow []driver.Value

func (r oneRow) Connect(context.Context) (driver.Conn, error) { return r, nil }
func (r oneRow) Driver() driver.Driver                        { return nil }
func (r oneRow) Prepare(string) (driver.Stmt, error)          { return r, nil }
func (r oneRow) Begin() (driver.Tx, error)                    { return nil, errors.ErrUnsupported }
func (r oneRow) NumInput() int                                { return 1 }
func (r oneRow) Exec([]driver.Value) (driver.Result, error)   { return nil, errors.ErrUnsupported }
func (r oneRow) Columns() []string                            { return make([]string, len(r)) }
func (r oneRow) Close() error                                 { return nil }
func (r oneRow) Next([]driver.Value) error                    { return io.EOF }

func (r oneRow) Query(args []driver.Value) (driver.Rows, error) {
	if args[0] == "acme" || args[0] == "shop.acme.com" {
		return &unread{r}, nil
	}
	return r, nil
}

// unread is a result whose row has not been read yet.
type unread struct{ oneRow }

func (u *unread) Columns() []string { return make([]string, cap(u.oneRow)) }

func (u *unread) Next(to []driver.Value) error {
	if len(u.oneRow) == 0 {
		return io.EOF
	}
	copy(to, u.oneRow)
	u.oneRow = u.oneRow[:0]
	return nil
}

// TestColumns reads the results that a configured query can return.
func TestColumns(t *testing.T) {
	f := func(row []driver.Value, want tenant.Entry, wantErr error) {
		t.Helper()
		d := &sqlSource{db: sql.OpenDB(oneRow(slices.Clip(row))), query: wso2Query}
		defer d.Close()
		got, err := d.Lookup(context.Background(), "acme")
		if want.Name = "acme"; wantErr == nil && (err != nil || got != want) || !errors.Is(err, wantErr) {
			t.Fatalf("%v: %+v, %v", row, got, err)
		}
		if _, err := d.Lookup(context.Background(), "nobody"); wantErr == nil && !errors.Is(err, tenant.ErrNotFound) {
			t.Fatalf("nobody: %v", err)
		}
	}
	f([]driver.Value{int64(42)}, tenant.Entry{ID: 42}, nil)
	f([]driver.Value{"42", "false"}, tenant.Entry{ID: 42, Inactive: true}, nil)
	f([]driver.Value{int64(42), int64(1), "gold"}, tenant.Entry{ID: 42, Plan: "gold"}, nil)
	f([]driver.Value{int64(42), nil, nil}, tenant.Entry{ID: 42}, nil)
	f([]driver.Value{int64(42), int64(0)}, tenant.Entry{ID: 42, Inactive: true}, nil)
	f([]driver.Value{uint64(42), uint64(0)}, tenant.Entry{ID: 42, Inactive: true}, nil)
	f([]driver.Value{"42  ", []byte("true "), "gold  "}, tenant.Entry{ID: 42, Plan: "gold"}, nil)
	f([]driver.Value{uint64(1) << 63}, tenant.Entry{TextID: "9223372036854775808"}, nil)
	f([]driver.Value{"x "}, tenant.Entry{TextID: "x"}, nil)
	f([]driver.Value{[]byte("\x00123456789abcde ")}, tenant.Entry{TextID: "00313233-3435-3637-3839-616263646520"}, nil)
	f([]driver.Value{nil}, tenant.Entry{}, nil)
	f([]driver.Value{int64(0)}, tenant.Entry{}, tenant.ErrInvalidResponse)
	f([]driver.Value{"x\r\nX-Admin: 1"}, tenant.Entry{}, tenant.ErrInvalidResponse)
	f([]driver.Value{1.5}, tenant.Entry{}, tenant.ErrInvalidResponse)
	f([]driver.Value{int64(42), "perhaps"}, tenant.Entry{}, tenant.ErrInvalidResponse)
	f([]driver.Value{int64(42), int64(1), int64(3)}, tenant.Entry{}, tenant.ErrInvalidResponse)
	f([]driver.Value{int64(1), int64(2), int64(3), int64(4)}, tenant.Entry{}, tenant.ErrInvalidResponse)
}

// TestLookupHost: both kinds of sources find the own hosts of tenants.
func TestLookupHost(t *testing.T) {
	answer := ""
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/hosts/shop.acme.com" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		fmt.Fprint(w, answer)
	}))
	defer server.Close()
	service, err := openHTTP(HTTP{URL: server.URL + "/{tenant}", HostsURL: server.URL + "/hosts/{host}"}, tenant.CacheConfig{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	f := func(name, target string, want error) {
		t.Helper()
		answer = fmt.Sprintf(`{"tenant": %q, "target": %q}`, name, target)
		database := &sqlSource{db: sql.OpenDB(oneRow{name, target})}
		defer database.Close()
		for _, s := range []tenant.HostSource{service, database} {
			got, err := s.LookupHost(context.Background(), "shop.acme.com")
			if !errors.Is(err, want) || err == nil && got != (tenant.OwnHost{Host: "shop.acme.com", Tenant: "acme.com", Target: "as.example.com", Path: "/shop"}) {
				t.Errorf("%T: %q, %q: %v, %v", s, name, target, got, err)
			}
		}
	}
	f("Acme.com", "as.example.com/shop/", nil)
	f("acme.com", "as.example.com/shop other", tenant.ErrInvalidResponse)
	f("acme.com", "", tenant.ErrInvalidResponse)
	f("/", "as.example.com", tenant.ErrInvalidResponse)
	null := &sqlSource{db: sql.OpenDB(oneRow{"acme.com", nil})}
	defer null.Close()
	if _, err := null.LookupHost(t.Context(), "shop.acme.com"); !errors.Is(err, tenant.ErrInvalidResponse) {
		t.Errorf("NULL: %v", err)
	}
	if _, err := service.LookupHost(context.Background(), "other.com"); !errors.Is(err, tenant.ErrNotFound) {
		t.Error(err)
	}
}

// TestResponseMistakes: the error says what the service must send instead.
func TestResponseMistakes(t *testing.T) {
	for body, want := range map[string]string{`{"id": 1, "active": 1}`: "its active is a JSON number; expected", `{"id": 1, "name": "Acme Inc."}`: `or no field "name"`} {
		if _, err := parseEntry("acme", []byte(body)); !errors.Is(err, tenant.ErrInvalidResponse) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", body, err)
		}
	}
}

// TestIDsInOtherEncodings: encoding/json makes the same text of different ones.
func TestIDsInOtherEncodings(t *testing.T) {
	for id, isValid := range map[string]bool{"müller": true, "m\xfcller": false, `m\udcfcller`: false} {
		if e, err := parseEntry("acme", []byte(`{"id": "`+id+`"}`)); (err == nil) != isValid {
			t.Errorf("%q becomes %q, %v", id, e.TextID, err)
		}
	}
}

// twoOwners is a database in which two tenants have each host.
type twoOwners struct {
	oneRow
	names []string
}

func (o *twoOwners) Connect(context.Context) (driver.Conn, error) { return o, nil }
func (o *twoOwners) Prepare(string) (driver.Stmt, error)          { return o, nil }
func (o *twoOwners) Query([]driver.Value) (driver.Rows, error)    { return o, nil }

func (o *twoOwners) Next(to []driver.Value) error {
	if len(o.names) == 0 {
		return io.EOF
	}
	to[0], to[1], o.names = o.names[0], "as.example.com", o.names[1:]
	return nil
}

// TestHostOfSeveralTenants: without an order, any change of the table could give the host to the other tenant.
func TestHostOfSeveralTenants(t *testing.T) {
	f := func(query string, want error, names ...string) {
		t.Helper()
		d := &sqlSource{db: sql.OpenDB(&twoOwners{make(oneRow, 2), names}), hostsQuery: query}
		defer d.Close()
		if h, err := d.LookupHost(t.Context(), "shop.acme.com"); !errors.Is(err, want) || err == nil && h.Tenant != "acme" {
			t.Errorf("%+v, %v", h, err)
		}
	}
	const query = "SELECT name, target FROM h WHERE host = ?"
	f(query, tenant.ErrInvalidResponse, "acme", "acme", "bolt")
	f(query, nil, "acme", "Acme")
	f(query+" order\n  by created", nil, "acme", "bolt")
}
