package balancer

import (
	"cmp"
	"math/bits"
	"strconv"
	"time"
)

const (
	// ejectStep is how long the first ejection of a member lasts. The n-th one
	// lasts n times as long, up to ejectMax. These are the defaults of Envoy's
	// outlier detection.
	ejectStep = 30 * time.Second
	ejectMax  = 300 * time.Second
	// ejectionDecay is how long a member must work for one earlier ejection to be
	// forgotten.
	ejectionDecay = 30 * time.Second
	// peerEjectionMax limits an ejection that a peer reported.
	peerEjectionMax = 10 * time.Second
	// operatorEjectionMax limits an ejection by an operator.
	operatorEjectionMax = 24 * time.Hour
	// firstCheckTimeout is how long a trusted member waits for its first health check
	// after a start of Jetway, before Jetway uses it without one. It probably works, and
	// the others must not get all requests. A member that joins after startTime is
	// probably still starting, so it gets no requests before its check.
	firstCheckTimeout = time.Second
	startTime         = 10 * time.Second // sources can need some time for their first lists
	// startingTimeMax is how long such a member counts as starting. If it has passed no check by then, the check can be wrong.
	startingTimeMax = 5 * time.Minute
)

// ejectionState is the ejection history of a member. Upstream.mu guards it.
type ejectionState struct {
	reasons          map[string]string // by state: why the member got it; it can have several problems at a time
	stateSince       int64             // when the state last changed, in Unix nanoseconds
	count            int               // ejections for failures that still count
	lastEndedAt      int64             // when the last ejection ended
	slowStart        time.Duration
	domainAgeAtJoin  time.Duration // how long its domain had members when it joined; 0: it is in service
	failureConfirmed bool          // a refused connection or a failed health check has confirmed the last ejection
}

// StateChange is a change of a member's state.
type StateChange struct {
	Member     Member
	Before     string // one of State*
	State      string
	Reason     string        // text for operators
	EjectedFor time.Duration // duration of an ejection
}

// changeState calls do with the lock held, and reports a changed state to
// OnStateChange. If do returns false, nothing has changed.
func (u *Upstream) changeState(now int64, reason string, d time.Duration, do func() bool) bool {
	u.mu.Lock()
	before, unreachable, flags := u.stateLocked(), u.isUnreachable(), u.flags.Load()
	if d > 0 {
		flags &^= ejectedFlags // a new ejection replaces an earlier one
	}
	changed := do()
	if !unreachable && u.isUnreachable() {
		u.unreachableFrom.Store(now)
		u.outages.unreachableAt.Store(now)
	}
	if !changed {
		u.mu.Unlock()
		return false
	}
	after := u.stateLocked()
	u.forgetBrokenLocked(now, before, after)
	u.stateChangedAt.Store(now)
	u.recordReasonLocked(u.flags.Load()&^flags, after, reason)
	if before != after {
		u.ejection.stateSince = now
	}
	why := cmp.Or(u.ejection.reasons[after], reason) // the end of one problem can show an earlier one
	u.mu.Unlock()
	if u.onStateChange != nil && before != after {
		u.onStateChange(StateChange{Member: *u.Member(), Before: before, State: after, Reason: why, EjectedFor: d})
	}
	return true
}

// recordReasonLocked records why the flags in begun were set, or why the member is up.
func (u *Upstream) recordReasonLocked(begun uint64, state, reason string) {
	if u.ejection.reasons == nil {
		u.ejection.reasons = map[string]string{}
	}
	problems := map[string]uint64{StateDraining: drainFlags, StateEjected: ejectedFlags, StateDown: checkNoResponseFlags | checkFailedFlags, StateSuspect: flagSuspect}
	for name, flags := range problems {
		if begun&flags != 0 {
			u.ejection.reasons[name] = reason
		}
	}
	if state == StateUp {
		u.ejection.reasons[state] = reason
	}
}

// eject ejects the member for one of the reasons in ejectedFlags. It replaces a
// current ejection only for a stronger reason, and reports whether it ejected
// the member.
func (u *Upstream) eject(now int64, flag uint64, d time.Duration, reason string) bool {
	own := flag&(flagEjectedUnreachable|flagEjectedFailing) != 0
	if own {
		d = u.nextEjectionDuration(now)
	}
	return u.changeState(now, reason, d, func() bool {
		if have := u.flags.Load() & ejectedFlags; have != 0 && u.ejectedUntil.Load() > now && have >= flag && flag != flagEjectedByOperator {
			return false
		} else if own && have&(flagEjectedUnreachable|flagEjectedFailing) != 0 && u.ejectedUntil.Load() > now {
			u.changeFlags(flag, ejectedFlags) // the same problem, with a more exact reason
			return false
		}
		if own {
			u.ejection.count = u.ejectionCountLocked(now) + 1
			if flag == flagEjectedUnreachable {
				u.unreachableEjections.Add(1)
			} else {
				u.failingEjections.Add(1)
			}
		}
		u.ejection.failureConfirmed = false
		u.ejectedUntil.Store(now + int64(d))
		u.changeFlags(flag, ejectedFlags|flagSlowStart)
		u.failureRecord.And(failureRecordFlags)
		for _, c := range u.checks {
			if c != nil {
				c.goodInARow = 0
			}
		}
		return true
	})
}

// nextEjectionDuration returns how long the next ejection for failures lasts.
func (u *Upstream) nextEjectionDuration(now int64) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	return min(time.Duration(u.ejectionCountLocked(now)+1)*ejectStep, ejectMax)
}

// ejectionCountLocked returns the number of earlier ejections that still count.
func (u *Upstream) ejectionCountLocked(now int64) int {
	if u.ejection.count == 0 {
		return 0
	}
	return max(0, u.ejection.count-int((now-u.ejection.lastEndedAt)/int64(ejectionDecay)))
}

// confirmFailure records that the member really failed.
func (u *Upstream) confirmFailure() {
	u.mu.Lock()
	u.ejection.failureConfirmed = true
	u.mu.Unlock()
}

// unejectUnlessByOperator ends an ejection early, unless an operator made it.
// If nothing has confirmed the ejection, it was a false alarm, and the member
// needs no slow start.
func (u *Upstream) unejectUnlessByOperator(now int64, slowStart time.Duration, reason string) {
	u.changeState(now, reason, 0, func() bool {
		if n := u.flags.Load() & ejectedFlags; n == 0 || n == flagEjectedByOperator {
			return false
		}
		if !u.ejection.failureConfirmed {
			slowStart = 0
		}
		u.endEjectionLocked(now, slowStart)
		return true
	})
}

// endEjectionLocked ends the ejection of a member and begins its slow start.
func (u *Upstream) endEjectionLocked(now int64, slowStart time.Duration) {
	u.ejection.lastEndedAt = now
	u.failureRecord.And(failureRecordFlags)
	for _, c := range u.checks {
		if c != nil {
			c.failingEndpoint = nil
		}
	}
	u.ejectedUntil.Store(0)
	u.changeFlags(0, ejectedFlags)
	u.beginSlowStartLocked(now, slowStart)
}

// isEjectionOver reports whether the member is ejected, and must return. Only an operator can choose more than ejectMax, so
// otherwise the clock was set back.
func (u *Upstream) isEjectionOver(now int64) bool {
	flags := u.flags.Load() & ejectedFlags
	left := u.ejectedUntil.Load() - now
	return flags != 0 && (left <= 0 || flags != flagEjectedByOperator && left > int64(ejectMax)+setBackMin)
}

// endExpiredStates ends ejections and waits whose time is over. Picks do this
// only for members that they look at.
func (u *Upstream) endExpiredStates(now int64) {
	if u.isEjectionOver(now) {
		u.changeState(now, "its ejection has expired", 0, func() bool {
			if !u.isEjectionOver(now) {
				return false
			}
			u.endEjectionLocked(now, u.ejection.slowStart)
			return true
		})
	}
	if u.flags.Load()&notCheckedFlags != 0 && u.firstCheckBy.Load() <= now {
		u.changeState(now, "its first health check takes too long; using it without a result", 0, func() bool {
			if u.flags.Load()&notCheckedFlags == 0 || u.firstCheckBy.Load() > now {
				return false
			}
			u.changeFlags(0, notCheckedFlags)
			u.startServiceLocked(now)
			return true
		})
	}
}

// startServiceLocked starts to use a new member. It begins with slow start,
// unless all members of the domain are new, too.
func (u *Upstream) startServiceLocked(now int64) {
	if u.ejection.domainAgeAtJoin > 0 && u.ejection.domainAgeAtJoin >= u.ejection.slowStart {
		u.beginSlowStartLocked(now, u.ejection.slowStart)
	}
	u.ejection.domainAgeAtJoin = 0
	u.startingUntil.Store(0)
}

// stateLocked returns the state for Status. A member is down if all its checked
// sub-domains are.
func (u *Upstream) stateLocked() string {
	n := u.flags.Load()
	down := (n&checkNoResponseFlags)/flagCheckNoResponse | (n&checkFailedFlags)/flagCheckFailed
	switch {
	case n&drainFlags != 0:
		return StateDraining
	case n&flagEjectedByOperator != 0:
		return StateEjected
	case down != 0 && bits.OnesCount64(down) >= u.checkedSubDomainsLocked():
		return StateDown
	case n&ejectedFlags != 0:
		return StateEjected
	case n&notCheckedFlags != 0:
		return StateChecking
	case n&flagSuspect != 0:
		return StateSuspect
	}
	return StateUp
}

// checkedSubDomainsLocked returns the number of sub-domains with health checks.
func (u *Upstream) checkedSubDomainsLocked() int {
	n := 0
	for _, c := range u.checks {
		if c != nil {
			n++
		}
	}
	return n
}

func failuresInARow(n int, last string) string {
	return strconv.Itoa(n) + " failures in a row, the last: " + last
}
