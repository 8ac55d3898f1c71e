package tenants

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestMove: a tenant moves to another domain, and back. Its sessions stay where they are, new ones begin
// in the new domain, and no request fails.
func TestMove(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	old, next := harness.StartMember(t, "old", nil), harness.StartMember(t, "next", nil)
	port := harness.FreePort(t)
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  state_dir: "%s"
  listeners: [{name: http, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  static:
    - {id: old, domain: old, host: 127.0.0.1, http: %d}
    - {id: old2, domain: old, host: localhost, http: %[4]d}
    - {id: next, domain: next, host: 127.0.0.1, http: %[5]d}
tenants:
  directory: {file: tenants.csv}
services:
  app:
    hosts: [app.test]
    domains: {old: {}, next: {tenant_range: none}}
`, t.TempDir(), port, harness.FreePort(t), old.Port, next.Port), harness.WithFile("tenants.csv", "acme.com,1\nzed.com,2\n"))
	newClient := func() *http.Client {
		jar, err := cookiejar.New(nil)
		if err != nil {
			t.Fatal(err)
		}
		return &http.Client{Jar: jar, Timeout: harness.ClientTimeout}
	}
	get := func(c *http.Client, tenant string) string {
		t.Helper()
		req, err := http.NewRequest(http.MethodGet, "http://"+harness.Loopback(port)+"/t/"+tenant+"/", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "app.test"
		res, err := c.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != 200 {
			t.Fatalf("%d %s %v", res.StatusCode, body, err)
		}
		who, _, _ := strings.Cut(string(body), " ")
		return who
	}
	move := func(query string, status int) {
		t.Helper()
		if got, body := j.Call("POST", "/api/v1/tenants/acme.com/move"+query, ""); got != status {
			t.Fatalf("move%s: %d %s", query, got, body)
		}
	}
	f := func(when string, c *http.Client, tenant, want string) {
		t.Helper()
		if got := get(c, tenant); got != want {
			t.Errorf("%s: a request of %s goes to %s, want %s", when, tenant, got, want)
		}
	}
	first, second := newClient(), newClient()
	f("before", first, "acme.com", "old")
	move("?to=nowhere", 422)
	move("", 422) // nothing to undo
	move("?to=next&dry_run=1", 200)
	f("after a dry run", newClient(), "acme.com", "old")
	move("?to=next", 200)
	f("during the move, old session", first, "acme.com", "old")
	f("during the move, new session", second, "acme.com", "next")
	f("during the move, another tenant", newClient(), "zed.com", "old")
	if _, body := j.Get("/api/v1/overview"); !strings.Contains(body, `"state"`) {
		t.Error(body)
	}
	move("", 200) // undo
	f("after the undo, session in the new domain", second, "acme.com", "next")
	f("after the undo, old session", first, "acme.com", "old")
	f("after the undo, new session", newClient(), "acme.com", "old")
	move("?to=next&stay=0s", 200)
	f("without time for old sessions", first, "acme.com", "next")
}
