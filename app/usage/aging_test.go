package usage

import (
	"testing"
	"testing/synctest"
	"time"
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
