package proxy

import (
	"errors"
	"syscall"
	"time"
)

// Requests show whether a member works (passive health check). Errors of the
// client or of Jetway do not count.

// reportConnectError reports a failed connection to the balancer.
func (a *attempt) reportConnectError(err error) fault {
	r, e, v, now := a.request, a.endpoint, a.request.decision.View, time.Now().UnixNano()
	switch {
	case errors.Is(err, errTimeoutButReachable):
		v.RecordBrokenAttempt(e, r.decision.Origin(&r.routing), a.startedAt, now, "a connection timed out, but others work")
		return connectTimeout
	case connectTimedOut(err):
		v.RecordUnreachable(e, a.startedAt, now, "a connection timed out")
		return connectTimeout
	case errors.Is(err, errHandshake) && a.guessesProtocol():
	case a.refusedTLS() != nil:
		v.RecordLastingFailure(e, r.decision.Origin(&r.routing), a.startedAt, now, err.Error())
	case errors.Is(err, errHandshake):
		v.RecordBrokenAttempt(e, r.decision.Origin(&r.routing), a.startedAt, now, err.Error())
	case errors.Is(err, syscall.ECONNREFUSED):
		a.refused, a.foundRestart = true, a.foundRestart || a.isRestarting()
		v.RecordRefused(e, a.startedAt, now)
	default:
		v.RecordUnreachable(e, a.startedAt, now, err.Error())
	}
	return connectFailed
}

// isRestarting reports whether the member was reachable a short time ago, or one that it may have replaced.
func (a *attempt) isRestarting() bool {
	return time.Since(a.endpoint.ConnPool.(*endpointPool).ReachedAt()) < restartTime ||
		time.Since(a.request.decision.Cluster.State.GoneReachedAt()) < restartTime
}

// reportFailure reports an attempt that failed with f after the connection was
// open. If the member closed a pooled connection before it sent anything, this
// does not count: members may close idle connections at any time, also while a
// request is on its way. It does not count either if the network lost the
// connection, because a new one shows whether the member works.
// If a gRPC client has set a short time limit, or the request has used a part of
// timeouts.total before this attempt, the member is not too slow.
func (a *attempt) reportFailure(f fault, stale bool) {
	r := a.request
	switch {
	case f != memberDisconnected && f != invalidResponse && f != responseTimeout:
	case r.conn.left.Load() || a.upload.fault != noFault || a.guessesProtocol():
	case f == memberDisconnected && !stale && a.refusedTLS() != nil:
		r.decision.View.RecordLastingFailure(a.endpoint, r.decision.Origin(&r.routing), a.startedAt, time.Now().UnixNano(), "the member refused TLS: "+a.refusedTLS().Error())
	case f == memberDisconnected && (a.connectionLost || stale && a.input.BytesRead == 0):
	case f != invalidResponse && r.grpc.timeoutPassed(time.Now()):
	case f == responseTimeout && a.startedAt-r.startedAt.UnixNano() > int64(clientWatchDelay) && !r.endBy.IsZero() && !time.Now().Before(r.endBy):
	default:
		reason := f.code()
		if a.brokenRule != "" {
			reason += ": " + a.brokenRule
		}
		r.decision.View.RecordBrokenAttempt(a.endpoint, r.decision.Origin(&r.routing), a.startedAt, time.Now().UnixNano(), reason)
	}
}

// reportHeaders reports the response headers to the balancer. from is when the
// request was sent.
func (a *attempt) reportHeaders(from time.Time) {
	r, took := a.request, int64(a.responseTime)
	r.decision.View.RecordResponseHeaders(a.endpoint, r.grpc.statusForHealth(&a.head), took, from.UnixNano()+took)
}

// reportComplete reports a response to the balancer that is complete for the client.
func (a *attempt) reportComplete() {
	r, v, now := a.request, a.request.decision.View, a.request.conn.recentTime.UnixNano()
	if a.skipFault != noFault && !r.flight.isCut() {
		a.reportFailure(a.skipFault, a.reused)
		return
	}
	if v.IsFailureStatus(r.grpc.statusForHealth(&a.head)) {
		v.RecordFailure(a.endpoint, r.decision.Origin(&r.routing), a.startedAt, now, "it responded with a server error")
		return
	}
	v.RecordSuccess(a.endpoint, a.startedAt, now)
}
