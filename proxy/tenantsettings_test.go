package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

const (
	behindProxy  = "trusted_proxies: [127.0.0.1],"
	withSettings = "directory: {file: tenants.csv, settings_column: settings, state_column: state}"
)

func from(address string) string { return "\nX-Forwarded-For: " + address }

func cacheable(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "max-age=600")
	fmt.Fprintln(w, "X-Member:", r.Header.Get("X-Member"))
}

func (s *site) countQuotas() {
	s.Meter().SetCounting(tenant.CountServices)
	s.Meter().SetDay(meter.DateOf(time.Now()))
}

// order gives the tenant with the ID 1 these orders.
func (s *site) order(r orders.Record) {
	r.Tenant = "acme"
	s.orders.Merge(func(string) tenant.ID { return 1 }, &r)
}

func TestAllowedNetworksHoldOnEveryWay(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: behindProxy, app: cacheable, tenants: withSettings + ", plans: {office: {allow_from: [198.51.100.0/24], allow_from_dry_run: true}, closed: {allow_from: [198.51.100.0/24]}}",
		tenantsFile: `name,id,plan,state,hosts,settings
acme,1,office,,shop.acme.test=acme.app.test,allow_from=10.0.0.0/8 2001:db8::/32
bolt,2,,,,allow_from=
core,3,office,,,
dash,4,closed,,,allow_from=
`, services: `app: {hosts: [app.test, "*.app.test"], cache: true, domains: {web: {}}, rules: [{path: /fixed, respond: 200}, {path: /open, open_when: [suspended, over_quota]}]},
			sso: {hosts: [sso.test], forward_auth: {url: LOGIN, tenant_header: X-Org}, domains: {sso: {}}}`})
	for _, request := range []string{"GET acme.app.test/", "GET acme.app.test/", "GET ACME.app.test/fixed", "GET acme.app.test/open", "GET shop.acme.test/", "GET sso.test/\nCookie: sid=ann"} {
		for _, inside := range []string{"10.1.2.3", "::ffff:10.1.2.3", "2001:db8::7", "192.0.2.1, 10.1.2.3"} {
			s.want(request+from(inside), "status 200")
		}
		for _, outside := range []string{"192.0.2.1", "::ffff:192.0.2.1", "2001:db9::7", "10.1.2.3, 192.0.2.1", "198.51.100.1", "unknown"} {
			s.want(request+from(outside), "status 403", "address_not_allowed")
		}
	}
	s.want("GET acme.app.test/"+from("10.1.2.3"), "; hit")
	s.want("GET bolt.app.test/"+from("192.0.2.1"), "status 200")
	s.want("GET dash.app.test/"+from("192.0.2.1"), "status 403")
	s.want("GET dash.app.test/"+from("198.51.100.1"), "status 200")

	s.want("GET core.app.test/"+from("192.0.2.1"), "status 200")
	e := s.explain("GET core.app.test/" + from("192.0.2.1"))
	if n := e.RoutingDecision.Cluster.State.WouldLimit[balancer.LimitedAddress].Load(); n != 1 || !e.NotAllowed || e.Status >= 400 {
		t.Errorf("the dry run has counted %d; explain says %v and %d", n, e.NotAllowed, e.Status)
	}
}

func TestClientCannotNameItsAddress(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: withSettings, tenantsFile: "name,id,state,settings\nacme,1,,allow_from=10.0.0.0/8\n", services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`})
	s.want("GET acme.app.test/"+from("10.1.2.3")+"\nX-Real-Ip: 10.1.2.3\nForwarded: for=10.1.2.3", "address_not_allowed")
}

// A client that is kept out gets no place in a pause, and one that is held is checked again.
func TestHeldRequestsAreChecked(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: behindProxy, tenants: withSettings, tenantsFile: "name,id,state,settings\nacme,1,suspended,allow_from=10.0.0.0/8\n",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path_prefix: /billing, open_when: suspended}]}`})
	s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
	s.want("GET acme.app.test/billing"+from("192.0.2.1"), "address_not_allowed")
	s.want("GET acme.app.test/"+from("10.0.0.1"), "tenant_suspended")
	stays, blocked := s.dial(), s.dial()
	stays.send("GET acme.app.test/billing" + from("10.0.0.1"))
	blocked.send("GET acme.app.test/billing" + from("10.0.0.2"))
	harness.Eventually(t, "the open path is paused too", func() bool { return s.HeldRequests()["acme"] == 2 })
	s.router.Blocks.Set(balancer.Block{Network: netip.MustParsePrefix("10.0.0.2/32"), Tenant: 1}, time.Now().Add(time.Hour).UnixNano())
	s.order(orders.Record{ChangedAt: 2, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Resumed}})
	if a, b := stays.receive("GET"), blocked.receive("GET"); a.StatusCode != 200 || !strings.Contains(b.body, "(blocked") {
		t.Errorf("got %v and %v", a, b)
	}
}

func TestOwnLimitsAndTheirSources(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: withSettings + ", plans: {gold: {tenant_rate: 0.01, tenant_burst: 5, weight: 3, daily_quota: {requests: 50, bytes: 1GB}}}",
		tenantsFile: "name,id,plan,state,settings\nacme,1,gold,,tenant_burst=2 daily_quota.requests=9\nbolt,2,gold,,\ncore,3,,,body=4B\n",
		services:    `app: {hosts: ["*.app.test"], limits: {body: 1KiB, headers: true}, cache: true, domains: {web: {}}}`, app: cacheable})
	s.countQuotas()
	s.want("GET acme.app.test/", `Ratelimit-Policy: "rate";q=2;w=200, "daily";q=9;w=86400`, `Ratelimit: "rate";r=1;t=`, `"daily";r=8;t=`)
	if hit := s.want("GET acme.app.test/", "; hit", `"rate";r=0;`, `"daily";r=7;`); len(hit.Header.Values("RateLimit")) != 1 {
		t.Errorf("the cache has kept the header: %v", hit)
	}
	s.want("GET acme.app.test/", "status 429", "(limited")
	s.want("GET bolt.app.test/", `"rate";r=4;`, `"daily";r=49;`)
	s.want("POST core.app.test/\n\n12345", "status 413")
	s.want("POST core.app.test/\n\n1234", "status 200", "!Ratelimit")
	want := "[{body 1KiB service app} {tenant_rate 0.01 plan gold} {tenant_burst 2 tenant} {weight 3 plan gold} {daily_quota.requests 9 tenant} {daily_quota.bytes 1GB plan gold}]"
	if got := fmt.Sprint(s.explain("GET acme.app.test/").Settings); got != want {
		t.Errorf("explain says %s", got)
	}
}

// TestRateLimitInErrors: an error after the limits has used up the rate like any other response.
func TestRateLimitInErrors(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: withSettings, tenantsFile: "name,id,plan,state,settings\nacme,1,,,\n",
		services: `app: {hosts: ["*.app.test"], limits: {tenant_rate: 0.01, tenant_burst: 5, body: 4B, headers: true}, cache: true, domains: {web: {}},
			rules: [{path: /gone, respond: 410}]}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/crash" {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Cache-Control", "max-age=600")
			w.WriteHeader(404)
		}})
	s.want("GET acme.app.test/", "status 404", `"rate";r=4;`)
	s.want("GET acme.app.test/", "status 404", "; hit", `"rate";r=3;`)
	s.want("GET acme.app.test/gone", "status 410", `"rate";r=2;`)
	s.want("POST acme.app.test/\n\n12345", "status 413", `"rate";r=1;`)
	s.want("POST acme.app.test/crash", "status 502", `"rate";r=0;`)
	if r := s.want("GET acme.app.test/", "status 429"); len(r.Header.Values("RateLimit")) != 1 {
		t.Errorf("want one RateLimit in\n%s", r)
	}
}

func TestNoRateLimitBeforeLogin(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: withSettings, tenantsFile: "name,id,plan,state,settings\nacme,1,,,\n",
		services: `app: {hosts: ["*.app.test"], limits: {tenant_rate: 1, headers: true}, basic_auth: users, domains: {web: {}}}`})
	if r := s.want("GET acme.app.test/", "status 401"); r.Header.Get("RateLimit") != "" {
		t.Errorf("a stranger sees the rate in\n%s", r)
	}
}

func TestQuotaOfOneService(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: withSettings + ", plans: {free: {daily_quota: {requests: 2, service: api}, monthly_quota: {requests: 6}}}",
		tenantsFile: "name,id,plan,state,settings\nacme,1,free,,\n",
		services:    `app: {hosts: ["*.app.test"], domains: {web: {}}}, api: {hosts: ["*.app.test/api"], domains: {api: {}}}`})
	s.countQuotas()
	for _, path := range []string{"/", "/", "/", "/api", "/api"} {
		s.want("GET acme.app.test"+path, "status 200", "!Ratelimit")
		s.bills()
	}
	s.want("GET acme.app.test/api", "over_quota", `"daily";q=2`)
	s.want("GET acme.app.test/", "status 200")
	s.want("GET acme.app.test/", "over_quota", `"monthly";q=6`)
}

// TestStrangersUseNoQuota: whom a login or allow_from turns away is in no bill of the tenant, also if that is done with a redirect.
func TestStrangersUseNoQuota(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: withSettings + ", plans: {free: {daily_quota: {requests: 2, bytes: 5KB}}}",
		tenantsFile: "name,id,plan,state,settings\nacme,1,free,,\nbolt,2,free,,allow_from=10.0.0.0/8\n",
		services: `app: {hosts: ["*.app.test"], forward_auth: {url: LOGIN, sign_in: /login}, domains: {web: {}},
			rules: [{path: /pass, forward_auth: off, basic_auth: users}]}`})
	s.countQuotas()
	for range 2 {
		s.want("GET acme.app.test/", "status 302")
		s.want("GET acme.app.test/pass\nX-Long: "+strings.Repeat("x", 3000), "status 401")
		s.want("GET bolt.app.test/", "status 403")
	}
	s.want("GET acme.app.test/\nCookie: sid=ann", "status 200")
	bills := s.bills()
	for name, want := range map[string]uint64{"acme": 1, "bolt": 0, "": 6} {
		if bill := bills[name]; bill.Requests() != want {
			t.Errorf("%q pays for %d requests, want %d", name, bill.Requests(), want)
		}
	}
}

// TestStrangersAtSubDomain: routing knows the tenant before it finds that the host does not exist for this client.
func TestStrangersAtSubDomain(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}", tenantsFile: "name,id\nacme,1\n",
		services: `app: {hosts: ["*.app.test"], rules: [{path_prefix: /admin, sub_domain: mgt}],
			domains: {web: {sub_domains: {worker: {}, mgt: {hosts: [], allow_from: [10.0.0.0/8]}}}}}`})
	s.countQuotas()
	s.want("GET acme.app.test/admin", "status 404")
	s.want("GET acme.app.test/", "status 200")
	if bill := s.bills()["acme"]; bill.Requests() != 1 {
		t.Errorf("acme pays for %d requests, want 1", bill.Requests())
	}
}

// TestStrangersAtPrivateDomain get no redirect, and no place among the held requests.
func TestStrangersAtPrivateDomain(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: behindProxy, tenants: "directory: {file: tenants.csv}", tenantsFile: "name,id\nacme,1\nbolt,2\n",
		services: `app: {hosts: ["*.app.test"], redirect: https, domains: {web: {}, fast: {tenants: [acme], allow_from: [10.0.0.0/8]}}}`})
	s.countQuotas()
	s.router.SetMove(balancer.Move{ID: 2, Tenant: "bolt", From: "web", To: "fast", Begun: true, StayTill: time.Now().Add(time.Hour)}, true)
	s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
	s.want("GET acme.app.test/", "status 404")
	s.want("GET bolt.app.test/", "status 404")
	if bill := s.bills()[""]; bill.Requests() != 2 {
		t.Errorf("nobody pays for %d requests, want 2", bill.Requests())
	}
}

func TestRulesForPlans(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: cacheable, tenants: "directory: {file: tenants.csv}, plans: {gold: {}, free: {}}",
		tenantsFile: "name,id,plan,hosts\nacme,1,Gold,shop.acme.test=acme.app.test\nbolt,2,free,shop.bolt.test=bolt.app.test\ncore,3,,\n",
		services: `app: {hosts: [app.test, "*.app.test"], cache: {shared_paths: [/export]}, domains: {web: {}, fast: {tenant_range: none}}, rules: [
			{path_prefix: /export, respond: 402}, {path_prefix: /export, plans: [gold]},
			{path_prefix: /old, url_rewrite: {replace_prefix_match: /}},
			{path_prefix: /reports, plans: [gold], domain: fast}, {path_prefix: /beta, plans: [free], respond: 402},
			{path_prefix: /sso, plans: [gold], forward_auth: LOGIN}]}`})
	if len(s.config.Warnings) > 0 {
		t.Errorf("warnings: %v", s.config.Warnings)
	}
	for _, url := range []string{"acme.app.test/export/a", "shop.acme.test/export", "acme.app.test/old/export"} {
		s.want("GET "+url, "status 200")
	}
	for _, host := range []string{"bolt.app.test", "shop.bolt.test", "core.app.test", "nobody.app.test", "app.test"} {
		for _, path := range []string{"/export/a", "/EXPORT", "//export", "/%65xport", "/export;a"} {
			s.want("GET "+host+path, "status 402")
		}
	}
	s.want("GET bolt.app.test/old/export", "status 404")
	s.want("GET bolt.app.test/a%2f..%2fbeta", "status 400")
	s.want("GET bolt.app.test/Beta", "status 402")
	s.want("GET acme.app.test/beta", "status 200")
	s.want("GET acme.app.test/reports", "X-Member: fast")
	s.want("GET bolt.app.test/reports", "X-Member: web")
	s.want("GET acme.app.test/sso", "status 401")
	s.want("GET acme.app.test/sso\nCookie: sid=ann", "status 200")
	s.want("GET bolt.app.test/sso", "status 200")
	if got := fmt.Sprint(s.explain("GET acme.app.test/export").Filters); !strings.Contains(got, "[rule 2 matches: path_prefix /export, plans gold]") {
		t.Errorf("explain says %s", got)
	}
}

func TestOpenRuleOpensNothingElse(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: behindProxy, app: cacheable, tenants: withSettings,
		tenantsFile: "name,id,active,state,hosts,settings\nacme,1,,suspended,shop.acme.test=acme.app.test,\nbolt,2,,,,daily_quota.requests=1\ncore,3,false,,,\ndash,4,,maintenance,,\n",
		services: `app: {hosts: ["*.app.test"], cache: {shared_paths: [/]}, domains: {web: {}}, rules: [{path_prefix: /billing, open_when: [suspended, over_quota]},
			{path_prefix: /billing/reports}, {path: /help, open_when: over_quota}, {path_prefix: /pay, url_rewrite: {replace_prefix_match: /billing}}]}`})
	s.countQuotas()
	s.want("GET bolt.app.test/", "status 200")
	for _, host := range []string{"acme.app.test", "shop.acme.test", "bolt.app.test"} {
		s.want("POST "+host+"/billing/card", "status 200")
		for _, path := range []string{"/", "/billings", "/BILLING", "/billing/reports", "/pay", "/?/billing", "/billing/../a", "/billing/%2e%2e/a", "/billing/..;/a", "/billing%2f..%2fa",
			"/billing/%252e%252e/a", `/billing\..\a`, "/billing;/a", "/billing\nX-Original-URL: /a", "/billing\nX-Rewrite-Url: /a"} {
			s.want("GET "+host+path, "!status 200")
		}
	}
	s.want("GET bolt.app.test/help", "status 200")
	s.want("GET acme.app.test/help", "tenant_suspended")
	s.want("GET core.app.test/billing", "inactive_tenant")
	s.want("GET dash.app.test/billing", "tenant_maintenance")
	s.order(orders.Record{ChangedAt: 1, States: map[string]orders.State{"": {Number: 1, State: tenant.ReadOnly}}})
	s.want("GET acme.app.test/billing", "status 200")
	s.want("POST acme.app.test/billing", "tenant_read_only")
}

// TestPauseEndsAtTotalTimeout: also at that of a service or rule.
func TestPauseEndsAtTotalTimeout(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, pause: {time: 1h}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, timeouts: {total: 1h}, rules: [{path: /rule, timeouts: {total: 10ms}}]},
		short: {hosts: ["*.app.test/service"], domains: [web], timeouts: {total: 10ms}}`})
	s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
	s.want("POST acme.app.test/rule\n\nx", "tenant_paused")
	s.want("POST acme.app.test/service\n\nx", "tenant_paused")
}

// TestUploadWaitsOnlyForTotalTimeout: afterwards, a member would carry out a request whose client gets an error.
func TestUploadWaitsOnlyForTotalTimeout(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	reached := make(chan bool, 2)
	s := start(t, plan{balancer: "limits: {uploads_per_source: 1}, timeouts: {header: 1h},",
		services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /pay, timeouts: {total: 50ms}}]}`,
		app: func(_ http.ResponseWriter, r *http.Request) {
			reached <- true
			io.Copy(io.Discard, r.Body)
		}})
	s.dial().send("PUT /\nTransfer-Encoding: chunked")
	<-reached
	s.want("POST /pay\nTransfer-Encoding: chunked", "upload_limit")
}

// Nobody has passed the login when Jetway redirects to HTTPS, or responds to a preflight.
func TestNoBillBeforeLogin(t *testing.T) {
	t.Parallel()
	f := func(keys, request, status, payer string) {
		t.Helper()
		s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: ["*.app.test"], domains: {web: {}}, ` + keys + `}`})
		s.want(request, status)
		if bill := s.bills()[payer]; bill.Requests() != 1 {
			t.Errorf("%s: %q does not pay for %q", keys, payer, request)
		}
	}
	f("redirect: https, basic_auth: users", "GET acme.app.test/", "status 308", "")
	f("redirect: https, forward_auth: LOGIN", "GET acme.app.test/", "status 308", "")
	f("redirect: https", "GET acme.app.test/", "status 308", "acme")

	const preflight = "OPTIONS acme.app.test/\nOrigin: https://a.test\nAccess-Control-Request-Method: PUT"
	f("cors: [https://a.test], basic_auth: users", preflight, "status 204", "")
	f("cors: [https://a.test]", preflight, "status 204", "acme")
}

// TestNoBillForRefusedPlanRule: the path turns out to be ambiguous only with the tenant's plan, before any login.
func TestNoBillForRefusedPlanRule(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, plans: {free: {}}", tenantsFile: "name,id,plan\nacme,1,free\n",
		services: `app: {hosts: ["*.app.test"], basic_auth: users, domains: {web: {}}, rules: [{path_prefix: /export, plans: [free], respond: 402}]}`})
	s.want("GET acme.app.test/export%2Fx", "status 400")
	if bill := s.bills()[""]; bill.Requests() != 1 {
		t.Errorf("nobody pays for %d requests, want 1", bill.Requests())
	}
}

func TestPolicyPromisesNoMoreThanRate(t *testing.T) {
	t.Parallel()
	for rate, want := range map[string]string{"0.7": "q=1;w=2", "3": "q=3;w=1", "7": "q=7;w=1", "100, tenant_burst: 140": "q=140;w=2"} {
		s := start(t, plan{services: `app: {hosts: ["*.app.test"], limits: {headers: true, tenant_rate: ` + rate + `}, domains: {web: {}}}`})
		s.want("GET acme.app.test/", `Ratelimit-Policy: "rate";`+want)
	}
}

// TestEndedCutoverYieldsToStore: the files are older than its end, but the store has placed the tenant since.
func TestEndedCutoverYieldsToStore(t *testing.T) {
	t.Parallel()
	for usesStore, want := range map[bool]string{false: "X-Member: b/", true: "X-Member: c/"} {
		s := start(t, plan{tenants: "directory: {file: tenants.csv, domain_column: cell}", tenantsFile: "name,id,cell\nacme,1,c\n",
			services: `app: {hosts: ["*.app.test"], domains: {a: {}, b: {tenant_range: none}, c: {tenant_range: none}}}`})
		s.orders.UseStore(usesStore)
		s.orders.Merge(func(string) tenant.ID { return 1 }, &orders.Record{Tenant: "acme", ChangedAt: time.Now().UnixMilli(), Places: map[string]orders.Place{"app": {Number: 5, Was: "b", FilesAt: 4}}})
		s.want("GET acme.app.test/", want)
	}
}

func TestSuspensionInServiceOpensNoWrites(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path_prefix: /billing, open_when: suspended}]}`})
	s.order(orders.Record{ChangedAt: 1, States: map[string]orders.State{"": {Number: 1, State: tenant.ReadOnly}, "app": {Number: 2, State: tenant.Suspended}}})
	s.want("GET acme.app.test/", "tenant_suspended")
	s.want("GET acme.app.test/billing", "status 200")
	s.want("POST acme.app.test/billing", "tenant_read_only")
}
