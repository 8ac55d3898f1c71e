package database

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

func begin(t *testing.T) *harness.Database {
	harness.Thorough(t)
	t.Parallel()
	return harness.StartPostgres(t)
}

// billOfManual runs the query of the manual for this month.
func billOfManual(t *testing.T, pg *harness.Database) string {
	page, err := os.ReadFile("../../docs/database.md")
	if err != nil {
		t.Fatal(err)
	}
	query := regexp.MustCompile("(?s)```sql\n(SELECT.*?)```").FindStringSubmatch(string(page))[1]
	month := func(n int) string {
		return time.Now().UTC().AddDate(0, 0, 1-time.Now().UTC().Day()).AddDate(0, n, 0).Format("2006-01")
	}
	return pg.Query(t, strings.NewReplacer("2026-03", month(-1), "2026-04", month(1)).Replace(query))
}

// TestAllPodsEnd: through PgBouncer, new pods have all that the last ones had, whether those were stopped or killed.
func TestAllPodsEnd(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.StartPgBouncer(t).DSN())
	a, b := f.launch(), f.launch()
	settle(a, b)
	id, key := a.signUp("acme", "")
	_, small := b.signUp("small", `, "plan": "small"`)
	_, ofSuspended := b.signUp("unpaid", "")
	revoked := a.must("POST", "/tenants/acme/keys", "{}")
	b.must("DELETE", "/tenants/acme/keys/"+revoked.SHA256, "")
	a.must("PATCH", "/tenants/unpaid", `{"state": "suspended"}`)
	a.expect(3, "acme", key, 200)
	b.expect(4, "acme", key, 200)
	a.expect(3, "small", small, 200)
	a.Stop()
	b.Stop()
	if out, err := a.run("usage", "--from", "2020-01", "--tenant", "acme", "-o", "csv"); err != nil || !strings.Contains(out, "Z,7,0,7,") {
		t.Errorf("the bill while none runs: %v: %s", err, out)
	}
	if out, err := a.run("usage", "--from", "2020-01", "--tenant", "amce"); err != nil || !strings.Contains(out, `did you mean "acme"?`) || strings.Count(out, "warning") != 1 {
		t.Errorf("the bill for a mistyped name: %v: %s", err, out)
	}
	if out, err := a.run("usage", "--from", "2020-01", "--tenant", "unpaid"); err != nil || strings.Contains(out, "warning") {
		t.Errorf("the bill of a tenant without requests: %v: %s", err, out)
	}

	check := func(p *pod) {
		t.Helper()
		p.expect(1, "acme", revoked, 401)
		p.expect(1, "unpaid", ofSuspended, 403)
		p.expect(1, "acme", key, 200)
	}
	c := f.start()
	check(c)
	c.expect(2, "small", small, 200)
	c.must("POST", "/tenants/acme/pause", "")
	c.must("POST", "/tenants/acme/resume", "")
	next, _ := c.signUp("next", "")
	if bill := c.expectBill("acme", 8); next > id+1000 || len(bill.Warnings) > 0 {
		t.Errorf("ID %d follows %d; warnings: %q", next, id, bill.Warnings)
	}
	c.expect(1, "acme", key, 200)
	harness.Eventually(t, "the database has the last request", func() bool { return requestsIn(t, pg, "acme") == "9" })
	c.Kill()

	d := f.start()
	check(d)
	d.expect(1, "small", small, 429)
	if bill := d.expectBill("acme", 10); len(bill.Warnings) != 1 || !strings.Contains(bill.Warnings[0], c.Name) {
		t.Errorf("warnings: %q", bill.Warnings)
	}
	if last, _ := d.signUp("last", ""); last <= next { // although a dead pod is listed
		t.Errorf("ID %d follows %d", last, next)
	}
	if got, want := billOfManual(t, pg), fmt.Sprintf("acme|%d|app|10|", id); !strings.Contains(got, want) {
		t.Errorf("the bill by SQL lacks %q:\n%s", want, got)
	}
}

// TestBilledCountsForQuota: a crash right after a bill gives back no request that is on it.
func TestBilledCountsForQuota(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, "")
	a := f.launch()
	settle(a)
	_, before := a.signUp("before", `, "plan": "small"`)
	_, after := a.signUp("after", `, "plan": "small"`)
	a.expect(5, "before", before, 200)
	f.use(pg.DSN())
	if ok, why := a.ReloadAndWait(t, a.conf+f.store); !ok {
		t.Fatal(why)
	}
	settle(a)
	a.expect(5, "after", after, 200)
	a.expectBill("after", 5)
	a.Kill()

	b := f.start()
	b.expect(1, "before", before, 429)
	b.expect(1, "after", after, 429)
}

// TestNewPodWithoutTenants: it is not ready without the orders either.
func TestNewPodWithoutTenants(t *testing.T) {
	pg := begin(t)
	relay := harness.StartRelay(t, harness.Loopback(pg.Port))
	relay.Set(harness.Closed)
	p := &pod{t: t, Node: harness.NewFleet(t).Add("")}
	p.Start(fmt.Sprintf(`store: postgres://jetway@%s/jetway?sslmode=disable
services: {app: {hosts: [app.test], health: {type: none}, members: ["127.0.0.1:1"]}}
`, relay.Addr), harness.Unready())
	p.awaitStatus("until it can read the database", true)
	if p.IsReady() {
		t.Error("a new pod is ready without any records")
	}
	if bill := p.must("GET", "/usage?from=2020-01", ""); len(bill.Missing) == 0 {
		t.Errorf("its bill passes for complete: %s", bill.text)
	}
	relay.Set(harness.Open)
	p.awaitReady()
}

// TestDatabaseDown: load balancers go on among themselves, say so, and give it everything afterwards.
func TestDatabaseDown(t *testing.T) {
	pg := begin(t)
	relay := harness.StartRelay(t, harness.Loopback(pg.Port))
	f := newFleet(t, "postgres://jetway@"+relay.Addr+"/jetway?sslmode=disable&connect_timeout=1")
	a, b := f.launch(), f.launch()
	settle(a, b)
	_, key := a.signUp("acme", "")
	_, other := a.signUp("bolt", "")
	relay.Set(harness.Silent)
	if r := a.must("PATCH", "/tenants/bolt", `{"state": "suspended"}`); !r.NotInDatabase || len(r.Lacking) > 0 || !strings.Contains(fmt.Sprint(r.Notes), "database") {
		t.Errorf("the answer: %s", r.text)
	}
	b.expect(1, "bolt", other, 403)
	b.expect(2, "acme", key, 200)
	b.awaitStatus("the database of the store cannot be used", true)
	relay.Set(harness.Closed)
	b.Stop() // a inherits its usage
	if bill := a.expectBill("acme", 2); !strings.Contains(fmt.Sprint(bill.Warnings), "SQL") {
		t.Errorf("warnings: %q", bill.Warnings)
	}
	a.Stop()

	c := f.launch()
	c.awaitStatus("serves no tenant until it can read the database", true)
	if c.IsReady() {
		t.Error("a new pod is ready without any records")
	}
	c.Kill()
	a.StartAgain(t)
	a.awaitReady().expect(1, "bolt", other, 403)
	a.expect(1, "acme", key, 200)
	a.must("DELETE", "/tenants/acme/keys/"+key.SHA256, "")

	relay.Set(harness.Open)
	a.awaitStatus("the database of the store", false)
	a.Stop()
	d := f.start()
	d.expect(1, "bolt", other, 403)
	d.expect(1, "acme", key, 401)
	d.expectBill("acme", 3)
}

// TestSiteGetsName: with stored_as, its orders and its bill stay. Without, it gets no others, and is told what to do.
func TestSiteGetsName(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.DSN())
	a := f.start()
	_, key := a.signUp("acme", "")
	a.expect(2, "acme", key, 200)
	a.must("POST", "/services/app/maintenance/on", "")
	a.Stop()
	link := harness.Loopback(harness.FreePort(t))
	site := func(name, more string) string {
		return fmt.Sprintf("site: %s\n  site_link: {listen: %q, key_file: site.key}\n  sites: {%[1]s: {balancers: [%[2]q]%s}}", name, link, more)
	}
	const step = ", stored_as: unnamed"
	f.more = site("eu", "")
	b := f.launch()
	reload := func(sites string) result {
		b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, f.more, sites, 1)+f.store)
		return b.call("POST", "/reload", "")
	}
	b.awaitStatus("sites.eu.stored_as", true)
	if b.IsReady() {
		t.Error("it is ready without the orders of its site")
	}
	reload(site("eu", step))
	b.awaitReady().expect(1, "acme", key, 503)
	b.expectBill("acme", 3)
	if r := reload(site("de", "")); r.status == 200 || !strings.Contains(r.text, "sites.de.stored_as") {
		t.Errorf("a rename without stored_as: %d %s", r.status, r.text)
	}
	if r := reload(site("de", step)); r.status != 200 {
		t.Errorf("a rename with stored_as: %d %s", r.status, r.text)
	}
	b.expect(1, "acme", key, 503)
	b.expectBill("acme", 4)
}

// TestStoppedPeerOfSite: the database answers for it, although nothing says which address in sites it has.
func TestStoppedPeerOfSite(t *testing.T) {
	all := newFleet(t, begin(t).DSN()).launchAt("eu", "eu")
	settle(all...)
	_, key := all[0].signUp("acme", "")
	all[1].expect(2, "acme", key, 200)
	all[1].Stop()
	all[0].Stop()
	all[0].StartAgain(t)
	all[0].awaitReady().expectBill("acme", 2)
}

// TestFailover: the standby lacks the last changes, and a pod that has left in that time.
func TestFailover(t *testing.T) {
	pg := begin(t)
	standby := pg.StartStandby(t)
	f := newFleet(t, standby.DSN(pg))
	a, b := f.launch(), f.launch()
	settle(a, b)
	_, key := a.signUp("acme", "")
	b.expect(1, "acme", key, 200)
	a.expectBill("acme", 1)
	standby.AwaitReplay(t, pg)
	standby.Shutdown()
	a.expect(2, "acme", key, 200)
	b.expect(4, "acme", key, 200)
	a.must("DELETE", "/tenants/acme/keys/"+key.SHA256, "")
	b.Stop()
	a.expectBill("acme", 7)
	pg.Crash()
	standby.Start(t)
	a.awaitStatus("the database of the store cannot be used", true)
	standby.Promote(t)
	settle(a)
	if r := a.must("GET", "/usage?from=2020-01&tenant=acme", ""); r.Total.Requests != 3 || len(r.Missing) != 1 || !strings.Contains(r.Missing[0].Reason, "restore") {
		t.Errorf("the bill: %s", r.text)
	}
	a.Stop()
	f.start().expect(1, "acme", key, 401)
}

// TestThereAndBack: an installation moves to a database by a reload, and leaves it after its pods were replaced.
func TestThereAndBack(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, "")
	a := f.launch()
	settle(a)
	b := f.launch()
	settle(b, a)
	_, key := a.signUp("acme", "")
	a.expect(1, "acme", key, 200)
	b.expect(2, "acme", key, 200)
	b.Stop()
	f.use(pg.DSN())
	if ok, why := a.ReloadAndWait(t, a.conf+f.store); !ok {
		t.Fatal(why)
	}
	a.expect(4, "acme", key, 200)
	settle(a)
	a.Stop()

	c := f.start()
	c.expect(8, "acme", key, 200)
	c.expectBill("acme", 15)
	f.use("")
	d := f.launch()
	settle(d, c)
	c.Stop()
	if r := d.must("GET", "/usage?from=2020-01", ""); len(r.Missing) != 3 || !strings.Contains(r.Missing[0].Reason, "jetway usage fetch") {
		t.Errorf("the bill before the fetch: %s", r.text)
	}
	for range 2 {
		if out, err := d.run("usage", "fetch", pg.DSN()); err != nil {
			t.Fatal(out)
		}
	}
	pg.Shutdown()
	e := f.launch()
	settle(e, d)
	d.Stop()
	e.expect(1, "acme", key, 200)
	e.expectBill("acme", 16)
}

// TestOlderFolder: a load balancer that continues with a backup of its folder adds to the bill, also under another name.
// Files that come into another folder count once.
func TestOlderFolder(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.DSN())
	a := f.launch()
	settle(a)
	_, key := a.signUp("acme", "")
	a.expect(1, "acme", key, 200)
	a.expectBill("acme", 1)
	backup := filepath.Join(t.TempDir(), "state")
	harness.EventuallyNil(t, "a backup", func() error { os.RemoveAll(backup); return os.CopyFS(backup, os.DirFS(a.state())) })
	a.expect(10, "acme", key, 200)
	a.Stop()
	a.WriteFile(t, "loadbalancer.conf", strings.Replace(a.conf, "name: "+a.Name, "name: renamed", 1)+f.store)
	a.Name = "renamed"
	if err := os.Rename(backup, a.state()); err != nil {
		t.Fatal(err)
	}
	a.StartAgain(t)
	a.Jetway.Name = a.Name
	a.awaitReady().expect(2, "acme", key, 200)
	a.expectBill("acme", 13)
	if out, err := a.Upgrade(t); err != nil {
		t.Fatal(out)
	}
	a.expect(1, "acme", key, 200)
	a.expectBill("acme", 14)

	a.KillAll()
	b := f.start()
	b.Stop()
	if err := os.CopyFS(filepath.Join(b.state(), "usage"), os.DirFS(filepath.Join(a.state(), "usage"))); err != nil {
		t.Fatal(err)
	}
	b.StartAgain(t)
	b.awaitReady().expectBill("acme", 14)
}

// TestOneNameOnce: load balancers that cannot reach each other still give out each name and ID once.
func TestOneNameOnce(t *testing.T) {
	pg := begin(t)
	var all []*pod
	f := newFleet(t, pg.DSN())
	for i := range 3 {
		clear(f.gossip) // so that the pods do not find each other
		all = append(all, f.start())
		if i == 0 {
			settle(all[0])
			harness.Eventually(t, "the database can decide", func() bool { return canDecide(t, pg) })
		}
	}
	var work sync.WaitGroup
	results := make([][30]result, len(all))
	for i, p := range all {
		work.Go(func() {
			for n := range results[i] {
				results[i][n] = p.call("POST", "/tenants", fmt.Sprintf(`{"name": "t%d"}`, n))
			}
		})
	}
	work.Wait()
	ids := map[int64]bool{}
	for n := range results[0] {
		created := 0
		for i := range all {
			if r := results[i][n]; r.status == 201 {
				created, ids[r.ID] = created+1, true
			} else if r.status != 409 {
				t.Errorf("%d %s", r.status, r.text)
			}
		}
		if created != 1 || len(ids) != n+1 {
			t.Fatalf("t%d was created %d times; there are %d IDs", n, created, len(ids))
		}
	}
}

func TestMistakes(t *testing.T) {
	pg := begin(t)
	pg.Query(t, `CREATE USER lb PASSWORD 's3cret-right'; CREATE SCHEMA newer; CREATE TABLE newer.jetway_schema (version int); INSERT INTO newer.jetway_schema VALUES (99)`)
	if err := os.WriteFile(filepath.Join(pg.Dir, "data/pg_hba.conf"), []byte("host all lb all scram-sha-256\nhost all jetway all trust\n"), 0); err != nil {
		t.Fatal(err)
	}
	pg.Exec(t, "SELECT pg_reload_conf()")
	f, at := newFleet(t, pg.DSN()), harness.Loopback(pg.Port)
	other := newFleet(t, pg.DSN()+"&search_path=other")
	pg.Query(t, "CREATE SCHEMA other")
	other.more = "installation: staging"
	settle(other.launch())
	closed := harness.Loopback(harness.FreePort(t))
	f.use("postgres://lb:s3cret-wrong@" + closed + "/jetway")
	p := f.launch()
	for _, c := range [][2]string{
		{"postgres://lb:s3cret-wrong@" + closed + "/jetway", closed + ": wrong address"},
		{"postgres://lb:s3cret-wrong@" + at + "/jetway", "wrong user or password"},
		{"postgres://lb:s3cret-right@" + at + "/none", "wrong name of the database"},
		{"postgres://lb:s3cret-right@" + at + "/jetway", "cannot make its tables: the user lacks a right"},
		{pg.DSN() + "&search_path=newer", "from a newer Jetway"},
		{pg.DSN() + "&search_path=other", `installation \"staging\"`},
	} {
		f.use(c[0])
		p.awaitStatus("database", true)
		p.Reload(t, p.conf+f.store)
		out := p.awaitStatus(c[1], true)
		if shown, _ := p.run("config"); strings.Contains(out+shown+p.Log(), "s3cret") {
			t.Errorf("the password is shown:\n%s\n%s\n%s", out, shown, p.Log())
		}
	}
	if got := pg.Query(t, "SELECT count(*) FROM other.jetway_usage_nodes WHERE node <> ''"); got > "1" {
		t.Errorf("the other installation has %s load balancers", got)
	}
	p.Reload(t, p.conf+fmt.Sprintf("store: %q\n", pg.DSN()))
	settle(p.awaitReady())
}

// TestSites: sites that share a database get the orders that are for all, also without their link, and each has its own bill.
func TestSites(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.DSN())
	f.WithRelays()
	all := f.launchAt("eu", "us")
	settle(all...)
	eu, us := all[0], all[1]
	harness.Eventually(t, "the database can decide", func() bool { return canDecide(t, pg) })
	eu.Cut(harness.Closed, us.Node)
	_, key := eu.signUp("acme", "")
	eu.must("POST", "/services/app/maintenance/on", "")
	us.must("POST", "/stored-tenants", "{}") // it reads the database
	eu.expect(2, "acme", key, 503)
	us.expect(3, "acme", key, 200)
	us.expectBill("acme", 3)
	eu.expectBill("acme", 2)
	if got := requestsIn(t, pg, "acme"); got != "5" {
		t.Errorf("the table has %s requests", got)
	}
}

// TestUsageOfGonePods: webhooks get the usage that only the database has.
func TestUsageOfGonePods(t *testing.T) {
	pg := begin(t)
	var requests atomic.Int64
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var e struct{ Data struct{ Requests int64 } }
		json.NewDecoder(r.Body).Decode(&e) // after an error, it counts nothing
		requests.Add(e.Data.Requests)
	}))
	t.Cleanup(receiver.Close)
	f := newFleet(t, pg.DSN())
	f.more = fmt.Sprintf("webhooks: {url: %q, secret: whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=, types: [usage.recorded]}", receiver.URL)
	a := f.start()
	_, key := a.signUp("acme", "")
	a.expect(3, "acme", key, 200)
	a.Stop()
	f.start()
	harness.Eventually(t, "the event arrives", func() bool { return requests.Load() == 3 })
}

// TestStartWaitsForOrders: a client that ignores /ready gets no response without the orders, unless they take long.
func TestStartWaitsForOrders(t *testing.T) {
	pg := begin(t)
	relay := harness.StartRelay(t, harness.Loopback(pg.Port))
	relay.Set(harness.Silent)
	harness.Binary(t) // building it must not count as waiting
	address, began := harness.Loopback(harness.FreePort(t)), time.Now()
	harness.Start(t, fmt.Sprintf(`loadbalancer: {listeners: [{address: %q}], admin: {address: %q}}
store: postgres://jetway@%s/jetway?sslmode=disable
services: {app: {hosts: [app.test], health: {type: none}, members: ["127.0.0.1:1"]}}
`, address, harness.Loopback(harness.FreePort(t)), relay.Addr), harness.Unready())
	harness.Eventually(t, "a client gets a response", func() bool {
		resp, err := http.Get("http://" + address)
		return err == nil && resp.Body.Close() == nil
	})
	if took := time.Since(began); took < time.Second {
		t.Errorf("the response came after %v, without the orders", took)
	}
}
