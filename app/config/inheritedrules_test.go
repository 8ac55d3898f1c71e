package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"jetway/balancer"
)

func parseBelow(inherited, service string) (*Config, error) {
	if !strings.Contains(service, "domains:") {
		service += ", domains: {d: {}}"
	}
	return Parse("f", []byte(strings.ReplaceAll(`loadbalancer: {listeners: [{address: ":8080"}]}
membership: {exec: [{command: ["true"]}]}
services:
  defaults: {rules: [`+inherited+`]}
  app: {hosts: [a.test], `+service+"}\n", "LOGIN", `forward_auth: "http://127.0.0.1:1/"`)), nil)
}

// TestGuardsOfRulesAbove also checks that the printed file means the same.
func TestGuardsOfRulesAbove(t *testing.T) {
	f := func(inherited, service string, want int) {
		t.Helper()
		c, err := parseBelow(inherited, service)
		if err != nil {
			t.Fatal(err)
		}
		id, got := balancer.ClusterID{Domain: "d", SubDomain: "worker"}, 0
		for _, r := range c.filters[id].Rules {
			if got += min(r.Inherited, 1); r.Inherited > 0 && r.Filters.Cache != nil {
				t.Errorf("%s below %s inherits other settings than guards", service, inherited)
			}
		}
		if got != want || len(c.Warnings) > 0 {
			t.Errorf("%s below %s inherits %d rules, want %d; %v", service, inherited, got, want, c.Warnings)
		}
		for _, text := range [][]byte{c.EffectiveYAML(), c.ShortYAML()} {
			again, err := Parse("f", text, nil)
			if err != nil || !reflect.DeepEqual(again.FilterTexts()(id), c.FilterTexts()(id)) {
				t.Errorf("%v: this is another configuration:\n%s", err, text)
			}
		}
	}
	const admin, own = "{path_prefix: /admin, cache: true, LOGIN}", "rules: [{path: /old, redirect_to: /new}]"
	f(admin, own, 1)
	f(admin, "rules: []", 1)
	f(admin, "domains: {d: {"+own+"}}", 1)
	f(admin, "rules: [{path: /a, respond: 404}], domains: {d: {sub_domains: {worker: {"+own+"}}}}", 2)
	f(admin, "domains: {d: {hosts: [a.test/b], rules: [{path: /b/c}]}}", 1)
	f("{path: /a, cache: true}", own, 0)
	f(admin, "cache: true", 0)
	f(admin, "rules: off", 0)
	f(admin, "rules: off, domains: {d: {"+own+"}}", 0)
	f(admin, "forward_auth: off, "+own, 0)
	f(admin, "LOGIN, "+own, 1)

	const mgt = "{path: /m, sub_domain: mgt}, {path: /m, methods: [GET], sub_domain: worker}"
	domains := func(keys string) string {
		return fmt.Sprintf("%s, domains: {d: {sub_domains: {worker: {}, mgt: {hosts: [m.test], %s}}}}", own, keys)
	}
	f(mgt, domains("allow_from: [10.0.0.0/8]"), 2)
	f(mgt, domains(""), 0)
	f(mgt, own, 0)
}

func TestInheritedRuleHasOnlyGuards(t *testing.T) {
	if _, err := parseBelow("", "rules: [{path: /a, inherited: 1, cache: true}]"); err == nil {
		t.Error("no request would get the cache, but the file is valid")
	}
}

func TestOwnUsersReplaceInheritedOnes(t *testing.T) {
	c, err := parseBelow("", `basic_auth: {users: ['a:{SHA}x']},
    domains: {d: {basic_auth: {realm: r}}, e: {hosts: [e.test], basic_auth: file}}`)
	if err != nil {
		t.Fatal(err)
	}
	users := func(domain string) int {
		return len(c.filters[balancer.ClusterID{Domain: domain, SubDomain: "worker"}].BasicAuth.Users)
	}
	if users("d") != 1 || users("e") != 0 {
		t.Errorf("the domains have %d and %d users, want 1 and 0", users("d"), users("e"))
	}
}
