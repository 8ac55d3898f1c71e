package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/tenant"
	"jetway/test/harness"
)

// loadWithTenants returns the settings of the tenant acme, and all errors and warnings.
func loadWithTenants(t *testing.T, tenants, service, name, content string) (settings, said string) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{name: content, "f": `loadbalancer: {listeners: [{address: ":8080"}]}
membership: {exec: [{command: ["true"]}]}
tenants: {` + tenants + `}
services: {app: {hosts: [a.test], domains: {d: {}, e: {tenant_range: none}}, ` + service + "}}\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Load(filepath.Join(dir, "f"))
	if err != nil {
		return "", err.Error()
	}
	list, err := c.ReadTenantList(new(tenant.PlanNumbers))
	if err != nil {
		return "", err.Error()
	}
	f, _ := list.Lookup([]byte("acme"), 0)
	return f.Own.Text(), strings.Trim(fmt.Sprint(c.Warnings), "[]")
}

func TestSettingsInFiles(t *testing.T) {
	f := func(keys, name, content, want, wantSaid string) {
		t.Helper()
		got, said := loadWithTenants(t, "directory: {file: "+name+keys+"}", "", name, content)
		if got != want || !strings.Contains(said, wantSaid) || wantSaid == "" && said != "" {
			t.Errorf("%q has %q, and check says %q", content, got, said)
		}
	}
	const named = ", settings_column: own"
	f(named, "t.csv", "name,id,own\nacme,1,\"allow_from=10.0.0.0/8,::1 body=1 MiB\"\n", "body=1MiB allow_from=10.0.0.0/8,::1", "")
	f(named, "t.csv", `name;id;own`+"\n"+`acme;1;"{""tenant_rate"": 5}"`+"\n", "tenant_rate=5", "")
	f(named, "t.csv", "name,id,own\nzed,2,\nacme,1,allow_from=10.0.0\n", "", `t.csv:3: allow_from cannot be "10.0.0"`)
	f(named, "t.csv", "name,id,onw\nacme,1,allow_from=10.0.0.0/8\n", "", "own")
	f(named, "t.csv", "name,id,own\nacme,1,daily_quota.requests=1 daily_quota.service=ap\n", "daily_quota.requests=1 daily_quota.service=ap", `t.csv:2: no service is called "ap"`)
	const amounts = named + "}, amounts: [tokens], plans: {"
	f(amounts, "t.csv", "name,id,own\nacme,1,minute_quota.amounts.token=1\n", "minute_quota.amounts=token:1", `t.csv:2: no amount is called "token"`)
	f(amounts, "t.csv", "name,id,own\nacme,1,daily_quota.amounts.tokens=1 daily_quota.amounts.cost=2\n", "daily_quota.amounts=cost:2,tokens:1", "")
	f(", ignore_columns: [settings, allow_from]", "t.csv", "name,id,settings,allow_from\nacme,1,dark,everywhere\n", "", "")
	f(named, "t.yaml", "- {name: acme, id: 1, own: {tenant_rate: 5, daily_quota: {bytes: 1GB}, allow_from: [10.0.0.0/8, '::1']}}\n", "tenant_rate=5 daily_quota.bytes=1GB allow_from=10.0.0.0/8,::1", "")
	f(named, "t.yaml", "- {name: acme, id: 1, own: weight=2}\n- {name: zed, id: 2, own: }\n", "weight=2", "")
	f(named, "t.yaml", "- {name: zed, id: 2}\n- {name: acme, id: 1, own: {allow_from: [10.0.0.0/33]}}\n", "", "t.yaml:2:28: allow_from cannot be")
	f(", settings_column: plan", "t.csv", "name,id\n", "", "already has a meaning")
}

func TestRulesAboutTenantsAreChecked(t *testing.T) {
	harness.Thorough(t)
	f := func(plans, service, want string) {
		t.Helper()
		if _, said := loadWithTenants(t, "directory: {file: t.csv}, plans: {gold: {"+plans+"}}", service, "t.csv", "name,id\nacme,1\n"); !strings.Contains(said, want) || want == "" && said != "" {
			t.Errorf("%s %s: check says %q, want %q", plans, service, said, want)
		}
	}
	f("daily_quota: {requests: 1, service: ap}", "", `no service is called "ap"`)
	f("", "rules: [{path: /a, plans: [glod]}]", `no plan is called "glod"`)
	f("", "rules: [{path: /a, plans: []}]", "would match all tenants")
	f("", "rules: [{path_prefix: /a, plans: [gold]}, {path_prefix: /a, respond: 402}]", "")
	const pair = "{path_prefix: /a, plans: [gold]}, {path_prefix: /a, respond: 402}, "
	f("", "rules: ["+pair+"{path_prefix: /a/b, plans: [gold]}, {path_prefix: /a/b, respond: 402}]", "")
	f("", "rules: [{plans: [gold], methods: [POST]}, {methods: [POST], respond: 403}]", "")
	const open, leads = "rules: [{open_when: suspended, ", "leads to all paths"
	f("", "rules: [{path: /a, open_when: paused}]", "suspended")
	f("", open+"headers: {X-Pay: a}}]", "opens the whole host")
	f("", open+"path_regex: billing}]", "opens the whole host")
	f("", open+`path_regex: "^(/[^?]*)?/billing"}]`, "opens the whole host")
	f("", open+`path_regex: "^(/t/[^/]+)?/billing"}]`, "")
	f("", open+"path_prefix: /b, url_rewrite: {replace_prefix_match: /}}]", leads)
	f("", open+"path_regex: '^/b/(.*)', url_rewrite: {replace_full_path: /$1}}]", leads)
	f("", "url_rewrite: {replace_prefix_match: /v2}, "+open+"path_prefix: /b}]", leads)
	f("", "url_rewrite: {replace_prefix_match: /v2}, "+open+"path_prefix: /b, url_rewrite: {replace_prefix_match: /v2/b}}]", "")
	f("", open+"path_prefix: /b, domain: e, url_rewrite: {replace_prefix_match: /}}]", "")
}
