package tenants

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"testing"

	"jetway/test/harness"
)

// TestStatesAndPlaces changes the entry of a tenant in a directory, and gives it states.
func TestStatesAndPlaces(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var entries sync.Map
	entries.Store("zed", `{"id": 2, "domain": "zed.com", "state": "Texas"}`)
	directory := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if entry, ok := entries.Load(path.Base(r.URL.Path)); ok {
			io.WriteString(w, entry.(string))
		} else {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(directory.Close)
	c := startCells(t, cellOptions{sites: []string{"", ""}, tenants: "  states: {suspended: {status: 402, message: Please pay.}}\n",
		directory: `{http: {url: "` + directory.URL + `/{tenant}"}, domain_column: cell, state_column: status, timeout: 10s}`})
	both := func(method string, status int, has string, header ...string) {
		t.Helper()
		for i := range c.lbs {
			c.expect(c.send(i, method, "/t/acme/", header...), status, has)
		}
	}
	f := func(entry, method string, status int, has string) {
		t.Helper()
		entries.Store("acme", entry)
		c.run(0, 0, "up to date on 2 load balancers", "tenants", "refresh", "acme")
		both(method, status, has)
	}
	both("GET", 200, "a")
	f(`{"id": 1, "cell": "b"}`, "POST", 200, "b")
	f(`{"id": 1, "cell": "c"}`, "GET", 503, "unknown_domain")
	f(`{"id": 1, "cell": null, "status": "suspended"}`, "GET", 402, "Please pay.")
	f(`{"id": 1, "cell": "b", "status": "read-only"}`, "POST", 503, "tenant_read_only")
	both("GET", 200, "b")
	both("GET", 503, "tenant_read_only", "Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
	entries.Store("acme", `{"id": 1, "status": "frozen"}`)
	c.run(0, 1, `"frozen" is not a state`, "tenants", "refresh", "acme")
	both("GET", 200, "b")
	entries.Store("acme", `{"id": 1, "cell": "b", "status": "read-only"}`)

	c.run(1, 0, "is suspended", "tenants", "state", "acme", "suspended", "--status", "423", "--message", `<b>"Locked"</b>`)
	both("GET", 423, "&lt;b&gt;", "Accept", "text/html")
	both("GET", 423, `\"Locked\"`, "Accept", "application/json")
	c.run(0, 0, "suspended, by an operator", "explain", "GET", "http://app.test/t/acme/")
	c.run(0, 0, "the directory says read-only", "tenants", "state", "acme", "active", "--service", "app")
	both("GET", 200, "b")
	c.run(0, 1, "not in the directory", "tenants", "state", "acem", "maintenance")

	c.run(0, 0, "a/a is draining", "drain", "--zone", "z1")
	harness.Eventually(t, "the peer drains the zone", func() bool {
		_, text := c.lbs[1].Get("/api/v1/members/a")
		return strings.Contains(text, "drained zone z1")
	})
	c.run(1, 0, "a/a is up", "undrain", "--zone", "z1")
	c.run(0, 1, "expected z1 or z2", "drain", "--zone", "z3")
}

// TestResidency: tenants that are bound to eu never reach a member at us, whatever happens to eu.
func TestResidency(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	c := startCells(t, cellOptions{sites: []string{"eu", "us"}, tenants: "  plans: {gold: {}}\n  residency: [{sites: [eu], plans: [gold]}]\n"})
	f := func(lb int, name string, status int, site string) {
		t.Helper()
		for range 10 {
			if got := c.send(lb, "POST", "/t/"+name+"/"); got.status != status || got.header.Get("X-Site") != site {
				t.Fatalf("%s at lb%d: %v, want %d at %q", name, lb, got, status, site)
			}
		}
	}
	f(0, "zed", 200, "at-eu")
	f(1, "zed", 200, "at-eu")
	f(1, "acme", 200, "at-us")
	c.run(1, 0, "the tenant is bound to other sites", "explain", "GET", "http://app.test/t/zed/")
	c.run(0, 0, "", "site", "drain", "eu")
	harness.Eventually(t, "others leave", func() bool { return c.send(0, "GET", "/t/acme/").header.Get("X-Site") == "at-us" })
	f(0, "zed", 200, "at-eu")
	f(1, "zed", 200, "at-eu")
	c.run(0, 0, "", "site", "undrain", "eu")
	c.run(0, 0, "", "drain", "a")
	f(0, "acme", 200, "at-us")
	f(0, "zed", 503, "")
	f(1, "zed", 503, "")
	c.lbs[0].Kill()
	c.expect(c.send(1, "GET", "/t/zed/"), 503, "wrong_site")
}
