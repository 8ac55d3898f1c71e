package proxy

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"jetway/balancer"
	"jetway/proxy/http1"
	"jetway/proxy/http2"
	"jetway/proxy/tcp"
)

const (
	// resendBytesMax is the size up to which a body is buffered, so that it can be
	// sent again.
	resendBytesMax = 64 << 10
	// interimResponsesMax is how many 1xx responses may come before the final one.
	interimResponsesMax = 1000
	// placeTimeMax is how long after its request was sent a response counts as a stream, see linger.
	placeTimeMax = 10 * time.Second
	// clientWatchDelay is how long Jetway waits for a member before it starts to
	// watch the client.
	clientWatchDelay = 100 * time.Millisecond
	// skipBodyTime is how long Jetway waits for a body that a page replaces.
	skipBodyTime = 100 * time.Millisecond
)

// attempt is one try to get a response from a member.
type attempt struct {
	attemptFacts

	// These are used again by the next request.
	writeReader tcp.WriteReader
	upload      upload
	waitTimer   waitTimer
	head        http1.Response
	body        http1.Body
}

// attemptFacts is about the attempts of one request alone. exchange.end sets it to zero.
type attemptFacts struct {
	request  *request
	response *response // what the client gets

	endpoint    *balancer.Endpoint
	confirmedBy *balancer.Endpoint // the member that has confirmed the response of a filter; nil: none
	startedAt   int64              // in Unix nanoseconds
	mc          *memberConn
	input       tcp.Buffer // data read from the member
	reconnected bool       // a closed connection was replaced by a new one; once per request
	isPast      bool       // see outlivesTenant

	memberFields int       // how many of the headers in head are the member's
	heldForHead  int       // see holdHead
	responseBy   time.Time // when the response headers must be complete; zero: not set yet
	slow         bool      // the response did not come before the waitTimer fired
	bodySince    time.Time // when the response headers were complete
	leftPlace    bool      // see leavePlace
	lengthLine   [40]byte  // see restoreLength

	// For logs and health checks.
	brokenRule     string // the rule of HTTP because of which the response is invalid; empty: none
	skipFault      fault  // how the member has broken a body that the client does not get
	hadConnection  bool   // in any attempt
	refused        bool   // the member refused the connection
	foundRestart   bool   // a member that has refused it, in any attempt, is probably restarting
	connectionLost bool   // the network lost the connection, so the member is not to blame
	neverSent      bool   // and no byte of the request has left this host
	notProcessed   bool   // the member has refused the request on its HTTP/2 connection
	reused         bool   // it used a pooled connection
	connectTime    time.Duration
	responseTime   time.Duration // from sending the request headers to receiving the response headers
}

// begin prepares for the attempts of a request.
func (a *attempt) begin(r *request, w *response) {
	a.request, a.response = r, w
	a.upload.begin(r)
}

// run sends the request to one member and forwards the response. If a pooled
// connection turns out to be closed, it is replaced once by a new one. sent
// reports whether the member may have received part of the request.
func (a *attempt) run(e *balancer.Endpoint, first bool) (f fault, sent bool) {
	r := a.request
	// Only a new connection tells whether a member that has just failed is still there.
	forceNew := !first && a.endpoint == e && !a.notProcessed
	a.endpoint, r.phase, a.notProcessed = e, phaseConnect, false
	p := e.ConnPool.(*endpointPool)
	if !r.complete {
		if a.upload.fault = a.upload.admit(p, a.response); a.upload.fault != noFault {
			return a.upload.fault, false
		}
		defer a.upload.uncount()
	}
	if r.isOverdue() {
		return responseTimeout, false
	}
	e.BeginRequest()
	r.decision.CountTenant(e, 1)
	defer a.endRequest()
	if !first {
		r.conn.readClock()
	}
	a.startedAt = r.conn.recentTime.UnixNano()
	if r.routing.Rule.IsIdle() {
		a.leavePlace(r.conn.recentTime)
	}
	if r.trace.settings != nil {
		a.beginSpan()
		defer a.endSpan(&f)
	}
	for ; ; forceNew = true {
		if f := a.connect(p, forceNew); f != noFault {
			return f, sent
		}
		stale := a.mc.reused
		f, sent = a.roundTrip()
		if a.notProcessed && (stale || a.refusedTLS() == nil) {
			a.upload.rewind()
			return f, false
		}
		sent, a.notProcessed = sent && !a.neverSent, false
		if f == memberDisconnected && sent && !a.guessesProtocol() {
			r.decision.View.RecordBroken(e, r.decision.Origin(&r.routing), r.conn.recentTime.UnixNano())
		} else if f == noFault && forceNew {
			r.decision.View.RecordRepeated(e, r.decision.Origin(&r.routing))
		}
		if f == memberDisconnected && stale && !forceNew && !a.reconnected && a.mayRepeat(sent) {
			a.reconnected = true
			continue
		}
		a.reportFailure(f, stale)
		return f, sent
	}
}

// outlivesTenant reports whether the tenant has been deleted, or has lost its name to another one, while the request waited. A
// member would take the request for one of the next tenant with that name.
func (a *attempt) outlivesTenant() bool {
	r := a.request
	hasWaited := a.hadConnection || r.conn.recentTime.Sub(r.startedAt) > time.Millisecond
	return hasWaited && r.server.router.Table().Tenants().IsPast(&r.decision.Tenant)
}

// endRequest counts the end of the request at its member.
func (a *attempt) endRequest() {
	a.request.decision.CountTenant(a.endpoint, -1)
	a.endpoint.EndRequest()
	if a.leftPlace {
		a.leftPlace = false
		a.endpoint.StreamEnded()
	}
}

// wasUsual reports whether a worker of this member has served the request from beginning to end. Members
// that are full refuse requests at once, and an upload takes as long as its client needs.
func (a *attempt) wasUsual(e *balancer.Endpoint) bool {
	status := a.response.status
	return a.endpoint == e && !a.reconnected && !a.upload.started && status < 500 && status != 429
}

// leavePlace lets another request have the place at the member, because this one may take very
// long but needs little: it is a tunnel, or idle by its rule.
func (a *attempt) leavePlace(now time.Time) {
	a.leftPlace = a.leftPlace || a.request.decision.LeavePlace(a.endpoint, true, now.UnixNano())
}

// linger is leavePlace for a stream, which may as well keep a worker busy.
func (a *attempt) linger(now time.Time) {
	a.leftPlace = a.leftPlace || a.request.decision.LeavePlace(a.endpoint, false, now.UnixNano())
}

// mayRepeat reports whether the request may be sent again after a failure. sent
// says that the member may have received part of it.
func (a *attempt) mayRepeat(sent bool) bool {
	return !a.response.started && !a.isPast && !a.request.flight.isCut() && !a.request.conn.left.Load() && !a.upload.started && a.upload.fault == noFault && (!sent || a.request.safeToRepeat())
}

// connect takes a connection to the member from its pool, or opens one. With
// forceNew it always opens one.
func (a *attempt) connect(p *endpointPool, forceNew bool) fault {
	c, timeout := a.request.conn, a.request.config.Timeouts.Connect
	if forceNew && a.connectionLost { // a dead host must not cost more than without an old connection
		timeout = max(timeout-acknowledgeTimeout, timeout/2)
	}
	a.refused, p = false, p.forHost(a.request.hostForMember())
	began := c.recentTime
	mc, err := c.takeMemberConn(p), error(nil)
	if mc == nil {
		mc, err = p.get(c.server.dialContext, timeout, forceNew, a.request)
	}
	if err != nil || !mc.reused {
		c.readClock()
		if err == nil && a.request.wouldLoop(mc) {
			mc.discard()
			err = errLoop
		}
	}
	a.connectTime += c.recentTime.Sub(began)
	a.isPast = a.outlivesTenant() // here, because no wait follows
	switch {
	case errors.Is(err, errOverloaded) && a.request.flight.isCut():
		return a.request.flight.cutFor()
	case errors.Is(err, errOverloaded), tcp.IsLocalShortage(err):
		return overloaded
	case err != nil:
		return a.reportConnectError(err)
	case a.request.isOverdue(): // only timeouts.connect ends the wait, because its end ejects the member
		mc.discard()
		return responseTimeout
	case a.isPast:
		mc.discard()
		return unknownTenant
	}
	a.mc, a.reused, a.hadConnection = mc, mc.reused, true
	a.request.decision.NoteSending(!mc.reused)
	a.input = tcp.Buffer{Pool: &a.request.server.buffers}
	mc.in = &a.input
	a.joinStreams()
	return noFault
}

// roundTrip sends the request on a.mc and forwards the response. Afterwards it
// returns the connection to the pool or closes it.
func (a *attempt) roundTrip() (f fault, sent bool) {
	r, mc, c := a.request, a.mc, a.request.conn
	reuse, from, respondedAt := false, c.recentTime, time.Time{}
	a.connectionLost, a.neverSent, a.brokenRule, r.grpc.resetStatus = false, false, "", 0
	defer func() {
		a.stopHelpers() // they must not use the connection or its buffer any more
		mayReuse := false
		f, mayReuse = r.endFlightAttempt(f, sent && respondedAt.IsZero() || a.upload.confirmed.Load(), a.connectionLost && !a.neverSent && !a.notProcessed)
		r.addMemberTime(from, respondedAt)
		a.mc = nil
		a.input.Release()
		mc.resetReceiveBuffer()
		switch {
		case !reuse && respondedAt.IsZero():
			mc.abandon()
			mc.discard()
		case a.upload.confirmed.Load():
			a.upload.discardWhenSent(mc)
		case !reuse || !mayReuse || c.left.Load(): // the watch or a pause may have closed it
			mc.discard()
		case mc.authenticated:
			c.keepMemberConn(mc)
		case respondedAt.After(c.recentTime):
			mc.returnToPool(respondedAt)
		default:
			mc.returnToPool(c.recentTime)
		}
	}()
	if !r.flight.use(mc) {
		return r.flight.cutFor(), false
	}
	n, err, responseErr := a.send(from)
	sent = n > 0 || err == nil || mc.pool.tls != nil && !mc.isStream // TLS reports 0 bytes if it could not send a whole record
	a.notProcessed, a.upload.broken = errors.Is(err, http2.ErrNotProcessed), tcp.Broken(err)
	if errors.Is(err, http2.ErrHeadersTooLarge) {
		return fault(http1.HeadersTooLarge), false
	}
	if err != nil && n == 0 && (!r.body.Done || a.notProcessed || err == tcp.ErrNotSilent) {
		return memberDisconnected, sent
	}
	r.phase = phaseWait
	if responseErr != nil && !tcp.TimedOut(responseErr) {
		return a.readFault(responseErr), sent
	}
	isFinal := false
	if err == nil && !r.complete && r.goesElsewhere() {
		if isFinal, f = a.awaitContinue(); f != noFault {
			return f, sent
		}
	}
	if err == nil && !r.complete && !isFinal {
		a.inviteBody()
		if f := a.upload.start(mc); f != noFault {
			return f, sent
		}
	} else if err == nil && r.waitsWithoutBody() {
		a.sendContinue()
	}
	if !isFinal {
		if f := a.readFinalHead(); f != noFault {
			return f, sent
		}
	}
	if a.isGivenBack() {
		a.stopHelpers()
		reuse = err == nil && r.complete && a.head.KeepAlive() && a.head.ContentLength == 0 && a.input.Len() == 0 && mc.hasNothingDecrypted()
		return noMember, false
	}
	a.upload.responseBegins()
	a.restoreLength()
	a.responseTime = time.Since(from)
	respondedAt = from.Add(a.responseTime)
	if r.decision.Pause() > 0 { // otherwise nobody competes for the member
		_, at := a.head.Field("last-modified", 0)
		r.decision.SetFile(at >= 0)
	}
	c.setWaitingForClientSince(respondedAt) // the client must read the response, then send its next request
	a.reportHeaders(from)
	if a.head.AuthenticatesConnection() {
		mc.authenticated = true
		r.decision.Cluster.State.LogsInConnections.Store(true)
	}
	mc.authenticated = mc.authenticated || r.authenticatesConnection()
	keepAlive := a.head.KeepAliveSeconds()
	if a.head.Status == 101 {
		r.flight.responded()
		a.reportComplete()
		a.tunnel()
		return c.closedBy(), true
	}
	a.translateHead()
	if r.table.Caches() {
		a.noteWrite()
	}
	if a.isReplaced() {
		a.reportComplete()
		a.stopHelpers()
		a.noteForbiddenBody()
		reuse = err == nil && a.head.Status == 304 && a.head.KeepAlive() && a.input.Len() == 0 && !a.mayGetForbiddenBody() && !a.mayHaveUnreadBody() && mc.hasNothingDecrypted()
		return filterReplied, true
	}
	if f = a.forwardResponse(); f == noFault {
		a.reportComplete()
	}
	if f == noFault && a.upload.goesOn {
		if r.flight.use(mc) { // with the end of its response, a stream becomes a write that a pause waits for
			f = a.upload.finish(a.response, !a.head.KeepAlive() && (a.response.closesConn || r.conn.carrier != nil))
		} else {
			f = r.flight.cutFor()
		}
	}
	a.stopHelpers()
	if a.upload.goesOn && r.table.Caches() { // until now, the member could only serve the old content
		a.forgetTarget()
	}
	a.noteForbiddenBody()
	reuse = f == noFault && err == nil && (r.complete || a.upload.complete) && a.head.KeepAlive() && a.body.Framing != http1.UntilClose &&
		a.input.Len() == 0 && !a.mayGetForbiddenBody() && !a.mayHaveUnreadBody() && mc.hasNothingDecrypted()
	if reuse {
		mc.setIdleTimeout(keepAlive)
	}
	return f, true
}

// stopHelpers stops the goroutines that read from the client. Afterwards only
// this one uses the connections.
func (a *attempt) stopHelpers() {
	a.upload.stop(a.mc)
	a.request.watch.stop(a.request.conn, nil)
}

// send writes the buffered part of the request. If this is the whole request, it
// also starts to read the response, in the same operation. sent is the number of
// bytes sent.
func (a *attempt) send(now time.Time) (sent int, writeErr, readErr error) {
	r, mc := a.request, a.mc
	a.responseBy, a.slow = time.Time{}, false
	mc.SetWriteTimeout(limitWait(r.config.Timeouts.ResponseIdle, now, r.endBy), now)
	if mc.raw == nil || !r.complete {
		if mc.isStream && len(r.toMember) > r.headLength {
			a.upload.endOnCancel(mc)
			defer r.conn.stopEndOnCancel()
		}
		sent, writeErr = mc.Write(r.toMember)
		return sent, writeErr, nil
	}
	a.responseBy = r.waitUntil(now, r.config.Timeouts.ResponseHeader)
	if !a.responseBy.IsZero() && a.responseBy.Before(now.Add(clientWatchDelay)) {
		mc.SetReadBy(a.responseBy)
	} else {
		mc.SetReadBy(time.Time{})
		a.startWaitTimer(now, a.responseBy)
		defer a.stopWaitTimer()
	}
	sent, writeErr, readErr = a.writeReader.WriteRead(mc.Conn.Conn, mc.raw, r.toMember, &a.input, mc.reused)
	a.slow = tcp.TimedOut(readErr)
	return sent, writeErr, readErr
}

// readFinalHead reads response headers until the final ones, which it leaves in
// a.head. It forwards interim (1xx) responses.
func (a *attempt) readFinalHead() fault {
	by := a.responseBy // deadline for all of them together
	for interim := 0; ; interim++ {
		if f := a.readHead(&by); f != noFault {
			return f
		}
		switch r := a.request; {
		case a.head.Status > 599:
			a.countMistake(http1.StatusMistake, a.head.StatusLine)
			return noFault
		case a.head.Status >= 200:
			return noFault
		case interim == interimResponsesMax:
			return a.invalid("there must be at most "+strconv.Itoa(interimResponsesMax)+" interim responses", a.head.StatusLine)
		case a.head.Status == 101:
			if a.head.Upgrades(r.head.Upgrade) {
				return noFault
			}
			return a.invalid("status 101 must answer a request for an upgrade, to the same protocol, and have Connection: Upgrade", a.head.StatusLine)
		case a.head.Status == 100 && !a.upload.continueBy.IsZero():
			a.sendContinue()
			continue
		case a.head.Status == 100 || r.head.HTTP10:
			continue // Jetway has already sent 100 if the client wanted it
		}
		a.writeHead()
		if f := a.response.flush(); f != noFault {
			return f
		}
	}
}

// readHead reads and parses the headers of one response.
func (a *attempt) readHead(by *time.Time) fault {
	a.input.Keep()
	wait, extended := a.request.config.Timeouts.ResponseHeader, false
	for parser := (http1.ResponseParser{}); ; {
		n, rule, line := parser.Parse(&a.head, a.input.Unread())
		if rule != "" {
			return a.invalid(rule, line)
		}
		if !a.holdHead(cmp.Or(n, a.input.Len())) {
			return overloaded
		}
		if n > 0 {
			a.mc.lastHadNoBody = false // nothing has come before these headers
			parser.Mistakes(a.countMistake)
			a.takeAmounts()
			a.input.Take(n)
			a.input.Keep()
			return noFault
		}
		err := a.read(http1.ResponseHeadersMax+bufferSize, wait, by)
		if idle := a.request.idleTimeout(wait); tcp.TimedOut(err) && !extended && (idle == 0 || idle > wait) { // many gRPC servers send their headers with the first message
			wait, extended, *by = max(idle-wait, 0), true, time.Time{}
			a.request.decision.CountPiece() // a stream without its headers
			a.linger(a.request.conn.readClock())
		} else if err != nil {
			return a.readFault(err)
		}
	}
}

// readFault returns the fault for a failed read from the member.
func (a *attempt) readFault(err error) fault {
	switch {
	case a.request.conn.left.Load():
		return clientGone
	case errors.Is(err, tcp.ErrFull):
		return a.invalid(http1.RuleTooLarge, nil)
	case tcp.TimedOut(err):
		return responseTimeout
	}
	a.connectionLost, a.notProcessed = errors.Is(err, errConnectionLost), errors.Is(err, http2.ErrNotProcessed) || a.wasHeldBack(err)
	a.request.grpc.noteReset(err)
	a.neverSent = errors.Is(err, errNeverSent)
	return memberDisconnected
}

// read reads from the member until by. If by is zero, it sets by to wait from
// now; wait 0 means no limit.
//
// If the member is slow, Jetway watches the client meanwhile, and stops the
// request if the client leaves. While the request body is still being sent,
// only its minimum rate limits the time, and by is set afterwards.
func (a *attempt) read(limit int, wait time.Duration, by *time.Time) error {
	r, c, mc := a.request, a.request.conn, a.mc
	now := c.readClock()
	if a.upload.sender.running() {
		if err := a.readBriefly(limit, now, *by); !tcp.TimedOut(err) { // most bodies are complete by then
			return err
		}
		a.notePermit(nil)
		if over, err := a.upload.read(limit, a.sendContinue); !over {
			c.readClock()
			return err
		}
		now = c.recentTime
	}
	c.setWaitingForClientSince(time.Time{})
	if by.IsZero() {
		*by = r.waitUntil(now, wait)
	}
	if r.watch.ended == nil && (by.IsZero() || by.After(now.Add(clientWatchDelay))) {
		if !a.slow {
			if err := a.readBriefly(limit, now, *by); !tcp.TimedOut(err) {
				return err
			}
			c.readClock()
		}
		a.slow = false
		a.notePermit(nil)
		r.watchClient(func() { // both wake the reader
			if a.upload.confirmed.Load() {
				mc.Close() // the kernel still sends the end of the body
			} else if !r.awaitsMember() {
				r.awaitTrailer()
				mc.abandon()
			}
		})
		if err := a.readUntilAcknowledged(limit, *by); !tcp.TimedOut(err) {
			c.readClock()
			return err
		}
	}
	mc.SetReadBy(*by)
	err := mc.fill(limit)
	c.readClock() // the next limits count from here
	return err
}

// readBriefly reads from the member, but waits only until the waitTimer fires.
func (a *attempt) readBriefly(limit int, now, by time.Time) error {
	a.mc.SetReadBy(time.Time{})
	a.startWaitTimer(now, by)
	defer a.stopWaitTimer()
	return a.mc.fill(limit)
}
