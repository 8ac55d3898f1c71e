package proxy

import (
	"runtime"
	"sync"
	"time"
)

// alarmSlack is how early an alarm may ring, so that many ring together.
const alarmSlack = 25 * time.Millisecond

// alarm is a timer that is cheap to set, and is nearly always set again before it rings.
type alarm struct {
	clock *alarmClock
	ring  func() // must not block; it can also come directly after the alarm was set again
	slot  int    // in clock, plus 1; 0: it is not set; clock.mu guards it
}

// alarmClock rings many alarms with one timer of the runtime. It reads all their times whenever that
// fires, which is quick because they are side by side.
type alarmClock struct {
	epoch time.Time // all times are relative to it

	mu      sync.Mutex      // guards all below
	times   []time.Duration // 0: the slot is free
	alarms  []*alarm
	free    []int
	timer   *time.Timer   // nil until first used
	firesAt time.Duration // 0: it does not
	_       [64]byte
}

// newAlarmClocks returns one for each core.
func newAlarmClocks() []alarmClock {
	clocks := make([]alarmClock, runtime.GOMAXPROCS(0))
	for i := range clocks {
		clocks[i].epoch = time.Now()
	}
	return clocks
}

// set replaces the time of the alarm.
func (a *alarm) set(t time.Time) {
	c := a.clock
	at := max(t.Sub(c.epoch), 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch last := len(c.free) - 1; {
	case a.slot > 0:
	case last >= 0:
		a.slot, c.free = c.free[last], c.free[:last]
		c.alarms[a.slot-1] = a
	default:
		c.times, c.alarms = append(c.times, 0), append(c.alarms, a)
		a.slot = len(c.times)
	}
	c.times[a.slot-1] = at
	c.fireByLocked(at)
}

func (c *alarmClock) fireByLocked(at time.Duration) {
	if c.firesAt != 0 && c.firesAt <= at {
		return
	}
	if c.firesAt = at; c.timer == nil {
		c.timer = time.AfterFunc(at-time.Since(c.epoch), c.fire)
	} else {
		c.timer.Reset(at - time.Since(c.epoch))
	}
}

func (c *alarmClock) fire() {
	due := make([]*alarm, 0, 64)
	c.mu.Lock()
	until, next := time.Since(c.epoch)+alarmSlack, time.Duration(0)
	for i, at := range c.times {
		switch {
		case at == 0:
		case at <= until:
			due, c.free = append(due, c.alarms[i]), append(c.free, i+1)
			c.alarms[i].slot = 0
			c.times[i], c.alarms[i] = 0, nil
		case next == 0 || at < next:
			next = at
		}
	}
	if c.firesAt = 0; next != 0 {
		c.fireByLocked(next)
	}
	c.mu.Unlock()
	for _, a := range due {
		a.ring()
	}
}
