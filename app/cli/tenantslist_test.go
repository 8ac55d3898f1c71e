package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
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
