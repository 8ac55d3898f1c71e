package fair

import (
	"cmp"
	"slices"
)

// Where no rule says whether long requests work or only wait, a member of a given size finds it out for each flow: a tenant,
// or one of its paths, see paths.go.
//
//  1. A tenant that waits, and whose requests are long, is a suspect. Its requests count as work, see work.go.
//  2. A short request that gets its response is a witness: it has had a worker. If a tenant had as many requests in the member
//     as there are workers, they are idle. With fewer, witnesses still give hints, see witnesses.go.
//  3. Suspects that could be idle are tried, see tries.go.
//  4. If small tenants get no responses, those that have most of the long requests work. If the responses come although
//     none of these has ended, the member has only stalled.
//
// These rules can be misled. Work seems idle if the given size is too small. Work that grows slowly can go unnoticed,
// and so can work that comes through one load balancer while the short requests come through another. If work begins
// at several load balancers, all its first requests pass. Beside idle requests, pages of a second or more seem to work.
const (
	// doubtMax is for how many seconds a tenant is in doubt before it is tried in any case.
	doubtMax = 25.0
	// workMax is for how many seconds work is expected to last at most.
	workMax = 180.0
	// retryAfter is after how many seconds a tenant that works is in doubt again. One with silent streams is so once after retrySilent.
	retryAfter, retrySilent = 600.0, 15.0
	// So many hints are a reason to try a tenant at once. They are forgotten in hintMemory seconds.
	hintsMin, hintMemory = 1.5, 60.0
	// stuckMin is how many requests of small tenants must be without a response for rule 4.
	stuckMin = 3
)

// nature is what is known about the long requests of a tenant.
type nature uint8

const (
	unknown nature = iota
	slow           // a suspect whose requests are too short for long polls
	inDoubt        // a suspect that could be idle
	works          // a suspect that has failed a try, or has harmed others
	idle
)

func (f *flow) isSuspect() bool { return f.nature != unknown && f.nature != idle }

// setNature also ends the try of the flow, and tells the other members how it went.
func (m *Member) setNature(f *flow, n nature, now float64) {
	if f.nature == unknown && n != unknown {
		m.judged = append(m.judged, f)
	} else if f.nature != unknown && n == unknown {
		m.judged = without(m.judged, f)
	}
	if f.nature, f.natureAt, f.fitted = n, now, 0; n == works {
		f.habit, f.hints, f.hasHarmed, f.mayBeAcquitted = 0, 0, false, false
	}
	for _, g := range m.judged {
		if n == idle && g != f { // its requests can have caused the hints of others
			if g.hints = 0; g.tenant == f.tenant && g.isSilent && f.isSilent { // but it is probably of the same kind
				g.hints = 2 * hintsMin
			}
		}
	}
	if n == idle && float64(f.before) >= m.size.given {
		m.common.someUntil, m.common.sureUntil = 0, 0 // noteCommon finds out anew, without it
	}
	if m.try.of == f {
		if m.try.of = nil; n != works && (n != idle || float64(f.before) < m.size.given) {
			n = unknown
		}
		f.verdict.set(n, m.clock.last)
	}
}

// judge applies the rules, as far as they need no witness.
func (m *Member) judge(now float64) {
	if m.size.given == 0 && len(m.judged) == 0 {
		return
	}
	for _, f := range slices.Backward(m.flows) {
		f.hints -= f.hints * tidyEvery / hintMemory
		if n := m.nextNature(f, now); n != f.nature {
			if f.nature == works {
				f.hints, f.wasRetried = min(f.hints, hintsMin), true
				f.verdict.set(unknown, m.clock.last)
			}
			m.setNature(f, n, now)
			m.forgetIfIdle(f)
		}
	}
	if m.size.given > 0 {
		m.blame(now-max(5*m.size.small.slow(), oldAge), now)
		m.tryNext(now)
	}
}

// nextNature returns what a flow is now.
func (m *Member) nextNature(f *flow, now float64) nature {
	size, long := m.size.given, max(oldAge, 2*m.size.small.slow())
	has, waits := float64(f.held-f.heldWork+f.parked), f.queuedPlain() > 0
	mayBeIdle := f.seemsToPoll() && (f.isApart || f.time > pollAge && f.isSuspect() || 2*float64(f.aged+f.parked) > has) && has+float64(f.queuedPlain()) >= size/2
	isOver := !waits && now-f.waitedAt > habitTime && (has < size/4 || f.nature == slow)
	if f.nature == works && f.isApart { // or it could grow slowly, and pass for a habit
		isOver = isOver && now-f.natureAt > retryAfter
	}
	isQuick := f.parked == 0 && f.ended >= 1 && f.spent/f.ended < long/2 && !f.seemsToPoll() && f.oldest < pollAge
	isCommon := now < m.common.sureUntil
	switch n := f.nature; {
	case n == unknown && !waits && float64(f.parked) < size:
	case size == 0, n != unknown && isOver, f.isSuspect() && isQuick:
		return unknown
	case n != works && has < size && m.areIdleCommon(now), isCommon && (f.isSuspect() || has < size):
		return unknown
	case f.fitted > 0 && has > float64(f.fitted)+1:
		return inDoubt
	case n == idle, float64(f.parked) >= size && m.witnesses.last > now-oldAge:
		return idle
	case isCommon:
	case !waits, n == unknown && !m.hasWitnesses(now) && f.seemsToPoll():
	case n == works && mayBeIdle && (f.hints >= 2*hintsMin || m.isDueAgain(f, now)):
		return inDoubt
	case n == unknown && f.ended >= 2 && f.spent < long*f.ended:
	case n == inDoubt && f.hints < hintsMin && f.verdict.get(m.clock.last) == works:
		return works
	case mayBeIdle && (n == unknown || n == slow):
		return inDoubt
	case n == inDoubt && f.ended >= 1 && !f.seemsToPoll() && f.oldest > 0 && f.time > pollAge/2 && f.spent/f.ended < 2*pollAge:
		return slow
	case n == slow && f.seemsToPoll():
		return unknown
	case n == unknown && !f.seemsToPoll() && (f.time > pollAge || max(f.time, f.oldest/2) > long && m.size.isRaised()):
		return slow
	}
	return f.nature
}

// isDueAgain reports whether a flow that works is in doubt again without a hint. One that alone has harmed others is not so soon.
func (m *Member) isDueAgain(f *flow, now float64) bool {
	isSure := f.hasHarmed && !slices.ContainsFunc(m.judged, func(g *flow) bool { return g != f && g.isSuspect() })
	since, seemsIdle := now-f.natureAt, !isSure && (f.isSilent || f.parked > 0)
	return since > retryAfter || seemsIdle && !f.wasRetried && since > retrySilent && f.ended < 1 || f.oldest > workMax && since > workMax
}

// blame applies rule 4, if requests that were sent before the time late are still without a response.
func (m *Member) blame(late, now float64) {
	size := m.size.given
	if !m.hasWitnesses(now) || now < m.common.sureUntil || m.unanswered(late, nil) < stuckMin {
		return
	}
	if f := m.try.of; f != nil && (float64(f.held) >= size/2 || m.try.widened) {
		m.convict(f, now)
	}
	for _, f := range m.judged {
		if f.nature == inDoubt && f.held > 0 && float64(m.heldWork()+m.heldBeside(f)) == size { // if one were idle, a worker would be free
			m.convict(f, now)
		}
	}
	if float64(m.heldWork()-m.heldInDoubt(nil)) >= size/2 {
		return
	}
	m.countLong(now-late, now)
	guilty := slices.DeleteFunc(slices.Clone(m.flows), func(f *flow) bool { return f.long < 2 || float64(f.before) >= size })
	slices.SortFunc(guilty, func(f, g *flow) int { return cmp.Compare(g.long, f.long) })
	n, sum, enough := 0, 0.0, max(min(size-m.size.small.places()-1, 0.75*size), size/2)
	for ; n < len(guilty) && sum < enough; n++ {
		sum += float64(guilty[n].long)
	}
	if sum >= enough && m.unanswered(late, guilty[:n]) >= stuckMin {
		m.blamedAt, m.common.likelyUntil = now, 0
		for _, f := range guilty[:n] {
			m.convict(f, now)
		}
	}
}

// convict says that a flow works because small tenants get no responses. It marks the requests that surely are in no queue.
func (m *Member) convict(f *flow, now float64) {
	m.setNature(f, works, now)
	f.hasHarmed, f.mayBeAcquitted = true, f.parked > 0
	for r := m.first; r != nil; r = r.next {
		if r.flow == f && (r.hasBegun() || r.sent < m.witnesses.last) {
			r.isBlamed, f.mayBeAcquitted = true, true
		}
	}
}

// acquit takes that back, because a witness has come although no marked request has ended. The member has only stalled.
func (m *Member) acquit(now float64) {
	for _, f := range slices.Backward(m.judged) {
		if f.nature == works && f.mayBeAcquitted {
			m.setNature(f, unknown, now)
			f.verdict.set(unknown, m.clock.last)
			m.blamedAt = 0
		}
	}
}

// forgetIdle takes back that flows are idle, because the member has more workers than was said.
func (m *Member) forgetIdle(now float64) {
	for _, f := range slices.Backward(m.judged) {
		if f.nature == idle {
			m.setNature(f, unknown, now)
			f.verdict.set(unknown, m.clock.last)
			m.forgetIfIdle(f)
		}
	}
	m.common = common{}
}

// hasWitnesses reports whether anybody needs a free worker. After a blame, work may be why there was no witness.
func (m *Member) hasWitnesses(now float64) bool {
	return now-m.witnesses.last < doubtMax || m.blamedAt > m.witnesses.last-doubtMax && now-m.blamedAt < workMax
}

// countLong sets how many requests of each flow are older than age, and how many the last witness has overtaken.
func (m *Member) countLong(age, now float64) {
	for _, f := range m.flows {
		f.before, f.long = f.parked, f.parked
	}
	for r := m.first; r != nil; r = r.next {
		if !r.work && r.sent < m.witnesses.last {
			r.flow.before++
		}
		if !r.work && (m.ageOf(r, now) > age || r.flow.nature == idle) {
			r.flow.long++
		}
	}
}

// ageOf returns for how long a request is known to be in the member, and not in its queue.
func (m *Member) ageOf(r *Request, now float64) float64 {
	if r.unqueued {
		return now - r.sent
	}
	if r.runsSince == 0 && (m.polls.overtaken > r.sent || r.hasBegun()) {
		r.runsSince = now
	}
	return max(m.polls.overtaken-r.sent, now-cmp.Or(r.runsSince, now))
}
