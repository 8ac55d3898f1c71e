package signup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

func TestConsentEndsWithTargetOfHost(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	login := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.Header.Get("X-Forwarded-Routed-Uri"), "/site") {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer login.Close()
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "domains: {", fmt.Sprintf("forward_auth: {url: %q, cache: 1h}, domains: {", login.URL), 1))
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "add", "acme", "--hosts", "www.acme.test=acme.app.test/site")
	contains(t, b.get("www.acme.test", ""), "shared acme")
	b.mustRun(t, "tenants", "set", "acme", "--hosts", "www.acme.test=acme.app.test/admin")
	contains(t, b.get("www.acme.test", ""), "403")
}

// TestOwnHostBelowNewWildcard: it is only lost where the new service does not find its tenant.
func TestOwnHostBelowNewWildcard(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme", "--hosts", "acme.eu.test=acme.app.test")
	f := func(more string, isTaken bool) {
		t.Helper()
		b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "services:\n",
			"services:\n  eu: {hosts: ['*.eu.test'], members: [127.0.0.1:1], identify: [{host: '{tenant}.eu.test'}]}\n"+more, 1))
		b.mustRun(t, "reload")
		if status := b.must(t, "GET", "/overview", "").text; strings.Contains(status, "takes the own host acme.eu.test from tenant acme") != isTaken {
			t.Errorf("with %q: %s", more, status)
		}
	}
	f("", false)
	f("  api: {hosts: ['*.eu.test/api'], members: [127.0.0.1:1], identify: []}\n", true)
	contains(t, b.call("POST", "/tenants/acme/hosts/acme.eu.test/check", "").Error, "the configuration has that")
}

func TestFreedNameKeepsItsRule(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "domains: {", "rules: [{headers: {Host: acme.app.test}, domain: private}], domains: {", 1))
	b.mustRun(t, "reload")
	const note = "still chooses servers by the name acme"
	b.mustRun(t, "tenants", "add", "acme")
	contains(t, b.must(t, "PATCH", "/tenants/acme", `{"name": "zed"}`).text, note)
	b.mustRun(t, "tenants", "add", "acme")
	contains(t, b.must(t, "DELETE", "/tenants/acme", "").text, note)
}

func TestExplainNamesTargetOfOwnHost(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme", "--hosts", "www.acme.test=acme.app.test/site")
	contains(t, b.mustRun(t, "explain", "GET", "http://www.acme.test/"), "is an own host, whose target acme.app.test/site matches")
}

// TestLoserOfHostIsTold: both tenants have got it while their load balancers could not reach each other.
func TestLoserOfHostIsTold(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all, names := start(t, 2, options{}), []string{"acme", "bolt"}
	link := func(state harness.Link) { all[0].Cut(state, all[1].Node) }
	for _, name := range names {
		all[0].mustRun(t, "tenants", "add", name)
	}
	link(harness.Closed)
	for i, name := range names {
		harness.Eventually(t, name+" gets the host", func() bool { return all[i].call("PUT", "/tenants/"+name+"/hosts/shop.test", "").status/100 == 2 })
	}
	link(harness.Open)
	settle(t, all...)
	owner := all[0].get("shop.test", "")
	for _, name := range names {
		if r := all[0].call("PUT", "/tenants/"+name+"/hosts/shop.test", ""); (r.status == 409) == strings.Contains(owner, name) {
			t.Errorf("the host leads to %q, and %s gets %d", owner, name, r.status)
		}
	}
}

func TestCheckNamesTakenHostOfInactiveTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.must(t, "POST", "/tenants", `{"name": "acme", "active": false, "hosts": [{"host": "shop.test"}]}`)
	b.WriteFile(t, "new.conf", strings.Replace(b.conf, "services:\n", "services:\n  shop: {hosts: [shop.test], members: [127.0.0.1:1]}\n", 1))
	contains(t, b.mustRun(t, "check", "-c", "new.conf", "--against", "live"), "no longer reach their tenant: shop.test of acme")
}

func TestCheckOfHostNamesFailedLookup(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	var isDown atomic.Bool
	directory := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isDown.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, `{"id": 1, "tenant": "acme", "target": "acme.app.test"}`)
	}))
	defer directory.Close()
	b := start(t, 1, options{directory: fmt.Sprintf("timeout: 10s, http: {url: '%s/{tenant}', hosts_url: '%[1]s/hosts/{host}', keys_url: '%[1]s/keys/{sha256}'}", directory.URL)})[0]
	contains(t, b.get("shop.test", ""), "shared acme")
	isDown.Store(true)
	contains(t, b.call("POST", "/tenants/bolt/hosts/shop.test/check", "").Error, "has no host", "could not look the host up")
}

func TestRemovalTellsOfGuard(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "core")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "app: {", `app: {rules: [{headers: {Host: core.app.test}, respond: 403}], `, 1))
	b.mustRun(t, "reload")
	contains(t, b.call("DELETE", "/tenants/core", "").text, "still has a guard for the name core")
}
