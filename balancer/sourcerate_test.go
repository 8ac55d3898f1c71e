package balancer

import (
	"testing"
	"time"
)

// TestSourceRate: a client address can send what the rate allows in ten seconds at once, and then as
// many requests as the rate allows. Others do not matter.
func TestSourceRate(t *testing.T) {
	f := func(rate float64, seconds, want int) {
		t.Helper()
		var s sourceRates
		admitted := 0
		for i := range 1000 { // evenly in this time
			now := int64(time.Hour) + int64(i*seconds)*int64(time.Millisecond)
			if left, ok := s.admit(1<<40|2, rate, now, true); ok {
				admitted++
			} else if left.RetryAfter <= 0 || left.Limit < 1 {
				t.Fatalf("refused with %+v", left)
			}
		}
		if admitted < want || admitted > want+1 {
			t.Errorf("%v per second: %d of 1000 requests in %d s are admitted, want %d", rate, admitted, seconds, want)
		}
		if _, ok := s.admit(1<<41|2, rate, int64(time.Hour), true); !ok { // it shares one entry
			t.Errorf("%v per second: another client is refused", rate)
		}
		if _, ok := s.admit(1<<40|2, rate, 0, true); !ok {
			t.Errorf("%v per second: refused after the clock was set back", rate)
		}
	}
	f(20, 0, 200)
	f(20, 10, 399)
	f(20, 100, 1000)
	f(0.05, 0, 1)
	f(0.05, 100, 5)
}

// TestWindowOfSourceRate: clients are told a limit that they can keep.
func TestWindowOfSourceRate(t *testing.T) {
	f := func(rate float64, limit int, window time.Duration) {
		t.Helper()
		var s sourceRates
		for range limit {
			s.admit(1<<40|2, rate, int64(time.Hour), true)
		}
		if left, _ := s.admit(1<<40|2, rate, int64(time.Hour), true); left.Limit != limit || left.Window != window {
			t.Errorf("%v per second: %+v, want %d in %v", rate, left, limit, window)
		}
	}
	f(2, 20, 10*time.Second)
	f(0.1, 1, 10*time.Second)
	f(0.02, 1, 50*time.Second)
}

// TestRaisedSourceRate: what a client owes under a slow rate says nothing about the next one.
func TestRaisedSourceRate(t *testing.T) {
	f := func(before, after float64) {
		t.Helper()
		var s sourceRates
		const client, now = 1<<40 | 2, int64(time.Hour)
		s.admit(client, before, now, true)
		if left, ok := s.admit(client, after, now, true); !ok {
			t.Errorf("from %v to %v per second: refused with %+v", before, after, left)
		}
	}
	f(0.02, 100)
	f(0.02, 0.05)
	f(0.001, 100)
}

func TestFastRateKeepsCountsOfSlowOne(t *testing.T) {
	const clients, now = 3000, int64(time.Hour)
	for _, fast := range []float64{0.5, 0.01, 0.001} {
		var tables ratesByWindow
		admitted := func(first uint64, rate float64) (n int) {
			for i := range uint64(clients) {
				if _, ok := tables.of(SourceRate{PerSecond: rate}).admit(mix(first+i), rate, now, true); ok {
					n++
				}
			}
			return n
		}
		admitted(0, 0.0006)
		admitted(clients, fast)
		if n := admitted(0, 0.0006); n > 0 {
			t.Errorf("beside a rate of %v, %d clients pass again", fast, n)
		}
	}
}
