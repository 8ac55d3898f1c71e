package credentials

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

const users = "ann:$2y$04$abcdefghijklmnopqrstuuPp7HPfoAs8I2dCQCQ/fW7zEJv8I8C8e\n" // the password is x

func basic(text string) string {
	return "\nAuthorization: Basic " + base64.StdEncoding.EncodeToString([]byte(text))
}

func TestBasicAuth(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, "a b private c d d/mgt locked inside e f", `
services:
  a:
    hosts: [a.test]
    basic_auth: {file: users, realm: 'the "lab"'}
    cors: [https://app.test]
    rules: [{path: /health, basic_auth: off}, {path: /plain, cors: off}]
    domains: {a: {}}
  b:
    hosts: [b.test]
    rules:
      - {path_prefix: /admin, basic_auth: users}
      - {path_prefix: /old, url_rewrite: {replace_prefix_match: /}}
    domains: {b: {}, private: {tenant_range: "3", basic_auth: users}}
  c: {hosts: [b.test/tools], basic_auth: users, domains: {c: {}}}
  d:
    domains:
      d:
        sub_domains:
          worker: {hosts: [d.test], rules: [{path_prefix: /console, sub_domain: mgt}, {path_prefix: /old, url_rewrite: {replace_prefix_match: /}}]}
          mgt: {basic_auth: users}
  f:
    hosts: [f.test]
    rules:
      - {path_prefix: /locked, domain: locked}
      - {path_prefix: /inside, domain: inside}
      - {path_prefix: /read, methods: [GET], basic_auth: users}
      - {path_prefix: /old, url_rewrite: {replace_prefix_match: /}}
      - {path_prefix: /known, basic_auth: users, url_rewrite: {replace_prefix_match: /}}
    domains: {f: {}, locked: {hosts: [], basic_auth: users}, inside: {hosts: [], allow_from: [10.0.0.0/8]}}
  e: {hosts: [a.test/api], url_rewrite: {replace_prefix_match: /}, domains: {e: {}}}
`, harness.WithFile("users", users))
	s.expect(t, "GET a.test/\nOrigin: https://app.test", 401, `WWW-Authenticate: Basic realm="the \"lab\""`, "credential_required", "Access-Control-Allow-Origin")
	for _, wrong := range []string{basic("ann:y"), basic("bob:x"), basic("ann"), basic("ann:x") + "!", basic("ann:x") + basic("root:x"), basic("ann:" + strings.Repeat("x", 999))} {
		s.expect(t, "GET a.test/"+wrong, 401, "WWW-Authenticate: Basic", "invalid_credential")
	}
	for range 2 {
		s.expect(t, "GET a.test/\nX_User: root\nConnection: X-User"+basic("ann:x"), 200, "X-User: ann\n", "!root")
	}
	s.expect(t, "GET a.test/health\nX-User: root\nX-Tenant-Proof: jwt", 200, "!root", "!jwt")
	s.expect(t, "GET a.test/HEALTH", 401)
	s.expect(t, "GET a.test/health/../x", 400)
	s.expect(t, "OPTIONS a.test/"+preflight, 204)
	s.expect(t, "OPTIONS a.test/plain"+preflight, 401)
	s.expect(t, "OPTIONS a.test/\nAccess-Control-Request-Method: PUT", 401)

	s.expect(t, "GET b.test/\nX-User: root", 200, "!root")
	for _, path := range []string{"b.test/admin", "b.test/ADMIN/x", "b.test/%61dmin", "b.test//admin", "b.test/t/big/", "b.test/Tools", "d.test/console", "d.test/CONSOLE", "f.test/Locked", "f.test/known/locked"} {
		s.expect(t, "GET "+path, 401)
		s.expect(t, "GET "+path+basic("ann:x"), 200)
	}
	s.expect(t, "HEAD f.test/read", 401)
	for _, path := range []string{"b.test/old/admin", "b.test/old/tools", "d.test/old/console", "f.test/old/Locked", "f.test/old/inside"} {
		s.expect(t, "GET "+path, 404)
	}
	s.expect(t, "GET a.test/api/x", 200, "GET /x\n") // its own pattern has no login

	// Guesses end, but not for the user who is known.
	for n := 0; !strings.Contains(s.say(t, "GET a.test/"+basic("ann:y")), " 429 "); n++ {
		if n == 1000 {
			t.Fatal("guesses have no limit")
		}
	}
	s.expect(t, "GET a.test/"+basic("ann:x"), 200)
	s.WriteFile(t, "users", "bob"+users[3:])
	if ok, why := s.ReloadAndWait(t, s.config); !ok {
		t.Fatal(why)
	}
	s.await(t, "GET a.test/"+basic("ann:x"), 401)
}

// authService decides by the cookie s, and counts its requests.
func authService(asked *atomic.Int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		h := w.Header()
		switch session := strings.TrimPrefix(r.Header.Get("Cookie"), "s="); session {
		case "":
			w.WriteHeader(401)
		case "away":
			h["Location"], h["Set-Cookie"] = []string{"https://id.test/in"}, []string{"state=1", "nonce=2"}
			w.WriteHeader(302)
		case "mirror":
			w.WriteHeader(403)
			mirror("auth", new(atomic.Int64))(w, r)
		case "large":
			w.Write(make([]byte, 100<<10))
		case "broken":
			w.WriteHeader(500)
		case "nameless":
		case "old":
			h["Set-Cookie"] = []string{"s=acme", "other=1"}
		default:
			h["X-Auth-User"], h["X-Auth-Org"] = []string{"ann"}, strings.Split(session, "+")
			h["X-Tenant-Name"], h["Authorization"] = h["X-Auth-Org"], []string{"Bearer own"}
		}
	}
}

func TestForwardAuth(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var asked atomic.Int64
	port, first := serve(t, authService(&asked))
	other, second := serve(t, authService(&asked))
	s := start(t, fmt.Sprintf("a b private c auth:%d auth:%d", port, other), fmt.Sprintf(`
services:
  a:
    hosts: [a.test]
    cors: [https://app.test]
    forward_auth: {url: "http://127.0.0.1:%d/check?v=1", headers: [X-Auth-User], sign_in: "/in?rd={url}"}
    rules: [{path_prefix: /public, forward_auth: off}, {path_prefix: /app, url_rewrite: {replace_prefix_match: /}}, {path: /lab, basic_auth: {users: [%q]}}]
    domains: {a: {}}
  b:
    hosts: [b.test]
    forward_auth: {domain: auth, path: /check, tenant_header: X-Auth-Org}
    rules: [{path: /own, forward_auth: {domain: auth, tenant_header: X-Tenant-Name, headers: [Authorization]}}]
    domains: {b: {}, private: {tenant_range: "3", cors: [https://app.test]}}
  c:
    hosts: [c.test, d.test]
    forward_auth: {domain: auth, cache: 1h, headers: [X-Auth-User]}
    rules: [{path_prefix: /all, forward_auth: {domain: auth, cache: 1h, cache_all_paths: true}}]
    domains: {c: {}}
  auth: {domains: {auth: {}}}
`, port, strings.TrimSpace(users)))
	const forged = "\nX-Auth-User: root\nX_Auth_User: root\nX-Auth-Org: root"
	s.expect(t, "POST a.test/x\nCookie: s=acme"+forged, 200, "X-Auth-User: ann\n", "!User: root", "!X-Tenant")
	s.expect(t, "GET a.test/\nCookie: s=nameless"+forged, 200, "!User: root")
	s.expect(t, "GET a.test/public"+forged, 200, "!User: root")
	s.expect(t, "GET a.test/a?b=c&d", 302, "Location: /in?rd=http%3A%2F%2Fa.test%2Fa%3Fb%3Dc%26d\n")
	s.expect(t, "GET a.test/app/x", 302, "Location: /in?rd=http%3A%2F%2Fa.test%2Fapp%2Fx\n")
	s.expect(t, "GET a.test/app/x\nCookie: s=mirror", 403, "X-Forwarded-Uri: /app/x\n")
	s.expect(t, "GET a.test/\nAccept: application/json", 401, "WWW-Authenticate: Bearer", `"login_refused"`)
	s.expect(t, "GET a.test/\nCookie: s=away", 302, "Location: https://id.test/in\n", "Set-Cookie: state=1\n", "Set-Cookie: nonce=2\n")
	s.expect(t, "GET a.test/\nCookie: s=old", 200, "Set-Cookie: s=acme\n", "Set-Cookie: other=1\n", "Cache-Control: private")
	s.expect(t, "PUT a.test/t/acme/?q\nCookie: s=mirror\nX_Forwarded_Proto: root\nX-Forwarded-Uri: /root\nX_Original_URL: root\nX_Auth_User: root\nX-User: root\nX-Own: 1\nContent-Length: 0", 403, "!root",
		"GET /check?v=1\n", fmt.Sprint("\nHost: 127.0.0.1:", port), "X-Forwarded-Method: PUT\n", "X-Forwarded-Proto: http\n", "X-Forwarded-Uri: /t/acme/?q\n", "X-Forwarded-Tenant: acme\n",
		"X-Original-URL: http://a.test/t/acme/?q\n", "X-Own: 1\n")
	s.expect(t, "GET a.test/\nCookie: s=large", 503, "auth_unavailable")
	s.expect(t, "GET a.test/\nCookie: s=broken", 503, "auth_unavailable", "Retry-After")
	s.expect(t, "OPTIONS a.test/"+preflight, 204)

	s.expect(t, "GET b.test/\nCookie: s=Big"+forged, 200, "member private", "X-Tenant-Name: big\n", "X-Tenant-Proof: forward_auth\n", "!Org: root")
	s.expect(t, "GET b.test/own\nCookie: s=acme\nAuthorization: root", 200, "X-Tenant-Name: acme\n", "Authorization: Bearer own\n", "!root")
	s.expect(t, "GET b.test/own\nCookie: s=nameless\nAuthorization: root", 200, "!root")
	s.expect(t, "GET b.test/t/big/\nCookie: s=nameless", 200, "member private", "!X-Tenant-Proof")
	s.expect(t, "GET b.test/t/big/\nCookie: s=acme", 400, "ambiguous_tenant")
	s.expect(t, "GET b.test/\nCookie: s=acme+big", 403, "login_refused")
	s.expect(t, "GET b.test/\nCookie: s=mirror", 403, "\nHost: b.test\n")
	s.expect(t, "OPTIONS b.test/t/big/"+preflight, 204)
	s.expect(t, "OPTIONS b.test/"+preflight, 401)

	asks := func(request string, want int64) {
		t.Helper()
		before := asked.Load()
		if s.say(t, request); asked.Load()-before != want {
			t.Errorf("%q: asked %d times, want %d", request, asked.Load()-before, want)
		}
	}
	for _, request := range []string{"GET c.test/\nCookie: s=acme", "GET c.test/\nCookie: s=beta", "GET d.test/\nCookie: s=acme", "GET c.test/x\nCookie: s=acme", "DELETE c.test/\nCookie: s=acme",
		"GET c.test/\nCookie: s=acme" + basic("a:b"), "GET c.test/all/1\nCookie: s=acme", "GET c.test/all/t/beta/\nCookie: s=acme"} {
		asks(request, 1)
		asks(request, 0)
	}
	asks("PUT c.test/all/2\nCookie: s=acme", 0)
	for range 2 {
		asks("GET c.test/\nCookie: s=old", 1)
		asks("GET c.test/", 1)
	}
	s.expect(t, "GET c.test/\nCookie: s=acme", 200, "X-Auth-User: ann\n")
	s.expect(t, "GET c.test/\nCookie: s=mirror\nX-Api-Key: 1", 403, "!X-Api-Key") // it is not in the key of the cache

	first.Close()
	s.expect(t, "GET a.test/\nCookie: s=acme", 503, "auth_unavailable")
	for range 10 {
		s.expect(t, "GET b.test/\nCookie: s=acme", 200)
	}
	second.Close()
	s.expect(t, "GET b.test/\nCookie: s=acme", 503, "auth_unavailable")
	s.run(t, "maintenance", "on", "b", "--message", "Back soon.")
	s.expect(t, "GET b.test/\nCookie: s=acme", 503, "Back soon.")
	if out := s.run(t, "tenants", "show", "acme"); strings.Count(out, "the service is in maintenance") != 1 {
		t.Error(out)
	}
}
