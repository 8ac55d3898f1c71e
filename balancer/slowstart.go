package balancer

import "time"

// slowStartShareMin is the share of its weight that a member gets at the
// beginning of slow start (Envoy's default).
const slowStartShareMin = 0.1

// beginSlowStartLocked begins the slow start of the member. The caller holds
// u.mu.
func (u *Upstream) beginSlowStartLocked(now int64, d time.Duration) {
	if d <= 0 {
		return
	}
	u.slowStartFrom.Store(now)
	u.slowStartFor.Store(int64(d))
	u.changeFlags(flagSlowStart, 0)
}

// continueSlowStart lets a new upstream go on where the same machine was under its former ID. One that was out of
// service begins anew.
func (u *Upstream) continueSlowStart(former *Upstream) {
	former.mu.Lock()
	defer former.mu.Unlock()
	flags := former.flags.Load()
	if flags&(ejectedFlags|checkNoResponseFlags|checkFailedFlags) != 0 {
		return
	}
	u.ejection.domainAgeAtJoin = former.ejection.domainAgeAtJoin
	if flags&flagSlowStart != 0 { // no other goroutine has u yet
		u.beginSlowStartLocked(former.slowStartFrom.Load(), time.Duration(former.slowStartFor.Load()))
	}
}

// slowStartShare returns the share of its weight that a member in slow start
// gets. It grows evenly from slowStartShareMin to 1.
func (u *Upstream) slowStartShare(now int64) float64 {
	age, d := now-u.slowStartFrom.Load(), u.slowStartFor.Load()
	if age < -setBackMin { // the flag stays, because now can also be that of a request that has waited
		return 1
	}
	if age >= d {
		u.changeFlags(0, flagSlowStart)
		return 1
	}
	return max(float64(age)/float64(d), slowStartShareMin)
}

const (
	// recentFailureDecay is the time in which the load of past failures falls to
	// 1/e.
	recentFailureDecay = time.Second
	// recentFailuresMax is the largest load of past failures.
	recentFailuresMax = 1 << 12
)

// addRecentFailure makes a failure count as a request in flight for about a
// second. Otherwise a member that fails fast would attract all requests,
// because it has few in flight.
func (u *Upstream) addRecentFailure(now int64) {
	u.recentFailures.update(now, recentFailureDecay, func(last, left float64) float64 {
		return min(last*left+1, recentFailuresMax)
	})
	if u.flags.Load()&flagFailedRecently == 0 {
		u.changeFlags(flagFailedRecently, 0)
	}
}

// recentFailureLoad returns the number of requests that recent failures count
// as.
func (u *Upstream) recentFailureLoad(now int64) float64 {
	load := u.recentFailures.at(now, recentFailureDecay)
	if load < 0.01 {
		u.changeFlags(0, flagFailedRecently)
		return 0
	}
	return load
}
