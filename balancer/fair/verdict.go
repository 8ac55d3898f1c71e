package fair

import "sync/atomic"

// verdict is what the members of a cluster tell each other about the long requests of a tenant. It has the nature in the lowest
// bits of a time. inDoubt says that a member tries the tenant. A nil verdict knows nothing.
type verdict struct{ state atomic.Int64 }

const natureBits = 7

func (v *verdict) set(n nature, nanos int64) {
	if v != nil {
		v.state.Store(nanos&^natureBits | int64(n))
	}
}

func (v *verdict) get(nanos int64) nature {
	if v == nil {
		return unknown
	}
	return natureOf(v.state.Load(), nanos)
}

func natureOf(state, nanos int64) nature {
	n, holds := nature(state&natureBits), retryAfter
	switch n {
	case inDoubt:
		holds = 1 // the member says so again and again
	case idle:
		holds = doubtMax
	}
	if !isRecent(state, nanos, int64(holds*1e9)) {
		return unknown
	}
	return n
}

// beginTry reports whether no other member tries the tenant.
func (v *verdict) beginTry(nanos int64) bool {
	if v == nil {
		return true
	}
	old := v.state.Load()
	return natureOf(old, nanos) != inDoubt && v.state.CompareAndSwap(old, nanos&^natureBits|int64(inDoubt))
}

// pathVerdicts are the verdicts on the paths of a tenant that are set apart.
type pathVerdicts [apartMax]struct {
	path atomic.Uint64
	verdict
}

// verdictOf returns the verdict on a path. A new one takes the place of the oldest.
func (t *Tenant) verdictOf(path uint64, nanos int64) *verdict {
	if t.paths.Load() == nil {
		t.paths.CompareAndSwap(nil, new(pathVerdicts))
	}
	all := t.paths.Load()
	oldest := &all[0]
	for i := range all {
		if v := &all[i]; v.path.Load() == path {
			return &v.verdict
		} else if v.state.Load() < oldest.state.Load() {
			oldest = v
		}
	}
	oldest.path.Store(path)
	oldest.set(unknown, nanos)
	return &oldest.verdict
}
