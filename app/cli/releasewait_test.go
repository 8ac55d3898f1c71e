package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestWaitIsForOneRelease: after a partition, another one with the same number can have replaced it.
func TestWaitIsForOneRelease(t *testing.T) {
	for finished, want := range map[string]int{"v2": 0, "v3": 1} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			to, state := "v2", "running"
			if r.Method == http.MethodGet {
				to, state = finished, "finished"
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"schema_version": 1, "releases": [{"service": "shop", "number": 1, "to": %q, "state": %q}]}`, to, state)
		}))
		var errs strings.Builder
		if got := execute(strings.Fields("release start shop --to v2 --steps 100 --wait -o json --admin "+server.URL), io.Discard, &errs); got != want {
			t.Errorf("%s is finished: exit code %d, want %d: %s", finished, got, want, &errs)
		}
		server.Close()
	}
}
