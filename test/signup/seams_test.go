package signup

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/test/harness"
)

const inFile = "file: tenants.csv"

func keysOf(names ...string) string {
	text := "tenant,sha256\n"
	for _, name := range names {
		text += fmt.Sprintf("%s,%x\n", name, sha256.Sum256([]byte("key-of-"+name)))
	}
	return text
}

func startWithFile(t *testing.T, count int, keys ...string) []*balancer {
	return start(t, count, options{directory: inFile, files: []harness.Option{
		harness.WithFile("tenants.csv", "name,id\nacme,1\nbolt,2\ncore,3\n"), harness.WithFile("api-keys.csv", keysOf(keys...))}})
}

func (b *balancer) switchToStore(t *testing.T) {
	b.mustRun(t, "tenants", "import", "--store", "tenants.csv")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, inFile, "store: true", 1))
	b.mustRun(t, "reload")
}

func TestExportReplacesNoFileInUse(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme")[0]
	contains(t, b.mustRun(t, "tenants", "import", "--store", "tenants.csv"), "1 keys added")
	refused := func() {
		for _, file := range []string{"tenants.csv", "backup.csv"} {
			_, err := b.run(t, "tenants", "export", file)
			contains(t, fmt.Sprint(err), "which is in use")
		}
	}
	refused()
	b.Stop()
	refused()
}

func TestImportTakesNoKeyOfAnotherTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := startWithFile(t, 1, "acme", "fox")
	b := all[0]
	b.switchToStore(t)
	b.WriteFile(t, "more.csv", "name,id\nacme,1\nfox,77\n")
	contains(t, b.mustRun(t, "tenants", "import", "more.csv"), "1 left out")
	expect(t, all, "fox.app.test", "key-of-fox", "401")
	b.WriteFile(t, "api-keys.csv", keysOf("acme", "owl"))
	b.WriteFile(t, "more.csv", "name,id\nowl,78\n")
	b.mustRun(t, "tenants", "import", "more.csv")
	expect(t, all, "owl.app.test", "key-of-owl", "401")
}

func TestImportFollowsRenamesOfTheDirectory(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := startWithFile(t, 1)
	b := all[0]
	b.mustRun(t, "tenants", "import", "--store", "tenants.csv")
	b.WriteFile(t, "tenants.csv", "name,id\nbolt,9\ncore,1\nbolt2,2\nacme,3\n")
	b.mustRun(t, "reload")
	b.switchToStore(t)
	for name, id := range map[string]int{"bolt": 9, "core": 1, "bolt2": 2, "acme": 3} {
		expect(t, all, name+".app.test", "", fmt.Sprint("shared ", name, " ", id))
	}
	b.mustRun(t, "tenants", "set", "bolt2", "--name", "bolt3")
	_, err := b.run(t, "tenants", "import", "tenants.csv")
	contains(t, fmt.Sprint(err), "bolt3 already has the id 2")
}

func TestRefusedSwitchNamesTheMissingTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme")[0]
	b.mustRun(t, "tenants", "import", "--store", "tenants.csv")
	b.WriteFile(t, "tenants.csv", "name,id\nbolt,2\ncore,3\n")
	b.WriteFile(t, "api-keys.csv", keysOf())
	b.mustRun(t, "reload")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, inFile, "store: true", 1))
	_, err := b.run(t, "reload")
	contains(t, fmt.Sprint(err), "the file has no tenant acme", "DELETE")
	b.WriteFile(t, "tenants.csv", "name,id\nbolt,2\ncore,2\n")
	_, err = b.run(t, "reload")
	contains(t, fmt.Sprint(err), "cannot compare the store", "tenants.csv:3")
}

// commit applies a configuration, and returns the body for a rollback.
func (b *balancer) commit(conf string) string {
	file, _ := json.Marshal(admin.ConfigFile{Text: conf})
	var step admin.PreparedConfig
	json.Unmarshal([]byte(b.call("POST", "/config/prepare", string(file)).text), &step)
	id := fmt.Sprintf(`{"id": %q}`, step.ID)
	b.call("POST", "/config/commit", id)
	return id
}

// TestStoredTenantKeepsItsPlan: no rollback takes the plan away, and a reload says if it does.
func TestStoredTenantKeepsItsPlan(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	id := b.commit(strings.ReplaceAll(b.conf, "gold", "tin"))
	b.must(t, "POST", "/tenants", `{"name": "acme", "plan": "tin"}`)
	contains(t, b.call("POST", "/config/rollback", id).text, "with a rollback, 1 stored tenants lose")
	file, _ := json.Marshal(admin.ConfigFile{Text: b.conf})
	contains(t, b.call("POST", "/config/prepare", string(file)).text, "1 stored tenants lose")
	b.mustRun(t, "tenants", "set", "acme", "--domain", "shared")
	b.WriteFile(t, "loadbalancer.conf", strings.ReplaceAll(b.conf, "shared", "renamed")) // so it waits for the operator
	contains(t, b.call("POST", "/reload", "").text, "1 stored tenants lose the limits and quotas of plan tin")
}

func TestRollbackKeepsDomainOfStoredTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	id := b.commit(strings.ReplaceAll(b.conf, "shared", "renamed"))
	b.must(t, "POST", "/tenants", `{"name": "acme", "domain": "renamed"}`)
	contains(t, b.call("POST", "/config/rollback", id).text, "with a rollback, 1 stored tenants get 503")
}

func TestRollbackKeepsMaintenanceOfRenamedService(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	renamed := strings.Replace(b.conf, "  app: {", "  shop: {", 1)
	b.must(t, "POST", "/config/rollback", b.commit(renamed))
	id := b.commit(renamed)
	b.mustRun(t, "maintenance", "on", "shop")
	contains(t, b.call("POST", "/config/rollback", id).text, "service shop is in maintenance")
}

func TestMissingPlanOfStoredTenantsWarns(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	file := harness.WithFile("tenants.csv", "name,id,plan\nacme,1,tin\nbolt,2,gold\n")
	b := start(t, 1, options{directory: inFile, files: []harness.Option{file}})[0]
	b.mustRun(t, "tenants", "import", "--store", "tenants.csv")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, inFile, "store: true", 1))
	b.mustRun(t, "reload")
	contains(t, b.must(t, "GET", "/overview", "").text, "so its 1 stored tenants get the limits")
	b.mustRun(t, "tenants", "set", "acme", "--plan", "gold")
	if text := b.must(t, "GET", "/overview", "").text; strings.Contains(text, "no plan is called") {
		t.Errorf("the warning stays: %s", text)
	}
}

func TestNoTenantGetsTheHostOfAService(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", b.conf+"  www: {hosts: [www.app.test], respond: 200}\n")
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "add", "acme")
	for _, args := range [][]string{{"tenants", "add", "WWW"}, {"tenants", "set", "acme", "--name", "www"}} {
		_, err := b.run(t, args...)
		contains(t, fmt.Sprint(err), "the name www is taken, because the configuration uses www.app.test")
	}
	if text := b.mustRun(t, "tenants", "show", "www"); strings.Contains(text, "active") {
		t.Errorf("an unknown tenant is active:\n%s", text)
	}
}

func TestShowLeavesOutServicesWithoutTenants(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", b.conf+"  site: {hosts: [site.test], domains: [app], identify: []}\n")
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "add", "acme")
	if text := b.mustRun(t, "tenants", "show", "acme"); strings.Contains(text, "site.test") || !strings.Contains(text, "*.app.test") {
		t.Errorf("the services of the tenant are:\n%s", text)
	}
	b.mustRun(t, "tenants", "set", "acme", "--hosts", "acme.test=site.test")
	contains(t, b.mustRun(t, "tenants", "show", "acme"), "site site.test shared")
}

// TestNamesOverHTTPS: a name with a dot needs a certificate for its host, and "jetway dashboard" names admin.host.
func TestNamesOverHTTPS(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "before.tls")
	_, cert, key := harness.Certificate(t, "*.app.test", "*.eu.app.test", "lb.test")
	b.WriteFile(t, "app.crt", cert)
	b.WriteFile(t, "app.key", key)
	address := harness.Loopback(harness.FreePort(t))
	b.WriteFile(t, "loadbalancer.conf", strings.NewReplacer("admin: {", "admin: {host: lb.test, ",
		"listeners: [", fmt.Sprintf("listeners: [{address: %q, public_port: 8443, tls: {certificates: [{cert_file: app.crt, key_file: app.key}]}}, ", address)).Replace(b.conf))
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "add", "acme.eu")
	b.mustRun(t, "tenants", "set", "before.tls", "--plan", "gold")
	for _, args := range [][]string{{"tenants", "add", "a.b"}, {"tenants", "set", "acme.eu", "--name", "a.b"}} {
		_, err := b.run(t, args...)
		contains(t, fmt.Sprint(err), "no wildcard certificate covers a.b.app.test")
	}
	out, _ := harness.Output(exec.CommandContext(t.Context(), harness.Binary(t), "dashboard", "--admin", "unix:"+b.Socket()))
	contains(t, string(out), "open https://lb.test:8443/ and log in with a token")
}

// TestNameTooLongForDNS: nobody could reach such a tenant.
func TestNameTooLongForDNS(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b, name := start(t, 1, options{})[0], strings.Repeat("a", 63)
	b.mustRun(t, "tenants", "add", name)
	for _, args := range [][]string{{"tenants", "add", name + "b"}, {"tenants", "set", name, "--name", name + "b"}} {
		_, err := b.run(t, args...)
		contains(t, fmt.Sprint(err), "is too long for the host "+name+"b.app.test")
	}
	_, err := b.run(t, "tenants", "add", "inc.")
	contains(t, fmt.Sprint(err), "invalid host inc..app.test")
}

func TestImportNamesTenantsThatItDoesNotDelete(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "gone", "--id", "7")
	b.WriteFile(t, "more.csv", "name,id\nlate,8\n#removed gone,7\n")
	contains(t, b.mustRun(t, "tenants", "import", "more.csv"), "1 tenants, such as gone, stay")
}

// TestStatusNamesTheColumnOfDomains: a domain whose tenants are "none" looks as if it could go.
func TestStatusNamesTheColumnOfDomains(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	file := harness.WithFile("t.csv", "name,id,cell\nacme,1,private\n")
	b := start(t, 1, options{directory: "file: t.csv, domain_column: cell", files: []harness.Option{file}})[0]
	contains(t, b.mustRun(t, "status"), "900-999, by column cell")
}

func TestStatusKnowsWhereTenantsWereMoved(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	for _, way := range [][]string{nil, {"--cutover", "--", "true"}} {
		b := start(t, 1, options{})[0]
		b.WriteFile(t, "loadbalancer.conf", strings.ReplaceAll(b.conf, "900-999", "none"))
		b.mustRun(t, "reload")
		b.mustRun(t, "tenants", "add", "acme")
		if text := b.mustRun(t, "status"); strings.Contains(text, "by moves") {
			t.Error(text)
		}
		b.mustRun(t, append([]string{"move", "acme", "--to", "private"}, way...)...)
		contains(t, b.mustRun(t, "status"), "by moves")
	}
}

func TestStatusKnowsTheDomainsOfStoredTenants(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme", "--domain", "private")
	contains(t, b.mustRun(t, "status"), "900-999, 1 placed")
	b.WriteFile(t, "loadbalancer.conf", strings.ReplaceAll(b.conf, "private", "other"))
	b.mustRun(t, "reload")
	contains(t, b.must(t, "GET", "/overview", "").text, "so its 1 stored tenants get 503")
	b.mustRun(t, "tenants", "set", "acme", "--domain", "other")
	if text := b.must(t, "GET", "/overview", "").text; strings.Contains(text, "missing_domain") {
		t.Errorf("the warning stays: %s", text)
	}
}

func TestListedPlanStays(t *testing.T) {
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	contains(t, b.must(t, "POST", "/tenants", `{"name": "vip", "plan": "small"}`).text, "the plan listed stays in effect")
	contains(t, b.mustRun(t, "tenants", "set", "vip", "--plan", "gold", "-o", "json"), "the plan listed stays in effect")
}

func TestReplacedHostIsNamed(t *testing.T) {
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme", "--hosts", "a.acme.test")
	contains(t, b.mustRun(t, "tenants", "set", "acme", "--hosts", "b.acme.test", "-o", "json"), "loses the host a.acme.test")
	b.mustRun(t, "tenants", "set", "acme", "--issuer-ids", "org_a")
	contains(t, b.mustRun(t, "tenants", "set", "acme", "--issuer-ids", "org_b", "-o", "json"), "loses the issuer's ID")
	contains(t, b.must(t, "POST", "/stored-tenants", `{"tenants": [{"name": "acme", "hosts": [{"host": "c.acme.test"}]}]}`).text, "lacks b.acme.test")
}

func TestLackingNamesPeerWithFile(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := startWithFile(t, 2)
	all[0].switchToStore(t)
	contains(t, all[0].call("POST", "/tenants", `{"name": "new"}`).text, `"lacking"`, "another tenant directory")
}

func TestSignUpRepeatsAfterRename(t *testing.T) {
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	first := b.must(t, "POST", "/tenants", `{"name": "acme"}`, "Idempotency-Key", "one")
	b.mustRun(t, "tenants", "set", "acme", "--name", "acme2")
	for key, body := range map[string]string{"one": `{"name": "acme"}`,
		"": fmt.Sprintf(`{"name": "acme", "id": %d}`, first.ID)} {
		if r := b.must(t, "POST", "/tenants", body, "Idempotency-Key", key); r.status != 200 || r.ID != first.ID {
			t.Errorf("%s gives %d %s", body, r.status, r.text)
		}
	}
	if r := b.must(t, "POST", "/tenants", `{"name": "acme"}`, "Idempotency-Key", "two"); r.status != 201 {
		t.Errorf("another sign-up gives %d %s", r.status, r.text)
	}
}

// TestPauseAfterRename: it waits for the requests that have begun under the old name, or a cutover would lose their writes.
func TestPauseAfterRename(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b, m := start(t, 1, options{})[0], harness.StartMember(t, "silent", func(c *harness.MemberConn, _ *harness.Request) { c.AwaitClose(harness.ClientTimeout) })
	b.WriteFile(t, "loadbalancer.conf", b.conf+fmt.Sprintf("  db: {hosts: [\"*.app.test/db\"], health: {type: none}, members: [\"127.0.0.1:%d\"]}\n", m.Port))
	b.mustRun(t, "reload")
	b.must(t, "POST", "/tenants", `{"name": "acme"}`)
	b.must(t, "POST", "/tenants", `{"name": "other"}`)
	harness.Dial(t, b.HTTP).Send("POST /db HTTP/1.1\r\nHost: acme.app.test\r\nContent-Length: 0\r\n\r\n")
	harness.Eventually(t, "the member has the write", func() bool { return len(m.Requests()) == 1 })
	b.must(t, "PATCH", "/tenants/acme", `{"name": "beta"}`)
	b.must(t, "POST", "/tenants/other/pause", "")
	harness.Eventually(t, "the pause names the write", func() bool {
		r := b.call("POST", "/tenants/beta/pause?drain=0s&timeout=300ms", "")
		if r.status == 200 {
			t.Fatalf("the pause has not waited: %s", r.text)
		}
		return strings.Contains(r.Error, "requests have not ended in time: 1 at lb1")
	})
	m.Close()
}

// TestNoTenantGetsTheAddressOfAnother: own hosts come before the pattern "*", at which identify can find tenants too.
func TestNoTenantGetsTheAddressOfAnother(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, `["*.app.test"]`, `[app.test, "*"]`, 1))
	b.mustRun(t, "reload")
	b.must(t, "POST", "/tenants", `{"name": "acme"}`)
	b.must(t, "POST", "/tenants", `{"name": "eve", "hosts": [{"host": "www.eve.test"}]}`)
	contains(t, b.call("PUT", "/tenants/eve/hosts/acme.app.test", "").Error, "is the address of the tenant name acme")
	contains(t, b.get("acme.app.test", ""), "shared acme")
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, `["*.app.test"]`, `[app.test, "*/app"]`, 1))
	b.mustRun(t, "reload")
	contains(t, b.call("PUT", "/tenants/eve/hosts/acme.app.test?target=app.test", "").Error, "is the address of the tenant name acme")
}

func TestRenameOfTenantWithItsOwnService(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "big")
	use := func(more string) {
		b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "services:\n", "services:\n  vip: {hosts: [big.app.test], members: [127.0.0.1:1]"+more+"}\n", 1))
		b.mustRun(t, "reload")
	}
	use(`, identify: [{host: "{tenant}.app.test"}]`)
	contains(t, b.call("PATCH", "/tenants/big", `{"name": "small"}`).Error, "first add such a host for small")
	use("")
	contains(t, b.must(t, "PATCH", "/tenants/big", `{"name": "small"}`).text, "leaves the servers of big.app.test")
}

func TestCheckNamesLostHostsOfTheStore(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme", "--hosts", "shop.acme.test=acme.app.test")
	b.WriteFile(t, "new.conf", strings.ReplaceAll(b.conf, "app.test", "new.test"))
	contains(t, b.mustRun(t, "check", "-c", "new.conf", "--against", "live"), "no longer reach their tenant: shop.acme.test of acme")
}

// TestRollbackCountsOnlyLaterChanges: a tenant may lose the plan that it lacked before, but no quota that it has got since.
func TestRollbackCountsOnlyLaterChanges(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.must(t, "POST", "/tenants", `{"name": "acme", "plan": "gold"}`)
	b.commit(strings.ReplaceAll(b.conf, "gold", "tin"))
	b.must(t, "POST", "/config/rollback", b.commit(b.conf))
	id := b.commit(strings.Replace(b.conf, "  app:", "  shop:", 1))
	b.mustRun(t, "tenants", "set", "acme", "--set", "daily_quota.requests=1", "--set", "daily_quota.service=shop")
	contains(t, b.call("POST", "/config/rollback", id).text, "lose their own quota for service shop")
}

func TestSiteThatIsAwayCanHaveTheKey(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b, own := start(t, 1, options{})[0], harness.Loopback(harness.FreePort(t))
	b.must(t, "POST", "/tenants", `{"name": "acme"}`)
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "loadbalancer:\n", fmt.Sprintf(`loadbalancer:
  site: eu
  sites: {eu: {balancers: [%q]}, us: {balancers: [%q]}}
  site_link: {listen: %[1]q, key_file: peer.key}
`, own, harness.Loopback(harness.FreePort(t))), 1))
	b.mustRun(t, "reload")
	harness.Eventually(t, "it says how to revoke the key", func() bool {
		return strings.Contains(b.call("DELETE", "/tenants/acme/keys/"+strings.Repeat("1", 64), "").text, "/revoke")
	})
}

func TestNewPlaceNamesLostGuards(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "shared: {}, private: {", "shared: {credential: required}, private: {plans: [gold], ", 1))
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "add", "acme")
	for i, change := range []string{"--domain=private", "--domain=", "--plan=gold", "--plan=small"} {
		if dry := b.call("PATCH", "/tenants/acme?dry_run=1&"+change[2:], "").text; strings.Contains(dry, "lets more clients in") != (i%2 == 0) {
			t.Errorf("dry run of %s: %s", change, dry)
		}
		if out := b.mustRun(t, "tenants", "set", "acme", change); strings.Contains(out, "lets more clients in: shared/worker has credential") != (i%2 == 0) {
			t.Errorf("%s: %s", change, out)
		}
	}
}

func TestRefusedNameReachesNoOtherTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "izmir")
	for _, line := range []string{"tenants add İzmir", "tenants key add İzmir", "tokens create own --tenant İzmir", "tenants set İzmir --plan gold",
		"tenants state İzmir suspended", "tenants show İzmir", "usage --tenant İzmir", "tenants remove İzmir"} {
		_, err := b.run(t, strings.Fields(line)...)
		contains(t, fmt.Sprint(line, err), "letters")
	}
}

func TestRenameKeepsGuardOfName(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	guards := "rules: [{headers: {Host: acme.app.test}, respond: 403}, {headers: {Host: apex.app.test}, respond: 403}]"
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "domains: {", guards+", domains: {", 1))
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "add", "acme")
	_, err := b.run(t, "tenants", "set", "acme", "--name", "bolt")
	contains(t, fmt.Sprint(err), "guards acme by name")
	b.mustRun(t, "tenants", "set", "acme", "--name", "apex")
}

// TestBillOfOneIsNotThatOfAll: a script that reads the total would charge it to one tenant.
func TestBillOfOneIsNotThatOfAll(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	for _, query := range []string{"tenant_id=1", "id=1", "tenantId=1", "Tenant=acme", "tenant[]=acme", "tenant_id=YQ==", "tenant_id[]=1", "filter[tenant]=acme", "filter[name][eq]=acme", "names=acme", "query=acme", "$filter=acme", "tenant=&tenant=acme"} {
		if r := b.call("GET", "/usage?"+query, ""); r.status != 422 {
			t.Errorf("%s: %d %s", query, r.status, r.text)
		}
	}
	contains(t, b.call("GET", "/figures?tenant=acme", "").text, "expected tenants=NAME")
	if r := b.call("GET", "/tenants?name=acme", ""); r.status != 422 {
		t.Errorf("list: %d %s", r.status, r.text)
	}
	contains(t, b.must(t, "GET", "/usage?month=2026-12", "").text, `is ignored`)
	contains(t, b.must(t, "GET", "/usage?tenant=", "").text, `the bill has all tenants`)
	b.mustRun(t, "tenants", "add", "acme")
	contains(t, b.must(t, "POST", "/tenants/acme/state?state=active&message=Overdue", "").text, "get no message")
	b.mustRun(t, "tenants", "state", "acme", "suspended", "--message", "Invoice 18")
	contains(t, b.mustRun(t, "orders"), `suspended ("Invoice 18")`)
}

func TestNullIDDeletesNobody(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme")
	contains(t, b.call("DELETE", "/tenants/acme", `{"id":null}`).text, "leave it out")
}

// TestHabitsOfJavaScript: it rounds large numbers, and axios marks lists with brackets.
func TestHabitsOfJavaScript(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.mustRun(t, "tenants", "add", "acme", "--id", "1800000000000000000")
	b.mustRun(t, "tenants", "add", "bolt", "--id", "1800000000000000001")
	b.mustRun(t, "tenants", "remove", "acme")
	contains(t, b.call("DELETE", "/tenants/bolt?id=1800000000000000000", "").text, "nothing is deleted")
	contains(t, b.call("GET", "/usage?tenant%5B%5D=bolt", "").text, "expected tenant=VALUE")
}
