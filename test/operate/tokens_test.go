package operate

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// hosted is a load balancer whose admin.host is localhost.
type hosted struct {
	site
	t     *testing.T
	tls   int
	token string
	http  *http.Client
}

// startHosted returns peers. more has keys of their first section, and changes are pairs of an old and a new text.
func startHosted(t *testing.T, n int, more string, changes ...string) (all []*hosted) {
	_, cert, key := harness.Certificate(t, "localhost")
	member := harness.StartMember(t, "w1", nil)
	for _, node := range harness.NewPeers(t, n).Nodes {
		h := &hosted{t: t, site: site{port: harness.FreePort(t), member: member}, tls: harness.FreePort(t),
			http: &http.Client{Timeout: harness.ClientTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ExpectContinueTimeout: time.Minute}}}
		text := conf(h.port, harness.FreePort(t), member, ", host: localhost", more+"\n  state_dir: "+t.TempDir())
		text = strings.Replace(text, `"}]`, fmt.Sprintf(`"}, {address: "127.0.0.1:%d", tls: {certificates: [{cert_file: cert.pem, key_file: key.pem}]}}]`, h.tls), 1)
		text = strings.NewReplacer(changes...).Replace(text)
		h.Jetway = node.Start(text, harness.WithEnv("JETWAY_NAME="+node.Name),
			harness.WithFile("tenants.csv", "acme,42,true,gold\nacmf,43,true,gold\n"),
			harness.WithFile("cert.pem", cert), harness.WithFile("key.pem", key)).Jetway
		all = append(all, h)
	}
	return all
}

func (h *hosted) newToken(args ...string) string {
	return strings.TrimSpace(run(h.t, 0, append([]string{"tokens", "create", "--admin", "unix:" + h.Socket()}, args...)...))
}

func (h *hosted) url() string { return fmt.Sprint("https://localhost:", h.tls) }

func (h *hosted) request(method, path string, body io.Reader) *http.Request {
	r, _ := http.NewRequest(method, h.url()+path, body)
	if h.token != "" {
		r.Header.Set("Authorization", "Bearer "+h.token)
	}
	return r
}

// want checks a response. A part that begins with ! must be missing.
func (h *hosted) want(r *http.Request, status int, parts ...string) string {
	h.t.Helper()
	resp, err := h.http.Do(r)
	if err != nil {
		h.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	ok := err == nil && resp.StatusCode == status
	for _, part := range parts {
		absent, isAbsent := strings.CutPrefix(part, "!")
		ok = ok && strings.Contains(string(text), absent) != isAbsent
	}
	if !ok {
		h.t.Errorf("%s %s = %d (%v), want %d with %q:\n%.2000s", r.Method, r.URL, resp.StatusCode, err, status, parts, text)
	}
	return string(text)
}

func (h *hosted) get(path string, status int, parts ...string) string {
	h.t.Helper()
	return h.want(h.request("GET", path, nil), status, parts...)
}

func TestAdminHost(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	h := startHosted(t, 1, "")[0]
	h.get("/", 200, "<title>Jetway</title>")
	h.get("/api/v1/whoami", 200, `"public_access": false`, "!operator")
	h.get("/metrics", 401, "!socket")
	h.token = h.newToken("ann", "--scope", "all")
	plain := "GET /api/v1/config HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-Proto: https\r\nAuthorization: Bearer " + h.token + "\r\n\r\n"
	if a := h.ask(t, plain); a.Status != 403 || !strings.Contains(string(a.Body), "https_required") {
		t.Errorf("over plain HTTP: %s%s", a.Head, a.Body)
	}
	var streams []*bufio.Reader
	for _, http2 := range []bool{false, true} {
		transport := h.http.Transport.(*http.Transport).Clone()
		transport.ForceAttemptHTTP2, transport.TLSNextProto, h.http.Transport = http2, nil, transport
		h.get("/api/v1/members/shop%2Fw1", 200, `"w1"`)
		h.get("/api/v1/openapi.json", 200, `"operationId"`, "\n}\n") // is too long to get a length
		h.want(h.request("HEAD", "/api/v1/openapi.json", nil), 200)
		h.want(h.request("POST", "/api/v1/tenants/acme/state", strings.NewReader(`{"state":"read-only"}`)), 200, "read-only")
		chunked := func(spaces int) *http.Request {
			r := h.request("POST", "/api/v1/tenants/acme/state", io.MultiReader(strings.NewReader(strings.Repeat(" ", spaces)), strings.NewReader(`{"state":"active"}`)))
			r.Header.Set("Expect", "100-continue")
			return r
		}
		h.want(chunked(60_000), 200, "!read-only")
		h.want(chunked(70_000), 413)
		r := h.request("GET", "/api/v1/events", nil)
		r.Header.Set("Accept", "text/event-stream")
		resp, err := transport.RoundTrip(r)
		if err != nil || resp.StatusCode != 200 || http2 != (resp.ProtoMajor == 2) {
			t.Fatal(resp, err)
		}
		defer resp.Body.Close()
		streams = append(streams, bufio.NewReader(resp.Body))
	}
	out := runWith(t, 0, []string{"JETWAY_ADMIN_TOKEN=" + h.token}, "drain", "w1", "--admin", h.url(), "--ca", filepath.Join(h.Dir, "cert.pem"))
	for _, s := range streams {
		for line, err := "", error(nil); !strings.Contains(line, "members/w1/drain"); line, err = s.ReadString('\n') {
			if err != nil {
				t.Fatal(err, out)
			}
		}
	}
	if n := len(h.member.Requests()); n > 0 {
		t.Errorf("the member has got %d requests", n)
	}
	if code := h.Stop(); code != 0 || strings.Contains(h.Log(), "timeouts.drain") {
		t.Errorf("the streams have kept the stop waiting: %d\n%s", code, h.Log())
	}
}

func TestAdminHostBehindProxy(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	h := startHosted(t, 1, "  trusted_proxies: [127.0.0.1]")[0]
	h.token = h.newToken("ann", "--scope", "read")
	for header, status := range map[string]int{"X-Forwarded-Proto: https": 200, "X-Forwarded-Proto: http": 403, "X-Other: 1": 403} {
		if a := h.ask(t, "GET /api/v1/config HTTP/1.1\r\nHost: localhost\r\n"+header+"\r\nAuthorization: Bearer "+h.token+"\r\n\r\n"); a.Status != status {
			t.Errorf("%s: %s", header, a.Head)
		}
	}
	r := h.request("GET", "/api/v1/config", nil)
	r.Header.Set("X-Forwarded-Proto", "http")
	h.want(r, 403)
}

// TestTokensOfPeers: a token counts at the peer at once, and survives a crash. One that was down does not accept a revoked one.
func TestTokensOfPeers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	both := startHosted(t, 2, "")
	a, b := both[0], both[1]
	harness.Eventually(t, "the peers are connected", func() bool {
		_, text := a.call(t, "POST", "/api/v1/tenants/acme/refresh", "")
		return strings.Contains(text, `"balancers": 2`)
	})
	harness.Eventually(t, "the peer has started", func() bool {
		status, _ := b.call(t, "POST", "/api/v1/tenants/acme/refresh", "")
		return status == 200
	})
	stays, goes := a.newToken("stays", "--scope", "tenants"), a.newToken("goes", "--scope", "tenants")
	b.token = goes
	b.get("/api/v1/tenants/acme", 200)
	b.Kill()
	if _, text := a.call(t, "DELETE", "/api/v1/tokens/goes", ""); !strings.Contains(text, `"lacking"`) {
		t.Errorf("the response does not name the peer: %s", text)
	}
	b.StartAgain(t)
	harness.Eventually(t, "it has the records of its peer", func() bool {
		resp, err := b.http.Do(b.request("GET", "/api/v1/tenants/acme", nil))
		if err != nil || resp.StatusCode != 401 && resp.StatusCode != 503 {
			t.Fatal(resp, err)
		}
		resp.Body.Close()
		return resp.StatusCode == 401
	})
	b.token = stays
	b.get("/api/v1/tenants/acme", 200)
	filepath.WalkDir(filepath.Dir(t.TempDir()), func(path string, _ os.DirEntry, _ error) error {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			if text, _ := os.ReadFile(path); strings.Contains(string(text)+a.Log(), stays[len(stays)-20:]) {
				t.Errorf("%s or the log has the token", path)
			}
		}
		return nil
	})
}

func TestTokenOfOneTenant(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	h := startHosted(t, 1, "")[0]
	visit := func(name string, n int) {
		for range n {
			h.ask(t, "GET /t/"+name+"/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
		}
	}
	tenants := func(rows string) {
		h.WriteFile(t, "tenants.csv", rows)
		if status, text := h.call(t, "POST", "/api/v1/reload", ""); status != 200 {
			t.Fatal(text)
		}
	}
	usage := func(requests int, parts ...string) {
		t.Helper()
		h.get("/api/v1/usage", 200, append(parts, fmt.Sprintf("\"total\": {\n    \"requests\": %d,", requests), "!lb1")...)
	}
	visit("acme", 2)
	visit("acmf", 5)
	run(t, 1, "tokens", "create", "x", "--tenant", "nobody", "--admin", "unix:"+h.Socket())
	h.token = h.newToken("customer", "--tenant", "ACME")
	h.get("/api/v1/tenants/acme", 200, `"plan": "gold"`, `"requests": 2`, "!shop", "!w1")
	usage(2, "!acmf")
	h.get("/api/v1/usage?tenant=acme&records=1", 200, `"requests": 2`, "!acmf", "!lb1")
	refusal := h.get("/api/v1/tenants/acmf", 403, "!acm")
	for _, path := range []string{"tenants/acmg", "tenants/known", "tenants/a%20b", "usage?tenant=acmf", "usage?tenant=acmg", "tenants", "figures", "members", "events"} {
		h.get("/api/v1/"+path, 403, refusal)
	}
	tenants("new,42,true,gold\nacme,43,true,gold\n") // acmf takes the name
	visit("acme", 3)
	visit("new", 1)
	h.get("/api/v1/tenants/acme", 403, refusal)
	usage(3, "!acmf")
	h.get("/api/v1/tenants/new", 200, `"id": 42`)
	h.token = h.newToken("later", "--tenant", "acme")
	usage(8)
	if text := h.get("/api/v1/tenants/acme", 200); !strings.Contains(text, "{\n    \"requests\": 3,") && !strings.Contains(text, "{\n    \"requests\": 8,") {
		t.Errorf("the last hour has requests of the tenant that had the name: %s", text)
	}
	tenants("new,42,true,gold\nacme,44,true,gold\n")
	h.get("/api/v1/usage", 403, refusal)
	h.get("/api/v1/tenants/acme", 403, refusal)

	h.token = h.newToken("last", "--tenant", "acme")
	h.get("/api/v1/tenants/acme", 200, `"requests": 0`, `!"requests": 3`, `!"requests": 5`)
	usage(0)
	visit("acme", 1)
	tenants("new,42,true,gold\n")
	h.call(t, "DELETE", "/api/v1/tenants/acme?id=44", "")
	tenants("new,42,true,gold\nacme,44,true,gold\n")
	h.get("/api/v1/usage", 401)
	h.token = h.newToken("last", "--tenant", "acme")
	usage(0)
}

// TestTokensWithTenantsInTheStore: sign-up code cannot take admin.host, and the token of a tenant follows it until its deletion.
func TestTokensWithTenantsInTheStore(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	app := startHosted(t, 1, "", "file: tenants.csv", "store: true", "host: localhost", "host: jetway.test")[0]
	customer := *app
	send := func(h *hosted, method, path, body string, status int, parts ...string) {
		t.Helper()
		r := h.request(method, "/api/v1"+path, strings.NewReader(body))
		r.Host = "jetway.test"
		h.want(r, status, parts...)
	}
	app.token = app.newToken("app", "--scope", "tenants")
	send(app, "POST", "/tenants", `{"name":"acme"}`, 201)
	send(app, "PUT", "/tenants/acme/hosts/jetway.test", `{"target":"`+host+`/t/acme"}`, 422, "no tenant can have it")
	send(app, "POST", "/tokens", `{"name":"more","tenant":"acme"}`, 403)
	customer.token = app.newToken("customer", "--tenant", "acme")
	send(&customer, "PATCH", "/tenants/acme", `{"active":false}`, 403)
	send(&customer, "GET", "/tenants/acme/keys", "", 403)
	send(app, "PATCH", "/tenants/acme", `{"name":"new"}`, 200)
	send(app, "POST", "/tenants", `{"name":"acme"}`, 201)
	send(&customer, "GET", "/tenants/acme", "", 403)
	send(&customer, "GET", "/usage", "", 200)
	send(&customer, "GET", "/tenants/new", "", 200, `"active": true`)
	send(app, "DELETE", "/tenants/new", "", 200)
	send(&customer, "GET", "/usage", "", 401)
}
