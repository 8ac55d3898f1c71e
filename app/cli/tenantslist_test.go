package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestListWhileFileIsInvalid: a mistake in another section does not hide the tenants of the running Jetway.
func TestListWhileFileIsInvalid(t *testing.T) {
	var file atomic.Value
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"config_file": %q, "matching": 1, "tenants": [{"name": "acme", "id": 1, "active": true}]}`, file.Load())
	}))
	defer s.Close()
	conf := writeConf(t, strings.Replace(goodConf, "127.0.0.1:1", s.Listener.Addr().String(), 1)+"  bad: {hots: 1}\ntenants: {identify: [{query: t}], directory: {store: true}}\n")
	file.Store(conf)
	var out, errs strings.Builder
	if code := execute([]string{"tenants", "list", "-c", conf}, &out, &errs); code != 0 || !strings.Contains(out.String(), "acme") {
		t.Errorf("exit code %d: %s%s", code, &out, &errs)
	}
}

// TestShowWhileDirectoryIsDown: a tenant that could not be looked up can be suspended, or not exist.
func TestShowWhileDirectoryIsDown(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, `{"name": "acme", "state": "failed", "domains": [{"service": "app", "host": "*.example.com", "domain": "app"}]}`)
	}))
	defer s.Close()
	var out, errs strings.Builder
	code := execute([]string{"tenants", "show", "acme", "--admin", s.Listener.Addr().String()}, &out, &errs)
	if code != 0 || strings.Contains(out.String(), "active") || !strings.Contains(errs.String(), "the directory is unavailable") {
		t.Errorf("exit code %d: %s%s", code, &out, &errs)
	}
}

// TestListWhileReloadWaits: the list is that of the file, which need not be in use.
func TestListWhileReloadWaits(t *testing.T) {
	f := func(lastReload string, warns bool) {
		t.Helper()
		var file atomic.Value
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"config_file": %q, "last_reload": %s}`, file.Load(), lastReload)
		}))
		defer s.Close()
		conf := writeConf(t, strings.Replace(goodConf, "127.0.0.1:1", s.Listener.Addr().String(), 1)+"tenants: {identify: [{query: t}], directory: {file: tenants.csv}}\n")
		file.Store(conf)
		if err := os.WriteFile(filepath.Join(filepath.Dir(conf), "tenants.csv"), []byte("acme,1\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		var out, errs strings.Builder
		code := execute([]string{"tenants", "list", "-c", conf}, &out, &errs)
		if code != 0 || !strings.Contains(out.String(), "acme") || strings.Contains(errs.String(), "has not loaded") != warns {
			t.Errorf("%s: exit code %d: %s%s", lastReload, code, &out, &errs)
		}
	}
	f(`{"ok": true}`, false)
	f(`{"ok": false}`, true)
	f(`{"ok": true, "waiting": "it removes a domain"}`, true)
}
