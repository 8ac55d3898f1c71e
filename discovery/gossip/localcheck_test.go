package gossip

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestLocalCheckWithLargeHeaders(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", strings.Repeat("a", 100<<10))
	}))
	defer app.Close()
	check := LocalCheck{Type: "http", Host: "127.0.0.1", Port: uint16(app.Listener.Addr().(*net.TCPAddr).Port), Path: "/", Timeout: harness.ClientTimeout}
	if err := check.runOnce(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestLocalCheckKeepsItsPath(t *testing.T) {
	const path = "/aliveness//%2F?a=%20"
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.RequestURI != path {
			t.Errorf("it asks for %s", r.RequestURI)
		}
	}))
	defer app.Close()
	check := LocalCheck{Type: "http", Host: "127.0.0.1", Port: uint16(app.Listener.Addr().(*net.TCPAddr).Port), Path: path, Timeout: harness.ClientTimeout}
	if err := check.runOnce(t.Context()); err != nil {
		t.Error(err)
	}
}
