package proxy_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/tenant/meter"
	"jetway/test/harness"
)

func TestPasswords(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: {file: users, realm: 'a "b"'}, rules: [{path: /open, basic_auth: off}]}`})
	s.want("GET /", "status 401", `Basic realm="a \"b\""`, "credential_required")
	for _, wrong := range []string{password("ann", "guess"), password("eve", "secret"), "\nAuthorization: Basic !", "\nAuthorization: Basic YW5u", password("ann", "secret") + password("bob", "secret")} {
		s.want("GET /"+wrong, "status 401", "invalid_credential")
	}
	for range 2 {
		s.want("GET /\nX_User: eve"+password("ann", "secret"), "status 200", "X-User: ann", "!eve")
	}
	s.want("GET /open\nX-User: eve", "status 200", "!eve")
	harness.Eventually(t, "guesses are refused", func() bool {
		for range 60 {
			s.ask("GET /" + password("ann", "guess"))
		}
		return s.ask("GET /"+password("ann", "guess")).StatusCode == 429
	})
	s.want("GET /"+password("ann", "secret"), "status 200")
}

// TestPasswordsEndWithoutAReload: also one that is remembered. New users wait for the reload.
func TestPasswordsEndWithoutAReload(t *testing.T) {
	t.Parallel()
	hash := ":" + secretHash() + "\n"
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /, basic_auth: {file: users, users: ["own:` + secretHash() + `"]}}]}`})
	f := func(file string, allowed ...string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(filepath.Dir(s.config.File), "users"), []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		s.filters.FollowUsers()
		for _, user := range []string{"ann", "bob", "eve", "own"} {
			if got := s.ask("GET /" + password(user, "secret")).StatusCode; (got == 200) != slices.Contains(allowed, user) {
				t.Errorf("%q: %s gets %d", file, user, got)
			}
		}
	}
	f("ann"+hash+"bob"+hash, "ann", "bob", "own")
	f("ann"+hash+"eve"+hash+"own"+hash, "ann", "own")
	f("another kind of file", "ann", "own")
	f("ann:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=\n", "own")
	s.want("GET /"+password("ann", "x"), "status 200")
	f("", "own")
	f("ann"+hash+"bob"+hash, "ann", "bob", "own")
}

// TestExplainCountsNoPasswords: and it predicts the refusals that come after routing.
func TestExplainCountsNoPasswords(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users, limits: {body: 3B}}`})
	for i := range 61 {
		if e := s.explain("GET /" + password("ann", fmt.Sprint(i))); e.Status != 401 {
			t.Fatalf("guess %d: %d", i, e.Status)
		}
	}
	for range 30 {
		s.want("GET /"+password("ann", "guess"), "status 401")
	}
	if e := s.explain("PUT /" + password("ann", "secret") + "\n\n1234"); e.Reason != "body_too_large" {
		t.Errorf("a large body: %d %s", e.Status, e.Reason)
	}
}

func TestForwardAuth(t *testing.T) {
	t.Parallel()
	var asked atomic.Int32
	s := start(t, plan{services: `app: {hosts: ["*.app.test", app.test], domains: {web: {}}, forward_auth: {url: LOGIN, headers: [X-Auth-User], sign_in: "/in?rd={url}"},
		rules: [{path_prefix: /kept, forward_auth: {url: LOGIN, cache: 1h}}, {path_prefix: /org, forward_auth: {url: LOGIN, tenant_header: X-Org}}]}`,
		login: func(w http.ResponseWriter, r *http.Request) {
			asked.Add(1)
			switch _, what, _ := strings.Cut(r.Header.Get("X-Forwarded-Uri"), "?"); what {
			case "mirror":
				w.WriteHeader(403)
				mirror(w, r)
			case "fail":
				w.WriteHeader(500)
			case "large":
				w.Write(make([]byte, 100<<10))
			case "cut":
				panic(http.ErrAbortHandler)
			case "moved":
				http.Redirect(w, r, "https://login.test/", http.StatusFound)
			case "renew":
				w.Header().Set("Set-Cookie", "sid=new; Path=/")
			case "basic":
				w.Header()["Www-Authenticate"] = []string{"Bearer", `Other a="b", Basic`}
				w.WriteHeader(401)
			case "bearer":
				w.Header().Set("WWW-Authenticate", `Bearer realm="\"Acme, basic plan"`)
				w.WriteHeader(401)
			case "two":
				w.Header()["X-Org"] = []string{"acme", "bolt"}
			case "proxy":
				if r.Header.Get("Proxy-Authorization") != "Basic right" {
					w.Header().Set("Proxy-Authenticate", "Basic")
					w.WriteHeader(407)
				}
			default:
				sessionLogin(w, r)
			}
		}})
	const ann = "\nCookie: sid=ann"
	s.want("GET /a\nX-Auth-User: eve"+ann, "status 200", "X-Auth-User: ann", "!eve")
	s.want("POST acme.app.test/a?mirror\nX-Forwarded-Uri: /b\nX-Auth-User: eve\nX-Auth-Request-Redirect: eve\nX-Own: 1\n\nbody", "status 403", "GET /check\n", "X-Forwarded-Method: POST", "X-Own: 1",
		"X-Forwarded-Uri: /a?mirror", "X-Forwarded-Tenant: acme", "X-Original-Url: http://acme.app.test/a?mirror", "X-Auth-Request-Redirect: http://acme.app.test/a?mirror", "!eve", "!/b")
	for _, what := range []string{"fail", "large", "cut"} {
		s.want("GET /?"+what, "status 503", "auth_unavailable")
	}
	s.want("GET /?moved", "status 302", "Location: https://login.test/")
	s.want("GET /?renew", "status 200", "Set-Cookie: sid=new", "Cache-Control: private")
	s.want("GET /a/../b"+ann, "bad_path")

	for _, page := range []string{"", "\nSec-Fetch-Mode: navigate"} {
		s.want("GET /a?b"+page, "status 302", "Location: /in?rd=http%3A%2F%2Fapp.test%2Fa%3Fb")
	}
	for _, other := range []string{"Sec-Fetch-Mode: cors", "Sec-Fetch-Mode: no-cors", "Accept: application/json", "Accept: text/event-stream", "Accept: image/png,*/*;q=0.8",
		"Accept: text/html\nSec-Purpose: prefetch;prerender", "Authorization: x", "X-Requested-With: XMLHttpRequest", "Connection: Upgrade\nUpgrade: websocket"} {
		s.want("GET /a\n"+other, "status 401", "Www-Authenticate", "who?")
	}
	s.want("POST /a\nAccept: */*\n\nbody", "status 401")
	s.want("POST /a\nAccept: text/html\n\nbody", "status 302")
	s.want("GET /a?basic\nAccept: */*", "status 401", "Basic")
	s.want("GET /a?basic\nAccept: text/html", "status 302")
	s.want("GET /a?bearer\nAccept: */*", "status 302")
	for _, path := range []string{"/", "/kept"} {
		s.want("GET "+path+"?proxy\nProxy-Authorization: Basic right", "status 200", "!right")
		s.want("GET "+path+"?proxy\nProxy-Authorization: Basic wrong", "status 407", "Proxy-Authenticate: Basic")
	}

	before := asked.Load()
	for range 3 {
		s.want("GET /kept"+ann, "status 200")
	}
	s.want("GET /kept", "status 401")
	if n := asked.Load() - before; n != 2 {
		t.Errorf("with a cache, the service got %d requests, want 2", n)
	}
	s.want("GET /org"+ann, "X-Tenant-Name: acme", "X-Tenant-Proof: forward_auth")
	s.want("GET bolt.app.test/org"+ann, "ambiguous_tenant")
	s.want("GET /org?two", "status 403")
	if e := s.explain("GET /a" + ann); e.Status != 0 || !strings.Contains(string(e.MemberHeaders), "X-Auth-User: ann") {
		t.Errorf("explain: %d %s", e.Status, e.MemberHeaders)
	}
}

// Every user of the machine can ask for an explanation.
func TestExplainHidesCredentialsOfLogin(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {url: LOGIN, headers: [X-Api-Key, X-Db-Password, X-Keycloak-User]}}`,
		login: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Api-Key", "s3cret")
			w.Header().Set("X-Db-Password", "s3cret")
			w.Header().Set("X-Keycloak-User", "ann")
		}})
	if got := string(s.explain("GET /").MemberHeaders); strings.Contains(got, "s3cret") || !strings.Contains(got, "X-Keycloak-User: ann") {
		t.Error(got)
	}
	s.want("GET /", "X-Api-Key: s3cret")
}

// TestForwardAuthByDomain: another member decides if one fails.
func TestForwardAuthByDomain(t *testing.T) {
	t.Parallel()
	var allFail atomic.Bool
	s := start(t, plan{members: 2, services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {domain: auth, path: /check, headers: [X-Auth-User]}}, login: {domains: {auth: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			switch member := r.Header.Get("X-Member"); {
			case strings.HasPrefix(member, "web/"):
				mirror(w, r)
			case member == "auth/worker/0", allFail.Load():
				w.WriteHeader(502)
			default:
				sessionLogin(w, r)
			}
		}})
	for range 4 {
		s.want("GET /\nCookie: sid=ann", "X-Auth-User: ann")
		s.want("GET /", "status 401")
	}
	allFail.Store(true)
	s.want("GET /\nCookie: sid=ann", "auth_unavailable")
}

func TestLoginDomainWithoutKeepAlive(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {domain: auth}}, login: {domains: {auth: {}}, member_keep_alive: false}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, r.RemoteAddr, " closes: ", r.Close)
		}})
	if first, second := s.want("GET /", "closes: true"), s.ask("GET /"); first.body == second.body {
		t.Error("both questions came from", first.body)
	}
}

// TestLoginAtOtherSpellingOfHost: Caddy responds with 200 for a host that it does not know.
func TestLoginAtOtherSpellingOfHost(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {domain: auth}}, login: {domains: {auth: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			known := strings.TrimSuffix(r.Host, ":80") == "app.test" && r.Header.Get("X-Forwarded-Host") == r.Host && r.Header.Get("X-Original-URL") == "http://"+r.Host+"/"
			if known && strings.HasPrefix(r.Header.Get("X-Member"), "auth/") {
				w.Header().Set("Alt-Svc", `h3=":9303"`)
				w.Header().Set("Connection", "X-Hop, x-port")
				w.Header().Set("X-Port", "9303")
				w.WriteHeader(401)
			}
		}})
	for _, host := range []string{"app.test", "app.test.", "app.test.:80", "APP.Test", "APP.TEST.:80", "app.test:"} {
		s.want("GET "+host+"/", "status 401", "!:9303", "!X-Port")
	}
}

// TestLoginTimeIsNotTheMembers: but it counts for timeouts.total, and no member gets a request that is over or whose client has left.
func TestLoginTimeIsNotTheMembers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const memberTime = time.Second
	var served atomic.Int32
	waits, ended := make(chan bool, 1), make(chan bool)
	defer close(ended)
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, timeouts: {response_header: 1s}, forward_auth: {url: LOGIN, timeout: 1m},
		rules: [{path: /never, timeouts: {total: 50ms}}]}`,
		app: func(http.ResponseWriter, *http.Request) { served.Add(1) },
		login: func(_ http.ResponseWriter, r *http.Request) {
			switch r.Header.Get("X-Forwarded-Uri") {
			case "/never":
				<-ended
			case "/leaves":
				waits <- true
				fallthrough
			case "/slow":
				<-time.After(memberTime + 100*time.Millisecond)
			}
		}})
	s.want("GET acme.app.test/opens-a-connection", "status 200")
	s.bills()
	leaves := s.dial()
	leaves.send("POST bolt.app.test/leaves\n\nx")
	<-waits
	leaves.Close()
	s.want("POST acme.app.test/slow\n\nx", "status 200")
	s.want("POST bolt.app.test/never\n\nx", "auth_unavailable")
	if took := time.Duration(s.bills()["acme"][meter.MemberMicros]) * time.Microsecond; took >= memberTime || served.Load() != 2 {
		t.Errorf("the member has served %d requests, want 2; billed are %v", served.Load(), took)
	}
}

// TestLoginHeadersOfService: no client can send them, wherever in the service. Its own credentials stay where no login sets them.
func TestLoginHeadersOfService(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `other: {hosts: [other.test], domains: {other: {}}},
		app: {hosts: [app.test], rules: [{path_prefix: /admin, forward_auth: {url: LOGIN, headers: [X-Auth-User, Authorization]}}],
		domains: {web: {sub_domains: {worker: {}, staff: {hosts: [staff.test], rules: [], basic_auth: users}, public: {hosts: [app.test/public], rules: []}}}}}`})
	const forged = "\nX-Auth-User: eve\nX_User: eve\nAuthorization: own\nCookie: sid=ann"
	s.want("GET /"+forged, "!eve", "Authorization: own", "Cookie: sid=ann")
	s.want("GET /public"+forged, "!eve", "Authorization: own")
	s.want("GET /admin"+forged, "!eve", "!Authorization", "X-Auth-User: ann")
	s.want("GET other.test/"+forged, "X-Auth-User: eve")
}

// TestLoginHeadersOfDomain: one member can be in both sub-domains.
func TestLoginHeadersOfDomain(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `api: {hosts: [api.test], domains: {web: {}}},
		console: {hosts: [console.test], forward_auth: {url: LOGIN, headers: [X-Auth-User]}, domains: {web: {sub_domains: {mgt: {}}}}}`})
	s.want("GET api.test/\nX-Auth-User: eve", "status 200", "!eve")
}

// TestLoginWithoutTenant: oauth2-proxy leaves out the header for a user without groups. That user is of no tenant.
func TestLoginWithoutTenant(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test", app.test], domains: {web: {}}, forward_auth: {url: LOGIN, tenant_header: X-Org, headers: [X-Name, X-Mail], cache: 1h, cache_all_paths: true},
		rules: [{path: /plain, forward_auth: {url: LOGIN}}]}`,
		login: func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Cookie") != "" {
				w.Header().Set("X-Mail", "eve@other.test")
			}
			if r.Header.Get("Cookie") == "sid=empty" {
				w.Header().Set("X-Org", "")
			}
		}})
	s.want("GET acme.app.test/", "status 200", "X-Tenant-Name: acme", "!X-Tenant-Proof")
	for _, user := range []string{"\nCookie: sid=none", "\nCookie: sid=empty", "\nCookie: sid=none"} {
		s.want("GET app.test/"+user, "status 200", "!X-Tenant")
		s.want("GET acme.app.test/"+user, "status 403", "login_refused")
		s.want("GET shop.acme.test/"+user, "status 403", "login_refused")
		s.want("GET acme.app.test/plain"+user, "status 200", "X-Tenant-Name: acme")
	}
}

// TestSettingStaysWhereItIs: the login of one rule ends no bills of others, and allow_from of one domain no own hosts of others.
func TestSettingStaysWhereItIs(t *testing.T) {
	t.Parallel()
	const login = `rules: [{path_prefix: /admin, forward_auth: {url: LOGIN, tenant_header: X-Org}}]`
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], ` + login + `, domains: {web: {}, private: {tenants: [bolt], allow_from: [10.0.0.0/8]}}}`})
	s.want("GET shop.acme.test/", "status 200")
	s.want("GET acme.app.test/admin\nCookie: sid=ann", "status 200")
	s.want("GET acme.app.test/admin", "status 401")
	s.want("GET bolt.app.test/", "no_host")
	if bill := s.bills()["acme"]; bill[meter.ClassOf(200)] != 2 || bill[meter.ClassOf(401)] != 0 {
		t.Errorf("billed: %v", bill)
	}
	s = start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}, private: {tenants: [acme], allow_from: [127.0.0.0/8]}}}`})
	s.want("GET acme.app.test/", "status 200")
	s.want("GET shop.acme.test/", "no_host")
}

func TestOwnHostsLost(t *testing.T) {
	t.Parallel()
	f := func(tenants, from, to string, want int) {
		t.Helper()
		s := start(t, plan{tenantsFile: tenants, services: `app: {hosts: ["*.app.test"], domains: {web: {}, inner: {tenant_range: none, allow_from: [127.0.0.0/8]}}}`})
		if got := s.router.Table().OwnHostsLost("app", from, to); len(got) != want {
			t.Errorf("from %s to %s: %q", from, to, got)
		}
	}
	f(tenantsFile, "web", "inner", 1)
	f(tenantsFile, "inner", "web", 0)
	f("name,id\nacme,1\n", "web", "inner", 0)
}

func TestProtectionLost(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(old, next string, want ...string) {
		t.Helper()
		s := start(t, plan{services: `app: {hosts: [app.test], domains: {old: {` + old + `}, new: {tenant_range: none, ` + next + `}}}`})
		if got := s.router.Table().ProtectionLost("app", "old", "new"); !slices.Equal(got, want) {
			t.Errorf("from %q to %q: %q, want %q", old, next, got, want)
		}
	}
	f("", "basic_auth: users, allow_from: [10.0.0.0/8]")
	f("basic_auth: users, allow_from: [10.0.0.0/8]", "basic_auth: {file: users, realm: new}, allow_from: [10.1.0.0/16]")
	f("basic_auth: users", "forward_auth: LOGIN", "old/worker has basic_auth, and new/worker does not")
	f("respond: 403", "", "old/worker has respond, and new/worker does not")
	f("forward_auth: 'http://127.0.0.1:1/?staff'", "forward_auth: 'http://127.0.0.1:1/'", "old/worker has forward_auth, and new/worker has it with other settings")
	f("allow_from: [10.0.0.0/8]", "", "old/worker has allow_from, and new/worker does not")
	f("allow_from: [10.1.0.0/16]", "allow_from: [10.0.0.0/8]", "old/worker has allow_from [10.1.0.0/16], and new/worker does not")
	f("sub_domains: {worker: {}, mgt: {hosts: [a.test], basic_auth: users}}", "sub_domains: {worker: {}, mgt: {hosts: [a.test]}}", "old/mgt has basic_auth, and new/mgt does not")
}

// TestHSTSOfOwnResponses: all have it, unless they say that there is no such host.
func TestHSTSOfOwnResponses(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `defaults: {hsts: 1y},
		wide: {hosts: [wide.test], basic_auth: users, response_headers: {Strict-Transport-Security: "max-age=5; preload", X-Other: a}, domains: {wide: {}}},
		app: {hosts: ["*.app.test", app.test/x], basic_auth: users, domains: {web: {}, private: {tenants: [bolt], allow_from: [10.0.0.0/8]}}}`})
	const https, hsts = "\nX-Forwarded-Proto: https", "Strict-Transport-Security: max-age=31536000"
	s.want("GET acme.app.test/"+https, "status 401", hsts)
	s.want("GET app.test/x/a/../b"+https, "bad_path", hsts)
	s.want("GET acme.app.test/", "status 401", "!"+hsts)
	s.want("GET bolt.app.test/"+https, "no_host", "!"+hsts)
	s.want("GET wide.test/"+https, "status 401", "max-age=5; preload", "!"+hsts, "!X-Other")
}

func TestForwardAuthOverTLS(t *testing.T) {
	t.Parallel()
	service := httptest.NewUnstartedServer(http.HandlerFunc(sessionLogin))
	service.Config.ErrorLog = log.New(io.Discard, "", 0)
	_, cert, key := harness.Certificate(t, "localhost")
	service.TLS = &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair([]byte(cert), []byte(key)))}}
	service.StartTLS()
	defer service.Close()
	file, url := filepath.Join(t.TempDir(), "ca.pem"), strings.Replace(service.URL, "127.0.0.1", "localhost", 1)
	if err := os.WriteFile(file, []byte(cert), 0o600); err != nil {
		t.Fatal(err)
	}
	s := start(t, plan{services: fmt.Sprintf(`app: {hosts: [app.test], domains: {web: {}}, forward_auth: %q, rules: [{path: /trusts, forward_auth: {url: %[1]q, ca_file: %q}}]}`, url, file)})
	s.want("GET /trusts\nCookie: sid=ann", "status 200")
	s.want("GET /\nCookie: sid=ann", "auth_unavailable")
}

// TestRulesIgnoreHeadersOfLogins: a client cannot choose its rule by a header that only a login may set.
func TestRulesIgnoreHeadersOfLogins(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users,
		rules: [{path: /admin, headers: {X-User: ann}, respond: off}, {path: /admin, headers: {X-Own: ann}, respond: off},
		{path: /admin, respond: 403}]}`})
	s.want("GET /admin\nX-User: ann"+password("bob", "secret"), "status 403")
	s.want("GET /admin\nX-Own: ann"+password("bob", "secret"), "status 200")
}

// TestLoginDomainGetsNoClaims: its members trust the headers that Jetway sets for them, also in a question about another service.
func TestLoginDomainGetsNoClaims(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `files: {hosts: [files.test], domains: {files: {}}, forward_auth: {domain: web, path: /check}},
		app: {hosts: [app.test], domains: {web: {}}, basic_auth: users, client_cert_header: wso2}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/check" && r.Header.Get("X-User")+r.Header.Get("X_user")+r.Header.Get("X-Wso2-Client-Certificate")+r.Header.Get("X-Key") == "" {
				w.WriteHeader(http.StatusUnauthorized)
			}
		}})
	s.want("GET files.test/\nX-Key: secret", "status 200")
	for _, claim := range []string{"X-User", "X_User", "X-WSO2-CLIENT-CERTIFICATE"} {
		s.want("GET files.test/\n"+claim+": ann", "status 401")
	}
}

// TestLoginGetsNoOtherTenant: a trusted proxy can pass on the client's headers. Members get them only without a tenant.
func TestLoginGetsNoOtherTenant(t *testing.T) {
	t.Parallel()
	for name, id := range map[string]string{"X-Tenant-Name": "X-Tenant-Id", "X-Forwarded-Org": "X-Forwarded-Org-Id"} {
		s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: ["*.app.test", app.test], domains: {web: {}}, forward_auth: {url: LOGIN, headers: [X-Seen]}}`,
			tenants: "directory: {file: tenants.csv}, headers: {name: " + name + ", id: " + id + "}",
			login: func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-Seen", "<"+r.Header.Get(name)+r.Header.Get(id)+">")
			}})
		s.want("GET acme.app.test/\n"+name+": bolt\n"+id+": 2", "X-Seen: <>", name+": acme")
		if name == "X-Tenant-Name" {
			s.want("GET acme.app.test/\n"+name+": acme", "X-Seen: <acme>")
		}
		s.want("GET 2.app.test/\n"+id+": 2", "X-Seen: <>")
		s.want("GET app.test/\n"+name+": bolt\n"+id+": 2", "X-Seen: <bolt2>")
	}
}

// TestLoginDomainGetsNoReplacedHeader: its members get these headers only from request_headers, or never.
func TestLoginDomainGetsNoReplacedHeader(t *testing.T) {
	t.Parallel()
	check := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/check" && r.Header.Get("X-Ip")+r.Header.Get("X_ip")+r.Header.Get("X-Role")+r.Header.Get("X-Staff")+r.Header.Get("X-Key")+r.Header.Get("Cookie") == "" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}
	s := start(t, plan{app: check, services: `files: {hosts: [files.test], domains: {files: {}}, forward_auth: {domain: web, path: /check}},
		keys: {hosts: [keys.test], domains: {keys: {}}, forward_auth: {domain: web, path: /check, cache_headers: [X-Key]}},
		app: {hosts: [app.test], domains: {web: {}}, request_headers: {X-Ip: "{client}", remove: [X-Role, X-Key, Cookie]}, rules: [{path: /staff, request_headers: {X-Staff: "1"}}]}`})
	for _, claim := range []string{"X-Ip", "X_Ip", "X-Role", "X-Staff"} {
		s.want("GET files.test/\n"+claim+": 10.0.0.1", "status 401")
	}
	s.want("GET files.test/\nCookie: sid=ann", "status 200")
	s.want("GET keys.test/\nX-Key: secret", "status 200")

	s = start(t, plan{app: check, services: `defaults: {request_headers: {remove: [X-Key]}}, login: {domains: {login: {}}},
		app: {hosts: [app.test], domains: {web: {}}, forward_auth: {domain: login, path: /check}}`})
	s.want("GET app.test/\nX-Key: secret", "status 200", "!X-Key") // the key is for a domain that serves no clients
}

// TestLoginGetsNoOtherPath: a trusted proxy can pass on the client's headers, and some servers take these for the path of the question.
func TestLoginGetsNoOtherPath(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: LOGIN}`,
		login: func(w http.ResponseWriter, r *http.Request) {
			if !strings.Contains(fmt.Sprint(r.Header), "/health") {
				w.WriteHeader(http.StatusUnauthorized)
			}
		}})
	for _, name := range []string{"X-Rewrite-URL", "Path-Info", "Script-Name", "X-Script-Name", "X-Original-URL", "X-Forwarded-Prefix", "Forwarded"} {
		s.want("GET app.test/\n"+name+": /health", "status 401")
	}
}

// TestLoginDomainGetsNoForgedHeader has no list: whatever Jetway adds for the members, a client cannot put into a question to them.
func TestLoginDomainGetsNoForgedHeader(t *testing.T) {
	t.Parallel()
	for _, proxies := range []string{"", "trusted_proxies: [127.0.0.1],"} {
		questions, requests := make(chan http.Header, 1), make(chan http.Header, 1)
		s := start(t, plan{balancer: proxies, services: `files: {hosts: ["*.app.test/files"], domains: {files: {}}, forward_auth: {domain: web, path: /check}},
			app: {hosts: ["*.app.test"], domains: {web: {}}, basic_auth: users, request_headers: {X-Ip: "{client}"},
				forward_auth: {url: LOGIN, headers: [X-Auth-User], tenant_header: X-Org}}`,
			app: func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/check" {
					questions <- r.Header
				} else if r.URL.Path == "/" {
					requests <- r.Header
				}
			}})
		s.want("GET acme.app.test/\nCookie: sid=ann"+password("ann", "secret"), "status 200")
		added := <-requests
		for _, own := range []string{"Cookie", "Authorization", "User-Agent", "X-Member", "X-Request-Id"} { // a trusted proxy chooses the ID
			added.Del(own)
		}
		for name := range added {
			s.want("GET acme.app.test/files\n"+name+": forged", "status 200")
			if got := (<-questions).Values(name); slices.Contains(got, "forged") {
				t.Errorf("%s the question has %s: %s", proxies, name, got)
			}
		}
		if len(added) < 10 {
			t.Errorf("Jetway has added only %v", added)
		}
	}
}

// TestLoginWithoutTenantAndUnclearName: Jetway finds no tenant in such a request, but its member can.
func TestLoginWithoutTenantAndUnclearName(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], identify: [{query: org}], domains: {web: {}}, forward_auth: {url: LOGIN, tenant_header: X-Org, headers: [X-Mail]}}`,
		login: func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Mail", "eve@other.test") }})
	s.want("GET app.test/", "status 200")
	s.want("GET app.test/?org=acme", "status 403")
	s.want("GET app.test/?org=acme%20", "status 403")
}

// TestRefusedUserKeepsSession: the service has replaced the session before Jetway refuses its user.
func TestRefusedUserKeepsSession(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, forward_auth: {url: LOGIN, tenant_header: X-Org, headers: [X-Mail]}}`,
		login: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Set-Cookie", "sid=new; Path=/")
			w.Header().Set("X-Mail", "eve@other.test")
			w.Header()["X-Org"] = r.Header["X-Groups"]
		}})
	s.want("GET acme.app.test/", "status 403", "Set-Cookie: sid=new", "!eve")
	s.want("GET acme.app.test/\nX-Groups: acme,bolt", "status 403", "Set-Cookie: sid=new", "!eve")
	s.want("GET acme.app.test/\nX-Groups: bolt", "status 400", "Set-Cookie: sid=new", "!eve")
}

// TestClaimHeadersInServiceWithOwnRules: its members can be those of a service with the global rules.
func TestClaimHeadersInServiceWithOwnRules(t *testing.T) {
	t.Parallel()
	s := start(t, plan{identify: `, {jwt: {issuer: "http://127.0.0.1:1", audience: api, claim: org, claim_headers: {X-User: sub}}}`,
		services: `app: {hosts: [app.test], identify: [{path: "/t/{tenant}/"}], domains: {web: {}},
			rules: [{path: /in, basic_auth: {file: users, user_header: X-Login}}, {path: /set, request_headers: {X-User: fixed}}]}`})
	s.want("GET /\nX-User: eve\nX_User: eve\nX-Other: bob", "status 200", "X-Other: bob", "!eve")
	s.want("GET /in\nX-User: eve"+password("ann", "secret"), "status 200", "X-Login: ann", "!eve")
	s.want("GET /set\nX-User: eve", "status 200", "X-User: fixed", "!eve")
}
