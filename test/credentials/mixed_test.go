package credentials

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestSeveralCredentials: in each order of header, cookie and query, the claims are of one user of the proved tenant.
func TestSeveralCredentials(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	i := startIssuer(t)
	_, auth := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Org", r.Header.Get("X-Session"))
		w.Header().Set("X-User", r.Header.Get("X-Login"))
	}))
	s := start(t, "shared login users password", fmt.Sprintf(`
  unknown: refuse
  directory: {file: mixed.csv, keys_file: mixed-keys.csv}
  identify:
    - jwt: {issuer: %q, audience: api, claim: org, without_claim: no_tenant, cookie: tok, query: tok, claim_headers: {X-User: sub, X-Role: role}}
    - jwt: {issuer: %[1]q, audience: api, claim: org, header: X-App-Token, claim_headers: {X-App: sub}}
    - api_key: {header: X-Api-Key}
    - host: "{tenant}.app.test"
services:
  defaults: {credential: optional}
  api: {hosts: [api.test, "*.app.test"], domains: {shared: {}}}
  login: {hosts: [login.test], forward_auth: {url: %q, tenant_header: X-Org}, domains: {login: {}}}
  users: {hosts: [users.test], forward_auth: {url: %[2]q, headers: [X-User]}, domains: {users: {}}}
  password: {hosts: [password.test], basic_auth: {users: ["bob:{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="]}, domains: {password: {}}}
`, i.URL, auth.URL), harness.WithFile("mixed.csv", "acme,1\nbeta,2\n"), harness.WithFile("mixed-keys.csv", "tenant,sha256\nacme,"+hash("key-of-acme")+"\n"))
	owner := fields{"sub": "outsider", "role": "owner"}
	guest, none, beta := i.token("acme", fields{"sub": "guest"}), i.token("", owner), i.token("beta", owner)
	colleague, both := i.token("acme", fields{"sub": "boss", "role": "owner"}), i.token("", fields{"org": []string{"acme", "beta"}, "sub": "guest"})
	request := func(host string, tokens [3]string) string {
		text := "GET " + host + "/?tok=" + tokens[2] + "\nCookie: tok=" + tokens[1]
		if tokens[0] != "" {
			text += bearer + tokens[0]
		}
		return text
	}
	for _, at := range [][2]int{{0, 1}, {0, 2}, {1, 2}, {1, 0}, {2, 0}, {2, 1}} {
		pair := func(host, a, b string) string {
			var tokens [3]string
			tokens[at[0]], tokens[at[1]] = a, b
			return request(host, tokens)
		}
		for _, host := range []string{"api.test", "acme.app.test"} {
			s.expect(t, pair(host, guest, none), 400, "ambiguous_tenant")
			s.expect(t, pair(host, guest, beta), 400, "ambiguous_tenant")
			s.expect(t, pair(host, none, "")+"\nX-Api-Key: key-of-acme", 400, "ambiguous_tenant")
			s.expect(t, pair(host, both, guest), 200, "X-Tenant-Name: acme\n", "X-User: guest\n")
			s.expect(t, pair(host, both, "")+"\nX-Api-Key: key-of-acme", 200, "X-Tenant-Name: acme\n", "X-User: guest\n")
			s.expect(t, pair(host, guest, "")+"\nX-App-Token: "+colleague, 200, "X-User: guest\n", "X-App: boss\n", "!X-Role")
			if got := s.say(t, pair(host, guest, colleague)); !strings.Contains(got, "X-User") || strings.Contains(got, "X-User: guest") == strings.Contains(got, "X-Role") {
				t.Errorf("the claims of two users are mixed:\n%s", got)
			}
		}
		s.expect(t, pair("acme.app.test", both, none), 400, "ambiguous_tenant")
		s.expect(t, pair("acme.app.test", none, ""), 200, "!X-User", "!X-Role", "!X-Tenant-Proof")
		s.expect(t, pair("login.test", none, "")+"\nX-Session: acme", 400, "ambiguous_tenant")
		s.expect(t, pair("login.test", none, ""), 200, "X-User: outsider\n", "!X-Tenant")
	}
	s.expect(t, "GET api.test/\nCookie: tok="+none+"; tok="+guest, 400, "ambiguous_tenant")
	s.expect(t, "GET api.test/?tok="+guest+"&tok="+none, 400, "ambiguous_tenant")

	// A login and a token.
	s.expect(t, "GET users.test/\nX-Login: bob"+bearer+colleague, 200, "X-User: bob\n", "!X-Role")
	s.expect(t, "GET users.test/\nX-Login: boss"+bearer+colleague, 200, "X-User: boss\n", "X-Role: owner\n")
	s.expect(t, "GET password.test/\nAuthorization: Basic Ym9iOnB3\nCookie: tok="+colleague, 200, "X-User: bob\n", "!X-Role")
	s.expect(t, "GET login.test/\nX-Session: beta"+bearer+both, 200, "X-Tenant-Name: beta\n", "X-User: guest\n")
	s.expect(t, "GET login.test/\nX-Session: core"+bearer+both, 400, "ambiguous_tenant")
	s.expect(t, "GET login.test/"+bearer+both, 401)
	s.expect(t, "GET login.test/"+bearer+guest, 200, "X-Tenant-Name: acme\n", "X-Tenant-Proof: jwt\n")

	// Groups that are no tenants.
	groups := func(names ...string) string { return i.token("", fields{"org": names, "sub": "guest"}) }
	s.expect(t, request("api.test", [3]string{both, groups("acme", "Everyone")}), 200, "X-Tenant-Name: acme\n")
	s.expect(t, "GET api.test/"+bearer+groups("acme"), 200, "X-Tenant-Name: acme\n")
	s.expect(t, "GET api.test/"+bearer+groups("Everyone"), 200, "!X-Tenant")
	s.expect(t, "GET api.test/"+bearer+i.token("gone", owner), 403)

	// Other places in which a member can read a token.
	forged := beta[:strings.LastIndex(beta, ".")] + ".AAAA"
	for _, form := range []string{"TOK=", "%74ok=", "a=1 tok=", "a=1,tok=", "tok[]=", "tok[a]=", "[tok]=", "=tok=", "\u00a0tok=", "a=1 tok = ", "? [ tok="} {
		s.expect(t, "GET api.test/"+bearer+guest+"\nCookie: "+form+forged, 401)
	}
	for arrays, status := range map[int]int{8: 200, 9: 401} { // more are not searched
		s.expect(t, "GET api.test/"+bearer+guest+"\nCookie: "+strings.Repeat("tok[a] ", arrays)+"a=b", status)
	}
	for _, form := range []string{"[tok]=", "tok=;", "tok%00;=", "tok[];a;b="} {
		s.expect(t, "GET api.test/?"+form+forged+bearer+guest, 401)
	}
	s.expect(t, "GET api.test/a;tok="+forged+bearer+guest, 401)
	for _, form := range []string{"Token ", "Basic eA==, Bearer ", "x"} {
		s.expect(t, "GET api.test/?tok="+guest+"\nAuthorization: "+form+forged, 401)
	}
	for _, other := range []string{`Digest username="ann", realm="api.example.com"`, `Digest uri="/report.export.csv"`, `OAuth realm="https://photos.example.net/"`, `Signature keyId="a.eyJournal.com"`} {
		s.expect(t, "GET api.test/\nAuthorization: "+other, 200)
	}
	s.expect(t, "GET api.test/"+bearer+guest+"\nCookie: TOK=1; my_tok=a.b; next=/?tok=a.b", 200)
}
