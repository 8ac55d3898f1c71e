package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestPatternTakesFromGuard: check warns of a host pattern as it does of a rule.
func TestPatternTakesFromGuard(t *testing.T) {
	f := func(guard, other, lost string) {
		t.Helper()
		if !strings.Contains(guard, "domains:") {
			guard += ", domains: {d: {}}"
		}
		services := "app: {hosts: " + guard + "}, other: {hosts: " + other + ", domains: {e: {}}}"
		c, err := Parse("f", []byte(`{loadbalancer: {listeners: [{name: l, address: ":8080"}]}, membership: {exec: [{command: ["true"]}]},
services: {`+strings.ReplaceAll(services, "LOGIN", `forward_auth: "http://127.0.0.1:1/"`)+"}}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); lost == "" && len(c.Warnings) > 0 || lost != "" && (len(c.Warnings) != 1 || !strings.Contains(got, "do not get the "+lost)) {
			t.Errorf("%s: %s, want %q", services, got, lost)
		}
	}
	const login, ofRule = "forward_auth of d/worker", "forward_auth of the rule at line 2"
	f("[a.test], LOGIN", "[a.test/api]", login)
	f("[a.test/api], LOGIN", "[a.test/api/v1/x]", login)
	f("['*.test'], LOGIN", "[a.b.test/api]", login)
	f("['*'], LOGIN", "['*.test/api']", login)
	f("[a.test/api], LOGIN", "[a.test/apis, a.test, b.test/api/x]", "")
	f("['*.test'], LOGIN", "[a.test, a.test/api]", "")
	f("[a.test, a.test/own], LOGIN", "[a.test/api], LOGIN", "")
	f("[a.test], LOGIN", "[a.test/api], forward_auth: off", "")
	f("[a.test], LOGIN", "[a.test/api], respond: 200", "")
	f("[a.test], allow_from: [10.0.0.0/8]", "[a.test/api]", "allow_from")
	f("[a.test], allow_from: [10.0.0.0/8]", "[a.test/api], allow_from: []", "")
	f("[a.test], listeners: [l]", "[a.test/api]", "listeners")
	f("[a.test], listeners: [l]", "[a.test/api], listeners: []", "")
	f("[a.test], respond: 404", "[a.test/api]", "")
	f("[a.test], rules: [{respond: 404}]", "[a.test/api]", "")
	f(`[a.test], rules: [{path_regex: '/\.git', respond: 404}]`, "[a.test/api]", "respond")
	f(`[a.test], rules: [{path_regex: '^/\.git', respond: 404}]`, "[a.test/api]", "")
	f("[a.test], rules: [{path_prefix: /api, LOGIN}]", "[a.test/api/v1]", ofRule)
	f("[a.test], rules: [{path: /API/admin, LOGIN}]", "[a.test/api]", ofRule)
	f("[a.test], rules: [{methods: [PUT], LOGIN}]", "[a.test/api]", ofRule)
	f("[a.test], rules: [{path_prefix: /admin, LOGIN}]", "[a.test/api]", "")
	f("[a.test], rules: [{path: /api/admin, LOGIN}]", "[a.test/api], rules: [{path: /api/admin, LOGIN}]", "")
	const mgt = "domains: {d: {sub_domains: {worker: {}, mgt: {allow_from: [10.0.0.0/8], hosts: "
	f("[a.test], rules: [{path: /api/admin, sub_domain: mgt}], "+mgt+"[]}}}}", "[a.test/api]", "allow_from of the rule")
	f("[a.test], "+mgt+"['*.test/admin']}}}}", "[b.test]", "allow_from of d/mgt")
	f("[a.test], "+mgt+"['*.test/admin', a.test/admin]}}}}", "[b.test]", "")
}
