package signup

import (
	"crypto/sha256"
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

// TestImportAtPeerThatIsBehind: its file is older than what the other one has changed in the store since.
func TestImportAtPeerThatIsBehind(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{directory: inFile + ", domain_column: domain", files: []harness.Option{harness.WithFile("tenants.csv", "name,id,domain\nacme,1,\n")}})
	all[0].mustRun(t, "tenants", "import", "--store", "tenants.csv")
	all[0].WriteFile(t, "loadbalancer.conf", strings.Replace(all[0].conf, inFile+", domain_column: domain", "store: true", 1))
	all[0].mustRun(t, "reload")
	all[1].mustRun(t, "tenants", "import", "--store", "tenants.csv") // it changes nothing
	all[0].mustRun(t, "tenants", "set", "acme", "--domain", "private")
	_, err := all[1].run(t, "tenants", "import", "--store", "tenants.csv")
	contains(t, fmt.Sprint(err), "lb1 serves from the store already", "such as acme")
	expect(t, all[:1], "acme.app.test", "", "private acme 1")
}

// TestRemovalWhileStoppedEndsKeys: old copies of both files bring the tenant back, but not its key.
func TestRemovalWhileStoppedEndsKeys(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme", "bolt")[0]
	b.Stop()
	b.mustRun(t, "tenants", "remove", "acme")
	b.StartAgain(t)
	settle(t, b)
	b.WriteFile(t, "tenants.csv", "name,id\nacme,1\nbolt,2\ncore,3\n")
	b.WriteFile(t, "api-keys.csv", keysOf("acme", "bolt"))
	b.mustRun(t, "reload")
	contains(t, b.get("bolt.app.test", "key-of-bolt"), "shared bolt")
	contains(t, b.get("acme.app.test", "key-of-acme"), "401")
}

// TestRemovalThatIsTakenBack: Jetway has never seen it, so the key lives.
func TestRemovalThatIsTakenBack(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme")[0]
	b.Stop()
	b.mustRun(t, "tenants", "remove", "acme")
	b.WriteFile(t, "tenants.csv", "name,id\nacme,1\nbolt,2\ncore,3\n")
	b.WriteFile(t, "api-keys.csv", keysOf("acme"))
	b.StartAgain(t)
	settle(t, b)
	contains(t, b.get("acme.app.test", "key-of-acme"), "shared acme")
}

// TestRevocationWhileStoppedLasts: an old copy of the keys file does not bring the key back, even before the next start.
func TestRevocationWhileStoppedLasts(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme", "bolt")[0]
	b.Stop()
	b.mustRun(t, "tenants", "key", "revoke", fmt.Sprintf("%x", sha256.Sum256([]byte("key-of-acme"))))
	b.WriteFile(t, "api-keys.csv", keysOf("acme", "bolt"))
	b.StartAgain(t)
	settle(t, b)
	contains(t, b.get("acme.app.test", "key-of-acme"), "401")
	contains(t, b.get("bolt.app.test", "key-of-bolt"), "shared bolt")
}

// TestRevocationWhileStoppedMeetsOtherFile: the next start has another keys file.
func TestRevocationWhileStoppedMeetsOtherFile(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme", "bolt")[0]
	b.Stop()
	b.mustRun(t, "tenants", "key", "revoke", fmt.Sprintf("%x", sha256.Sum256([]byte("key-of-acme"))))
	b.WriteFile(t, "other-keys.csv", keysOf("acme", "bolt"))
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "directory: {", "directory: {keys_file: other-keys.csv, ", 1))
	b.StartAgain(t)
	settle(t, b)
	contains(t, b.get("acme.app.test", "key-of-acme"), "401")
	contains(t, b.get("bolt.app.test", "key-of-bolt"), "shared bolt")
}

// TestNewTenantWithOldIDGetsNoKey: both changes happen while Jetway is stopped.
func TestNewTenantWithOldIDGetsNoKey(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme", "bolt")[0]
	b.Stop()
	b.mustRun(t, "tenants", "remove", "acme")
	b.mustRun(t, "tenants", "add", "acme", "--id", "1")
	b.WriteFile(t, "api-keys.csv", keysOf("acme", "bolt"))
	b.StartAgain(t)
	settle(t, b)
	contains(t, b.get("acme.app.test", "key-of-acme"), "401")
}

// TestApplyWithoutOthers refuses to drop a removal or a new key, and nothing else.
func TestApplyWithoutOthers(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1, "acme")[0]
	apply := func(tenants string) string {
		b.WriteFile(t, "new/loadbalancer.conf", b.conf)
		b.WriteFile(t, "new/tenants.csv", "name,id,plan\nacme,1,\nbolt,2,\n"+tenants)
		b.WriteFile(t, "new/api-keys.csv", keysOf("acme"))
		_, err := b.run(t, "apply", "-c", "new/loadbalancer.conf")
		return fmt.Sprint(err)
	}
	b.mustRun(t, "tenants", "remove", "core")
	contains(t, apply("core,3,\n"), "tenants remove core")
	b.mustRun(t, "tenants", "add", "core", "--id", "4")
	contains(t, apply("core,3,\n"), "tenants remove core")
	contains(t, apply("core,4,basic\ndora,5,\n"), "<nil>")
	key := strings.TrimSpace(b.mustRun(t, "tenants", "key", "add", "bolt"))
	contains(t, apply("core,4,basic\n"), "tenants key add bolt")
	b.mustRun(t, "tenants", "key", "revoke", fmt.Sprintf("%x", sha256.Sum256([]byte(key))))
	contains(t, apply("core,4,basic\n"), "<nil>")
}

// TestSecondJetwayLacksStore: without the folder, it would serve suspended tenants.
func TestSecondJetwayLacksStore(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	_, err := start(t, 1, options{})[0].run(t, "run")
	contains(t, fmt.Sprint(err), "stop it, or give each a different")
	if strings.Contains(fmt.Sprint(err), "running without saved state") {
		t.Error(err)
	}
}

// TestStartLacksFolderOfStore is the same for a folder that cannot be made, as in the home of another user.
func TestStartLacksFolderOfStore(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	for _, dir := range []string{"/proc/none/state", "other.conf", "/proc/sys"} { // absent, a file, and read-only without a store
		b.WriteFile(t, "other.conf", `{loadbalancer: {name: other, state_dir: `+dir+`, listeners: [{address: "192.0.2.1:80"}]},
tenants: {identify: [{host: "{tenant}.a.test"}], directory: {store: true}}, services: {a: {hosts: ["*.a.test"], respond: 200}}}`)
		_, err := b.run(t, "run", "-c", "other.conf")
		if text := fmt.Sprint(err); !strings.Contains(text, "jetway: cannot create state_dir") && !strings.Contains(text, "jetway: cannot use state_dir") {
			t.Errorf("%s: %s", dir, text)
		}
	}
}
