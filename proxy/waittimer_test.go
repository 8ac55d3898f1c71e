package proxy

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"jetway/proxy/tcp"
)

// deadlines is a connection that records when its read was ended.
type deadlines struct {
	net.Conn
	at []time.Time
}

func (d *deadlines) SetReadDeadline(time.Time) error {
	d.at = append(d.at, time.Now())
	return nil
}

// TestAlarm: the timer ends a read after about clientWatchDelay, and ends no
// other one.
func TestAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a waitTimer
		a.alarm = alarm{clock: &newAlarmClocks()[0], ring: a.fire}
		conn := func() (*deadlines, *memberConn) {
			d := &deadlines{}
			return d, &memberConn{Conn: tcp.Conn{Conn: d}}
		}
		wait := func(d time.Duration) {
			synctest.Sleep(d)
		}
		// Many connections, one after the other, get their response in time.
		for range 50 {
			d, mc := conn()
			a.start(mc, time.Now(), clientWatchDelay)
			wait(clientWatchDelay / 7)
			a.stop(mc)
			if mc.SetReadBy(time.Time{}); len(d.at) > 0 {
				t.Fatalf("woken after %s", clientWatchDelay/7)
			}
		}
		// If a response does not come in time, the read ends once, after at
		// least half of the time.
		for _, pause := range []time.Duration{0, clientWatchDelay / 3, 2 * clientWatchDelay / 3, 10 * clientWatchDelay} {
			wait(pause)
			d, mc := conn()
			began := time.Now()
			a.start(mc, began, clientWatchDelay)
			wait(3 * clientWatchDelay)
			a.stop(mc)
			if len(d.at) != 1 {
				t.Fatalf("after a pause of %s: woken %d times", pause, len(d.at))
			}
			if after := d.at[0].Sub(began); after < clientWatchDelay/2 || after > clientWatchDelay {
				t.Fatalf("after a pause of %s: woken after %s", pause, after)
			}
			mc.SetReadBy(time.Time{})
			if len(d.at) != 2 {
				t.Fatal("the deadline in the past stays")
			}
		}
		// The timer fires while the next request is busy with a filter, after it has read the clock.
		d, mc := conn()
		stale := time.Now()
		a.start(mc, stale, clientWatchDelay)
		a.stop(mc)
		wait(2 * clientWatchDelay)
		a.start(mc, stale, clientWatchDelay)
		wait(2 * clientWatchDelay)
		if a.stop(mc); len(d.at) != 1 {
			t.Errorf("with an old time: woken %d times", len(d.at))
		}
		// A long wait ends when the client sends something or leaves, but not before clientWatchDelay.
		for _, c := range []struct{ hurry, want time.Duration }{{0, clientWatchDelay}, {2 * clientWatchDelay, 2 * clientWatchDelay}, {time.Second, quietWaitMax}} {
			d, mc := conn()
			began := time.Now()
			a.start(mc, began, quietWaitMax)
			wait(c.hurry)
			a.hurry()
			wait(time.Second)
			if a.stop(mc); len(d.at) != 1 || d.at[0].Sub(began) != c.want {
				t.Errorf("%+v: woken at %v", c, d.at)
			}
		}
	})
}
