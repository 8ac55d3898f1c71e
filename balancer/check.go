package balancer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Check is the active health check of one member in one cluster. A prober reads
// the target from it and reports results to it. It stays the same when the
// Table is rebuilt, so its address can be a map key. It is safe for concurrent
// use.
type Check struct {
	upstream        *Upstream
	down, unchecked uint64 // the flags that this check changes

	// Guarded by upstream.mu.
	target     CheckTarget
	goodInARow int  // good checks in a row
	badInARow  int  // bad checks in a row
	hangs      bool // the last one was not even refused
	wasSlow    bool // one of those since the member was last up could connect, but got no response in time
	status     CheckStatus
	// failingEndpoint is the endpoint at which requests fail in a row, and
	// failureText describes this. The next check decides whether the member has
	// failed. nil: none.
	failingEndpoint *Endpoint
	failureText     string
}

// CheckTarget describes what to check.
type CheckTarget struct {
	Member   *Member
	Endpoint *Endpoint // address, TLS and MemberTLS of the check
	// Separate replaces Endpoint if checks have a port of their own; nil: they have none. It cannot
	// show whether Endpoint works.
	Separate *Endpoint
	Health   HealthConfig
	// FailingEndpoint is the endpoint at which requests fail, nil: none. The check
	// must then wait for a response there.
	FailingEndpoint *Endpoint
	// Patience is how long to wait for the response of a member that is down for being slow; 0: Health.Timeout. So one
	// that always needs longer than that can return, and one with a single worker does not collect checks.
	Patience time.Duration

	cluster *ClusterState
}

// slowCheckTimeout is CheckTarget.Patience, unless health.timeout is longer.
const slowCheckTimeout = 10 * time.Second

// CheckReasonPrefix begins the reason for a state that comes from a health check.
const CheckReasonPrefix = "check: "

// CheckStatus is the state of a check, for operators.
type CheckStatus struct {
	SubDomain string
	Type      CheckType
	OK        bool
	Detail    string    // text for the last check; empty: none yet
	Since     time.Time // when OK last changed
	CheckedAt time.Time // time of the last check
	Took      time.Duration
	Checks    uint64 // number of checks
}

// CheckResult is the result of one check. The zero value means success.
type CheckResult struct {
	Err                   error         // nil: the member is healthy
	Refused               bool          // the connection was refused: this counts like a refused connection of a request
	NoResponse            bool          // no connection or no response
	Slow                  bool          // a check that takes any response could connect, but got none in time
	Status                int           // of the response to such a check
	DropsRequests         bool          // it has passed such a check only with "OPTIONS *", which no application sees
	HungUp                bool          // it failed before the member had sent a byte
	RequestSent           bool          // the check has sent a request and waited for a response, not only connected
	TestedFailingEndpoint bool          // CheckTarget.FailingEndpoint was set
	SiteDrains            bool          // the member is a load balancer of another site, which drains
	Took                  time.Duration // duration of the check; 0: it was not necessary
	Detail                string        // text for the operator if Err is nil
}

// setCheck creates or updates the check of one sub-domain of the member. If the
// target has no Endpoint or checks are off, it removes the check. With a new check, the member
// is "checking" until the first result.
func (u *Upstream) setCheck(sub string, t CheckTarget, now int64) *Check {
	h, part := &t.Health, u.subDomainIndex(sub)
	down, unchecked := uint64(flagCheckNoResponse|flagCheckFailed)<<part, uint64(flagNotChecked)<<part
	if t.Endpoint == nil || !h.hasChecks() {
		u.changeState(now, "its health checks were switched off", 0, func() bool {
			had := u.flags.Load()&(down|unchecked) != 0
			u.checks[part], u.ejection.slowStart = nil, h.SlowStart
			u.changeFlags(0, down|unchecked)
			u.startServiceLocked(now)
			return had
		})
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ejection.slowStart = h.SlowStart
	c := u.checks[part]
	if c == nil {
		c = &Check{upstream: u, down: down, unchecked: unchecked, status: CheckStatus{SubDomain: sub}}
		u.checks[part] = c
		u.failureRecord.Or(noResponseSinceCheck) // it has not responded yet
		if u.Requests() == 0 {                   // a member that already serves requests continues during its first check
			u.changeFlags(unchecked, 0)
		}
	}
	t.Member = u.Member()
	c.target = t
	c.status.Type = h.Type
	return c
}

// removeOldChecks removes the health checks of the sub-domains in which no cluster uses the
// member any more. Nobody would update their results.
func (u *Upstream) removeOldChecks(now int64, isUsed func(subDomain string) bool) {
	var old []*Check
	u.mu.Lock()
	for _, c := range u.checks {
		if c != nil && !isUsed(c.status.SubDomain) {
			old = append(old, c)
		}
	}
	u.mu.Unlock()
	for _, c := range old {
		u.setCheck(c.status.SubDomain, CheckTarget{Health: c.target.Health}, now)
	}
}

// Target returns what to check now.
func (c *Check) Target() CheckTarget {
	u := c.upstream
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.failuresSinceSuccess() == 0 && u.flags.Load()&ejectedFlags == 0 {
		c.failingEndpoint = nil // a request has succeeded since then
	}
	t := c.target
	t.FailingEndpoint = c.failingEndpoint
	if c.wasSlow && u.flags.Load()&c.down != 0 {
		t.Patience = max(slowCheckTimeout, t.Health.Timeout)
	}
	return t
}

// Urgent reports whether the check must be done immediately, because it decides
// whether the member has failed.
func (c *Check) Urgent() bool {
	c.upstream.mu.Lock()
	defer c.upstream.mu.Unlock()
	return c.failingEndpoint != nil && c.upstream.flags.Load()&ejectedFlags == 0
}

// HasResult reports whether there is a result.
func (c *Check) HasResult() bool {
	c.upstream.mu.Lock()
	defer c.upstream.mu.Unlock()
	return c.status.Checks > 0
}

// StartResponseWatch begins to watch whether the member responds to requests.
// See MustSendRequest and Responding for the result.
func (c *Check) StartResponseWatch() {
	u := c.upstream
	u.responded.Store(u.failureRecord.Or(noResponseSinceCheck)&noResponseSinceCheck == 0)
}

// responds reports whether the member has responded to a request in the last
// seconds, and has not failed since. Without health checks, this is unknown.
func (u *Upstream) responds() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.checkedSubDomainsLocked() > 0 && u.failuresSinceSuccess() == 0 && (u.responded.Load() || u.failureRecord.Load()&noResponseSinceCheck == 0)
}

// Responding reports whether the member has responded to a request since
// StartResponseWatch and has no problem. A check of type tcp would then show
// nothing new. A member that stops can still send 503 on its open connections.
func (c *Check) Responding(now int64) bool {
	u := c.upstream
	return u.recentFailures.at(now, recentFailureDecay) < 0.5 && u.failureRecord.Load()&^avoidedByClients == 0 && u.flags.Load()&(ejectedFlags|notCheckedFlags|checkNoResponseFlags|checkFailedFlags) == 0
}

// MustSendRequest reports whether a TCP check must also send a request and wait
// for a response. Any response is a success.
//
// The kernel accepts connections even if the process hangs. So a connection is
// not enough if the member is already failing or was silent at the last check, or
// if it has requests in flight and has not responded to any since StartResponseWatch.
func (c *Check) MustSendRequest() bool {
	u := c.upstream
	u.mu.Lock()
	defer u.mu.Unlock()
	return c.hangs || u.flags.Load()&(ejectedFlags|c.down) != 0 || u.inFlight() > 0 && u.failureRecord.Load()&noResponseSinceCheck != 0
}

// RecordResult records a result at now (Unix nanoseconds). It returns the time
// until the next check. This is shorter while the state of the member may be
// about to change, and partly random, so that not all checks run at the same
// time.
func (c *Check) RecordResult(now int64, r CheckResult) (untilNext time.Duration) {
	u := c.upstream
	if r.Took > 0 && (!r.NoResponse || r.Refused) {
		u.outages.recordResponse(now)
	}
	u.mu.Lock()
	h := c.target.Health
	c.target.judgeHangUp(&r)
	if r.Slow && u.failureRecord.Load()&noResponseSinceCheck == 0 && u.failuresSinceSuccess() == 0 {
		r = CheckResult{RequestSent: true, Detail: "responds to requests"} // only the page of the check is slow
	}
	c.updateStatusLocked(now, &r)
	good, bad := c.goodInARow, c.badInARow
	decides, failure := r.TestedFailingEndpoint && c.failingEndpoint != nil && u.flags.Load()&ejectedFlags == 0, c.failureText
	err := r.Err
	if err == nil && h.isFailure(r.Status) {
		err = fmt.Errorf("it responded with status %d", r.Status)
	}
	isSite := c.target.Endpoint.MemberTLS.Site
	if decides && (err == nil || u.failuresSinceSuccess() == 0) {
		c.failingEndpoint = nil
	}
	u.mu.Unlock()
	if isSite && r.Err == nil {
		reason := "its site drains"
		if !r.SiteDrains {
			reason = "its site no longer drains"
		}
		u.setFlag(now, flagDraining, r.SiteDrains, reason)
	}
	switch {
	case !decides || u.failuresSinceSuccess() == 0: // a request has succeeded meanwhile
	case r.Slow: // it gets no new sessions after health.fall, but an ejection would end its old ones
	case err != nil:
		flag := flagEjectedFailing
		if r.Refused || r.NoResponse {
			flag = flagEjectedUnreachable
		}
		u.eject(now, flag, 0, failure+"; check: "+err.Error())
		u.confirmFailure()
	default:
		u.keepForOtherClients(now, failure+"; still using it, because it passes its health check")
	}
	if r.Err == nil {
		c.handlePassed(now, &h, good, &r)
	} else {
		c.handleFailed(now, &h, bad, &r)
	}
	wait := h.Interval
	if c.mayChangeState(&h, good, bad) {
		wait = min(max(wait/5, 50*time.Millisecond), time.Second, wait)
	}
	return wait - wait/10 + time.Duration(rand.Int64N(int64(wait/5)+1))
}

// updateStatusLocked updates the status that operators see.
func (c *Check) updateStatusLocked(now int64, r *CheckResult) {
	s := &c.status
	ok := r.Err == nil
	if ok != s.OK || s.CheckedAt.IsZero() {
		s.OK, s.Since = ok, time.Unix(0, now)
	}
	s.CheckedAt, s.Took, s.Detail = time.Unix(0, now), r.Took, r.Detail
	s.Checks++
	c.hangs = r.NoResponse && !r.Refused
	u := c.upstream
	if c.wasSlow = r.Slow || c.wasSlow && ok && u.flags.Load()&c.down != 0; r.Slow {
		u.slowFrom.CompareAndSwap(0, now-int64(r.Took))
	} else if ok && c.wasSlow { // it can stay down until health.rise
		u.slowFrom.Store(now)
	} else {
		u.slowFrom.Store(0)
	}
	if ok {
		c.goodInARow, c.badInARow = min(c.goodInARow+1, 1<<20), 0
		return
	}
	c.goodInARow, c.badInARow = 0, min(c.badInARow+1, 1<<20)
	s.Detail = r.Err.Error()
}

// handlePassed changes the state of the member after a good check.
func (c *Check) handlePassed(now int64, h *HealthConfig, good int, r *CheckResult) {
	u := c.upstream
	u.passedCheck.Store(true)
	n := u.flags.Load()
	if n&c.unchecked != 0 {
		u.changeState(now, "its first health check passed", 0, func() bool {
			u.changeFlags(0, c.unchecked)
			u.startServiceLocked(now)
			return true
		})
	}
	ejected := n & ejectedFlags
	// A connection alone does not show that the member responds.
	responds := r.RequestSent && (ejected != flagEjectedFailing || !r.DropsRequests && !h.isFailure(r.Status))
	returns := responds && ejected != 0 && ejected != flagEjectedByOperator && (good >= h.Rise || ejected == flagEjectedByPeer)
	switch {
	case n&c.down != 0 && good >= h.Rise:
		u.changeState(now, "its health checks pass again", 0, func() bool {
			u.changeFlags(0, c.down)
			u.startingUntil.Store(0)
			if returns && u.flags.Load()&flagEjectedByOperator == 0 { // an operator can have come since n was read
				u.endEjectionLocked(now, h.SlowStart)
			} else {
				u.beginSlowStartLocked(now, h.SlowStart)
			}
			return true
		})
	case returns:
		u.unejectUnlessByOperator(now, h.SlowStart, "its health checks pass")
	}
}

// handleFailed changes the state of the member after a bad check.
func (c *Check) handleFailed(now int64, h *HealthConfig, bad int, r *CheckResult) {
	u := c.upstream
	n := u.flags.Load()
	defer u.confirmFailure()
	if r.Refused && n&(ejectedFlags|c.unchecked|c.down) == 0 {
		u.eject(now, flagEjectedUnreachable, 0, CheckReasonPrefix+r.Err.Error())
	}
	if bad < h.Fall && n&c.unchecked == 0 {
		return
	}
	set := c.down & checkFailedFlags
	if r.NoResponse || r.Refused {
		set = c.down & checkNoResponseFlags
	}
	if n&set != 0 {
		return
	}
	u.changeState(now, CheckReasonPrefix+r.Err.Error(), 0, func() bool {
		if !slices.Contains(u.checks, c) { // it was switched off while it ran
			return false
		}
		u.changeFlags(set, c.down|c.unchecked)
		return true
	})
}

// mayChangeState reports whether the next checks may change the state of the
// member.
func (c *Check) mayChangeState(h *HealthConfig, good, bad int) bool {
	n := c.upstream.flags.Load()
	switch {
	case n&c.down != 0, n&(ejectedFlags&^flagEjectedByOperator) != 0:
		return good > 0 && good < h.Rise
	case n&c.unchecked != 0:
		return true
	}
	return bad > 0 && bad < h.Fall
}
