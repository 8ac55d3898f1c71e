package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/proxy/filter"
	"jetway/test/harness"
)

func parseApp(t *testing.T, service string) *Config {
	t.Helper()
	c, err := Parse("f", []byte(`loadbalancer: {listeners: [{address: ":8080"}]}
membership: {exec: [{command: ["true"]}]}
services:
  app: {hosts: [a.test], `+strings.ReplaceAll(service, "LOGIN", `forward_auth: "http://127.0.0.1:1/"`)+"}\n"), nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestRuleLeadsAroundLogin(t *testing.T) {
	f := func(rule, other string, warns bool) {
		t.Helper()
		c := parseApp(t, `rules: [{`+rule+`}], domains: {old: {LOGIN}, new: {tenant_range: none, `+other+`}}`)
		if got := fmt.Sprint(c.Warnings); strings.Contains(got, "from old/worker, which has forward_auth, to new/worker, which does not") != warns {
			t.Errorf("{%s} to {%s}: %s", rule, other, got)
		}
	}
	f("split: {old: 9, new: 1}", "", true)
	f("path: /a, domain: new", "", true)
	f("path: /a, domain: new", "LOGIN", false)
	f("path: /a, domain: new", "forward_auth: off", false)
	f("path: /a, domain: new, forward_auth: off", "", false)
}

func TestRuleLeavesGuardedDomain(t *testing.T) {
	f := func(web, sec, rule string, warns bool) {
		t.Helper()
		c := parseApp(t, `rules: [{path_prefix: /a, domain: sec}, {path: /n, domain: new, respond: 200}, {path_prefix: /a/b, `+rule+`}],
    domains: {web: {`+web+`}, sec: {hosts: [], `+sec+`}, new: {hosts: []}}`)
		if got := fmt.Sprint(c.Warnings); strings.Contains(got, "do not get the domain") != warns && web == "" || web != "" && strings.Contains(got, "target of this redirect") != warns {
			t.Errorf("{%s} below {%s}: %s", rule, sec, got)
		}
	}
	f("", "LOGIN", "domain: new", true)
	f("", "LOGIN", "split: {sec: 1, new: 1}", true)
	f("", "LOGIN", "domain: new, forward_auth: off", false)
	f("", "LOGIN", "domain: web", false)
	f("", "LOGIN", "domain: sec", false)
	f("", "respond: 403", "cache: true", false)
	f("respond: 403", "", "redirect_to: /a/b", true)
	f("respond: 403", "", "redirect_to: /a/b, respond: off", false)
	f("respond: 403", "", "redirect_to: /c", false)
}

// TestCostOfRules counts allocations, which follow the time but do not depend on the machine.
func TestCostOfRules(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	cost := func(rule string, rules, domains int) float64 {
		text := "domains: {d: {}, own: {tenants: [own]}"
		for i := range domains {
			text += fmt.Sprintf(", d%d: {tenants: [t%d]}", i, i)
		}
		text += "}, rules: ["
		for i := range rules {
			text += "{" + strings.ReplaceAll(rule, "#", fmt.Sprint(i)) + "},"
		}
		return testing.AllocsPerRun(1, func() {
			if _, err := parseApp(t, text+"]").NewFilters(filter.NewSet(zerolog.Nop())); err != nil {
				t.Fatal(err)
			}
		})
	}
	for _, rule := range []string{"path: /old/#, redirect_to: /new/#", "path: /a, query_params: {id: '#'}, LOGIN", "path: /#, domain: d", "path: /#, domain: own, LOGIN"} {
		always := cost(rule, 1, 0)
		one, rules, domains := cost(rule, 100, 0)-always, cost(rule, 400, 0)-always, cost(rule, 1, 30)-always
		if both := cost(rule, 100, 30) - always; rules > 4.5*one || both > 1.2*(one+domains) {
			t.Errorf("{%s}: 100 rules need %g, 400 need %g, 30 domains %g, and 100 rules above them %g", rule, one, rules, domains, both)
		}
	}
}

// TestFileOfManyRules: it is checked and watched once.
func TestFileOfManyRules(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	dir := t.TempDir()
	cost := func(rules int) float64 {
		text := `{loadbalancer: {listeners: [{address: ":80"}]}, services: {app: {hosts: [a.test], respond: 200, rules: [`
		for i := range rules {
			text += fmt.Sprintf("{path: /%d, basic_auth: users},", i)
		}
		var users strings.Builder
		for i := range 2000 {
			fmt.Fprintf(&users, "user%d:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n", i)
		}
		if err := errors.Join(os.WriteFile(filepath.Join(dir, "f"), []byte(text+"]}}}"), 0o600), os.WriteFile(filepath.Join(dir, "users"), []byte(users.String()), 0o600)); err != nil {
			t.Fatal(err)
		}
		return testing.AllocsPerRun(1, func() {
			if c, err := Load(filepath.Join(dir, "f")); err != nil || len(c.AllFiles()) != 2 {
				t.Fatal(err, c)
			}
		})
	}
	if one, many := cost(1), cost(20); many > 2*one {
		t.Errorf("one rule needs %g allocations, and 20 need %g", one, many)
	}
}

func TestRuleInheritsRewrite(t *testing.T) {
	for rule, warns := range map[string]bool{
		"path_prefix: /up, limits: {body: 1GiB}":                     true,
		"path_prefix: /up, split: {d: 1, e: 1}":                      true,
		"path_prefix: /up, url_rewrite: {replace_prefix_match: /up}": false,
		"path_prefix: /up, url_rewrite: off":                         false,
		"path_prefix: /up, respond: 404":                             false,
		"path: /up, limits: {body: 1GiB}":                            false,
	} {
		c := parseApp(t, `url_rewrite: {replace_prefix_match: /v1}, domains: {d: {}, e: {hosts: []}}, rules: [{path_prefix: /e, domain: e}, {`+rule+`}]`)
		if got := fmt.Sprint(c.Warnings); strings.Contains(got, "whole path_prefix") != warns || warns && !strings.Contains(got, "/v1/x for both /up/x and /x") {
			t.Errorf("{%s}: %s", rule, got)
		}
	}
}

func TestSubDomainOfRuleLacksGuard(t *testing.T) {
	f := func(domain, guarded, other string, warns bool) {
		t.Helper()
		c := parseApp(t, `rules: [{path_prefix: /admin, sub_domain: mgt}], domains: {old: {sub_domains: {worker: {}, mgt: {hosts: [], `+other+`}}},
    new: {tenant_range: none, sub_domains: {worker: {}, mgt: {hosts: [], `+guarded+`}}, `+domain+`}}`)
		if got := fmt.Sprint(c.Warnings); strings.Contains(got, "and others to old/mgt") != warns {
			t.Errorf("{%s} beside {%s}: %s", guarded, other, got)
		}
	}
	f("", "LOGIN", "", true)
	f("", "LOGIN", "forward_auth: off", false)
	f("", "allow_from: [10.0.0.0/8]", "", true)
	f("", "allow_from: [10.0.0.0/8]", "allow_from: []", false)
	f("allow_from: [10.0.0.0/8]", "", "", false)
	f("LOGIN", "", "", false)
	f("", "LOGIN", "respond: 404", false)
}

func TestAllUnguardedDomainsAreNamed(t *testing.T) {
	f := func(keys, want string) {
		t.Helper()
		if got := parseApp(t, keys).Warnings; len(got) != 1 || !strings.HasSuffix(got[0].Message, want) {
			t.Errorf("%v, want %s", got, want)
		}
	}
	twins := func(names ...string) string {
		keys := `rules: [{path_prefix: /admin, sub_domain: mgt}], domains: {d: {sub_domains: {worker: {}, mgt: {hosts: [], LOGIN}}}`
		for _, name := range names {
			keys += ", " + name + ": {tenant_range: none, sub_domains: {worker: {}, mgt: {hosts: []}}}"
		}
		return keys + "}"
	}
	f(twins("e"), "others to e/mgt, which does not")
	f(twins("e", "f", "g"), "others to e/mgt, which does not (the same for f/mgt, g/mgt)")
	f(twins("e", "f", "g", "h", "i", "j", "k", "l"), "(the same for f/mgt, g/mgt, h/mgt, i/mgt, j/mgt and 2 more)")
	f(`rules: [{path_prefix: /a, split: {e: 1, f: 1}}], domains: {d: {LOGIN}, e: {hosts: []}, f: {hosts: []}}`, "to e/worker, which does not (the same for f/worker)")
}
