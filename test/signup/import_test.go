package signup

import (
	"fmt"
	"os"
	"path/filepath"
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

func TestImportOfExportedTable(t *testing.T) {
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	const head = "id,name,slug,status,deleted_at\n"
	const table = head + "1,Acme Inc.,acme,active,\n2,Bolt,bolt,canceled,\n3,Cask,cask,active,2026-03-04 10:00:00\n"
	const flags = "--active-if status=active --inactive-if status=canceled --active-if deleted_at=null"
	f := func(table, flags string, isTaken bool, said string, tenants int) {
		t.Helper()
		b.WriteFile(t, "more.csv", table)
		out, err := b.run(t, strings.Fields("tenants import more.csv --column name=slug "+flags)...)
		contains(t, fmt.Sprint(out, err), said)
		if got := b.must(t, "GET", "/tenants", "").Matching; (err == nil) != isTaken || got != tenants {
			t.Errorf("%d tenants: %s%v", got, out, err)
		}
	}
	f(table, "", false, "more.csv:1", 0)
	f(table+"4,Dune,dune,paused,\n", flags, false, "more.csv:5", 0)
	f(table, flags+" --dry-run", true, "3 new", 0)
	f(table, flags, true, "3 new", 3)
	f(head+"4,Dune,dune,active,\n2,Echo,echo,active,\n", flags, false, "more.csv:3", 3)
	f(head+"2,Bolt,bolt,active,\n", flags+" --dry-run", true, "enabled again", 3)
	b.mustRun(t, "tenants", "export", "out.csv")
	out, _ := os.ReadFile(filepath.Join(b.Dir, "out.csv"))
	contains(t, string(out), "acme,1,true", "bolt,2,false", "cask,3,false")
}
