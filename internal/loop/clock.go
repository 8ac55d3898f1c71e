package loop

import "time"

// setBackMin is more than can pass while time.Now reads its two clocks.
const setBackMin = time.Second

// ClockWatch lets periodic work notice that the time of day was set back. The zero value has seen no time yet.
type ClockWatch struct{ seen time.Time }

// SetBackBy returns by how much the clock was set back since the last call; 0: it was not.
func (w *ClockWatch) SetBackBy(now time.Time) time.Duration {
	passed, shown := now.Sub(w.seen), now.Round(0).Sub(w.seen) // by the monotonic clock, and by the time of day
	w.seen = now
	if by := max(passed, 0) - shown; by >= setBackMin {
		return by
	}
	return 0
}
