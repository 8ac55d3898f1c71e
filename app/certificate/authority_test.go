package certificate

import (
	"context"
	"encoding/pem"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/test/harness"
)

// TestSilentConnection: a connection that has not responded is not used again, also if the authority offers HTTP/2.
func TestSilentConnection(t *testing.T) {
	server, failOver := harness.NewFailoverServer(t, func(http.ResponseWriter, *http.Request) {})
	server.EnableHTTP2 = true
	server.StartTLS()
	cfg := &Config{CAFile: filepath.Join(t.TempDir(), "ca.pem")}
	if err := os.WriteFile(cfg.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := newAuthority(cfg)
	if err != nil {
		t.Fatal(err)
	}
	f := func(limit time.Duration, works bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL, nil)
		res, err := a.client.(*acme.Client).HTTPClient.Do(req)
		if err == nil {
			res.Body.Close()
		}
		if (err == nil) != works {
			t.Fatalf("the error is %v", err)
		}
	}
	f(harness.ClientTimeout, true)
	failOver()
	f(20*time.Millisecond, false)
	f(harness.ClientTimeout, true)
}
