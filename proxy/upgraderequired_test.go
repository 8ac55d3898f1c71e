package proxy_test

import (
	"net/http"
	"testing"
)

// TestUpgradeRequired: status 426 says nothing without its Upgrade header. HTTP/2 and HTTP/3 forbid that header.
func TestUpgradeRequired(t *testing.T) {
	t.Parallel()
	p := plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Upgrade", "websocket"); r.URL.Path == "/socket" {
			w.WriteHeader(http.StatusUpgradeRequired)
		}
	}}
	s := start(t, p)
	s.want("GET app.test/socket", "426", "Connection: Upgrade", "Upgrade: websocket")
	s.want("GET app.test/", "200", "!Upgrade")
	p.http3 = true
	start(t, p).want("GET app.test/socket", "426", "!websocket", "!onnection")
}
