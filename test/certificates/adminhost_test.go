package certificates

import (
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestAdminHost: admin.host gets a certificate, and neither a pattern nor a tenant that lists it has it.
func TestAdminHost(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t, "lb1")
	s.hosts = `shop.test, "*"`
	s.more = "tenants: {identify: [{path: \"/t/{tenant}/\"}], directory: {file: tenants.csv}}\n"
	p := harness.StartPebble(t, s.http, s.tls)
	harness.Start(t, strings.Replace(s.config(p), "}\n  timeouts:", ", host: jetway.test}\n  timeouts:", 1), harness.WithFile("pebble.pem", p.CA),
		harness.WithFile("tenants.csv", "name,id,hosts\nacme,1,jetway.test=shop.test/t/acme\n"))
	s.awaitCertificate(t, "jetway.test", p)
	if r := s.get(t, true, "jetway.test"); r.StatusCode != 200 || r.Header.Get("Content-Security-Policy") == "" || len(s.member.Requests()) > 0 {
		t.Errorf("status %d, headers %v", r.StatusCode, r.Header)
	}
	if r := s.get(t, false, "jetway.test"); r.StatusCode != 308 {
		t.Errorf("plain HTTP gets %d", r.StatusCode)
	}
}
