package credentials

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"

	"jetway/test/harness"
)

// TestLoginDomainWithHostAsSNI: the member that decides must have a certificate for the client's host, for its domain, or for itself.
func TestLoginDomainWithHostAsSNI(t *testing.T) {
	t.Parallel()
	services, authorities := "services:\n", ""
	cases := map[string]string{"stranger": "other.test", "client": "client.test", "domain": "login.domain.test", "member": "m.test"}
	for name, certified := range cases {
		_, cert, key := harness.Certificate(t, certified)
		pair, _ := tls.X509KeyPair([]byte(cert), []byte(key))
		login := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.TLS.ServerName != r.Host {
				w.WriteHeader(http.StatusMisdirectedRequest)
			}
		}))
		login.TLS, login.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{pair}}, log.New(io.Discard, "", 0)
		login.StartTLS()
		t.Cleanup(login.Close)
		authorities += cert
		services += fmt.Sprintf(`  %s: {hosts: [%[1]s.test], forward_auth: {domain: login-%[1]s}, domains: {%[1]s: {}}}
  login-%[1]s: {hosts: [login.%[1]s.test/oauth2], members: [%q], health: {type: none}, member_tls: {ca_file: ca.pem, sni: host%s}}
`, name, login.URL, map[string]string{"member": ", server_name: m.test"}[name])
	}
	s := start(t, "stranger client domain member", services, harness.WithFile("ca.pem", authorities))
	for name := range cases {
		s.expect(t, "GET "+name+".test/", map[bool]int{true: 503, false: 200}[name == "stranger"])
	}
}
