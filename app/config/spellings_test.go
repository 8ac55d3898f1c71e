package config

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

func parseService(service string) (*Config, error) {
	env := map[string]string{"NETS": "10.0.0.0/8\r\n192.168.0.1\n", "EMPTY": ""}
	return Parse("f", []byte("loadbalancer: {listeners: [{address: ':80'}]}\nmembership: {static: [{domain: d, host: 10.0.0.1, http: 80}]}\n"+
		"services:\n  defaults: {compress: true, basic_auth: {users: ['ann:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=']}}\n  app:\n    domains: {d: {}}\n    "+service+"\n"),
		func(name string) (string, bool) { v, ok := env[name]; return v, ok })
}

func TestSpellings(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	const host = "hosts: [a.test]\n    "
	for _, forms := range [][]string{
		{"hosts: [a.test, b.test]", "hosts: a.test, b.test", "hosts: a.test b.test", "hosts: |\n      a.test # ours\n      b.test"},
		{host + "allow_from: [10.0.0.0/8, 192.168.0.1]", host + "allow_from: ${NETS}", host + `allow_from: ["${NETS}"]`},
		{host + "member_keep_alive: false", host + "member_keep_alive: No", host + "member_keep_alive: OFF", host + "member_keep_alive: n"},
		{host + "sharing: off", host + "sharing: false"},
		{host + "compress: off", host + "compress: no", host + "compress: False"},
		{host + "cache: off", host + "cache: 0", host + "cache: no"},
		{host + "cache: true", host + "cache: 1"},
		{host + "health: {type: http}", host + "health: {type: HTTP}"},
		{host + "compress: true", host + "compress: Yes"},
		{host + "basic_auth: off", host + "basic_auth: NO"},
		{host + "health: {type: http, status: '200,404'}", host + "health: {type: http, status: [200, 404]}", host + "health: {type: http, status: 200 404}", host + `health: {type: http, status: "200\n404\n"}`},
		{host + "health: {interval: 90s}", host + "health: {interval: 1.5 min}", host + "health: {interval: 1m 30s}"},
		{host + "limits: {body: 1500MB}", host + "limits: {body: 1.5GB}", host + "limits: {body: 0.0015 tb}"},
	} {
		first := ""
		for i, form := range forms {
			c, err := parseService(form)
			if err != nil {
				t.Errorf("%s: %v", form, err)
			} else if got := string(c.EffectiveYAML()); i == 0 {
				first = got
			} else if got != first {
				t.Errorf("%q means something else than %q", form, forms[0])
			}
		}
	}
	if c, err := parseService(`hosts: ["a.test/x,y"]`); err != nil || len(c.Clusters[0].Hosts) != 1 {
		t.Errorf("a path with a comma is split: %v", err)
	}
	for form, want := range map[string]string{"allow_from: ${EMPTY}": `variable "EMPTY" of the list`, `allow_from: ["${EMPTY}"]`: "is wrong", "allow_from: ${UNSET}": "is not set",
		"allow_from: 10.0.0.0/8 nowhere": `"nowhere" is wrong`, "affinity: {cookies: off}": "instead of the list", "limits: {body: 10m}": "10MiB or 10MB"} {
		if _, err := parseService(host + form); !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(fmt.Sprint(err), "f:8:") {
			t.Errorf("%s: got %v, want %s", form, err, want)
		}
	}
}

func TestCommentInJoinedLines(t *testing.T) {
	for _, form := range []string{"allow_from: >\n      10.0.0.1 # a\n      10.0.0.2", "allow_from: \"10.0.0.1 # a\n      10.0.0.2\"",
		"health:\n      type: http\n      status: >-\n        200 # a\n        404"} {
		if _, err := parseService("hosts: [a.test]\n    " + form); !strings.Contains(fmt.Sprint(err), "YAML joins") {
			t.Errorf("%s: %v", form, err)
		}
	}
}

func TestSpellingsOfTenantRange(t *testing.T) {
	for _, form := range []string{`"1,3-5"`, "1 3 - 5", `"1\n3-5\n"`, "[1, 3-5]", "|\n          1 # acme, since May\n          3-5"} {
		c, err := Parse("f", []byte("loadbalancer: {listeners: [{address: ':80'}]}\nmembership: {static: [{domain: d, host: 10.0.0.1, http: 80}]}\n"+
			"tenants: {directory: {file: t.csv}}\nservices:\n  app:\n    hosts: [a.test]\n    domains:\n      d:\n        tenant_range: "+form+"\n"), nil)
		if err != nil || c.Clusters[0].TenantRanges.String() != "1,3-5" {
			t.Errorf("%s: %v", form, err)
		}
	}
}
