package usage

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/standby"
	"jetway/internal/replica"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// process is a Keeper whose peers are called directly.
type process struct {
	*Keeper
	handlers      map[string]standby.Handler
	peer          atomic.Pointer[process]
	older, newer  atomic.Pointer[process]
	down          atomic.Bool
	ids           sync.Map // of tenants, by name
	stop, replace func()
}

func (p *process) Handle(name string, h standby.Handler) { p.handlers[name] = h }

func (p *process) Call(ctx context.Context, _ store.Contact, name string, q []byte) ([]byte, error) {
	a := p.Ask(ctx, name, q)[0]
	return a.Body, a.Err
}

func (p *process) Ask(ctx context.Context, name string, q []byte) []standby.Answer {
	return p.peer.Load().answer(ctx, name, q)
}

func (p *process) AskProcesses(ctx context.Context, newer bool, name string, q []byte) []standby.Answer {
	if newer {
		return p.newer.Load().answer(ctx, name, q)
	}
	return p.older.Load().answer(ctx, name, q)
}

func (p *process) answer(ctx context.Context, name string, q []byte) []standby.Answer {
	if p == nil {
		return nil
	}
	a := standby.Answer{Name: p.Name, Node: p.Node, Err: standby.ErrNotConnected}
	if p.older.Load() != nil {
		a.Node += ".4711"
	}
	if !p.down.Load() {
		a.Body, a.Err = p.handlers[name](ctx, q)
	}
	return []standby.Answer{a}
}

func (p *process) find(name string) (tenant.Who, bool) {
	v, _ := p.ids.Load(name)
	id, _ := v.(tenant.ID)
	return tenant.Who{ID: id}, true
}

func plan() *tenant.Plan { return &tenant.Plan{Daily: tenant.Quota{Requests: 100}} }

func begin(t *testing.T, name, dir string, cfg Config) *process {
	return beginWith(t, name, dir, cfg, func(*Options) {})
}

func beginWith(t *testing.T, name, dir string, cfg Config, change func(*Options)) *process {
	p := &process{handlers: map[string]standby.Handler{}}
	replaced, replace := context.WithCancel(context.Background())
	node := fmt.Sprint(name, "-", name[0]-'a'+1) // each folder has its own digits
	records, folder := store.New(store.Options{Self: func() store.Balancer { return store.Balancer{Node: node, Name: name} }}), &store.Folder{Path: filepath.Join(dir, "store")}
	o := Options{Meter: meter.New(time.Now()), Peers: p, Store: records, FindTenant: p.find, Name: name, Node: node, StateDir: dir, Replaced: replaced, Log: zerolog.Nop()}
	change(&o)
	records = o.Store
	p.Keeper = New(o)
	self := o.Node + "." + strconv.Itoa(rand.Int()) // as after an upgrade
	p.Currents.Join(&replica.Peers{Self: self, Clock: new(replica.Clock), ConnectedSince: func(string) time.Time { return time.Time{} }})
	p.Configure(cfg, []tenant.Plan{*plan()})
	records.Load(folder)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	p.replace, p.stop = replace, func() { cancel(); running.Wait(); records.Save(); folder.Close(); p.down.Store(true) }
	t.Cleanup(p.stop)
	p.AwaitQuotas(ctx)
	return p
}

func connect(a, b *process) {
	a.peer.Store(b)
	b.peer.Store(a)
	a.Store.Import(store.Balancer{Node: b.Node, Name: b.Name}, time.Now())
	b.Store.Import(store.Balancer{Node: a.Node, Name: a.Name}, time.Now())
}

func (p *process) upgrade(t *testing.T) *process {
	next := begin(t, p.Name, p.StateDir, p.cfg)
	p.newer.Store(next)
	next.older.Store(p)
	if peer := p.peer.Load(); peer != nil {
		connect(next, peer)
	}
	p.replace()
	synctest.Wait()
	return next
}

// serve sends n requests, and returns how many the quota admits.
func (p *process) serve(name string, n int) (admitted int) {
	for range n {
		s := meter.Sample{Service: "shop", Domain: "web", Ended: true, Took: time.Millisecond}
		who, _ := p.find(name)
		label := meter.AppendLabel(nil, name, who)
		if _, s.Admitted = p.Meter.Admit(label, "", plan(), true); s.Admitted {
			s.Counts[meter.Status2xx], s.Counts[meter.MemberMicros] = 1, 1001
			admitted++
		} else {
			s.Counts[meter.Status4xx], s.Counts[meter.Refused] = 1, 1
		}
		p.Meter.Count(label, 0, &s)
	}
	return admitted
}

func (p *process) usage(t *testing.T, from, to string) Result {
	t.Helper()
	q, err := NewQuery(from, to, time.Now())
	if q.Records = true; err != nil {
		t.Fatal(err)
	}
	r, err := p.Usage(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Random requests, upgrades and restarts on two peers: each request is in the record of its minute, once.
func TestRecordsAreExact(t *testing.T) {
	harness.Thorough(t)
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			r, cfg := rand.New(rand.NewPCG(seed, 47)), Config{time.Minute, time.Hour}
			lbs := []*process{begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)}
			connect(lbs[0], lbs[1])
			want := map[string]uint64{}
			serve := func(p *process) {
				name, n := fmt.Sprint("t", r.IntN(4)), 1+r.IntN(30)
				p.serve(name, n)
				want[fmt.Sprintf("%s/%s/shop/%s", p.Node, periodAt(time.Now(), time.Minute), name)] += uint64(n)
			}
			pause := func() { time.Sleep(time.Duration(r.Int64N(int64(9 * time.Second)))) }
			for range 30 {
				i := r.IntN(2)
				pause()
				switch serve(lbs[i]); r.IntN(8) {
				case 0:
					old := lbs[i]
					lbs[i] = old.upgrade(t)
					pause()
					serve(old)
					serve(lbs[i])
					old.stop()
				case 1:
					lbs[i].stop()
					pause()
					lbs[i] = begin(t, lbs[i].Name, lbs[i].StateDir, cfg)
					connect(lbs[0], lbs[1])
				}
			}
			open := lbs[0].usage(t, "", "")
			time.Sleep(time.Minute + closeAfter + flushEvery)
			closed, got := lbs[1].usage(t, "", ""), map[string]uint64{}
			for _, record := range closed.Records {
				got[record.ID] = record.Requests
			}
			if !reflect.DeepEqual(got, want) || len(closed.Records) != len(want) || !reflect.DeepEqual(open.Sums, closed.Sums) || len(closed.Missing) > 0 {
				t.Errorf("seed %d: got\n%v\nexpected\n%v\nopen %+v\nclosed %+v", seed, got, want, open.Sums, closed)
			}
		})
	}
}

func TestQuotaHoldsEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{24 * time.Hour, 24 * time.Hour}
		a, b := begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)
		connect(a, b)
		expect := func(when string, p *process, used int64) {
			t.Helper()
			time.Sleep(flushEvery + 2*spentEvery)
			if got := p.Meter.Spent("t").Day[meter.UseRequests]; got != used {
				t.Fatalf("%s: %d used, expected %d", when, got, used)
			}
		}
		a.serve("t", 10)
		b.serve("t", 20)
		expect("with a peer", a, 30)
		watch := b.Watch(meter.Query{})
		watch.Next(t.Context())
		old := a
		a.serve("t", 1)
		a = old.upgrade(t)
		watch.Next(t.Context())
		old.serve("t", 4)
		a.serve("t", 5)
		expect("during an upgrade", a, 40)
		key := meter.Key{Tenant: "t", Service: "shop", Domain: "web"}
		if news, _ := watch.Next(t.Context()); news[key].Counts.Requests() != 9 {
			t.Errorf("the watch has %v", news[key])
		}
		if sums, _ := b.Figures(t.Context(), meter.Query{Minutes: 60}); sums[key].Counts.Requests() != 40 {
			t.Errorf("the figures after an upgrade are %v", sums[key])
		}
		expect("at the peer, during an upgrade", b, 40)
		old.Meter.Count([]byte("t"), 0, &meter.Sample{Service: "shop", Amounts: meter.Amounts{{Name: "tokens", N: 500}}})
		old.stop()
		expect("at the peer", b, 40)
		if n := b.Meter.AmountSpent("t", &tenant.AmountLimit{Period: tenant.Day, Name: "tokens"}); n != 500 {
			t.Errorf("the peer has %d of the last tokens of the old process", n)
		}
		a.stop()
		expect("after a failover", b, 40)
		b.stop()
		b = begin(t, "b", b.StateDir, cfg)
		expect("after a restart without the peer", b, 40)
		if r := b.usage(t, "", ""); len(r.Missing) != 1 || r.Missing[0].LoadBalancer != "a-1" || r.Total.Requests != 20 {
			t.Errorf("without the peer: %+v", r)
		}
		b.Configure(cfg, nil)
		b.serve("t", 7)
		b.Configure(cfg, []tenant.Plan{*plan()})
		expect("after a time without quotas", b, 47)
		if n := b.serve("t", 80); n != 53 {
			t.Errorf("%d more were admitted", n)
		}
	})
}

func TestDiskFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := begin(t, "a", t.TempDir(), Config{time.Minute, 3 * time.Minute})
		p.Configure(p.cfg, nil)                 // quotas would keep the records of the month
		os.WriteFile(p.folder.path, nil, 0o600) // in the place of the folder
		for range 2 {
			p.serve("t", 5)
			time.Sleep(time.Minute + time.Second)
		}
		old := p
		p = old.upgrade(t)
		p.Configure(p.cfg, nil)
		old.stop()
		if time.Sleep(flushEvery); p.Failure() == "" {
			t.Error("no failure")
		}
		os.Remove(p.folder.path)
		if _, err := old.handlers[askFlush](t.Context(), nil); err != nil { // for a bill, just before that process ends
			t.Error(err)
		}
		time.Sleep(closeAfter + flushEvery)
		if r := p.usage(t, "", ""); p.Failure() != "" || len(r.Records) != 2 || r.Total.Requests != 10 || r.Records[1].ID == "" {
			t.Errorf("%s: %+v", p.Failure(), r)
		}
		time.Sleep(2 * time.Minute)
		if r := p.usage(t, "", ""); r.Total.Requests != 5 || len(r.Missing) != 1 || !strings.Contains(r.Missing[0].Reason, "removed the records up to 2000-01-01T00:01") {
			t.Errorf("after the time to keep them: %+v", r)
		}
	})
}

func TestDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := begin(t, "a", t.TempDir(), Config{time.Hour, 24 * time.Hour})
		if time.Sleep(time.Minute); p.Failure() != "" {
			t.Errorf("while the disk works: %s", p.Failure())
		}
		p.stop()
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		running.Go(func() { p.keepTime(ctx) }) // keepFiles ends no round
		if time.Sleep(time.Minute); p.Failure() == "" {
			t.Error("no failure")
		}
		running.Go(func() { p.keepFiles(ctx) })
		if synctest.Wait(); p.Failure() != "" {
			t.Errorf("after the disk has returned: %s", p.Failure())
		}
	})
}

// The files of version 1, as a crash at each step leaves them.
func TestStoredFiles(t *testing.T) {
	const (
		stem    = "20260301T0000Z-20260302T0000Z"
		line    = "acme.com\tshop\t0\t7\t0\t2\t1\t2\t100\t2000\t1500000\t250\n"
		journal = "jetway usage 1\n" + line
		sealed  = "jetway usage-seal 1\nrecords 1\nsum 442379c9\nlost 0\n"
		record  = `{"version":1,"id":"lb1-7/` + stem + `/shop/acme.com","load_balancer":"lb1","from":"2026-03-01T00:00:00Z","to":"2026-03-02T00:00:00Z",` +
			`"tenant":"acme.com","service":"shop","requests":10,"status_1xx":0,"status_2xx":7,"status_3xx":0,"status_4xx":2,"status_5xx":1,"refused":2,` +
			`"bytes_in":100,"bytes_out":2000,"member_seconds":1.5,"queue_seconds":0.00025}` + "\n"
	)
	for name, c := range map[string]struct {
		files    map[string]string
		requests uint64
		damaged  int
	}{
		"open":           {map[string]string{".open": journal}, 10, 0},
		"half a line":    {map[string]string{".open": journal + line[:len(line)-2]}, 10, 0},
		"damaged":        {map[string]string{".open": journal + "\x00\x00" + line}, 10, 1},
		"closing":        {map[string]string{".closing": journal}, 10, 0},
		"nearly closed":  {map[string]string{".closing": journal, ".jsonl": record}, 10, 0},
		"sealed":         {map[string]string{".seal": sealed, ".jsonl": record}, 10, 0},
		"only sealed":    {map[string]string{".seal": sealed, ".closing": journal}, 10, 0},
		"late":           {map[string]string{".open": journal, ".jsonl": record}, 20, 0},
		"late and crash": {map[string]string{".open": journal, ".closing": journal}, 20, 0},
	} {
		f := folder{path: t.TempDir(), name: "lb1", node: "lb1-7"}
		for suffix, text := range c.files {
			os.WriteFile(f.pathOf(stem, suffix), []byte(text), 0o600)
		}
		before, err1 := ReadFolder(f.path, Query{})
		damaged, err2 := f.tidy(time.Date(2026, 3, 3, 0, 0, 0, 0, time.UTC), time.Time{})
		after, err3 := ReadFolder(f.path, Query{Records: true})
		text, _ := os.ReadFile(f.pathOf(stem, recordsSuffix))
		if err1 != nil || err2 != nil || err3 != nil || !reflect.DeepEqual(before.Total, after.Total) || after.Total.Requests != c.requests || strings.Replace(string(text), `,"whole_member_seconds":1.5`, "", 1) != record || after.Total.WholeMemberSeconds != after.Total.MemberSeconds ||
			len(before.Missing) != c.damaged || len(after.Missing) != c.damaged || len(damaged) != c.damaged || len(after.Records) == 2 && after.Records[0].ID == after.Records[1].ID {
			t.Errorf("%s: %v %v %v\n%+v\n%+v\n%s", name, err1, err2, err3, before, after, text)
		}
		if q, _ := NewQuery("2026-03-01T12:00", "2026-03", time.Now()); name == "open" {
			if _, err := ReadFolder(f.path, q); err == nil || !strings.Contains(err.Error(), "cannot be divided") {
				t.Errorf("half a period: %v", err)
			}
		}
	}
	if b, ok := decodeBook([]byte("\x01t\xa0\x9c\x01\x01\x02\x03\x04\x05\x06")); !ok || b["t"] != (meter.Spent{Date: 20000, Day: meter.Use{1, 3, 5}, Month: meter.Use{2, 4, 6}}) {
		t.Errorf("the file of a peer: %v", b)
	}
}

func TestJournalStaysSmall(t *testing.T) {
	harness.Thorough(t)
	f, p, many := folder{path: t.TempDir()}, period{0, 60}, tally{}
	path := filepath.Join(f.path, p.String()+openSuffix)
	os.WriteFile(path, []byte(journalMark+"t1\tshop\t5"), 0o600) // after a crash
	for i := range 1000 {
		many.add(payer{fmt.Sprint(strings.Repeat("t", 200), i), "shop", owner{id: int64(i + 1)}}, &line{Counts: meter.Counts{1}, plan: "a\tb"})
	}
	for range 20 {
		if err := f.add(p, many); err != nil {
			t.Fatal(err)
		}
	}
	info, _ := os.Stat(path)
	if r, err := ReadFolder(f.path, Query{}); err != nil || r.Total.Requests != 20_000 || len(r.Sums) != 1000 || r.Sums[0].Identity != (Identity{TenantID: 1, Plan: "a\tb"}) || len(r.Missing) > 0 || info.Size() > 2<<20 {
		t.Errorf("%v, %+v, %v, %d bytes", err, r.Total, r.Missing, info.Size())
	}
}

// No advice makes the busiest members busier, breaks a rule, or loses load.
func TestAdvise(t *testing.T) {
	helped := 0
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 3))
		var domains []*Domain
		for i := range 1 + r.IntN(4) {
			d := &Domain{Name: fmt.Sprint("d", i), Members: 1 + r.IntN(4), Tenants: map[string]float64{}, IsSpare: i > 0 && r.IntN(3) == 0}
			d.IsOwn = !d.IsSpare && r.IntN(5) == 0
			for j := r.IntN(30); j >= 0 && !d.IsSpare; j-- {
				d.Tenants[fmt.Sprint(d.Name, "t", j)] = 1 / (0.01 + r.Float64())
			}
			domains = append(domains, d)
		}
		measure := func() (sum, worst float64, own []string) {
			for _, d := range domains {
				if sum, worst = sum+d.Load(), max(worst, d.Load()/float64(d.Members)); d.IsOwn {
					own = append(own, d.Name)
				}
			}
			return sum, worst, own
		}
		sum, worst, own := measure()
		moved := map[string]bool{}
		for _, s := range Advise(domains, func(tenant, _, _ string) bool { return !strings.HasSuffix(tenant, "t3") }) {
			if moved[s.Tenant] || s.To != "" && strings.HasSuffix(s.Tenant, "t3") || slices.Contains(own, s.To) || !strings.HasPrefix(s.Tenant, s.From) {
				t.Fatalf("seed %d: %+v", seed, s)
			}
			if moved[s.Tenant] = true; s.Alone && s.To != "" {
				own = append(own, s.To)
			}
		}
		sumAfter, worstAfter, _ := measure()
		if sumAfter < sum*0.999999 || sumAfter > sum*1.000001 || worstAfter > worst*1.000001 {
			t.Fatalf("seed %d: load %v to %v, busiest %v to %v", seed, sum, sumAfter, worst, worstAfter)
		}
		if worstAfter < 0.9*worst {
			helped++
		}
	}
	if helped < 100 {
		t.Errorf("the advice helped in %d of 300 scenes", helped)
	}
}

// What people and tools do to a file of records either changes no sum, or is reported.
func TestChangedRecords(t *testing.T) {
	f, p := folder{path: t.TempDir(), node: "n"}, period{0, 60}
	counts := tally{{"a", "shop", owner{id: 5}}: {Counts: meter.Counts{1, 2, 0, 0, 0, 0, 77, 88, 1001}}, {tenant: "b", service: "shop"}: {Counts: meter.Counts{0, 4}}}
	closeAll := func() {
		_, err := f.tidy(time.Now(), time.Time{})
		if err != nil {
			t.Fatal(err)
		}
	}
	f.add(p, counts)
	closeAll()
	path := f.pathOf(p.String(), recordsSuffix)
	raw, _ := os.ReadFile(path)
	text := string(raw)
	first, second, _ := strings.Cut(text, "\n")
	for _, c := range [][2]string{
		{text + text, ""},
		{"\ufeff" + strings.ReplaceAll(second+"\n"+first, "\n", "\r\n"), ""},
		{"", "has 0 records, but was written with 2"},
		{first + "\n", "has 1 records"},
		{strings.Replace(text, `"tenant_id":5`, `"tenant_id":6`, 1), "were changed"},
		{text[:len(text)-9], "1 lines"},
		{strings.Replace(text, `"bytes_in":77`, `"bytes_in":7`, 1), "were changed"},
		{strings.Replace(text, `"tenant":"a"`, `"tenant":"c"`, 1), "were changed"},
		{strings.Replace(text, `"requests":3`, `"requests":0`, 1), "1 lines"},
	} {
		os.WriteFile(path, []byte(c[0]), 0o600)
		r, err := ReadFolder(f.path, Query{Records: true})
		if isWhole := len(r.Missing) == 0 && r.Total.Requests == 7 && len(r.Records) == 2; err != nil || isWhole != (c[1] == "") || !strings.Contains(fmt.Sprint(r.Missing), c[1]) {
			t.Errorf("%q: %v, %+v", c[0], err, r)
		}
	}
	os.Remove(path)
	f.add(p, counts) // late, so it must not get the IDs of the file that was taken away
	closeAll()
	if r, _ := ReadFolder(f.path, Query{Records: true}); len(r.Missing) != 1 || !strings.HasSuffix(r.Missing[0].Reason, "is missing") || !strings.Contains(r.Records[0].ID, p.String()+"_") {
		t.Errorf("without the file: %+v", r)
	}
	f.tidy(time.Now(), time.Now())
	if left, _ := os.ReadDir(f.path); len(left) != 1 || left[0].Name() != removedFile {
		t.Errorf("after the time to keep them: %v", left)
	}
}

// A load balancer that has lost its state does not know what it has lost, but its peer does. And months end in time.
func TestLostStateAndEndOfMonth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(31*24*time.Hour - 20*time.Second)
		cfg := Config{24 * time.Hour, 365 * 24 * time.Hour}
		a, b := begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)
		connect(a, b)
		time.Sleep(20*time.Second - time.Millisecond)
		before := a.serve("t", 110)
		time.Sleep(2 * time.Millisecond)
		if after := a.serve("t", 3); before != 100 || after != 3 {
			t.Errorf("the quota admits %d before midnight, and %d after it", before, after)
		}
		if last, now := b.usage(t, "", "2000-01"), b.usage(t, "2000-02-01 01:00+01:00", "9999-12"); last.Total.Requests != 110 || now.Total.Requests != 3 || len(now.Missing) > 0 {
			t.Errorf("%+v\n%+v", last, now)
		}
		a.stop()
		a = begin(t, "a2", t.TempDir(), cfg)
		connect(a, b)
		if r := a.usage(t, "", ""); len(r.Missing) != 1 || r.Missing[0].LoadBalancer != "a-1" {
			t.Errorf("%+v", r)
		}
	})
}

// A quota for one service has what the tenant has used there before it got the quota, at peers, before a restart, and under its former name.
func TestQuotaOfOneService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, quota := Config{24 * time.Hour, 24 * time.Hour}, &tenant.Plan{Daily: tenant.Quota{Requests: 100, AmountQuota: tenant.AmountQuota{Service: "shop"}}}
		a, b := begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)
		connect(a, b)
		expect := func(when string, p *process, name string, id tenant.ID, used int64) {
			t.Helper()
			p.ids.Store(name, id)
			p.CountForTenants(quota.Counting())
			label := meter.Label(name, tenant.Who{ID: id})
			p.Meter.Admit([]byte(label), "shop", quota, false)
			time.Sleep(allSpentEvery + 2*spentEvery)
			if got := p.Meter.SpentOf(label, quota).Day[meter.UseRequests]; got != used {
				t.Fatalf("%s: %d used, expected %d", when, got, used)
			}
		}
		for _, p := range []*process{a, b} {
			p.ids.Store("t", tenant.ID(1))
			p.serve("t", 10)
			p.Meter.Count([]byte("t"), 0, &meter.Sample{Service: "blog", Counts: meter.Counts{meter.Status2xx: 5}})
		}
		time.Sleep(flushEvery)
		b.CountForTenants(tenant.CountServices)
		expect("with a peer", a, "t", 1, 20)
		b.stop()
		a.stop()
		a = begin(t, "a", a.StateDir, cfg)
		expect("after a restart", a, "t", 1, 20)
		expect("with a new name", a, "u", 1, 20)
		expect("another tenant with the name", a, "t", 2, 0)
	})
}

func TestBillBesidePausedProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := begin(t, "a", t.TempDir(), Config{time.Hour, 24 * time.Hour})
		p := old.upgrade(t)
		synctest.Wait()
		old.handlers[askFlush] = func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		p.serve("t", 5)
		began := time.Now()
		if r := p.usage(t, "", ""); r.Total.Requests != 5 || len(r.Missing) != 1 || time.Since(began) > 20*time.Second {
			t.Errorf("after %v: %+v", time.Since(began), r)
		}
	})
}
