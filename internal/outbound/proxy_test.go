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

func TestCheckProxies(t *testing.T) {
	f := func(value string, isGood bool) {
		t.Helper()
		for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"} {
			err := CheckProxies(func(asked string) string { return map[string]string{name: value}[asked] })
			if (err == nil) != isGood || err != nil && (!strings.HasPrefix(err.Error(), name) || strings.Contains(err.Error(), "den")) {
				t.Errorf("%s=%s: %v", name, value, err)
			}
		}
	}
	f("", true)
	f("proxy:3128", true)
	f("socks5://[::1]:1080", true)
	f("http://ann@corp:hid%23den@proxy:3128/", true)
	f("http://ann:hid%zden@proxy:3128", false) // net/http would use no proxy
	f("http://ann:hid#den@proxy:3128", false)  // it would use the host "http"
	f("http://ann:12/den@proxy:3128", false)   // and here the host "ann"
	f("http://proxy:3128 ", false)
}
