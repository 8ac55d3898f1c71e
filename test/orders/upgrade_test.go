package orders

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestUpgradeTakesNoRefusedFiles: the installation of a package must not lose the tenants that a reload has kept.
func TestUpgradeTakesNoRefusedFiles(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newFleet(t, "").start().all[0]
	f := func(name string, change func(string) string, want string) {
		t.Helper()
		text, _ := os.ReadFile(filepath.Join(b.Dir, name))
		b.WriteFile(t, name, change(string(text)))
		if out, err := b.Upgrade(t); err == nil || !strings.Contains(out, want) {
			t.Fatalf("with a changed %s: %v: %s", name, err, out)
		}
		b.WriteFile(t, name, string(text))
	}
	f("tenants.csv", func(string) string { return "name,id,plan\nacme,1\n" }, "lost 7 of 8 tenants")
	f("loadbalancer.conf", strings.NewReplacer("file: tenants.csv", "store: true").Replace, "the store has no tenant")
	b.upgrade(t)
}

// TestCrashTakesNoRefusedSwitch: a crash is no operator's decision to begin with an empty store.
func TestCrashTakesNoRefusedSwitch(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newFleet(t, "").start().all[0]
	path := filepath.Join(b.Dir, "loadbalancer.conf")
	harness.Eventually(t, "the configuration has a copy", func() bool {
		_, err := os.Stat(filepath.Join(b.state(), "last-start"))
		return err == nil
	})
	b.Kill()
	text, _ := os.ReadFile(path)
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(string(text), "file: tenants.csv", "store: true", 1))
	b.restart(t)
	if r := b.api("GET", "/tenants"); r.status != 200 || !strings.Contains(r.text, "acme") {
		t.Errorf("the tenants: %s", r.text)
	}
}

// TestCrashTakesNoHeldChangeOfStore: only the store knows which tenants a change would take from their domains.
func TestCrashTakesNoHeldChangeOfStore(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newFleet(t, "").start().all[0]
	change := func(pairs ...string) {
		text, _ := os.ReadFile(filepath.Join(b.Dir, "loadbalancer.conf"))
		b.WriteFile(t, "loadbalancer.conf", strings.NewReplacer(pairs...).Replace(string(text)))
	}
	b.WriteFile(t, "placed.csv", "name,id,domain\nacme,1,b\nstate,2,b\npaused,3,b\n")
	b.must(t, "tenants import --store "+filepath.Join(b.Dir, "placed.csv"))
	change("file: tenants.csv", "store: true, max_shrink: 100%", "apply_large_changes: true", "apply_large_changes: false")
	b.must(t, "reload")
	b.expect(t, "acme", "b")
	b.Kill()
	change("store: true", `http: {url: "http://`+b.HTTP+`/{tenant}", keys_url: "http://`+b.HTTP+`/keys/{sha256}"}`)
	b.restart(t)
	b.expect(t, "acme", "b")
}

// TestOrderOutlastsOldProcess: the old process reads no files, so it still needs an order that the new one has followed.
func TestOrderOutlastsOldProcess(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(name, domains string, commands ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFleet(t, "").start().all[0]
			for _, line := range commands {
				b.must(t, line)
			}
			b.edit(t, "loadbalancer.conf", "timeouts: {drain: 2s}", "timeouts: {drain: 10m, idle: 10m}")
			client := harness.Dial(t, b.HTTP)
			expectB := func() {
				t.Helper()
				client.Send("GET / HTTP/1.1\r\nHost: acme.app.test\r\n\r\n")
				if a, err := client.Await("GET", harness.ClientTimeout); err != nil {
					t.Fatal(err)
				} else if string(a.Body) != "b" {
					t.Fatalf("the tenant is back in %s", a.Body)
				}
			}
			expectB()
			if out, err := b.Upgrade(t); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			b.edit(t, "loadbalancer.conf", "{a: {}, b: {tenant_range: none}", domains)
			// Orders that neither process needs end meanwhile, one in each round. A new process needs 7 for its first look at releases.
			for range 9 {
				b.must(t, "move cut0 --to shopb --cutover -- true")
				b.must(t, "move cut0 --to shopa --cutover -- true")
				harness.Eventually(t, "the other cutover has ended", func() bool { return !strings.Contains(b.must(t, "orders"), "cut0") })
			}
			expectB()
			harness.Eventually(t, "the order has ended with the old process", func() bool {
				return !strings.Contains(b.must(t, "orders"), name) && !strings.Contains(b.api("GET", "/releases").text, `"replaced"`)
			})
		})
	}
	f("cutover", "{a: {}, b: {tenants: [acme]}", "move acme --to b --cutover -- true")
	f("move", "{a: {}, b: {tenants: [acme]}", "move acme --to b --stay 0s")
	f("release", `{b: {tenant_range: "*"}`, "release start app --to b --percent 100 --stay 0s", "release finish app")
}

// TestReleaseFinishesBesideOldProcess: that one never gets a domain that is added later, and a finish takes nothing from it.
func TestReleaseFinishesBesideOldProcess(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newFleet(t, "").start().all[0]
	b.edit(t, "loadbalancer.conf", "timeouts: {drain: 2s}", "timeouts: {drain: 10m, idle: 10m}")
	client := harness.Dial(t, b.HTTP)
	request := func() {
		t.Helper()
		client.Send("GET / HTTP/1.1\r\nHost: acme.rel.test\r\n\r\n")
		if _, err := client.Await("GET", harness.ClientTimeout); err != nil {
			t.Fatal(err)
		}
	}
	request()
	if out, err := b.Upgrade(t); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	b.edit(t, "loadbalancer.conf", "domain: relc,", "domain: reld,")
	b.edit(t, "loadbalancer.conf", "relc: {", "reld: {")
	b.must(t, "release start rel --to reld --steps 100 --every 1s")
	harness.Eventually(t, "the release has finished", func() bool {
		b.get("acme.rel.test")
		return strings.Contains(b.api("GET", "/releases").text, `"finished"`)
	})
	request() // the old process is still there
}

// TestNewPeerKeyNeedsUpgrade: "systemctl reload" runs this command.
func TestNewPeerKeyNeedsUpgrade(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newFleet(t, "", "").start().all[0]
	before := b.Current()
	key, _ := os.ReadFile(filepath.Join(b.Dir, "peer.key"))
	b.WriteFile(t, "peer.key", string(key)+"ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=\n")
	if out, err := b.Upgrade(t, "--if-needed"); err != nil || b.Current() == before {
		t.Errorf("%v: %s", err, out)
	}
}
