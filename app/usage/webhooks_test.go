package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/webhook"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

type queuedEvent struct {
	ID, Type, Subject string
	Time              time.Time
	Data              struct {
		Tenant, Quota, Measure, Service string
		Percent, Limit                  float64
		Amounts
		Identity
	}
}

// announcer is a process with a queue that never sends.
type announcer struct {
	*process
	mu     sync.Mutex
	plan   tenant.Plan
	events map[string]queuedEvent
}

func beginAnnouncing(t *testing.T, name, dir string, cfg Config, eventType string, changes ...func(*Options)) *announcer {
	a := &announcer{plan: *plan(), events: map[string]queuedEvent{}}
	var queue *webhook.Queue
	a.process = beginWith(t, name, dir, cfg, func(o *Options) {
		for _, change := range changes {
			change(o)
		}
		queue = webhook.New(webhook.Options{Store: o.Store, Node: o.Node, Leads: func() bool { return false }, Log: zerolog.Nop()})
		commit, err := queue.Prepare([]webhook.Config{{URL: "http://app.test", Secret: strings.Repeat("A", 32), Types: []string{eventType}}})
		if err != nil {
			t.Fatal(err)
		}
		commit()
		find := o.FindTenant
		o.Webhooks, o.Site, o.FindPlan = queue, func() string { return "" }, func(name string) (tenant.Who, *tenant.Plan) {
			a.mu.Lock()
			defer a.mu.Unlock()
			who, _ := find(name)
			return who, new(a.plan)
		}
		o.Store.Watch(a.note)
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { queue.Run(ctx) })
	stop := a.stop
	a.stop = func() { cancel(); running.Wait(); stop() }
	t.Cleanup(a.stop)
	return a
}

func (a *announcer) note(kind string, r store.Record, _ store.Origin) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for line := range strings.Lines(r.Value) {
		var e queuedEvent
		if kind == "webhook_event" && json.Unmarshal([]byte(line), &e) == nil {
			a.events[e.ID] = e
		}
	}
}

func (a *announcer) after(d time.Duration) map[string]queuedEvent {
	synctest.Sleep(d)
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.events)
}

func (a *announcer) setPlan(p tenant.Plan) {
	a.mu.Lock()
	a.plan = p
	a.mu.Unlock()
	a.Configure(a.cfg, []tenant.Plan{p})
}

func (a *announcer) expect(t *testing.T, d time.Duration, want ...string) {
	t.Helper()
	var got []string
	for _, e := range a.after(d) {
		got = append(got, strings.TrimSpace(fmt.Sprintln(e.Data.Tenant, e.Data.Percent, "of", e.Data.Limit, e.Data.Quota, e.Data.Measure, e.Data.Service)))
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func daily() Config { return Config{Period: 24 * time.Hour, Keep: 365 * 24 * time.Hour} }

func TestThresholdsOfPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(24*time.Hour - time.Minute)
		a, b := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.QuotaReached), beginAnnouncing(t, "b", t.TempDir(), daily(), webhook.QuotaReached)
		connect(a.process, b.process)
		a.serve("acme", 40)
		b.serve("acme", 39)
		a.expect(t, 3*time.Second)
		b.serve("acme", 1)
		const most, all = "acme 80 of 100 daily requests", "acme 100 of 100 daily requests"
		b.expect(t, 100*time.Millisecond, most)
		a.expect(t, 3*time.Second, most)
		a.serve("acme", 30)
		a.expect(t, 100*time.Millisecond, most, all)
		if x, y := a.after(3*time.Second), b.after(0); !reflect.DeepEqual(x, y) {
			t.Errorf("two leaders would send\n%v and\n%v", x, y)
		}
		a.expect(t, time.Minute, most, all)
		a.serve("acme", 80)
		a.expect(t, 3*time.Second, most, most, all) // of the next day
	})
}

func TestThresholdsOfRenamedTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.QuotaReached, func(o *Options) {
			o.StoredName = func(id tenant.ID) string { return map[tenant.ID]string{1: "volt"}[id] }
		})
		a.ids.Store("volt", tenant.ID(1))
		a.ids.Store("bolt", tenant.ID(1))
		a.expect(t, 3*time.Second)
		a.serve("bolt", 80)
		a.ids.Store("bolt", tenant.ID(2))
		a.expect(t, 3*time.Second, "volt 80 of 100 daily requests")
	})
}

func TestThresholdsOfOtherLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.QuotaReached)
		a.serve("acme", 9)
		a.expect(t, 10*time.Second)
		a.setPlan(tenant.Plan{Daily: tenant.Quota{Requests: 12}, Monthly: tenant.Quota{MemberTime: 10 * time.Millisecond, Bytes: 1 << 62}})
		const ofTime = "acme 80 of 0.01 monthly member_seconds"
		a.expect(t, time.Second, ofTime)
		a.setPlan(tenant.Plan{Daily: tenant.Quota{Requests: 11}})
		a.expect(t, time.Second, ofTime, "acme 80 of 11 daily requests")
		a.setPlan(tenant.Plan{Daily: tenant.Quota{Requests: 10}})
		a.expect(t, time.Second, ofTime, "acme 80 of 11 daily requests", "acme 80 of 10 daily requests")
	})
}

func TestThresholdsOfOneService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.QuotaReached)
		a.setPlan(tenant.Plan{Daily: tenant.Quota{Requests: 10, AmountQuota: tenant.AmountQuota{Service: "shop"}}, Monthly: tenant.Quota{Requests: 10, AmountQuota: tenant.AmountQuota{Service: "blog"}}})
		a.serve("acme", 8)
		a.expect(t, 2*time.Second, "acme 80 of 10 daily requests shop")
	})
}

func TestThresholdsFollowTheTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.QuotaReached)
		a.ids.Store("acme", tenant.ID(1))
		a.serve("acme", 90)
		const first = "acme 80 of 100 daily requests"
		a.expect(t, time.Second, first)
		a.ids.Store("acme", tenant.ID(2))
		a.ids.Store("renamed", tenant.ID(1))
		a.serve("acme", 1)
		a.serve("renamed", 1)
		a.expect(t, 2*time.Minute, first)
		a.serve("renamed", 9)
		a.expect(t, time.Second, first, "renamed 100 of 100 daily requests")
	})
}

func TestThresholdIsFoundAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		p := begin(t, "a", dir, daily())
		p.serve("acme", 80)
		p.stop()
		beginAnnouncing(t, "a", dir, daily(), webhook.QuotaReached).expect(t, 2*time.Second, "acme 80 of 100 daily requests")
	})
}

func TestEventsOfUsageEqualTheBill(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		began, cfg, dir := time.Now(), Config{Period: time.Minute, Keep: daily().Keep}, t.TempDir()
		a, b := beginAnnouncing(t, "a", dir, cfg, webhook.UsageRecorded), beginAnnouncing(t, "b", t.TempDir(), cfg, webhook.UsageRecorded)
		connect(a.process, b.process)
		for round := range 5 {
			for i := range 2*webhook.BatchMax + round {
				a.serve(fmt.Sprint("t", i), 1+i%3)
				b.serve(fmt.Sprint("t", i/2), 2)
			}
			if time.Sleep(31 * time.Second); round == 1 { // its period is over, and has no records yet
				a.stop()
				a = beginAnnouncing(t, "a", dir, cfg, webhook.UsageRecorded)
				connect(a.process, b.process)
			}
		}
		events, sums := a.after(time.Minute), tally{}
		maps.Copy(events, b.after(0))
		for _, e := range events {
			if sums.add(payer{tenant: e.Subject, service: e.Data.Service}, &line{Counts: e.Data.Counts()}); e.Time.Second() != 0 || e.Time.Sub(began) > 2*time.Minute {
				t.Fatalf("%v is not the beginning of a period with usage", e.Time)
			}
		}
		bill, err := a.Usage(t.Context(), Query{From: began})
		if err != nil || len(bill.LoadBalancers) != 2 || len(bill.Sums) != 2*webhook.BatchMax+4 || !slices.EqualFunc(bill.Sums, sums.sums(), func(a Sum, b timedSum) bool { return reflect.DeepEqual(a, b.Sum) }) {
			t.Errorf("%v\nbill %v\nevents %v", err, bill.Sums, sums.sums())
		}
	})
}

// Usage from before the webhook can have been billed in another way, and Stripe refuses what is older than 35 days.
func TestOldUsageIsNotAnnounced(t *testing.T) {
	f := func(hadWebhook bool, downFor time.Duration, want int) {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			var p *process
			if hadWebhook {
				p = beginAnnouncing(t, "a", dir, daily(), webhook.UsageRecorded).process
			} else {
				p = begin(t, "a", dir, daily())
			}
			p.serve("acme", 1)
			synctest.Wait()
			p.stop()
			time.Sleep(downFor)
			events := beginAnnouncing(t, "a", dir, daily(), webhook.UsageRecorded).after(time.Minute)
			if files, _ := filepath.Glob(filepath.Join(dir, Folder, "*"+recordsSuffix)); len(events) != want || len(files) != 1 {
				t.Errorf("after %v: %v of %v", downFor, events, files)
			}
		})
	}
	f(false, 48*time.Hour, 0)
	f(true, 27*24*time.Hour, 1)
	f(true, 35*24*time.Hour-deliverWithin, 0)
}

func TestHeirAnnouncesTheOpenPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.UsageRecorded), beginAnnouncing(t, "b", t.TempDir(), daily(), webhook.UsageRecorded)
		connect(a.process, b.process)
		a.serve("acme", 7)
		a.stop()
		if err := a.HandOver(t.Context(), b.Node); err != nil {
			t.Fatal(err)
		}
		b.Store.Import(store.Balancer{Node: b.Node, Name: b.Name}, time.Now())
		b.Store.Import(store.Balancer{Node: a.Node, Name: a.Name, End: store.Left, Heir: b.Node}, time.Now())
		events := slices.Collect(maps.Values(b.after(2 * time.Minute)))
		if len(events) != 1 || events[0].Data.Requests != 7 {
			t.Errorf("got %v", events)
		}
	})
}

// A load balancer stops before the end of a period, and the one that gets its files begins after it.
func TestLaterNodeAnnouncesWhatAnEarlierOneHasCounted(t *testing.T) {
	f := func(isRename bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			dir, cfg := t.TempDir(), Config{Period: time.Minute, Keep: daily().Keep}
			a := beginAnnouncing(t, "a", dir, cfg, webhook.UsageRecorded)
			a.serve("acme", 3)
			a.after(90 * time.Second)
			a.serve("acme", 7)
			a.stop()
			left := time.Now()
			time.Sleep(10 * 24 * time.Hour) // the queue forgets the first event
			next, name := dir, "again"      // with the same digits
			if !isRename {
				next, name = t.TempDir(), "b"
				if err := os.CopyFS(filepath.Join(next, "store"), os.DirFS(filepath.Join(dir, "store"))); err != nil {
					t.Fatal(err)
				}
			}
			b := beginAnnouncing(t, name, next, cfg, webhook.UsageRecorded)
			if !isRename {
				connect(a.process, b.process)
				if err := a.HandOver(t.Context(), b.Node); err != nil {
					t.Fatal(err)
				}
			}
			b.Store.Import(store.Balancer{Node: b.Node, Name: b.Name, Since: time.Now().UnixMilli()}, time.Now())
			former := store.Balancer{Node: a.Node, Name: a.Name, Since: left.UnixMilli(), End: store.Left, Heir: b.Node}
			if isRename {
				former.NextNode = b.Node
			}
			b.Store.Import(former, time.Now().Add(time.Second))
			if events := slices.Collect(maps.Values(b.after(2 * time.Minute))); len(events) != 1 || events[0].Data.Requests != 7 {
				t.Errorf("at %s: %v", name, events)
			}
		})
	}
	f(true)
	f(false)
}

// Usage from a time without a webhook can have been billed in another way, although a former name has had one.
func TestWebhookOfFormerNameEndsWithIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		a := beginAnnouncing(t, "a", dir, daily(), webhook.UsageRecorded)
		a.after(time.Minute)
		a.stop()
		p := begin(t, "again", dir, daily())
		p.Store.Import(store.Balancer{Node: p.Node, Name: p.Name, Since: time.Now().UnixMilli()}, time.Now())
		p.Store.Import(store.Balancer{Node: a.Node, Name: a.Name, End: store.Left, Heir: p.Node, NextNode: p.Node}, time.Now().Add(time.Second))
		p.stop()
		time.Sleep(48 * time.Hour)
		p = begin(t, "again", dir, daily())
		p.serve("acme", 3)
		synctest.Wait()
		p.stop()
		time.Sleep(48 * time.Hour)
		b := beginAnnouncing(t, "again", dir, daily(), webhook.UsageRecorded)
		if events := b.after(2 * time.Minute); len(events) != 0 || b.likelyRenames()[a.Node] != b.Node {
			t.Errorf("got %v, with the renames %v", events, b.likelyRenames())
		}
	})
}

func TestEventsOfAmounts(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Period: time.Minute, Keep: daily().Keep}
		a, b := beginAnnouncing(t, "a", t.TempDir(), cfg, webhook.QuotaReached), beginAnnouncing(t, "b", t.TempDir(), cfg, webhook.UsageRecorded)
		connect(a.process, b.process)
		limits := tenant.Plan{Daily: tenant.Quota{AmountQuota: tenant.AmountQuota{Amounts: "tokens:1000"}}, Minute: tenant.AmountQuota{Amounts: "tokens:10"}}
		a.setPlan(limits)
		b.setPlan(limits)
		a.report("acme", 400)
		b.report("acme", 399)
		a.expect(t, 3*time.Second)
		b.report("acme", 1)
		const most = "acme 80 of 1000 daily tokens"
		a.expect(t, 3*time.Second, most)
		a.report("acme", 200)
		a.expect(t, time.Second, most, "acme 100 of 1000 daily tokens")
		if events := slices.Collect(maps.Values(b.after(3 * time.Minute))); len(events) != 1 || events[0].Data.Named["tokens"] != 400 {
			t.Errorf("got %v", events)
		}
	})
}

// report serves a request whose member reports tokens.
func (a *announcer) report(name string, tokens uint64) {
	var r meter.Reservation
	defer r.Release()
	a.Meter.Reserve([]byte(name), "shop", &a.plan, &r, true)
	a.Meter.Count([]byte(name), 0, &meter.Sample{Service: "shop", Domain: "web", Amounts: meter.Amounts{{Name: "tokens", N: tokens}}})
}

// storedFiles is a Database in which each file has 7 requests.
type storedFiles struct {
	Database
	list []StoredFile
}

func (db storedFiles) Files(context.Context, Selection) ([]StoredFile, error) { return db.list, nil }

func (db storedFiles) Rows(_ context.Context, _ Selection, add func(*Row)) error {
	if db.list[0].LacksRows {
		return nil
	}
	add(&Row{From: db.list[0].From, To: db.list[0].To, Tenant: "acme", Service: "shop", Amounts: Amounts{Requests: 7}})
	return nil
}

// A restored folder lacks the journal of the last process, which only the database has.
func TestFilesThatARestoreHasLostAreAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.UsageRecorded)
		open := period{time.Now().Unix(), time.Now().Add(time.Minute).Unix()}
		var db storedFiles
		for _, stem := range []string{open.String() + "_5", open.String() + "_6"} {
			db.list = append(db.list, StoredFile{Stem: stem, Node: a.Node, From: time.Unix(open.from, 0), To: time.Unix(open.to, 0)})
		}
		expect := func(count int) {
			t.Helper()
			if err := a.announceLost(t.Context(), db, a.aliases()); err != nil || len(a.after(0)) != count {
				t.Errorf("%v, %v; want %d events", err, a.after(0), count)
			}
		}
		expect(0)
		a.after(90 * time.Second)
		os.MkdirAll(a.folder.path, 0o700)
		os.WriteFile(a.folder.pathOf(db.list[1].Stem, openSuffix), nil, 0o600) // the folder announces this one
		expect(1)
		expect(1)
	})
}

// Only the database has the file, and its rows come back with a backup.
func TestFileWithoutRowsIsAnnouncedLater(t *testing.T) {
	harness.Thorough(t)
	for _, announce := range []func(*Keeper, context.Context, Database, func(string) []string) error{(*Keeper).announceGone, (*Keeper).announceLost} {
		synctest.Test(t, func(t *testing.T) {
			a := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.UsageRecorded)
			p := periodAt(time.Now(), time.Minute)
			f := StoredFile{Stem: p.String() + "_5", Node: a.Node}
			f.From, f.To = p.times()
			a.after(2 * settleTime)
			for count, lacksRows := range []bool{true, false} {
				f.LacksRows = lacksRows
				if err := announce(a.Keeper, t.Context(), storedFiles{list: []StoredFile{f}}, a.aliases()); err != nil || len(a.after(0)) != count {
					t.Errorf("%v, %v; want %d events", err, a.after(0), count)
				}
			}
		})
	}
}

// A snapshot has only the beginning of a journal. But the database can also be the one that lacks something.
func TestFullerCopyIsAnnouncedAfterARestore(t *testing.T) {
	for stored, want := range map[StoredFile]uint64{{Total: 1}: 2, {Total: 1 << 40}: 7, {Total: 1 << 40, LacksRows: true}: 2} {
		synctest.Test(t, func(t *testing.T) {
			a := beginAnnouncing(t, "a", t.TempDir(), daily(), webhook.UsageRecorded)
			a.serve("acme", 2)
			time.Sleep(time.Second)
			a.stop()
			a.closeForHeir("b")
			list, _ := a.folder.list()
			a.Store.NoteRestore(0)
			stored.Stem, stored.Node = list[0].stem, a.Node
			a.UseDatabase(storedFiles{list: []StoredFile{stored}})
			var got uint64
			if err := a.readFullerCopy(t.Context(), &a.folder, &list[0], func(r *Record) { got += r.Requests }); err != nil || got != want {
				t.Errorf("%d requests, want %d: %v", got, want, err)
			}
		})
	}
}

// A restored folder has only the beginning of a period. Its events must not compete with those that a peer has.
func TestNothingIsAnnouncedBeforeThePeersHaveAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		a := beginAnnouncing(t, "a", dir, daily(), webhook.UsageRecorded)
		a.serve("acme", 2)
		a.after(time.Minute)
		a.stop()
		time.Sleep(24 * time.Hour)
		a = beginAnnouncing(t, "a", dir, daily(), webhook.UsageRecorded, func(o *Options) {
			o.Store = store.New(store.Options{HasOthers: true, Self: func() store.Balancer { return store.Balancer{Node: o.Node, Name: o.Name} }})
		})
		if events := a.after(time.Second); len(events) != 0 || !a.Store.Waiting() {
			t.Fatalf("got %v; the store waits: %v", events, a.Store.Waiting())
		}
		go a.Store.Run(t.Context())
		if events := a.after(10 * time.Second); len(events) != 1 {
			t.Errorf("got %v", events)
		}
	})
}

// The same holds while the peer is away, but not for ever.
func TestRestoredFolderWaitsForAPeerThatIsAway(t *testing.T) {
	harness.Thorough(t)
	for name, goOn := range map[string]func(*announcer){
		"it is forgotten": func(a *announcer) { a.Store.Forget(context.Background(), "b", nil) },
		"it stays away":   func(a *announcer) { a.after(5 * time.Minute) },
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			a := beginAnnouncing(t, "a", dir, daily(), webhook.UsageRecorded)
			a.serve("acme", 2)
			a.after(time.Minute)
			a.stop()
			time.Sleep(24*time.Hour + restoreWait)
			var ago atomic.Int64
			a = beginAnnouncing(t, "a", dir, daily(), webhook.UsageRecorded, func(o *Options) {
				o.Store = store.New(store.Options{HasOthers: true, Now: func() time.Time { return time.Now().Add(-time.Duration(ago.Load())) },
					Self: func() store.Balancer { return store.Balancer{Node: o.Node, Name: o.Name} }})
			})
			ago.Store(int64(restoreWait - 6*time.Minute))
			a.Store.NoteRestore(0)
			ago.Store(0)
			a.Store.Import(store.Balancer{Node: "b-1", Name: "b"}, time.Now())
			go a.Store.Run(t.Context())
			if events := a.after(2 * time.Minute); len(events) != 0 || a.Store.Waiting() {
				t.Fatalf("got %v; the store waits: %v", events, a.Store.Waiting())
			}
			if goOn(a); len(a.after(2*time.Minute)) != 1 {
				t.Errorf("%s: got %v", name, a.after(0))
			}
		})
	}
}
