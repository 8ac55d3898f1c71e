package fair

import (
	"cmp"
	"math"
	"slices"
)

// A try finds out whether a tenant in doubt is idle. If it is not, small tenants wait until one of its requests ends. So only one
// member of a cluster tries it, and in two stages:
//
//  1. The spare workers become fewer, but some stay. If small tenants have more requests at a time than are left, they are a hint.
//     If these wait for each other instead, the tenant works, and nobody was hurt much.
//  2. After hints, or if the doubt has lasted too long, the tenant gets all places. The next witness decides.
const (
	// A doubt lasts doubtWaits seconds if as many requests wait as there are workers, and less if more do.
	doubtWaits = 50.0
	// The first stage takes narrowTime seconds to leave the fewest workers. Where it can tell something, it lasts firstStageMin
	// seconds, and missDelay more after each miss.
	narrowTime, firstStageMin, missDelay = 3.0, 8.0, 8.0
	// If the others need gentleNeed workers, the last spare ones are taken in gentleTime seconds.
	gentleNeed, gentleTime = 20.0, 20.0
	// missPause is for how many seconds after a miss the first stage takes no more workers.
	missPause = 2.0
	// missesMax is how many witnesses must have missed their chance before the tenant works.
	missesMax = 5.0
	// noWitness is how many seconds the second stage lasts without any request of others. Then nobody needs a worker.
	noWitness = 2.0
)

// try is the try that a member makes.
type try struct {
	of       *flow // nil: there is none
	began    float64
	spare    float64 // workers that the first stage leaves
	shown    float64 // so many requests at a time are known to fit
	missed   float64 // see missesMax
	missedAt float64
	widened  bool    // the first stage has gone a step further, see judgeTry
	filledAt float64 // when the second stage began; 0: not yet
	othersAt float64 // when others last had a request in it
}

// tryNext begins a try, or goes on with it.
func (m *Member) tryNext(now float64) {
	queued := 0.0
	var first *flow
	for _, f := range m.judged {
		if f.nature == inDoubt && f.queuedPlain() > 0 {
			if queued += float64(f.queuedPlain()); first == nil || f.isTriedBefore(first) {
				first = f
			}
		}
	}
	if m.try.of == nil && first == nil {
		return
	}
	t, isStuck := &m.try, m.unanswered(now-3*m.size.small.slow(), nil) > 0
	if t.of != nil && t.filledAt == 0 && first != nil && (t.of.queuedPlain() == 0 || first.isSilent && !t.of.isSilent && !m.seemsIdle(t.of)) {
		m.setNature(t.of, inDoubt, t.of.natureAt)
	}
	if t.of == nil {
		if isStuck || !m.seemsIdle(first) && !first.verdict.beginTry(m.clock.last) {
			return
		}
		*t = try{of: first, began: now, spare: m.spare(first), shown: m.size.given}
	}
	if t.of.verdict.get(m.clock.last) != idle {
		t.of.verdict.set(inDoubt, m.clock.last)
	}
	if t.filledAt == 0 {
		if m.narrow(now); isStuck || !m.seemsIdle(t.of) && !m.isDoubtOver(queued, now) {
			return
		}
		t.filledAt, t.missed = now, 0
	}
	m.fill(isStuck, now)
}

// isTriedBefore reports whether a flow is more likely to be idle than another.
func (f *flow) isTriedBefore(g *flow) bool {
	if f.isSilent != g.isSilent && max(f.hints, g.hints) < hintsMin {
		return f.isSilent
	}
	return cmp.Or(cmp.Compare(f.hints, g.hints), cmp.Compare(f.queuedPlain(), g.queuedPlain())) > 0
}

func (m *Member) seemsIdle(f *flow) bool {
	return f.hints >= hintsMin || f.verdict.get(m.clock.last) == idle
}

// narrow is the first stage.
func (m *Member) narrow(now float64) {
	t, need := &m.try, m.needOfOthers()
	if now-t.missedAt > missPause {
		least := need + 0.6
		if t.of.isBusy { // it probably works
			least += 0.8 * math.Sqrt(need)
		} else if m.isTryGentle() {
			least += math.Sqrt(need) * max(1.2*(1-(now-t.began)/gentleTime), min(t.missed/(2*missesMax), 1), 0)
		}
		t.spare = max(t.spare-(2*math.Sqrt(need)+1)*tidyEvery/narrowTime, min(t.spare, least))
	}
	for t.of.queuedPlain() > 0 && m.fits(m.heldWork()+m.heldBeside(t.of), t.spare+m.size.given-t.shown) {
		m.finish(t.of.lanes.nextTurn(false), Started, now)
	}
}

// isTryGentle reports whether the others are so many that their own peaks give witnesses enough. Without spare workers, all of them
// would stand in a queue.
func (m *Member) isTryGentle() bool {
	return m.needOfOthers() >= gentleNeed && !m.try.of.isSilent && !m.try.of.isBusy
}

// isDoubtOver reports whether the second stage begins without a hint, while so many requests wait in doubt.
func (m *Member) isDoubtOver(queued, now float64) bool {
	t, f := &m.try, m.try.of
	isLate := f.isSilent || now-f.natureAt+pollAge > min(doubtWaits*m.size.given/queued, doubtMax)
	othersOverlap := m.size.small.rate*m.needOfOthers() > 0.2
	if f.isBusy && othersOverlap || !f.isSilent && now-m.blamedAt < workMax { // it probably works
		isLate = now-t.began > doubtMax
	}
	if m.isTryGentle() && now-t.began < gentleTime+firstStageMin {
		return false
	}
	isLikely := f.isSilent && now < m.common.someUntil
	return isLate && f.oneEndsSoon() && (!othersOverlap || isLikely || now-t.began > firstStageMin) && now-t.missedAt > missDelay*t.missed
}

func (f *flow) oneEndsSoon() bool { return f.oldest > 0.9*f.time }

// fill is the second stage.
func (m *Member) fill(isStuck bool, now float64) {
	t, f := &m.try, m.try.of
	for r := m.last; r != nil && r.sent > m.witnesses.last; r = r.prev {
		if !r.hasBegun() && (r.flow.nature == slow || r.flow.nature == unknown && r.sent > t.filledAt-oldAge) {
			t.othersAt = now
		}
	}
	if slices.ContainsFunc(m.waiting, func(g *flow) bool { return g.nature == unknown && g.time > 0 && g.time < oldAge && g.held == 0 }) {
		t.othersAt = now
	}
	if now-max(t.filledAt, t.othersAt) > noWitness {
		m.setNature(f, idle, now)
		return
	}
	if !isStuck && float64(f.held-f.heldWork) < m.size.given && !f.oneEndsSoon() { // if it were filled again, the others could wait for long
		if t.missed >= 1 {
			m.setNature(f, works, now)
		}
		t.filledAt = 0
		return
	}
	most := m.size.given * (1 + min(m.size.small.slow()/max(f.time, f.oldest, pollAge), 0.1)) // some end before a witness does
	for f.queuedPlain() > 0 && float64(f.held-f.heldWork)+0.5 < most && !isStuck {
		m.finish(f.lanes.nextTurn(false), Started, now)
	}
}

// judgeTry ends a try that too many witnesses have missed.
func (m *Member) judgeTry(now float64) {
	t, size := &m.try, m.size.given
	switch {
	case t.of == nil || t.missed < missesMax || t.filledAt == 0 && t.missed < missesMax+min(m.needOfOthers(), size/4):
	case t.filledAt > 0 || t.widened || float64(t.of.held) > 1.3*(t.shown-size)+1:
		m.setNature(t.of, works, now)
	default: // it can be the other suspects that work
		t.missed, t.widened, t.spare = 0, true, min(t.spare, t.shown-float64(m.heldWork()))-max(size/8, 1)
	}
}

// wantsWitness reports whether the next request of a small tenant would tell something here.
func (m *Member) wantsWitness() bool {
	if m.try.of == nil {
		return false
	} else if m.try.filledAt > 0 {
		return m.unanswered(math.Inf(1), nil) == 0
	}
	idle, _ := m.heldIdle()
	return float64(m.held-idle) <= m.try.shown
}
