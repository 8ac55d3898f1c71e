package operate

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// call sends a request to the admin API as an operator, and returns status and
// body.
func (s site) call(t testing.TB, method, path, body string, fields ...string) (int, string) {
	t.Helper()
	return s.send(t, s.Operator(), method, path, body, fields...)
}

// callTCP sends a request to the address of the admin API, as every user of
// this machine can.
func (s site) callTCP(t testing.TB, method, path, body string, fields ...string) (int, string) {
	t.Helper()
	return s.send(t, http.DefaultClient, method, path, body, fields...)
}

func (s site) send(t testing.TB, client *http.Client, method, path, body string, fields ...string) (int, string) {
	t.Helper()
	req, err := http.NewRequest(method, "http://"+s.Admin+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i+1 < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	req.Close = true
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// TestEveryEndpoint sends a request to each endpoint that the running process
// describes.
func TestEveryEndpoint(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, ", pprof: true", "")
	s.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	_, text := s.call(t, "GET", "/api/v1/openapi.json", "")
	var doc struct {
		Paths map[string]map[string]any `json:"paths"`
	}
	if err := json.Unmarshal([]byte(text), &doc); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile("../../docs/openapi.json")
	if err != nil || string(file) != text {
		t.Errorf("docs/openapi.json is not what a running Jetway describes (%v)", err)
	}
	known := map[string]bool{}
	f := func(method, path, body string, status int, has string) {
		t.Helper()
		known[method+" "+pattern(doc.Paths, path)] = true
		if got, text := s.call(t, method, path, body); got != status || !strings.Contains(text, has) {
			t.Errorf("%s %s = %d, want %d with %q:\n%s", method, path, got, status, has, text)
		}
	}
	f("GET", "/ping", "", 200, "pong")
	f("GET", "/ready", "", 200, "ready")
	f("GET", "/version", "", 200, `"version"`)
	f("GET", "/metrics", "", 200, "jetway_requests_total")
	f("GET", "/api/v1/openapi.json", "", 200, "3.1.0")
	f("GET", "/api/v1/overview", "", 200, `"config_version"`)
	f("GET", "/api/v1/services", "", 200, `"shop"`)
	f("GET", "/api/v1/domains", "", 200, `"p99_seconds"`)
	f("GET", "/api/v1/members", "", 200, `"w1"`)
	f("GET", "/api/v1/members/w1", "", 200, `"shop"`)
	f("GET", "/api/v1/members/shop%2Fw1", "", 200, `"shop"`)
	f("GET", "/api/v1/members/nobody", "", 404, "no such member")
	f("GET", "/api/v1/traffic", "", 200, `"load_balancers"`)
	f("GET", "/api/v1/traffic?history=1", "", 200, `"history"`)
	f("GET", "/api/v1/traffic/members", "", 200, `["shop","w1","worker","up",`)
	f("GET", "/api/v1/dashboard", "", 200, `"members":{"schema_version":1,"columns":`)
	f("GET", "/api/v1/whoami", "", 200, `(uid `)
	f("POST", "/api/v1/login", "", 409, "needs no login")
	f("POST", "/api/v1/login/link", "", 200, "http://"+s.Admin+"/#login=")
	f("POST", "/api/v1/logout", "", 200, `"accepts_tokens": false`)
	f("GET", "/api/v1/tenants", "", 200, `"acme"`)
	f("GET", "/api/v1/tenants?top=0", "", 200, `"top": []`)
	f("GET", "/api/v1/tenants?top=x", "", 400, "expected a number")
	f("GET", "/api/v1/tenants/acme", "", 200, `"id": 42`)
	f("GET", "/api/v1/tenants/nobody", "", 200, `"unknown"`)
	f("GET", "/api/v1/tenants/bad%20name", "", 422, "this is not a tenant name")
	f("GET", "/api/v1/figures?by=errors&match=AC", "", 200, `"name": "acme"`)
	f("GET", "/api/v1/figures?by=colour", "", 400, "expected requests, errors")
	f("GET", "/api/v1/figures?minutes=61", "", 400, "1 to 60")
	f("GET", "/api/v1/usage?from=2020-01", "", 200, `"tenant": "acme"`)
	f("GET", "/api/v1/usage?from=yesterday", "", 400, "expected a month")
	f("GET", "/api/v1/advice", "", 200, "too few requests")
	f("GET", "/api/v1/tenants/known", "", 200, "acme")
	f("GET", "/api/v1/config", "", 200, "tenants.csv")
	f("GET", "/api/v1/events", "", 200, "jetway started")
	f("GET", "/api/v1/events?after=x", "", 400, `"field": "after"`)
	f("GET", "/api/v1/log-level", "", 200, "info")
	f("GET", "/api/v1/sessions", "", 200, `"max"`)
	f("POST", "/api/v1/sessions/find", `{"method":"GET","url":"http://`+host+`/"}`, 200, `"result": "none"`)
	f("POST", "/api/v1/sessions/find", `{"url":"nonsense"}`, 400, "has no host")
	f("POST", "/api/v1/sessions/count", `{"groups":[{"domain":"shop"}]}`, 200, `"any": 0`)
	f("GET", "/api/v1/autoscale", "", 200, `"decisions": []`)
	f("GET", "/api/v1/certificates", "", 200, `"certificates": []`)
	f("POST", "/api/v1/certificates/a.test/renew", "", 404, "jetway certificates lists all hosts")
	f("POST", "/api/v1/certificates/a.test/revoke", "", 404, "jetway certificates lists all hosts")
	f("GET", "/api/v1/moves", "", 200, `"moves": []`)
	f("POST", "/api/v1/tenants/nobody/move", "", 422, "its state is unknown")
	f("GET", "/api/v1/health", "", 200, `"ok": true`)
	f("GET", "/api/v1/peers", "", 200, `"peers": []`)
	f("POST", "/api/v1/explain", `{"method":"GET","url":"http://`+host+`/"}`, 200, `"w1"`)
	f("POST", "/api/v1/log-level", `{"level":"debug"}`, 200, "debug")
	f("POST", "/api/v1/log-level", `{"level":"loud"}`, 422, "expected debug")
	f("POST", "/api/v1/log-level", `{"level":"info"}`, 200, "info")
	f("POST", "/api/v1/reload", "", 200, `"ok": true`)
	f("POST", "/api/v1/reload?dry_run=1", "", 200, `"dry_run": true`)
	f("POST", "/api/v1/upgrade", `{"if_needed":true}`, 200, `"upgraded": false`)
	f("POST", "/api/v1/upgrade", `{"program":"/bin/sh"}`, 422, `"field": "program"`)
	for _, member := range []string{"w1", "shop/w1"} {
		at := "/api/v1/members/" + member
		f("POST", at+"/drain?dry_run=1", "", 200, `"drained": false`)
		f("POST", at+"/drain?dryrun=1", "", 422, "expected dry_run")
		f("POST", at+"/drain", "", 200, `"state": "draining"`)
		f("POST", at+"/drain", "", 200, `"state": "draining"`)
		f("POST", at+"/undrain", "", 200, `"state": "up"`)
		f("POST", at+"/weight?weight=9", "", 200, `"weight": 9`)
		f("POST", at+"/weight?weight=x", "", 422, "expected 1 to 1000")
		f("POST", at+"/weight?weight=0", "", 200, `"weight": 1`)
		f("POST", at+"/eject?for=1m", "", 200, `"state": "ejected"`)
		f("POST", at+"/restore", "", 200, `"state": "up"`)
	}
	f("GET", "/api/v1/releases", "", 200, `"releases": []`)
	f("POST", "/api/v1/services/shop/release/start?to=nothing&percent=1", "", 422, "has no domain")
	for _, verb := range []string{"advance", "abort", "finish"} {
		f("POST", "/api/v1/services/shop/release/"+verb, "", 422, "has no release")
	}
	f("POST", "/api/v1/tenants/acme/trace", "", 409, "no collector")
	f("POST", "/api/v1/tenants/acme/trace?for=0s", "", 200, `"tenants": []`)
	f("POST", "/api/v1/tenants/acme/refresh", "", 200, `"balancers": 1`)
	f("POST", "/api/v1/tenants/acme/state?state=gone", "", 422, "expected active")
	f("POST", "/api/v1/tenants/acme/state?state=read-only", "", 200, `"read-only"`)
	f("POST", "/api/v1/tenants/acme/state?state=active", "", 200, `"acme"`)
	f("POST", "/api/v1/tenants/acme/pause", "", 200, `"quiet": true`)
	f("GET", "/api/v1/orders", "", 200, `"held": 0`)
	f("POST", "/api/v1/tenants/acme/resume", "", 200, `"acme"`)
	f("POST", "/api/v1/tenants/acme/cutover?to=x&id=12345678", "", 409, "does not exist")
	f("POST", "/api/v1/tenants/acme/cutover?to=x&id=12345678&command=ls", "", 422, "command")
	f("POST", "/api/v1/tenants/acme/cutover/finish?id=12345678", "", 409, "no cutover with this id")
	f("POST", "/api/v1/tenants/acme/cutover/abort?id=12345678", "", 200, `"acme"`)
	f("GET", "/api/v1/orders/all", "", 200, `"orders": []`)
	f("POST", "/api/v1/tenants/acme/orders/keep", "", 409, "no orders from another ID")
	f("POST", "/api/v1/tenants/acme/orders/drop", "", 409, "no orders from another ID")
	f("POST", "/api/v1/tenants/fresh/id", "", 200, `"id": `)
	f("POST", "/api/v1/peers/nobody/forget", "", 409, "nobody")
	f("POST", "/api/v1/usage/fetch", "{}", 422, "dsn is missing")
	f("POST", "/api/v1/config/decide?version=abc", "", 200, `"schema_version": 1`)
	f("POST", "/api/v1/zones/z/drain", "", 404, "no member is in zone")
	f("POST", "/api/v1/zones/z/undrain", "", 404, "no member is in zone")
	f("GET", "/api/v1/tenants/acme.com/hosts/a.test", "", 404, "has no host")
	f("POST", "/api/v1/tenants/acme.com/hosts/a.test/check", "", 404, "has no host")
	for _, route := range []string{"POST ", "PATCH /acme", "PUT /acme", "PUT /acme/hosts/a.test",
		"DELETE /acme/hosts/a.test",
		"GET /acme/keys", "POST /acme/keys", "DELETE /acme/keys/ab", "DELETE /acme"} {
		method, path, _ := strings.Cut(route, " ")
		f(method, "/api/v1/tenants"+path, "", 409, "jetway tenants ") // they are in a file
	}
	f("POST", "/api/v1/stored-tenants", `{"tenants":[{"name":"later","active":true}]}`, 200, `"added": 1`)
	f("GET", "/api/v1/stored-tenants", "", 200, `"later"`)
	f("POST", "/api/v1/blocks?address=192.0.2.7", "", 200, "192.0.2.7")
	f("GET", "/api/v1/blocks", "", 200, "192.0.2.7")
	f("POST", "/api/v1/blocks/end?address=192.0.2.7", "", 200, "192.0.2.7")
	f("POST", "/api/v1/blocks?dry_run=1&address=192.0.2.7"+strings.Repeat(url.QueryEscape(",2001:0db8:1111:2222:3333:4444:5555:6666/128"), 999), "", 200, `"count": 2`)
	f("POST", "/api/v1/blocks?address=192.0.2.0/24&tenant=acme", "", 200, "192.0.2.0")
	f("POST", "/api/v1/blocks/end?address=192.0.2.7", "", 200, "still blocked for tenant acme")
	f("POST", "/api/v1/blocks/end?address=192.0.2.7&tenant=acme&dry_run=1", "", 200, "192.0.2.0/24 is still blocked")
	f("POST", "/api/v1/tokens", `{"name":"app","scope":"tenants"}`, 201, `"token": "jetway_admin_`)
	f("GET", "/api/v1/tokens", "", 200, `"name": "app"`)
	f("DELETE", "/api/v1/tokens/app", "", 200, `"scope": "tenants"`)
	f("GET", "/api/v1/traces", "", 200, `"tenants": []`)
	f("GET", "/api/v1/cache", "", 200, `"entries": 0`)
	f("POST", "/api/v1/cache/purge", "", 422, "or else all")
	f("POST", "/api/v1/cache/purge?host=https://a.test", "", 422, "no host name")
	f("POST", "/api/v1/cache/purge?tenant=acme%0D", "", 422, "no name of a tenant")
	f("POST", "/api/v1/cache/purge?tenant=acme&all=1", "", 422, "or else all")
	f("POST", "/api/v1/cache/purge?tenant=acme&all=true", "", 422, "or else all")
	f("POST", "/api/v1/cache/purge?tenant=acme&prefix=/a", "", 200, `"removed": 0`)
	f("POST", "/api/v1/api-keys/nothing/revoke", "", 422, "no hash")
	f("POST", "/api/v1/api-keys/"+strings.Repeat("ab", 32)+"/revoke", "", 200, "does not have this key")
	f("GET", "/api/v1/api-keys/revoked", "", 200, "abab")
	f("POST", "/api/v1/services/nothing/maintenance/on", "", 422, "nothing")
	f("POST", "/api/v1/services/shop/maintenance/on?message=Back+soon", "", 200, `"shop"`)
	f("GET", "/api/v1/maintenance", "", 200, "Back soon")
	if a := s.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n"); a.Status != 503 || !strings.Contains(string(a.Body), "Back soon") {
		t.Errorf("during maintenance: %d %q", a.Status, a.Body)
	}
	f("POST", "/api/v1/services/shop/maintenance/off", "", 200, `"shop"`)
	f("GET", "/api/v1/maintenance", "", 200, `"services": []`)
	f("POST", "/api/v1/domains/shop/worker/scale?size=3", "", 422, "")
	f("POST", "/api/v1/standby/notify", `{"state":"MASTER"}`, 409, "no standby section")
	f("POST", "/api/v1/standby/handover", "", 409, "no standby section")
	f("GET", "/api/v1/gossip/keys", "", 409, "gossip is not configured")
	f("POST", "/api/v1/gossip/keys/use", `{"fingerprint":"x"}`, 409, "gossip is not configured")
	f("POST", "/api/v1/config/prepare", `{"text":"x: y"}`, 422, `key \"x\" is unknown`)
	f("POST", "/api/v1/config/commit", `{"id":"x"}`, 409, "no prepared configuration")
	f("POST", "/api/v1/config/rollback", `{"id":"x"}`, 409, "no prepared configuration")
	for path, methods := range doc.Paths {
		for method := range methods {
			if name := strings.ToUpper(method) + " " + path; !known[name] {
				t.Errorf("%s was not asked", name)
			}
		}
	}
	f("GET", "/api/v1/reload", "", 405, "expected POST")
	f("DELETE", "/api/v1/members", "", 405, "expected GET")
	f("GET", "/nowhere", "", 404, "no such endpoint")
	if got, _ := s.call(t, "GET", "/debug/pprof/goroutine?debug=1", ""); got != 200 {
		t.Errorf("pprof: %d", got)
	}
	if _, text := s.call(t, "GET", "/api/v1/events", ""); !strings.Contains(text, "member changed by operator") || !strings.Contains(text, "change requested through the admin API") {
		t.Errorf("events lack what operators did:\n%s", text)
	}
}

// pattern returns the documented path that matches a path.
func pattern(paths map[string]map[string]any, path string) string {
	path, _, _ = strings.Cut(path, "?")
	if paths[path] != nil {
		return path
	}
	have := strings.Split(path, "/")
	for p := range paths {
		want := strings.Split(p, "/")
		fits := len(want) == len(have)
		for i := 0; fits && i < len(want); i++ {
			fits = want[i] == have[i] || strings.HasPrefix(want[i], "{")
		}
		if fits {
			return p
		}
	}
	return path
}

// TestTokens: what each token allows, and how commands send theirs.
func TestTokens(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	file := tokenFile(t, "ops 0123456789abcdef-ops\nboard 0123456789abcdef-board read\n")
	s := start(t, fmt.Sprintf(", token_file: %q", file), "")
	f := func(method, path, token string, status int) {
		t.Helper()
		var fields []string
		if token != "" {
			fields = []string{"Authorization", "Bearer " + token}
		}
		if got, text := s.callTCP(t, method, path, "", fields...); got != status {
			t.Errorf("%s %s with %q = %d, want %d: %s", method, path, token, got, status, text)
		}
	}
	ops, board := "0123456789abcdef-ops", "0123456789abcdef-board"
	f("GET", "/ready", "", 200)
	f("GET", "/metrics", "", 200) // without names of tenants
	f("GET", "/metrics", "wrong", 401)
	f("GET", "/api/v1/config", "", 401)
	f("GET", "/metrics", board, 200)
	f("POST", "/api/v1/members/w1/drain", "", 401)
	f("POST", "/api/v1/members/w1/drain", "wrong", 401)
	f("POST", "/api/v1/members/w1/drain", board, 403)
	f("GET", "/debug/pprof/", ops, 404)
	f("POST", "/api/v1/members/w1/drain", ops, 200)
	// Commands find the token in the environment or in a file. Without one they use
	// the admin socket.
	if out := runWith(t, 1, []string{"JETWAY_ADMIN_TOKEN=wrong"}, "undrain", "w1", "--admin", s.Admin); !strings.Contains(out, "--token-file") {
		t.Errorf("wrong token: %s", out)
	}
	run(t, 0, "undrain", "w1", "--admin", s.Admin, "--token-file", file)
	runWith(t, 0, []string{"JETWAY_ADMIN_TOKEN=" + ops}, "members", "--admin", s.Admin)
	run(t, 0, "members", "-c", filepath.Join(s.Dir, "loadbalancer.conf"))
	// After a reload, a token that was removed from the file is not valid any
	// more.
	if err := os.WriteFile(file, []byte("ops 0123456789abcdef-new\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the old token is refused", func() bool {
		got, _ := s.callTCP(t, "GET", "/api/v1/config", "", "Authorization", "Bearer "+ops)
		return got == 401
	})
	f("GET", "/api/v1/config", "0123456789abcdef-new", 200)
	// It also ends if the reload is refused, here because the file has no token.
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, 1, "reload", "--admin", s.Admin, "--token-file", tokenFile(t, "0123456789abcdef-new\n"))
	f("GET", "/api/v1/config", "0123456789abcdef-new", 401)
}

// TestBeyondLoopback: on an address that others can reach, the admin API needs
// TLS and credentials. Then commands work with it.
func TestBeyondLoopback(t *testing.T) {
	t.Parallel()
	m := harness.StartMember(t, "w1", nil)
	port, admin := harness.FreePort(t), harness.FreePort(t)
	dir := t.TempDir()
	write := func(keys string) string {
		text := strings.Replace(conf(port, admin, m, keys, ""), fmt.Sprintf("admin: {address: \"127.0.0.1:%d\"", admin), fmt.Sprintf("admin: {address: \"0.0.0.0:%d\"", admin), 1)
		file := filepath.Join(dir, "loadbalancer.conf")
		for name, text := range map[string]string{"loadbalancer.conf": text, "tenants.csv": "acme,42\n"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return file
	}
	if out := run(t, 1, "check", "-c", write("")); !strings.Contains(out, "without TLS; expected admin.tls") {
		t.Errorf("without TLS: %s", out)
	}
	if out := run(t, 1, "run", "-c", write("")); !strings.Contains(out, "reachable from other machines without TLS") {
		t.Errorf("run without TLS: %s", out)
	}
}
