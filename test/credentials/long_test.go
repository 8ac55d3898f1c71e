package credentials

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

func longOnly(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs JETWAY_LONG=1")
	}
}

// realIssuer is oidc-provider, from the folder JETWAY_LOGIN.
type realIssuer struct {
	*harness.Process
	port          int
	dir, redirect string
	keys          []fields
}

func newRealIssuer(t *testing.T, redirect string) *realIssuer {
	parts := os.Getenv("JETWAY_LOGIN")
	if longOnly(t); parts == "" {
		t.Skip("JETWAY_LOGIN names no folder with oidc-provider and oauth2-proxy; see install_login in test/steps.sh")
	}
	i := &realIssuer{port: harness.FreePort(t), dir: t.TempDir(), redirect: redirect}
	if err := os.CopyFS(i.dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	os.Symlink(filepath.Join(parts, "node_modules"), filepath.Join(i.dir, "node_modules"))
	i.rotate(t)
	return i
}

func (i *realIssuer) url() string { return "http://" + harness.Loopback(i.port) }

// rotate starts the issuer again, with a new key before the others.
func (i *realIssuer) rotate(t *testing.T) {
	k, _ := rsa.GenerateKey(rand.Reader, 2048)
	key := fields{"kty": "RSA", "e": "AQAB", "kid": rand.Text()}
	for name, n := range map[string]*big.Int{"n": k.N, "d": k.D, "p": k.Primes[0], "q": k.Primes[1], "dp": k.Precomputed.Dp, "dq": k.Precomputed.Dq, "qi": k.Precomputed.Qinv} {
		key[name] = base64.RawURLEncoding.EncodeToString(n.Bytes())
	}
	i.keys = append([]fields{key}, i.keys...)
	text, _ := json.Marshal(fields{"keys": i.keys})
	os.WriteFile(filepath.Join(i.dir, "keys.json"), text, 0o600)
	if i.Process != nil {
		i.Kill()
	}
	i.Process = harness.StartToolIn(t, i.dir, harness.RequireTool(t, "node"), "issuer.mjs", fmt.Sprint(i.port), i.redirect, "keys.json")
	i.AwaitTCP(harness.Loopback(i.port))
}

// tokens returns n tokens of acme.
func (i *realIssuer) tokens(t *testing.T, n int) (list []string) {
	for range n {
		res, err := http.PostForm(strings.Replace(i.url(), "//", "//acme:secret@", 1)+"/token", url.Values{"grant_type": {"client_credentials"}, "resource": {"https://api.test"}})
		if err != nil {
			t.Fatal(err)
		}
		var v fields
		json.NewDecoder(res.Body).Decode(&v)
		if res.Body.Close(); v["access_token"] == nil {
			t.Fatal(v)
		}
		list = append(list, v["access_token"].(string))
	}
	return list
}

// clients send requests from one address, and count the responses.
type clients struct {
	stop     func()
	mu       sync.Mutex
	statuses map[int]int // 0: an error
}

func (s *site) startClients(from string, n int, pace time.Duration, header func() (name, value string)) *clients {
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	c := &clients{statuses: map[int]int{}, stop: func() { cancel(); work.Wait() }}
	client := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: n, DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).DialContext}}
	for range n {
		work.Go(func() {
			defer client.CloseIdleConnections()
			for ; ctx.Err() == nil; time.Sleep(pace) {
				req, _ := http.NewRequest("GET", "http://"+s.address, nil)
				req.Host = "api.test"
				req.Header.Set(header())
				status := 0
				if res, err := client.Do(req); err == nil {
					io.Copy(io.Discard, res.Body)
					res.Body.Close()
					status = res.StatusCode
				}
				c.mu.Lock()
				c.statuses[status]++
				c.mu.Unlock()
			}
		})
	}
	return c
}

// end stops the clients. At least this share of the responses must have status 200.
func (c *clients) end(t *testing.T, who string, share float64) {
	t.Helper()
	c.stop()
	all := 0
	for _, n := range c.statuses {
		all += n
	}
	if t.Logf("%s: %v", who, c.statuses); all == 0 || float64(c.statuses[200]) < share*float64(all) || share == 0 && c.statuses[200] > 0 {
		t.Errorf("%s: want a share of %g with status 200", who, share)
	}
}

// TestRealIssuer: its keys are rotated under load. Then it is down, also through a restart of Jetway.
func TestRealIssuer(t *testing.T) {
	i := newRealIssuer(t, "http://127.0.0.1/")
	s := start(t, "shared", fmt.Sprintf("  identify: [{jwt: {issuer: %q, audience: api, claim: org_id}}]\nservices:\n  api: {hosts: [api.test], credential: required, domains: {shared: {}}}\n", i.url()))
	var tokens atomic.Pointer[[]string]
	var turn atomic.Int64
	tokens.Store(new(i.tokens(t, 50)))
	load := func() *clients {
		return s.startClients("127.0.0.1", 16, 5*time.Millisecond, func() (string, string) {
			list := *tokens.Load()
			return "Authorization", "Bearer " + list[int(turn.Add(1))%len(list)]
		})
	}
	s.expect(t, "GET api.test/"+bearer+(*tokens.Load())[0], 200, "X-Tenant-Name: acme\n")
	c := load()
	for range 5 {
		i.rotate(t)
		tokens.Store(new(append(i.tokens(t, 50), *tokens.Load()...)))
		time.Sleep(2 * time.Second)
	}
	unseen := i.tokens(t, 100)
	i.Kill()
	tokens.Store(new(append(unseen, *tokens.Load()...)))
	time.Sleep(15 * time.Second)
	c.end(t, "five rotations, then the issuer is down", 1)
	s.restart(t)
	c = load()
	time.Sleep(5 * time.Second)
	c.end(t, "after a restart", 1)
}

// TestLoginInBrowser: Chromium logs in through oauth2-proxy, whose response names the tenant.
func TestLoginInBrowser(t *testing.T) {
	longOnly(t)
	port := harness.FreePort(t)
	s := start(t, fmt.Sprint("shared private oauth2-proxy:", port), `
services:
  app:
    hosts: [app.localhost]
    forward_auth:
      domain: oauth2-proxy
      path: /oauth2/auth
      headers: [X-Auth-Request-User, X-Auth-Request-Email]
      sign_in: /oauth2/start?rd={url}
      tenant_header: X-Auth-Request-Groups
    domains: {shared: {}, private: {tenant_range: "3"}}
  login: {hosts: [app.localhost/oauth2], domains: {oauth2-proxy: {}}}
`)
	host := strings.Replace(s.address, "127.0.0.1", "app.localhost", 1)
	i := newRealIssuer(t, "http://"+host+"/oauth2/callback")
	proxy := harness.StartTool(t, filepath.Join(os.Getenv("JETWAY_LOGIN"), "bin/oauth2-proxy"), "--http-address", harness.Loopback(port), "--provider", "oidc", "--oidc-issuer-url", i.url(),
		"--client-id", "web", "--client-secret", "secret", "--redirect-url", i.redirect, "--cookie-secret", strings.Repeat("s", 32), "--cookie-secure=false", "--email-domain", "*",
		"--scope", "openid", "--oidc-groups-claim", "org_id", "--reverse-proxy", "--set-xauthrequest", "--whitelist-domain", host)
	s.await(t, "GET app.localhost/", 302)
	s.await(t, "GET app.localhost/oauth2/start", 302)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	page, err := exec.CommandContext(ctx, harness.RequireTool(t, "chromium"), "--headless", "--no-sandbox", "--user-data-dir="+t.TempDir(), "--disable-background-networking",
		"--host-resolver-rules=MAP app.localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--virtual-time-budget=20000", "--dump-dom", "http://"+host+"/orders?page=2").Output()
	for _, want := range []string{"member private", "GET /orders?page=2", "X-Auth-Request-Email: ann@example.com", "X-Tenant-Name: big", "X-Tenant-Proof: forward_auth"} {
		if !strings.Contains(string(page), want) {
			t.Fatalf("the page lacks %q (%v):\n%.3000s", want, err, page)
		}
	}
	proxy.Kill()
	s.expect(t, "GET app.localhost/", 503, "auth_unavailable")
}

// startDatabase returns the settings of a directory with the keys k1 and k2, and 100,000 more such as key7.
func startDatabase(t *testing.T) string {
	longOnly(t)
	db := harness.StartPostgres(t)
	db.Exec(t, `CREATE TABLE tenants (name text PRIMARY KEY, id int, org text); INSERT INTO tenants VALUES ('acme', 1, 'org_A1');
CREATE TABLE api_keys (sha256 text PRIMARY KEY, tenant char(10));
INSERT INTO api_keys SELECT encode(sha256(k::bytea), 'hex'), 'acme' FROM (SELECT 'key' || generate_series(1, 100000) UNION VALUES ('k1'), ('k2')) AS all_keys (k)`)
	return fmt.Sprintf(`{sql: {driver: postgres, dsn: "postgres://jetway@127.0.0.1:%d/postgres", query: "SELECT id FROM tenants WHERE name = ?",
    keys_query: "SELECT tenant FROM api_keys WHERE sha256 = ?", issuer_id_query: "SELECT name FROM tenants WHERE org = ?"}}`, db.Port)
}

func TestKeysInPostgres(t *testing.T) { testRevoke(t, startDatabase(t)) }

// TestFloodOfBadCredentials: other clients are served, also with credentials that Jetway has not seen.
func TestFloodOfBadCredentials(t *testing.T) {
	directory, i := startDatabase(t), startIssuer(t)
	s := start(t, "shared", fmt.Sprintf("  directory: %s\n  identify: [{api_key: {}}, {jwt: {issuer: %q, audience: api, claim: org, claim_is: issuer_id}}]\n", directory, i.URL)+
		"services:\n  api: {hosts: [api.test], credential: required, domains: {shared: {}}}\n")
	known, signature := i.token("org_A1"), strings.Split(i.token("other"), ".")[2]
	s.await(t, "GET api.test/"+bearer+known, 200)
	s.await(t, "GET api.test/\nX-Api-Key: k1", 200)
	var turn atomic.Int64
	badToken := func() (string, string) {
		b64 := base64.RawURLEncoding.EncodeToString
		kid := []string{"1", "1", "1", rand.Text()}[turn.Add(1)%4]
		return "Authorization", "Bearer " + b64(fmt.Appendf(nil, `{"alg":"EdDSA","kid":%q,"n":%q}`, kid, rand.Text())) + "." + strings.Split(known, ".")[1] + "." + signature
	}
	before, all := s.RSS(), map[string]*clients{}
	for n := range 4 {
		all[fmt.Sprint("bad tokens ", n)] = s.startClients(fmt.Sprint("127.0.1.", n+1), 8, 0, badToken)
		all[fmt.Sprint("bad keys ", n)] = s.startClients(fmt.Sprint("127.0.2.", n+1), 8, 0, func() (string, string) { return "X-Api-Key", rand.Text() })
	}
	var next atomic.Int64
	all["known token"] = s.startClients("127.0.1.1", 2, 10*time.Millisecond, func() (string, string) { return "Authorization", "Bearer " + known })
	all["known key"] = s.startClients("127.0.2.1", 2, 10*time.Millisecond, func() (string, string) { return "X-Api-Key", "k1" })
	all["new tokens"] = s.startClients("127.0.0.1", 2, 10*time.Millisecond, func() (string, string) { return "Authorization", "Bearer " + i.token("org_A1") })
	all["new keys"] = s.startClients("127.0.0.1", 2, 10*time.Millisecond, func() (string, string) { return "X-Api-Key", fmt.Sprint("key", next.Add(1)) })
	time.Sleep(20 * time.Second)
	half := s.RSS()
	time.Sleep(20 * time.Second)
	end := s.RSS()
	for who, c := range all {
		if strings.HasPrefix(who, "bad") {
			c.end(t, who, 0)
		} else {
			c.end(t, who, 0.999)
		}
	}
	if t.Logf("memory: %d MiB before, %d after 20 s, %d after 40 s", before>>20, half>>20, end>>20); end > before+64<<20 {
		t.Error("memory has grown too much")
	}
}
