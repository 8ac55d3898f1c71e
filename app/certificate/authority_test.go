package certificate

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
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

// TestRevokeAtPeerThatIsBehind: the certificate that clients get is revoked, also if it arrives only during the command.
func TestRevokeAtPeerThatIsBehind(t *testing.T) {
	const host = "shop.example.com"
	m, old, next := newManager(nil, nil, nil), issue(t, host, 30), issue(t, host, 90)
	var revocations atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Replay-Nonce", "n")
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path != "/revoke" {
			fmt.Fprintf(w, `{"newNonce": "http://%s/n", "newOrder": "http://%[1]s/o", "revokeCert": "http://%[1]s/revoke"}`, r.Host)
		} else if revocations.Add(1) == 1 {
			m.store.update(host, func(r *record) { r.Issued = next })
		}
	}))
	defer server.Close()
	old.Directory, next.Directory = server.URL, server.URL
	m.settings.Store(&settings{Config: &Config{}})
	m.store.update(host, func(r *record) { r.OnDemand, r.Issued = true, old })
	err := m.Revoke(t.Context(), host)
	if i := m.store.get(host).Issued; err != nil || revocations.Load() != 2 || i.der != next.der || !i.Revoked {
		t.Errorf("%d revocations, the one in use is revoked: %t, error: %v", revocations.Load(), i.Revoked, err)
	}
}
