package certificates

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestCheckOfMovedHost: a check brings a host from an HTTP directory up to date in all load balancers.
func TestCheckOfMovedHost(t *testing.T) {
	in := enterInternet(t)
	if in == nil {
		return
	}
	var owner atomic.Value
	owner.Store("rival")
	in.serve("127.0.0.1:7100", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hosts/shop.acme.test" {
			fmt.Fprintf(w, `{"tenant": %q, "target": "%[1]s.app.example.com"}`, owner.Load())
		} else if id := slices.Index([]string{"/acme", "/rival"}, r.URL.Path); id >= 0 {
			fmt.Fprintf(w, `{"id": %d}`, id+1)
		} else {
			http.NotFound(w, r)
		}
	})
	var both [2]*harness.Jetway
	for i, n := range harness.NewPeers(t, 2).Nodes {
		both[i] = n.Start(in.config(i+1, "", `directory: {timeout: 10s,
    http: {url: "http://127.0.0.1:7100/{tenant}", hosts_url: "http://127.0.0.1:7100/hosts/{host}"}}`),
			harness.WithFile("pebble.pem", in.pebble.CA), harness.Unready()).Jetway
	}
	has := func(j *harness.Jetway, name string) bool {
		_, status := call[struct{}](t, j, "GET", "/tenants/"+name+"/hosts/shop.acme.test", "")
		return status == 200
	}
	for _, j := range both {
		harness.Eventually(t, "it has cached the host", func() bool { return strings.Contains(j.Log(), `"message":"ready"`) && has(j, "rival") })
	}
	owner.Store("acme")
	harness.Eventually(t, "both have the new owner", func() bool {
		call[struct{}](t, both[0], "POST", "/tenants/acme/hosts/shop.acme.test/check", "")
		return has(both[0], "acme") && has(both[1], "acme")
	})
}
