package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestReplacedRules: check warns if a lower level ends a rule that keeps clients out, unless the file says that it is meant.
func TestReplacedRules(t *testing.T) {
	f := func(inherited, service, lost string) {
		t.Helper()
		if !strings.Contains(service, "domains:") {
			service += ", domains: {d: {}}"
		}
		c, err := Parse("f", []byte(strings.ReplaceAll(`loadbalancer: {listeners: [{address: ":8080"}]}
membership: {exec: [{command: ["true"]}]}
services:
  defaults: {rules: [`+inherited+`]}
  app: {hosts: [a.test], `+service+"}\n", "LOGIN", `forward_auth: "http://127.0.0.1:1/"`)), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); lost == "" && len(c.Warnings) > 0 || lost != "" && !strings.Contains(got, "inherited ones, so the "+lost+" of the rule") {
			t.Errorf("%s below %s: %s, want %q", service, inherited, got, lost)
		}
	}
	const admin, other = "{path_prefix: /a/admin, LOGIN}", "{path: /old, redirect_to: /new}"
	f(admin, "rules: ["+other+"]", "forward_auth")
	f(admin, "rules: []", "forward_auth")
	f(admin, "domains: {d: {rules: ["+other+"]}}", "forward_auth")
	f(admin, "rules: [{path_prefix: /a/admin, methods: [PUT], LOGIN}]", "forward_auth")
	f("", "rules: ["+admin+"], domains: {d: {sub_domains: {worker: {rules: ["+other+"]}}}}", "forward_auth")
	f("{path_regex: env, respond: 404}", "rules: ["+other+"]", "respond")
	f(admin, "rules: [{path_prefix: /a, respond: off}, {path_prefix: /, respond: 404}]", "forward_auth")
	f(admin, "rules: [{path_prefix: /b, respond: off}, {path_prefix: /, respond: 404}]", "")
	f(other, "rules: [{path: /b}]", "")
	f(admin, "cache: true", "")
	f(admin, "rules: off", "")
	f(admin, "rules: ["+admin+", "+other+"]", "")
	f(admin, "rules: [{path_prefix: /a, LOGIN}]", "")
	f(admin, "rules: [{path_prefix: /a/admin, forward_auth: off}]", "")
	f(admin, "forward_auth: off, rules: ["+other+"]", "")
	f(admin, "LOGIN, rules: ["+other+"]", "")
	f(admin, "domains: {d: {hosts: [a.test/b], rules: [{path: /b/c}]}}", "")
	const mgt, domains = "{path: /m, sub_domain: mgt}", ", domains: {d: {sub_domains: {worker: {}, mgt: {hosts: [m.test], allow_from: [10.0.0.0/8]}}}}"
	f(mgt, "rules: ["+other+"]"+domains, "sub_domain")
	f(mgt, "rules: [{path: /m, sub_domain: worker}]"+domains, "")
}
