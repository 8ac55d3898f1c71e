package directory

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"jetway/tenant"
)

// TestOddIDIsNoOutage: only errors that are neither of the two count towards an outage.
func TestOddIDIsNoOutage(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.WriteHeader(status)
	}))
	defer server.Close()
	s, err := openHTTP(HTTP{URL: server.URL + "/{tenant}"}, tenant.CacheConfig{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for status, want := range map[int]string{400: "true false", 422: "true false", 403: "false true", 414: "false true", 500: "false true", 401: "false true", 503: "false true"} {
		_, err := s.aliasSource(server.URL+"/{id}", idPlaceholder)(t.Context(), fmt.Sprint(status))
		if got := fmt.Sprint(errors.Is(err, tenant.ErrNotFound), errors.Is(err, tenant.ErrInvalidResponse)); got != want {
			t.Errorf("%d is %v", status, err)
		}
	}
}

func TestWrongValue(t *testing.T) {
	f := func(err error, value string, want bool) {
		t.Helper()
		if isWrongValue(err, value) != want {
			t.Errorf("%v for %q: want %v", err, value, want)
		}
	}
	long := strings.Repeat("x", 200)
	f(&pgconn.PgError{Code: "22P02", Message: `invalid input syntax for type uuid: "common"`}, "common", true)
	f(&pgconn.PgError{Code: "22P02", Message: "syntaxe en entrée invalide pour le type uuid : « common »"}, "common", true)
	f(&pgconn.PgError{Code: "22P02", Message: `invalid input syntax for type uuid: "in a row"`}, "uuid", false)
	f(&pgconn.PgError{Code: "42P01", Message: `relation "tenants" does not exist`}, "tenants", false)
	f(&mysql.MySQLError{Number: 1411, Message: "Incorrect string value: '" + long[:128] + "' for function uuid_to_bin"}, long, true)
	f(nil, "common", false)
}

func TestRefusedNameLeavesDirectoryUp(t *testing.T) {
	for _, status := range []int{400, 401, 403, 414, 422, 500, 502} {
		var isBroken atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/odd") || isBroken.Load() {
				w.WriteHeader(status)
			}
			fmt.Fprint(w, `{"id": 1}`)
		}))
		defer server.Close()
		cfg := tenant.CacheConfig{TTL: time.Hour, NegativeTTL: time.Hour, Timeout: 10 * time.Second, Entries: 1000, Concurrency: 1}
		s, err := openHTTP(HTTP{URL: server.URL + "/{tenant}"}, cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		c := tenant.NewCache(cfg, s, nil)
		for i, name := range strings.Fields("acme odd1 odd2 odd3 odd4 odd5 odd6 odd7 odd8 odd9 beta") {
			if _, outcome := c.Fetch([]byte(name), uint64(i)); (outcome == tenant.Known) == strings.HasPrefix(name, "odd") {
				t.Errorf("%d: %s is %v: %+v", status, name, outcome, c.Status())
			}
			if !c.Status().Up && status != 401 && status != 502 {
				t.Errorf("%d: it is down after %s", status, name)
			}
		}
		isBroken.Store(true)
		for i := range 6 {
			c.Fetch(fmt.Append(nil, "new", i), 1)
		}
		if c.Status().Up {
			t.Errorf("%d for all names is no outage", status)
		}
	}
}
