package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/standby"
	"jetway/internal/files"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// TestLedger: what a peer has counted follows the ID of its tenant, also what it has counted without one, and a wrong clock hides nothing.
func TestLedger(t *testing.T) {
	ids, today := map[string]tenant.ID{"bolt": 1}, meter.DateOf(time.Now())
	m := meter.New(time.Now())
	m.SetCounting(tenant.CountTenants)
	m.SetDay(today)
	find := func(name string) (tenant.Who, bool) { return tenant.Who{ID: ids[name]}, true }
	l := newLedger(Options{Meter: m, Node: "here", Store: store.New(store.Options{}), FindTenant: find})
	label := func(name string) string { return meter.Label(name, tenant.Who{ID: ids[name]}) }
	part := func(node string, date int32, requests int64) spentPart {
		return spentPart{node: node, Spent: meter.Spent{Date: date, Day: meter.Use{requests}, Month: meter.Use{requests}}}
	}
	expect := func(name string, want int64) {
		t.Helper()
		if got := m.SpentOf(label(name), plan()).Day[0]; got != want {
			t.Errorf("%s has used %d, want %d", name, got, want)
		}
	}
	for _, ahead := range []int32{1, 2} {
		l.raise(label("bolt"), part("peer", today+ahead, 1))
		l.raise(label("bolt"), part("peer", today, int64(5+ahead)))
		expect("bolt", int64(5+ahead))
	}
	l.raise("bolt", part("old"+wholeMark, today, 100))
	l.raise("bolt", part("peer"+wholeMark, today, 17)) // it has gone back to the earlier release
	expect("bolt", 117)
	l.raise("bolt", part("upgraded"+wholeMark, today, 40)) // from the files of the earlier release, before the peer itself is heard
	l.raise(label("bolt"), part("upgraded", today, 40))
	expect("bolt", 157)
	ids = map[string]tenant.ID{"volt": 1, "bolt": 2}
	l.raise(label("volt"), part("peer", today, 2))
	expect("volt", 159)
	expect("bolt", 0)
}

// TestFirstRequestDuringSave: it does not wait until the ledger has looked at all other tenants.
func TestFirstRequestDuringSave(t *testing.T) {
	const tenants = 10_000
	var l *ledger
	var request sync.WaitGroup
	var isBound atomic.Bool
	before := 0
	find := func(string) (tenant.Who, bool) {
		if isBound.Load() {
			return tenant.Who{}, false
		}
		if before++; before == 1 {
			request.Go(func() {
				l.bind(meter.Label("new", tenant.Who{ID: tenants + 1}))
				isBound.Store(true)
			})
		}
		time.Sleep(time.Millisecond) // as work that takes long
		return tenant.Who{}, false
	}
	l = newLedger(Options{Meter: meter.New(time.Now()), Node: "here", Store: store.New(store.Options{}), FindTenant: find})
	for id := range tenant.ID(tenants) {
		l.bind(meter.Label(fmt.Sprint("t", id), tenant.Who{ID: id + 1}))
	}
	l.save(allParts)
	if request.Wait(); before == tenants {
		t.Error("it has waited for all")
	}
	l.tidy()
	if l.tidy(); len(l.accounts)+len(l.byName)+len(l.byTenant) > 0 {
		t.Errorf("%d unused accounts stay, with %d names and %d tenants", len(l.accounts), len(l.byName), len(l.byTenant))
	}
}

// TestRenameWithRequestInFlight: it counts for the tenant that has sent it, also after a restart.
func TestRenameWithRequestInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, cfg := t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}
		p, old := begin(t, "lb", dir, cfg), []byte(meter.Label("bolt", tenant.Who{ID: 1}))
		p.Meter.Admit(old, "", plan(), true)
		p.ids.Store("bolt", tenant.ID(2))
		p.serve("bolt", 5)
		p.Meter.Count(old, 0, &meter.Sample{Service: "shop", Ended: true, Admitted: true, Counts: meter.Counts{meter.Status2xx: 1}})
		p.stop()
		p = begin(t, "lb", dir, cfg)
		p.ids.Store("bolt", tenant.ID(2))
		p.ids.Store("volt", tenant.ID(1))
		if sums := p.usage(t, "", "").Sums; len(sums) != 2 || sums[0].Requests != 1 || sums[1].Requests != 5 || sums[1].TenantID != 2 {
			t.Errorf("the bill is %+v", sums)
		}
		if renamed, fresh := p.serve("volt", 200), p.serve("bolt", 200); renamed != 99 || fresh != 95 {
			t.Errorf("the quotas admit %d and %d", renamed, fresh)
		}
	})
}

// TestLinesWithoutID: what release 0.3.0 has written into a journal joins the line and the quota of its tenant, unless that is deleted.
func TestLinesWithoutID(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		dir, cfg := t.TempDir(), Config{Period: time.Hour, Keep: 2 * time.Hour}
		os.Mkdir(filepath.Join(dir, Folder), 0o700)
		text := appendJournalLine([]byte(journalMark), payer{tenant: "bolt", service: "shop"}, &meter.Counts{meter.Status2xx: 60})
		if err := os.WriteFile(filepath.Join(dir, Folder, periodAt(time.Now(), time.Hour).String()+openSuffix), text, 0o600); err != nil {
			t.Fatal(err)
		}
		p := begin(t, "lb", dir, cfg)
		p.ids.Store("bolt", tenant.ID(1))
		if got := p.serve("bolt", 50); got != 40 {
			t.Errorf("the quota admits %d", got)
		}
		time.Sleep(time.Hour + 2*time.Minute)
		r := p.usage(t, "", "")
		if len(r.Sums) != 1 || r.Sums[0].Requests != 110 || r.Sums[0].TenantID != 1 || len(r.Records) != 2 || r.Records[0].ID == r.Records[1].ID || len(r.Missing) > 0 {
			t.Errorf("the bill is %+v", r)
		}
		var all []timedSum
		for _, record := range r.Records {
			p, l := record.line()
			all = append(all, timedSum{Sum: p.sum(l)})
		}
		deleted := history{nextLoss: lossesOfBolt(&[]tenant.LostName{{At: time.Now().UnixMilli(), ID: 7}})}
		if r.setSums(all, &Query{From: r.From, Tenant: new("bolt"), Who: tenant.Who{ID: 1}}, deleted); r.Total.Requests != 50 || r.Namesakes != 1 {
			t.Errorf("after a deletion, the bill is %+v", r)
		}
	})
}

// TestSignUpInheritsNothing: an editor has taken the name from its former tenant, whose usage has no ID.
func TestSignUpInheritsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, now := t.TempDir(), time.Now()
		os.Mkdir(filepath.Join(dir, Folder), 0o700)
		text := appendJournalLine([]byte(journalMark), payer{tenant: "bolt", service: "shop"}, &meter.Counts{meter.Status2xx: 60})
		if err := os.WriteFile(filepath.Join(dir, Folder, periodAt(now, time.Hour).String()+openSuffix), text, 0o600); err != nil {
			t.Fatal(err)
		}
		p := beginWith(t, "lb", dir, Config{Period: time.Hour, Keep: time.Hour}, func(o *Options) { o.SignedUpAt = func(tenant.ID) int64 { return now.UnixMilli() } })
		p.ids.Store("bolt", tenant.ID(1))
		for _, n := range []int{0, 50} {
			admitted := p.serve("bolt", n)
			if bill, _ := p.billOf(t, "bolt", 1); admitted != n || bill["bolt"] != uint64(n) {
				t.Errorf("%d of %d requests are admitted, and the bill is %v", admitted, n, bill)
			}
		}
	})
}

// lossesOfBolt returns Options.NextLoss for a sorted list.
func lossesOfBolt(list *[]tenant.LostName) func(string, int64) (tenant.LostName, bool) {
	return func(name string, from int64) (tenant.LostName, bool) {
		if i := slices.IndexFunc(*list, func(l tenant.LostName) bool { return l.At >= from }); i >= 0 && name == "bolt" {
			return (*list)[i], true
		}
		return tenant.LostName{}, false
	}
}

// TestNobodyIsBilledForAnother: tenants follow each other under one name, and release 0.3.0 counts at any time, here or as a peer.
func TestNobodyIsBilledForAnother(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 7))
	for round := range 2000 {
		var losses []tenant.LostName
		var sums []timedSum
		sent, certain, id := map[int64]uint64{}, map[int64]uint64{}, int64(1)
		one := func(o owner) Sum {
			return payer{"bolt", "shop", o}.sum(&line{Counts: meter.Counts{meter.Status2xx: 1}})
		}
		for from := int64(10); from < 60; from += 10 {
			withoutID, isWhole := timedSum{From: from}, true
			pending := uint64(0)
			for now := from; now < from+10; now++ {
				switch random.IntN(12) {
				case 0:
					sums, certain[id] = append(sums, timedSum{Sum: one(owner{id: id})}), certain[id]+1
					sent[id]++
					losses = append(losses, tenant.LostName{At: now, ID: tenant.ID(id), IsRename: random.IntN(2) == 0})
					id, isWhole = id+1, false
				case 1: // in the journal of this period
					withoutID.Until, pending = now, pending+1
					sent[id]++
				case 2: // by a peer, which tells no time
					sums = append(sums, timedSum{Sum: one(owner{})})
					sent[id]++
				}
			}
			withoutID.Sum = payer{tenant: "bolt", service: "shop"}.sum(&line{Counts: meter.Counts{meter.Status2xx: pending}})
			if sums = append(sums, withoutID); isWhole {
				certain[id] += pending
			}
		}
		var r Result
		r.setSums(sums, &Query{From: time.UnixMilli(5)}, history{nextLoss: lossesOfBolt(&losses)})
		billed, total := map[int64]uint64{}, uint64(0)
		for _, s := range r.Sums {
			billed[s.TenantID] += s.Requests
		}
		for who, n := range sent {
			if total += n; billed[who] > n || who != id && billed[who] < certain[who] {
				t.Fatalf("round %d: tenant %d has sent %d, %d of them for certain, and is billed %d", round, who, n, certain[who], billed[who])
			}
		}
		if r.Total.Requests != total {
			t.Fatalf("round %d: the bill has %d of %d requests", round, r.Total.Requests, total)
		}
	}
}

// TestRenameBesideEarlierRelease: a renamed tenant keeps what release 0.3.0 has counted before, and gets nothing of the next
// tenant from a peer with that release.
func TestRenameBesideEarlierRelease(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		dir, cfg := t.TempDir(), Config{Period: time.Hour, Keep: 2 * time.Hour}
		os.Mkdir(filepath.Join(dir, Folder), 0o700)
		journal := filepath.Join(dir, Folder, periodAt(time.Now(), time.Hour).String()+openSuffix)
		text := appendJournalLine([]byte(journalMark), payer{tenant: "bolt", service: "shop"}, &meter.Counts{meter.Status2xx: 60})
		if err := files.ReplaceText(journal, 0o600, time.Now(), string(text)); err != nil {
			t.Fatal(err)
		}
		spentOfPeer := book{"bolt": {Date: meter.DateOf(time.Now()), Day: meter.Use{30}, Month: meter.Use{30}}}
		var book *orders.Book
		p := beginWithRenames(t, dir, cfg, &book)
		p.ids.Store("bolt", tenant.ID(1))
		time.Sleep(flushEvery + spentEvery)
		p.ids.Store("volt", tenant.ID(1))
		p.ids.Store("bolt", tenant.ID(2))
		book.NoteRename("bolt", 1)
		p.NoteRename("bolt", "volt")
		p.ImportSpent("old", spentOfPeer.encode())
		if next, renamed := p.serve("bolt", 100), p.serve("volt", 100); next != 100 || renamed != 40 {
			t.Errorf("the quota admits %d of the new tenant, and %d of the renamed one", next, renamed)
		}
		for _, when := range []string{"in the journal", "in the records"} {
			q := Query{From: time.Now().Add(-2 * time.Hour).Truncate(time.Hour)}
			question, _ := json.Marshal(q)
			own, _ := p.answerUsage(t.Context(), question)
			old := []byte(`{"Sums": [{"tenant": "bolt", "service": "shop", "requests": 30, "status_2xx": 30}]}`)
			r, _, err := sumUp(q, []standby.Answer{{Body: own}, {Body: old}}, p.history())
			billed := map[int64]uint64{}
			for _, s := range r.Sums {
				billed[s.TenantID] += s.Requests - s.Refused
			}
			if want := (map[int64]uint64{0: 30, 1: 100, 2: 100}); err != nil || !maps.Equal(billed, want) {
				t.Errorf("%s: %v %v, want %v", when, err, billed, want)
			}
			time.Sleep(time.Hour + 2*time.Minute)
		}
	})
}

func beginWithRenames(t *testing.T, dir string, cfg Config, book **orders.Book) *process {
	return beginWith(t, "lb", dir, cfg, func(o *Options) {
		find := o.FindTenant
		*book = orders.NewBook(o.Store)
		o.NextLoss = (*book).NextLoss
		o.FindPlan = func(name string) (tenant.Who, *tenant.Plan) {
			who, _ := find(name)
			return who, plan()
		}
	})
}

// TestRenameAtFirstRequest: a directory that is asked name by name tells of a rename only with a request.
func TestRenameAtFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := begin(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour})
		synctest.Wait()
		for i, step := range []struct {
			name        string
			id          tenant.ID
			send, admit int
		}{{"bolt", 1, 70, 70}, {"volt", 1, 70, 30}, {"bolt", 2, 110, 100}, {"bolt", 1, 10, 0}, {"core", 2, 10, 0}} {
			p.ids.Store(step.name, step.id)
			if got := p.serve(step.name, step.send); got != step.admit {
				t.Errorf("step %d: %d requests are admitted, want %d", i, got, step.admit)
			}
			if i == 0 {
				p.ledger.tidy() // before the ledger has taken the first requests from the meter
			}
		}
	})
}

// TestRenameBeforeFirstRequest: what was counted without an ID goes with the tenant, and not with its name.
func TestRenameBeforeFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		p := beginWithRenames(t, t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, &book)
		p.serve("bolt", 60)
		time.Sleep(flushEvery + spentEvery)
		p.ids.Store("volt", tenant.ID(1))
		book.NoteRename("bolt", 1)
		p.NoteRename("bolt", "volt")
		p.ids.Store("bolt", tenant.ID(2))
		if next, renamed := p.serve("bolt", 200), p.serve("volt", 200); next != 100 || renamed != 40 {
			t.Errorf("the quota admits %d of the new tenant, and %d of the renamed one", next, renamed)
		}
	})
}

// TestNewQuotaAfterRename: it has at once what the tenant has used under its former name, which no quota has limited.
func TestNewQuotaAfterRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		p, who := beginWithRenames(t, t.TempDir(), daily(), &book), tenant.Who{ID: 1}
		p.CountForTenants(tenant.CountServices)
		time.Sleep(2 * spentEvery)
		p.Meter.Count([]byte(meter.Label("bolt", who)), 0, &meter.Sample{Service: "shop", Amounts: meter.Amounts{{Name: "tokens", N: 50}}})
		p.ids.Store("volt", who.ID)
		p.NoteRename("bolt", "volt")
		for _, service := range []string{"", "shop"} {
			if got := p.Meter.AmountSpent(meter.Label("volt", who), &tenant.AmountLimit{Period: tenant.Month, Name: "tokens", Service: service}); got != 50 {
				t.Errorf("the quota for service %q has %d tokens, want 50", service, got)
			}
		}
	})
}

// TestFolderKnowsDeletions: a load balancer that does not run bills no tenant for an earlier one with its name.
func TestFolderKnowsDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		p := beginWith(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, func(o *Options) { book = orders.NewBook(o.Store) })
		p.serve("bolt", 25)
		book.UseStore(true)
		book.Delete(orders.Deletion{Tenant: "bolt", ID: 1, IsFinal: true})
		p.ids.Store("bolt", tenant.ID(2))
		p.serve("bolt", 1)
		p.stop()
		r, err := ReadFolder(filepath.Join(p.StateDir, Folder), Query{})
		if err != nil || len(r.Sums) != 2 || slices.ContainsFunc(r.Sums, func(s Sum) bool { return s.TenantID == 2 && s.Requests != 1 }) {
			t.Errorf("%v %+v", err, r.Sums)
		}
	})
}

// billOf returns the requests in the bill of one tenant by its names, and what this load balancer answers for that.
func (p *process) billOf(t *testing.T, name string, id tenant.ID) (bill map[string]uint64, answered []Record) {
	t.Helper()
	peer, bill := begin(t, "z", t.TempDir(), p.cfg), map[string]uint64{}
	defer peer.stop()
	connect(p, peer)
	peer.Handle(askUsage, func(ctx context.Context, question []byte) ([]byte, error) {
		var own part
		body, _ := p.answerUsage(ctx, question)
		json.Unmarshal(body, &own)
		answered = append(answered, own.Records...)
		return []byte("{}"), nil
	})
	r, err := p.Usage(t.Context(), Query{From: time.Now().Truncate(time.Hour), Tenant: &name, Who: tenant.Who{ID: id}, Records: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range r.Sums {
		bill[s.Tenant] += s.Requests
	}
	return bill, answered
}

// TestRenameBesideTenantWithoutID: a database does not say when a name changes hands.
func TestRenameBesideTenantWithoutID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := begin(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour})
		p.serve("volt", 5) // an earlier one
		p.ids.Store("bolt", tenant.ID(1))
		p.serve("bolt", 1)
		p.ids.Store("volt", tenant.ID(1))
		p.ids.Delete("bolt")
		p.serve("volt", 2)
		p.serve("bolt", 7)
		billed := map[int64]uint64{}
		for _, s := range p.usage(t, "", "").Sums {
			billed[s.TenantID] += s.Requests
		}
		if !maps.Equal(billed, map[int64]uint64{0: 12, 1: 3}) {
			t.Errorf("the bill of all has %v", billed)
		}
		if bill, _ := p.billOf(t, "volt", 1); !maps.Equal(bill, map[string]uint64{"bolt": 1, "volt": 2}) {
			t.Errorf("the bill of the renamed tenant has %v", bill)
		}
		if bill, _ := p.billOf(t, "bolt", tenant.KeyOf("bolt", 0)); !maps.Equal(bill, map[string]uint64{"bolt": 7}) {
			t.Errorf("the bill of the new tenant has %v", bill)
		}
	})
}

// TestBillOfOneTenant: it has the lines that the bill of all gives to this tenant, and needs no records of strangers.
func TestBillOfOneTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		p := beginWithRenames(t, t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, &book)
		for _, name := range []string{"stranger", "acme", "bolt", "core"} {
			p.serve(name, 10)
		}
		for _, has := range []struct {
			name string
			id   tenant.ID
		}{{"acme", 1}, {"core", 3}, {"core", 4}} {
			p.ids.Store(has.name, has.id)
			p.serve(has.name, 1)
		}
		time.Sleep(2 * flushEvery)
		book.NoteRename("bolt", 2)
		for id, want := range map[tenant.ID]map[string]uint64{1: {"acme": 11}, 2: {"bolt": 10}, 4: {"core": 1}} {
			bill, answered := p.billOf(t, "renamed", id)
			if !maps.Equal(bill, want) || slices.ContainsFunc(answered, func(r Record) bool { return want[r.Tenant] == 0 }) {
				t.Errorf("tenant %d has %v, want %v; the answers have %+v", id, bill, want, answered)
			}
		}
	})
}

// TestOldFolderGrantsNothingTwice: what peers know of this load balancer counts from its first request.
func TestOldFolderGrantsNothingTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := begin(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour})
		synctest.Wait()
		p.ids.Store("bolt", tenant.ID(1))
		known := spentPart{node: p.Node, Spent: meter.Spent{Date: p.Meter.Date(), Day: meter.Use{70}, Month: meter.Use{70}}}
		p.ledger.table.Take(store.Elsewhere, known.record(meter.Label("bolt", tenant.Who{ID: 1})))
		p.AwaitQuotas(t.Context())
		if got := p.serve("bolt", 100); got != 30 {
			t.Errorf("%d requests are admitted, want 30", got)
		}
		p.noteAll()
		p.noteOtherWriter(t.Context(), nil) // as in an upgrade
		synctest.Wait()
		if got := p.serve("bolt", 100); got != 0 {
			t.Errorf("%d more are admitted after the folder was read again", got)
		}
	})
}
