package config

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestLoginByHostOfTenant(t *testing.T) {
	for condition, warns := range map[string]bool{"headers: {Host: acme.a.test}": true, "headers: {Host: a.test}": false, "plans: [p]": false,
		`headers_regex: {Host: '^acme\.'}`: true, `headers_regex: {Host: '^x[.]a[.](org|test)$'}`: true, `headers_regex: {Host: '^admin\.corp'}`: false, `headers_regex: {Host: '^a\.test$'}`: false} {
		c, err := loadWith(t, `tenants: {identify: [{host: "{tenant}.a.test"}], directory: {file: tenants.csv}, plans: {p: {tenants: [acme]}}}
services: {app: {hosts: ["*.a.test", a.test], members: ["10.0.0.1:80"], rules: [{basic_auth: users.htpasswd, `+condition+"}]}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(fmt.Sprint(c.Warnings), "any own host") != warns {
			t.Errorf("%s: %v", condition, c.Warnings)
		}
	}
}

func TestRouteByName(t *testing.T) {
	f := func(more, want string) {
		t.Helper()
		c, err := loadWith(t, `tenants: {identify: [{host: "{tenant}.a.test"}, {path: "/t/{tenant}/"}], directory: {file: tenants.csv}}
services: {app: {domains: {web: {members: ["10.0.0.1:80"]}, vip: {tenant_range: "9", members: ["10.0.0.2:80"]}}, `+more+"}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := c.RouteByName("acme"); got != want || c.RouteByName("bolt") != "" {
			t.Errorf("%s: %q", more, got)
		}
	}
	f("hosts: [a.test, a.test/t/acme/reports]", "a.test/t/acme/reports")
	f("hosts: [a.test], rules: [{path_prefix: /t/acme, domain: vip}]", "a rule of service app")
	f(`hosts: ["*.a.test"], rules: [{headers: {Host: acme.a.test}, domain: vip}]`, "a rule of service app")
	f("hosts: [a.test], rules: [{path_prefix: /t/acme, respond: 204}, {path_prefix: /acme, domain: vip}]", "")
}

func TestRenameLosesGuardedHost(t *testing.T) {
	harness.Thorough(t)
	f := func(own, want string) {
		t.Helper()
		c, err := loadWith(t, `tenants: {identify: [{host: "{tenant}.a.test"}, {path: "/t/{tenant}/"}], directory: {file: tenants.csv}}
services: {app: {hosts: ["*.a.test", a.test], members: ["10.0.0.1:80"]}, own: {members: ["10.0.0.2:80"], `+own+"}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := c.GuardedNames().LostBy("acme", "apex"); got != want {
			t.Errorf("%s: it loses the guard of %q", own, got)
		}
	}
	f("hosts: [acme.a.test]", "")
	f("hosts: [acme.a.test], rules: []}, defaults: {basic_auth: users.htpasswd, rules: [{path_prefix: /api, basic_auth: off}]", "own")
	f("hosts: [acme.a.test], rules: [{path_prefix: /a, respond: 403}]}, defaults: {rules: [{path_prefix: /a, basic_auth: users.htpasswd}]", "own")
	f(`hosts: [acme.a.test]}, defaults: {basic_auth: users.htpasswd}, api: {hosts: ["*.a.test/api"], members: ["10.0.0.3:80"], basic_auth: off`, "own")
	f("hosts: [acme.a.test]}, defaults: {basic_auth: users.htpasswd, rules: [{path_prefix: /.git, respond: 404}]", "")
	f("hosts: [acme.a.test], identify: [], basic_auth: users.htpasswd", "")
	f("hosts: [b.test, b.test/t/acme], basic_auth: users.htpasswd", "")
	f(`hosts: [acme.a.test], basic_auth: users.htpasswd}, weak: {hosts: [apex.a.test], members: ["10.0.0.3:80"], allow_from: [10.0.0.0/8]`, "own")
	f("hosts: [acme.a.test], basic_auth: users.htpasswd", "own")
	f("hosts: [acme.a.test/admin], allow_from: [10.0.0.0/8]", "own")
	f("hosts: [a.test/t/acme], basic_auth: users.htpasswd", "own")
	f("hosts: [acme.a.test], rules: [{path_prefix: /admin, respond: 403}]", "own")
	f("hosts: [acme.a.test, apex.a.test], basic_auth: users.htpasswd", "")
	f("hosts: [acme.a.test, apex.a.test], rules: [{headers: {Host: acme.a.test.}, respond: 403}]", "own")
	for expr, want := range map[string]string{`^acme\.a\.test$`: "own", `\bACME\b`: "own", `^(acme|apex)\.`: "", `^(acme|ap.*)\.`: "", `\.a\.test$`: "",
		`^[Aa]c`: "own", `^\Qacme.a.test\E:8080$`: "own", `^bolt`: ""} {
		f("hosts: [acme.a.test, apex.a.test], rules: [{headers_regex: {Host: '"+expr+"'}, respond: 403}]", want)
	}
	for expr, want := range map[string]string{`^/t/acme(/.*)?`: "own", `/t/(acme|bolt)/a`: "own", `/t/ac[^/]+/a`: "own", `/t/[^/]+/a`: "", `/t/(acme|apex)/.*`: "", `/t/.*`: "",
		`^/t/ac`: "own", `^/t/([^/]+me)/\d{3}$`: "own", `^/t/b/.*|^/(t|api)/acme/x`: "own", `^\/t\/acme\/`: "own", `acme.*\.php$`: "own", `\.php$`: "", `^/t/acme/a|^/t/apex/a`: ""} {
		f("hosts: [b.test], rules: [{path_regex: '"+expr+"', respond: 403}]", want)
	}
	f("hosts: [b.test], rules: [{path: /t/acme/a, respond: 403}, {path_regex: '/a$', methods: [PUT], respond: 403}]", "own")
	const atStaging = "headers_regex: {Host: '^staging'}, respond: 403"
	f("hosts: [b.test], rules: [{path: /t/acme/a, respond: 403}, {path_regex: '^/t/[^/]+/a', "+atStaging+"}]", "own")
	f("hosts: [b.test], rules: [{path: /t/acme/a, respond: 403}, {path: /t/apex/a, "+atStaging+"}]", "own")
	f("hosts: [b.test], rules: [{path: /t/acme/a, "+atStaging+"}, {path: /t/apex/a, "+atStaging+"}]", "")
	f("hosts: [b.test], rules: [{path_regex: '(?-i)^/t/acme/A', respond: 403}, {path_regex: '^/t/[^/]+/a$', respond: 403}]", "own")
	f("hosts: [b.test], rules: [{path_regex: '^/t/acme/.*', respond: 403}, {path_regex: '^/t/apex/.*', respond: 403}]", "")
}

// TestRenameBetweenEqualRules: both services have the same settings, but these mean something else.
func TestRenameBetweenEqualRules(t *testing.T) {
	f := func(defaults, app, own, want string) {
		t.Helper()
		c, err := loadWith(t, `tenants: {identify: [{host: "{tenant}.a.test"}], directory: {file: tenants.csv}}
services: {defaults: {`+defaults+`}, app: {hosts: ["*.a.test"], `+app+"}, own: {hosts: [acme.a.test], "+own+"}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := c.GuardedNames().LostBy("acme", "apex"); got != want {
			t.Errorf("%s: it loses the guard of %q", own, got)
		}
	}
	const domain = "domains: {%[1]s: {sub_domains: {worker: {}, mgt: {hosts: [%[1]s.test], allow_from: [10.0.0.0/%[2]d]}}}}"
	f("rules: [{path_prefix: /admin, sub_domain: mgt}]", fmt.Sprintf(domain, "d", 8), fmt.Sprintf(domain, "e", 24), "own")
	const identify = `members: ["10.0.0.1:80"], identify: [{host: "{tenant}.a.test"}, {jwt: {issuer: "https://id.test", audience: %s, claim: org}}]`
	f("credential: required", fmt.Sprintf(identify, "all"), fmt.Sprintf(identify, "few"), "own")
	f("credential: required", fmt.Sprintf(identify, "all"), fmt.Sprintf(identify, "all"), "")
}

func TestCookieWithHostPrefix(t *testing.T) {
	for cookie, warns := range map[string]bool{"name: __Host": false, "name: __Host, path: /a": true, "name: __host, domain: a.test": true, "name: __Hosting, path: /a": false} {
		c, err := loadWith(t, `services: {app: {hosts: [a.test], members: ["10.0.0.1:80"], affinity: {cookie: {`+cookie+"}}}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(fmt.Sprint(c.Warnings), "browsers refuse") != warns {
			t.Errorf("%s: %v", cookie, c.Warnings)
		}
	}
}

func TestGuardKnowsEachWayToNameTenant(t *testing.T) {
	f := func(condition, name string, isOfTenant bool) {
		t.Helper()
		c, err := loadWith(t, `loadbalancer: {trusted_proxies: [10.0.0.9]}
tenants: {identify: [{host: "{tenant}.a.test"}, {header: X-Org}, {query: org}], directory: {file: tenants.csv}}
services: {app: {hosts: ["*.a.test", a.test], members: ["10.0.0.1:80"], rules: [{path_prefix: /admin, respond: 403, `+condition+"}]}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if lost := c.GuardedNames().LostBy(name, "apex"); (lost != "") != isOfTenant || strings.Contains(fmt.Sprint(c.Warnings), "any own host") != isOfTenant {
			t.Errorf("%s: a rename loses the guard of %q; %v", condition, lost, c.Warnings)
		}
	}
	f("headers: {Host: Bücher.a.test}", "xn--bcher-kva", true)
	f("headers: {X-ORG: Acme}", "acme", true)
	f("query_params: {org: acme}", "acme", true)
	f("query_params: {user: acme}, headers: {X-User: acme}", "acme", false)
}
