package daemon

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/app/config"
	"jetway/test/harness"
)

// TestOnlyCachedHostIsMissing: it ends if the directory still has tenants. Otherwise it stays, and operators are told.
func TestOnlyCachedHostIsMissing(t *testing.T) {
	f := func(missing string, stays bool) {
		t.Helper()
		var isMissing atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isMissing.Load() && strings.HasPrefix(r.URL.Path, missing) {
				w.WriteHeader(http.StatusNotFound)
			}
			io.WriteString(w, `{"id": 1, "tenant": "acme", "target": "acme.app.test"}`)
		}))
		defer server.Close()
		path := filepath.Join(t.TempDir(), "lb.conf")
		os.WriteFile(path, []byte(`{tenants: {identify: [{host: "{tenant}.app.test"}], directory: {http: {url: "`+server.URL+`/t/{tenant}",
hosts_url: "`+server.URL+`/h/{host}"}}}, services: {app: {hosts: ["*.app.test"], members: ["192.0.2.2:80"]}}}`), 0o600)
		cfg, err := config.Load(path)
		if err != nil {
			t.Fatal(err)
		}
		lb, err := newOffline(cfg)
		if err != nil {
			t.Fatal(err)
		}
		u := lb.tenants.current()
		if err := errors.Join(u.cache.Refresh(t.Context(), "acme"), u.hostCache.Refresh(t.Context(), "own.test")); err != nil {
			t.Fatal(err)
		}
		isMissing.Store(true)
		go u.hostCache.Run(t.Context())
		u.hostCache.Lookup([]byte("own.test"), time.Now().Add(time.Hour).UnixNano())
		harness.Eventually(t, "the refresh", func() bool {
			s := u.hostCache.Status()
			return s.Known == 0 || s.RefreshFailures > 0
		})
		if known, warnings := u.hostCache.Status().Known, u.warnings(lb.router.Table().Tenants()); (known > 0) != stays || (len(warnings) > 0) != stays {
			t.Errorf("without %s: %d hosts, warnings %v", missing, known, warnings)
		}
	}
	f("/h/", false)
	f("/", true)
}
