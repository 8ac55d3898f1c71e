package credentials

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

type fields = map[string]any

// issuer is an OpenID issuer with one key.
type issuer struct {
	*httptest.Server
	private ed25519.PrivateKey
}

func startIssuer(t *testing.T) *issuer {
	public, private, _ := ed25519.GenerateKey(nil)
	i := &issuer{private: private}
	_, i.Server = serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		slash := map[bool]string{true: "/"}[strings.Contains(r.URL.Path, "auth0.com")]
		json.NewEncoder(w).Encode(fields{"issuer": "http://" + r.Host + strings.TrimSuffix(r.URL.Path, "/.well-known/openid-configuration") + slash, "jwks_uri": "http://" + r.Host + "/keys",
			"keys": []fields{{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": base64.RawURLEncoding.EncodeToString(public)}}})
	}))
	return i
}

// token returns a new token for a tenant, with changes of its claims.
func (i *issuer) token(org string, changes ...fields) string {
	claims := fields{"iss": i.URL, "aud": "api", "org": org, "sub": "ann", "exp": time.Now().Add(time.Hour).Unix(), "jti": rand.Text()}
	for _, c := range changes {
		maps.Copy(claims, c)
	}
	text, _ := json.Marshal(claims)
	b64 := base64.RawURLEncoding.EncodeToString
	signed := b64([]byte(`{"alg":"EdDSA","kid":"1"}`)) + "." + b64(text)
	return signed + "." + b64(ed25519.Sign(i.private, []byte(signed)))
}

const bearer = "\nAuthorization: Bearer "

func hash(key string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(key))) }

// command runs a command for this Jetway, and returns all that it prints.
func command(t *testing.T, j *harness.Jetway, stdin string, args ...string) (output string, ok bool) {
	t.Helper()
	c := exec.Command(harness.Binary(t), append(args, "-c", filepath.Join(j.Dir, "loadbalancer.conf"))...)
	c.Env, c.Stdin = append(os.Environ(), "RUNTIME_DIRECTORY="+j.RuntimeDir), strings.NewReader(stdin)
	out, err := c.CombinedOutput()
	return string(out), err == nil
}

func (s *site) await(t *testing.T, request string, status int) time.Duration {
	t.Helper()
	return harness.Eventually(t, fmt.Sprint(status), func() bool { return strings.HasPrefix(s.say(t, request), fmt.Sprint("HTTP/1.1 ", status)) })
}

// restart stops Jetway, and starts another one with its saved state.
func (s *site) restart(t *testing.T, opts ...harness.Option) {
	t.Helper()
	s.Stop()
	s.Jetway = harness.Start(t, s.config, append(opts, harness.WithFile("tenants.csv", tenants), harness.WithEnv("STATE_DIRECTORY="+filepath.Join(s.Dir, "state")))...)
}

// requireNoSecret looks into the log and all files.
func requireNoSecret(t *testing.T, j *harness.Jetway, secrets ...string) {
	t.Helper()
	all := j.Log()
	filepath.WalkDir(j.Dir, func(path string, d os.DirEntry, _ error) error {
		if d.Type().IsRegular() {
			text, _ := os.ReadFile(path)
			all += string(text)
		}
		return nil
	})
	for _, secret := range secrets {
		if strings.Contains(all, secret) {
			t.Errorf("%q is logged or stored", secret)
		}
	}
}

func TestTokens(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	i, second := startIssuer(t), startIssuer(t)
	s := start(t, "shared private closed", fmt.Sprintf(`
  identify:
    - jwt: {issuer: %q, audience: api, claim: org, cookie: session, claim_headers: {X-User: sub, X-Roles: roles}}
    - jwt: {issuer: %q, audience: api, claim: org, claim_is: issuer_id}
    - path: /t/{tenant}
    - host: "{tenant}.app.test"
  directory: {file: tenants.csv, issuer_id_column: org_id}
services:
  api:
    hosts: [api.test, "*.app.test"]
    credential: optional
    rules: [{path: /limited, limits: {tenant_rate: 0.001, tenant_burst: 1}}]
    domains:
      shared: {}
      private: {tenant_range: "3", limits: {tenant_rate: 0.001, tenant_burst: 2}}
  closed:
    hosts: [closed.test]
    credential: required
    cors: [https://app.test]
    rules: [{path: /health, credential: optional}, {path: /login, credential: ignored}, {path: /plain, cors: off}]
    domains: {closed: {}}
`, i.URL, second.URL))
	acme, expired := i.token("acme"), i.token("acme", fields{"exp": 1})
	const forged = "\nX-Tenant-Name: root\nX_Tenant_Proof: root\nX-User: root\nX_Roles: root"
	for _, source := range []string{bearer, "\nauthorization: bEARER   ", "\nCookie: a=b; session="} {
		s.expect(t, "GET api.test/"+forged+source+acme, 200, "member shared", "X-Tenant-Name: acme\n", "X-Tenant-Id: 1\n", "X-Tenant-Proof: jwt\n", "X-User: ann\n", "!root")
		s.expect(t, "GET api.test/"+source+expired, 401, `WWW-Authenticate: Bearer realm="api", error="invalid_token", error_description="The token has expired"`, "invalid_credential")
	}
	s.expect(t, "GET api.test/"+forged+bearer+second.token("org_B2"), 200, "X-Tenant-Name: beta\n", "!X-User")
	s.expect(t, "GET api.test/"+forged, 200, "!X-Tenant", "!root")
	s.expect(t, "GET api.test/"+basic("a:b")+"\nCookie: session=", 200, "!X-Tenant")
	s.expect(t, "GET api.test/"+bearer+i.token("nobody"), 200, "!X-Tenant")
	for _, bad := range []string{bearer, bearer + "x", "\nAuthorization: Bearer" + expired, bearer + acme[:len(acme)-4] + "AAAA", bearer + second.token("acme", fields{"iss": i.URL}), bearer + i.token("a b"),
		bearer + acme + bearer + expired, bearer + acme + "\nCookie: session=" + expired, strings.Repeat(bearer+acme, 5)} {
		s.expect(t, "GET api.test/"+bad, 401, "WWW-Authenticate: Bearer")
	}
	s.expect(t, "GET api.test/"+bearer+i.token("acme", fields{"pad": strings.Repeat("x", 1<<20)}), 431)
	for _, other := range []string{"beta.app.test/", "api.test/t/beta/", "beta.app.test/t/acme/", "api.test/\nCookie: session=" + i.token("beta")} {
		s.expect(t, "GET "+other+bearer+acme, 400, "ambiguous_tenant")
	}
	s.expect(t, "GET acme.app.test/t/acme/"+bearer+acme, 200)

	// Requests that only name a tenant go to its place, and have an allowance of their own.
	for _, status := range []int{200, 200, 429} {
		s.expect(t, "GET big.app.test/"+forged, status, "!Proof", "!member shared")
	}
	for _, status := range []int{200, 200, 429} {
		s.expect(t, "GET api.test/"+bearer+i.token("big"), status, "!member shared")
	}
	for _, proof := range []string{"", bearer + acme} {
		s.expect(t, "GET acme.app.test/limited"+proof, 200, "X-Tenant-Name: acme\n")
		s.expect(t, "GET acme.app.test/limited"+proof, 429)
	}
	s.expect(t, "GET off.app.test/", 403, "inactive_tenant")
	s.expect(t, "GET api.test/"+bearer+i.token("off"), 403, "inactive_tenant")

	s.expect(t, "GET closed.test/t/acme/", 401, `WWW-Authenticate: Bearer realm="api"`+"\n", "credential_required")
	s.expect(t, "GET closed.test/\nOrigin: https://app.test"+bearer+expired, 401, "Access-Control-Allow-Origin")
	s.expect(t, "GET closed.test/"+bearer+acme, 200)
	s.expect(t, "GET closed.test/health", 200)
	s.expect(t, "GET closed.test/health"+bearer+expired, 401)
	s.expect(t, "GET closed.test/login\nCookie: session="+expired+forged, 200, "!root")
	s.expect(t, "OPTIONS closed.test/"+preflight, 204)
	s.expect(t, "OPTIONS closed.test/plain"+preflight, 401)
	s.expect(t, "OPTIONS api.test/"+preflight+bearer+expired, 401)

	c := framed.DialHTTP2(t, s.address, "")
	c.Request(1, true, ":method", "POST", ":scheme", "http", ":authority", "api.test", ":path", "/a.B/C", "content-type", "application/grpc", "authorization", "Bearer "+expired)
	if r, err := c.Await(1, nil); err != nil || fmt.Sprint(harness.Values(r.Fields, "grpc-status")) != "[16]" {
		t.Errorf("gRPC: %+v, %v", r, err)
	}

	for token, want := range map[string][]string{acme: {"issuer: " + i.URL, "audience: api", "time: valid for", `claim: "org" is acme`, "signature: right", "proved by jwt", "Authorization: Bearer ******"},
		i.token("acme", fields{"aud": "web"}): {`audience: "web" does not have "api"`, "401 invalid_credential"}} {
		for _, form := range []string{"text", "json"} {
			out, _ := command(t, s.Jetway, "", "explain", "GET", "http://api.test/", "-H", "Authorization: Bearer "+token, "--cookie", "session="+token, "-o", map[string]string{"text": "table", "json": "json"}[form])
			for _, text := range want {
				if form == "text" && !strings.Contains(out, text) || strings.Contains(out, token[len(token)-20:]) || !strings.Contains(out, "audience") {
					t.Errorf("explain lacks %q, or has the token:\n%s", text, out)
				}
			}
		}
	}

	i.Close()
	requireNoSecret(t, s.Jetway, acme)
	s.restart(t)
	s.expect(t, "GET api.test/"+bearer+i.token("beta"), 200, "X-Tenant-Name: beta\n")
}

func TestKeysInFile(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, "shared", `
  identify: [{api_key: {header: X-Api-Key}}, {api_key: {header: Authorization}}]
services:
  api: {hosts: [api.test], domains: {shared: {}}}
`)
	var keys []string
	for _, name := range []string{"acme", "Acme"} {
		out, ok := command(t, s.Jetway, "", "tenants", "key", "add", name, "--name", "billing")
		if keys = append(keys, strings.Fields(out)[0]); !ok {
			t.Fatal(out)
		}
	}
	if out, ok := command(t, s.Jetway, "", "tenants", "key", "add", "nobody"); ok || strings.Contains(out, "jw_") {
		t.Error(out)
	}
	s.await(t, "GET api.test/\nX-Api-Key: "+keys[1], 200)
	s.expect(t, "GET api.test/\nX-Api-Key: "+keys[0], 200, "X-Tenant-Name: acme\n", "X-Tenant-Proof: api_key\n", "Vary: X-Api-Key")
	s.expect(t, "GET api.test/"+bearer+keys[1], 200, "X-Tenant-Name: acme\n")
	for _, bad := range []string{"\nX-Api-Key: x", "\nX_API_KEY: x", "\nX-Api-Key: " + hash(keys[0]), "\nX-Api-Key: " + keys[0] + "\nX-Api-Key: x"} {
		s.expect(t, "GET api.test/"+bad, 401, `WWW-Authenticate: ApiKey realm="api", header="X-Api-Key"`)
	}
	for _, host := range []string{"api.test", "other.test"} {
		if out, _ := command(t, s.Jetway, "", "explain", "GET", "http://"+host, "-H", "x-api-key: "+keys[0], "-o", "json"); strings.Contains(out, keys[0]) || host == "api.test" && !strings.Contains(out, hash(keys[0])[:12]) {
			t.Error(out)
		}
	}
	before, _ := os.ReadFile(filepath.Join(s.Dir, "api-keys.csv"))
	if out, ok := command(t, s.Jetway, "", "tenants", "key", "revoke", hash(keys[0])[:12]); !ok {
		t.Fatal(out)
	}
	s.expect(t, "GET api.test/\nX-Api-Key: "+keys[0], 401)
	if out, _ := command(t, s.Jetway, "", "tenants", "key", "list"); strings.Contains(out, hash(keys[0])[:12]) || !strings.Contains(out, hash(keys[1])[:12]) || !strings.Contains(out, "billing") {
		t.Error(out)
	}
	os.Remove(filepath.Join(s.Dir, "api-keys.csv"))
	if out, ok := command(t, s.Jetway, "", "reload"); ok || !strings.Contains(out, "is missing") {
		t.Error(out)
	}
	s.expect(t, "GET api.test/\nX-Api-Key: "+keys[1], 200)
	requireNoSecret(t, s.Jetway, keys...)
	s.restart(t, harness.WithFile("api-keys.csv", string(before))) // an old copy brings no key back
	s.expect(t, "GET api.test/\nX-Api-Key: "+keys[0], 401)
	s.expect(t, "GET api.test/\nX-Api-Key: "+keys[1], 200)
}

// startPeers starts two load balancers that share their state.
func startPeers(t *testing.T, text string, opts ...harness.Option) (all [2]*site) {
	for i, n := range harness.NewPeers(t, 2).Nodes {
		all[i] = start(t, "shared", text+n.Standby(), append(opts, harness.WithKeys())...)
	}
	return all
}

// testRevoke: the directory has the keys k1 and k2 of acme.
func testRevoke(t *testing.T, directory string) {
	peers := startPeers(t, "  directory: "+directory+"\n  identify: [{api_key: {}}]\nservices:\n  api: {hosts: [api.test], domains: {shared: {}}}\n")
	for _, s := range peers {
		s.await(t, "GET api.test/\nX-Api-Key: k1", 200)
		s.await(t, "GET api.test/\nX-Api-Key: k3", 401)
	}
	if out, ok := command(t, peers[0].Jetway, `"jw_`+strings.Repeat("A", 40)+`"`, "tenants", "key", "revoke", "-"); ok {
		t.Errorf("a key in quotes: %s", out)
	}
	begin := time.Now()
	if out, ok := command(t, peers[0].Jetway, "k1\n", "tenants", "key", "revoke", "-"); !ok {
		t.Fatal(out)
	}
	for _, s := range peers {
		s.await(t, "GET api.test/\nX-Api-Key: k1", 401)
	}
	t.Log("the key has ended on both peers", time.Since(begin), "after the start of the command")
	peers[1].await(t, "GET api.test/\nX-Api-Key: k2", 200)
	peers[1].expect(t, "GET api.test/\nX-Api-Key: k2", 200, "X-Tenant-Name: acme\n")
}

func TestKeysByHTTP(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var sawKey atomic.Bool
	_, directory := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/tenants/acme", "/keys/" + hash("k1"), "/keys/" + hash("k2"):
			fmt.Fprint(w, `{"id": 1, "tenant": "ACME"}`)
		default:
			sawKey.Store(sawKey.Load() || r.URL.Path != "/keys/"+hash("k3"))
			w.WriteHeader(404)
		}
	}))
	testRevoke(t, fmt.Sprintf(`{http: {url: "%s/tenants/{tenant}", keys_url: "%[1]s/keys/{sha256}"}}`, directory.URL))
	if sawKey.Load() {
		t.Error("the directory got something else than a hash")
	}
}
