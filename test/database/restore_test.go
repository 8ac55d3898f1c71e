package database

import (
	"strings"
	"sync"
	"testing"

	"jetway/test/harness"
)

// TestRestore: a backup undoes nothing that a load balancer has. Without one, no ID is given again, and the bill says what it lacks.
func TestRestore(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.DSN())
	a := f.launch()
	settle(a)
	_, key := a.signUp("acme", "")
	a.expect(2, "acme", key, 200)
	a.expectBill("acme", 2)
	backup := pg.Dump(t)
	a.expect(3, "acme", key, 200)
	last, _ := a.signUp("bolt", "")
	a.must("DELETE", "/tenants/acme/keys/"+key.SHA256, "")
	a.expectBill("acme", 5)
	pg.Restore(t, backup)
	settle(a)
	a.expect(1, "acme", key, 401)
	b := f.launch()
	settle(a, b)
	a.Stop()
	b.expectBill("acme", 5)
	b.Stop()
	c := f.start()
	c.expect(1, "acme", key, 401)
	c.Stop()

	pg.Restore(t, backup)
	d := f.start()
	if _, err := d.run("peers", "forget", a.Name); err != nil {
		t.Fatal(err)
	}
	settle(d)
	if id, _ := d.signUp("core", ""); id <= last {
		t.Errorf("ID %d follows %d", id, last)
	}
	if last < 1_000_000 { // an empty database could have been waiting for its backup
		t.Errorf("a new installation has given the ID %d", last)
	}
}

// loseUsage is like the restore of a backup that has all orders, but no usage.
const loseUsage = "TRUNCATE jetway_usage, jetway_usage_files, jetway_usage_nodes;"

// TestRestoreWithoutNewOrders: a bill and a stop notice it at once, although the number of changes is the same.
func TestRestoreWithoutNewOrders(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.DSN())
	a := f.launch()
	settle(a)
	_, key := a.signUp("acme", "")
	a.expect(2, "acme", key, 200)
	a.expectBill("acme", 2)
	for range 3 { // a write in the background can notice one by chance
		pg.Query(t, loseUsage)
		if r := a.expectBill("acme", 2); len(r.Warnings) > 0 {
			t.Error(r.text)
		}
	}
	pg.Query(t, loseUsage)
	a.Stop()
	f.start().expectBill("acme", 2)
}

// TestRestoreDuringBill: all have said that the database has their usage, and then it loses it.
func TestRestoreDuringBill(t *testing.T) {
	pg := begin(t)
	a := newFleet(t, pg.DSN()).launch()
	settle(a)
	_, key := a.signUp("acme", "")
	a.expect(2, "acme", key, 200)
	a.expectBill("acme", 2)
	var bill result
	var billing sync.WaitGroup
	billing.Go(func() {
		harness.Eventually(t, "the table is locked", func() bool {
			return pg.Query(t, "SELECT count(*) FROM pg_locks WHERE relation = 'jetway_usage'::regclass AND mode = 'AccessExclusiveLock' AND granted") == "1"
		})
		bill = a.call("GET", "/usage?from=2020-01", "")
	})
	pg.Query(t, `SET statement_timeout = '1min'; BEGIN; LOCK jetway_usage_nodes, jetway_usage_files, jetway_usage; DO $$ BEGIN
		WHILE NOT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'SELECT site, node%') LOOP
			PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
		END LOOP; END $$;`+loseUsage+"COMMIT")
	if billing.Wait(); bill.Total.Requests != 2 {
		t.Errorf("the bill: %s", bill.text)
	}
}

// TestRestoreAfterForget: no bill waits for a forgotten load balancer, but to forget it does not accept that its usage is lost later.
func TestRestoreAfterForget(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.DSN())
	a, b := f.launch(), f.launch()
	settle(a, b)
	_, key := a.signUp("acme", "")
	backup := pg.Dump(t)
	b.expect(3, "acme", key, 200)
	a.expectBill("acme", 3)
	b.Kill()
	a.must("POST", "/peers/"+b.Name+"/forget", "")
	const lost = "has lost what"
	if r := a.expectBill("acme", 3); strings.Contains(r.text, lost) {
		t.Error(r.text)
	}
	pg.Restore(t, backup)
	settle(a)
	if r := a.expectBill("acme", 0); !strings.Contains(r.text, lost) {
		t.Error(r.text)
	}
	pg.Shutdown()
	if r := a.call("GET", "/usage?from=2020-01", ""); r.status == 200 && len(r.Missing) == 0 {
		t.Errorf("without the database, the bill counts as whole: %s", r.text)
	}
}

// TestRowsAreMissing: a bill warns if the table has lost only some rows of a load balancer that is gone.
func TestRowsAreMissing(t *testing.T) {
	pg := begin(t)
	f := newFleet(t, pg.DSN())
	a := f.launch()
	settle(a)
	for _, name := range []string{"acme", "bolt"} {
		_, key := a.signUp(name, "")
		a.expect(2, name, key, 200)
	}
	a.Stop()
	b := f.start()
	_, key := b.signUp("core", "")
	b.expect(50, "core", key, 200) // the rows of a file that grows must not make up for the lost ones
	expect := func(warns bool) {
		t.Helper()
		for _, path := range []string{"/usage?from=2020-01", "/usage?from=2020-01&records=true"} {
			if r := b.must("GET", path, ""); strings.Contains(r.text, "has less than was written") != warns {
				t.Errorf("%s: %s", path, r.text)
			}
		}
	}
	expect(false)
	pg.Query(t, "DELETE FROM jetway_usage WHERE tenant = 'bolt'")
	expect(true)
	if r := b.expectBill("acme", 2); len(r.Warnings) > 0 {
		t.Error(r.text)
	}
}
