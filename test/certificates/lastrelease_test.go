package certificates

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// storeHas reports whether a text is in the files of the store.
func (s *site) storeHas(text string) bool {
	paths, _ := filepath.Glob(filepath.Join(s.stateDir, "store", "*.records"))
	for _, path := range paths {
		if content, _ := os.ReadFile(path); strings.Contains(string(content), text) {
			return true
		}
	}
	return false
}

// TestLastRelease: certificates and the account pass between this tree and the last release: as peers, whichever orders, and in
// upgrades and restarts in both directions.
func TestLastRelease(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	_, last := harness.LastRelease(t)
	for _, leader := range []string{"last", "new"} {
		t.Run("peers, led by the "+leader+" one", func(t *testing.T) {
			t.Parallel()
			a, b, key := newPair(t)
			p := harness.StartPebble(t, b.http, b.tls)
			programs := map[string][2]string{"last": {last, harness.Binary(t)}, "new": {harness.Binary(t), last}}[leader]
			ja, jb := a.start(t, p, key, harness.WithBinary(programs[0])), b.start(t, p, key, harness.WithBinary(programs[1]))
			first := b.awaitCertificate(t, "shop.test", p)
			command(t, jb, "certificates", "renew", "shop.test")
			harness.Eventually(t, "both have the next certificate", func() bool {
				next := b.awaitCertificate(t, "shop.test", p)
				return !next.Equal(first) && a.awaitCertificate(t, "shop.test", p).Equal(next)
			})
			if _, peers := ja.Get("/api/v1/peers"); strings.Contains(peers, "acme") || strings.Contains(peers, "own_hosts") {
				t.Errorf("they see different settings: %s", peers)
			}
			if n := strings.Count(p.Log(), "Added order "); n > 2 || strings.Contains(p.Log(), "There are now 2 accounts") {
				t.Errorf("%d certificates were ordered, or there are two accounts", n)
			}
		})
	}
	t.Run("there and back", func(t *testing.T) {
		t.Parallel()
		s, program := newSite(t, "lb1"), filepath.Join(t.TempDir(), "jetway")
		install := func(from string) {
			content, err := os.ReadFile(from)
			if err != nil {
				t.Fatal(err)
			}
			harness.Install(t, program, content)
		}
		install(last)
		p := harness.StartPebble(t, s.http, s.tls)
		j := s.start(t, p, harness.WithProgram(program))
		cert := s.awaitCertificate(t, "shop.test", p)
		keepsAndRenews := func(when string) {
			t.Helper()
			if now, err := s.certificate("shop.test", p.Roots()); err != nil || !now.Equal(cert) {
				t.Fatalf("%s, there is another certificate: %v", when, err)
			}
			command(t, j, "certificates", "renew", "shop.test")
			var next *x509.Certificate
			harness.Eventually(t, when+", it is renewed", func() bool {
				next = s.awaitCertificate(t, "shop.test", p)
				return !next.Equal(cert)
			})
			cert = next
		}
		for _, to := range []string{harness.Binary(t), last, harness.Binary(t)} {
			install(to)
			if out, err := j.Upgrade(t); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			keepsAndRenews("after an upgrade to " + to)
		}
		j.Stop()
		j = s.start(t, p, harness.WithBinary(last))
		keepsAndRenews("after a start of the last release")
		j.Stop()
		j = s.start(t, p)
		keepsAndRenews("after a start with the files of the last release")
		if strings.Contains(p.Log(), "There are now 2 accounts") {
			t.Error("there are two accounts")
		}
	})
}
