package credentials

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestNameChangesHands: what was said of a name ends with its tenant, and what is shown of a tenant follows its name.
func TestNameChangesHands(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var loggedOut atomic.Bool
	var asked, version atomic.Int64
	i := startIssuer(t)
	_, login := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		if w.Header().Set("X-Org", "acme"); loggedOut.Load() {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	pages, _ := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=600")
		fmt.Fprint(w, "version ", version.Load())
	}))
	s := start(t, fmt.Sprint("api next bylogin byhost pages:", pages), fmt.Sprintf(`
  directory: {store: true}
  unknown: default
  identify: [{jwt: {issuer: %q, audience: api, claim: org}}, {host: "{tenant}.app.test"}, {host: "{tenant}.pages.test"}]
services:
  defaults: {credential: optional}
  api: {hosts: [api.test], domains: {api: {}, next: {tenant_range: none}}}
  bylogin: {hosts: [app.test], forward_auth: {url: %q, tenant_header: X-Org, cache: 1h}, domains: {bylogin: {}}}
  byhost: {hosts: ["*.app.test"], forward_auth: {url: %[2]q, cache: 1h}, domains: {byhost: {}}}
  pages: {hosts: ["*.pages.test"], cache: true, domains: {pages: {}}}
`, i.URL, login.URL))
	run := func(line string) string {
		t.Helper()
		out, ok := command(t, s.Jetway, "", strings.Fields(line)...)
		if !ok {
			t.Fatalf("%s: %s", line, out)
		}
		return out
	}
	logins := func(status int) {
		t.Helper()
		s.expect(t, "GET app.test/", status)
		s.expect(t, "GET acme.app.test/", status)
	}
	old := "GET api.test/" + bearer + i.token("acme", fields{"iat": time.Now().Unix() - 60})
	run("tenants add acme")
	s.expect(t, old, 200)
	s.expect(t, "GET acme.pages.test/", 200, "version 0")
	run("release start api --to next --tenants acme --force")
	run("tenants set acme --name zed")
	for _, line := range []string{"tenants top", "release status"} {
		if out := run(line); !strings.Contains(out, "zed") || strings.Contains(out, " acme") {
			t.Errorf("%s: %s", line, out)
		}
	}
	version.Add(1)
	run("cache purge --tenant zed")
	run("tenants set zed --name acme")
	s.expect(t, "GET acme.pages.test/", 200, "version 1")
	s.expect(t, old, 200)

	for _, loss := range []string{"tenants set acme --name zed", "tenants remove acme"} {
		loggedOut.Store(false)
		before := asked.Load()
		logins(200)
		if logins(200); asked.Load() != before+2 {
			t.Errorf("the login was asked %d times for two requests and their repeats", asked.Load()-before)
		}
		run(loss)
		logins(200) // between two tenants
		loggedOut.Store(true)
		run("tenants add acme")
		logins(401)
		s.expect(t, old, 401, "earlier tenant")
		s.expect(t, "GET api.test/"+bearer+i.token("acme", fields{"iat": time.Now().Unix()}), 200)
		s.Stop()
		s.StartAgain(t)
		s.expect(t, old, 401, "earlier tenant")
	}
}
