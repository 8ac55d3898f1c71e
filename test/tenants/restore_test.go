package tenants

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestDirectoryRestored: the next tenant with the ID of a lost one gets neither its state nor its quota or bill. A renamed one does.
func TestDirectoryRestored(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	t.Run("postgres", func(t *testing.T) {
		checkRestore(t, harness.StartPostgres(t), "postgres", "postgres://jetway@%s/jetway")
	})
	t.Run("mariadb", func(t *testing.T) {
		harness.LongOnly(t)
		checkRestore(t, harness.StartMariaDB(t), "mysql", "jetway@tcp(%s)/jetway")
	})
}

func checkRestore(t *testing.T, db *harness.Database, driver, dsn string) {
	const backup = `DROP TABLE IF EXISTS tenants; CREATE TABLE tenants (name varchar(20), id serial); INSERT INTO tenants (name) VALUES ('acme');`
	db.Query(t, backup+`INSERT INTO tenants (name) VALUES ('old')`)
	made := time.Now()
	member := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer member.Close()
	addr, state := harness.Loopback(harness.FreePort(t)), t.TempDir()
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q}]
  state_dir: %q
  admin: {address: %q}
membership: {static: [{domain: a, host: 127.0.0.1, http: %s}]}
tenants:
  unknown: refuse
  plans: {small: {monthly_quota: {requests: 2}}}
  directory: {timeout: 10s, sql: {driver: %s, dsn: %q, query: "SELECT id, true, 'small' FROM tenants WHERE name = ?"}}
services: {app: {hosts: ["*"], domains: {a: {}}}}
`, addr, state, harness.Loopback(harness.FreePort(t)), member.URL[strings.LastIndex(member.URL, ":")+1:], driver, fmt.Sprintf(dsn, harness.Loopback(db.Port))))
	get := func(name string, wants ...int) {
		t.Helper()
		for _, want := range wants {
			res, err := http.Get("http://" + addr + "/t/" + name + "/")
			if err != nil {
				t.Fatal(err)
			}
			if res.Body.Close(); res.StatusCode != want {
				t.Fatalf("%s: %d, want %d", name, res.StatusCode, want)
			}
		}
	}
	run := func(args string) string {
		t.Helper()
		cmd := exec.Command(harness.Binary(t), strings.Fields(args)...)
		cmd.Dir, cmd.Env = j.Dir, append(os.Environ(), "RUNTIME_DIRECTORY="+j.RuntimeDir)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", args, err, out)
		}
		return string(out)
	}
	get("old", 200, 200, 429)
	run("tenants state old suspended")
	harness.Eventually(t, "the tenant is in the store, and MySQL would see a later second", func() bool {
		files, _ := filepath.Glob(filepath.Join(state, "store", "*"))
		var all []byte
		for _, file := range files {
			text, _ := os.ReadFile(file)
			all = append(all, text...)
		}
		return bytes.Contains(all, []byte("newest_tenant")) && time.Now().Unix() > made.Unix()
	})
	j.Stop()
	db.Query(t, backup+`INSERT INTO tenants (name) VALUES ('new')`)
	j.StartAgain(t)
	get("new", 200, 200, 429)
	if bill := run("usage --tenant new -o csv"); strings.Contains(bill, "old,") || !strings.Contains(bill, "new,") {
		t.Errorf("the bill of the new tenant:\n%s", bill)
	}
	db.Query(t, `UPDATE tenants SET name = 'renamed' WHERE name = 'new'`)
	get("renamed", 429)
}
