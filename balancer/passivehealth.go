package balancer

import "time"

// Requests show whether a member works (passive health check). begun is when
// the attempt began and now is when it ended, both in Unix nanoseconds.
// Attempts that began before the last change of state are ignored, because they
// say nothing about the member as it is now.

// setBackMin is how far after now a stored time must be to show that the clock was set back. Callers read it a little earlier.
const setBackMin = int64(5 * time.Second)

// hasChangedSince reports whether the state has changed during an attempt.
func (u *Upstream) hasChangedSince(begun, now int64) bool {
	at := u.stateChangedAt.Load()
	return begun <= at && at <= now+setBackMin
}

// RecordUnreachable records that a connection to the member was refused or
// timed out. It ejects the member immediately, because requests cannot reach
// it.
func (v *ListenerView) RecordUnreachable(e *Endpoint, begun, now int64, reason string) {
	u := e.Upstream
	u.failedAttempts.Add(1)
	if u.hasChangedSince(begun, now) && u.flags.Load()&ejectedFlags == 0 {
		return // the member has returned since then
	}
	u.eject(now, flagEjectedUnreachable, 0, reason)
}

// RecordRefused records that the member refused a connection: its process has
// ended.
func (v *ListenerView) RecordRefused(e *Endpoint, begun, now int64) {
	v.outages.recordResponse(now) // its machine responds
	v.RecordUnreachable(e, begun, now, "a connection was refused")
	e.Upstream.confirmFailure()
}

// RecordBrokenAttempt records an attempt that failed after the connection was
// open: by a reset, a timeout or an invalid response.
func (v *ListenerView) RecordBrokenAttempt(e *Endpoint, from RequestOrigin, begun, now int64, reason string) {
	e.Upstream.failedAttempts.Add(1)
	v.RecordFailure(e, from, begun, now, reason)
}

// RecordLastingFailure is RecordBrokenAttempt for a cause that will not go away by itself, such as a
// refused certificate. The health check decides at once, not only after more failures.
func (v *ListenerView) RecordLastingFailure(e *Endpoint, from RequestOrigin, begun, now int64, reason string) {
	e.Upstream.failedAttempts.Add(1)
	if n := v.countFailure(e, from, begun, now); n > 0 {
		v.judgeFailures(e, n, now, reason)
	}
}

// RecordResponseHeaders records that the response headers arrived, took
// nanoseconds after the request was sent.
func (v *ListenerView) RecordResponseHeaders(e *Endpoint, status int, took, now int64) {
	v.outages.recordResponse(now)
	if e.failureRecord.Load()&noResponseSinceCheck != 0 {
		e.failureRecord.And(^uint32(noResponseSinceCheck))
	}
	if status >= 500 {
		e.Upstream.addRecentFailure(now)
		took = max(took, failureLatency)
	}
	if v.policy.ComparesLatency {
		e.Upstream.recordLatency(now, took)
	}
}

// IsFailureStatus reports whether a response with this status counts as a
// failure. The caller should then call RecordFailure, not RecordSuccess. 501 and
// 505 do not count, because they mean that the request is wrong.
func (v *ListenerView) IsFailureStatus(status int) bool { return v.config.Health.isFailure(status) }

func (h *HealthConfig) isFailure(status int) bool {
	return h.ServerErrors && (status == 500 || status >= 502 && status <= 504)
}

// RecordSuccess records a complete response, or an upgraded connection.
func (v *ListenerView) RecordSuccess(e *Endpoint, begun, now int64) {
	if e.failuresSinceSuccess() != 0 {
		e.failureRecord.And(failureRecordFlags)
	}
	if e.load.Load()&hasFlags == 0 {
		return
	}
	if u := e.Upstream; u.flags.Load()&ejectedFlags != 0 && !u.hasChangedSince(begun, now) {
		u.unejectUnlessByOperator(now, v.config.Health.SlowStart, "it responds to requests")
	}
}

// RecordSessionRequest records a request that went to e because of its session.
// With round robin, the member then skips its next turn.
func (v *ListenerView) RecordSessionRequest(e *Endpoint) {
	if turn := v.state.turn.Load(); e.Upstream.sessionTurn.Load() != turn {
		e.Upstream.sessionTurn.Store(turn)
	}
}
