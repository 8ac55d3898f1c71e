package directory

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/tenant"
	"jetway/test/harness"
)

// checkColumns reads a real database that has the tables t and h.
func checkColumns(t *testing.T, cfg SQL) {
	t.Helper()
	cfg.Query, cfg.HostsQuery = "SELECT id, active, plan FROM t WHERE name = ?", "SELECT name, target FROM h WHERE host = ?"
	d, err := openSQL(cfg, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if e, err := d.Lookup(t.Context(), "acme"); err != nil || e != (tenant.Entry{Name: "acme", ID: 42, Plan: "gold"}) {
		t.Errorf("%+v, %v", e, err)
	}
	if h, err := d.LookupHost(t.Context(), "good.test"); err != nil || h.Tenant != "acme" || h.Target != "as.test" {
		t.Errorf("%+v, %v", h, err)
	}
	if _, err := d.LookupHost(t.Context(), "null.test"); !errors.Is(err, tenant.ErrInvalidResponse) {
		t.Errorf("NULL: %v", err)
	}
	d.columns = tenant.Columns{Domain: "cell", State: "status"}
	if d.query, err = cfg.withPlaceholder("SELECT status, id, cell FROM p WHERE name = ?"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []tenant.Entry{{Name: "acme", ID: 1, Domain: "7", State: tenant.ReadOnly}, {Name: "zed", ID: 2}} {
		if e, err := d.Lookup(t.Context(), want.Name); err != nil || e != want {
			t.Errorf("place and state: %+v, %v", e, err)
		}
	}
}

// checkExact needs testTables. loose is a condition that ignores the case.
func checkExact(t *testing.T, cfg SQL, loose string) {
	cfg.Query = "SELECT id FROM t WHERE id = ?"
	d, err := openSQL(cfg, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for condition, values := range map[string]string{"id = ?": "42 42-sales 42.0 4.2e1", "name = ?": "acme Acme acmE", loose: "ACME Acme"} {
		cfg.IssuerIDQuery = "SELECT name FROM t WHERE " + condition
		for i, id := range strings.Fields(values) {
			if _, err := d.issuerIDSource(&cfg)(t.Context(), id); (err == nil) != (i == 0 || condition == loose) || err != nil && !errors.Is(err, tenant.ErrNotFound) {
				t.Errorf("%s with %s: %v", condition, id, err)
			}
		}
	}
	if cfg.Driver == MySQL {
		const uuid = "42ab4567-e89b-42d3-a456-426614174000"
		for condition, values := range map[string]string{ // only the first value is right
			"id = ?": "42 +42 .42e2 42. " + uuid, "id = (?)": "42 42-sales", "id = TRIM(?)": "42 42-sales", "id = LOWER(?)": "42 42-sales", "id = CAST(? AS UNSIGNED)": "42 42-sales",
			"id = REPLACE(?, 'org_', '')": "org_42 org_42abc", "id - 42 = ?": "0 sales a" + uuid[1:], "name = TRIM(?)": "acme",
			"id = SUBSTRING_INDEX(?, ':', 1)": "42:sales 42x:sales", "name = SUBSTRING_INDEX(?, ':', 1)": "acme:1:2:3", "name <> '' AND '" + uuid + "' = ?": uuid,
		} {
			cfg.IssuerIDQuery = "SELECT name FROM t WHERE " + condition
			for i, id := range strings.Fields(values) {
				if _, err := d.issuerIDSource(&cfg)(t.Context(), id); (err == nil) != (i == 0) || err != nil && !errors.Is(err, tenant.ErrNotFound) {
					t.Errorf("%s with %s: %v", condition, id, err)
				}
			}
		}
	}
	ordinary := map[string]string{"id = ?": "000042", "id = SUBSTRING(?, 2)": "C000042"}
	if cfg.Driver == Postgres {
		ordinary = map[string]string{"id = ?": "000042", "id = substring(? from 2)::int": "C000042", "id = split_part(?, '-', 1)::int": "42-eu"}
	}
	for condition, id := range ordinary {
		cfg.IssuerIDQuery = "SELECT name FROM t WHERE " + condition
		if name, err := d.issuerIDSource(&cfg)(t.Context(), id); name != "acme" || err != nil {
			t.Errorf("%s with %s: %q, %v", condition, id, name, err)
		}
	}
	checkExtraQueries(t, d)
	if _, err := d.Lookup(t.Context(), "042"); !errors.Is(err, tenant.ErrNotFound) {
		t.Errorf("the name 042: %v", err)
	}
}

// checkExtraQueries: a text costs at most one more query, which does not depend on the time that the lookup has left.
func checkExtraQueries(t *testing.T, d *sqlSource) {
	over, cancel := context.WithCancel(t.Context())
	cancel()
	extra, cancel := d.forExtraQuery(over)
	defer cancel()
	if _, hasLimit := extra.Deadline(); !hasLimit || extra.Err() != nil {
		t.Errorf("an extra query has a limit: %v, and its error is %v", hasLimit, extra.Err())
	}
	for _, value := range []string{"1and1.com", "360-24x7.io", "72f988bf-86f1-41af-91ab-2d7cd011db47", "org_2NNE4x7"} {
		queries := 0
		asText := func(string) (bool, error) { queries++; return false, tenant.ErrNotFound }
		if err := d.refuseOtherName(over, value, asText); err != nil || queries > 1 {
			t.Errorf("the name %s: %d queries, %v", value, queries, err)
		}
		queries = 0
		if err := d.refuseOtherID(over, d.query, value, asText); err != nil || queries > 1 {
			t.Errorf("the ID %s: %d queries, %v", value, queries, err)
		}
	}
}

const testTables = `CREATE TABLE t (name VARCHAR(20), id %s, active CHAR(5), plan CHAR(10)); INSERT INTO t VALUES ('acme', 42, 'true', 'gold');
	CREATE TABLE p (name VARCHAR(20), id INT, cell SMALLINT, status CHAR(12)); INSERT INTO p VALUES ('acme', 1, 7, 'READ_ONLY'), ('zed', 2, NULL, NULL);
	CREATE TABLE h (host VARCHAR(20), name CHAR(20), target CHAR(20)); INSERT INTO h VALUES ('good.test', 'acme', 'as.test'), ('null.test', 'acme', NULL);`

func TestPostgresColumns(t *testing.T) {
	if !harness.Long() {
		t.Skip("starts a database")
	}
	db := harness.StartPostgres(t)
	db.Exec(t, fmt.Sprintf(testTables, "BIGINT"))
	cfg := SQL{Driver: Postgres, DSN: fmt.Sprintf("postgres://jetway@127.0.0.1:%d/postgres?sslmode=disable", db.Port)}
	checkColumns(t, cfg)
	checkExact(t, cfg, "LOWER(name) = LOWER(?)")
	d, err := openSQL(cfg, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, condition := range []string{"id = ?", "md5(name)::uuid = ?"} {
		for _, id := range []string{"common", strings.Repeat("9", 30)} {
			if _, err := d.aliasSource(&cfg, "SELECT name FROM t WHERE "+condition)(t.Context(), id); !errors.Is(err, tenant.ErrNotFound) {
				t.Errorf("%s with %s: %v", condition, id, err)
			}
		}
	}
}

// TestMariaDBColumns also uses a certificate on both sides.
func TestMariaDBColumns(t *testing.T) {
	if !harness.Long() {
		t.Skip("starts a database")
	}
	dir, err := os.MkdirTemp("", "jetway-tls-") // the user of the database must reach it
	if err = errors.Join(err, os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	_, cert, key := harness.Certificate(t, "localhost")
	_, other, _ := harness.Certificate(t, "localhost")
	for name, text := range map[string]string{"cert": cert, "key": key, "other": other} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	db := harness.StartMariaDB(t, "--ssl-cert="+dir+"/cert", "--ssl-key="+dir+"/key", "--ssl-ca="+dir+"/cert")
	db.Exec(t, "USE jetway; "+fmt.Sprintf(testTables, "BIGINT UNSIGNED"))
	cfg := SQL{Driver: MySQL, DSN: fmt.Sprintf("jetway@tcp(localhost:%d)/jetway?interpolateParams=true", db.Port)}
	checkColumns(t, cfg)
	checkExact(t, cfg, "LOWER(name) = LOWER(?)")
	checkExact(t, cfg, "CONVERT(name USING utf8mb4) COLLATE utf8mb4_general_ci = ?")
	db.Exec(t, "USE jetway; CREATE TABLE tr (name CHAR(9), org CHAR(9) CHARSET utf8mb4 COLLATE utf8mb4_turkish_ci); INSERT INTO tr VALUES ('acme', 'mini')")
	turkish, err := openSQL(cfg, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer turkish.Close()
	cfg.IssuerIDQuery = "SELECT name FROM tr WHERE org = ?"
	for id, want := range map[string]error{"mini": nil, "Mini": tenant.ErrNotFound} {
		if _, err := turkish.issuerIDSource(&cfg)(t.Context(), id); !errors.Is(err, want) {
			t.Errorf("the ID %s with a Turkish collation: %v", id, err)
		}
	}
	db.Exec(t, "ALTER USER jetway@'127.0.0.1' REQUIRE X509")
	cfg.CAFile, cfg.CertFile, cfg.KeyFile = dir+"/cert", dir+"/cert", dir+"/key"
	checkColumns(t, cfg)
	cfg.CAFile = dir + "/other"
	d, err := openSQL(cfg, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, err := d.Lookup(t.Context(), "acme"); err == nil || !strings.Contains(err.Error(), "x509") {
		t.Errorf("with another CA: %v", err)
	}
}
