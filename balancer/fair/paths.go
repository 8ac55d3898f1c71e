package fair

import (
	"iter"
	"slices"
)

// A tenant can have pages, exports and event streams at a time. They differ by their paths. So at a member of a given size, the
// long requests to one path are set apart as a flow of their own, which is judged alone. The rest need not wait behind them.

// apartMax is how many paths of a tenant can be set apart.
const apartMax = 3

// find returns the flow of a request, or nil, and the flows that are set apart from its tenant.
func (s *shares) find(c Claim) (f *flow, apart []*flow) {
	if len(s.apart) > 0 {
		apart = s.apart[c.Tenant]
		if i := slices.IndexFunc(apart, func(f *flow) bool { return f.path == c.Path }); i >= 0 {
			return apart[i], apart
		}
	}
	return s.byTenant[c.Tenant], apart
}

// ofTenantOnce returns all flows of a tenant for one of them, and none for the others.
func (s *shares) ofTenantOnce(f *flow) iter.Seq[*flow] {
	return func(yield func(*flow) bool) {
		apart := s.apart[f.tenant]
		if f.isApart && (f != apart[0] || s.byTenant[f.tenant] != nil) || !f.isApart && !yield(f) {
			return
		}
		slices.Values(apart)(yield)
	}
}

// divide gives the flows of a tenant one share together while several of them wait. The rest is not blamed for the queues of the others.
func (s *shares) divide(f *flow, apart []*flow) {
	sharing := 1.0
	if rest := s.byTenant[f.tenant]; rest != nil && rest != f && rest.queued > 0 {
		sharing++
	}
	for _, g := range apart {
		if g != f && g.queued > 0 && g.nature != idle {
			sharing++
		}
		if !f.isApart {
			f.isBesideWork = f.isBesideWork || g.nature != idle
			f.waitsElsewhere = f.waitsElsewhere && (f.queued > 0 || g.queued == 0)
		}
	}
	if f.queued > 0 && f.nature != idle {
		f.weight /= sharing
	}
}

// heldBeside returns how many requests the other flows of a tenant have that may be work, but are not judged yet. Together, they
// get no more workers than one flow would.
func (m *Member) heldBeside(f *flow) (n int) {
	if len(m.apart) == 0 || m.areIdleCommon(m.clock.now()) {
		return 0
	}
	if rest := m.byTenant[f.tenant]; rest != nil && rest != f && rest.nature == unknown && rest.mayBeLong() {
		n = rest.held - rest.heldWork
	}
	for _, g := range m.apart[f.tenant] {
		if g != f && g.nature == unknown && g.mayBeLong() {
			n += g.held - g.heldWork
		}
	}
	return n
}

// vote finds the path that most requests have, if there is one (Boyer and Moore).
type vote struct {
	path uint64
	lead int
}

func (v *vote) add(path uint64) {
	if v.lead == 0 {
		v.path = path
	}
	if v.path == path {
		v.lead++
	} else {
		v.lead--
	}
}

// findPaths sets a path apart if requests to it are old, and more of them wait, or if a tenant has many parked ones.
func (m *Member) findPaths(now float64) {
	for _, f := range m.flows {
		f.aged, f.oldPaths = 0, vote{}
	}
	long := min(max(oldAge, 3*m.size.small.slow()), pollAge/2)
	for r := m.first; r != nil && now-r.sent > long; r = r.next {
		if f := r.flow; !r.work && !f.isApart && m.ageOf(r, now) > long {
			f.aged++
			f.oldPaths.add(r.path)
		}
	}
	for _, f := range slices.Backward(m.flows) {
		isStuck := f.queuedPlain() > 0 && 2*f.aged > f.held-f.heldWork
		f.parkedPaths.lead = min(f.parkedPaths.lead, f.parked)
		switch votes := f.parkedPaths.lead; {
		case f.isApart, len(m.apart) > 0 && len(m.apart[f.tenant]) >= apartMax:
		case votes > 1 && (isStuck || float64(votes) >= m.size.given/2),
			float64(f.parked) >= m.size.given/2 && f.held+f.queued == 0 && !m.areIdleCommon(now): // to several paths; the next one may be work
			m.setApart(f, f.parkedPaths.path)
		case f.nature == idle && f.oldPaths.lead > 1:
			m.setApart(f, f.oldPaths.path)
		case isStuck || f.hasPolls && f.queuedPlain() > 0:
			m.findQueuedPath(f, isStuck, long, now)
		}
	}
}

// findQueuedPath is for a flow whose old requests can be a few idle ones, while those to another path wait.
func (m *Member) findQueuedPath(f *flow, isStuck bool, long, now float64) {
	var queued vote
	for _, w := range f.lanes.all() {
		queued.add(w.Claim.Path)
	}
	isClear := queued.lead > 1 && 2*queued.lead > f.queued
	switch {
	case isClear && f.parked > 0 && !f.isSuspect() && queued.path != f.parkedPaths.path && !m.areIdleCommon(now):
		m.setApart(f, f.parkedPaths.path) // parked requests cannot be moved, and would make the others seem idle
	case isStuck && f.lanes.has(f.oldPaths.path):
		m.setApart(f, f.oldPaths.path)
	case isStuck && isClear && m.hasOld(f, queued.path, long, now):
		m.setApart(f, queued.path)
	}
}

// hasOld reports whether a flow has a request to a path that is older than age.
func (m *Member) hasOld(f *flow, path uint64, age, now float64) bool {
	for r := m.first; r != nil && now-r.sent > age; r = r.next {
		if r.flow == f && r.path == path && !r.work && m.ageOf(r, now) > age {
			return true
		}
	}
	return false
}

// isSqueezedOut reports whether the paths that are set apart leave hardly a place for a flow. It then needs none, for they may be idle.
func (m *Member) isSqueezedOut(f *flow) bool {
	if f.isApart || len(m.apart) == 0 {
		return false
	}
	others := m.held
	for _, list := range m.apart {
		for _, g := range list {
			others -= g.held
		}
	}
	return others < few
}

// setApart leaves a flow to a path. Its other requests go to a new one.
func (m *Member) setApart(f *flow, path uint64) {
	if m.apart == nil {
		m.apart = map[int64][]*flow{}
	}
	f.path, f.isApart, f.isBesideWork, m.apart[f.tenant] = path, true, false, append(m.apart[f.tenant], f)
	delete(m.byTenant, f.tenant)
	rest := m.flowOf(Claim{Tenant: f.tenant, Path: ^path, Weight: int(f.weight), In: f.in})
	if rest.usual, f.usual = f.usual, 0; f.in != nil {
		f.verdict = f.in.verdictOf(path, m.clock.last)
	}
	rest.lent, f.lent = f.lent, min(f.lent, 0)
	if f.time < oldAge { // it is that of the others
		f.time, f.ended = 0, 0
	}
	for r := m.first; r != nil; r = r.next {
		if r.flow == f && r.path != path {
			if r.flow, f.held, rest.held = rest, f.held-1, rest.held+1; r.work {
				f.heldWork, rest.heldWork = f.heldWork-1, rest.heldWork+1
			}
		}
	}
	for _, w := range f.lanes.all() {
		if w.Claim.Path != path {
			m.remove(w)
			m.add(w, rest, w.since)
		}
	}
	m.forgetIfIdle(rest)
}

// forgetApart is the end of a flow that was set apart.
func (s *shares) forgetApart(f *flow) {
	if s.apart[f.tenant] = without(s.apart[f.tenant], f); len(s.apart[f.tenant]) == 0 {
		delete(s.apart, f.tenant)
	}
}
