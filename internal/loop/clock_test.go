package loop_test

import (
	"testing"
	"time"

	"jetway/internal/loop"
	"jetway/test/harness"
)

func TestClockWatch(t *testing.T) {
	var w loop.ClockWatch
	now := time.Now()
	f := func(passed, step, want time.Duration) {
		t.Helper()
		now = harness.Stepped(t, now.Add(passed), step)
		if got := w.SetBackBy(now); got != want {
			t.Errorf("set back by %s, want %s", got, want)
		}
	}
	f(0, 0, 0)
	f(time.Hour, 0, 0)
	f(time.Second, time.Hour, 0)
	f(time.Second, -time.Hour, time.Hour)
	f(time.Hour, -time.Minute, time.Minute) // it is still later than before
}
