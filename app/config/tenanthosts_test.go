package config

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestHostsBesideThoseOfTenants: a warning names such a host, and no new tenant gets its name.
func TestHostsBesideThoseOfTenants(t *testing.T) {
	harness.Thorough(t)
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
	f := func(rules, name, taken, target string, isWarned bool) {
		t.Helper()
		c, table, err := loadPlaces(t, `tenants: {identify: [`+rules+`], directory: {file: t.csv}}
services: {shared: {hosts: ["*.app.test"], members: [10.0.0.9:80]}}`, "t.csv", "acme,1\n")
		if err != nil {
			t.Fatal(err)
		}
		equal(t, "taken address", table.TakenAddress(name), taken)
		got, _ := table.OnlyTarget(name)
		equal(t, "only target", got, target)
		equal(t, "warned", strings.Contains(fmt.Sprint(c.Warnings), "never counts"), isWarned)
	}
	f(admin+","+plain, "acme.mgt", "acme.mgt.app.test", "acme.mgt.mgt.app.test", false)
	f(admin+","+plain, "oak", "", "", false)
	f(plain+","+admin, "oak", "", "oak.app.test", true)
	f(`{path: "/{tenant}/"}, {path: "**/t/{tenant}/"}`, "oak", "", "", true)
	f(`{path: "/api/{tenant}/"}, {path: "**/api/v1/{tenant}/"}`, "oak", "", "", false)
	f(`{path: "/t/{tenant}/"}, {path: "**/t/{tenant}/"}, {query: t}, `+plain, "oak", "", "oak.app.test", false)
}

func TestAddressesWithTheName(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const byHost, byPath = `[{host: "{tenant}.app.test"}]`, `[{path: "**/t/{tenant}/"}]`
	f := func(rules, hosts, other, taken, lost string) {
		t.Helper()
		_, table, err := loadPlaces(t, `tenants: {identify: `+rules+`, directory: {file: t.csv}}
services: {shared: {hosts: [`+hosts+`], members: [10.0.0.9:80]}, other: {members: [10.0.0.2:80], `+other+"}}\n", "t.csv", "acme,1\n")
		if err != nil {
			t.Fatal(err)
		}
		equal(t, "taken address", table.TakenAddress("big"), taken)
		pattern, isMeant := table.AddressLostBy("big", "small")
		equal(t, "lost by a rename", pattern, lost)
		equal(t, "meant for the tenant", isMeant, lost != "" && taken == "")
	}
	f(byHost, `"*.app.test"`, "hosts: [big.app.test], identify: "+byHost, "", "big.app.test")
	f(byHost, `"*.app.test"`, "hosts: [big.app.test, small.app.test], identify: "+byHost, "", "")
	f(byHost, `"*.app.test"`, "hosts: [big.app.test]", "big.app.test", "big.app.test") // a rename is the way out
	f(byHost, "big.app.test", "hosts: [other.test]", "", "big.app.test")
	f(byHost, "big.app.test", "hosts: [other.test], identify: "+byPath, "", "big.app.test")
	f(`[{host: "{tenant}.app.test"}, {host: "{tenant}.eu.test"}]`, `"*.app.test", big.eu.test`, "hosts: [other.test]", "", "big.eu.test")
	f(byHost, "shared.test", `hosts: ["*.app.test"], domains: {own: {hosts: [big.app.test], members: [10.0.0.3:80]}}, identify: `+byHost, "", "big.app.test")
	f(byHost, "big.app.test, small.app.test", "hosts: [other.test]", "", "")
	f(byPath, "app.test", "hosts: [app.test/t/big], identify: []", "app.test/t/big", "")
	f(byPath, "app.test", "hosts: [app.test/t/big], identify: "+byPath, "", "app.test/t/big")
}
