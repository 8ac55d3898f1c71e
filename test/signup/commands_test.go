package signup

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/tenant"
	"jetway/test/harness"
)

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			t.Errorf("%q is missing in: %s", part, text)
		}
	}
}

// TestFromFileToStoreAndBack: the commands tell the truth with both directories, and the changes between them lose nothing.
func TestFromFileToStoreAndBack(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const file = "file: tenants.csv, state_column: status"
	all := start(t, 1, options{directory: file, files: []harness.Option{
		harness.WithFile("tenants.csv", "name;id;active;plan;hosts;status\r\nAcme;901;yes;gold;shop.example=acme.app.test\r\nlate;2;;;;suspended\r\noff;3;no\r\nowes;4\r\n#removed gone;950\r\n"),
		harness.WithFile("api-keys.csv", fmt.Sprintf("tenant,sha256,name\nacme,%x,\"a, b\"\n", sha256.Sum256([]byte("secret"))))}})
	b := all[0]
	served := func() {
		t.Helper()
		expect(t, all, "shop.example", "secret", "private acme 901")
		for _, name := range []string{"late", "off", "owes"} {
			expect(t, all, name+".app.test", "", "403")
		}
	}
	b.mustRun(t, "tenants", "state", "owes", "suspended")
	served()
	contains(t, b.mustRun(t, "tenants", "list"), "late true suspended directory", "owes true suspended operator")
	contains(t, b.mustRun(t, "tenants", "set", "owes", "--active"), "nothing has changed", `"jetway tenants state owes active" ends that`)
	contains(t, b.mustRun(t, "tenants", "state", "late", "active"), "nothing has changed", "jetway tenants set late --state active")
	contains(t, b.call("POST", "/tenants", `{"name": "new"}`).Error, `run "jetway tenants add"`)

	inStore := strings.Replace(b.conf, file, "store: true", 1)
	b.WriteFile(t, "loadbalancer.conf", inStore)
	_, err := b.run(t, "reload")
	contains(t, fmt.Sprint(err), "tenants import --store")
	reload := func(conf string) {
		b.WriteFile(t, "loadbalancer.conf", conf)
		b.mustRun(t, "reload")
	}
	reload(b.conf)
	b.mustRun(t, "tenants", "add", "leaves", "--id", "5")
	left := b.mustRun(t, "tenants", "key", "add", "leaves")
	contains(t, b.mustRun(t, "tenants", "import", "--store", "tenants.csv"), "5 new")
	b.mustRun(t, "tenants", "remove", "leaves")
	later := b.mustRun(t, "tenants", "key", "add", "acme")
	reload(b.conf)
	b.WriteFile(t, "loadbalancer.conf", inStore)
	_, err = b.run(t, "reload")
	contains(t, fmt.Sprint(err), "the store lacks key")
	reload(b.conf)
	b.mustRun(t, "tenants", "import", "--store", "tenants.csv")
	b.mustRun(t, "tenants", "add", "last", "--id", "6")
	b.WriteFile(t, "loadbalancer.conf", inStore)
	_, err = b.run(t, "reload")
	contains(t, fmt.Sprint(err), "the store has no tenant last")
	expect(t, all, "last.app.test", "", "shared last 6")
	reload(b.conf)
	b.mustRun(t, "tenants", "remove", "last")
	reload(inStore)
	expect(t, all, "leaves.app.test", left, "401")
	expect(t, all, "acme.app.test", later, "private acme 901")
	served()
	if id := b.mustRun(t, "tenants", "add", "new", "--plan", "gold"); id != "951" {
		t.Errorf("the ID after that of a removed tenant is %s", id)
	}
	key := b.mustRun(t, "tenants", "key", "add", "new")
	b.mustRun(t, "tenants", "set", "new", "--name", "newer", "--hosts", "new.example=newer.app.test", "--issuer-ids", "org_1,org_2")
	expect(t, all, "new.example", key, "private newer 951")
	contains(t, b.mustRun(t, "tenants", "add", "new", "--id", "951", "-o", "json"), "nothing has changed", `now called \"newer\"`)
	contains(t, b.mustRun(t, "tenants", "set", "newer", "--plan", "gold"), "nothing has changed")
	contains(t, b.mustRun(t, "tenants", "set", "off", "--state", "active", "-o", "json"), `"current_state": "disabled"`, "--active")
	revoked := b.mustRun(t, "tenants", "key", "add", "newer", "--name", "leaked")
	b.mustRun(t, "tenants", "key", "revoke", fmt.Sprintf("%.6x", sha256.Sum256([]byte(revoked))))
	expect(t, all, "new.example", revoked, "401")
	b.mustRun(t, "tenants", "add", "brief")
	b.mustRun(t, "tenants", "remove", "brief")

	b.mustRun(t, "tenants", "state", "newer", "suspended", "--service", "app")
	b.mustRun(t, "tenants", "set", "newer", "--name", "newest")
	b.mustRun(t, "tenants", "set", "newest", "--name", "newer")

	list := b.mustRun(t, "tenants", "list", "-o", "json")
	os.Mkdir(filepath.Join(b.Dir, "out"), 0o755)
	b.Stop()
	if offline := b.mustRun(t, "tenants", "list", "-o", "json"); offline != list {
		t.Errorf("while it runs:\n%s\nafterwards:\n%s", list, offline)
	}
	contains(t, b.mustRun(t, "explain", "GET", "http://shop.example/", "--offline"), "acme", "private")
	contains(t, b.mustRun(t, "tenants", "export", "out/tenants.csv"), "5 tenants", "3 keys")

	other := start(t, 1, options{})[0]
	contains(t, other.mustRun(t, "tenants", "import", filepath.Join(b.Dir, "out/tenants.csv")), "5 new")
	contains(t, other.mustRun(t, "tenants", "import", filepath.Join(b.Dir, "out/tenants.csv")), "0 new, 0 changed")
	b.StartAgain(t)
	settle(t, b)
	// The tenants without a plan are new at the other one, so they have its default plan.
	got, want := other.must(t, "GET", "/stored-tenants", "").text, b.must(t, "GET", "/stored-tenants", "").text
	withoutDefault := strings.ReplaceAll(got, ",\n      \"plan\": \"basic\"", "")
	if strings.Count(got, `"basic"`) != 3 || !strings.HasSuffix(want, withoutDefault[strings.Index(got, `"tenants"`):]) {
		t.Errorf("the copy has %s, and not %s", got, want)
	}
	contains(t, other.must(t, "GET", "/stored-tenants", "").text, fmt.Sprintf("%016x/951/", tenant.HashName("new")), fmt.Sprintf("%016x/952/", tenant.HashName("brief")))
	contains(t, other.call("POST", "/stored-tenants", `{"lost_names": ["1/1/2999-01-01T00:00:00Z/deleted"]}`).Field, "lost_names[0]")
	exported := strings.Replace(b.conf, file, "file: out/tenants.csv, state_column: state, domain_column: domain, issuer_id_column: issuer_ids", 1)
	b.mustRun(t, "tenants", "set", "late", "--name", "later")
	b.WriteFile(t, "loadbalancer.conf", exported)
	_, err = b.run(t, "reload")
	contains(t, fmt.Sprint(err), "the store has no tenant late")
	reload(inStore)
	b.mustRun(t, "tenants", "set", "later", "--name", "late")
	reload(exported)
	served()
	expect(t, all, "new.example", key, "403")
}

// TestSwitchKeepsOrdersOfTenantsWithoutID: their moves and releases would not outlast the IDs of the store.
func TestSwitchKeepsOrdersOfTenantsWithoutID(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{directory: "file: t.csv", files: []harness.Option{harness.WithFile("t.csv", "first,1\n")}})[0]
	b.conf = strings.Replace(b.conf, `"900-999"`, "none", 1) // a range needs IDs
	b.Stop()
	b.WriteFile(t, "loadbalancer.conf", b.conf)
	b.WriteFile(t, "t.csv", "name\nfirst\nacme\n")
	b.StartAgain(t)
	settle(t, b)
	contains(t, b.mustRun(t, "tenants", "show", "known"), "known unknown")
	b.mustRun(t, "tenants", "import", "--store", "t.csv")
	b.mustRun(t, "move", "acme", "--to", "private")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "file: t.csv", "store: true", 1))
	_, err := b.run(t, "reload")
	contains(t, fmt.Sprint(err), "its move to private", "jetway move acme --undo --stay 0s")
	b.mustRun(t, "move", "acme", "--undo", "--stay", "0s")
	b.mustRun(t, "move") // ends the complete move, which the release would keep in effect
	b.mustRun(t, "release", "start", "app", "--to", "private", "--percent", "50")
	_, err = b.run(t, "reload")
	contains(t, fmt.Sprint(err), "jetway release abort app")
	b.mustRun(t, "release", "abort", "app")
	b.mustRun(t, "reload")
}

// TestIDsOfFileNeverReturn: also a restart with an empty store gives no new tenant the bill of an old one.
func TestIDsOfFileNeverReturn(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{directory: "file: t.csv", files: []harness.Option{harness.WithFile("t.csv", "a,1\n#removed b,7\n")}})[0]
	b.Stop()
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "file: t.csv", "store: true", 1))
	b.StartAgain(t)
	settle(t, b)
	if r := b.must(t, "POST", "/tenants", `{"name": "new"}`); r.ID != 8 {
		t.Errorf("it gets the ID %d", r.ID)
	}
}

// TestImportRevivesNoKey: a file without IDs cannot tell a deleted tenant from the next one with its name.
func TestImportRevivesNoKey(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 1, options{files: []harness.Option{harness.WithFile("t.csv", "name,plan\nacme,gold\n"),
		harness.WithFile("api-keys.csv", fmt.Sprintf("tenant,sha256\nacme,%x\n", sha256.Sum256([]byte("secret"))))}})
	b := all[0]
	b.mustRun(t, "tenants", "import", "t.csv")
	expect(t, all, "acme.app.test", "secret", fmt.Sprint("shared acme ", b.must(t, "GET", "/tenants/acme", "").ID))
	b.mustRun(t, "tenants", "remove", "acme")
	b.mustRun(t, "tenants", "import", "t.csv")
	expect(t, all, "acme.app.test", "secret", "401")
}

// TestImportKeepsWhatItsTableLacks: a list of hosts must not enable a tenant or end its plan.
func TestImportKeepsWhatItsTableLacks(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	for _, directory := range []string{"store: true", "file: t.csv"} {
		b := start(t, 1, options{directory: directory, files: []harness.Option{harness.WithFile("t.csv", "name,id,active,plan\n")}})[0]
		file := "more.csv"
		f := func(table string, isActive, hasPlan bool) {
			t.Helper()
			b.WriteFile(t, file, table)
			b.mustRun(t, "tenants", "import", file)
			b.mustRun(t, "reload")
			if got := b.get("acme.app.test", ""); (got != "403") != isActive {
				t.Errorf("%s, after %q: the response is %s", directory, table, got)
			}
			if got := b.mustRun(t, "tenants", "show", "acme"); strings.Contains(got, "gold") != hasPlan {
				t.Errorf("%s, after %q: %s", directory, table, got)
			}
		}
		f("name,id,active,plan\nacme,1,no,gold\n", false, true)
		f("name,id\nacme,1\n", false, true)
		f("name,id,plan\nacme,1,\n", false, false)
		f("name,id,active\nacme,1,\n", true, false)
		f("acme,1,no,gold\n", false, true)
		f("acme,1\n", false, true)
		f("acme,1,yes\n", true, true)
		f("acme,1,,\n", true, false)
		file = "more.yaml"
		f("- {name: acme, id: 1, <<: {active: false, plan: gold}}\n", false, true)
		f("- {name: acme, id: 1}\n", false, true)
		f("- {name: acme, id: 1, plan: ''}\n", false, false)
		f("- {name: acme, id: 1}\n- {name: bolt, id: 2, active: false}\n", true, false) // like an empty cell
	}
}

// TestEditCompletesNoBrokenFile: the line end or the column that a command adds must not make Jetway use the file.
func TestEditCompletesNoBrokenFile(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const whole = "name,id,active\nacme,1,no\n"
	b := start(t, 1, options{directory: "file: t.csv", files: []harness.Option{harness.WithFile("t.csv", whole)}})[0]
	f := func(table string, isRefused bool) {
		t.Helper()
		b.WriteFile(t, "t.csv", table)
		if _, err := b.run(t, "tenants", "add", "bolt", "--inactive"); (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), "nothing is changed") {
			t.Errorf("with %q: %v", table, err)
		}
		if got := b.get("acme.app.test", ""); got != "403" {
			t.Errorf("with %q, the response is %s", table, got)
		}
	}
	f("name,id\nacme,1\n", true)
	f("name,id,active\nacme,1", true)
	f("name,id,active\nacme,1,no", false)
}

// TestBlockFollowsNewID: an import gives IDs to tenants that had none.
func TestBlockFollowsNewID(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{directory: "file: t.csv, domain_column: domain", files: []harness.Option{harness.WithFile("t.csv", "name,domain\nacme,\n")}})[0]
	b.mustRun(t, "block", "127.0.0.1", "--tenant", "acme")
	b.mustRun(t, "tenants", "import", "--store", "t.csv")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "file: t.csv, domain_column: domain", "store: true", 1))
	b.mustRun(t, "reload")
	harness.Eventually(t, "the block counts for the ID", func() bool { return b.get("acme.app.test", "") == "403" })
	b.mustRun(t, "unblock", "127.0.0.1", "--tenant", "acme")
	expect(t, []*balancer{b}, "acme.app.test", "", "shared acme 1")
}

// TestSettingsInTheStore: they hold at once on both peers, also the first quota, and go along in an export.
func TestSettingsInTheStore(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	b := all[0]
	b.mustRun(t, "tenants", "add", "acme", "--set", "allow_from=10.0.0.0/8", "--set", "daily_quota.requests=1")
	expect(t, all, "acme.app.test", "", "403")
	key := b.mustRun(t, "tenants", "key", "add", "acme")
	b.mustRun(t, "tenants", "export", "out.csv")
	all[1].mustRun(t, "tenants", "set", "acme", "--set", "allow_from=")
	if first, second := b.get("acme.app.test", key), b.get("acme.app.test", key); !strings.Contains(first, "acme") || second != "429" {
		t.Errorf("with a quota of one request: %s, then %s", first, second)
	}
	contains(t, b.mustRun(t, "tenants", "import", "out.csv"), "1 changed")
	expect(t, all, "acme.app.test", "", "403")
	_, err := b.run(t, "tenants", "set", "acme", "--set", "allow_form=::1")
	contains(t, fmt.Sprint(err), "expected allow_from")

	// A mistake in the file does not keep the operator from ending access.
	b.WriteFile(t, "loadbalancer.conf", "services: {")
	b.mustRun(t, "tenants", "key", "revoke", fmt.Sprintf("%.6x", sha256.Sum256([]byte(strings.TrimSpace(key)))))
	b.mustRun(t, "tenants", "set", "acme", "--state", "suspended")
	contains(t, b.mustRun(t, "tenants", "list"), "suspended")
}

// TestImportIsAllOrNothing: a mistake in a later part keeps the first one out too.
func TestImportIsAllOrNothing(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.must(t, "POST", "/tenants", `{"name": "t6000", "id": 1}`)
	var file strings.Builder
	for i := range 6001 {
		fmt.Fprintf(&file, "t%d,%d\n", i, i+10)
	}
	b.WriteFile(t, "many.csv", file.String())
	_, err := b.run(t, "tenants", "import", "many.csv")
	contains(t, fmt.Sprint(err), "t6000", "an ID never changes", "nothing is imported")
	if r := b.must(t, "GET", "/tenants", ""); r.Matching != 1 {
		t.Errorf("%d tenants", r.Matching)
	}
}

// TestCommandWithoutVariable: under cron, the default of a variable can lead to a file that is not in use.
func TestCommandWithoutVariable(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	for _, used := range []string{"own.csv", "tenants.csv"} {
		b := start(t, 1, options{directory: `file: "${TEST_FILE:-tenants.csv}"`, files: []harness.Option{harness.WithEnv("TEST_FILE=" + used), harness.WithFile(used, "name,id\n")}})[0]
		if _, err := b.run(t, "tenants", "add", "acme"); used == "own.csv" {
			contains(t, fmt.Sprint(err), "set TEST_FILE for this command")
		} else if err != nil {
			t.Error(err)
		}
	}
}

func TestMisspelledFormUndoesNoMove(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1)[0]
	b.mustRun(t, "move", "acme", "--to", "private")
	contains(t, b.call("POST", "/tenants/acme/move", "too=shared", "Content-Type", "application/x-www-form-urlencoded").Error, "to is missing")
	contains(t, b.get("acme.app.test", ""), "private acme")
}

func TestRepeatedRemovalSuggestsNoOtherTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1)[0]
	b.mustRun(t, "tenants", "add", "acme1")
	b.mustRun(t, "tenants", "remove", "acme1")
	_, err := b.run(t, "tenants", "remove", "acme1")
	if said := fmt.Sprint(err); !strings.Contains(said, "removed already") || strings.Contains(said, "did you mean") {
		t.Error(said)
	}
}
