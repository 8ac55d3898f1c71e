package tenants

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestTextIDs: a tenant with a UUID is the same one after a rename, in a database that is far away.
func TestTextIDs(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	t.Run("postgres", func(t *testing.T) {
		checkTextIDs(t, harness.StartPostgres(t), "postgres", "postgres://jetway@%s/jetway")
	})
	t.Run("mariadb", func(t *testing.T) {
		harness.LongOnly(t)
		checkTextIDs(t, harness.StartMariaDB(t), "mysql", "jetway@tcp(%s)/jetway")
	})
}

func checkTextIDs(t *testing.T, db *harness.Database, driver, dsn string) {
	const first, second = "6f1c2d3e-0000-4000-8000-00000000000a", "6f1c2d3e-0000-4000-8000-00000000000b"
	db.Query(t, `CREATE TABLE tenants (name varchar(20), id uuid); INSERT INTO tenants VALUES ('acme', '`+first+`'), ('bare', NULL), ('late', NULL), ('twice', NULL), ('twice', NULL)`)
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Values("X-Tenant-Id")) }))
	defer member.Close()
	relay, addr := harness.StartRelay(t, harness.Loopback(db.Port)), harness.Loopback(harness.FreePort(t))
	relay.Delay.Store(int64(10 * time.Millisecond))
	config := fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q}]
  admin: {address: %q}
membership: {static: [{domain: a, host: 127.0.0.1, http: %s}]}
tenants:
  unknown: refuse
  directory: {timeout: 10s, negative_ttl: 1ms, sql: {driver: %s, dsn: %q, query: "SELECT id FROM tenants WHERE name = ?"}}
services: {app: {hosts: ["*"], domains: {a: {}}}}
`, addr, harness.Loopback(harness.FreePort(t)), member.URL[strings.LastIndex(member.URL, ":")+1:], driver, fmt.Sprintf(dsn, relay.Addr))
	j := harness.Start(t, config)
	get := func(name, want string) {
		t.Helper()
		res, err := http.Get("http://" + addr + "/t/" + name + "/")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if body, _ := io.ReadAll(res.Body); !strings.HasPrefix(fmt.Sprint(res.StatusCode, " ", string(body)), want) {
			t.Fatalf("%s: %d %s, want %s", name, res.StatusCode, body, want)
		}
	}
	run := func(args string, wants ...string) {
		t.Helper()
		cmd := exec.Command(harness.Binary(t), strings.Fields(args)...)
		cmd.Dir, cmd.Env = j.Dir, append(os.Environ(), "RUNTIME_DIRECTORY="+j.RuntimeDir)
		out, _ := harness.Output(cmd)
		for _, want := range wants {
			if !strings.Contains(string(out), want) {
				t.Fatalf("%s: no %q in\n%s", args, want, out)
			}
		}
	}
	get("acme", "200 ["+first+"]")
	get("bare", "200 []")
	get("twice", "503")
	if up := j.Metric("jetway_directory_up"); up != "1" {
		t.Errorf("after one wrong row, jetway_directory_up is %q", up)
	}
	run("tenants show acme", "id "+first)
	run("tenants list", first)
	run("explain GET http://a/t/acme/", "id "+first)
	run("tenants state acme suspended", "suspended")
	run("tenants state bare suspended", "suspended")
	get("bare", "403")

	db.Query(t, `UPDATE tenants SET name = 'apex' WHERE name = 'acme'`)
	get("apex", "403")
	run("tenants refresh acme")
	run("tenants state apex active", "active")
	get("apex", "200 ["+first+"]")
	db.Query(t, `INSERT INTO tenants VALUES ('acme', '`+second+`')`)
	get("acme", "200 ["+second+"]")
	j.Stop()
	j.StartAgain(t)
	run("usage --partial -o csv", first, second)
	run("usage --partial --tenant apex -o json", `"tenant_text_id": "`+first, `"tenant": "acme"`, `"tenant": "apex"`)

	get("acme", "200")
	run("tenants state acme suspended", "suspended")
	db.Query(t, `DELETE FROM tenants WHERE name = 'acme'`)
	run("tenants remove acme")
	db.Query(t, `INSERT INTO tenants VALUES ('acme', '`+second+`')`)
	get("acme", "200 ["+second+"]")

	if ok, why := j.ReloadAndWait(t, strings.Replace(config, "a: {}", `a: {}, b: {tenant_range: "1-4611686018427387903"}`, 1)); !ok {
		t.Fatal(why)
	}
	get("acme", "200 ["+second+"]")
	get("late", "503")
	run("status", "tenant_range needs a number")
}
