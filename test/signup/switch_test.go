package signup

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestRefusedSwitchLetsLargeChangeWait: the operator is told that nothing was reloaded.
func TestRefusedSwitchLetsLargeChangeWait(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{directory: "file: t.csv", files: []harness.Option{harness.WithFile("t.csv", "name,id,active\nacme,1,no\n")}})[0]
	b.WriteFile(t, "t.csv", "name,id\nacme,1\n")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "file: t.csv", "store: true", 1))
	_, err := b.run(t, "reload")
	contains(t, fmt.Sprint(err), "the store has no tenant acme")
	expect(t, []*balancer{b}, "acme.app.test", "", "403")
}

// TestSwitchWithReturnedID: a file takes the ID of a deleted tenant again, but the store does not.
func TestSwitchWithReturnedID(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{directory: "file: t.csv", files: []harness.Option{harness.WithFile("t.csv", "acme,1\nbolt,2\n")}})[0]
	b.mustRun(t, "tenants", "import", "--store", "t.csv")
	b.mustRun(t, "tenants", "remove", "acme")
	b.mustRun(t, "tenants", "add", "acme", "--id", "1")
	key := b.mustRun(t, "tenants", "key", "add", "acme")
	b.mustRun(t, "reload")
	_, err := b.run(t, "tenants", "import", "--store", "t.csv")
	contains(t, fmt.Sprint(err), "an ID never returns", "jetway tenants set acme --id NUMBER")
	b.mustRun(t, "tenants", "set", "acme", "--id", "3")
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "import", "--store", "t.csv")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "file: t.csv", "store: true", 1))
	b.mustRun(t, "reload")
	expect(t, []*balancer{b}, "acme.app.test", key, "shared acme 3")
}

// TestSwitchFromYAMLThatLostKeys: the import that a refused switch asks for must end what the last tenant with a key had.
func TestSwitchFromYAMLThatLostKeys(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const file = "file: t.yaml, domain_column: domain, settings_column: settings, max_shrink: 100%"
	b := start(t, 1, options{directory: file, files: []harness.Option{harness.WithFile("t.yaml",
		"- {name: acme, id: 1, domain: private, hosts: shop.example=acme.app.test, settings: allow_from=10.0.0.0/8}\n")}})[0]
	b.mustRun(t, "tenants", "import", "--store", "t.yaml")
	b.WriteFile(t, "t.yaml", "- {name: acme, id: 1}\n")
	b.mustRun(t, "reload")
	contains(t, b.mustRun(t, "tenants", "import", "--store", "t.yaml"), "1 changed")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, file, "store: true", 1))
	b.mustRun(t, "reload")
	expect(t, []*balancer{b}, "acme.app.test", "", "shared acme 1")
}
