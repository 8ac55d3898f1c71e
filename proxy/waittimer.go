package proxy

import (
	"sync"
	"time"

	"jetway/proxy/http2"
	"jetway/proxy/tcp"
)

// quietWaitMax replaces clientWatchDelay for as long as the client is known to be silent. So the usual time of an
// application costs no more than a response that comes at once.
const quietWaitMax = acknowledgeTimeout - clientWatchDelay

// waitTimer limits the first part of a wait for a member to about
// clientWatchDelay, or quietWaitMax. Then it sets a read deadline in the past, which wakes the
// reader.
//
// A read deadline for each wait would need a timer of the runtime for each connection. It would be set for
// almost every request, and wake the process although the response has come.
type waitTimer struct {
	quiet     bool   // the client's connection calls hurryFunc
	hurryFunc func() // hurry, without an allocation
	alarm     alarm

	mu      sync.Mutex  // guards all below
	mc      *memberConn // the connection that is waited for; nil: none, or the timer has fired
	began   time.Time
	firesAt time.Time // when the timer fires
}

// startWaitTimer begins a wait for the member that must end by by; zero: no limit.
func (a *attempt) startWaitTimer(now, by time.Time) {
	w, c := &a.waitTimer, a.request.conn
	if clocks := c.server.alarmClocks; w.alarm.clock == nil {
		w.alarm = alarm{clock: &clocks[c.shardKey%uint32(len(clocks))], ring: w.fire}
	}
	_, hasLoop := c.socket.(*tcp.Socket)
	canWatch := c.carrier != nil || hasLoop && (c.tls || c.requestCount > 0) // otherwise it can cost a system call
	if !canWatch || a.upload.started || a.request.watch.ended != nil || !by.IsZero() && by.Sub(now) <= quietWaitMax {
		w.start(a.mc, now, clientWatchDelay)
		return
	}
	if w.start(a.mc, now, quietWaitMax); w.hurryFunc == nil {
		w.hurryFunc = w.hurry
	}
	switch s := c.socket.(type) {
	case *tcp.Socket:
		w.quiet = s.Watch(w.hurryFunc)
	case *http2.Stream:
		s.WhenCancelled(w.hurryFunc)
		w.quiet = true
	}
	if !w.quiet {
		w.hurry()
	}
}

func (a *attempt) stopWaitTimer() {
	w, c := &a.waitTimer, a.request.conn
	if w.stop(a.mc); !w.quiet {
		return
	}
	switch s := c.socket.(type) {
	case *tcp.Socket:
		s.Unwatch()
	case *http2.Stream:
		s.WhenCancelled(nil)
	}
	w.quiet = false
	c.recentTime = c.recentTime.Add(time.Since(c.recentTime)) // costs half of time.Now
}

// start starts the timer for mc.
func (w *waitTimer) start(mc *memberConn, now time.Time, delay time.Duration) {
	w.mu.Lock()
	w.mc, w.began = mc, now
	w.setLocked(now, delay)
	w.mu.Unlock()
}

// setLocked keeps a timer that already runs, even if it fires a little too early. So quick
// requests hardly ever need the lock of the alarmClock.
func (w *waitTimer) setLocked(now time.Time, delay time.Duration) {
	if left := w.firesAt.Sub(now); left > 0 && left >= delay-clientWatchDelay/2+alarmSlack && left <= delay {
		return
	}
	w.firesAt = now.Add(delay)
	w.alarm.set(w.firesAt)
}

// hurry shortens the wait to clientWatchDelay.
func (w *waitTimer) hurry() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now := time.Now(); w.mc != nil {
		w.setLocked(now, clientWatchDelay-now.Sub(w.began))
	}
}

// stop stops the timer. If it has fired, mc has a read deadline in the past.
func (w *waitTimer) stop(mc *memberConn) {
	w.mu.Lock()
	if w.mc == nil {
		mc.ReadInterrupted()
	}
	w.mc = nil
	w.mu.Unlock()
}

func (w *waitTimer) fire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Until(w.firesAt) > alarmSlack { // the timer was set again meanwhile
		return
	}
	if w.firesAt = (time.Time{}); w.mc != nil { // the next start can have a time from before this
		w.mc.SetReadDeadline(time.Unix(1, 0))
		w.mc = nil
	}
}
