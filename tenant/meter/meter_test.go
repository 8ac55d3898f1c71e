package meter

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"jetway/tenant"
)

func start() time.Time { return time.Date(2026, 3, 30, 12, 0, 0, 0, time.UTC) }

func request(status int, took time.Duration) *Sample {
	s := &Sample{Service: "shop", Domain: "web", Ended: true, Took: took, Failed: status >= 500, Unserved: status >= 500}
	s.Counts[ClassOf(status)], s.Counts[BytesIn], s.Counts[BytesOut], s.Counts[MemberMicros] = 1, 400, 9000, uint64(took.Microseconds())
	return s
}

func logNormal(r *rand.Rand, median time.Duration, sigma float64) time.Duration {
	return time.Duration(float64(median) * math.Exp(sigma*r.NormFloat64()))
}

func sum(t *testing.T, m *Meter, q Query) (f Figures, rows int) {
	t.Helper()
	if err := Rows(m.Report(q), func(r *Row) { f.Add(&r.Figures); rows++ }); err != nil {
		t.Fatal(err)
	}
	return f, rows
}

func ignore(*Tenant, string, *Counts, Amounts) {}

// Percentiles stay within 5 % through minutes, reports and an upgrade.
func TestPercentiles(t *testing.T) {
	worst := 0.0
	for seed := range uint64(100) {
		r, m := rand.New(rand.NewPCG(seed, 1)), New(start())
		median, sigma := logNormal(r, 30*time.Millisecond, 1.5), 1.5*r.Float64()
		var exact []time.Duration
		for i := range 1 + r.IntN(1500) {
			took := max(logNormal(r, median, sigma)*time.Duration(1+20*(r.IntN(30)/29)), shortestTime)
			exact = append(exact, took)
			m.Count([]byte("a"), 0, request(200, took))
			if i%100 == 99 {
				m.BeginMinute(start().Add(time.Duration(i/100) * time.Minute))
			}
		}
		next := New(time.Unix(m.minute.Load()*60, 0))
		if err := next.TakeOver(m.HandOver()); err != nil || len(m.Report(Query{Minutes: 60})) > 0 {
			t.Fatal("hand over:", err)
		}
		slices.Sort(exact)
		hour, _ := sum(t, next, Query{Minutes: 60})
		if total, _ := sum(t, next, Query{}); !reflect.DeepEqual(total, hour) || hour.Counts.Requests() != uint64(len(exact)) {
			t.Fatalf("seed %d: %d requests; hour %v, total %v", seed, len(exact), hour, total)
		}
		for _, percent := range []int{50, 90, 99, 100} {
			want := exact[(len(exact)*percent+99)/100-1]
			worst = max(worst, math.Abs(float64(hour.Times.Quantile(float64(percent)/100))/float64(want)-1))
		}
	}
	if t.Logf("largest error: %.2f %%", 100*worst); worst > 0.05 {
		t.Fail()
	}
}

func TestSubtract(t *testing.T) {
	m, refusal := New(start()), request(429, time.Millisecond)
	refusal.Reason = "limited"
	m.Count([]byte("a"), 0, refusal)
	before, _ := sum(t, m, Query{Tenants: []string{"a"}})
	m.BeginMinute(start().Add(time.Minute))
	m.Count([]byte("a"), 0, request(500, time.Second))
	m.Count([]byte("b"), 0, request(200, time.Second))
	after, _ := sum(t, m, Query{Tenants: []string{"a", "a"}})
	if after.Sub(&before); after.Counts != request(500, time.Second).Counts || len(after.Reasons) != 0 || after.Times.Count() != 1 || after.Times.Above(time.Second/2) != 1 {
		t.Errorf("%+v", after)
	}
}

func TestHistory(t *testing.T) {
	m := New(start())
	for minute := 1; minute <= 90; minute++ {
		for i := range byMinuteMax + 5 {
			n := 0
			switch {
			case i < 5: // quiet
				n = 1
			case i == 5:
				n = 10
			case minute%30 == 1:
				n = 120
			}
			for name := fmt.Append(nil, "t", i); n > 0; n-- {
				m.Count(name, 0, request(200, time.Millisecond))
			}
		}
		for range 4 * (minute / 88) {
			m.Count([]byte("t1"), 0, request(500, time.Millisecond))
		}
		m.Review(time.Minute)
		m.BeginMinute(start().Add(time.Duration(minute) * time.Minute))
	}
	for name, spans := range map[string]int{"t0": 6, "t1": 6 + 3, "t5": 60} {
		if f, n := sum(t, m, Query{Tenants: []string{name}, Minutes: 60, BySpan: true}); n != spans || name == "t0" && f.Counts.Requests() != 60 {
			t.Errorf("%s has %d spans with %d requests, expected %d spans", name, n, f.Counts.Requests(), spans)
		}
	}
	if m.BeginMinute(start().Add(3 * time.Hour)); m.Active() != byMinuteMax+5 {
		t.Error("tenants were forgotten before their usage was taken")
	}
	m.TakeUsage(ignore)
	if m.BeginMinute(start().Add(4 * time.Hour)); m.Active() != 0 {
		t.Errorf("%d tenants are still active", m.Active())
	}
}

func TestSuffering(t *testing.T) {
	type scene struct {
		failing, slow int // tenants of 100
		named         int
	}
	for seed, c := range []scene{{0, 0, 0}, {1, 0, 1}, {0, 1, 1}, {2, 3, 5}, {80, 0, 0}, {0, 100, 0}} {
		r, m := rand.New(rand.NewPCG(uint64(seed), 2)), New(start())
		var named []Sufferer
		for step := range 70 {
			for i := range 100 {
				for range 1 + i%4 {
					status, took := 200+300*(r.IntN(200)/199), logNormal(r, 40*time.Millisecond, 1) // 0.5 % of all requests fail
					if step >= 50 && i < c.failing {
						status = 502
					} else if step >= 50 && i < c.failing+c.slow {
						took += time.Second
					}
					s := request(status, took)
					if step >= 50 && i == 99 { // it floods
						s.Took, s.Counts[QueueMicros] = took+time.Second, 1e6
					}
					m.Count(fmt.Append(nil, "t", i), 0, s)
				}
			}
			if named = m.Review(3 * time.Second); step < 50 && len(named) > 0 {
				t.Fatalf("%+v: all are well, but %+v", c, named)
			}
		}
		if len(named) != c.named {
			t.Errorf("%+v: %+v", c, named)
		}
		for i := range 100 * 20 {
			m.Count(fmt.Append(nil, "t", i%100), 0, request(200, 40*time.Millisecond))
		}
		if named = m.Review(3 * time.Second); len(named) > 0 || bucketOf(slowTime) != slowBucket {
			t.Errorf("%+v: it is over, but %+v", c, named)
		}
	}
}

func TestQuota(t *testing.T) {
	m, name, date := New(start()), []byte("a"), DateOf(start())
	plan := &tenant.Plan{Daily: tenant.Quota{Requests: 10}, Monthly: tenant.Quota{Requests: 16}}
	admitted := func() (n int) { // all are in flight together
		for ; n < 100; n++ {
			if _, ok := m.Admit(name, "", plan, true); !ok {
				break
			}
		}
		for range n {
			s := request(200, time.Millisecond)
			s.Admitted = true
			m.Count(name, 0, s)
		}
		refusal := request(429, 0)
		refusal.Counts[Refused] = 1
		m.Count(name, 0, refusal)
		return n
	}
	m.SetCounting(tenant.CountTenants)
	m.SetDay(date)
	m.SetPeersSpent("a", Spent{date, Use{3}, Use{3}})
	for i, want := range []int{7, 6, 10, 6, 0} { // from March 30
		if got, again := admitted(), admitted(); got != want || again != 0 {
			t.Errorf("day %d: %d and %d requests admitted, expected %d and 0", i, got, again, want)
		}
		m.TakeUsage(ignore)
		m.SetDay(date + int32(i) + 1)
	}
}

func TestCountAllocatesNothing(t *testing.T) {
	m, s, name := New(start()), request(200, time.Millisecond), []byte("acme.com")
	plan := &tenant.Plan{Daily: tenant.Quota{Requests: 1e6}}
	m.SetCounting(tenant.CountTenants)
	m.SetDay(DateOf(start()))
	if n := testing.AllocsPerRun(100, func() { m.Admit(name, "", plan, true); m.Count(name, 0, s); m.Count(nil, 7, s) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestMemory plays an hour and ten minutes in which all tenants have requests in each minute, with widely spread times.
func TestMemory(t *testing.T) {
	if os.Getenv("JETWAY_LONG") == "" {
		t.Skip("needs JETWAY_LONG=1")
	}
	const tenants = 100_000
	heap := func() int64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	r, before := rand.New(rand.NewPCG(3, 3)), heap()
	m, requests := New(start()), 0
	var name []byte
	for minute := 1; minute < 70; minute++ {
		for i := range tenants {
			name = fmt.Appendf(name[:0], "customer-%d.example.com", i)
			for range 10 + 20_000/(i+1) {
				m.Count(name, 0, request([]int{200, 304, 404, 500}[max(r.IntN(40)-36, 0)], logNormal(r, 40*time.Millisecond, 1)))
				requests++
			}
		}
		m.TakeUsage(ignore)
		m.BeginMinute(start().Add(time.Duration(minute) * time.Minute))
	}
	each := (heap() - before) / tenants
	if t.Logf("%d requests a second, %d bytes for each tenant", requests/69/60, each); each > 2000 || m.Active() != tenants {
		t.Fail()
	}
	m.BeginMinute(start().Add(3 * time.Hour))
	ofDays := heap() - before
	if t.Logf("%d bytes for each day", ofDays/tenants); ofDays > shardCount*daySizeMax {
		t.Errorf("%d bytes for the days", ofDays)
	}
	m.BeginMinute(start().Add(31 * time.Hour))
	if left := heap() - before; left > 1<<20 || m.Active() != 0 {
		t.Errorf("%d bytes for inactive tenants", left)
	}
}

func BenchmarkCount(b *testing.B) {
	r, m := rand.New(rand.NewPCG(3, 3)), New(start())
	var names [][]byte
	var samples []*Sample
	for i := range 1009 {
		names, samples = append(names, fmt.Append(nil, "tenant", i)), append(samples, request(200, logNormal(r, 40*time.Millisecond, 1)))
	}
	for i := 0; b.Loop(); i++ {
		m.Count(names[i%1000], 0, samples[i%1009])
	}
}

func TestOnlyNamedIsInFiguresButNotInUsage(t *testing.T) {
	now := time.Now()
	m, named := New(now), request(500, time.Second)
	named.OnlyNamed = true
	for minute := range 3 {
		m.Count([]byte("a"), 0, named)
		m.Count([]byte("a"), 0, named)
		m.Count([]byte("a"), 0, request(200, time.Second))
		m.BeginMinute(now.Add(time.Duration(minute) * time.Minute))
	}
	billed, shown := map[string]uint64{}, map[string]uint64{}
	for range 2 {
		m.TakeUsage(func(of *Tenant, _ string, c *Counts, _ Amounts) { billed[of.Name] += c.Requests() })
	}
	Rows(m.Report(Query{}), func(r *Row) { shown[r.Tenant] += r.Counts.Requests() })
	if billed["a"] != 3 || billed[""] != 6 || shown["a"] != 9 || shown[""] != 0 {
		t.Errorf("usage %v, figures %v", billed, shown)
	}
}

// TestPlanIsThatOfTheLastRequest: a stream still has the plan with which it began.
func TestPlanIsThatOfTheLastRequest(t *testing.T) {
	m := New(time.Now())
	f := func(plan uint8, s *Sample, want uint8) {
		t.Helper()
		s.Plan = plan
		m.Count([]byte("a"), 0, s)
		var got uint8
		if m.TakeUsage(func(of *Tenant, _ string, _ *Counts, _ Amounts) { got = of.Plan }); got != want {
			t.Fatalf("the bill has the plan %d, want %d", got, want)
		}
	}
	ofStream := &Sample{Counts: Counts{BytesOut: 1}}
	f(1, ofStream, 1) // no request is known
	f(2, request(200, time.Second), 2)
	f(1, ofStream, 2)
	f(0, request(200, time.Second), 0)
	f(1, ofStream, 0)
}
