package config

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/test/harness"
)

// loadPlaces loads a configuration with a tenants file, and returns its routing table.
func loadPlaces(t *testing.T, text, file, tenants string) (*Config, *balancer.Table, error) {
	t.Helper()
	dir := t.TempDir()
	text = "loadbalancer: {listeners: [{address: \":8280\"}]}\nmembership: {static: [{id: m, domain: shared, host: 10.0.0.1, http: 80}]}\n" + text
	for name, content := range map[string]string{"lb.conf": text, file: tenants} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Load(filepath.Join(dir, "lb.conf"))
	if err != nil {
		return nil, nil, err
	}
	numbers := new(tenant.PlanNumbers)
	list, err := c.ReadTenantList(numbers)
	if err != nil {
		return nil, nil, err
	}
	printed, err := ParseEffective("live", c.ShortYAML()) // as check --against live gets it
	if err != nil {
		t.Fatal(err)
	}
	routing, err := printed.RoutingConfig(list, numbers)
	if err != nil {
		t.Fatal(err)
	}
	router, err := balancer.NewRouter(routing, balancer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return c, router.Table(), nil
}

func placeOf(table *balancer.Table, host, name string) string {
	var d balancer.RoutingDecision
	result := table.Route(&balancer.Request{Host: []byte(host), Path: []byte("/t/" + name + "/")}, &d)
	if d.Cluster == nil {
		return string(result)
	}
	return d.Cluster.Config.Key.Domain + " by " + string(d.PlacedBy())
}

// TestOrderOfPlaces gives tenants any combination of the ways to place them.
func TestOrderOfPlaces(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	file, want := "name,id,plan,domain,cell\n", map[string]string{}
	var listed, ids []string
	for i := 1; i <= 300; i++ {
		name, id, plan, cell, place := fmt.Sprint("t", i), "", "", "", "shared by default"
		if random.IntN(2) == 0 {
			plan, place = "Gold", "gold by plans"
		}
		if random.IntN(3) > 0 {
			if id = fmt.Sprint(i); random.IntN(2) == 0 {
				ids, place = append(ids, id), "ranged by tenant_range"
			}
		}
		switch random.IntN(6) {
		case 0:
			cell, place = "cell", "cell by directory"
		case 1:
			cell, place = "other shared", "shared by directory"
		case 2:
			cell, place = "typo", "unknown_domain"
		case 3:
			cell = "other" // of another service
		}
		if random.IntN(4) == 0 {
			listed, place = append(listed, name), "named by tenants"
		}
		file, want[name] = file+strings.Join([]string{name, id, plan, "example.com", cell}, ",")+"\n", place
	}
	c, table, err := loadPlaces(t, fmt.Sprintf(`tenants:
  directory: {file: t.csv, domain_column: cell}
  plans: {gold: {}}
services:
  app:
    hosts: [app.test]
    domains:
      shared: {}
      named: {tenants: [%s, stranger]}
      ranged: {tenant_range: "%s,1000-4611686018427387903"}
      gold: {plans: [gold]}
      cell: {tenant_range: none}
  other: {hosts: [other.test], domains: {other: {}}}
`, strings.Join(listed, ", "), strings.Join(ids, ",")), "t.csv", file)
	if err != nil {
		t.Fatal(err)
	}
	want["stranger"], want["nobody"] = "named by tenants", "shared by default"
	for name, place := range want {
		if got := placeOf(table, "app.test", name); got != place {
			t.Errorf("%s: %s, want %s", name, got, place)
		}
	}
	for _, warning := range []string{`no domain is called "typo"`, `lists the tenant "stranger"`, `the column "domain" is ignored`} {
		if !strings.Contains(fmt.Sprint(c.Warnings), warning) {
			t.Errorf("no warning %s: %v", warning, c.Warnings)
		}
	}
	request := balancer.Request{Host: []byte("app.test"), Path: []byte("/t/t1/")}
	var d balancer.RoutingDecision
	if n := testing.AllocsPerRun(10, func() { table.Route(&request, &d) }); n > 0 {
		t.Errorf("routing allocates %v times", n)
	}
}

func TestPlacesInFiles(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(keys, private, file, tenants, want string) {
		t.Helper()
		_, table, err := loadPlaces(t, fmt.Sprintf("tenants: {directory: {file: %s%s}}\nservices: {app: {hosts: [app.test], domains: {shared: {}, private: %s}}}\n", file, keys, private), file, tenants)
		got := fmt.Sprint(err)
		if err == nil {
			got = placeOf(table, "app.test", "acme")
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", tenants, got, want)
		}
	}
	const cell, none, ranged = ", domain_column: cell, state_column: status", "{tenant_range: none}", `{tenant_range: "1"}`
	f("", none, "t.csv", "name,id,domain,state\nacme,1,private,Texas\n", "shared by default")
	f("", "{tenants: [ACME]}", "t.csv", "name\nacme\n", "private by tenants")
	f("", ranged, "t.csv", "name,number\nacme,1\n", `has no column "id"`)
	f("", none, "t.csv", "name,id\nzed,1\nacme,\n", `t.csv:3: "acme" has no id`)
	f(cell, none, "t.csv", "Tenant\nname;id;Cell;status\nacme;1;private;\n", "private by directory")
	f(cell, none, "t.csv", "Our tenants\nname;status;cell\nacme;Read_Only;private\n", "private by directory")
	f(cell, none, "t.csv", "name,status\nacme,\n", `has no column "cell"`)
	f(cell, none, "t.csv", "name,cell,status\nacme,,gone\n", `t.csv:2: "gone" is not a state`)
	f(cell, none, "t.yaml", "- {name: acme, cell: private}\n- {name: zed, status: suspended}\n", "private by directory")
	f(cell, none, "t.yaml", "- {name: acme, cell: [private]}\n", "t.yaml:1:22")
	if _, _, err := loadPlaces(t, "tenants: {directory: {file: t.yaml"+cell+"}}\nservices: {app: {hosts: [app.test], domains: {shared: {}}}}\n",
		"t.yaml", "- {name: acme, cell: shared, cell: private}\n"); err == nil || !strings.HasSuffix(err.Error(), "expected each key once") {
		t.Errorf("a key that is there twice: %v", err)
	}
	f("", ranged, "t.yaml", "- {name: acme}\n", `"id" is missing`)
	f("", none, "t.yaml", "- {name: acme}\n", "shared by default")
	f("", "{plans: [gold]}", "t.csv", "", `no plan is called "gold"`)
	f("", "{tenants: [acme]}, third: {tenants: [acme]}", "t.csv", "", `tenant "acme" is in the domains "private" and "third"`)
	f(", domain_column: plan", none, "t.csv", "", "already has a meaning")
}
