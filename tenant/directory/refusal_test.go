package directory

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"jetway/tenant"
)

// TestOddValuesStopNoLookup: also if the cache has nothing yet with which to test the service.
func TestOddValuesStopNoLookup(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before, _, isOdd := strings.Cut(r.URL.Path[1:], "-")
		if status, _ := strconv.Atoi(before); isOdd && status == 0 {
			panic(http.ErrAbortHandler)
		} else if isOdd {
			w.WriteHeader(status)
		}
		fmt.Fprint(w, `{"id": 1, "tenant": "acme", "target": "app.test"}`)
	}))
	defer server.Close()
	cfg := tenant.CacheConfig{TTL: time.Hour, NegativeTTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 1}
	s, err := openHTTP(HTTP{URL: server.URL + "/{tenant}", HostsURL: server.URL + "/{host}"}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, status := range []int{0, 401, 429, 500, 502, 503} {
		for kind, c := range map[string]*tenant.Cache{"names": tenant.NewCache(cfg, s, nil), "hosts": tenant.NewCache(cfg, new(tenant.OwnHosts).Source(s), nil),
			"IDs": tenant.NewAliasCache(cfg, s.aliasSource(server.URL+"/{id}", idPlaceholder), nil).Cache()} {
			for _, good := range []string{"a.test", "b.test"} {
				for i := range 7 {
					c.Fetch(fmt.Appendf(nil, "%d-%d%s", status, i, good), 1)
				}
				if _, outcome := c.Fetch([]byte(good), 2); outcome != tenant.Known {
					t.Errorf("%s with %d: %s is %v", kind, status, good, outcome)
				}
			}
		}
	}
}

func TestErrorOfAValue(t *testing.T) {
	for _, e := range []*pgconn.PgError{{Code: "22023"}, {Code: "P0001"}, {Code: "57P01"}, {Code: "42P01"}} {
		if got := errors.Is(forValue(e, "common"), tenant.ErrRefusedName); got != (e.Code == "22023" || e.Code == "P0001") {
			t.Errorf("%s: %v", e.Code, got)
		}
	}
}

func TestErrorHasNoQuery(t *testing.T) {
	s, err := openHTTP(HTTP{URL: "http://127.0.0.1:1/{tenant}?key=hunter2"}, tenant.CacheConfig{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	s.client.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	if _, err := s.Lookup(t.Context(), "acme"); err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "/acme") {
		t.Errorf("got %v", err)
	}
}
