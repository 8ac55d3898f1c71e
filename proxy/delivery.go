package proxy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"jetway/proxy/tcp"
)

// A firewall can forget a connection, and a host can die. Then no packet gets
// through, and the kernel repeats the request for many minutes.
//
// TCP_USER_TIMEOUT would end such a connection, but also one to a member that
// does not read for a while (zero window). So Jetway itself checks whether the
// member has acknowledged the request. If it has, the member may take its time;
// keep-alive probes then show whether the connection still works.

const (
	// acknowledgeTimeout is how long a request that can be repeated waits for
	// this. In this time the kernel sends it three times.
	acknowledgeTimeout = 500 * time.Millisecond
	// retransmitsMax is how often the kernel repeats other requests, which takes
	// about 13 seconds.
	retransmitsMax = 6
	// uploadCheckInterval is how often Jetway checks this while it sends a long
	// body.
	uploadCheckInterval = 10 * time.Second
)

// errConnectionLost is the kernel's error for a connection without
// acknowledgements.
const errConnectionLost = syscall.ETIMEDOUT

// errNeverSent is the same if no byte of the request has left this host.
var errNeverSent = fmt.Errorf("the request was never sent: %w", errConnectionLost)

// readUntilAcknowledged reads from the member, but only until it has acknowledged
// the request, or until by. The error is then a timeout. The waitTimer has fired,
// so the member has usually acknowledged it already.
func (a *attempt) readUntilAcknowledged(limit int, by time.Time) error {
	mc, sent := a.mc, a.waitTimer.began
	for suspect := false; ; {
		pending, retransmits := tcp.Unacknowledged(mc.tcpConn())
		now := time.Now()
		if !pending || !by.IsZero() && !now.Before(by) {
			return os.ErrDeadlineExceeded
		}
		if retransmits > 0 && now.Sub(sent) >= acknowledgeTimeout {
			if !suspect {
				suspect = true
				mc.pool.closeIdle() // the idle connections are probably lost, too
			}
			if n, _ := tcp.Unsent(mc.tcpConn()); a.request.complete && mc.reused && n >= len(a.request.toMember) {
				mc.dropUnsent()
				return errNeverSent
			}
			if retransmits >= retransmitsMax || a.request.safeToRepeat() {
				return errConnectionLost
			}
		}
		mc.SetReadBy(now.Add(clientWatchDelay))
		if err := mc.fill(limit); !tcp.TimedOut(err) {
			return err
		}
	}
}

// dropUnsent closes the connection, so that the kernel does not keep trying to send.
func (mc *memberConn) dropUnsent() {
	c := mc.tcpConn()
	c.SetLinger(0)
	c.Close()
}

// abandon closes the connection of a request that Jetway gives up. After a plain Close, the kernel would send a lost
// request again for minutes. A write could then arrive after its repeat and after later writes, and undo them.
func (mc *memberConn) abandon() {
	if pending, _ := tcp.Unacknowledged(mc.tcpConn()); pending {
		mc.dropUnsent()
	}
	mc.Close()
}

// heldBackError ends an HTTP/2 connection whose data does not leave this host.
type heldBackError struct{ sent int64 } // how many bytes have left it

func (*heldBackError) Error() string { return "no packet of the connection leaves this host" }
func (*heldBackError) Unwrap() error { return errConnectionLost }

// wasHeldBack reports whether err means that the member has got nothing of this attempt's stream.
func (a *attempt) wasHeldBack(err error) bool {
	e, ok := errors.AsType[*heldBackError](err)
	return ok && a.request.writtenBefore >= e.sent
}

// countedStream counts the bytes that TLS writes. Times cannot tell which requests have left: the member
// repeats its own packets, and so the kernel sees recent acknowledgements.
type countedStream struct {
	tcp.Stream
	written atomic.Int64
}

func (c *countedStream) Write(b []byte) (int, error) {
	n, err := c.Stream.Write(b)
	c.written.Add(int64(n))
	return n, err
}

// watchDelivery checks a little later whether what is written now has left this host.
func (t *memberFrames) watchDelivery() {
	if !t.watched.Load() && !t.watched.Swap(true) {
		time.AfterFunc(acknowledgeTimeout, t.checkDelivery)
	}
}

// checkDelivery ends the connection if the firewall of this host has forgotten it. If a new connection
// does not work either, the network is down, and the streams can outlast this.
func (t *memberFrames) checkDelivery() {
	mc := t.mc.Load()
	t.watched.Store(false)
	if n, _ := tcp.Unsent(mc.tcpConn()); n > 0 && mc.pool.acceptsConnections() {
		if n, sent := tcp.Unsent(mc.tcpConn()); n > 0 {
			t.http2.Fail(&heldBackError{sent})
			mc.dropUnsent()
			return
		}
	}
	switch pending, retransmits := tcp.Unacknowledged(mc.tcpConn()); {
	case retransmits > 0 && t.http2.Idle(): // the kernel repeats only requests that are given up, see abandon
		t.http2.Leave()
	case retransmits > 1 && mc.pool.acceptsConnections(): // a firewall on the way has probably forgotten it
		t.http2.Leave()
	case pending:
		t.watchDelivery()
	}
}

// acceptsConnections reports whether a new connection to the member works.
func (p *endpointPool) acceptsConnections() bool {
	ctx, cancel := context.WithTimeout(context.Background(), acknowledgeTimeout)
	defer cancel()
	conn, err := p.dialTCP(ctx)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
