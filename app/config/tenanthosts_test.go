package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestHostsBesideThoseOfTenants: a warning names such a host, and no new tenant gets its name.
func TestHostsBesideThoseOfTenants(t *testing.T) {
	t.Parallel()
	f := func(service, name, taken, warning string) {
		t.Helper()
		c, table, err := loadPlaces(t, `tenants: {identify: [{host: "{tenant}.app.test"}, {path: "/t/{tenant}/"}], directory: {file: t.csv}, unknown: refuse}
services: {shared: {hosts: [app.test, "*.app.test"], members: [10.0.0.9:80]}, other: {`+service+"}}\n", "t.csv", "acme,1\n")
		if err != nil {
			t.Fatal(err)
		}
		equal(t, "taken address", table.TakenAddress(name), taken)
		if got := fmt.Sprint(c.Warnings); !strings.Contains(got, warning) || warning == "" && len(c.Warnings) > 0 {
			t.Errorf("got warnings %s, want %q", got, warning)
		}
	}
	const members = "members: [10.0.0.2:80], "
	f(members+"hosts: [git.app.test]", "git", "git.app.test", `finds the tenant "git" in host "git.app.test"`)
	f(members+"hosts: [git.app.test], identify: []", "git", "git.app.test", "")
	f(members+"hosts: [git.app.test], identify: []", "acme", "", "")
	f("hosts: [www.app.test], redirect_to: https://app.test", "www", "www.app.test", "")
	f(members+"hosts: [app.test/t/help], identify: []", "help", "app.test/t/help", "")
	f(members+`hosts: [acme.app.test], identify: [{host: "{tenant}.app.test"}]`, "acme", "", "")
	f("hosts: [acme.app.test], domains: {own: {"+members+"tenants: [acme]}}", "acme", "", "")
}

// TestAddressOfEarlierRule: the requests for such a tenant would be those of another.
func TestAddressOfEarlierRule(t *testing.T) {
	t.Parallel()
	const admin, plain = `{host: "{tenant}.mgt.app.test"}`, `{host: "{tenant}.app.test"}`
	f := func(rules, name, taken, target string) {
		t.Helper()
		_, table, err := loadPlaces(t, `tenants: {identify: [`+rules+`], directory: {file: t.csv}}
services: {shared: {hosts: ["*.app.test"], members: [10.0.0.9:80]}}`, "t.csv", "acme,1\n")
		if err != nil {
			t.Fatal(err)
		}
		equal(t, "taken address", table.TakenAddress(name), taken)
		got, _ := table.OnlyTarget(name)
		equal(t, "only target", got, target)
	}
	f(admin+","+plain, "acme.mgt", "acme.mgt.app.test", "acme.mgt.mgt.app.test")
	f(admin+","+plain, "oak", "", "")
	f(plain+","+admin, "oak", "", "oak.app.test") // the second rule counts for nobody
}
