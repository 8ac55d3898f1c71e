package balancer

import "time"

// The states of a member, in order: if several apply, the first one counts.
const (
	StateDraining = "draining" // gets no new sessions: announced by the member, or set by an operator
	StateEjected  = "ejected"  // not used for a time: because of failures, a peer's report, or an operator
	StateDown     = "down"     // not used until its health checks pass
	StateChecking = "checking" // new; the first health check is not complete
	StateSuspect  = "suspect"  // gossip lost it; used only if no healthy member is available
	StateUp       = "up"
	StateLost     = "lost" // failed and is not in the list of members any more; only operators see it
)

// MemberStatus is the state of a member, for operators.
type MemberStatus struct {
	Member          Member
	State           string    // one of State*
	Reason          string    // reason of the last change, for operators; empty: there was none
	Since           time.Time // when State last changed
	InFlight        int64
	Requests        uint64
	Failures        uint64    // failed attempts
	Ejections       Ejections // by this load balancer, because of failures
	EjectedUntil    time.Time // zero: not ejected
	EjectedByPeer   bool      // a peer reported the ejection
	Drained         bool      // set by an operator
	Weight          int       // weight in use
	SlowStartFactor float64   // share of its weight; below 1 during slow start
	Latency         time.Duration
	Capacity        int64 // requests that it can handle at the same time; 0: not known
	Checks          []CheckStatus
}

// Ejections counts the ejections of a member by reason.
type Ejections struct {
	Unreachable uint64 // no connection was possible
	Failing     uint64 // requests failed
}

// Status returns the state of the member at now (Unix nanoseconds).
func (u *Upstream) Status(now int64) MemberStatus {
	u.endExpiredStates(now)
	n := u.flags.Load()
	s := MemberStatus{Member: *u.Member(), InFlight: u.InFlight(), Requests: u.Requests(), Failures: u.failedAttempts.Load(),
		Ejections: Ejections{u.unreachableEjections.Load(), u.failingEjections.Load()}, Drained: n&flagDrainedByOperator != 0, EjectedByPeer: n&flagEjectedByPeer != 0,
		Weight: u.Weight(), SlowStartFactor: 1, Latency: time.Duration(u.latency.at(now, latencyDecay)), Capacity: u.places.Status(now).Size()}
	if n&flagSlowStart != 0 {
		s.SlowStartFactor = u.slowStartShare(now)
	}
	if n&ejectedFlags != 0 {
		s.EjectedUntil = time.Unix(0, u.ejectedUntil.Load())
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	s.State = u.stateLocked()
	s.Reason = u.ejection.reasons[s.State]
	if u.ejection.stateSince != 0 {
		s.Since = time.Unix(0, u.ejection.stateSince)
	}
	for _, c := range u.checks {
		if c != nil {
			s.Checks = append(s.Checks, c.status)
		}
	}
	return s
}

// HealthyMembers returns the number of members without problems at now (Unix
// nanoseconds).
func (c *Cluster) HealthyMembers(now int64) int {
	n := 0
	for _, u := range c.Upstreams {
		u.endExpiredStates(now)
		// Most members have no flag, and the mask needs their lock.
		if flags := u.flags.Load() &^ (flagSlowStart | flagFailedRecently | flagBackup); flags == 0 || flags&u.subDomainMask(c.Config.Key.SubDomain) == 0 {
			n++
		}
	}
	return n
}

// IsFailing reports whether a member is down or ejected for this cluster, also while it drains.
func (c *Cluster) IsFailing(u *Upstream) bool {
	flags := u.flags.Load() & (checkNoResponseFlags | checkFailedFlags | ejectedFlags)
	return flags != 0 && flags&u.subDomainMask(c.Config.Key.SubDomain) != 0
}

// IsClosed reports whether all members were taken out on purpose. Then it is no fault that requests find none.
func (c *Cluster) IsClosed() bool {
	for _, u := range c.Upstreams {
		if u.flags.Load()&(drainFlags|flagEjectedByOperator) == 0 {
			return false
		}
	}
	return len(c.Upstreams) > 0
}
