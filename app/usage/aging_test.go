package usage

import (
	"testing"
	"testing/synctest"
	"time"

	"jetway/tenant/meter"
	"jetway/test/harness"
)

// To a load balancer, a clock that is ahead looks like a long stop.
func TestClockAheadRemovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, cfg := t.TempDir(), Config{Period: time.Minute, Keep: 40 * 24 * time.Hour}
		p := begin(t, "a", dir, cfg)
		p.serve("acme", 5)
		time.Sleep(2 * time.Minute)
		p.stop()
		time.Sleep(400 * 24 * time.Hour)
		for range 2 {
			p = begin(t, "a", dir, cfg)
			time.Sleep(2 * time.Minute)
			if r := p.usage(t, "2000-01", ""); r.Total.Requests != 5 || len(r.Missing) != 0 {
				t.Errorf("%+v", r)
			}
			p.stop()
		}
	})
}

func TestAgingCatchesUp(t *testing.T) {
	const day = 24 * time.Hour
	f, began := &folder{path: t.TempDir()}, time.Unix(1e9, 0)
	var a aging
	start := func(at time.Duration) { a = aging{began.Add(at), began.Add(at)} }
	move := func(at, want time.Duration) {
		t.Helper()
		a.move(f, began.Add(at))
		if aged, _ := f.timeOf(agedFile); aged.Sub(began) != want {
			t.Errorf("at %v: %v, want %v", at, aged.Sub(began), want)
		}
	}
	start(0)
	move(0, 0)
	move(day, day)
	start(16 * day)
	move(17*day, 11*day)
	move(18*day, 18*day)
	start(-100 * day)
	move(-99*day, 18*day)
	start(1000 * day)
	move(1007*day, 88*day)
	move(1008*day, 1008*day)
}

// A clock shows another day or month, and is then set right.
func TestQuotaSurvivesWrongClock(t *testing.T) {
	harness.Thorough(t)
	const day = 24 * time.Hour
	for _, wrongBy := range []time.Duration{day, 31 * day, -day, -365 * day} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(10*day + time.Hour)
			cfg := Config{Period: day, Keep: 40 * day}
			a, b := begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)
			connect(a, b)
			a.serve("t", 10)
			b.serve("t", 20)
			time.Sleep(2 * flushEvery)
			b.stop()
			time.Sleep(flushEvery + spentEvery)
			a.mu.Lock()
			a.takeLocked(time.Now().Add(wrongBy))
			a.mu.Unlock()
			if wrongBy > 0 {
				a.ledger.tidy()
			}
			time.Sleep(2 * flushEvery)
			if s := a.Meter.Spent("t"); s.Day[meter.UseRequests] != 30 || s.Month[meter.UseRequests] != 30 {
				t.Errorf("wrong by %v: %+v, expected 30 requests", wrongBy, s)
			}
		})
	}
}

// To read all again must add nothing, also if the process is replaced meanwhile.
func TestJumpCountsNothingTwice(t *testing.T) {
	harness.Thorough(t)
	const day = 24 * time.Hour
	for _, upgrades := range []bool{false, true} {
		for _, wasStopped := range []time.Duration{0, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(11*day - time.Minute)
				cfg := Config{Period: time.Hour, Keep: 40 * day}
				a, b := begin(t, "a", t.TempDir(), cfg), begin(t, "b", t.TempDir(), cfg)
				connect(a, b)
				a.serve("t", 10)
				b.serve("t", 20)
				time.Sleep(time.Minute + time.Second)
				a.serve("t", 1)
				b.serve("t", 2)
				a.noteJump(time.Now().Add(-wasStopped), time.Now())
				if upgrades {
					old := a
					a = a.upgrade(t)
					old.stop()
				}
				time.Sleep(2 * allSpentEvery)
				for _, p := range []*process{a, b} {
					if s := p.Meter.Spent("t"); s.Day[meter.UseRequests] != 3 || s.Month[meter.UseRequests] != 33 {
						t.Errorf("stopped for %v, upgrade %v: %s has %+v, expected 3 and 33 requests", wasStopped, upgrades, p.Name, s)
					}
				}
			})
		}
	}
}
