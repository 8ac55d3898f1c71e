package diff

import (
	"strings"
	"testing"

	"jetway/app/config"
	"jetway/proxy"
	"jetway/tenant"
)

func TestLosses(t *testing.T) {
	side := func(keys string) *Side {
		t.Helper()
		if !strings.Contains(keys, "domains:") {
			keys += ", domains: {d: {}}"
		}
		keys, other, _ := strings.Cut(keys, " BESIDE ")
		c, err := config.Parse("f", []byte(`{loadbalancer: {listeners: [{address: ":80"}]}, membership: {exec: [{command: ["true"]}]},
tenants: {identify: [{host: "{tenant}.a.test"}], directory: {file: t.csv}},
services: {app: {hosts: ["*.a.test"], `+strings.ReplaceAll(keys, "URL", `"http://127.0.0.1:1/"`)+`}, `+other+`}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1, Hosts: "acme.test=acme.a.test"}, {Name: "bank", ID: 2}}, nil)
		s, err := NewSide(c, list)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	f := func(before, after string, want ...string) {
		t.Helper()
		got := Compare(side(before), side(after)).Losses
		for i := range max(len(got), len(want)) {
			if len(got) != len(want) || !strings.Contains(got[i]+"$", want[i]) {
				t.Errorf("from %s to %s: %q, want %q", before, after, got, want)
				return
			}
		}
	}
	const none, admin = "cache: off", "{path_prefix: /admin, forward_auth: URL}"
	f(none, "forward_auth: URL, rules: ["+admin+"]")
	f("forward_auth: URL", "forward_auth: 'http://127.0.0.1:2/'", "d/worker: forward_auth has changed")
	f("rules: ["+admin+"]", "rules: [{path_prefix: /admin, forward_auth: 'http://127.0.0.1:2/'}]", "rule for path_prefix /admin has changed")
	const moved = "{path: /v1/admin, forward_auth: URL, url_rewrite: {replace_full_path: /admin}}, {path: /admin, respond: 404}"
	f("rules: ["+moved+"]", "rules: ["+moved+", {path_prefix: /v2, url_rewrite: {replace_prefix_match: /}}]")
	const inner = "url_rewrite: {replace_prefix_match: /v1}, rules: [{path: /admin, forward_auth: URL}"
	f(inner+"]", inner+", {path_prefix: /all, url_rewrite: {replace_prefix_match: /}}]", "members now get /v1/admin without forward_auth, for *.a.test/all/v1/admin")
	f("rules: [{query_params: {p: a}, forward_auth: URL}]", "rules: [{query_params: {p: b}, forward_auth: URL}]", "of the rule for query_params p no longer")
	f("rules: ["+admin+"]", "rules: ["+admin+", {path: /b}]")
	f("rules: [{path_prefix: /a}]", "rules: [{path_regex: git, respond: 404}, {path_prefix: /a}]")
	f("forward_auth: URL", none, "d/worker: forward_auth no longer keeps clients out")
	f("rules: ["+admin+"]", "forward_auth: URL")
	const slash, bare = "rules: [{path: /a/, forward_auth: URL}", "rules: [{path: /a, forward_auth: URL}"
	f(slash+"]", bare+"]") // a guard takes both
	f(bare+", {path_prefix: /a}]", slash+", {path_prefix: /a}]")
	f(slash+"]", bare+", {path: /a/, forward_auth: off}]", "of the rule for path /a/ no longer", "the rule for path /a/ now lets clients in")
	f(slash+"]", "rules: [{path: /a, forward_auth: 'http://127.0.0.1:2/'}]", "rule for path /a/ has changed")
	f(slash+"]", "rules: [{path: /a, methods: [GET], forward_auth: URL}]", "of the rule for path /a/ no longer")
	const wider = ", {path_prefix: /, forward_auth: 'http://127.0.0.1:2/'}]"
	f(slash+wider, bare+wider, "the rule for path /a now lets clients in")
	f(slash+"]", "rules: [{path: /a}]", "of the rule for path /a/ no longer")
	f("rules: ["+admin+"]", none, "the forward_auth of the rule for path_prefix /admin no longer")
	f("rules: ["+admin+"]", "rules: ["+admin+", {path: /admin/a}]")
	f("rules: ["+admin+", {path: /admin/a}]", "rules: ["+admin+"]")
	f("rules: ["+admin+"]", "rules: ["+admin+", {path: /admin/a, forward_auth: off}]", "the rule for path /admin/a now lets clients in without forward_auth")
	f("forward_auth: URL", "forward_auth: URL, rules: [{path: /a, forward_auth: off}]", "the rule for path /a now lets clients in")
	f("domains: {d: {}, e: {tenants: [bank], allow_from: [10.0.0.0/8]}}", none, "from e/worker to d/worker: allow_from no longer")
	const api = "domains: {d: {}} BESIDE api: {hosts: [api.test], domains: [d]"
	f(api+", allow_from: [10.0.0.0/8]}", api+"}", "d/worker of api: allow_from no longer")
	f(none, "forward_auth: {url: URL, tenant_header: X-Org}", "d/worker: requests that only name their tenant are no longer in its bill")
	f(none, "rules: [{path: /a, forward_auth: {url: URL, tenant_header: X-Org}}]", "in the rule for path /a, requests that only name")
	f(none, "member_tls: {insecure: true}, limits: {dry_run: true}", "d/worker: with limits.dry_run", "d/worker: with member_tls.insecure")
	f("member_tls: {insecure: true}, limits: {dry_run: true}", none)
	f("forward_auth: {url: URL, headers: [X-User, X-Role]}", "forward_auth: {url: URL, headers: [x-user]}", "forward_auth has changed", "service app: no login sets the header X-Role")
	f(none, "identify: [{query: t}]", "no longer in their bills: acme, bank$")
	f(none, "domains: {d: {}} BESIDE b: {hosts: [bank.a.test], identify: [{query: t}], domains: {e: {}}}", "no longer in their bills: bank$", "no longer in their bills: bank$")
	f(none, "domains: {d: {}, e: {tenants: [bank], allow_from: [10.0.0.0/8]}}")
	f(none, "domains: {d: {}, e: {tenants: [acme], allow_from: [10.0.0.0/8]}}", "own hosts no longer reach their tenant: acme.test of acme")
}

func TestLostClientCerts(t *testing.T) {
	with := func(address, ca string, required bool, authorities ...string) *Side {
		c, err := config.Parse("f", []byte(`{loadbalancer: {listeners: [{address: "`+address+`"}]}, services: {www: {hosts: [a.test], respond: 200}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		l := &c.Proxy.Listeners[0]
		l.TLS = newLike(l.TLS)
		l.TLS.ClientCAFile, l.TLS.RequireClientCert = ca, required
		return &Side{cfg: c, Authorities: map[string][]string{l.Name: authorities}}
	}
	for want, next := range map[string]*Side{"": with(":443", "a", true), "no longer": with(":443", "a", false),
		"has changed": with(":443", "b", true), "require_client_cert": with(":444", "a", false)} {
		if got := strings.Join(lostClientCerts(with(":443", "a", true), next), ";"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f := func(next *Side, losses int) {
		t.Helper()
		if got := lostClientCerts(with(":443", "a", true, "x", "y"), next); len(got) != losses {
			t.Errorf("%v: %q", next.Authorities, got)
		}
	}
	f(with(":443", "a", true, "x", "z"), 1)
	f(with(":443", "a", true, "y"), 0)
	f(with(":443", "b", true, "y", "x"), 0)
}

func newLike[T any](*T) *T { return new(T) }

func TestLostNetworks(t *testing.T) {
	f := func(old, next, want string) {
		t.Helper()
		parse := func(tenants string) *config.Tenants {
			c, err := config.Parse("f", []byte(`{loadbalancer: {listeners: [{address: ":8080"}]}, membership: {exec: [{command: ["true"]}]},
  services: {app: {hosts: [a.test], domains: {d: {}}}}, tenants: {`+tenants+`}}`), nil)
			if err != nil {
				t.Fatal(err)
			}
			return &c.Tenants
		}
		if got := strings.Join(lostNetworks(parse(old), parse(next)), ""); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, want %q", next, got, want)
		}
	}
	const plan, directory = "plans: {p: {allow_from: [10.0.0.0/8]", `directory: {http: {url: "http://127.0.0.1:1/{tenant}"}`
	f(plan+"}}", "plans: {p: {allow_from: [10.1.0.0/16]}}", "")
	f(plan+"}}", "plans: {p: {allow_from: [10.0.0.0/7]}}", "has changed")
	f(plan+"}}", plan+", allow_from_dry_run: true}}", "no longer keeps clients out")
	f(plan+"}}", "plans: {q: {}}", "no longer keeps clients out")
	f(directory+", settings_column: s}", directory+"}", "without settings_column")
}

// TestLossesOfTenants: they can come from another plan or entry, although no list of networks and no host changes.
func TestLossesOfTenants(t *testing.T) {
	name := "bank"
	side := func(keys, plan, settings string) *Side {
		t.Helper()
		keys, proxies, _ := strings.Cut(keys, " BEHIND ")
		c, err := config.Parse("f", []byte(`{loadbalancer: {listeners: [{address: ":80"}], trusted_proxies: [`+proxies+`]}, services: {app: {hosts: ["*.a.test"], members: [127.0.0.1:1]}},
tenants: {identify: [{host: "{tenant}.a.test"}], directory: {file: t.csv, settings_column: s}, `+keys+`}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		list, err := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1, Hosts: "acme.test=acme.a.test"}, {Name: name, ID: 2, Plan: plan, Settings: settings}}, new(tenant.PlanNumbers))
		if err != nil {
			t.Fatal(err)
		}
		s, err := NewSide(c, list)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	f := func(before, after *Side, want string) {
		t.Helper()
		if got := Compare(before, after).Losses; len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, "")+"$", want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	const plans, own = "plans: {open: {}, closed: {allow_from: [10.0.0.0/8]", "allow_from=10.0.0.0/8"
	open, closed := side(plans+"}}", "open", ""), side(plans+"}}", "closed", "")
	f(open, closed, "")
	f(closed, open, "can let other clients in: bank$")
	f(closed, side(plans+"}}", "open", own), "")
	f(side(plans+"}}", "open", own), open, "can let other clients in: bank$")
	f(closed, side(plans+"}}", "closed", "allow_from=10.0.0.0/7"), "can let other clients in: bank$")
	f(side(plans+", tenants: [acme, listed]}}", "", ""), open, "can let other clients in: acme, listed$")
	f(closed, side("plans: {closed: {}}", "closed", ""), "plan closed: allow_from no longer")
	f(open, side(plans+"}}, own_hosts: {proof: true}", "open", ""), "stop until they are proved")
	refusing, behind := side(plans+"}}, unknown: refuse", "open", ""), side(plans+"}} BEHIND 10.1.0.0/16", "open", "")
	f(open, refusing, "")
	f(refusing, open, "unknown tenants are no longer refused")
	f(open, behind, "trusted_proxies has more")
	f(behind, side(plans+"}} BEHIND 10.0.0.0/8", "open", ""), "trusted_proxies has more")
	f(behind, side(plans+"}} BEHIND 10.1.2.3", "open", ""), "counts as the client")
	f(behind, open, "counts as the client")
	f(behind, behind, "")
	halves := side(plans+"}} BEHIND 10.1.0.0/17, 10.1.128.0/18, 10.1.192.0/18", "open", "")
	f(behind, halves, "")
	f(halves, behind, "")
	f(side(plans+"}} BEHIND 10.1.0.0/17, 10.1.192.0/18", "open", ""), behind, "trusted_proxies has more")
	wrapped := side(plans+"}}", "open", "")
	wrapped.cfg.Proxy.Listeners[0].ProxyProtocol = true
	f(open, wrapped, "with proxy_protocol")
	f(wrapped, open, "without proxy_protocol")
	f(wrapped, wrapped, "")
	two, swapped := side(plans+"}}", "open", ""), side(plans+"}}", "open", "")
	two.cfg.Proxy.Listeners = []proxy.ListenerConfig{{Name: "a", Address: ":80"}, {Name: "b", Address: ":81", ProxyProtocol: true}}
	swapped.cfg.Proxy.Listeners = []proxy.ListenerConfig{{Name: "b", Address: "0.0.0.0:80"}, {Name: "a", Address: "[::]:81", ProxyProtocol: true}}
	f(two, swapped, "")
	local := side(plans+"}}", "open", "")
	local.cfg.Proxy.Listeners[0].ProxyProtocol, local.cfg.Proxy.Listeners[0].Address = true, "127.0.0.1:80"
	local.cfg.Proxy.Listeners[0].Name = wrapped.cfg.Proxy.Listeners[0].Name
	f(local, wrapped, "with proxy_protocol")
	f(wrapped, local, "")
	listed := side(plans+", tenants: [bank]}}", "", "")
	name = "renamed"
	for names, isOpened := range map[string]bool{"bank": true, "bank, renamed": false} {
		got := Compare(listed, side(plans+", tenants: ["+names+"]}}", "", "")).Losses // its former host loses the bill in both
		if strings.Contains(strings.Join(got, ""), "can let other clients in: renamed") != isOpened {
			t.Errorf("the plan lists %s: %q", names, got)
		}
	}
}

func TestLossesOfRoutes(t *testing.T) {
	side := func(defaults string, more ...string) *Side {
		c, err := config.Parse("f", []byte("{ingress: {}, services: {defaults: {"+defaults+"}}, "+strings.Join(more, "")+"}"), nil)
		if err == nil {
			c, err = config.ParseEffective("live", c.ShortYAML())
		}
		if err != nil {
			t.Fatal(err)
		}
		s, err := NewSide(c, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	guarded := side(`allow_from: [10.0.0.0/8], forward_auth: "http://127.0.0.1:1/"`)
	if got := Compare(guarded, side("")).Losses; len(got) != 2 || len(Compare(guarded, guarded).Losses) > 0 {
		t.Errorf("%q", got)
	}
	trusts := func(issuer string) *Side {
		return side("credential: required", `tenants: {directory: {store: true}, identify: [{jwt: {issuer: "https://`+issuer+`", audience: a, claim: org}}]}`)
	}
	if got := Compare(trusts("a.test"), trusts("b.test")).Losses; len(got) != 1 {
		t.Errorf("another issuer: %q", got)
	}
}

func TestRemovedPlanInUse(t *testing.T) {
	side := func(plans string) *Side {
		c, err := config.Parse("f", []byte(`{tenants: {identify: [{host: "{tenant}.a.test"}], directory: {store: true}, plans: {`+plans+`}},
services: {app: {hosts: ["*.a.test"], members: ["127.0.0.1:1"]}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1, Plan: "free"}, {Name: "bank", ID: 2}}, new(tenant.PlanNumbers))
		s, err := NewSide(c, list)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	for plans, want := range map[string]string{"free: {}": "", "Free: {}": "", "starter: {}, unused: {}": "tenant acme: plan free is removed"} {
		got, _, _ := strings.Cut(strings.Join(Compare(side("free: {}, unused: {}"), side(plans)).Remarks, "; "), ", so ")
		if got != want {
			t.Errorf("with %s: %q, want %q", plans, got, want)
		}
	}
}
