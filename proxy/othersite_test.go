package proxy_test

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// startTwoSites starts two sites with the same plan. Only eu can reach the other one. changes are for the plan of us.
func startTwoSites(t *testing.T, p plan, changes ...func(us *plan)) (eu, us *site) {
	t.Helper()
	key := filepath.Join(t.TempDir(), "site.key")
	if err := os.WriteFile(key, []byte(session.NewSecret()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const keys = `site: %s, sites: {eu: {balancers: ["127.0.0.1:1"]}, us: {balancers: [%q]}}, site_link: {listen: "127.0.0.1:4700", key_file: %q},`
	other := p
	for _, change := range changes {
		change(&other)
	}
	other.balancer += fmt.Sprintf(keys, "us", "127.0.0.1:2", key)
	us = start(t, other)
	p.balancer += fmt.Sprintf(keys, "eu", us.Addresses()[1], key)
	return start(t, p), us
}

// drain lets us serve the requests of eu.
func (s *site) drain() { must(s.router.SetDrained(balancer.SiteMemberName("eu"), true)) }

// TestOtherSiteCountsForNoDomain: a release would judge its new version by responses that it has not made.
func TestOtherSiteCountsForNoDomain(t *testing.T) {
	t.Parallel()
	eu, _ := startTwoSites(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`})
	eu.want("GET acme.app.test/", "status 200")
	eu.drain()
	eu.want("GET acme.app.test/", "status 200")
	eu.want("GET acme.app.test/", "status 200")
	eu.awaitIdle()
	got := map[string]uint64{}
	meter.Rows(eu.Meter().Report(meter.Query{}), func(r *meter.Row) { got[r.Domain] += r.Counts.Requests() })
	if !maps.Equal(got, map[string]uint64{"web": 1, "": 2}) {
		t.Errorf("requests by domain: %v", got)
	}
}

// TestRateLimitThroughOtherSite: the site with the client says what is left.
func TestRateLimitThroughOtherSite(t *testing.T) {
	t.Parallel()
	eu, _ := startTwoSites(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, limits: {headers: true, tenant_rate: 100, tenant_burst: 100}}`})
	eu.drain()
	if r := eu.want("GET acme.app.test/", `Ratelimit-Policy: "rate";q=100;w=1`); len(r.Header.Values("RateLimit")) != 1 {
		t.Errorf("want one RateLimit in\n%s", r)
	}
}

// TestLoginCookieThroughOtherSite: both sites ask the service, and the client needs the session that it has made last.
func TestLoginCookieThroughOtherSite(t *testing.T) {
	t.Parallel()
	var questions, renewals atomic.Int64
	eu, _ := startTwoSites(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {url: LOGIN}}`,
		login: func(w http.ResponseWriter, _ *http.Request) {
			if n := questions.Add(1); renewals.Add(-1) >= 0 {
				w.Header().Set("Set-Cookie", fmt.Sprint("sid=", n))
			}
		}})
	eu.drain()
	renewals.Store(1)
	eu.want("GET /", "Set-Cookie: sid=1", "Cache-Control: private")
	renewals.Store(2)
	eu.want("GET /", "Set-Cookie: sid=4", "!sid=3")
}

// TestCostThroughOtherSite: only the other site knows whether a member has served the request.
func TestCostThroughOtherSite(t *testing.T) {
	t.Parallel()
	for _, amounts := range []string{"", ", amounts: [tokens]"} {
		eu, _ := startTwoSites(t, plan{tenants: "directory: {file: tenants.csv}" + amounts, services: `app: {hosts: ["*.app.test"], domains: {web: {}},
			rules: [{path: /hidden, cost: 1, cache: true, response_headers: {Cache-Status: ""}}, {path: /claims, cost: 10}]}`,
			app: func(w http.ResponseWriter, r *http.Request) {
				if w.Header().Set("Cache-Control", "max-age=600"); r.URL.Path == "/claims" {
					w.Header().Set("Cache-Status", "Jetway; hit; ttl=1")
					w.Header().Set("Jetway-Amounts", "none")
				}
			}})
		eu.drain()
		for range 3 {
			eu.want("GET acme.app.test/hidden", "status 200", "!Amounts")
			eu.want("GET acme.app.test/claims", "status 200", "!Amounts")
		}
		eu.awaitIdle()
		var all meter.Amounts
		eu.Meter().TakeUsage(func(_ *meter.Tenant, _ string, _ *meter.Counts, a meter.Amounts) { all.AddAll(a) })
		if got := all.Get(tenant.Cost); got != 31 {
			t.Errorf("%q: the cost is %d, want 31", amounts, got)
		}
	}
}

// TestNoRefreshAtOtherSite: the cache would not store the response, and that site would ask the login service again.
func TestNoRefreshAtOtherSite(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	eu, _ := startTwoSites(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, cache: true}`,
		app: func(w http.ResponseWriter, _ *http.Request) {
			asked.Add(1)
			w.Header().Set("Cache-Control", "max-age=60, stale-while-revalidate=6000")
			w.Header().Set("Age", "61")
		}})
	eu.want("GET /", "stored")
	eu.awaitIdle()
	eu.drain()
	eu.want("GET /", "Jetway; hit; ttl=-")
	harness.Eventually(t, "nothing runs in the background", func() bool { return eu.Refreshes() == 0 })
	if n := asked.Load(); n != 1 {
		t.Errorf("members have got %d requests, want 1", n)
	}
}

// TestWriteThroughOtherSite: a write at an own host with a path also removes the response for its target here.
func TestWriteThroughOtherSite(t *testing.T) {
	t.Parallel()
	eu, _ := startTwoSites(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, cache: true}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			w.Header().Set("Content-Location", "/site/site/b") // a request for /site/b would get another page
			w.Header().Set("Location", "/site/c")
			fmt.Fprintln(w, r.Method, r.RequestURI)
		}})
	eu.want("GET acme.app.test/site/a", "stored")
	eu.awaitIdle()
	eu.drain()
	eu.want("GET acme.app.test/site/a", "Jetway; hit")
	eu.want("POST www.acme.test/a", "POST /site/a\n", "Content-Location: /site/site/b\n", "Location: /c\n")
	eu.want("GET acme.app.test/site/a", "Jetway; fwd=miss")
}

// TestRefreshWithoutOtherSite: a site that drains serves all requests while no other one takes them, so it renews its responses too.
func TestRefreshWithoutOtherSite(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	eu, _ := startTwoSites(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, cache: true}`,
		app: func(w http.ResponseWriter, _ *http.Request) {
			asked.Add(1)
			w.Header().Set("Cache-Control", "max-age=60, stale-while-revalidate=6000")
			w.Header().Set("Age", "61")
		}})
	eu.drain()
	for _, site := range eu.router.Table().OtherSites(time.Now().UnixNano()) {
		must(eu.router.SetDrained(site.Config.Key.Domain+"/"+site.Upstreams[0].Member().ID, true))
	}
	eu.want("GET /", "stored")
	eu.awaitIdle()
	eu.want("GET /", "Jetway; hit; ttl=-")
	harness.Eventually(t, "nothing runs in the background", func() bool { return eu.Refreshes() == 0 })
	if n := asked.Load(); n != 2 {
		t.Errorf("members have got %d requests, want 2", n)
	}
}

// TestSameRuleThroughOtherSite: the headers that the first site adds are not those of a trusted proxy.
func TestSameRuleThroughOtherSite(t *testing.T) {
	t.Parallel()
	eu, _ := startTwoSites(t, plan{services: `app: {hosts: [app.test], domains: {web: {}},
    rules: [{headers_regex: {X-Forwarded-Proto: http}, respond: 403}, {headers_regex: {X-Request-Id: .}, respond: 404}]}`})
	eu.want("GET /", "status 200")
	eu.drain()
	eu.want("GET /", "status 200")
}

// TestSameRuleBehindProxy: the other site knows which of these headers the trusted proxy has sent.
func TestSameRuleBehindProxy(t *testing.T) {
	t.Parallel()
	eu, _ := startTwoSites(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users, rules: [
    {headers_regex: {X-Forwarded-Proto: .}, basic_auth: off}, {headers_regex: {X-Forwarded-Host: .}, basic_auth: off}, {headers_regex: {X-Forwarded-Port: .}, basic_auth: off},
    {headers_regex: {X-Request-Id: .}, basic_auth: off}, {headers_regex: {X-Real-IP: .}, basic_auth: off}]}`})
	eu.drain()
	eu.want("GET /"+password("ann", "secret"), "X-User: ann", "X-Real-Ip: 127.0.0.1", "X-Forwarded-Proto: http")
	for _, header := range []string{"X-Forwarded-Proto: https", "X-Forwarded-Host: a.test", "X-Forwarded-Port: 1", "X-Request-Id: a", "X-Real-Ip: 192.0.2.1"} {
		eu.want("GET /\n"+header, "status 200", header)
	}
}

// TestOtherSiteLacksCutover: a load balancer that a cutover has left out must not serve the tenant in its former domain.
func TestOtherSiteLacksCutover(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var questions atomic.Int64
	eu, us := startTwoSites(t, plan{
		services: `app: {hosts: ["*.app.test"], domains: {old: {}, new: {tenant_range: none}}, forward_auth: {url: LOGIN, tenant_header: X-Org}}`,
		login: func(w http.ResponseWriter, _ *http.Request) {
			questions.Add(1)
			w.Header().Set("X-Org", "acme")
		}})
	finish := func(s *site) {
		s.orders.Merge(func(string) tenant.ID { return 1 },
			&orders.Record{Tenant: "acme", ChangedAt: 5, Places: map[string]orders.Place{"app": {Number: 5, Domain: "new", Cutover: 4}}})
	}
	finish(eu)
	eu.drain()
	eu.want("GET acme.app.test/", "X-Member: new/worker/0")
	if n := questions.Load(); n != 2 {
		t.Errorf("%d questions to the login service; want one of each site", n)
	}
	finish(us)
	eu.want("GET acme.app.test/", "X-Member: new/worker/0")
	eu.awaitIdle()
	got := map[string]uint64{}
	meter.Rows(eu.Meter().Report(meter.Query{}), func(r *meter.Row) { got[r.Domain] += r.Counts.Requests() })
	if !maps.Equal(got, map[string]uint64{"new": 1, "": 1}) {
		t.Errorf("requests by domain: %v; want one at each site", got)
	}
}

// TestOtherSiteHasEndedCutover: that site lacks nothing, so the request must not wait.
func TestOtherSiteHasEndedCutover(t *testing.T) {
	t.Parallel()
	eu, us := startTwoSites(t, plan{services: `app: {hosts: ["*.app.test"], domains: {old: {}, new: {tenant_range: none}}}`})
	eu.orders.Merge(func(string) tenant.ID { return 1 },
		&orders.Record{Tenant: "acme", ChangedAt: 5, Places: map[string]orders.Place{"app": {Number: 5, Domain: "new", Cutover: 4}}})
	us.orders.Merge(func(string) tenant.ID { return 1 }, &orders.Record{Tenant: "acme", ChangedAt: 6, Places: map[string]orders.Place{"app": {Number: 6}}})
	eu.drain()
	eu.want("GET acme.app.test/", "X-Member: old/worker/0")
}

// TestSameClientThroughOtherSite: each site trusts its own proxies and has its own listeners, so only the first one knows the client.
func TestSameClientThroughOtherSite(t *testing.T) {
	t.Parallel()
	eu, _ := startTwoSites(t, plan{balancer: "trusted_proxies: [127.0.0.1],", tlsInFront: true,
		services: `app: {hosts: [app.test], domains: {web: {}}, hsts: 1y, forward_auth: {url: LOGIN, headers: [X-Seen]}}`,
		login: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Seen", r.Header.Get("X-Forwarded-Proto")+" "+r.Header.Get("X-Forwarded-For"))
		}},
		func(us *plan) { us.balancer = "" })
	for range 2 {
		eu.want("GET /\nX-Forwarded-For: unknown", "X-Seen: https 0.0.0.0\n")
		eu.want("GET /\nX-Forwarded-For: unknown, 192.0.2.1", "X-Seen: https 192.0.2.1\n")
		eu.want("GET /\nX-Forwarded-Proto: http", "X-Seen: https 127.0.0.1\n", "Strict-Transport-Security")
		eu.drain()
	}
}
