package credentials

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"jetway/test/harness"
)

// usualTokens returns the claims of a user of acme, in the shape that each issuer documents.
func usualTokens() map[string]string {
	return map[string]string{
		"Auth0": `"iss": "https://you.auth0.com/", "aud": ["https://api.example.com", "https://you.auth0.com/userinfo"], "azp": "abc", "scope": "openid read", "org_id": "org_9ybsU1dN2dKfDkBi"`,
		"Clerk": `"iss": "https://clerk.example.com", "azp": "https://app.example.com", "v": 2, "sid": "sess_1", "fva": [7, -1], "o": {"id": "org_2abc", "slg": "acme-inc", "rol": "admin"}`,
		"Cognito": `"iss": "https://cognito-idp.eu-west-1.amazonaws.com/POOL", "client_id": "CLIENT", "token_use": "access", "scope": "openid", "username": "ann",
			"cognito:groups": ["acme", "eu-west-1_POOL_Google"]`,
		"Entra": `"iss": "https://login.microsoftonline.com/aaaabbbb-0000-cccc-1111-dddd2222eeee/v2.0", "aud": "CLIENT", "tid": "aaaabbbb-0000-cccc-1111-dddd2222eeee", "ver": "2.0", "scp": "read"`,
		"Firebase": `"iss": "https://securetoken.google.com/PROJECT", "aud": "PROJECT", "user_id": "u1",
			"firebase": {"identities": {"email": ["ann@acme.test"]}, "sign_in_provider": "password", "tenant": "acme-x7k2p"}`,
		"Keycloak, organizations": `"iss": "https://id.example.com/realms/app", "aud": "account", "azp": "web", "typ": "Bearer", "organization": {"acme": {"id": "42c3e46f"}}`,
		"Keycloak, groups":        `"iss": "https://id.example.com/realms/app", "aud": "account", "azp": "web", "typ": "Bearer", "groups": ["/acme", "/acme/admins"]`,
		"Keycloak, realms":        `"iss": "https://id.example.com/realms/acme", "azp": "web", "typ": "Bearer"`,
		"Okta":                    `"iss": "https://you.okta.com/oauth2/default", "aud": "api://default", "cid": "0oa1", "uid": "00u1", "scp": ["openid"], "groups": ["Everyone", "acme"]`,
	}
}

// TestUsualIssuers runs the lines of the manual. Only the address of each issuer is replaced.
func TestUsualIssuers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	manual, err := os.ReadFile("../../docs/credentials.md")
	if err != nil {
		t.Fatal(err)
	}
	i, stranger, tokens := startIssuer(t), startIssuer(t), usualTokens()
	rows := regexp.MustCompile("(?m)^\\| (.*) \\| `(issuer: \"https://.*)` \\|$").FindAllStringSubmatch(string(manual), -1)
	if len(rows) != len(tokens) {
		t.Fatalf("the manual has %d issuers, want %d", len(rows), len(tokens))
	}
	config := "  directory: {file: ids.csv, issuer_id_column: ids}\nservices:\n"
	var domains []string
	for n, row := range rows {
		domains = append(domains, fmt.Sprint("d", n))
		config += fmt.Sprintf("  s%d: {hosts: [s%[1]d.test], credential: required, domains: {d%[1]d: {}}, identify: [{jwt: {%s}}]}\n", n, strings.Replace(row[2], "https://", i.URL+"/", 1))
	}
	s := start(t, strings.Join(domains, " "), config, harness.WithFile("ids.csv", "name,ids\nacme,org_9ybsU1dN2dKfDkBi org_2abc aaaabbbb-0000-cccc-1111-dddd2222eeee acme-x7k2p\n"))
	for n, row := range rows {
		claims, request := fields{"aud": nil}, fmt.Sprintf("GET s%d.test/", n)+bearer
		if err := json.Unmarshal([]byte("{"+strings.Replace(tokens[row[1]], "https://", i.URL+"/", 1)+"}"), &claims); err != nil {
			t.Fatal(row[1], err)
		}
		s.expect(t, request+i.token("", claims), 200, "X-Tenant-Name: acme\n", "X-Tenant-Proof: jwt\n")
		s.expect(t, request+i.token("", claims, fields{"aud": "other", "azp": "other", "client_id": "other"}), 401)
		s.expect(t, request+stranger.token("", claims), 401)
	}
}

func TestTokensOfUsers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	i, log := startIssuer(t), filepath.Join(t.TempDir(), "access.log")
	s := start(t, "shared", fmt.Sprintf(`
  identify:
    - jwt: {issuer: %q, audience: [web, api], claim: org, without_claim: no_tenant, query: access_token, claim_headers: {X-User: sub}}
    - path: /t/{tenant}
    - host: "{tenant}.app.test"
services:
  api: {hosts: [api.test, "*.app.test"], credential: required, rules: [{path: /open, credential: optional}, {path: /old, redirect_to: /new}], domains: {shared: {}}}
`, i.URL))
	s.config = strings.Replace(s.config, "loadbalancer:\n", fmt.Sprintf("loadbalancer:\n  access_log: {path: %q}\n", log), 1)
	s.restart(t)
	both, none, acme := i.token("", fields{"org": []string{"acme", "beta"}}), i.token(""), i.token("acme")
	s.expect(t, "GET beta.app.test/"+bearer+both, 200, "X-Tenant-Name: beta\n", "X-Tenant-Proof: jwt\n")
	s.expect(t, "GET api.test/t/acme/"+bearer+both, 200, "X-Tenant-Name: acme\n", "X-Tenant-Proof: jwt\n")
	s.expect(t, "GET api.test/"+bearer+both, 401, "several tenants")
	for _, other := range []string{"big.app.test/", "beta.app.test/t/acme/", "acme.app.test/t/big/", "big.app.test/?access_token=" + acme, "beta.app.test/?access_token=" + acme} {
		s.expect(t, "GET "+other+bearer+both, 400, "ambiguous_tenant")
	}

	s.expect(t, "GET api.test/"+bearer+none, 200, "X-User: ann\n", "!X-Tenant")
	s.expect(t, "GET acme.app.test/"+bearer+none, 401)
	s.expect(t, "GET api.test/t/acme/"+bearer+none, 401)
	s.expect(t, "GET acme.app.test/open"+bearer+none, 200, "!X-Tenant-Proof")

	const socket = "\nConnection: Upgrade\nUpgrade: websocket\nSec-WebSocket-Version: 13\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=="
	expired := i.token("acme", fields{"exp": 1})
	s.expect(t, "GET api.test/?a=1&access_token="+acme+"&b=2"+socket, 200, "X-Tenant-Name: acme\n")
	s.expect(t, "GET api.test/?access_token=Bearer%20"+acme, 200, "X-Tenant-Name: acme\n")
	for _, second := range []string{"&access_token=", ";access_token=", "&ACCESS.TOKEN=", "&%61ccess_token[]="} { // a member could read this one
		s.expect(t, "GET api.test/?access_token="+acme+second+expired, 401)
	}
	s.expect(t, "GET unknown.test/?access_token="+acme, 404)
	for _, url := range []string{"http://api.test/", "http://api.test/old"} {
		if out, _ := command(t, s.Jetway, "", "explain", "GET", url+"?access_token="+acme, "-o", "json"); strings.Contains(out, acme[len(acme)-20:]) || !strings.Contains(out, "signature: right") {
			t.Errorf("explain has the token, or not its check:\n%s", out)
		}
	}
	s.Stop()
	requireNoSecret(t, s.Jetway, acme)
	if text, _ := os.ReadFile(log); !strings.Contains(string(text), "/?a=1&access_token=******&b=2") || strings.Contains(string(text), "eyJ") {
		t.Errorf("the access log:\n%s", text)
	}
}

// TestTokenInQueryStaysSecret: neither the way to a login nor a member that repeats the URL reveals it.
func TestTokenInQueryStaysSecret(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	i := startIssuer(t)
	_, auth := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(401) }))
	broken, _ := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprintf(conn, "GET %s\r\n\r\n", r.RequestURI)
	}))
	s := start(t, fmt.Sprint("shared:", broken), fmt.Sprintf(`
  identify: [{jwt: {issuer: %q, audience: api, claim: org, query: t}}]
services:
  api: {hosts: [api.test], health: {type: none}, rules: [{path: /app, forward_auth: {url: %q, sign_in: "/start?rd={url}"}}], domains: {shared: {}}}
`, i.URL, auth.URL))
	token := i.token("acme")
	s.expect(t, "GET api.test/app?a=1&t="+token+"&b=2\nAccept: text/html", 302, "%2Fapp%3Fa%3D1%26b%3D2", "!eyJ")
	s.expect(t, "GET api.test/?t="+token, 502)
	s.Stop()
	requireNoSecret(t, s.Jetway, token[:30])
}

// TestUpgradeKeepsUnsavedKeys: a full disk has no file with the keys of an issuer.
func TestUpgradeKeepsUnsavedKeys(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	i := startIssuer(t)
	s := start(t, "shared", fmt.Sprintf(`
  identify: [{jwt: {issuer: %q, audience: api, claim: org}}]
  directory: {file: tenants.csv}
services:
  api: {hosts: [api.test], domains: {shared: {}}}
`, i.URL))
	s.expect(t, "GET api.test/"+bearer+i.token("acme"), 200)
	i.Close()
	removeFile := func() bool { return os.Remove(filepath.Join(s.Dir, "state", "lb1", "issuer-keys.json")) == nil }
	harness.Eventually(t, "the keys are saved", removeFile)
	if out, err := s.Upgrade(t); err != nil {
		t.Fatal(out, err)
	}
	s.expect(t, "GET api.test/"+bearer+i.token("beta"), 200, "X-Tenant-Name: beta\n")
	harness.Eventually(t, "the new process saves them", removeFile)
}
