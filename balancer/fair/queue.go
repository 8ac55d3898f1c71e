package fair

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// floodMin is the smallest number of requests at one member that can be a flood.
	floodMin = 10
	// A tenant floods if its queue has not shrunk at so many checks in a row. They are half a wait apart.
	// Watching for 40 s in place of 7.5 s would spare a tenant whose pages have all become slow, but prolong each flood.
	floodChecks = 3
	// patience is how many seconds a request waits at most whose tenant does not flood.
	patience = 60.0
	// MovesMax is how often a request may be Movable.
	MovesMax = 3
)

// Wait queues a request after Start returned false. crowded says that the queues of the cluster are
// full. Then Wait returns false if the request is refused.
func (m *Member) Wait(r *Request, w *Waiter, crowded bool, nanos int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(nanos)
	f := m.flowOf(w.Claim)
	if crowded && f.isRefused(w.Claim) {
		return false
	}
	if now-f.waitedAt > habitTime {
		f.time, f.spent, f.ended = 0, 0, 0
	}
	if f.queued == 0 {
		f.checks, f.checkedAt, f.queuedThen = 0, now, 0
	}
	w.request, f.waitedAt, m.contestedUntil = r, now, now+habitTime
	m.add(w, f, now)
	m.waitingNow.Add(1)
	m.startWaiting(now)
	return true
}

func (f *flow) floods() bool { return f.queued > 0 && f.checks >= floodChecks }

// isRefused reports whether a request is refused if the queues are full. Each client can queue one request,
// so that one client cannot shut out the others of its tenant.
func (f *flow) isRefused(c Claim) bool {
	return f.floods() && f.lanes.of(c).classes[c.Class].byClient[c.Client] != nil && !f.lanes.of(c).isSpared(c.Class)
}

// Peek reports what Start and Wait would do with a request.
func (m *Member) Peek(c Claim, shared, crowded bool, nanos int64) (waits, refused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, f := m.advance(nanos), m.flowOf(c)
	defer m.forgetIfIdle(f)
	waits = shared && !c.Guaranteed && m.mustWait(f, c.Work, now)
	return waits, waits && crowded && f.isRefused(c)
}

// Cancel removes a request from the queue. It returns false if the request is not there any more.
func (m *Member) Cancel(w *Waiter) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if w.flow == nil {
		return false
	}
	m.waitingNow.Add(-1)
	m.forgetIfIdle(m.remove(w))
	return true
}

// finish ends the wait of a request.
func (m *Member) finish(w *Waiter, result Result, now float64) {
	f := m.remove(w)
	if m.waitingNow.Add(-1); result == Started {
		m.place(w.request, f, &w.Claim, now)
		w.request.waited = now - w.since
	}
	m.forgetIfIdle(f)
	w.Done(result)
}

// startWaiting gives free places to waiting tenants. They always have one, so that they never starve.
//
// If requests of equal length begin together, they also end together, and in between no worker becomes
// free for the others. So at a member of known size they begin evenly.
func (m *Member) startWaiting(now float64) {
	for len(m.waiting) > 0 {
		starve := m.areStarving(now)
		if !starve && m.heavy > 0 && float64(m.held)+0.5 > m.size.limit() && len(m.judged)+len(m.apart) == 0 {
			return
		}
		f := m.neediest(func(f *flow) bool {
			return (starve || m.heavy+f.held == 0 || (now >= m.nextStart || m.isMinor(f) || f.nature == idle) && m.hasRoom(f, now)) && m.mayStart(f)
		})
		if f == nil {
			return
		}
		if (m.size.known > 0 || m.size.given > 0) && !m.isMinor(f) && f.nature != idle {
			gap := 0.9 * max(f.floor.time, m.size.floor.time) / max(m.size.limit(), 1)
			m.nextStart = min(max(m.nextStart, now-max(gap, TickEvery.Seconds())), now) + gap
		}
		f.waitedAt = now
		m.finish(f.lanes.nextTurn(!m.isHeldBack(f, true)), Started, now)
	}
}

// areStarving reports whether the waiting tenants have hardly a place, while requests that seem idle count as if they had all.
func (m *Member) areStarving(now float64) bool {
	if m.size.given == 0 || !m.areIdleCommon(now) && now >= m.common.someUntil {
		return false
	}
	held := 0
	for _, f := range m.waiting {
		if held += f.held; held >= few {
			return false
		}
	}
	return true
}

// TickEvery is how often Tick must be called while requests wait.
const TickEvery = 5 * time.Millisecond

// Tick looks after the queues of the members of a cluster. Requests of a flood are refused after the time wait.
// If available members have free places, it moves requests away from the rest. Without mayWait, all queued requests begin.
func (c *Cluster) Tick(available, others []*Member, mayWait bool, wait time.Duration, nanos int64) {
	all := slices.Concat(others, available)
	for _, m := range all {
		if tenant, waits := m.waitingTenant(); waits { // it uses the cluster, although it may send nothing new
			c.note(tenant, nanos)
		}
	}
	free, shared := 0, mayWait && c.IsShared(nanos)
	for _, m := range available {
		free += m.tick(shared, wait.Seconds(), nanos)
	}
	for _, m := range others {
		if m.Waiting() > 0 && len(available) > 0 {
			m.moveStranded(nanos)
		}
		if m.Waiting() > 0 {
			m.tick(shared, wait.Seconds(), nanos)
		}
	}
	for _, m := range all {
		if free > 0 && m.Waiting() > 0 {
			free -= m.move(free, nanos)
		}
	}
}

// waitingTenant returns one of the tenants that wait.
func (m *Member) waitingTenant() (tenant int64, waits bool) {
	if m.Waiting() == 0 {
		return 0, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.waiting) == 0 {
		return 0, false
	}
	return m.waiting[0].tenant, true
}

// tick returns how many places are free, but only once for each call of tidy.
func (m *Member) tick(shared bool, wait float64, nanos int64) (free int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(nanos)
	defer m.startWaiting(now)
	if m.checkedAt == m.tidiedAt {
		return 0
	}
	if m.checkedAt = m.tidiedAt; len(m.waiting) == 0 {
		return max(int(m.size.limit())-m.held, 0)
	}
	for _, f := range slices.Clone(m.waiting) {
		m.checkFlood(f, wait, now)
		latest := now - max(patience, wait)
		result, before := Started, latest
		switch {
		case !shared || m.isWithinShare(f, f.held+f.queued, now):
			before, latest = now+1, now+1
		case f.floods():
			result, before = Refused, now-wait
		case m.size.isFull() || m.size.known > 0:
			result = Refused
		}
		for _, w := range f.lanes.waitingSince(before, latest) {
			switch {
			case result != Started || !shared || !m.isHeldBack(f, w.Claim.Work):
				m.finish(w, result, now)
			case now-w.since > max(patience, wait):
				m.finish(w, Refused, now)
			}
		}
	}
	return 0
}

// checkFlood finds out whether a waiting tenant floods the member: the member is surely full and works at its
// limit, and yet the queue of the tenant does not shrink. Other tenants can have a queue too for a while,
// after their requests have piled up behind slow ones.
func (m *Member) checkFlood(f *flow, wait, now float64) {
	switch {
	case f.queued < floodMin && !f.waitsElsewhere, m.mayPoll(f), !m.size.isFull() && !f.isSuspect(), m.isMinor(f) && f.time < m.size.heavyTime/6,
		f.checks < floodChecks && m.isOverfull(f):
		f.checks, f.checkedAt = 0, now
	case f.checks >= floodChecks || now-f.checkedAt < min(wait, 5)/2:
	case float64(f.queued) < 0.98*float64(f.queuedThen):
		f.checks, f.checkedAt, f.queuedThen = 0, now, f.queued
	case f.checks == floodChecks-1 && m.lend(f, now):
		f.checks, f.checkedAt = 0, now
	case f.checks < floodChecks-1 || m.size.isSurelyFull() || f.isSuspect():
		if f.checks == 0 {
			f.firstCheckAt, f.waitingThen = now, f.waitingInCluster()
		}
		if f.checks, f.checkedAt, f.queuedThen = f.checks+1, now, max(f.queued, f.queuedThen); f.floods() {
			f.lent = -1
		}
	}
}

// lend reports whether a tenant gets spare workers in place of its first refusal. It does if its queue grows, but so
// slowly that the free workers of a given size would end that. If it floods nevertheless, or its requests become far longer, it loses them.
func (m *Member) lend(f *flow, now float64) bool {
	waiting := f.waitingInCluster()
	if f.lent != 0 || f.nature != unknown || f.queuedPlain() < f.queued || waiting < 1.05*f.waitingThen+few {
		return false
	}
	lacks := (waiting - f.waitingThen) / (now - f.firstCheckAt) * f.time * float64(f.queued) / waiting
	counting, _, _ := m.room(f) // without idle requests
	if m.size.given == 0 || m.meanHeld-(float64(m.held)-counting)+m.peers.InFlight+lacks > m.size.given {
		return false
	}
	f.lent = f.meanHeld + 2*lacks + 1
	return true
}

func (f *flow) waitingInCluster() float64 {
	if f.in == nil {
		return float64(f.queued)
	}
	return float64(max(int(f.in.Waiting.Load()), f.queued))
}

// mayPoll reports whether a tenant may wait only because its requests are not yet known to be idle.
func (m *Member) mayPoll(f *flow) bool {
	if f.nature == inDoubt || m.size.given == 0 {
		return f.nature == inDoubt
	}
	if f.nature != works && f.held <= few && f.oldest > max(pollAge, 4*f.spent/(f.ended+1)) { // a long poll has one of its few places
		return true
	}
	v := f.verdict.get(m.clock.last)
	return (f.nature == idle || v == idle || v == inDoubt && f.nature == unknown) && f.oldest > pollAge || f.nature == unknown && f.heldWork == 0 && f.spent > pollAge*(f.ended+1)
}

// move ends the wait of up to so many requests that another member could serve, and returns their number.
func (m *Member) move(most int, nanos int64) (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for now := m.clock.read(nanos); n < most && len(m.waiting) > 0; n++ {
		l := m.neediest(nil).lanes
		w := cmp.Or(l.plain.lastInLine(), l.work.lastInLine())
		if !w.Movable {
			break
		}
		m.finish(w, Moved, now)
	}
	return n
}

// moveStranded ends the wait of the requests that would not choose this member any more, also of those with a session.
func (m *Member) moveStranded(nanos int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.clock.read(nanos)
	if now < m.nextStranded {
		return
	}
	m.nextStranded = now + tidyEvery
	for _, f := range slices.Clone(m.waiting) {
		for _, w := range f.lanes.waitingSince(math.Inf(1), math.Inf(1)) {
			if w.IsStranded != nil && w.IsStranded(nanos) {
				m.finish(w, Moved, now)
			}
		}
	}
}

// EndQueue ends the wait of all requests with the result Moved, because the member is gone.
func (m *Member) EndQueue(nanos int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for now := m.clock.read(nanos); len(m.waiting) > 0; {
		m.finish(m.waiting[0].lanes.nextTurn(true), Moved, now)
	}
}
