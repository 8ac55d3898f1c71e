package signup

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestImportSaysWhatSurprises(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "shared: {}, private: {", "shared: {credential: required}, private: {plans: [gold], ", 1))
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "add", "north")
	b.mustRun(t, "tenants", "add", "south", "--hosts", "cal.south.test", "--plan", "small")
	f := func(table string, isTaken bool, want string) {
		t.Helper()
		b.WriteFile(t, "more.csv", table)
		before := b.mustRun(t, "tenants", "list")
		out, err := b.run(t, "tenants", "import", "more.csv")
		if contains(t, fmt.Sprint(out, err), want); (err == nil) != isTaken || !isTaken && b.mustRun(t, "tenants", "list") != before {
			t.Errorf("%q: %s%v", table, out, err)
		}
	}
	f("name,hosts\nnorth,cal.south.test=north.app.test\nsouth,cal.south.test=south.app.test\n", false, "more.csv:3")
	f("name,active,plan\nsouth,yes", false, "may be cut off")
	f("name,plan,issuer_ids\nsouth,", false, "may be cut off")
	f("name\nİzmir\n", false, `counts as "izmir"`)
	f("name,active\ninc.,no\n", true, "a name that a sign-up refuses")
	f("name,active\ninc.,yes\n", true, "enabled again")
	f("name,active,plan\nsouth,yes,small", true, "0 changed")
	f("name,hosts\nnorth,cal.south.test=south.app.test\nsouth,\n", true, "is of tenant south")
	f("name,plan\nsouth,glod\n", false, "no plan is called")
	f("name,plan\nsouth,gold\n", true, "lets more clients in")
	f("name,state\nsouth,suspended\n", true, "1 changed")
	f("name,state\nsouth,active\n", true, "jetway tenants state south active")

	const placed = "name,domain\nnorth,private\n"
	f(placed, true, "1 changed")
	b.WriteFile(t, "loadbalancer.conf", strings.ReplaceAll(b.conf, "private", "other"))
	b.mustRun(t, "reload")
	f(placed, true, "0 changed")
	f("name,domain\nsouth,private\n", false, "there is no domain")

	b.WriteFile(t, "more.yaml", "- {name: a, id: 7, hosts: x.test=a.app.test}\n- {name: İzmir, id: 8, hosts: x.test=a.app.test}\n")
	_, err := b.run(t, "tenants", "import", "more.yaml")
	contains(t, fmt.Sprint(err), `counts as "izmir"`)
}
