package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/app/admin"
	"jetway/balancer"
	"jetway/proxy"
	"jetway/proxy/filter"
	"jetway/tenant"
	"jetway/test/harness"
)

// smallest is a complete file: everything else has a default.
const smallest = `
loadbalancer: {listeners: [{address: ":8280"}]}
membership: {static: [{domain: d, host: 127.0.0.1, http: 9763}]}
services: {app: {hosts: [localhost], domains: {d: {}}}}
`

// full sets every key to something that is not its default.
const full = `
loadbalancer:
  name: lb7
  installation: test
  state_dir: state
  listeners:
    - {name: in, address: "127.0.0.1:8280", public_port: 80, proxy_protocol: true, redirect: https}
    - {name: tls, address: ":8243", tls: {certificates: [{cert_file: a.crt, key_file: a.key}, {cert_file: /b.crt, key_file: /b.key}], client_ca_file: c.pem, require_client_cert: true, ticket_key_file: t.key, strict_sni: true}}
  admin: {address: "127.0.0.1:9999"}
  fail_over: false
  apply_large_changes: true
  session_timeout: 20m
  timeouts: {header: 1s, body_min_rate: 2KB, idle: 3s, connect: 4ms, response_header: 1m30s, response_idle: 6h, total: 1d, upgrade_idle: 1d2h, drain: 0s}
  limits: {header_bytes: 1000KB, header_fields: 7, connections: 11, connections_per_source: 12, uploads_per_source: 15, requests_per_connection: 13, streams_per_connection: 16, upgrades: 14, sessions: 5000}
  trusted_proxies: [10.0.0.0/8, "::1"]
  via: true
membership:
  gossip: {bind: "10.0.0.4:7946", advertise: "[2001:db8::1]:1", join: ["a_b:1", "[::1]:2"], key_file: g.key, insecure: true, allowed_cidrs: [10.0.0.0/8, "::1"]}
  static:
    - {id: w1, domain: d, sub_domain: "mgt, worker", host: "2001:DB8::1", http: 1, https: 2, port_mapping: {9: 10, 7: 8}, weight: 5, zone: "a $${b} c", state: draining}
  aws:
    - {name: a, region: eu-central-1, tag_key: "aws:x", tag_value: "b*", security_group: sg-1, interval: 20s, domain: d, sub_domain: "mgt, worker", http: 1, https: 2, port_mapping: {9: 10, 7: 8}, weight: 5}
    - {}
tenants:
  identify: [{query: q}, {path: "/t/{tenant}"}]
  super: Super.Tenant
  unknown: refuse
  directory: {file: t.yaml}
  headers: {id: "", name: X-T}
services:
  defaults: {balance: round_robin, retry: {attempts: 3}, member_tls: {server_name: s}, listeners: [in]}
  app:
    retry: {budget: 0.07%}
    limits: {body: 1MiB}
    rewrite: {location: false, cookies: true}
    redirect: https
    hsts: 2y
    response_headers: {X-Frame-Options: DENY, Server: ""}
    upgrades: [WebSocket, SPDY/3.1]
    affinity: {mode: learn, key_file: c.key, cookies: [sid], strip_unknown: true, drain: 5m, source: "header:X-Device", cookie: {name: LB, path: /app, same_site: none, max_age: 1h}}
    health: {type: http, path: "/ok?x=1", host: h.example.com, status: "200,210-299", body: fine, interval: 3s, timeout: 500ms, fall: 4, rise: 1, failures: 0, server_errors: true, max_ejected: 25%, slow_start: 0s}
    balance: {hash: "header:X-Key"}
    domains:
      d:
        tenant_range: " 5-9, 1,* "
        member_scheme: https
        sub_domains:
          mgt: {hosts: [MGT.example.com, MGT.example.com/App/x/, "2001:DB8::1", 10.0.0.1], allow_from: [10.0.0.0/8], affinity: {mode: none}, response_headers: {server: x}}
          worker: {hosts: ["*.example.com"], member_tls: {ca_file: ca.pem, insecure: true}, listeners: []}
  esb: {hosts: [esb], domains: {e: {member_scheme: http, balance: least_requests, autoscale: {driver: {aws: {group: g, region: eu-central-1}}}}}}
`

func mustParse(t *testing.T, data string, env func(string) (string, bool)) *Config {
	t.Helper()
	c, err := alsoLive(Parse("/etc/jetway/loadbalancer.conf", []byte(data), env))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// alsoLive takes the result of Parse or Load. It adds an error if "check --against live" could not read a valid configuration.
func alsoLive(c *Config, err error) (*Config, error) {
	if err == nil {
		_, err = ParseEffective("live", c.ShortYAML())
	}
	return c, err
}

func equal(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s is\n%#v\nwant\n%#v", what, got, want)
	}
}

func standardHealth() balancer.HealthConfig {
	return balancer.HealthConfig{Type: balancer.CheckTCP, Path: "/", ExpectedStatus: []balancer.StatusRange{{Lo: 200, Hi: 399}}, Interval: 2 * time.Second,
		Timeout: time.Second, Fall: 3, Rise: 2, Failures: 5, MaxEjected: 0.5, SlowStart: 30 * time.Second}
}

func TestSmallestFile(t *testing.T) {
	c := mustParse(t, smallest, nil)
	equal(t, "name", c.Name, "lb1")
	equal(t, "warnings", len(c.Warnings), 0)
	equal(t, "admin", c.Admin, Admin{Config: admin.Config{TenantSeries: 20, Address: "127.0.0.1:9280"}})
	equal(t, "fail_over", c.FailOver, true)
	equal(t, "connect", c.Proxy.Timeouts.Connect, time.Second)
	equal(t, "header_bytes", c.Proxy.Limits.HeaderBytes, 32<<10)
	equal(t, "members", c.StaticMembers, []balancer.Member{{ID: "127.0.0.1:9763", Domain: "d", SubDomains: []string{"worker"}, Host: "127.0.0.1", HTTP: 9763, Weight: 1, Source: "static"}})
	all, _ := tenant.ParseRanges("*")
	equal(t, "clusters", c.Clusters, []balancer.ClusterConfig{{
		Service: "app", Key: balancer.ClusterID{Domain: "d", SubDomain: "worker"}, Hosts: []string{"localhost"}, TenantRanges: all,
		Balance: "least_requests", Health: standardHealth(), MemberScheme: balancer.SchemeAuto, MemberProtocol: balancer.MemberHTTP1, Retry: balancer.Retry{TotalAttempts: 2, Budget: 0.2},
		Affinity: balancer.Affinity{Mode: balancer.AffinityCookie, Timeout: 10 * time.Minute, Cookies: []string{"JSESSIONID", "PHPSESSID"},
			Cookie: balancer.StickyCookie{Name: "JETWAY", Path: "/", SameSite: "Lax"}},
		Upgrades: []string{"websocket"}, RewriteLocation: true,
	}})
	r, err := c.RoutingConfig(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "listeners", r.Listeners, []balancer.Listener{{Name: ":8280", PublicPort: 8280}})
}

func TestEveryKey(t *testing.T) {
	c := mustParse(t, full, nil)
	equal(t, "state_dir", c.StateDir, "/etc/jetway/state")
	equal(t, "public ports", []uint16{c.Proxy.Listeners[0].PublicPort, c.Proxy.Listeners[1].PublicPort}, []uint16{80, 8243})
	equal(t, "relative certificate", c.Proxy.Listeners[1].TLS.Certificates[0].CertFile, "/etc/jetway/a.crt")
	equal(t, "absolute key", c.Proxy.Listeners[1].TLS.Certificates[1].KeyFile, "/b.key")
	equal(t, "admin", c.Admin, Admin{Config: admin.Config{TenantSeries: 20, Address: "127.0.0.1:9999", FailIfAddressInUse: true}})
	equal(t, "upgrade_idle", c.Proxy.Timeouts.UpgradeIdle, 26*time.Hour)
	equal(t, "body_min_rate", c.Proxy.Timeouts.BodyMinRate, int64(2000))
	equal(t, "networks", fmt.Sprint(c.Gossip.AllowedCIDRs), "[10.0.0.0/8 ::1/128]")
	equal(t, "member", c.StaticMembers[0], balancer.Member{ID: "w1", Domain: "d", SubDomains: []string{"mgt", "worker"}, Host: "2001:db8::1", HTTP: 1, HTTPS: 2,
		Ports: []balancer.PortMapping{{PublicPort: 7, MemberPort: 8}, {PublicPort: 9, MemberPort: 10}}, Weight: 5, Zone: "a ${b} c", Draining: true, Source: "static"})
	equal(t, "tenants", c.Tenants.Config, tenant.Config{Identify: []tenant.Rule{{Query: "q"}, {Path: "/t/{tenant}"}}, Super: "super.tenant", RefuseUnknown: true, UnknownWeight: 1,
		States: tenant.StatesConfig{SuspendedStatus: 403, ReadOnlyStatus: 503, MaintenanceStatus: 503},
		Pause:  tenant.PauseConfig{Time: time.Minute, Requests: 1000, Drain: 10 * time.Second, Abandoned: 5 * time.Second}})
	equal(t, "directory", c.Tenants.Directory.TenantsFile, "/etc/jetway/t.yaml")
	equal(t, "range", c.Clusters[0].TenantRanges.String(), "1,5-9,*")
	equal(t, "hosts", c.Clusters[0].Hosts, []string{"mgt.example.com", "mgt.example.com/App/x", "[2001:db8::1]", "10.0.0.1"})

	equal(t, "limits", c.Proxy.Limits, proxy.Limits{HeaderBytes: 1000000, HeaderFields: 7, Connections: 11, ConnectionsPerSource: 12, UploadsPerSource: 15, RequestsPerConnection: 13, StreamsPerConnection: 16, Upgrades: 14})
	equal(t, "trusted", fmt.Sprint(c.Proxy.TrustedProxies), "[10.0.0.0/8 ::1/128]")
	equal(t, "proxy_protocol", []bool{c.Proxy.Listeners[0].ProxyProtocol, c.Proxy.Listeners[1].ProxyProtocol}, []bool{true, false})
	equal(t, "client certificates", *c.Proxy.Listeners[1].TLS, proxy.TLSConfig{Certificates: c.Proxy.Listeners[1].TLS.Certificates,
		ClientCAFile: "/etc/jetway/c.pem", RequireClientCert: true, TicketKeyFile: "/etc/jetway/t.key", StrictSNI: true})
	equal(t, "HTTPS", []any{c.Proxy.Listeners[0].RedirectPort, c.Clusters[0].RedirectPort, time.Duration(c.filters[c.Clusters[0].Key].HSTS), c.Proxy.Via},
		[]any{uint16(8243), uint16(443), 2 * 365 * 24 * time.Hour, true})
	headers := func(i int) filter.ResponseHeaders { return c.filters[c.Clusters[i].Key].ResponseHeaders }
	deny := filter.Header{Name: "X-Frame-Options", Value: "DENY"}
	equal(t, "response headers", []filter.ResponseHeaders{headers(0), headers(1), headers(2)},
		[]filter.ResponseHeaders{{deny, {Name: "server", Value: "x"}}, {deny, {Name: "Server"}}, nil})
	equal(t, "upgrades", [][]string{c.Clusters[0].Upgrades, c.Clusters[2].Upgrades}, [][]string{{"websocket", "SPDY/3.1"}, {"websocket"}})
	equal(t, "body and rewrite", []any{c.Clusters[0].TenantLimits.Body, c.Clusters[0].RewriteLocation, c.Clusters[0].RewriteCookies, c.Clusters[2].TenantLimits.Body}, []any{int64(1 << 20), false, true, int64(0)})

	// What a level does not say comes from the one above, key by key.
	mgt, worker, esb := c.Clusters[0], c.Clusters[1], c.Clusters[2]
	learned := balancer.Affinity{Mode: balancer.AffinityLearn, Timeout: 20 * time.Minute, KeyFile: "/etc/jetway/c.key", Cookies: []string{"sid"},
		StripUnknownSessions: true, DrainTimeout: 5 * time.Minute, SourceHeader: "x-device", Cookie: balancer.StickyCookie{Name: "LB", Path: "/app", SameSite: "None", MaxAge: time.Hour}}
	equal(t, "affinity of worker", worker.Affinity, learned)
	learned.Mode = balancer.AffinityNone
	equal(t, "affinity of mgt", mgt.Affinity, learned)
	equal(t, "affinity of esb", esb.Affinity.Mode, balancer.AffinityCookie)
	equal(t, "sessions", c.SessionsMax, 5000)
	equal(t, "retry of mgt", mgt.Retry, balancer.Retry{TotalAttempts: 3, Budget: 0.0007})
	equal(t, "retry of esb", esb.Retry, balancer.Retry{TotalAttempts: 3, Budget: 0.2})
	equal(t, "TLS of mgt", mgt.MemberTLS, balancer.MemberTLS{ServerName: "s"})
	equal(t, "TLS of worker", worker.MemberTLS, balancer.MemberTLS{CAFile: "/etc/jetway/ca.pem", ServerName: "s", Insecure: true})
	equal(t, "schemes", []balancer.Scheme{mgt.MemberScheme, worker.MemberScheme, esb.MemberScheme}, []balancer.Scheme{"https", "https", "http"})
	equal(t, "balance", []string{mgt.Balance, esb.Balance}, []string{"hash", "least_requests"})
	equal(t, "hash", []string{mgt.HashBy, esb.HashBy}, []string{"header:x-key", ""})
	equal(t, "health of mgt", mgt.Health, balancer.HealthConfig{Type: "http", Path: "/ok?x=1", Host: "h.example.com", ExpectedStatus: []balancer.StatusRange{{Lo: 200, Hi: 200}, {Lo: 210, Hi: 299}},
		ExpectedText: "fine", Interval: 3 * time.Second, Timeout: 500 * time.Millisecond, Fall: 4, Rise: 1, ServerErrors: true, MaxEjected: 0.25})
	equal(t, "health of esb", esb.Health, standardHealth())
	equal(t, "listeners", [][]string{mgt.Listeners, worker.Listeners}, [][]string{{"in"}, nil})
	equal(t, "allow_from", []int{len(mgt.AllowFrom), len(worker.AllowFrom)}, []int{1, 0})
}

// values is what a Config says, without positions.
func values(c *Config) Config {
	v := *c
	v.Warnings, v.environment = nil, environment{}
	return v
}

func TestPrintReadsBack(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	for _, text := range []string{smallest, full, base, smallest + `tenants: {identify: [{query: q}], directory: {store: true}}`} {
		c := mustParse(t, text, nil)
		again := mustParse(t, string(c.EffectiveYAML()), nil)
		equal(t, "what was printed and read", values(again), values(c))
		equal(t, "the short form", string(mustParse(t, string(c.ShortYAML()), nil).EffectiveYAML()), string(c.EffectiveYAML()))
		equal(t, "what was printed twice", string(again.EffectiveYAML()), string(c.EffectiveYAML()))
	}
}

func TestVariables(t *testing.T) {
	env := map[string]string{"NAME": "lb9", "EMPTY": "", "KEY": "c2VjcmV0", "EVIL": "a]\nservices: {", "PORT": "81"}
	look := func(name string) (string, bool) { v, ok := env[name]; return v, ok }
	f := func(text, want string) {
		t.Helper()
		c, err := Parse("f", []byte(strings.Replace(base, "lb1", text, 1)), look)
		if err != nil {
			if want != "" {
				t.Errorf("%s: %v", text, err)
			}
			return
		}
		if c.Name != want {
			t.Errorf("%s is %q, want %q", text, c.Name, want)
		}
	}
	f("${NAME}", "lb9")
	f("a${NAME}-${NAME}b", "alb9-lb9b")
	f("${NONE:-x}", "x")
	f("${EMPTY:-x}", "x") // as in a shell
	f("${NAME:-x}", "lb9")
	f("lb${NONE:-}", "lb")
	f("${EVIL}", "") // never structure, nor a line of its own
	f("${none", "")

	c := mustParse(t, strings.Replace(smallest, "9763", `"${PORT}"`, 1), look)
	equal(t, "port", c.StaticMembers[0].HTTP, uint16(81))

	secret := strings.Replace(smallest, "{static:", `{gossip: {bind: "127.0.0.1:1", key_file: "${KEY}"}, static:`, 1)
	c = mustParse(t, secret, look)
	equal(t, "key_file", c.Gossip.KeyFile, "/etc/jetway/c2VjcmV0")
	if printed := string(c.EffectiveYAML()); strings.Contains(printed, "c2VjcmV0") || !strings.Contains(printed, "key_file: ${KEY}") {
		t.Errorf("the secret is not masked:\n%s", printed)
	}
}

func TestWrongHostIsOneProblem(t *testing.T) {
	for host, want := range map[string]string{"_": `"*" for all`, ".a.test": `"a.test" and "*.a.test"`, "{tenant}.a.test": "tenants.identify"} {
		_, err := Parse("lb", []byte("services: {app: {hosts: ['"+host+"'], members: [10.0.0.1:80]}}"), nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want only a problem with %s", host, err, want)
		}
	}
}

// An admin API that other machines reach has to know who asks.
func TestAdminBeyondLoopback(t *testing.T) {
	f := func(admin, want string) {
		t.Helper()
		_, err := Parse("x", []byte(strings.Replace(smallest, "{listeners:", "{admin: "+admin+", listeners:", 1)), nil)
		if got := fmt.Sprint(err); !strings.Contains(got, want) || err == nil && want != "<nil>" {
			t.Fatalf("%s: %s, want %q", admin, got, want)
		}
	}
	pair := "cert_file: a, key_file: b"
	f(`{address: "127.0.0.1:1"}`, "<nil>")
	f(`{address: "localhost:1", token_file: t}`, "<nil>")
	f(`{address: ":1"}`, "without TLS; expected admin.tls")
	f(`{address: "10.0.0.4:1", token_file: t}`, "without TLS")
	f(`{address: "10.0.0.4:1", tls: {`+pair+`}}`, "without authentication; expected admin.token_file or admin.tls.client_ca_file")
	f(`{address: "10.0.0.4:1", tls: {`+pair+`}, token_file: t}`, "<nil>")
	f(`{address: "10.0.0.4:1", tls: {`+pair+`, client_ca_file: c}}`, "<nil>")
	f(`{tls: {`+pair+`}}`, "<nil>")
}

func TestRoutes(t *testing.T) {
	file := `
loadbalancer: {listeners: [{address: ":0"}]}
membership: {gossip: {bind: "127.0.0.1:0"}}
tenants: {directory: {file: t.csv}UNKNOWN}
services:
  app:
    hosts: [a.example.com]
    domains: {DOMAINS}
`
	f := func(domains, unknown string, want ...string) {
		t.Helper()
		c := mustParse(t, strings.NewReplacer("DOMAINS", domains, "UNKNOWN", unknown).Replace(file), nil)
		var b strings.Builder
		if err := c.PrintRoutes(&b); err != nil {
			t.Fatal(err)
		}
		var lines []string
		for line := range strings.Lines(b.String()) {
			lines = append(lines, strings.Join(strings.Fields(line), " "))
		}
		equal(t, "routes", lines, append([]string{"a.example.com (app/worker)"}, want...))
	}
	f(`d: {}`, "", "any tenant -> d", "no or unknown tenant -> d")
	f(`a: {tenant_range: "1-4,6,5"}, jet: {tenant_range: 42}, s: {tenant_range: "*"}`, "",
		"1-6 -> a", "7-41 -> s", "42 -> jet (private jet)", "43 and above -> s", "no or unknown tenant -> s")
	f(`a: {tenant_range: "2-4"}, b: {tenant_range: "5,10"}`, ", unknown: refuse",
		"1 -> nowhere (404 no_domain)", "2-4 -> a", "5 -> b", "6-9 -> nowhere (404 no_domain)", "10 -> b", "11 and above -> nowhere (404 no_domain)",
		"no tenant -> nowhere (404 no_domain)", "unknown tenant -> nowhere (403 unknown_tenant)")
}

// TestPrintRoutesFollowsService: the lines say what the service does with a request, and name all its domains.
func TestPrintRoutesFollowsService(t *testing.T) {
	f := func(service string, want ...string) {
		t.Helper()
		c := mustParse(t, "tenants: {directory: {store: true}, unknown: refuse}\nservices: {app: {hosts: a.test, members: a:1, "+service+"}}", nil)
		var b strings.Builder
		if err := c.PrintRoutes(&b); err != nil {
			t.Fatal(err)
		}
		var lines []string
		for line := range strings.Lines(b.String()) {
			lines = append(lines, strings.Join(strings.Fields(line), " "))
		}
		equal(t, service, lines[1:], want)
	}
	const key, unknown = "identify: [{api_key: {header: X-Key}}], credential: required", "unknown tenant -> nowhere (403 unknown_tenant)"
	f("identify: []", "all requests -> app")
	f("identify: [], domains: {next: {members: b:1}}", "all requests -> app", "if placed there -> next")
	f("identify: [], domains: {own: {members: b:1, tenants: [acme]}}", "acme -> own", "any tenant -> app", "no own host -> app")
	f("domains: {private: {members: b:1}}", "any tenant -> app", "if placed there -> private", "no tenant -> app", unknown)
	f(key, "any tenant -> app", "no credential -> nowhere (401 credential_required)", unknown)
	f(key+", rules: [{path: /up, credential: optional}]", "any tenant -> app", "no credential -> nowhere (401 credential_required), unless a rule needs none", unknown)
}

func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLoadLooksIntoFiles(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "bad.crt", "no certificate")
	write(t, dir, "short.key", "c2hvcnQ=")
	path := write(t, dir, "lb.conf", `loadbalancer:
  listeners:
    - address: ":8243"
      tls:
        certificates:
          - {cert_file: none.crt, key_file: none.key}
          - {cert_file: bad.crt, key_file: bad.crt}
membership:
  gossip: {bind: "10.0.0.1:7946", key_file: short.key}
tenants:
  directory: {file: none.csv}
services:
  app:
    member_tls: {ca_file: bad.crt}
    affinity: {mode: cookie, key_file: none.key}
    hosts: [a]
    domains: {d: {}}
`)
	_, err := Load(path)
	want := []string{
		`:6:25: "DIR/none.crt" cannot be read: no such file or directory; expected a readable file`,
		`:6:45: "DIR/none.key" cannot be read`,
		`:7:25: "DIR/bad.crt" contains no certificate and no key; expected PEM`,
		`:9:45: "DIR/short.key" is not a gossip key; expected base64 of 32 bytes`,
		`:11:21: "DIR/none.csv" does not exist; create it`,
		`:14:27: "DIR/bad.crt" contains no certificate and no key`,
		`:15:40: "DIR/none.key" does not exist; create it with "jetway keygen cookie --out DIR/none.key"`,
	}
	lines := strings.Split(fmt.Sprint(err), "\n")
	if len(lines) != len(want) {
		t.Fatalf("got\n%v\nwant %d problems", err, len(want))
	}
	for i, w := range want {
		if !strings.HasPrefix(lines[i], path+strings.ReplaceAll(w, "DIR", dir)) {
			t.Errorf("got  %s\nwant %s", lines[i], w)
		}
	}
	if _, err := Load(filepath.Join(dir, "none.conf")); err == nil || !strings.Contains(err.Error(), "cannot read configuration") {
		t.Errorf("a missing file gives %v", err)
	}
	if _, err := Load(dir); err == nil {
		t.Error("a directory is read as a file")
	}
}

// TestLoadBroken: a file that is no YAML, or nothing, is a problem with a place.
func TestLoadBroken(t *testing.T) {
	for _, text := range []string{"", "{", "- a\n", "loadbalancer: [\n", "\x00"} {
		path := write(t, t.TempDir(), "lb.conf", text)
		c, err := Load(path)
		if c != nil || err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: %v, %v, want a problem that names the file", text, c, err)
		}
	}
}

func TestLoadTenants(t *testing.T) {
	dir := t.TempDir()
	want := []tenant.Entry{{Name: "acme.com", ID: 1}, {Name: "initech.com", ID: 42}}
	good := map[string]string{
		"a.csv":  "# comment\nname,id\nacme.com,1\ninitech.com,42,more\n",
		"a.yaml": "- {name: acme.com, id: 1}\n- name: initech.com\n  id: 42\n",
		"b.yml":  `[{"name": "acme.com", "id": 1}, {"name": "initech.com", "id": "42"}]`,
	}
	for _, name := range slices.Sorted(maps.Keys(good)) {
		got, err := new(Tenants).LoadFile(write(t, dir, name, good[name]), nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		equal(t, name, got.Entries, want)
	}
	f := func(name, text, want string) {
		t.Helper()
		path := write(t, dir, name, text)
		_, err := new(Tenants).LoadFile(path, nil)
		if err == nil || !strings.Contains(err.Error(), strings.ReplaceAll(want, "FILE", path)) {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
	f("c.csv", "acme.com,1\ninitech.com\n", "FILE:2: ")
	f("d.csv", "acme.com,1\ninitech.com,x\n", "FILE:2: ")
	f("e.csv", "acme.com,1\n\"initech.com,x\n", "FILE:2:")
	f("f.yaml", "- {name: acme.com, id: 1}\n- {name: initech.com}\n", `FILE:2:3: key "id" is missing`)
	f("g.yaml", "- {name: acme.com, id: one}\n", `FILE:1:24: "one" is wrong for "id"`)
	f("m.yaml", "- {name: acme.com, id: 1, email: a@acme.com}\n", `key "email" is unknown in tenants; expected one of name, id`)
	f("h.yaml", "acme.com: 1\n", `FILE:1:1: found a section instead of the list of tenants`)
	f("i.xlsx", "acme.com,1\n", `ends in .csv`)
	if _, err := new(Tenants).LoadFile(filepath.Join(dir, "none.csv"), nil); err == nil {
		t.Error("a missing file is no error")
	}
}

func TestRoutingReadsTenants(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "t.csv", "acme.com,1\nACME.com,2\n")
	c, err := Load(write(t, dir, "lb.conf", smallest+"tenants: {directory: {file: t.csv}}"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.ReadTenantList(nil); err == nil || !strings.Contains(err.Error(), `"acme.com" is listed twice`) {
		t.Errorf("a tenant that stands twice gives %v", err)
	}
	write(t, dir, "t.csv", "acme.com,1\n")
	list, err := c.ReadTenantList(nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := c.RoutingConfig(list, nil)
	if err != nil {
		t.Fatal(err)
	}
	var found tenant.Found
	equal(t, "the tenant", []any{r.Tenants.ResolveName(&found, "acme.com", 0), found.Outcome}, []any{nil, tenant.Known})
}

// FuzzParse wants no panic, problems with positions, and of what is accepted a
// print that reads back the same.
func FuzzParse(f *testing.F) {
	f.Add(smallest)
	f.Add(full)
	f.Add(base)
	f.Add(bomb)
	f.Add("a: [\"x\n\t- *b")
	shipped, err := os.ReadFile("../../loadbalancer.conf")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(string(shipped))
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Parse("/f", []byte(text), func(string) (string, bool) { return "", false })
		if err != nil {
			for _, p := range err.(Problems) {
				if p.Line < 1 || p.Column < 1 || p.Message == "" {
					t.Fatalf("problem without position: %+v", p)
				}
			}
			return
		}
		if len(c.environment.written) > 0 {
			return // what is masked does not read back
		}
		again, err := Parse("/f", c.EffectiveYAML(), nil)
		if err != nil {
			t.Fatalf("what was printed is refused: %v\n%s", err, c.EffectiveYAML())
		}
		if !reflect.DeepEqual(values(again), values(c)) {
			t.Fatalf("what was printed reads back as\n%s\nwant\n%s", again.EffectiveYAML(), c.EffectiveYAML())
		}
	})
}

// The operators' listener is found in a file that is wrong elsewhere, or only
// right for Jetway's own user and environment.
func TestLoadAdmin(t *testing.T) {
	f := func(text string, want Admin, problem string) {
		t.Helper()
		path := filepath.Join(t.TempDir(), "lb.conf")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := LoadAdmin(path)
		if problem != "" {
			if err == nil || !strings.Contains(err.Error(), problem) {
				t.Fatalf("%s: %v, want %q", text, err, problem)
			}
			return
		}
		if got.TokenFile != "" {
			got.TokenFile = filepath.Base(got.TokenFile)
		}
		if err != nil || got != want {
			t.Fatalf("%s = %+v, %v; want %+v", text, got, err, want)
		}
	}
	standard := Admin{Config: admin.Config{TenantSeries: 20, Address: "127.0.0.1:9280"}}
	at := Admin{Config: admin.Config{TenantSeries: 20, Address: "127.0.0.1:7", FailIfAddressInUse: true}}
	f(smallest, standard, "")
	f("loadbalancer: {admin: {address: \"127.0.0.1:7\"}}\n", at, "")
	f("loadbalancer: {nmae: x, name: \"${JETWAY_TEST_UNSET}\", admin: {address: \"127.0.0.1:7\"}}\nservces: []\n", at, "")
	f("loadbalancer: {access_log: {path: /nowhere/at/all}, admin: {address: \"127.0.0.1:7\", token_file: gone}}\n",
		Admin{Config: admin.Config{TenantSeries: 20, Address: "127.0.0.1:7", FailIfAddressInUse: true, TokenFile: "gone"}}, "")
	f("services: {}\n", standard, "")
	f("loadbalancer: {admin: {address: nonsense}}\n", Admin{}, ":1:33: ")
	f("loadbalancer: {admin: {address: \"127.0.0.1:${JETWAY_TEST_UNSET}\"}}\n", Admin{}, "JETWAY_TEST_UNSET")
	f("loadbalancer: {admin: {adress: \"127.0.0.1:7\"}}\n", Admin{}, `expected "address"`)
	f("loadbalancer: [\n", Admin{}, "lb.conf:")
	f("", Admin{}, "the file is empty")
}

// TestCredentialsOfJetway: programs do not get the credentials at AWS that Jetway itself uses.
func TestCredentialsOfJetway(t *testing.T) {
	f := func(sources string, want bool) {
		t.Helper()
		c := mustParse(t, strings.Replace(smallest, "static:", "exec: [{name: x, command: [cat]}], "+sources+"static:", 1), nil)
		if got := slices.Contains(c.Sources.Exec[0].Settings.Withheld, "AWS_SECRET_ACCESS_KEY"); got != want {
			t.Errorf("%q: AWS_SECRET_ACCESS_KEY is withheld: %v, want %v", sources, got, want)
		}
	}
	f("", false)
	f("aws: [{region: eu-central-1}], ", true)
	f("aws: [{region: eu-central-1, access_key: a, secret_key: b}], ", false)
}

func TestErrorShowsNoPartOfSecretHeader(t *testing.T) {
	_, err := Parse("f", []byte(`services: {app: {hosts: [app.test], members: ["10.0.0.1:80"], request_headers: {X-Api-Key: "${V}"}}}`),
		func(string) (string, bool) { return "ab{Zq9}cd", true })
	if err == nil || strings.Contains(err.Error(), "Zq9") || !strings.Contains(err.Error(), "${V}") {
		t.Error(err)
	}
}
