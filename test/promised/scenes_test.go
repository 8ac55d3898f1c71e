package promised

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// sceneConfig is for load balancer number 1 of a scene. It takes more keys of loadbalancer, of tenants, and more sections.
const sceneConfig = `loadbalancer:
  name: lb%[1]d
  state_dir: state
  admin: {address: "127.0.0.%[1]d:9280"}
  listeners: [{address: "127.0.0.%[1]d:80"}]
  resolvers: ["127.0.0.1:53"]
  apply_large_changes: true
  usage: {period: 1m}
  tracing: {endpoint: "http://127.0.0.1:4318", sample: 0%%}
  webhooks: {url: "http://127.0.0.1:7200/", secret_file: webhook.secret}
%[2]s
membership:
  static:
    - {id: a1, domain: a, host: 127.0.0.1, http: 7000}
    - {id: b1, domain: b, host: 127.0.0.1, http: 7000}
    - {id: blue1, domain: blue, host: 127.0.0.1, http: 7000}
    - {id: green1, domain: green, host: 127.0.0.1, http: 7000}
tenants:
  amounts: [tokens]
  plans: {small: {monthly_quota: {requests: 1000}}}
  %[3]s
services:
  app: {hosts: ["*.app.test"], identify: [{host: "{tenant}.app.test"}], cache: true, domains: {a: {}, b: {tenant_range: none}}}
  shop: {hosts: [shop.test], domains: {blue: {}, green: {tenant_range: none}}}
%[4]s
`

const (
	twoSites = `  site: %s
  site_link: {listen: "127.0.0.%d:7443", key_file: site.key}
  sites: {eu: {balancers: ["127.0.0.1:7443"]}, us: {balancers: ["127.0.0.3:7443"]}}`
	firstPeer  = `standby: {listen: "127.0.0.1:7947", key_file: peer.key, peers: []}`
	secondPeer = `standby: {listen: "127.0.0.2:7947", key_file: peer.key, peers: ["127.0.0.1:7947"]}`
)

// TestRecordScenes makes the samples RELEASE-SCENE, which together have every kind of record. It needs root, and two minutes.
func TestRecordScenes(t *testing.T) {
	release := os.Getenv("JETWAY_RECORD")
	if release == "" {
		t.Skip("JETWAY_RECORD is not set")
	}
	scenes := map[string]func(*testing.T) *recorded{
		"file": recordFile, "store": recordStore, "http": recordHTTP, "sql": recordSQL, "database": recordDatabase,
	}
	for name, record := range scenes {
		t.Run(name, func(t *testing.T) {
			if t.Parallel(); !enterNamespace(t) {
				return
			}
			serve(t, "127.0.0.1:7000", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Jetway-Amounts", "tokens=7")
			}))
			lb := record(t)
			lb.process.Stop()
			lb.write("time", time.Now().UTC().Format(time.RFC3339)+"\n")
			for _, name := range []string{"state/last-start", "state/last-keys"} {
				if text := lb.read(name); text != "" {
					lb.write(name, strings.ReplaceAll(text, lb.dir, "/etc/jetway"))
				}
			}
			keepSample(t, lb.dir, release+"-"+name)
		})
	}
}

// recorded is a load balancer of a scene.
type recorded struct {
	*folder
	number int
}

func newRecorded(t *testing.T, number int, loadbalancer, tenants, more string) *recorded {
	lb := &recorded{newFolder(t, t.TempDir()), number}
	lb.write("loadbalancer.conf", fmt.Sprintf(sceneConfig, number, loadbalancer, tenants, more))
	lb.write("peer.key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n")
	lb.write("site.key", "ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=\n")
	lb.run("keygen webhook --out webhook.secret")
	return lb
}

// visit sends some requests for each tenant.
func (lb *recorded) visit(names ...string) {
	for i, name := range names {
		for range i + 2 {
			c := harness.Dial(lb.t, fmt.Sprintf("127.0.0.%d:80", lb.number))
			c.Send("GET / HTTP/1.1\r\nHost: " + name + ".app.test\r\n\r\n")
			if _, err := c.Await("GET", harness.ClientTimeout); err != nil {
				lb.t.Fatal(err)
			}
			c.Close()
		}
	}
}

// edit changes a file as an editor does, and reloads.
func (lb *recorded) edit(name string, pairs ...string) {
	lb.write(name, strings.NewReplacer(pairs...).Replace(lb.read(name)))
	lb.run("reload")
}

// await waits until a file of the state has a text. That is how a scene knows that a kind of record is saved.
func (lb *recorded) await(pattern, text string) {
	lb.t.Helper()
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		names, _ := filepath.Glob(filepath.Join(lb.dir, "state", pattern))
		for _, name := range names {
			if has, _ := os.ReadFile(name); strings.Contains(string(has), text) {
				return
			}
		}
	}
	lb.t.Fatalf("no file %s has %q", pattern, text)
}

func (lb *recorded) awaitKinds(kinds ...string) {
	lb.t.Helper()
	for _, kind := range kinds {
		lb.await("store/*.records", kind)
	}
}

// retire ends the other site for good.
func (lb *recorded) retire(other *recorded) {
	other.process.Stop()
	lb.process.Stop()
	lb.write("loadbalancer.conf", strings.Replace(lb.read("loadbalancer.conf"), fmt.Sprintf(twoSites, "eu", 1), "", 1))
	lb.start()
	lb.run("peers forget lb3")
}

// renameAndDelete lets acme become acme2, and gives the name of the deleted tenant gone to the next one. All have orders and usage.
func (lb *recorded) renameAndDelete(rename, remove, add func()) {
	lb.visit("acme", "gone", "bolt")
	lb.run("tenants state acme read-only", "tenants state gone suspended", "move acme --to b", "tokens create usage --tenant acme")
	rename()
	lb.visit("acme2", "acme")
	remove()
	add()
	lb.visit("gone")
	lb.await("usage/*.jsonl", "acme")
	lb.visit("acme2", "bolt", "gone")
}

func recordFile(t *testing.T) *recorded {
	const directory = "directory: {file: tenants.csv}"
	const tenants = "name,id,plan,hosts\nacme,1,small,www.acme.test=acme.app.test\ngone,2,small,\nbolt,3,small,\nplain,,,\ntwin,4,,\nlisted,5,,\n"
	lb, peer := newRecorded(t, 1, fmt.Sprintf(twoSites, "eu", 1), directory, firstPeer), newRecorded(t, 2, "", directory, secondPeer)
	other := newRecorded(t, 3, fmt.Sprintf(twoSites, "us", 3), directory, "")
	for _, each := range []*recorded{lb, peer} { // with ranges, each tenant needs an ID
		withKeys := "\nservices:\n  api: {hosts: [api.test], identify: [{api_key: {header: X-Api-Key}}], domains: {a: {}}}"
		changes := strings.NewReplacer("tenant_range: none", "tenants: [listed]", "\nservices:", withKeys)
		each.write("loadbalancer.conf", changes.Replace(each.read("loadbalancer.conf")))
	}
	lb.write("tenants.csv", tenants)
	other.write("tenants.csv", "name,id\ntwin,44\n")
	lb.start()
	other.start()
	lb.run("tenants key add gone", "tenants key add bolt", "tenants add new --plan small", "reload", "tenants state plain maintenance")
	lb.visit("twin", "plain")
	other.run("tenants remove twin")
	lb.awaitKinds("undecided_deletion", "name_kept")
	lb.renameAndDelete(func() { lb.edit("tenants.csv", "acme,1", "acme2,1", "=acme.", "=acme2.") },
		func() { lb.run("tenants remove gone") }, func() { lb.run("tenants add gone --id 20 --plan small", "reload") })
	lb.edit("tenants.csv", "bolt,3,small,", "bolt,3,small,www.acme.test=bolt.app.test")
	lb.retire(other)
	peer.write("tenants.csv", lb.read("tenants.csv"))
	peer.start()
	peer.visit("bolt", "acme2")
	peer.process.Stop()
	lb.await("usage/left/*/*", "")
	lb.run("apply", "block 203.0.113.7 --for 7d", "cache purge --tenant bolt", "tenants trace bolt --for 24h",
		"release start shop --to green --percent 100", "release finish shop", "tokens create signup --scope tenants",
		"tokens create old --scope read", "tokens revoke old")
	lb.awaitKinds("release_finish", "release_result", "host_owner", "deleted_key", "tenant_id", "id_digit", "former_name", "spent")
	lb.process.Stop()
	lb.write("state/store/original", "") // as in a backup
	lb.start()
	lb.awaitKinds("restores", "doubt", "webhook_event", "usage_announced")
	return lb
}

func recordStore(t *testing.T) *recorded {
	const directory = "directory: {store: true}\n  own_hosts: {check: true, allow_networks: [127.0.0.0/8]}"
	lb, other := newRecorded(t, 1, fmt.Sprintf(twoSites, "eu", 1), directory, ""), newRecorded(t, 3, fmt.Sprintf(twoSites, "us", 3), directory, "")
	lb.useAuthority()
	lb.write("loadbalancer.conf", strings.Replace(lb.read("loadbalancer.conf"), `:9280"`, `:9280", host: admin.test`, 1))
	other.launch()
	lb.start()
	lb.signUp()
	lb.run("tenants set bolt --hosts www.bolt.test,old.bolt.test --issuer-ids org_7 --set tenant_rate=50 --domain b")
	lb.awaitCertificates("www.bolt.test", "old.bolt.test", "admin.test")
	lb.edit("loadbalancer.conf", "check: true", "check: true, proof: true")
	lb.awaitKinds("host_proof")
	lb.run("tenants set bolt --hosts www.bolt.test")
	lb.awaitKinds("host_given_up", "own_host", "id_gap", "id_block", "name_taken", "name_lost_late")
	login, _ := http.NewRequest("POST", "https://127.0.0.1/api/v1/login", nil)
	login.Host = "admin.test"
	login.Header.Set("Authorization", "Bearer "+strings.Fields(lb.run("tokens create reader --scope read"))[0])
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{ServerName: login.Host, InsecureSkipVerify: true}}}
	res, err := client.Do(login)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	lb.awaitKinds("admin_login")
	lb.retire(other)
	return lb
}

// signUp makes the tenants of a store.
func (lb *recorded) signUp() {
	lb.run("tenants add acme --plan small", "tenants add gone --plan small", "tenants add bolt --plan small",
		"tenants add off --id 7 --plan small --inactive", "tenants key add gone", "tenants key add bolt")
	lb.renameAndDelete(func() { lb.run("tenants set acme --name acme2") }, func() { lb.run("tenants remove gone") },
		func() { lb.run("tenants add gone --plan small", "tenants add acme --plan small") })
}

// useAuthority starts an authority for certificates, and its DNS.
func (lb *recorded) useAuthority() {
	harness.StartTool(lb.t, harness.GoTool(lb.t, "pebble-challtestsrv"), "-dnsserver", "127.0.0.1:53", "-management", "127.0.0.1:8055",
		"-defaultIPv6", "", "-http01", "", "-https01", "", "-tlsalpn01", "", "-doh", "").AwaitTCP("127.0.0.1:8055")
	ca := harness.StartPebbleWithLife(lb.t, certificateLife, 80, 443)
	lb.write("ca.pem", ca.CA)
	secure := fmt.Sprintf(`:80"}, {address: "127.0.0.1:443", tls: {}}]`+"\n  acme: {directory: %q, ca_file: ca.pem, per_tenant: true}", ca.Directory)
	lb.write("loadbalancer.conf", strings.Replace(lb.read("loadbalancer.conf"), `:80"}]`, secure, 1))
}

func (lb *recorded) awaitCertificates(hosts ...string) {
	for _, host := range hosts {
		harness.Eventually(lb.t, host+" has a certificate", func() bool {
			for line := range strings.Lines(lb.run("certificates")) {
				if strings.Contains(line, host) && strings.Contains(line, "valid") {
					return true
				}
			}
			return false
		})
	}
}

func recordHTTP(t *testing.T) *recorded {
	lb := newRecorded(t, 1, "", `directory: {http: {url: "http://`+directoryAddress+`/{tenant}"}}`, "")
	add := func(name, id string) {
		lb.write("directory/"+name, `{"id": `+id+`, "plan": "small"}`)
		lb.try("tenants refresh " + name)
	}
	remove := func(name string) { os.Remove(filepath.Join(lb.dir, "directory", name)) }
	add("acme", "1")
	add("gone", "2")
	add("bolt", `"0b0e7f6e-54c1-4a53-9d0e-6f1c1d3f7a11"`)
	lb.serveDirectory()
	lb.start()
	lb.renameAndDelete(func() { remove("acme"); add("acme2", "1"); lb.run("tenants refresh acme") },
		func() { remove("gone"); lb.run("tenants remove gone") }, func() { add("gone", "20") })
	for _, id := range []string{"30", "31"} { // the directory does not say what has become of the first one
		add("twice", id)
		lb.visit("twice")
		lb.run("tenants state twice suspended")
	}
	remove("twice")
	lb.run("tenants remove twice --id 31")
	lb.awaitKinds("spared_tenant")
	return lb
}

func recordSQL(t *testing.T) *recorded {
	db := harness.StartPostgres(t)
	db.Query(t, `CREATE TABLE customers (name text, id int); INSERT INTO customers VALUES ('acme', 1), ('gone', 2), ('bolt', 3)`)
	lb := newRecorded(t, 1, "", `directory: {sql: {driver: postgres, dsn: "${DATABASE}", query: "SELECT id, true, 'small' FROM customers WHERE name = ?"}}`, "")
	lb.database = db.DSN()
	lb.start()
	change := func(sql string, commands ...string) func() {
		return func() { db.Query(t, sql); lb.run(commands...) }
	}
	lb.renameAndDelete(change("UPDATE customers SET name = 'acme2' WHERE id = 1", "tenants refresh acme", "tenants refresh acme2"),
		change("DELETE FROM customers WHERE id = 2", "tenants remove gone"),
		change("INSERT INTO customers VALUES ('gone', 20)", "tenants refresh gone"))
	lb.write("database.sql", db.Dump(t))
	return lb
}

func recordDatabase(t *testing.T) *recorded {
	const directory, store = "directory: {store: true}\n  own_hosts: {allow_networks: [127.0.0.0/8]}", "\nstore: ${DATABASE}"
	db := harness.StartPostgres(t)
	lb, peer := newRecorded(t, 1, "", directory, firstPeer+store), newRecorded(t, 2, "", directory, secondPeer+store)
	lb.database, peer.database = db.DSN(), db.DSN()
	lb.useAuthority()
	lb.start()
	peer.start()
	lb.signUp()
	peer.visit("bolt", "acme2")
	peer.process.Stop()
	lb.run("tenants set bolt --hosts www.bolt.test", "drain b1", "maintenance on shop")
	lb.awaitCertificates("www.bolt.test", "shop.test")
	lb.process.Stop()
	lb.write("database.sql", db.Dump(t))
	return lb
}
