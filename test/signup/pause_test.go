package signup

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestHeldRequestKeepsItsTenant: it goes on neither as that of the name's next tenant, nor as that of none.
func TestHeldRequestKeepsItsTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	f := func(lines, resumed, want string) {
		t.Helper()
		b, got := startWithFile(t, 1)[0], make(chan string, 1)
		b.commit(strings.Replace(b.conf, "unknown: refuse", "", 1))
		b.mustRun(t, "tenants", "pause", "acme")
		go func() { got <- b.get("acme.app.test", "") }()
		harness.Eventually(t, "the request is held", func() bool { return b.Metric("jetway_requests_held") == "1" })
		b.WriteFile(t, "tenants.csv", "name,id\nbolt,2\ncore,3\n"+lines)
		b.mustRun(t, "reload")
		b.mustRun(t, "tenants", "resume", resumed)
		contains(t, <-got, want)
	}
	f("former,1\nacme,9\n", "former", "503")
	f("former,1\n", "former", "503")
	f("acme,1\n", "acme", "shared acme 1")
	f("acme,9\n", "acme", "shared acme 9")
}

func TestHeldRequestOfRemovedTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b, got := startWithFile(t, 1)[0], make(chan string, 1)
	b.mustRun(t, "tenants", "pause", "acme")
	go func() { got <- b.get("acme.app.test", "") }()
	harness.Eventually(t, "the request is held", func() bool { return b.Metric("jetway_requests_held") == "1" })
	for _, line := range []string{"", "acme,9\n"} {
		b.WriteFile(t, "tenants.csv", "name,id\nbolt,2\ncore,3\n"+line)
		b.mustRun(t, "reload")
	}
	b.run(t, "tenants", "resume", "acme") // it need not be paused
	if response := <-got; strings.Contains(response, "shared acme") {
		t.Errorf("the next tenant has got the request: %s", response)
	}
}

// TestFailedCutoverOfPlacedTenant: nobody may write to the incomplete copy.
func TestFailedCutoverOfPlacedTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	b := all[0]
	b.must(t, "POST", "/tenants", `{"name": "acme", "id": 1}`)
	_, err := b.run(t, "move", "acme", "--to", "private", "--cutover", "--", "sh", "-c", `"$0" tenants set acme --domain private; false`, harness.Binary(t))
	contains(t, fmt.Sprint(err), "acme stays paused", "placed in private meanwhile")
	b.mustRun(t, "tenants", "set", "acme", "--domain", "")
	b.mustRun(t, "tenants", "resume", "acme")
	expect(t, all, "acme.app.test", "", "shared acme 1")
}

// TestFailedCutoverOfTenantPlacedInFile: the file has just changed, and only at the peer.
func TestFailedCutoverOfTenantPlacedInFile(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const table = "name,id,domain\nbolt,2,\nacme,1,"
	all := start(t, 2, options{directory: inFile + ", domain_column: domain", files: []harness.Option{harness.WithFile("tenants.csv", table+"\n")}})
	f := func(domain string, want ...string) {
		t.Helper()
		all[1].WriteFile(t, "next.csv", table+domain+"\n")
		_, err := all[0].run(t, "move", "acme", "--to", "private", "--cutover", "--", "sh", "-c", `cd "$0"; mv next.csv tenants.csv; false`, all[1].Dir)
		contains(t, fmt.Sprint(err), want...)
	}
	f("private\ncore,2,", "served where it was", "if you have placed the tenant in private, undo that now")
	f("private", "acme stays paused", "placed in private meanwhile")
}

// TestRollbackKeepsPlaceOfResumedTenant: it has written to its new domain since.
func TestRollbackKeepsPlaceOfResumedTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1)[0]
	placed := strings.Replace(b.conf, `private: {tenant_range: "900-999"}`, `private: {tenants: [acme]}`, 1)
	b.mustRun(t, "tenants", "pause", "acme")
	b.must(t, "POST", "/config/rollback", b.commit(placed))
	id := b.commit(placed)
	b.mustRun(t, "tenants", "resume", "acme")
	b.mustRun(t, "tenants", "pause", "acme")
	contains(t, b.call("POST", "/config/rollback", id).text, "the pause or cutover of acme may have ended")
	b.mustRun(t, "tenants", "resume", "acme")
	contains(t, b.get("acme.app.test", ""), "private acme")
}

// TestRollbackDuringResume: one that has named the tenant's place keeps it, although the pause has not ended there yet.
func TestRollbackDuringResume(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := startWithFile(t, 2)
	b := all[0]
	b.mustRun(t, "tenants", "pause", "acme")
	id := b.commit(strings.Replace(b.conf, `private: {tenant_range: "900-999"}`, `private: {tenants: [acme]}`, 1))
	contains(t, b.call("POST", "/tenants/acme/resume", "").Error, "stays paused") // the peer has another place
	contains(t, b.call("POST", "/config/rollback", id).text, "the pause or cutover of acme may have ended")
}

func TestFailedCutoverNamesChangedPlace(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "domains: {", `domains: {third: {tenant_range: "800-899"}, `, 1))
	b.mustRun(t, "reload")
	b.must(t, "POST", "/tenants", `{"name": "acme", "id": 1}`)
	_, err := b.run(t, "move", "acme", "--to", "private", "--cutover", "--", "sh", "-c", `"$0" tenants set acme --domain third; false`, harness.Binary(t))
	contains(t, fmt.Sprint(err), "its place or its hosts have changed meanwhile")
}

// TestRollbackAfterCutover: the change can have given the new domain the server that now has the data.
func TestRollbackAfterCutover(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1)[0]
	changed := strings.Replace(b.conf, "900-999", "800-999", 1)
	id := b.commit(changed)
	b.mustRun(t, "move", "acme", "--to", "private", "--cutover", "--dry-run", "--", "true")
	b.must(t, "POST", "/config/rollback", id)
	id = b.commit(changed)
	b.mustRun(t, "move", "acme", "--to", "private", "--cutover", "--", "true")
	contains(t, b.call("POST", "/config/rollback", id).text, "cutover of acme may have ended")
}

// TestRollbackBesideEarlierCutover: it has begun before the commit.
func TestRollbackBesideEarlierCutover(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1)[0]
	b.must(t, "POST", "/tenants/acme/cutover?to=private&id=cutover-1", "")
	contains(t, b.call("POST", "/config/rollback", b.commit(strings.Replace(b.conf, "900-999", "800-999", 1))).text, "cutover of acme may have ended")
	id := b.commit(b.conf)
	b.must(t, "POST", "/tenants/acme/cutover/finish?id=cutover-1", "")
	contains(t, b.call("POST", "/config/rollback", id).text, "cutover of acme may have ended")
}

func TestRollbackAfterMissedCutover(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := startWithFile(t, 2)
	link := func(state harness.Link) { all[0].Cut(state, all[1].Node) }
	id := all[0].commit(all[0].conf + "# changed\n")
	link(harness.Closed)
	all[1].mustRun(t, "move", "acme", "--to", "private", "--cutover", "--without", "lb1", "--", "true")
	link(harness.Open)
	harness.Eventually(t, "lb1 knows the cutover", func() bool { return strings.Contains(all[0].get("acme.app.test", ""), "private") })
	contains(t, all[0].call("POST", "/config/rollback", id).text, "cutover of acme may have ended")
}
