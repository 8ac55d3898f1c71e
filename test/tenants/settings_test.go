package tenants

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestSettingsOfADirectory: the allowed networks of a tenant reach a peer and a new process, and hold while the directory is silent.
func TestSettingsOfADirectory(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var entries sync.Map
	var down atomic.Bool
	entries.Store("zed", `{"id": 2, "settings": {"theme": "dark"}}`)
	entries.Store("cold", `{"id": 3, "own": {"allow_from": ["10.0.0.0/8"]}}`)
	directory := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if entry, ok := entries.Load(path.Base(r.URL.Path)); down.Load() {
			w.WriteHeader(503)
		} else if ok {
			io.WriteString(w, entry.(string))
		} else {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(directory.Close)
	c := startCells(t, cellOptions{sites: []string{"", ""}, directory: `{http: {url: "` + directory.URL + `/{tenant}"}, settings_column: own, timeout: 10s}`})
	f := func(own string, status int, has string) {
		t.Helper()
		entries.Store("acme", `{"id": 1, "own": `+own+`}`)
		c.run(0, 0, "", "tenants", "refresh", "acme")
		for i := range c.lbs {
			c.expect(c.send(i, "GET", "/t/acme/"), status, has)
		}
	}
	f(`{"allow_from": []}`, 200, "a")
	f(`{"allow_from": ["127.0.0"]}`, 503, "invalid_settings")
	c.run(0, 0, `so it gets 503: allow_from cannot be "127.0.0"`, "tenants", "show", "acme")
	f(`"allow_from=127.0.0.0/8 tenant_rate=50"`, 200, "a")
	c.run(0, 0, "tenant_rate=50, from the tenant", "tenants", "show", "acme")
	f(`{"allow_from": ["10.0.0.0/8"]}`, 403, "address_not_allowed")
	c.run(0, 0, "allow_from=10.0.0.0/8, from the tenant", "explain", "GET", "http://app.test/t/acme/")
	f(`{"allow_from": 5}`, 403, "address_not_allowed")

	down.Store(true)
	c.expect(c.send(0, "GET", "/t/cold/"), 503, "directory_unavailable")
	c.lbs[1].Kill()
	c.lbs[1].StartAgain(t)
	harness.Eventually(t, "the peer has sent the entry", func() bool {
		got := c.send(1, "GET", "/t/acme/")
		if got.status == 200 {
			t.Fatal("the client got in")
		}
		return got.status == 403
	})
	if !harness.Long() {
		return
	}
	c.lbs[1].Kill()
	if out, err := c.lbs[0].Upgrade(t); err != nil {
		t.Fatal(out, err)
	}
	c.expect(c.send(0, "GET", "/t/acme/"), 403, "address_not_allowed")
}

// TestSettingsInPostgres reads a column of the type jsonb.
func TestSettingsInPostgres(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	db := harness.StartPostgres(t)
	db.Exec(t, `CREATE TABLE t (name text, id int, own jsonb);
		INSERT INTO t VALUES ('zed', 1, NULL), ('acme', 2, '{"allow_from": ["10.0.0.0/8"]}'), ('bolt', 3, '{"daily_quota": {"requests": 2, "service": "app"}, "allow_from": null}')`)
	c := startCells(t, cellOptions{sites: []string{""}, directory: fmt.Sprintf(`{settings_column: own, timeout: 10s,
    sql: {driver: postgres, dsn: "postgres://jetway@127.0.0.1:%d/postgres?sslmode=disable", query: "SELECT own, id FROM t WHERE name = ?"}}`, db.Port)})
	c.expect(c.send(0, "GET", "/t/acme/"), 403, "address_not_allowed")
	for _, status := range []int{200, 200, 429} {
		c.expect(c.send(0, "GET", "/t/bolt/"), status, "")
	}
	c.run(0, 0, "2 of 2 requests today in service app", "tenants", "show", "bolt")
	db.Exec(t, `UPDATE t SET own = jsonb_build_object('allow_from', ARRAY['127.0.0.0/8'::cidr]) WHERE name = 'acme'`)
	c.run(0, 0, "", "tenants", "refresh", "acme")
	c.expect(c.send(0, "GET", "/t/acme/"), 200, "a")
}

// TestSettingsByCommand: the commands write them into a file, and they hold for keys and tokens.
func TestSettingsByCommand(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	encode := base64.RawURLEncoding.EncodeToString
	token := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(fmt.Appendf(nil, `{"iss":"https://i.test","aud":"app","org":"acme","exp":%d}`, time.Now().Unix()+3600))
	token += "." + encode(ed25519.Sign(private, []byte(token)))
	member, address := harness.StartMember(t, "m", harness.Echo), harness.Loopback(harness.FreePort(t))
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q}]
  admin: {address: %q}
membership: {static: [{id: m, domain: d, host: 127.0.0.1, http: %d}]}
tenants:
  directory: {file: tenants.csv, settings_column: settings}
  identify: [{api_key: {}}, {jwt: {issuer: "https://i.test", audience: app, claim: org, keys_file: key.pem}}]
services: {app: {hosts: [app.test], domains: {d: {}}}}
`, address, harness.Loopback(harness.FreePort(t)), member.Port), harness.WithFile("tenants.csv", "name,id,settings\n"), harness.WithFile("more.csv", "name,id,plan\nacme,1,\n"),
		harness.WithFile("key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))))
	run := func(args ...string) string {
		t.Helper()
		cmd := exec.Command(harness.Binary(t), append(args, "-c", "loadbalancer.conf")...)
		cmd.Dir = j.Dir
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%q: %v %s", args, err, err.(*exec.ExitError).Stderr)
		}
		return strings.TrimSpace(string(out))
	}
	run("tenants", "add", "acme", "--set", "allow_from=10.0.0.0/8,192.0.2.7", "--set", "daily_quota.requests=2")
	key := run("tenants", "key", "add", "acme")
	run("tenants", "import", "more.csv")
	if file, _ := os.ReadFile(filepath.Join(j.Dir, "tenants.csv")); !strings.Contains(string(file), `acme,1,"daily_quota.requests=2 allow_from=10.0.0.0/8,192.0.2.7"`) {
		t.Fatalf("the file is %s", file)
	}
	f := func(status int, has string) {
		t.Helper()
		for _, header := range [][]string{{"X-Api-Key", key}, {"Authorization", "Bearer " + token}} {
			if got := sendTo(http.DefaultClient, address, "GET", "/", "", header...); got.status != status || !strings.Contains(got.body, has) {
				t.Errorf("%s: %v, want %d", header[0], got, status)
			}
		}
	}
	run("reload")
	f(403, "address_not_allowed")
	run("tenants", "set", "acme", "--set", "allow_from=")
	run("reload")
	f(200, "")
	f(429, "over_quota")
}

// TestBlocksAndNetworksAtSites: a site judges a request of another one by its client.
func TestBlocksAndNetworksAtSites(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	c := startCells(t, cellOptions{sites: []string{"eu", "empty"}})
	both := func(name string, status int, has string) {
		t.Helper()
		for i := range c.lbs {
			c.expect(c.send(i, "GET", "/t/"+name+"/"), status, has)
		}
	}
	c.run(0, 0, "127.0.0.1 would be blocked until", "block", "127.0.0.1", "--dry-run")
	c.run(0, 1, "expected an IP address", "block", "127.0.0")
	c.run(0, 1, "at most /8", "block", "0.0.0.0/0")
	c.run(0, 1, `did you mean "acme"`, "block", "127.0.0.1", "--tenant", "acem")
	c.run(0, 0, "127.0.0.0/24 is blocked for tenant acme until", "block", "127.0.0.0/24", "--for", "1h", "--tenant", "acme")
	both("acme", 403, "(blocked")
	both("zed", 200, "a")
	c.run(1, 0, "127.0.0.1 is blocked until", "block", "::ffff:127.0.0.1,192.0.2.1")
	both("zed", 403, "(blocked")
	c.run(1, 0, "jetway unblock 127.0.0.0/24 --tenant acme", "orders")
	c.run(0, 0, "127.0.0.1 is unblocked", "unblock", "127.0.0.1")
	c.run(0, 0, `"jetway unblock 127.0.0.0/24 --tenant acme" ends this`, "unblock", "127.0.0.1", "--tenant", "acme")
	c.run(0, 0, "is unblocked for tenant acme", "unblock", "127.0.0.0/24", "--tenant", "acme")
	c.run(0, 0, "no such block", "unblock", "127.0.0.1")
	both("acme", 200, "a")

	// Only the site with the members has the list. The link between the sites comes from 127.0.0.1, and the client does not.
	if ok, why := c.lbs[0].ReloadAndWait(t, strings.Replace(c.conf[0], "services:", "  plans: {gold: {allow_from: [127.0.0.1]}}\nservices:", 1)); !ok {
		t.Fatal(why)
	}
	both("zed", 200, "a")
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for _, lb := range c.lbs {
		client := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
		c.expect(sendTo(client, lb.HTTP, "GET", "/t/zed/", ""), 403, "address_not_allowed")
	}

	// At a site with other IDs, a block would miss its tenant.
	c.lbs[1].WriteFile(t, "tenants.csv", "name,id\nacme,7777\n")
	if ok, why := c.lbs[1].ReloadAndWait(t, c.conf[1]); !ok {
		t.Fatal(why)
	}
	c.run(0, 1, "tenant acme has the ID 7777", "block", "192.0.2.7", "--tenant", "acme")
}
