package autoscale

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/autoscale/driver"
)

const (
	// backoffFirst is the pause after a failed start. It doubles with each
	// failure in a row, up to backoffMax.
	backoffFirst = 10 * time.Second
	backoffMax   = 5 * time.Minute
	// failedStartsMax is the number of failed starts in a row after which scaling
	// is paused until an operator resumes it.
	failedStartsMax = 5
	// resendPauseMin is the pause before an unconfirmed order is sent again. It
	// doubles each time.
	resendPauseMin = 2 * time.Second
	// listEvery is how often to list the instances while members are starting.
	// If the list is complete, it shows early that an instance has ended.
	listEvery    = 5 * time.Second
	stopTriesMax = 3
)

// giveOrdersLocked gives orders that bring a cluster closer to its wanted size.
// room is how many more members all clusters together may have.
func (s *Scaler) giveOrdersLocked(c *cluster, now time.Time, room *int) {
	if c.limit = ""; !c.canOrder() {
		s.recordDryRunLocked(c)
		return
	}
	if !c.instancesListed {
		s.listInstancesLocked(c, now)
		return
	}
	s.giveUpLateStartsLocked(c, now)
	s.resendStartsLocked(c, now)
	s.followStopsLocked(c, now)
	if len(c.saved.Starts) > 0 && c.listComplete && !now.Before(c.nextListAt) {
		s.listInstancesLocked(c, now)
	}
	want, current := c.wantedMembers(), c.input.Ready+c.booting()
	switch {
	case c.isPaused():
		if want != current {
			s.recordDecisionOnceLocked(c, newResult(decisionStillPaused, "paused"), c.saved.Paused)
		}
	case want > current:
		s.addMembersLocked(c, now, want-current, room)
	case want < current:
		s.drainMembersLocked(c, now, current-want)
	case len(c.lost) == 0:
		c.lastLogged = ""
	}
	s.drainLostMembersLocked(c, now, want)
}

// recordDryRunLocked logs what giveOrdersLocked would do.
func (s *Scaler) recordDryRunLocked(c *cluster) {
	switch want, current := c.wantedMembers(), c.input.Ready; {
	case want > current:
		s.recordDecisionOnceLocked(c, newResult(decisionDryRun, "dry run: would start %d", want-current), c.reason())
	case want < current:
		s.recordDecisionOnceLocked(c, newResult(decisionDryRun, "dry run: would stop %d", current-want), c.reason())
	default:
		c.lastLogged = ""
	}
}

// addMembersLocked adds n members. It first uses members again that are still
// draining, and orders the rest.
func (s *Scaler) addMembersLocked(c *cluster, now time.Time, n int, room *int) {
	free := c.settings.Max - c.totalMembers()
	for _, st := range slices.Clone(c.saved.Stops) {
		if n > 0 && c.canReturn(st) {
			s.fleet.Drain(c.key, st.Member, false)
			s.removeStopLocked(c, st)
			s.recordDecisionLocked(c, newResult(decisionKeep, "keep %s", st.Member), "it is needed again", "", zerolog.InfoLevel)
			s.publishStateLocked()
			n--
			free--
		}
	}
	allowed := min(n, *room, free)
	switch {
	case n <= 0:
		return
	case free <= 0:
		c.limit = fmt.Sprintf("%d unavailable members count towards max_app_instances", c.countUnavailable())
		s.recordDecisionOnceLocked(c, newResult(decisionLimited, "limited"), c.limit)
		return
	case now.Before(c.saved.RetryAt):
		s.recordDecisionOnceLocked(c, newResult(decisionWait, "wait"), fmt.Sprintf("%d starts failed in a row; next attempt at %s", c.saved.Failures, c.saved.RetryAt.Format(time.TimeOnly)))
		return
	case allowed <= 0:
		c.limit = fmt.Sprintf("all clusters together have reached autoscale.max_members (%d)", s.cfg.MaxMembers)
		s.recordDecisionOnceLocked(c, newResult(decisionLimited, "limited"), c.limit)
		return
	case c.callsInProgress >= driverCallsMax:
		s.recordDecisionOnceLocked(c, newResult(decisionWait, "wait"), fmt.Sprintf("%d calls of the driver are in progress", c.callsInProgress))
		return
	}
	*room -= allowed
	st := &PendingStart{Order: driver.NewOrder(c.key, driver.ActionStart, c.nextSequence(now)), OrderedAt: now, OtherMembers: memberIDs(c.members), retryAt: now}
	st.Order.Count = allowed
	for _, other := range c.saved.Starts {
		for _, id := range other.Joined {
			if !slices.Contains(st.OtherMembers, id) {
				st.OtherMembers = append(st.OtherMembers, id)
			}
		}
	}
	c.saved.Starts = append(c.saved.Starts, st)
	s.counts.StartsOrdered += uint64(allowed)
	c.lastLogged = ""
	s.recordDecisionLocked(c, newResult(decisionStart, "start %d", allowed), c.reason(), st.Order.ID, zerolog.InfoLevel)
	s.sendStartLocked(c, st, false)
}

// nextSequence returns the number of the next order. It grows, and is made of the time and of random bits,
// because two leaders can give orders during a partition. It stays below 2^53, so that every reader of JSON gets it right.
func (c *cluster) nextSequence(now time.Time) uint64 {
	const randomBits = 15
	c.saved.LastOrderSequence = max(c.saved.LastOrderSequence>>randomBits+1, uint64(now.UnixMilli()/16))<<randomBits | rand.Uint64N(1<<randomBits)
	return c.saved.LastOrderSequence
}

// sendStartLocked sends a start order to the driver, for the first time or
// again.
func (s *Scaler) sendStartLocked(c *cluster, st *PendingStart, isRepeat bool) {
	st.callInProgress = true
	st.tries++
	s.isStateChanged = true
	order, d := st.Order, c.driver
	order.MembersMax, order.IsRepeat = c.settings.Max+len(c.saved.Stops), isRepeat
	s.queueDriverCallLocked(c, func(ctx context.Context) {
		named, err := []string(nil), driver.ErrUnconfirmed // the result if the driver panics
		defer func() { s.handleStartResult(c, order.ID, named, err) }()
		s.coordinator.AwaitPeers(orderSyncTimeout)
		named, err = d.Start(ctx, order)
	})
}

// handleStartResult processes the driver's response to a start order.
func (s *Scaler) handleStartResult(c *cluster, id string, named []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(c.saved.Starts, func(st *PendingStart) bool { return st.Order.ID == id })
	if i < 0 {
		return // another load balancer has taken over, with other open orders
	}
	st, now := c.saved.Starts[i], s.now()
	st.callInProgress = false
	switch {
	case err == nil:
		st.Confirmed = true
		if len(named) > 0 {
			st.Order.Members = named[:min(len(named), st.Order.Count)]
			st.Order.Count = len(st.Order.Members) // the driver has started only these
		}
		s.recordJoinedLocked(c)
	case errors.Is(err, driver.ErrUnconfirmed):
		st.retryAt = now.Add(min(resendPauseMin<<min(st.tries-1, 10), backoffMax))
		s.recordDecisionLocked(c, newResult(decisionStartUnconfirmed, "start not confirmed"), err.Error(), id, zerolog.WarnLevel)
	default:
		c.saved.Starts = slices.Delete(c.saved.Starts, i, i+1)
		s.recordStartFailureLocked(c, st, st.Order.Count, fmt.Sprintf("the driver failed: %s", err))
	}
	s.publishStateLocked()
}

// recordStartFailureLocked records a start that failed for n of its members.
// Starts that were open at the same time usually fail for the same reason, so
// they count as one failure.
func (s *Scaler) recordStartFailureLocked(c *cluster, st *PendingStart, n int, why string) {
	s.counts.StartsFailed += uint64(n)
	now, order := s.now(), st.Order.ID
	if st.OrderedAt.After(c.saved.FailedAt) {
		c.saved.Failures++
		c.saved.FailedAt = now
		c.saved.RetryAt = now.Add(min(backoffFirst<<min(c.saved.Failures-1, 10), backoffMax))
	}
	if c.saved.Failures < failedStartsMax || c.saved.Paused != "" {
		s.recordDecisionLocked(c, newResult(decisionStartFailed, "start failed"), why, order, zerolog.WarnLevel)
		return
	}
	c.saved.Paused = fmt.Sprintf("%d starts failed in a row; last error: %s", c.saved.Failures, why)
	c.saved.Alarm = true
	s.recordDecisionLocked(c, newResult(decisionPauseStarted, "pause"), c.saved.Paused+"; solve the problem, then run \"jetway scale DOMAIN --release\"", order, zerolog.ErrorLevel)
}

// recordJoinedLocked assigns new members to their starts and records the
// complete ones.
func (s *Scaler) recordJoinedLocked(c *cluster) {
	complete, changed := c.assignJoined()
	for _, st := range complete {
		c.saved.Failures, c.saved.FailedAt, c.saved.RetryAt = 0, time.Time{}, time.Time{}
		s.recordDecisionLocked(c, newResult(decisionJoined, "joined %d", st.Order.Count), fmt.Sprintf("%s after the order", s.now().Sub(st.OrderedAt).Round(100*time.Millisecond)),
			st.Order.ID, zerolog.InfoLevel)
	}
	if changed && s.leader {
		s.publishStateLocked()
	}
}

// giveUpLateStartsLocked gives up starts that are not complete after
// startup_delay. The driver must stop the rest of them.
func (s *Scaler) giveUpLateStartsLocked(c *cluster, now time.Time) {
	if s.fleetProblem != "" {
		return // the members may have joined, but cannot be seen
	}
	for _, st := range slices.Clone(c.saved.Starts) {
		if now.Sub(st.OrderedAt) > c.settings.StartupDelay && !st.callInProgress {
			s.giveUpStartLocked(c, now, st, fmt.Sprintf("%d of %d did not join within %s", st.missing(), st.Order.Count, c.settings.StartupDelay))
		}
	}
}

func (s *Scaler) giveUpStartLocked(c *cluster, now time.Time, st *PendingStart, why string) {
	c.saved.Starts = slices.DeleteFunc(c.saved.Starts, func(o *PendingStart) bool { return o == st })
	o := driver.NewOrder(c.key, driver.ActionStop, c.nextSequence(now))
	o.FailedStart, o.Count, o.Members, o.Joined = st.Order.ID, st.missing(), st.Order.Members, slices.Clone(st.Joined)
	for _, m := range c.members { // a member that counts towards another start can belong to this one
		if !m.Static && !slices.Contains(st.Joined, m.ID) && (len(o.Members) == 0 || slices.Contains(o.Members, m.ID)) {
			o.Joined = append(o.Joined, m.ID)
		}
	}
	stop := &PendingStop{DrainingSince: now, Deadline: now, Order: &o, OrderedAt: now}
	c.saved.Stops = append(c.saved.Stops, stop)
	s.recordStartFailureLocked(c, st, st.missing(), why)
	s.sendStopLocked(c, stop)
}

// resendStartsLocked sends unconfirmed start orders again, including those of
// the previous process.
func (s *Scaler) resendStartsLocked(c *cluster, now time.Time) {
	for _, st := range c.saved.Starts {
		if !st.Confirmed && !st.callInProgress && !now.Before(st.retryAt) && c.callsInProgress < driverCallsMax {
			s.recordDecisionLocked(c, newResult(decisionStart, "start %d again", st.Order.Count), "the driver did not confirm the order; sending it again with the same id", st.Order.ID, zerolog.InfoLevel)
			s.sendStartLocked(c, st, true)
		}
	}
}

// listInstancesLocked asks the driver for the list of its instances.
func (s *Scaler) listInstancesLocked(c *cluster, now time.Time) {
	if c.listInProgress || now.Before(c.nextListAt) || c.callsInProgress >= driverCallsMax {
		return
	}
	c.listInProgress, c.nextListAt = true, now.Add(listEvery)
	key, d := c.key, c.driver
	confirmed := map[string]bool{}
	for _, st := range c.saved.Starts {
		confirmed[st.Order.ID] = st.Confirmed && !st.callInProgress
	}
	s.queueDriverCallLocked(c, func(ctx context.Context) {
		listing, err := driver.InstanceList{}, driver.ErrUnconfirmed
		defer func() { s.handleInstanceList(c, d, confirmed, listing, err) }()
		listing, err = d.List(ctx, key)
	})
}

// handleInstanceList compares the instances of the driver with the open orders. confirmed has the starts that were
// done when the list was asked for. It can lack instances of all others.
func (s *Scaler) handleInstanceList(c *cluster, d driver.Driver, confirmed map[string]bool, l driver.InstanceList, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.listInProgress = false
	if d != c.driver {
		return // the cluster has another driver now
	}
	if c.listHasFailed = err != nil && !errors.Is(err, driver.ErrNoList); c.listHasFailed {
		s.recordDecisionOnceLocked(c, newResult(decisionWait, "wait"), "the driver did not return its list of instances: "+err.Error())
		return
	}
	now := s.now()
	first := !c.instancesListed
	c.instancesListed, c.listComplete = true, l.Complete
	running := map[string]int{} // instances by order
	for _, in := range l.Instances {
		running[in.Order]++
		c.saved.LastOrderSequence = max(c.saved.LastOrderSequence, in.OrderSequence)
		if first && (in.Member == "" || c.findMember(in.Member) == nil) {
			s.adoptInstanceLocked(c, now, in)
		}
	}
	for _, st := range slices.Clone(c.saved.Starts) {
		if n := running[st.Order.ID]; n > 0 {
			st.Confirmed = true
		}
		if first {
			c.addJoinedInstances(st, l.Instances)
		}
		if l.IsCompleteFor(st.Order.ID) && confirmed[st.Order.ID] && running[st.Order.ID] < st.Order.Count {
			s.giveUpStartLocked(c, now, st, fmt.Sprintf("only %d of %d are still running", running[st.Order.ID], st.Order.Count))
		}
	}
	if !first {
		s.startDriverCallsLocked()
		return
	}
	s.isStateChanged = true // the first lists of all clusters come together
	select {
	case s.actNow <- struct{}{}:
	default:
	}
}

// addJoinedInstances completes an adopted start with its members that serve. Otherwise they would be stopped as its rest.
func (c *cluster) addJoinedInstances(st *PendingStart, all []driver.Instance) {
	if len(st.Order.Members) == 0 {
		return // giveUpStartLocked spares all members
	}
	for _, in := range all {
		if in.Order == st.Order.ID && c.findMember(in.Member) != nil && !slices.Contains(st.Order.Members, in.Member) && !slices.Contains(st.Joined, in.Member) {
			st.Order.Members, st.Joined = append(st.Order.Members, in.Member), append(st.Joined, in.Member)
			st.Order.Count = max(st.Order.Count, len(st.Order.Members))
		}
	}
}

// adoptInstanceLocked adds an unknown instance as an open start order. An
// earlier process has ordered it.
func (s *Scaler) adoptInstanceLocked(c *cluster, now time.Time, in driver.Instance) {
	for _, st := range c.saved.Starts {
		if st.Order.ID != in.Order {
			continue
		}
		if in.Member != "" && !slices.Contains(st.Order.Members, in.Member) {
			st.Order.Members = append(st.Order.Members, in.Member)
			st.Order.Count = max(st.Order.Count, len(st.Order.Members))
		}
		// Members that the earlier process knew can be unknown to this one. Without this, it would start
		// others in their place.
		st.Joined = slices.DeleteFunc(st.Joined, func(id string) bool { return c.findMember(id) == nil })
		return
	}
	for _, st := range c.saved.Stops {
		if st.Member == in.Member && in.Member != "" || st.Order != nil && st.Order.FailedStart == in.Order {
			return
		}
	}
	st := &PendingStart{Order: driver.NewOrder(c.key, driver.ActionStart, in.OrderSequence), OrderedAt: now, Confirmed: true, OtherMembers: memberIDs(c.members)}
	st.Order.ID, st.Order.Count = in.Order, 1
	if in.Member != "" {
		st.Order.Members = []string{in.Member}
	}
	c.saved.Starts = append(c.saved.Starts, st)
	s.recordDecisionLocked(c, newResult(decisionAdopt, "adopt 1 running instance"), "the driver has started it, but it has not joined yet", in.Order, zerolog.InfoLevel)
}
