package proxy

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"jetway/balancer"
)

// A member with HTTP/2 can say that it has not processed a request: it ends its connection, or has too
// many streams. Such a request is sent again, whatever its method is, and this is no attempt.

// refusalPauseMax is the longest pause before that.
const refusalPauseMax = 100 * time.Millisecond

// sendUntilProcessed makes one attempt, which begins at e. If a member refuses twice, another one gets the
// request, unless it belongs to this one. After timeouts.response_header without a taker, all are overloaded.
func (x *exchange) sendUntilProcessed(table *balancer.Table, e *balancer.Endpoint) (f fault, sent bool) {
	if f, sent = x.attempt.run(e, x.attempts == 1); x.attempt.notProcessed {
		return x.sendAgain(table, e, f, sent) // its variables are not on the stack of each request
	}
	return f, sent
}

// sendAgain continues after the first refusal, whose result was f and sent.
func (x *exchange) sendAgain(table *balancer.Table, e *balancer.Endpoint, f fault, sent bool) (fault, bool) {
	r, a := &x.request, &x.attempt
	var by time.Time
	var refusers []*balancer.Upstream
	for refusals := 1; ; refusals++ {
		if refusals > 1 {
			if r.hasLeft(e) {
				if e, f = r.chooseCurrentMember(x.tried[:x.attempts-1], e); e == nil {
					return cmp.Or(f, noMember), false
				}
				x.tried[x.attempts-1] = e.Upstream
			}
			f, sent = a.run(e, false)
		}
		if !a.notProcessed || !a.mayRepeat(sent) || refusals > 3 && r.mayEndConnection() {
			return f, sent
		}
		now := r.conn.readClock()
		if refusals == 1 {
			by = r.waitUntil(now, r.config.Timeouts.ResponseHeader)
		}
		if refusals > 3 { // the first ones are normal if a member ends a busy connection
			r.watchClient(func() {})
			time.Sleep(rand.N(min(time.Duration(refusals*refusals)*time.Millisecond/4, refusalPauseMax)))
			r.watch.stop(r.conn, nil)
		}
		switch {
		case r.conn.left.Load(), r.conn.closedBy() != noFault:
			return clientGone, false
		case !by.IsZero() && !now.Before(by):
			return overloaded, false
		case refusals%2 == 1, !table.FailOverEnabled(), r.affinity.hasSessionOn(e):
			continue
		}
		refusers = append(refusers, e.Upstream)
		if other := r.affinity.chooseMember(slices.Concat(x.tried[:x.attempts], refusers), e); other != nil {
			e, x.tried[x.attempts-1] = other, other.Upstream
		} else {
			refusers = refusers[:0]
		}
	}
}

// keptBody is what the sender has taken of a body beyond request.toMember. It is kept until the member
// responds, or until it is too large.
type keptBody struct {
	used    bool // there is something to forget
	rewound bool // the body goes on with these pieces

	mu      sync.Mutex // guards all below while there is a sender
	keeping bool       // they are all that it has taken
	pieces  [][]byte
	loan    loan
}

// start returns the pieces that a new sender must send first. keep says that its member may refuse them.
func (k *keptBody) start(c *clientConn, keep bool) (first [][]byte) {
	if first = k.pieces; keep {
		k.used, k.keeping = true, true
	} else {
		k.forget(c)
	}
	return first
}

// add keeps a copy of the next piece.
func (k *keptBody) add(c *clientConn, piece []byte) {
	const overhead = 48
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case !k.keeping:
	case k.loan.grow(c, len(piece)+overhead):
		k.pieces = append(k.pieces, bytes.Clone(piece))
	default:
		k.forgetLocked(c)
	}
}

func (k *keptBody) forget(c *clientConn) {
	if k.used {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.used = false
		k.forgetLocked(c)
	}
}

func (k *keptBody) forgetLocked(c *clientConn) {
	k.keeping, k.pieces = false, nil
	k.loan.repay(c)
}

// rewind lets the upload begin again if all of it was kept. The sender must have ended.
func (u *upload) rewind() {
	if k := &u.request.kept; u.started && u.fault == noFault && k.keeping {
		k.rewound = true
		u.begin(u.request)
	}
}
