package proxy

import (
	"cmp"
	"time"

	"jetway/balancer"
	"jetway/proxy/accesslog"
	"jetway/proxy/http1"
	"jetway/proxy/tcp"
)

// attemptsMax is the limit for retry.attempts.
const attemptsMax = 10

// exchange is one request and its response, from the checked headers to the last
// byte. It is pooled and valid between begin and end.
//
// It only joins three parts: the request knows what the client has sent and where
// it goes, each attempt tries one member, and the response is what the client gets.
type exchange struct {
	request  request
	attempt  attempt
	response response
	exchangeFacts

	outcome *accesslog.Outcome // nil until a log or a filter needs it
}

// exchangeFacts is about one request alone. end sets it to zero.
type exchangeFacts struct {
	tried    [attemptsMax + siteAttemptsMax]*balancer.Upstream
	attempts int
	routed   fault             // result of findDomain
	cluster  *balancer.Cluster // has admitted the request, and counts it until endCount; nil: it does not count
	foreign  bool              // cluster counts it with BeginForeign
	touched  bool              // a member may have received part of the request
	upgrades bool              // it counts for limits.upgrades
	fault    fault             // why Jetway responded itself or cut the response off
	bodyCut  fault             // why the member has not got the whole body of a request that it has confirmed
}

func (x *exchange) begin(c *clientConn, cfg *activeConfig) {
	x.request.begin(c, cfg)
	x.response.begin(&x.request)
	x.attempt.begin(&x.request, &x.response)
}

func (x *exchange) end() {
	x.response.end()
	x.request.end()
	x.attempt.attemptFacts, x.attempt.upload.mc, x.exchangeFacts = attemptFacts{}, nil, exchangeFacts{}
}

// serve handles a request from beginning to end. f is the result of reading its
// headers. It reports whether the client connection can carry another request.
func (x *exchange) serve(head []byte, f fault) (keep bool) {
	r := &x.request
	defer x.endCount()
	if f = x.decide(head, f); f != noFault {
		if f == forAdmin {
			return x.serveAdmin()
		}
		return x.fail(f)
	}
	r.beginAmounts()
	if f = x.forward(); f == noFault {
		x.endCount()
		f = x.response.flushLast()
	}
	if x.attempt.upload.fault != noFault && (!x.response.started || f == memberDisconnected) { // the sender has closed the connection
		f = x.attempt.upload.fault
	}
	if r.conn.left.Load() {
		f = clientGone
	}
	if f != noFault {
		return x.fail(f)
	}
	if u := &x.attempt.upload; u.goesOn && u.early {
		if x.bodyCut = cmp.Or(u.fault, memberDisconnected); !x.response.closesConn {
			u.skipRest()
		}
	}
	keep = !x.attempt.upload.early && r.body.Done && !x.response.closesConn
	// The client may have sent more. If the connection closed immediately, the
	// reset could destroy the response (RFC 9112, 9.6).
	r.conn.lingerOnClose = !keep && x.response.status != 101 && !x.wasLastWord()
	return keep
}

// wasLastWord reports whether the client has said that it sends no more and has kept to this, and its whole response is
// short enough to be on its way.
func (x *exchange) wasLastWord() bool {
	r := &x.request
	s, ok := r.conn.stream.Conn.(*tcp.Socket)
	return ok && !r.head.KeepAlive() && r.body.Framing == http1.NoBody && r.conn.in.Len() == 0 && x.response.bytes < 10<<10 && s.Silent()
}

// endCount ends what the request counts for. This happens before the end of the response is sent:
// a client that does not read it must not use the limits of others.
func (x *exchange) endCount() {
	x.request.flight.leave()
	x.endAmounts()
	cluster := x.cluster
	if x.cluster = nil; cluster == nil {
		return
	}
	x.request.decision.EndShare(time.Now)
	if x.foreign {
		cluster.EndForeign(x.countedStatus())
	} else {
		cluster.EndRequest(x.countedStatus())
	}
	x.request.table.Release(&x.request.decision)
	if x.upgrades {
		x.request.server.stats.openAndPendingTunnels.Add(-1)
	}
}

// forwardHere forwards the request to a member of this site. If an elastic cluster has no
// available member, for example because all are draining, the request waits for a new one.
func (x *exchange) forwardHere(table *balancer.Table) fault {
	r := &x.request
	if r.isForeign() {
		return wrongSite
	}
	if f := r.awaitShortBody(); f != noFault {
		return f
	}
	if r.bodyTooLarge() { // it need not wait for a member
		return bodyTooLarge
	}
	table, f := r.beginShare(table)
	if f != noFault {
		return f
	}
	r.writeHead()
	if f := x.prepareAttempts(); f != noFault {
		return f
	}
	f = x.tryMembers(table)
	if !table.FailOverEnabled() && r.affinity.loseMember(f) {
		return noMember
	}
	for f == connectFailed && table.FailOverEnabled() && !r.mayLeave(table) && x.awaitRestart(table) {
		if r.hasNewMember(table) {
			r.decision.EndShare(time.Now)
			r.decision.View = nil
			if table, f = r.beginShare(table); f != noFault {
				return f
			}
		} else if e := r.affinity.sessionEndpoint; e != nil && !r.affinity.hasSessionOn(e) {
			r.affinity.findSession(true) // it has moved meanwhile
		}
		f = x.tryMembers(table)
	}
	if x.attempts > 0 || !r.canQueue(f) {
		return f
	}
	r.decision.EndShare(time.Now)
	r.decision.View = nil
	if table, f = r.beginShare(table); f != noFault {
		return f
	}
	return x.tryMembers(table)
}

const (
	// restartWait is how long a request waits for the restart of a member, and restartTime how
	// long ago the member must have been reachable.
	restartWait, restartTime = 5 * time.Second, 10 * time.Second
	// restartPoll is the time between two attempts of such a request.
	restartPoll = 100 * time.Millisecond
)

// awaitRestart waits after all members have refused the connection, if one of them, or one that has left,
// was reachable a short time ago. It reports whether the request can try them again.
func (x *exchange) awaitRestart(table *balancer.Table) bool {
	r, a := &x.request, &x.attempt
	if !a.refused || !a.foundRestart || x.touched || !a.mayRepeat(false) || !r.mayWait() {
		return false
	}
	p, by := a.endpoint.ConnPool.(*endpointPool), r.waitUntil(r.startedAt.Add(r.counted.queueTime), restartWait)
	defer r.watch.stop(r.conn, nil)
	for failedAt := time.Since(p.pools.epoch); ; {
		if r.conn.left.Load() || !time.Now().Before(by) {
			return false
		}
		if r.watch.ended == nil {
			r.watchClient(func() {})
		}
		time.Sleep(restartPoll)
		if r.hasLeft(a.endpoint) && r.server.router.Table().IsDeserted(r.decision.Cluster.Config) {
			continue // it may return at another address
		}
		if p.mayTryAgain(failedAt) || r.decision.View.IsAvailable(time.Now().UnixNano()) || r.hasNewMember(table) { // perhaps only the members that it has tried are down
			break
		}
	}
	r.recordWait()
	clear(x.tried[:x.attempts])
	x.attempts = 0
	return true
}

// hasNewMember reports whether a newer table has an available member for the request, such as one that
// has returned at another address.
func (r *request) hasNewMember(table *balancer.Table) bool {
	newer := r.server.router.Table()
	return newer != table && newer.HasAvailableMember(r.decision.Cluster.Config, &r.routing, time.Now().UnixNano())
}

// prepareAttempts buffers the body as far as it has arrived, and counts a request for an upgrade.
func (x *exchange) prepareAttempts() fault {
	r := &x.request
	if f := r.bufferArrivedBody(); f != noFault {
		return f
	}
	if !r.Hold(len(r.toMember)) {
		return overloaded
	}
	if r.head.Upgrade == "" || x.upgrades {
		return noFault
	}
	x.upgrades = true
	if n, limit := r.server.stats.openAndPendingTunnels.Add(1), r.config.Limits.Upgrades; limit > 0 && n > int64(limit) {
		return tooManyUpgrades
	}
	return noFault
}

// tryMembers tries members until one responds or no retry is allowed. It tries
// another member only if nothing was sent, or if the request may be repeated
// and the client has not received any of the response.
func (x *exchange) tryMembers(table *balancer.Table) fault {
	r, a := &x.request, &x.attempt
	state, retry := r.decision.Cluster.State, &r.decision.Cluster.Config.Retry
	limit := min(max(retry.TotalAttempts, 1), attemptsMax)
	if !table.FailOverEnabled() {
		limit = 1
	}
	last, sent := noMember, false
	for tries := 0; tries < limit && x.attempts < attemptsMax; tries++ {
		// Only requests that were sent twice count against the retry budget. A
		// failed connection costs the member nothing, and ejects it.
		repeated := sent
		if repeated && !r.decision.TakeRetryToken() {
			state.RetryResults[balancer.RetryNoBudget].Add(1)
			return last
		}
		e, f := r.takePlace(x.tried[:x.attempts], a.endpoint)
		if e == nil {
			return cmp.Or(f, last)
		}
		x.tried[x.attempts] = e.Upstream
		x.attempts++
		last, sent = x.sendUntilProcessed(table, e)
		if sent && (last == clientGone || last == responseTimeout) && (!a.upload.started || a.upload.complete) {
			r.decision.AbandonPlace(time.Now)
		}
		r.decision.ReleasePlace(last == noFault && a.wasUsual(e), time.Now)
		x.touched = x.touched || sent
		switch {
		case !repeated:
		case last == noFault:
			state.RetryResults[balancer.RetryServed].Add(1)
		default:
			state.RetryResults[balancer.RetryFailed].Add(1)
		}
		switch {
		case last == noFault, last == filterReplied, last == invalidResponse, last == responseTimeout, last == overloaded && sent, a.notProcessed, !a.mayRepeat(sent):
			return last
		case last == memberDisconnected && x.attempts > 1 && r.affinity.hasSessionOn(a.endpoint):
			return last // another member does not know the session, and could end it
		case last == connectFailed && !sent && limit > 1:
			tries-- // refused immediately: if many members fail together, this must not use up all attempts
		}
	}
	return last
}

// fail ends an exchange without a complete response of a member. If the client can
// still get an error response, Jetway sends one. keep reports whether the client
// connection can carry another request.
func (x *exchange) fail(f fault) (keep bool) {
	r, w, c := &x.request, &x.response, x.request.conn
	if f == clientGone || w.started {
		x.abort(f)
		return false
	}
	f = r.replaceFault(f)
	x.fault, w.status = f, r.describe(f).status
	c.setWaitingForClientSince(c.readClock())
	r.server.stats.countRefusal(f, r.reply)
	if !f.closesClientConn() {
		for r.nextPiece(bufferSize) != nil {
			// skip the part of the body that has arrived
		}
		keep = r.body.Done && !x.attempt.upload.started && !r.isLast() && (w.continued || !r.waitsWithoutBody())
	}
	c.lingerOnClose = c.lingerOnClose || !keep
	w.endBy = time.Time{} // error responses do not depend on timeouts.total
	var body []byte
	if x.givesBack(f) {
		w.out = r.appendSiteRefusal(w.takeBuffer()[:0], f, keep)
	} else {
		body = x.writeOwnHead(f, keep)
	}
	x.endCount()
	w.chunked = false
	return w.write(body) == noFault && w.flush() == noFault && keep
}

// abort ends an exchange that failed after its response had started, or whose
// client has left. Jetway can only close the connection.
func (x *exchange) abort(f fault) {
	w, c := &x.response, x.request.conn
	closed := c.closedBy()
	if closed != noFault {
		f = closed
	}
	if x.fault = f; f == responseTimeout && x.request.grpc.timeoutPassed(time.Now()) { // its client leaves, whoever notices this first
		x.fault = clientGone
	}
	c.server.stats.faults[x.fault].Add(1)
	if (f == clientGone || closed != noFault) && !w.started {
		w.status = f.status()
	}
	if f != clientGone && closed == noFault {
		isCut := x.request.flight.isCut()
		x.endCount()
		if x.request.endGRPCResponse(w, f); isCut && w.started {
			x.request.endEvents(w)
		}
	}
	reset := w.started && x.request.head.HTTP10 // HTTP/1.1 clients notice a partial response by its length or chunks
	if reset || f == clientGone || f == internalError {
		c.abort(reset)
		return
	}
	// The client may have sent its next request. This must not destroy the part of
	// the response that it already got (RFC 9112, 9.6).
	c.lingerOnClose = true
}

// endAfterPanic ends a request whose handler panicked, while the panic
// continues. The client gets a response if none has started, and the request is
// in the access log like any other. The exchange is not used again.
func (x *exchange) endAfterPanic() {
	defer func() { x.request.server.logPanic("end of a request", recover()) }() // the same panic may happen again
	x.touched = true                                                            // perhaps; another site must not repeat it
	x.fail(internalError)
	x.record()
	x.request.endFilters()
}
