package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
)

// TestCutoverInDoubtIsAborted: a process that has ended meanwhile may have left the tenant paused. A refusal has changed nothing.
func TestCutoverInDoubtIsAborted(t *testing.T) {
	for status, want := range map[int]bool{http.StatusServiceUnavailable: true, http.StatusConflict: false} {
		var isAborted atomic.Bool
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch path.Base(r.URL.Path) {
			case "cutover":
				w.WriteHeader(status)
				io.WriteString(w, `{"error": "the cause"}`)
			case "abort":
				isAborted.Store(true)
				fallthrough
			default:
				io.WriteString(w, "{}")
			}
		}))
		var said strings.Builder
		code := execute([]string{"move", "acme", "--to", "new", "--admin", api.URL, "--cutover", "--", "true"}, io.Discard, &said)
		if api.Close(); code == exitOK || isAborted.Load() != want || !strings.Contains(said.String(), "the cause") {
			t.Errorf("after %d: exit code %d, aborted: %t; %s", status, code, isAborted.Load(), &said)
		}
	}
}
