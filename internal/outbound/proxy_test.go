package outbound

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// TestRefusedTunnel: the error names the proxy and its status, but not its password.
func TestRefusedTunnel(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer proxy.Close()
	address, transport := proxy.Listener.Addr().String(), NewTransport(nil)
	transport.Proxy = http.ProxyURL(&url.URL{Scheme: "http", User: url.UserPassword("ann", "hidden"), Host: address})
	_, err := (&http.Client{Transport: transport}).Get("https://service.test")
	if !IsOfProxy(err) || !strings.HasSuffix(err.Error(), "the proxy "+address+` responded with "403 Forbidden"`) || strings.Contains(err.Error(), "hidden") {
		t.Error(err)
	}
}
