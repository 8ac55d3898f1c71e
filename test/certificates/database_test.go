package certificates

import (
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestInDatabase: a new load balancer has the certificate and the account, the database cannot read them, the key can change, and a
// wrong one replaces nothing.
func TestInDatabase(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	pg, s := harness.StartPostgres(t), newSite(t, "lb1")
	p := harness.StartPebble(t, s.http, s.tls)
	s.more = fmt.Sprintf("store: {dsn: %q, key_file: store.key}\n", pg.DSN())
	start := func(keys ...string) *harness.Jetway {
		if err := os.RemoveAll(s.stateDir); err != nil {
			t.Fatal(err)
		}
		for i := range keys {
			keys[i] = base64.StdEncoding.EncodeToString([]byte(strings.Repeat(keys[i], 32)))
		}
		return s.start(t, p, harness.WithFile("store.key", strings.Join(keys, "\n")))
	}
	j := start("a")
	first := s.awaitCertificate(t, "shop.test", p)
	j.Stop()
	rows := pg.Query(t, "SELECT encode(key || record, 'escape') FROM jetway_records WHERE kind LIKE 'acme-%'")
	if len(rows) < 1000 || strings.Contains(rows, "shop.test") || strings.Contains(rows, "PRIVATE") || strings.Contains(rows, "acme-") {
		t.Errorf("the database has no certificate, or can read it:\n%s", rows)
	}
	for _, keys := range [][]string{{"b", "a"}, {"b"}} {
		j = start(keys...)
		if !s.awaitCertificate(t, "shop.test", p).Equal(first) || strings.Contains(p.Log(), "There are now 2 accounts") {
			t.Errorf("with the keys %q, it has another certificate or account", keys)
		}
		j.Stop()
	}
	j = start("c")
	harness.Eventually(t, "status names the key", func() bool {
		_, body := j.Get("/api/v1/overview")
		return strings.Contains(body, "encrypted with another key")
	})
	s.awaitCertificate(t, "shop.test", p) // it orders its own
	j.Stop()
	j = start("b")
	if _, body := j.Get("/api/v1/overview"); !s.awaitCertificate(t, "shop.test", p).Equal(first) || strings.Contains(body, "another key") {
		t.Errorf("a wrong key has changed the certificates in the database: %s", body)
	}
}
