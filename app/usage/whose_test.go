package usage

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/webhook"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// TestNameReusedAtOnce: the next tenant has no ID, and its first requests come before the usage is taken again.
func TestNameReusedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		p := beginWithRenames(t, t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, &book)
		p.ids.Store("bolt", tenant.ID(7))
		p.serve("bolt", 10)
		time.Sleep(time.Second)
		book.Delete(orders.Deletion{Tenant: "bolt", ID: 7})
		book.EndDeleted(func(string) tenant.ID { return 0 })
		p.ids.Store("bolt", tenant.KeyOf("bolt", 0))
		time.Sleep(time.Second)
		p.serve("bolt", 3)
		billed := map[int64]uint64{}
		for _, s := range p.usage(t, "", "").Sums {
			billed[s.TenantID] += s.Requests
		}
		if !maps.Equal(billed, map[int64]uint64{7: 10, 0: 3}) {
			t.Errorf("the bill has %v", billed)
		}
	})
}

// TestBillAfterDeletion: a WebSocket of a deleted tenant goes on in the time of the next bill, beside the next tenant with its name.
func TestBillAfterDeletion(t *testing.T) {
	const deletedAt = 5
	f := func(former, next owner) {
		t.Helper()
		id := former.who("bolt").ID
		h := history{nextLoss: lossesOfBolt(&[]tenant.LostName{{At: deletedAt, ID: id}}), deletedAt: func(_ string, other tenant.ID) int64 {
			return map[tenant.ID]int64{0: deletedAt, id: deletedAt}[other]
		}}
		sum := func(o owner, bytes uint64) timedSum {
			return timedSum{Sum: payer{"bolt", "shop", o}.sum(&line{Counts: meter.Counts{meter.BytesOut: bytes}})}
		}
		var r Result
		q := Query{From: time.UnixMilli(10)}
		if r.setSums([]timedSum{sum(former, 100), sum(next, 3)}, &q, h); len(r.Sums) != 2 {
			t.Errorf("%v and %v have one line: %+v", former, next, r.Sums)
		}
		q.Tenant, q.Who = new("bolt"), next.who("bolt")
		if r.setSums([]timedSum{sum(former, 100)}, &q, h); r.Total.BytesOut != 0 {
			t.Errorf("the bill of %v has the usage of %v", next, former)
		}
	}
	f(owner{}, owner{since: deletedAt})
	f(owner{}, owner{id: 8})
	f(owner{id: 7}, owner{})
}

// TestEventsOfNamesakes: without IDs, only the deletion tells a receiver whose usage an event has.
func TestEventsOfNamesakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := beginAnnouncing(t, "a", t.TempDir(), Config{Period: time.Minute, Keep: time.Hour}, webhook.UsageRecorded)
		next := tenant.Who{ID: tenant.KeyOf("bolt", 0), Since: time.Now().UnixMilli()}
		a.serve("bolt", 10)
		a.Meter.Count([]byte(meter.Label("bolt", next)), 0, &meter.Sample{Service: "shop", Counts: meter.Counts{meter.Status2xx: 3}})
		billed := map[int64]uint64{}
		for _, e := range a.after(2 * time.Minute) {
			billed[e.Data.owner().since] += e.Data.Requests
		}
		if !maps.Equal(billed, map[int64]uint64{0: 10, next.Since: 3}) {
			t.Errorf("the events have %v", billed)
		}
	})
}

// TestDatabaseWarnsOfOtherNames: the bill for a former name is only a part, also while no load balancer runs.
func TestDatabaseWarnsOfOtherNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, db := begin(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}), newMemoryDatabase()
		db.WriteFile(t.Context(), "", StoredFile{Folder: "f", Stem: "s", Site: p.Store.StoredAs(), From: time.Now(), To: time.Now().Add(time.Hour)},
			[]Row{{Tenant: "bolt", TenantID: 7, CountedAt: 1}, {Tenant: "volt", TenantID: 7, CountedAt: 2}})
		r, err := p.ReadDatabase(t.Context(), db, Query{Tenant: new("bolt")})
		if err != nil || len(r.Sums) != 1 || !strings.Contains(strings.Join(r.Notes, " "), "under volt is not here") {
			t.Errorf("the bill has %+v and %q; %v", r.Sums, r.Notes, err)
		}
	})
}

// TestBillStaysWhenItsPeriodEnds: two tenants have had a name in one period, and their directory tells of no rename.
func TestBillStaysWhenItsPeriodEnds(t *testing.T) {
	harness.Thorough(t)
	f := func(former, last tenant.ID) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			p := begin(t, "lb", t.TempDir(), Config{Period: time.Minute, Keep: time.Hour})
			for _, id := range []tenant.ID{former, last} {
				p.ids.Store("bolt", id)
				p.serve("bolt", 1)
				time.Sleep(2 * flushEvery)
			}
			for _, state := range []string{"open", "closed"} {
				q := Query{Tenant: new("bolt")}
				running, _ := p.Usage(t.Context(), q)
				copied, _ := ReadFolder(filepath.Join(p.StateDir, Folder), q)
				for _, r := range []Result{running, copied} {
					if len(r.Sums) != 1 || r.Sums[0].TenantID != last.Public() {
						t.Errorf("%s on %s: the bill of %d has %+v", state, r.LoadBalancers, last, r.Sums)
					}
				}
				time.Sleep(time.Minute)
			}
		})
	}
	f(9, 3)
	f(9, tenant.KeyOf("bolt", 0))
}

// sameOutcome is a directory without entries.
type sameOutcome tenant.Outcome

func (d sameOutcome) Len() int { return 0 }

func (d sameOutcome) Lookup([]byte, int64) (tenant.Facts, tenant.Outcome) {
	return tenant.Facts{}, tenant.NotCached
}

func (d sameOutcome) Fetch([]byte, uint64) (tenant.Facts, tenant.Outcome) {
	return tenant.Facts{}, tenant.Outcome(d)
}

// TestBillWhileDirectoryIsDown: the name can have gone to a tenant that has not used it yet.
func TestBillWhileDirectoryIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := begin(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour})
		p.ids.Store("bolt", tenant.ID(7))
		p.serve("bolt", 1)
		f := func(outcome tenant.Outcome, warnings int) {
			t.Helper()
			tenants, err := tenant.NewResolver(tenant.Config{}, sameOutcome(outcome))
			if err != nil {
				t.Fatal(err)
			}
			q := Query{Tenant: new("bolt")}
			q.FindWho(tenants)
			if r, err := p.Usage(t.Context(), q); err != nil || r.Total.Requests != 1 || len(r.LeftOut()) != warnings {
				t.Errorf("%s: the bill has %d requests and %q; %v", outcome, r.Total.Requests, r.LeftOut(), err)
			}
		}
		f(tenant.Unknown, 0)
		f(tenant.LookupFailed, 1)
	})
}
