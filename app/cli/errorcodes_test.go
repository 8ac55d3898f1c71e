package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/internal/problem"
	"jetway/test/harness"
)

// TestErrorsCountByCode: commands do the same whatever the text of an error is.
func TestErrorsCountByCode(t *testing.T) {
	harness.Thorough(t)
	f := func(command string, status int, code problem.Code, text, want string) {
		t.Helper()
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			json.NewEncoder(w).Encode(admin.ErrorResponse{Error: text, Code: code})
		}))
		defer api.Close()
		var out strings.Builder
		if execute(append(strings.Fields(command), "--admin", api.URL), &out, &out); !strings.Contains(out.String(), want) {
			t.Errorf("jetway %s says %q, want %q", command, &out, want)
		}
	}
	t.Setenv("JETWAY_ADMIN_TOKEN", "none") // so that commands look for no admin socket
	both := func(command string, status int, code problem.Code, usualText, want string) {
		t.Helper()
		f(command, status, code, "other words", want)
		f(command, status, problem.Invalid, usualText, usualText)
	}
	both("status", 404, problem.UnknownEndpoint, "no such endpoint; see the list", "is an older version")
	both("site drain eu", 404, problem.UnknownMember, `cannot find member "x": no such member; see "jetway members"`, `is not at site "eu"`)
}

func TestNoTableWithoutRows(t *testing.T) {
	t.Setenv("JETWAY_ADMIN_TOKEN", "none") // so that commands look for no admin socket
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`{"name": "acme", "state": "known"}`))
	}))
	defer api.Close()
	for command, want := range map[string]string{"peers": "no peer is connected\n", "tenants show acme": "acme  known\n"} {
		var out strings.Builder
		if execute(append(strings.Fields(command), "--admin", api.URL), &out, &out); out.String() != want {
			t.Errorf("jetway %s says %q, want %q", command, &out, want)
		}
	}
}
