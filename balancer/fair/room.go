package fair

import "slices"

// mustWait reports whether the next request of a flow has to wait.
func (m *Member) mustWait(f *flow, work bool, now float64) bool {
	if m.isHeldBack(f, work) {
		return true
	} else if !work && f.heldWork+f.queued > 0 && f.queuedPlain() == 0 && f.held-f.heldWork < few {
		return false
	}
	return f.queued > 0 || f.held >= m.burst(f) && (m.hasRivals(f) || !m.hasRoom(f, now)) && !m.isWithinShare(f, f.held+1, now)
}

// burst returns how many requests a flow may have in any case. Otherwise eight tenants that flood a cluster of
// small members could have three each at all of them. And a burst can be long work, so it leaves what the others need. A long path has none.
func (m *Member) burst(f *flow) int {
	if f.waitsElsewhere {
		return 0
	} else if f.isApart && f.nature != idle {
		return 1
	} else if _, _, isApart := m.room(f); isApart || m.mayBeWork(m.clock.now()) {
		return min(few, max(int(m.size.given-m.needBeside(f)-0.1)-m.peers.Work, 1))
	}
	return few
}

// hasRoom reports whether there is a place for a tenant that is over its share.
func (m *Member) hasRoom(f *flow, now float64) bool {
	// A flood may ask for other pages than the tenant did before, and the quick ones end first.
	time := max(f.time, m.size.oldestHeavy/2, f.spent/(f.ended+1))
	if f.time == 0 || f.queued == 0 && now-f.waitedAt > 1 {
		time = 0
	}
	if m.isSqueezedOut(f) || m.hasLoan(f) {
		return true
	}
	if f.nature == inDoubt && now < m.common.someUntil { // isHeldBack decides
		return true
	}
	if held, limit, isApart := m.room(f); isApart {
		spare := m.spare(f)
		if time > 0 && f.ended >= float64(f.held) && !f.isSuspect() && !f.isApart { // its requests have proved to be no work
			spare = min(spare, m.size.spareBeside(time, m.size.given, m.needBeside(f)))
		}
		return held+0.5 <= limit && (m.isMinor(f) || m.fits(f.held, spare))
	}
	if (time == 0 || f.ended < float64(f.held)) && m.mayBeWork(now) && !m.isMinor(f) && !m.fits(f.held, m.spare(f)) {
		return false
	}
	return float64(m.held)+0.5 <= m.size.limit() && (m.isMinor(f) || float64(max(m.heavy, f.held))+0.5 <= m.size.heavyMax(time))
}

// hasLoan reports whether a flow may take a spare worker, see lend.
func (m *Member) hasLoan(f *flow) bool {
	if float64(f.held)+0.5 > f.lent {
		return false
	}
	held, limit, isApart := m.room(f)
	if !isApart {
		limit = m.size.limit()
	}
	return held+0.5 <= limit
}

// mayBeWork reports whether a tenant must leave workers free until its requests prove to be short.
func (m *Member) mayBeWork(now float64) bool {
	return m.size.given > 0 && !m.size.isRaised() && !m.areIdleCommon(now)
}

// isMinor reports whether a tenant waits for far less work than another one, or for far shorter requests. The places
// that heavy tenants leave free are for such as this one, too.
func (m *Member) isMinor(f *flow) bool {
	switch s := &m.size; {
	case f.queued == 0:
		return false
	case f.time == 0:
		return f.held == 0 && len(m.waiting) > 1 && len(m.waiting) < 2*int(s.limit()) // one request shows how long they take
	case f.time > 4*s.small.slow() && f.time > s.heavyTime/2:
		return false
	}
	return f.backlog() < m.backlog/4 || f.time < m.size.heavyTime/6
}

// backlog returns for how many seconds of work a tenant waits, for its weight.
func (f *flow) backlog() float64 { return float64(f.queued) * f.time / f.weight }

// overfull returns above how many requests in flight there are far too many, for example because slow ones keep all workers.
func overfull(limit float64) float64 { return 1.25*limit + few }

// room returns how many requests in flight count for a tenant, and how many places there are to share. If idle tenants have raised
// the limit beyond the given size, all others are apart from them, and share just this size.
func (m *Member) room(f *flow) (held, limit float64, isApart bool) {
	if n, some := m.heldIdle(); some && f.nature != idle && !m.areIdleCommon(m.clock.now()) {
		return float64(m.held - n), m.size.givenPart(), true
	}
	return float64(m.held), m.shareOf(), false
}

func (m *Member) isOverfull(f *flow) bool {
	held, limit, _ := m.room(f)
	return held > overfull(limit)
}

// shareOf returns the number of places that shares are parts of. It is not lower than the size while the limit
// is only being tried out, so that this concerns heavy tenants alone.
func (m *Member) shareOf() float64 {
	if m.size.slowdown.helped {
		return m.size.limit()
	}
	return max(m.size.limit(), m.size.proven)
}

// isWithinShare reports whether a flow that wants so many places is within its share: there would be enough
// if no other tenant got more for its weight (max-min fairness).
//
// Small tenants have bursts. So they may also take as much as if only the waiting tenants competed with them.
func (m *Member) isWithinShare(f *flow, wants int, now float64) bool {
	if wants <= m.burst(f) {
		return true
	} else if f.isApart && f.nature != idle && m.mayBeWork(now) && !m.fits(wants-1, m.spare(f)) {
		return false
	}
	sum, rivals := float64(wants), 0.0
	held, limit, isApart := m.room(f)
	for _, g := range m.flows {
		if g != f && !(isApart && g.nature == idle) {
			sum += min(float64(g.held+g.queued), float64(wants)*g.weight/f.weight)
			rivals += g.weight * float64(min(g.queued, 1))
		}
	}
	if rivals == 0 && sum > held { // it is the largest
		return sum <= limit && m.hasRoom(f, now)
	}
	return sum <= min(max(limit, held), overfull(limit)) || rivals > 0 && held <= overfull(limit) && float64(wants) <= limit*f.weight/(f.weight+rivals)+float64(m.burst(f))
}

// isSmall reports whether a tenant is one of those that sharing protects, so that its times show harm.
func (m *Member) isSmall(f *flow, now float64) bool {
	return now-f.waitedAt > habitTime && !f.waitsElsewhere && (f.held <= few || 3*f.held <= m.held)
}

// Cost says how bad the member is for a request of a tenant, while requests wait in the cluster. Requests avoid
// a member that tries a step, and one of which their tenant has much. waits says that this one would wait.
func (m *Member) Cost(c Claim, nanos int64) (cost float64, waits bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, own := m.advance(nanos), 0
	f, _ := m.find(c)
	if f != nil {
		own, waits = f.held+f.queued, m.mustWait(f, c.Work, now)
	}
	if !waits && !c.Waits && !c.Work && own < few && m.wantsWitness() {
		return 0, false
	}
	limit := max(m.size.limit(), 1)
	safe := limit
	if m.size.isFull() {
		safe = min(limit, m.size.base())
	}
	held := float64(m.held)
	if n, some := m.heldIdle(); some && (f == nil || f.nature != idle) && !m.areIdleCommon(now) {
		limit = max(m.size.givenPart(), 1)
		held, safe = held-float64(n), limit
	}
	return (held+1)/safe + float64(own)/limit, waits
}

// hasRivals reports whether requests wait for the same places as those of a flow.
func (m *Member) hasRivals(f *flow) bool {
	return slices.ContainsFunc(m.waiting, func(g *flow) bool { return g.nature != idle || f.nature == idle })
}
