package http3

import (
	"time"

	"github.com/quic-go/quic-go/quicvarint"
)

// This file ends a connection without a lost request.
//
// Unlike TCP, QUIC drops what is on its way when a connection closes, and clients drop what their
// program has not read. So Jetway asks the client to leave, and many close the connection
// themselves. For the others it must wait until they have everything. quic-go does not say
// this, but it repeats what was not acknowledged. So all has arrived if it sends nothing for a while.

const (
	// Shutdown waits up to pauseWaitMax for a pause of pauseMin.
	pauseMin, pauseWaitMax = 75 * time.Millisecond, 300 * time.Millisecond
	// quietMin is how long Jetway must at least have sent nothing. A request that the client began before it knew has arrived by then.
	quietMin = 250 * time.Millisecond
	// goneAfter is how long Jetway waits for a client that acknowledges nothing after its last response. If no
	// others wait, each client gets this time, because its program can stall while its library acknowledges.
	goneAfter = 3 * time.Second
	// endingMax is the same for one that keeps sending packets.
	endingMax = 30 * time.Second
	// A program gets time to read a response at slowRate bytes per second, up to endingMax, or hurriedMax if others wait.
	slowRate, hurriedMax = 256 << 10, 5 * time.Second
	// rejectAfter is when a client that ignores the request to leave must repeat new requests elsewhere.
	rejectAfter = 5 * time.Second
	// EndingPoll is how often to call Shutdown and Finished.
	EndingPoll = 25 * time.Millisecond
)

// ending is the state of a connection that ends.
type ending struct {
	wanted          time.Time // the first call of Shutdown
	began           time.Time // when the client was asked to leave; zero: not yet
	sent, received  uint64    // packets
	sentAt, heardAt time.Time // when these numbers have changed
	sentWhenHeard   uint64
}

func (e *ending) rejects() bool { return !e.began.IsZero() && time.Since(e.began) > rejectAfter }

func readingTime(bytes int64) time.Duration {
	return time.Duration(min(bytes, slowRate*int64(endingMax/time.Second))) * time.Second / slowRate
}

// Shutdown asks the client to begin no more requests. Those on their way are served (RFC 9114, 5.2).
//
// Chromium fails a request that it is just preparing at that moment, and does not repeat it. So Shutdown waits for a
// pause between requests, and returns false until then. Meanwhile serve no new ones, because responses lead to more.
func (c *Conn) Shutdown(now time.Time) (done bool) {
	if !c.ending.began.IsZero() {
		return true
	}
	if c.ending.wanted.IsZero() {
		c.ending.wanted = now
	}
	stats := c.quic.Load().ConnectionStats()
	c.mu.Lock()
	pause := min(now.Sub(c.lastBegan), now.Sub(c.lastEnded))
	c.mu.Unlock()
	if pause < pauseMin+stats.SmoothedRTT && now.Sub(c.ending.wanted) < pauseWaitMax {
		return false
	}
	c.ending = ending{began: now, sent: stats.PacketsSent, received: stats.PacketsReceived, sentAt: now, sentWhenHeard: stats.PacketsSent}
	c.control.Write(appendFrame(nil, goAwayFrame, quicvarint.Append(nil, quicvarint.Max-3))) // so little never blocks
	return true
}

// Finished reports whether the shutdown is complete, so that the connection can close. hurry says that other clients wait for this.
func (c *Conn) Finished(now time.Time, hurry bool) bool {
	e := &c.ending
	if e.began.IsZero() {
		return false
	}
	stats := c.quic.Load().ConnectionStats()
	if stats.PacketsSent != e.sent {
		e.sent, e.sentAt = stats.PacketsSent, now
	}
	if stats.PacketsReceived != e.received {
		e.received, e.heardAt, e.sentWhenHeard = stats.PacketsReceived, now, stats.PacketsSent
	}
	c.mu.Lock()
	running, lastEnded, unreadUntil := len(c.streams), c.lastEnded, c.unreadUntil
	c.mu.Unlock()
	quiet := max(quietMin, 2*c.repeatTime())
	since := func(t time.Time) time.Duration { return min(now.Sub(t), now.Sub(lastEnded)) }
	switch {
	case running > 0, !hurry && now.Sub(lastEnded) < goneAfter, now.Before(unreadUntil) && (!hurry || now.Sub(lastEnded) < hurriedMax), since(e.began) < quiet:
		return false
	case since(e.heardAt) >= max(goneAfter, 4*quiet), since(e.began) >= endingMax:
		return true
	}
	return since(e.sentAt) >= quiet && e.sent-e.sentWhenHeard < 2 // one can be an acknowledgement, but repetitions come in pairs
}

// repeatTime returns after how long a packet without an acknowledgement is repeated (RFC 9002, 6.2.1).
func (c *Conn) repeatTime() time.Duration {
	const acknowledgeDelay = 25 * time.Millisecond
	stats := c.quic.Load().ConnectionStats()
	return stats.SmoothedRTT + 4*stats.MeanDeviation + acknowledgeDelay
}
