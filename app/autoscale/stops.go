package autoscale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// idleBeforeStop is how long a draining member must be idle before it is
// stopped. A request that was assigned to it just before is counted by then.
const idleBeforeStop = time.Second

// unconfirmedStopMax is how long a stop of what is no member is repeated, if the driver neither confirms nor refuses it.
const unconfirmedStopMax = 24 * time.Hour

// drainMembersLocked starts to drain n members.
func (s *Scaler) drainMembersLocked(c *cluster, now time.Time, n int) {
	above := c.input.Ready + c.booting() - c.settings.Max
	switch {
	case c.scaleDownBlocked != "" && c.saved.ManualSize == nil:
		s.recordDecisionOnceLocked(c, newResult(decisionKeep, "keep"), c.scaleDownBlocked)
		return
	case c.booting() > 0 && above <= 0:
		s.recordDecisionOnceLocked(c, newResult(decisionKeep, "keep"), fmt.Sprintf("%d members are starting", c.booting()))
		return
	}
	candidates, why := c.scaleDownCandidates(), "there is no member that can be stopped"
	if len(candidates) > 0 {
		why = "other sub-domains use its members"
	}
	candidates = slices.DeleteFunc(candidates, func(m MemberLoad) bool { return s.isUsedElsewhereLocked(c, m.ID) })
	if len(candidates) == 0 {
		s.recordDecisionOnceLocked(c, newResult(decisionKeep, "keep"), why)
		return
	}
	if !s.mayDrainLocked(c, now) {
		return
	}
	for _, m := range candidates {
		if n == 0 || s.isUsedElsewhereLocked(c, m.ID) {
			continue
		}
		n--
		why := fmt.Sprintf("it has the fewest requests (%d)", m.InFlight)
		if !m.HasCookies {
			why += fmt.Sprintf(" and sessions (%d)", m.Sessions)
		}
		if c.reason() != "" {
			why = c.reason() + "; " + why
		}
		if s.drainMemberLocked(c, now, &m, why) {
			c.input.Ready--
			c.spare--
			for _, other := range s.sharingLocked(c, m.ID) { // it sees the drain at the next tick, and takes no step down of its own till then
				other.spare--
				other.recommendation.WantedMembers = max(other.recommendation.WantedMembers, other.input.currentMembers())
			}
		}
	}
	s.publishStateLocked()
}

// sharingLocked returns the other sub-domains that have a member of c, and would start a new one if they lacked it.
func (s *Scaler) sharingLocked(c *cluster, member string) (list []*cluster) {
	for key, other := range s.clusters {
		if other != c && key.Domain == c.key.Domain && other.canOrder() && other.findMember(member) != nil {
			list = append(list, other)
		}
	}
	return list
}

// isUsedElsewhereLocked reports whether c must leave a member to another of its sub-domains.
func (s *Scaler) isUsedElsewhereLocked(c *cluster, member string) bool {
	return c.saved.ManualSize == nil && slices.ContainsFunc(s.sharingLocked(c, member), func(other *cluster) bool { return other.spare <= 0 })
}

func (s *Scaler) drainMemberLocked(c *cluster, now time.Time, m *MemberLoad, why string) bool {
	if err := s.fleet.Drain(c.key, m.ID, true); err != nil {
		s.recordDecisionOnceLocked(c, newResult(decisionKeep, "keep"), err.Error())
		return false
	}
	c.saved.Stops = append(c.saved.Stops, &PendingStop{Member: m.ID, Host: m.Host, DrainingSince: now,
		Deadline: now.Add(c.settings.DrainTimeout)})
	c.input.Stopping++
	c.lastLogged = ""
	s.recordDecisionLocked(c, newResult(decisionDrain, "drain %s", m.ID), why, "", zerolog.InfoLevel)
	return true
}

// drainLostMembersLocked starts to stop lost members when others have replaced
// them, or when the maximum leaves no room for others. At least one other
// member must work: otherwise the problem may be this load balancer.
func (s *Scaler) drainLostMembersLocked(c *cluster, now time.Time, want int) {
	if len(c.lost) == 0 || c.scaleDownBlocked != "" || c.saved.Paused != "" || c.input.Ready == 0 {
		return
	}
	if c.input.Ready < want && c.totalMembers() < c.settings.Max {
		return
	}
	for _, id := range slices.Clone(c.lost) {
		m := c.findMember(id)
		if m == nil || !c.stoppable(m) || !s.mayDrainLocked(c, now) {
			continue
		}
		why := fmt.Sprintf("it has been %s for %s", m.State, now.Sub(c.unavailable[id]).Round(time.Second))
		if s.drainMemberLocked(c, now, m, why) {
			c.saved.Stops[len(c.saved.Stops)-1].Lost = true
			c.lost = slices.DeleteFunc(c.lost, func(l string) bool { return l == id })
			s.publishStateLocked()
		}
	}
}

// followStopsLocked stops members that have drained, and removes the records of
// members that are gone.
func (s *Scaler) followStopsLocked(c *cluster, now time.Time) {
	for _, st := range slices.Clone(c.saved.Stops) {
		m, atPeers := c.findMember(st.Member), c.drainingAtPeers[c.key.Domain+"/"+st.Member]
		if !st.HasLeft && !st.Confirmed && m == nil && st.Member != "" && st.Order != nil && s.fleetProblem == "" {
			st.HasLeft = true
			s.publishStateLocked()
		}
		switch {
		case st.callInProgress:
		case st.HasLeft && m != nil: // a new member has its ID
			s.finishStopLocked(c, st)
			c.input.Ready++
		case st.Confirmed && m == nil:
			s.finishStopLocked(c, st)
		case st.Confirmed && now.Sub(st.OrderedAt) > c.settings.StartupDelay:
			s.retryStopLocked(c, now, st)
		case st.Confirmed:
		case st.Member == "" && s.fleetProblem != "": // more of its members may have joined
		case c.isUndrained(st):
			s.keepUndrainedLocked(c, now, st)
		case st.Order != nil && m != nil && !m.IsFailing && st.Tries >= stopTriesMax && c.lacksMembers():
			s.keepMemberLocked(c, st, fmt.Sprintf("it is needed again, and %d attempts to stop it were not confirmed", st.Tries), now)
			c.input.Ready++
			s.publishStateLocked()
		case st.Order != nil:
			if !now.Before(st.retryAt) && c.callsInProgress < driverCallsMax {
				s.sendStopLocked(c, st)
			}
		case m == nil:
			if s.fleetProblem == "" {
				s.orderStopLocked(c, now, st, "it is no longer in the list of members")
			}
		case m.State != balancer.StateDraining: // it was unknown when this process became the leader
			if s.fleet.Drain(c.key, st.Member, true) == nil && !slices.Contains(c.lost, m.ID) {
				c.input.Ready-- // or another one would drain too
			}
		case c.scaleDownBlocked != "" && c.saved.ManualSize == nil && !st.Lost:
			if c.input.Ready > 0 && !m.IsFailing && !slices.ContainsFunc(c.members, func(m MemberLoad) bool { return m.State == balancer.StateUp }) {
				s.keepMemberLocked(c, st, "no other member is up", now)
				s.publishStateLocked()
			}
		case c.canReturn(st) && c.lacksMembers(): // addMembersLocked uses it again, also if its time is over
		case !now.Before(st.Deadline):
			sessions := fmt.Sprint(m.Sessions)
			if m.HasCookies {
				sessions = "any remaining"
			}
			s.orderStopLocked(c, now, st, fmt.Sprintf("the drain time of %s is over; %d requests and %s sessions are cut off", c.settings.DrainTimeout, m.InFlight+atPeers, sessions))
		case m.InFlight+atPeers == 0 && m.Sessions == 0 && now.Sub(st.DrainingSince) >= idleBeforeStop+c.reportAge:
			s.orderStopLocked(c, now, st, "it is idle")
		}
	}
}

// canReturn reports whether the member of a stop would serve again.
func (c *cluster) canReturn(st *PendingStop) bool {
	m := c.findMember(st.Member)
	return st.Order == nil && !st.Lost && m != nil && !m.IsFailing
}

// isUndrained reports whether an operator has ended the drain for a stop.
func (c *cluster) isUndrained(st *PendingStop) bool {
	m := c.findMember(st.Member)
	return m != nil && m.State != balancer.StateDraining
}

func (s *Scaler) keepUndrainedLocked(c *cluster, now time.Time, st *PendingStop) {
	s.keepMemberLocked(c, st, "an operator has ended its drain", now.Add(backoffMax))
	s.publishStateLocked()
}

func (s *Scaler) orderStopLocked(c *cluster, now time.Time, st *PendingStop, why string) {
	if c.callsInProgress >= driverCallsMax {
		return
	}
	o := driver.NewOrder(c.key, driver.ActionStop, c.nextSequence(now))
	o.Member, o.Host = st.Member, st.Host
	st.Order, st.OrderedAt = &o, now
	s.counts.StopsOrdered++
	s.recordDecisionLocked(c, newResult(decisionStop, "stop %s", st.Member), why, o.ID, zerolog.InfoLevel)
	s.sendStopLocked(c, st)
}

func (s *Scaler) sendStopLocked(c *cluster, st *PendingStop) {
	st.callInProgress = true
	st.Tries++
	s.isStateChanged = true
	order, d := *st.Order, c.driver
	order.IsRepeat = st.Tries > 1
	order.HasJoined = func(member string) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return st.Order != nil && slices.Contains(st.Order.Joined, member) // see spareLateMembers
	}
	s.queueDriverCallLocked(c, func(ctx context.Context) {
		err := driver.ErrUnconfirmed
		defer func() { s.handleStopResult(c, order.ID, err) }()
		s.coordinator.AwaitPeers(orderSyncTimeout)
		err = d.Stop(ctx, order)
	})
}

// handleStopResult processes the driver's response to a stop order.
func (s *Scaler) handleStopResult(c *cluster, id string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(c.saved.Stops, func(st *PendingStop) bool { return st.Order != nil && st.Order.ID == id })
	if i < 0 {
		return
	}
	st, now := c.saved.Stops[i], s.now()
	st.callInProgress = false
	switch {
	case err == nil:
		st.Confirmed = true
		if st.Member == "" || c.findMember(st.Member) == nil {
			s.finishStopLocked(c, st)
		}
	case errors.Is(err, driver.ErrNotStartedByDriver):
		s.keepMemberLocked(c, st, err.Error(), time.Time{})
	case errors.Is(err, driver.ErrNotNow) && st.Member != "":
		c.stopCheck.at = time.Time{}
		s.keepMemberLocked(c, st, err.Error(), now)
	case errors.Is(err, driver.ErrNotNow): // the rest of a failed start serves nobody, so it can wait
		st.Tries, st.retryAt = 0, now.Add(backoffFirst)
	default:
		s.recordDecisionLocked(c, newResult(decisionStopFailed, "stop failed"), err.Error(), id, zerolog.WarnLevel)
		st.retryAt = now.Add(min(resendPauseMin<<min(st.Tries-1, 10), backoffMax))
		// A stop that is not confirmed can be under way, so no other member may go in its place.
		isVisible := st.Member != "" && c.findMember(st.Member) != nil
		if !errors.Is(err, driver.ErrUnconfirmed) {
			st.failures++
		}
		if isVisible && st.failures >= stopTriesMax {
			s.keepMemberLocked(c, st, fmt.Sprintf("%d attempts to stop it failed; last error: %s", st.Tries, err), time.Time{})
		} else if !isVisible && (st.failures >= 2*stopTriesMax || now.Sub(st.OrderedAt) > unconfirmedStopMax) {
			s.removeStopLocked(c, st)
			s.recordDecisionLocked(c, newResult(decisionStopFailed, "stop failed"), fmt.Sprintf("Jetway gives up after %d attempts, so a machine can go on running", st.Tries), id, zerolog.WarnLevel)
		}
	}
	s.publishStateLocked()
}

// retryStopLocked stops a member again that still runs although the driver has
// confirmed the stop.
func (s *Scaler) retryStopLocked(c *cluster, now time.Time, st *PendingStop) {
	if d, ok := c.driver.(driver.Shrinker); ok {
		s.followShrinkLocked(c, d, st)
		return
	}
	if c.isUndrained(st) {
		s.keepUndrainedLocked(c, now, st)
		return
	}
	if st.Tries >= stopTriesMax {
		s.keepMemberLocked(c, st, "it still runs although the driver has confirmed the stop", time.Time{})
		return
	}
	st.Confirmed = false
	s.orderStopLocked(c, now, st, "it still runs although the driver has confirmed the stop")
}

// finishStopLocked removes the record of a member that is gone.
func (s *Scaler) finishStopLocked(c *cluster, st *PendingStop) {
	what := newResult(decisionStopped, "stopped %s", st.Member)
	if st.Member == "" {
		what = newResult(decisionRestStopped, "stopped the rest of %s", st.Order.FailedStart)
	} else {
		s.fleet.Drain(c.key, st.Member, false)
		for _, start := range c.saved.Starts { // it can wake the same member again
			start.OtherMembers = slices.DeleteFunc(start.OtherMembers, func(id string) bool { return id == st.Member })
		}
	}
	s.removeStopLocked(c, st)
	s.recordDecisionLocked(c, what, fmt.Sprintf("took %s in total", s.now().Sub(st.DrainingSince).Round(100*time.Millisecond)), st.Order.ID, zerolog.InfoLevel)
	s.publishStateLocked()
}

// keepMemberLocked uses a member again that cannot or must not be stopped. It is not stopped before
// again; zero: never.
func (s *Scaler) keepMemberLocked(c *cluster, st *PendingStop, why string, again time.Time) {
	if st.Member != "" {
		s.fleet.Drain(c.key, st.Member, false)
		maps.DeleteFunc(c.unstoppable, func(_ string, at time.Time) bool { return !at.IsZero() && c.input.Now.After(at) })
		if len(c.unstoppable) < unstoppableMax {
			c.unstoppable[st.Member] = again
		}
	}
	s.removeStopLocked(c, st)
	s.recordDecisionLocked(c, newResult(decisionKeep, "keep %s", st.Member), why, cmp.Or(st.Order, &driver.Order{}).ID, zerolog.WarnLevel)
}

func (s *Scaler) removeStopLocked(c *cluster, st *PendingStop) {
	c.saved.Stops = slices.DeleteFunc(c.saved.Stops, func(o *PendingStop) bool { return o == st })
}
