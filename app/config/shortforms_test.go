package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
)

// parseShort parses a file, and checks that each printed form of it means the same.
func parseShort(t *testing.T, text string) *Config {
	t.Helper()
	c, err := Parse("f", []byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, printed := range [][]byte{c.EffectiveYAML(), c.ShortYAML()} {
		again, err := Parse("printed", printed, nil)
		if err != nil {
			t.Fatalf("%v in\n%s", err, printed)
		}
		if a, b := string(c.EffectiveYAML())+placesText(c), string(again.EffectiveYAML())+placesText(again); a != b {
			t.Fatalf("the file means\n%s\nbut its printed form\n%s", a, b)
		}
	}
	return c
}

// placesText has a line for each cluster, with its tenants and members.
func placesText(c *Config) string {
	var lines []string
	for _, cl := range c.Clusters {
		line := fmt.Sprint(cl.Service, " ", cl.Key.WithGuest(), " ", cl.TenantRanges, " ", cl.Tenants)
		for _, m := range c.StaticMembers {
			if m.Domain == cl.Key.Domain && slices.Contains(m.SubDomains, cl.Key.SubDomain) {
				line += " " + m.ID
			}
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}

func wantMessage(t *testing.T, text, want string) {
	t.Helper()
	c, err := Parse("f", []byte(text), nil)
	got := fmt.Sprint(err)
	if err == nil {
		got = fmt.Sprint("warning ", Problems(c.Warnings))
	}
	if !strings.Contains(got, want) {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestDefaultListeners(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	f := func(loadbalancer, want string) {
		t.Helper()
		c := parseShort(t, loadbalancer+"\nservices:\n  app: {hosts: [app.test], members: [127.0.0.1:3000]}")
		got := ""
		for _, l := range c.Proxy.Listeners {
			got += fmt.Sprintf("%s%s tls=%t redirect=%d ", l.Name, l.Address, l.TLS != nil, l.RedirectPort)
		}
		if got != want || len(c.Warnings) > 0 {
			t.Errorf("got %s%v, want %s", got, c.Warnings, want)
		}
	}
	f("", "http:8280 tls=false redirect=0 ")
	f("loadbalancer: {name: a}", "http:8280 tls=false redirect=0 ")
	f("loadbalancer: {acme: {email: a@app.test}}", "http:80 tls=false redirect=443 https:443 tls=true redirect=0 ")
	f(`loadbalancer: {listeners: [{name: x, address: ":1"}]}`, "x:1 tls=false redirect=0 ")
	wantMessage(t, "loadbalancer: {listeners: []}\nservices: {a: {hosts: a.test, members: a:1}}", `f:1:27: the list "listeners" is empty`)
}

func TestMemberAddresses(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	file := func(members string) string { return "services: {app: {hosts: app.test, members: " + members + "}}" }
	f := func(members, want string) {
		t.Helper()
		got := ""
		for _, m := range parseShort(t, file(members)).StaticMembers {
			got += fmt.Sprint(m.Host, " ", m.HTTP, " ", m.HTTPS, ";")
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("[10.0.0.1:80, web:3000]", "10.0.0.1 80 0;web 3000 0;")
	f("10.0.0.1:80", "10.0.0.1 80 0;")
	f(`"a:1, b:2"`, "a 1 0;b 2 0;")
	f("[http://a, HTTP://b:81/]", "a 80 0;b 81 0;")
	f("[https://a, https://b:8443]", "a 0 443;b 0 8443;")
	f(`["[::1]:80", "http://[::2]"]`, "::1 80 0;::2 80 0;")
	f("[unix:/run/app.sock]", "unix:/run/app.sock 0 0;")
	f("['unix:///run/app.sock:']", "unix:/run/app.sock 0 0;")
	for members, want := range map[string]string{
		"[/run/a]":                 "expected unix:/run/a",
		"[unix:a.sock]":            "an absolute path",
		"[unix:/a fail_timeout=0]": "more than an address",
		"[unix@/run/a]":            "expected unix:/run/a",
		`["::1:3000"]`:             "needs brackets",
		"[unix//run/a]":            "expected unix:/run/a",
		`["http://unix:/run/a:/"]`: "expected unix:/run/a",
		"[app.internal.:80]":       "ends with a dot",
		"[3000]":                   "it has no host; expected 127.0.0.1:3000",
		`[":3000"]`:                "it has no host; expected 127.0.0.1:3000",
		"[web]":                    `f:1:45: "web" is wrong for "members"; expected a host and port`,
		"[web:0]":                  "expected a host and port",
		"[http://web:99999]":       "expected a host and port",
		"[http://web:80/app]":      "url_rewrite",
		"[h2c://web:80]":           "member_protocol: h2",
		"[fastcgi://web:9000]":     "only HTTP",
		"[web:80 weight=3]":        "membership.static",
		"[{host: a, http: 1}]":     "membership.static",
		"[a:1, http://a:1]":        "listed twice",
		"[a:1, https://a:1]":       "defined twice",
		"[a:443]":                  "warning f:1:45: Jetway sends plain HTTP",
		"[]":                       "warning f:1:12: app/worker will have no members",
	} {
		wantMessage(t, file(members), want)
	}
	wantMessage(t, file("[a:1]")+"\nmembership: {static: [{id: x, domain: app, host: a, http: 1}]}", "defined twice, first at line 2")
	wantMessage(t, "services: {defaults: {members: a:1}, app: {hosts: a.test}}", `"members" is not allowed in defaults`)
	wantMessage(t, "services: {app: {hosts: a.test}}", `key "members" is missing`)
	wantMessage(t, "services: {a: {hosts: a.test, members: a:1}, b: {hosts: b.test, members: a:1}}", "expected domains: [a] in place of these members")
	wantMessage(t, "services: {a: {hosts: a.test, members: a:1, domains: {p: {members: p:1, tenant_range: none}}}, b: {hosts: b.test, members: p:1}}", `expected domains: {p: {tenant_range: "*"}} in place`)
	wantMessage(t, "services: {a: {hosts: a.test, members: a:1, domains: {p: {members: p:1, tenant_range: none}}}, b: {hosts: b.test, members: a:1}}", `expected domains: {a: {tenant_range: "*"}} in place`)
}

func TestDomainsOfServices(t *testing.T) {
	harness.SingleGoroutine(t)
	harness.Thorough(t)
	f := func(services, want string) {
		t.Helper()
		if got := placesText(parseShort(t, "services: {"+services+"}")); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	const web = "web: {hosts: w.test, members: a:1, domains: {jet: {tenants: [acme], members: b:1}}}"
	const ofWeb = "web web/worker * [] a:1; web jet/worker none [acme] b:1"
	f(web, ofWeb)
	f("web: {hosts: w.test, members: a:1, domains: {next: {members: b:1}}}", "web web/worker * [] a:1; web next/worker none [] b:1")
	f(`web: {hosts: w.test, members: a:1, domains: {next: {members: b:1, tenant_range: "*"}}}`, "web web/worker none [] a:1; web next/worker * [] b:1")
	f("web: {domains: {d: {members: a:1, sub_domains: {worker: {hosts: w.test}, mgt: {hosts: m.test}, job: {hosts: j.test, members: b:1}}}}}, api: {hosts: a.test, domains: [web]}",
		"web d/worker * [] a:1; web d/mgt * [] a:1; web d/job * [] b:1; api d/worker of api * [] a:1")
	const ofAPI = "api web/worker of api * [] a:1; api jet/worker of api none [acme] b:1"
	for _, domains := range []string{"[web]", "web", "[web, jet]", "{web: {}, jet: {}}", "{web: {}, jet: {balance: random}}"} {
		api := "api: {hosts: a.test, domains: " + domains + "}"
		f(web+", "+api, ofWeb+"; "+ofAPI)
		f(api+", "+web, ofAPI+"; "+ofWeb)
	}
	f(web+", blog: {hosts: b.test, domains: {web: {}}}", ofWeb+"; blog web/worker of blog * [] a:1")
	f(web+`, blog: {hosts: b.test, domains: {jet: {tenant_range: "*"}}}`, ofWeb+"; blog jet/worker of blog * [] b:1")
	f("web: {hosts: w.test, domains: {d: {}, login: {hosts: l.test}, new: {hosts: []}}, rules: [{path: /n, domain: new}]}, api: {hosts: a.test, domains: web}",
		"web d/worker * []; web login/worker * []; web new/worker * []; api d/worker of api * []; api new/worker of api * []")
	for _, list := range []string{`"${OF:-web}"`, `["${OF:-web}"]`} {
		f(web+", api: {hosts: a.test, domains: "+list+"}", ofWeb+"; "+ofAPI)
	}
	// A private domain can have one more host.
	const api = "api: {hosts: a.test, domains: [web]}"
	f(strings.Replace(web, "tenants:", "hosts: [w.test, acme.test], tenants:", 1)+", "+api, ofWeb+"; "+ofAPI)
	wantMessage(t, "services: {"+strings.Replace(web, "tenants:", "hosts: acme.test, tenants:", 1)+", "+api+"}", `service "api" does not get domain "jet"`)
	wantMessage(t, "services: {batch: {hosts: b.test, domains: {jet: {tenants: [zed]}}}, "+web+", "+api+"}", `expected service "web" above this one`)
	// With different sub-domains, services share nothing, as in earlier releases.
	f("web: {hosts: w.test, domains: {d: {tenants: [acme]}}}, api: {hosts: a.test, domains: {d: {sub_domains: {api: {}}}}}", "web d/worker none [acme]; api d/api * []")

	for api, want := range map[string]string{
		"domains: [wep]":       `no other service and no domain is called "wep"; expected "web"`,
		"domains: [api]":       `no other service and no domain is called "api"`,
		`domains: "${OF}"`:     `variable "OF" is not set`,
		"domains: [{jet: {}}]": `in the list "domains"`,
		"domains: []":          `instead of the section "domains"`,
		"domains: [c]}, c: {hosts: c.test, domains: [web]": "which takes its own from",
		"domains: [c]}, c: {hosts: c.test, domains: [api]": "which takes its own from",
	} {
		wantMessage(t, "services: {"+web+", api: {hosts: a.test, "+api+"}}", want)
	}
}

// TestKeysOfSharedDomains: what describes the members counts for all services, and so do the keys on a domain. Those on a service are its own.
func TestKeysOfSharedDomains(t *testing.T) {
	harness.Thorough(t)
	const text = `services:
  api: {hosts: a.test, domains: [web], member_capacity: 2, health: {interval: 7s}, timeouts: {total: 5s}}
  web:
    hosts: w.test
    compress: on
    health: {type: http, path: /up}
    autoscale: {dry_run: true}
    domains:
      shared: {members: a:1}
      jet: {members: b:1, tenants: [acme], allow_from: [10.0.0.0/8]}
`
	c, got := parseShort(t, text), ""
	for _, cl := range c.Clusters {
		got += fmt.Sprintln(cl.Service, cl.Key, cl.MemberCapacity, cl.Health.Interval, cl.Health.Path, cl.Elastic, cl.AllowFrom, time.Duration(cl.Timeouts.Total), c.filters[cl.Key].Compress != nil)
	}
	if want := `api shared/worker 2 7s /up true [] 5s false
api jet/worker 2 7s /up true [10.0.0.0/8] 5s false
web shared/worker 2 7s /up true [] 0s true
web jet/worker 2 7s /up true [10.0.0.0/8] 0s true
`; got != want || len(c.Autoscale.Clusters) != 2 {
		t.Errorf("got %d scaled clusters and\n%s", len(c.Autoscale.Clusters), got)
	}
	wantMessage(t, strings.Replace(text, "path: /up", "path: /up, interval: 8s", 1), `services "api" and "web" share the members of shared/worker, but differ in "health.interval"`)
	// The other service must not open what the first one guards.
	wantMessage(t, strings.Replace(text, "compress: on", "rules: [{path_prefix: /admin, respond: {status: 403}}]", 1), "a.test/admin")
}

// TestOwnSectionForSharedDomain: a service that changes one key of a section keeps the other keys that the domain has there.
func TestOwnSectionForSharedDomain(t *testing.T) {
	harness.Thorough(t)
	parse := func(domain, own string) *Config {
		t.Helper()
		return parseShort(t, "services: {web: {hosts: w.test, domains: {d: {members: a:1, "+domain+"}}}, api: {hosts: a.test, domains: {d: {"+own+"}}}}")
	}
	f := func(domain, own, sameAs string) {
		t.Helper()
		got, want := parse(domain, own), parse("", sameAs)
		a, b := got.Clusters[1], want.Clusters[1]
		if !reflect.DeepEqual(a, b) || !reflect.DeepEqual(got.filters[a.Key], want.filters[b.Key]) {
			t.Errorf("%s with %s is not the same as %s", domain, own, sameAs)
		}
	}
	f("timeouts: {connect: 3s, total: 1m}", "timeouts: {total: 5m}", "timeouts: {connect: 3s, total: 5m}")
	f("limits: {tenant_rate: 5}", "limits: {body: 1GiB}", "limits: {tenant_rate: 5, body: 1GiB}")
	f("request_headers: {remove: [X-Debug], X-A: a}", "request_headers: {x_a: b}", "request_headers: {remove: [X-Debug], x_a: b}")
	f("response_headers: {X-Frame-Options: DENY}", "response_headers: {X-A: a}", "response_headers: {X-Frame-Options: DENY, X-A: a}")
	f("cache: 1m", "cache: {max_body: 1MiB}", "cache: {ttl: 1m, max_body: 1MiB}")
	f("cache: 1m", "cache: off", "cache: off")
	// Its own login or authority must not get weaker by the keys of the other one.
	f("basic_auth: {users: ['ann:{SHA}x']}", "basic_auth: api.users", "basic_auth: api.users")
	f("forward_auth: {url: 'http://a.test', cache: 1m}", "forward_auth: 'http://b.test'", "forward_auth: 'http://b.test'")
	f("member_tls: {insecure: true}", "member_tls: {ca_file: ca.pem}", "member_tls: {ca_file: ca.pem}")
}

// TestGuestTalksLikeOwner: a service that shares members reaches them in the same way, unless it says otherwise.
func TestGuestTalksLikeOwner(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	file := func(web, api string) string {
		return "services: {web: {hosts: w.test, members: a:1, " + web + "}, api: {hosts: a.test, domains: [web], " + api + "}}"
	}
	f := func(api, want string) {
		t.Helper()
		cl := parseShort(t, file("member_protocol: h2, member_tls: {server_name: in.test}, affinity: {mode: route}", api)).Clusters[1]
		if got := fmt.Sprint(cl.MemberProtocol, " ", cl.MemberTLS.ServerName, " ", cl.MemberTLS.HostAsSNI, " ", cl.Affinity.Mode); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("", "h2 in.test false route")
	f("member_protocol: http/1.1, member_tls: {sni: host}, affinity: {mode: cookie}", "http/1.1 in.test true cookie")
	f("member_tls: {server_name: api.test}", "h2 api.test false route")
	wantMessage(t, file("sharing: fair", "sharing: off"), `differ in "sharing"`)
	if cl := parseShort(t, file("tenant_members: 2, member_tls: {insecure: true}", "")).Clusters[1]; cl.TenantMembers != 2 || !cl.MemberTLS.Insecure {
		t.Errorf("the guest has tenant_members %d and %+v", cl.TenantMembers, cl.MemberTLS)
	}
	if parseShort(t, file("member_tls: {insecure: true}", "member_tls: {ca_file: ca.pem}")).Clusters[1].MemberTLS.Insecure {
		t.Error("a guest with its own authority verifies nothing")
	}
	wantMessage(t, file("member_protocol: h2", "member_keep_alive: false"), "member_keep_alive is false")
	wantMessage(t, file("", "member_protocol: h2, health: {type: grpc}"), "type grpc needs HTTP/2")

	c := parseShort(t, "services: {api: {hosts: a.test, domains: {web: {balance: random}}}, web: {hosts: w.test, domains: {web: {}}}}")
	if web := c.Clusters[1]; web.Key.IsGuest() || web.Balance == "random" {
		t.Errorf("the service with the name of the domain is %s, with %s", web.Key.WithGuest(), web.Balance)
	}
}

func TestOneNameForOtherServers(t *testing.T) {
	const web = "services: {web: {hosts: w.test, members: a:1, domains: {next: {members: a:2}}}, "
	wantMessage(t, web+"shop: {hosts: s.test, members: b:1, domains: {next: {members: b:2}}}}", `services "web" and "shop" list different members for next/worker`)
	wantMessage(t, web+"next: {hosts: s.test, members: b:1}}", `services "web" and "next" list different members`)
	parseShort(t, web+"shop: {hosts: s.test, members: b:1, domains: {next: {members: a:2}}}}")
}

func TestGuardsOfSharedDomains(t *testing.T) {
	const inside, login = "allow_from: [10.0.0.0/8]", "forward_auth: {url: http://login.test}"
	f := func(web, api, want string) {
		t.Helper()
		c, err := Parse("f", []byte("services: {web: {members: a:1, "+web+"}, api: {"+api+"}}"), nil)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(len(c.Warnings), " warnings ", c.Warnings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
	const web, api, none = "hosts: w.test, ", "hosts: a.test, domains: [web], ", "0 warnings"
	// A key on the domain must not take the place of what the other service has said for itself.
	f(web+"domains: {web: {allow_from: [0.0.0.0/0]}}", api+inside, `this allow_from of service "api" would not count in domain "web"`)
	f(web+"domains: {web: {sub_domains: {worker: {forward_auth: off}}}}", api+login, `this forward_auth of service "api" would not count`)
	f(web+"domains: {web: {sub_domains: {worker: {allow_from: []}}}}", "hosts: a.test, domains: {web: {"+inside+"}}", "would not count")
	f(web+"domains: {web: {"+inside+"}}", api+inside, none)
	f(web+"domains: {web: {allow_from: []}}", "hosts: a.test, allow_from: [11.0.0.0/8], domains: {web: {"+inside+"}}", none)

	// What one service guards is open through the other.
	f(web+inside, api, `"w.test" guards its members with allow_from, but a.test/ leads there without it`)
	f(web+login, "hosts: a.test/v1, domains: [web]", "the path /v1 of its members with forward_auth, but a.test/v1 leads")
	f(web, "hosts: a.test/admin, domains: [web], "+login, "the path /admin of its members with forward_auth, but w.test/admin leads")
	f(web, "hosts: w.test/admin, domains: [web], "+login, none)
	f(web+login, "hosts: w.test/api, domains: [web]", "1 warnings")
	f(web+login, api+login, none)
	f(web+login, api+"forward_auth: off", none)
	f(web+inside, api+"allow_from: []", none)
}

func TestServicesShareMembers(t *testing.T) {
	c := parseShort(t, `services:
  web: {hosts: w.test, members: 10.0.0.1:80, health: {type: tcp}, domains: {canary: {members: 10.0.0.2:80, hosts: []}}, rules: [{path_prefix: /new, domain: canary}]}
  api: {hosts: a.test, domains: [web], rules: [{path_prefix: /new, domain: canary}]}
`)
	routing, err := c.RoutingConfig(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	router, err := balancer.NewRouter(routing, balancer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	router.SetMembers(c.StaticMembers)
	route := func(host string, rule *balancer.Rule) *balancer.Cluster {
		var d balancer.RoutingDecision
		if result := router.Table().Route(&balancer.Request{Host: []byte(host), Path: []byte("/"), PublicPort: 8280, Rule: rule}, &d); result != balancer.OK {
			t.Fatal(host, result)
		}
		return d.Cluster
	}
	web, api := route("w.test", nil), route("a.test", nil)
	web.BeginRequest(time.Now())
	api.BeginRequest(time.Now())
	api.EndRequest(200)
	api.BeginRequest(time.Now())
	if web.Upstreams[0] != api.Upstreams[0] || web.State.InFlight.Load() != 1 || web.State.AllInFlight() != 2 || len(router.Table().Checks()) != 2 {
		t.Errorf("in flight: %d of %d; checks: %d", web.State.InFlight.Load(), web.State.AllInFlight(), len(router.Table().Checks()))
	}
	if c := route("a.test", &balancer.Rule{Split: balancer.Split{{Domain: "canary", Weight: 1}}}).Config; c.Service != "api" || c.Key.Domain != "canary" {
		t.Errorf("a rule of api leads to %s of %s", c.Key, c.Service)
	}
	// If the other service defines the domain, each keeps its counters and the requests that wait.
	swapped := routing
	swapped.Clusters = slices.Clone(routing.Clusters)
	for i := range swapped.Clusters {
		if cl := &swapped.Clusters[i]; cl.Key.IsGuest() {
			cl.Key = cl.Key.Pool()
		} else {
			cl.Key = cl.Key.For(cl.Service)
		}
	}
	router.Configure(swapped)
	for _, old := range []*balancer.Cluster{web, api} {
		d := balancer.RoutingDecision{Cluster: old}
		if result := router.Table().UpdateDecision(&balancer.Request{PublicPort: 8280}, &d); result != balancer.OK || d.Cluster.State != old.State || d.Cluster.Config.Service != old.Config.Service {
			t.Errorf("a request of %s gets %v in %s", old.Config.Service, result, d.Cluster.Config.Service)
		}
	}
	routing.Clusters = routing.Clusters[:2]
	router.Configure(routing)
	if s := route("w.test", nil).State; s != web.State || s.LoadTotals(time.Now()).Ended != 1 {
		t.Errorf("without the guest, the pool has the totals %+v", s.LoadTotals(time.Now()))
	}
}

// TestOwnAuthorityOnSharedDomain: a service with its own ca_file verifies, wherever the other one says that it does not.
func TestOwnAuthorityOnSharedDomain(t *testing.T) {
	harness.Thorough(t)
	const insecure, authority = "member_tls: {insecure: true}", "member_tls: {ca_file: ca.pem}"
	f := func(domain, api string, want bool) {
		t.Helper()
		c := parseShort(t, "services: {web: {hosts: w.test, domains: {d: {members: a:1, "+domain+"}}}, api: {hosts: a.test, "+api+"}}")
		if got := c.Clusters[1].MemberTLS.Insecure; got != want || !c.Clusters[0].MemberTLS.Insecure {
			t.Errorf("%s with %s: insecure is %v", domain, api, got)
		}
	}
	f(insecure, "domains: [web], "+authority, false)
	f("sub_domains: {worker: {"+insecure+"}}", "domains: {d: {"+authority+"}}", false)
	f(insecure, "domains: {d: {sub_domains: {worker: {"+authority+"}}}}", false)
	f(insecure, "member_tls: {insecure: true}, domains: {d: {sub_domains: {worker: {"+authority+"}}}}", true)
	f(insecure, "domains: [web]", true)
	f(insecure, "domains: [web], member_tls: {ca_file: ca.pem, insecure: true}", true)
	f("member_tls: {ca_file: ca.pem, insecure: true}", "domains: [web]", true)
}

// TestRefusalOnSharedDomain: the redirect of a domain must not silently take the place of the response of another service.
func TestRefusalOnSharedDomain(t *testing.T) {
	harness.Thorough(t)
	file := func(domain, own string) string {
		return "services: {web: {hosts: w.test, domains: {d: {members: a:1, " + domain + "}}}, api: {hosts: a.test, respond: 403, domains: {d: {" + own + "}}}}"
	}
	f := func(domain, own string) {
		t.Helper()
		c := parseShort(t, file(domain, own))
		if got := c.filters[c.Clusters[1].Key]; !got.Refuses() || got.Redirect != nil {
			t.Errorf("%s with %s: the refusal is lost", domain, own)
		}
	}
	const redirect = "redirect_to: 'https://x.test'"
	f(redirect, "redirect_to: off")
	f(redirect, "respond: 403")
	f("redirect_to: off", "")
	if c := parseShort(t, file("", redirect)); c.filters[c.Clusters[1].Key].Redirect == nil {
		t.Error("the service lacks its own redirect")
	}
	wantMessage(t, file(redirect, ""), `this respond of service "api" would not count`)
	wantMessage(t, file("sub_domains: {worker: {"+redirect+"}}", "respond: 403"), `this respond of service "api" would not count`)
}

// TestOwnSubDomainsOfSharedDomain: they do not get the keys of the other ones, so check names the changes of headers that end.
func TestOwnSubDomainsOfSharedDomain(t *testing.T) {
	harness.Thorough(t)
	const remove = "request_headers: {remove: [X-Debug]}"
	file := func(own string) string {
		return "services: {web: {hosts: w.test, response_headers: {X-W: w}, domains: {d: {sub_domains: {worker: {members: a:1, " + remove + "}}}}}, " +
			"api: {hosts: a.test, domains: {d: {sub_domains: {worker: {" + own + "}}}}}}"
	}
	f := func(own string) {
		t.Helper()
		c := parseShort(t, file(own))
		for _, text := range [][]byte{[]byte(file(own)), c.EffectiveYAML(), c.ShortYAML()} {
			if again, _ := Parse("f", text, nil); strings.Contains(fmt.Sprint(again.Warnings), "headers") {
				t.Errorf("%s: %v", own, again.Warnings)
			}
		}
	}
	f(remove)
	f("request_headers: {remove: [X-Debug], X-A: a}")
	f("request_headers: {}")
	f("request_headers: {remove: [x-debug]}")
	f("request_headers: {X-Debug: a}")
	wantMessage(t, file("request_headers: {remove: [X-A]}"), `so it does not get the request_headers at line 1`)
	wantMessage(t, file("request_headers: {add: {X-Debug: a}}"), `so it does not get the request_headers at line 1`)
	wantMessage(t, file("balance: random"), `so it does not get the request_headers at line 1`)
	wantMessage(t, file("request_headers: {X-A: a}"), `so it does not get the request_headers at line 1`)
}

// TestRulesOfSharedDomain: check names a rule that lets requests pass a guard of another service.
func TestRulesOfSharedDomain(t *testing.T) {
	harness.Thorough(t)
	file := func(domain, api string) string {
		return "services: {web: {hosts: w.test, domains: {d: {members: a:1, " + domain + "}}}, api: {hosts: a.test, " + api + "}}"
	}
	f := func(domain, api string) {
		t.Helper()
		c, err := Parse("f", []byte(file(domain, api)), nil)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(fmt.Sprint(c.Warnings), "this rule also") {
			t.Errorf("%s with %s: %v", domain, api, c.Warnings)
		}
	}
	const login, open = "forward_auth: 'http://l.test/'", "rules: [{path_prefix: /p, forward_auth: off}]"
	f(open, "domains: [web]")
	f(login+", "+open, "domains: [web]") // the login is that of the domain
	f(open, login+", domains: {d: {rules: []}}")
	f(open, login+", domains: {d: {"+open+"}}")
	f(login+", "+open, login+", domains: {d: {"+open+"}}")
	f("rules: [{path_prefix: /p, respond: 404}]", "respond: 403, domains: [web]")
	f("rules: [{path_prefix: /p, "+login+"}]", login+", domains: [web]")
	wantMessage(t, file("rules: [{path_prefix: /p, forward_auth: 'http://other.test/'}]", login+", domains: [web]"), `this rule also lifts the forward_auth`)
	wantMessage(t, file(open, login+", domains: [web]"), `this rule also lifts the forward_auth of service "api"`)
	wantMessage(t, file("sub_domains: {worker: {"+open+"}}", "domains: {d: {"+login+"}}"), `this rule also lifts the forward_auth`)
	wantMessage(t, file("rules: [{path: /p, redirect_to: 'https://x.test'}]", "respond: 403, domains: [web]"), `this rule also lifts the respond`)
}
