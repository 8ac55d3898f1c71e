package admission

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"jetway/internal/replica"
	"jetway/tenant"
)

func TestAdmissionRate(t *testing.T) {
	a := New()
	l := &tenant.Limits{Rate: 10, Burst: 5}
	now, served, waited := int64(1e18), 0, time.Duration(0)
	try := func() Result {
		var ticket Ticket
		v, left := a.Enter(&ticket, "s", 1, l, false, now)
		if v == Admitted {
			served++
		}
		waited = left.RetryAfter
		a.Leave(&ticket)
		return v
	}
	for range 20 {
		try()
	}
	if served != 5 {
		t.Fatalf("a burst of 5 let %d pass", served)
	}
	if waited != 100*time.Millisecond {
		t.Fatalf("told to wait %v, want 100ms", waited)
	}
	now += int64(waited) - 1
	if try() != OverRate {
		t.Fatal("admitted before the time it was told")
	}
	now++
	if try() != Admitted {
		t.Fatal("refused after the wait it was told")
	}
	served = 0
	for range 1000 { // ten times the rate for 10 s
		now += int64(10 * time.Millisecond)
		try()
	}
	if served < 99 || served > 101 {
		t.Fatalf("%d served in 10 s at 10 per second", served)
	}
	if now -= int64(time.Hour); try() != Admitted {
		t.Fatal("refused after the clock was set back")
	}
	if n, _ := a.TrackedTenants(); n != 1 {
		t.Fatalf("%d tenants in memory, want 1", n)
	}
	a.sweep(time.Unix(0, now+int64(time.Second)))
	if n, _ := a.TrackedTenants(); n != 0 {
		t.Fatal("an idle tenant costs memory")
	}
}

// TestEachRateHasItsBucket: a tenant gets another rate with a new plan, and in a domain with other limits.
func TestEachRateHasItsBucket(t *testing.T) {
	a, now := New(), int64(1e18)
	f := func(rate float64, want Result, wantLeft int) {
		t.Helper()
		var ticket Ticket
		l := &tenant.Limits{Rate: rate, Burst: 2}
		got, _ := a.Enter(&ticket, "s", 1, l, false, now)
		if left, _ := a.Left(&ticket, l, now); got != want || left.Left != wantLeft {
			t.Fatalf("at %v per second: result %d with %d left, want %d with %d", rate, got, left.Left, want, wantLeft)
		}
		a.Leave(&ticket)
	}
	f(0.05, Admitted, 1)
	f(0.05, Admitted, 0)
	f(100, Admitted, 1)
	f(100, Admitted, 0)
	f(100, OverRate, 0)
	f(100000, Admitted, 1)
	now += int64(time.Second)
	f(10, Admitted, 1)
	a.sweep(time.Unix(0, now+int64(time.Second)))
	f(0.05, OverRate, 0) // the other rates have given it nothing back
}

// TestLimitsLeaveEachOtherAlone: a request under one limit neither uses up another one, nor ends what the tenant owes there.
func TestLimitsLeaveEachOtherAlone(t *testing.T) {
	f := func(all ...tenant.Limits) {
		t.Helper()
		a, now, admitted := New(), int64(1e18), make([]int, len(all))
		for range 50 {
			for i := range all {
				var ticket Ticket
				predicted, _ := a.Peek("s", 1, &all[i], now)
				if got, _ := a.Enter(&ticket, "s", 1, &all[i], false, now); got != predicted {
					t.Fatalf("%+v: result %d, but Peek said %d", all[i], got, predicted)
				} else if got == Admitted {
					admitted[i]++
				}
				a.Leave(&ticket)
			}
			a.sweep(time.Unix(0, now))
		}
		for i, l := range all {
			if admitted[i] != l.Burst {
				t.Errorf("%d requests at once under %+v", admitted[i], l)
			}
		}
	}
	f(tenant.Limits{Rate: 0.1, Burst: 20}, tenant.Limits{Rate: 0.1, Burst: 2})
	f(tenant.Limits{Rate: 1, Burst: 20}, tenant.Limits{Rate: 0.2, Burst: 2}, tenant.Limits{Rate: 0.01, Burst: 10})
}

func TestAdmissionInFlight(t *testing.T) {
	a := New()
	l := &tenant.Limits{InFlight: 2}
	var tickets [3]Ticket
	f := func(i int, service string, id tenant.ID, dry bool, want Result) {
		t.Helper()
		if v, _ := a.Enter(&tickets[i], service, id, l, dry, 1); v != want {
			t.Fatalf("%v, want %v", v, want)
		}
	}
	f(0, "s", 1, false, Admitted)
	f(1, "s", 1, false, Admitted)
	f(2, "s", 1, false, OverInFlight)
	a.Leave(&tickets[2]) // it was refused, so this changes nothing
	f(2, "s", 1, true, OverInFlight)
	if _, n := a.TrackedTenants(); n != 3 {
		t.Fatalf("%d in flight with a dry run, want 3", n)
	}
	var other, elsewhere Ticket
	if v, _ := a.Enter(&other, "s", 2, l, false, 1); v != Admitted {
		t.Fatal("another tenant pays for it")
	}
	if v, _ := a.Enter(&elsewhere, "s2", 1, l, false, 1); v != Admitted {
		t.Fatal("another service pays for it")
	}
	for _, tk := range []*Ticket{&tickets[0], &tickets[1], &tickets[2], &other, &elsewhere, &elsewhere} {
		a.Leave(tk)
	}
	a.sweep(time.Unix(0, 2))
	if n, inFlight := a.TrackedTenants(); n != 0 || inFlight != 0 {
		t.Fatalf("%d tenants, %d in flight left", n, inFlight)
	}
}

// TestAdmissionReturnsToZero: after requests have begun and ended in any order,
// with changing limits, no request is counted any more.
func TestAdmissionReturnsToZero(t *testing.T) {
	a := New()
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			rnd := rand.New(rand.NewPCG(uint64(g), 1))
			var open []Ticket
			for range 20_000 {
				if len(open) > 0 && rnd.IntN(2) == 0 {
					i := rnd.IntN(len(open))
					a.Leave(&open[i])
					open[i] = open[len(open)-1]
					open = open[:len(open)-1]
					continue
				}
				var tk Ticket
				l := &tenant.Limits{InFlight: rnd.IntN(5), Rate: float64(rnd.IntN(3)) * 1e6, Burst: rnd.IntN(3)}
				a.Enter(&tk, "s", tenant.ID(1+rnd.IntN(50)), l, rnd.IntN(4) == 0, time.Now().UnixNano())
				open = append(open, tk)
			}
			for i := range open {
				a.Leave(&open[i])
			}
		})
	}
	wg.Wait()
	if _, n := a.TrackedTenants(); n != 0 {
		t.Fatalf("%d in flight left", n)
	}
	a.sweep(time.Now().Add(time.Second))
	if n, _ := a.TrackedTenants(); n != 0 {
		t.Fatalf("%d tenants left", n)
	}
}

func TestAdmissionAllocatesNothing(t *testing.T) {
	a := New()
	l := &tenant.Limits{InFlight: 10, Rate: 1e6}
	var tk Ticket
	now := int64(1e18)
	run := func() {
		now += 1e9
		a.Enter(&tk, "service", 42, l, false, now)
		a.Usage.Count(42, []byte("acme.com"), false)
		a.Leave(&tk)
	}
	if n := testing.AllocsPerRun(1000, run); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

func TestUseTop(t *testing.T) {
	a := New()
	var total uint64
	for i := range 100_000 {
		id := tenant.ID(1 + i%20_000) // many tenants with few requests
		if i%10 < 5 {
			id = tenant.ID(1 + i%5) // and five that are busy
		}
		a.Usage.Count(id, fmt.Appendf(nil, "t%d", id), i%100 == 0)
		total++
	}
	top, other := a.Usage.Top(20)
	if len(top) != 20 {
		t.Fatalf("%d at the top", len(top))
	}
	for i, c := range top[:5] {
		if c.ID < 1 || c.ID > 5 || c.Name != fmt.Sprintf("t%d", c.ID) || c.Requests < 9000 {
			t.Fatalf("number %d is %+v", i, c)
		}
	}
	sum := other.Requests
	for _, c := range top {
		sum += c.Requests
	}
	if sum != total {
		t.Fatalf("%d counted, %d came", sum, total)
	}
}

func TestTopFollowsRename(t *testing.T) {
	a := New()
	a.Usage.Count(1, []byte("acme.com"), false)
	a.Usage.Count(1, []byte("bolt"), false)
	if top, _ := a.Usage.Top(2); len(top) != 1 || top[0] != (Usage{Name: "bolt", ID: 1, Requests: 2}) {
		t.Fatalf("the top is %+v", top)
	}
}

// TestLimitsWithPeers: two load balancers grant a limit together. Each has the part that its
// requests have of all, and at least a tenth.
func TestLimitsWithPeers(t *testing.T) {
	var lbs [2]*Admission
	for i := range lbs {
		lbs[i] = New()
		lbs[i].Demand.Join(&replica.Peers{Self: fmt.Sprint(i), Clock: &replica.Clock{}, ConnectedSince: func(string) time.Time { return time.Unix(1, 0) }})
	}
	f := func(requests [2]int, want [2]int) {
		t.Helper()
		now, l := int64(1e18), &tenant.Limits{InFlight: 100}
		for range 20 { // seconds
			for i, a := range lbs {
				var tickets []Ticket
				for range requests[i] {
					var ticket Ticket
					a.Enter(&ticket, "s", 1, l, false, now)
					tickets = append(tickets, ticket)
				}
				for k := range tickets {
					a.Leave(&tickets[k])
				}
			}
			now += int64(time.Second)
			for i, a := range lbs {
				a.sweep(time.Unix(0, now))
				b := replica.NewBatch()
				a.Demand.Walk(0, 0, b)
				if _, err := lbs[1-i].Demand.Apply(0, b.Count(), b.Records()); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i, a := range lbs {
			n := 0
			for range 200 {
				var ticket Ticket
				if v, _ := a.Enter(&ticket, "s", 1, l, false, now); v == Admitted {
					n++
					defer a.Leave(&ticket)
				}
			}
			if n < want[i]-2 || n > want[i]+2 {
				t.Errorf("with %d requests per second, load balancer %d grants %d of 100, want %d", requests, i, n, want[i])
			}
		}
	}
	f([2]int{300, 100}, [2]int{75, 25})
	f([2]int{300, 0}, [2]int{100, 100}) // the other one has no requests, until it does
	f([2]int{300, 3}, [2]int{99, 10})
}

func BenchmarkAdmission(b *testing.B) {
	a := New()
	l := &tenant.Limits{InFlight: 100, Rate: 1e6}
	var tk Ticket
	now := int64(1e18)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		now += 1000
		id := tenant.ID(i & 1023)
		a.Enter(&tk, "appserver", id, l, false, now)
		a.Leave(&tk)
	}
}

func TestRateAfterClockWasSetBack(t *testing.T) {
	a, l, now := New(), &tenant.Limits{Rate: 1, Burst: 1}, time.Unix(1e9, 0)
	f := func(want Result) {
		t.Helper()
		a.sweep(now)
		if got, _ := a.Enter(&Ticket{}, "s", 1, l, false, now.UnixNano()); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	f(Admitted)
	now = now.Add(-30 * time.Second)
	f(OverRate)
	now = now.Add(time.Second)
	f(Admitted)
}
