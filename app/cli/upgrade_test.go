package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestUpgradeWithoutResponse: the old process can crash after the new one has taken over.
func TestUpgradeWithoutResponse(t *testing.T) {
	t.Setenv("JETWAY_ADMIN_TOKEN", "none") // so that the command looks for no admin socket
	f := func(response, want string) {
		t.Helper()
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if response == "" {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(http.StatusConflict)
			io.WriteString(w, response)
		}))
		defer s.Close()
		c := upgradeCommand()
		c.SetArgs([]string{"--admin", s.URL})
		c.SetOut(io.Discard)
		c.SetErr(io.Discard)
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	f("", "may have taken over or not")
	f(`{"error": "the program does not work"}`, "nothing has changed")
}
