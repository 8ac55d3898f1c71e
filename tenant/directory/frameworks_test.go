package directory

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"jetway/tenant"
)

func serviceOf(t *testing.T, respond http.HandlerFunc) *httpSource {
	server := httptest.NewServer(respond)
	t.Cleanup(server.Close)
	s, err := openHTTP(HTTP{URL: server.URL + "/?name={tenant}"}, tenant.CacheConfig{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// With a second name, a client would get the tenant's ID without the guards of its name.
func TestFormatIsNoPartOfAName(t *testing.T) {
	s := serviceOf(t, func(w http.ResponseWriter, r *http.Request) {
		id := map[string]int{"acme": 1, "acme.json": 1, "bolt": 2, "bolt.json": 3, "cold.json": 4}[r.FormValue("name")]
		if id == 0 {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintf(w, `{"id": %d}`, id)
	})
	for name, want := range map[string]error{"acme": nil, "acme.json": tenant.ErrNotFound, "bolt.json": nil, "cold.json": nil} {
		if _, err := s.Lookup(t.Context(), name); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
	}
}

func TestResponsesForADeletedKey(t *testing.T) {
	s := serviceOf(t, func(w http.ResponseWriter, r *http.Request) {
		code, body, _ := strings.Cut(r.FormValue("name"), " ")
		status, _ := strconv.Atoi(code)
		w.WriteHeader(status)
		fmt.Fprintln(w, body)
	})
	f := func(want error, responses ...string) {
		t.Helper()
		for _, response := range responses {
			if _, err := s.aliasSource(s.url, tenantPlaceholder)(t.Context(), response); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", response, err, want)
			}
		}
	}
	f(nil, `200 {"tenant": "acme"}`)
	f(tenant.ErrNotFound, "204", "404", "410", "200 null", "200 []", "200 [\n]\n", `200 {"tenant": null}`)
	f(tenant.ErrInvalidResponse, "200", "200 <html>", `200 {"error": "down"}`, `200 [{"tenant": "acme"}]`)
}
