package usage

import (
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/replica"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// pass lets some seconds go by, in which each pair of processes exchanges its own reports.
func pass(t *testing.T, seconds int, pairs ...[2]*process) {
	for range 2 * seconds {
		synctest.Sleep(time.Second / 2)
		for _, pair := range pairs {
			for i, from := range pair {
				b := replica.NewBatch()
				b.Reset(replica.BatchRecordsMax, replica.BatchSizeMax)
				from.Currents.LocalChanges(0, 0, b)
				if _, err := pair[1-i].Currents.Apply(0, b.Count(), b.Records()); err != nil {
					t.Fatal(err)
				}
			}
		}
		synctest.Wait()
	}
}

// reserve begins requests that cost 100 tokens until one is refused.
func (p *process) reserve(plan *tenant.Plan, most int) (running []*meter.Reservation) {
	for range most {
		r := &meter.Reservation{Cost: "tokens:100"}
		if _, admitted := p.Meter.Reserve([]byte("t"), "shop", plan, r, true); !admitted {
			break
		}
		running = append(running, r)
	}
	return running
}

func TestReservationsHoldEverywhere(t *testing.T) {
	harness.Thorough(t)
	tokens := tenant.AmountQuota{Amounts: "tokens:1000"}
	for _, plan := range []*tenant.Plan{{Daily: tenant.Quota{AmountQuota: tokens}}, {Minute: tokens}} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{24 * time.Hour, 24 * time.Hour}
			a, b := begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)
			connect(a, b)
			expect := func(when string, p *process, fit int) {
				t.Helper()
				running := p.reserve(plan, 20)
				for _, r := range running {
					r.Release()
				}
				if len(running) != fit+1 { // one more always passes
					t.Errorf("%s: %d requests pass, want %d", when, len(running), fit+1)
				}
			}
			running := a.reserve(plan, 6)
			pass(t, 2, [2]*process{a, b})
			expect("at the peer", b, 4)

			old := a
			a = old.upgrade(t)
			links := [][2]*process{{old, a}, {a, b}}
			pass(t, 15, links...)
			expect("after an upgrade", a, 4)
			expect("at the peer, after an upgrade", b, 4)

			for _, r := range running[:2] {
				old.Meter.Count([]byte("t"), 0, &meter.Sample{Service: "shop", Amounts: meter.Amounts{{Name: "tokens", N: 50}}})
				r.Release()
			}
			pass(t, 8, links...)
			expect("after two have used less", a, 5)
			expect("at the peer, after two have used less", b, 5)

			pass(t, 25, links[1])
			expect("after a crash of the old process", a, 9)
			expect("at the peer, after that crash", b, 9)
		})
	}
}

func TestPathsSurviveUpgrades(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		count := func(p *process) {
			p.Meter.Count([]byte("t"), 0, &meter.Sample{Service: "shop", Method: []byte("GET"), Path: []byte("/report"), PathMicros: 1000})
		}
		old := begin(t, "a", t.TempDir(), Config{Period: time.Hour})
		count(old)
		next := old.upgrade(t)
		count(old)
		count(next)
		old.stop()
		if paths := next.Paths(t.Context(), "t", 0, false); paths.Micros != 3000 || len(paths.List) != 1 || paths.List[0].Requests != 3 {
			t.Errorf("%+v", paths)
		}
	})
}
