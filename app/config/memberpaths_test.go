package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestSideDoors: check warns of an address that gives members a guarded path, unless requests are refused there, or it is meant.
func TestSideDoors(t *testing.T) {
	f := func(service, want string) {
		t.Helper()
		if !strings.Contains(service, "domains:") {
			service += ", domains: {d: {}}"
		}
		service = strings.NewReplacer("LOGIN", `forward_auth: "http://127.0.0.1:1/"`, "STRIP", "url_rewrite: {replace_prefix_match: /}",
			"ADMIN", "url_rewrite: {replace_prefix_match: /admin}").Replace(service)
		c, err := Parse("f", []byte(`{loadbalancer: {listeners: [{address: ":8080"}]}, membership: {exec: [{command: ["true"]}]}, services: {app: {hosts: `+service+"}}}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); want == "" && len(c.Warnings) > 0 || !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %q", service, got, want)
		}
	}
	const public = "{path_prefix: /app/admin, LOGIN, ADMIN}"
	f("[m.test/app], STRIP, rules: ["+public+"]", "")
	f("[m.test/app, a.test], STRIP, rules: ["+public+"]", "guards the path /admin of its members with forward_auth, but a.test/admin leads there without it")
	f("[m.test/app, m.test/old], STRIP, rules: ["+public+"]", "but m.test/old/admin")
	f("[m.test/app, a.test], STRIP, rules: ["+public+", {path_prefix: /admin, LOGIN, ADMIN}]", "")
	f("[m.test/app, a.test], STRIP, rules: ["+public+", {path_prefix: /admin, forward_auth: off, ADMIN}]", "")
	f("[m.test/app, a.test], STRIP, rules: [{path: /admin, LOGIN}]", "")
	f(`[m.test/app, a.test], STRIP, rules: [{path_regex: '^/app/\.(git|env)', respond: 404}]`, "but a.test/.git")
	f(`[m.test/app, a.test], STRIP, rules: [{path_regex: '/\.(git|env)', respond: 404}]`, "")
	f("[m.test/app], STRIP, rules: [{path_regex: '^/admin', LOGIN}]", "can never match")
	f("[a.test], rules: [{path_prefix: /app, STRIP}, "+public+"]", "but a.test/admin")
	f("[m.test/app], STRIP, rules: ["+public+", {path_regex: '^/app/f/(.*)', url_rewrite: {replace_full_path: /$1}}]", "but m.test/app/f/admin")
	f("[m.test/app], STRIP, rules: ["+public+", {path: /app/f, url_rewrite: {replace_full_path: /admin}}]", "but m.test/app/f leads")
	f("[m.test/app, a.test], STRIP, rules: [{path_prefix: /app/büro, LOGIN, url_rewrite: {replace_prefix_match: /b%C3%BCro}}]", "but a.test/büro")
	f("[m.test/app], STRIP, rules: [{path_prefix: /app/büro, LOGIN, url_rewrite: {replace_prefix_match: /b%C3%BCro}}]", "")

	const mgt = "domains: {d: {sub_domains: {worker: {%s}, mgt: {hosts: [a.test/admin%s], allow_from: [10.0.0.0/8]}}}}"
	f("[a.test], "+fmt.Sprintf(mgt, "", ""), "")
	f("[a.test, w.test], "+fmt.Sprintf(mgt, "", ""), "with allow_from, but w.test/admin leads")
	f("[a.test, m.test/app], STRIP, "+fmt.Sprintf(mgt, "", ""), "but m.test/app/admin")
	f("[a.test, w.test], "+fmt.Sprintf(mgt, "", ", w.test/admin"), "")
	f("[a.test, w.test], "+fmt.Sprintf(mgt, "allow_from: []", ""), "")
}
