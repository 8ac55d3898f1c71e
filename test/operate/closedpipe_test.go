package operate

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestChangeOnClosedPipe: the change is made, and the exit code says so.
func TestChangeOnClosedPipe(t *testing.T) {
	t.Parallel()
	var changes atomic.Int64
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			changes.Add(1)
		}
		io.WriteString(w, "{}")
	}))
	defer api.Close()
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	reader.Close()
	defer writer.Close()
	for _, args := range [][]string{{"maintenance", "on", "shop"}, {"upgrade"}} {
		cmd := exec.Command(harness.Binary(t), append(args, "--admin", api.URL)...)
		cmd.Stdout = writer
		if err := cmd.Run(); err != nil || changes.Swap(0) != 1 {
			t.Errorf("%s: %v", args, err)
		}
	}
}
