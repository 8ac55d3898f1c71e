package cli

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestDryRunOfReloadBlamesOnlyCheckedFiles: a token without the right says nothing about the configuration.
func TestDryRunOfReloadBlamesOnlyCheckedFiles(t *testing.T) {
	f := func(status int, want string) {
		t.Helper()
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			io.WriteString(w, `{"error": "why"}`)
		}))
		defer s.Close()
		var out, errs bytes.Buffer
		if code := execute([]string{"reload", "--dry-run", "--admin", s.URL}, &out, &errs); code != 1 || !strings.Contains(errs.String(), want) {
			t.Errorf("status %d: exit code %d, %s", status, code, &errs)
		}
	}
	f(http.StatusUnprocessableEntity, "the configuration has problems:\nwhy")
	f(http.StatusForbidden, "the configuration was not checked:\nwhy")
	f(http.StatusUnauthorized, "the configuration was not checked:\nwhy")
}

func TestReloadAtLoginPage(t *testing.T) {
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<p>Please log in") }))
	defer page.Close()
	var said strings.Builder
	if code := execute([]string{"reload", "--admin", page.URL}, &said, &said); code != exitFailure || !strings.Contains(said.String(), "may not be the admin API") {
		t.Errorf("exit code %d: %s", code, &said)
	}
}
