package fair

import (
	"cmp"
	"slices"
)

// Most members go on with a request whose connection was closed, and nothing tells when they are done. If its place went
// to the next request, a tenant with impatient clients would get all workers. So the place stays in use for an estimated time.

// These are in seconds: how long work is taken to last if none has ended, and how long a place stays in use at most.
const workGuess, abandonedMax = 30.0, 60.0

// abandoned stands in for a request that was given up.
type abandoned struct {
	*Request
	until float64
}

// Abandon is End for a request that the member has, and whose response is not awaited any more.
func (r *Request) Abandon(nanos int64) {
	m := r.member
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(nanos)
	if rest := m.restOf(r, now); rest > 0 {
		a := abandoned{new(Request), now + rest}
		m.place(a.Request, r.flow, &Claim{Path: r.path, Work: r.work}, now)
		m.abandoned = append(m.abandoned, a)
	}
	m.release(r, false, now)
	m.startWaiting(now)
}

// restOf estimates how long the member goes on with a request; 0: it does not matter. A stream ends when it cannot write.
func (m *Member) restOf(r *Request, now float64) float64 {
	f, age := r.flow, now-r.sent
	isFlood := m.size.given > 0 && (r.heavy || f.queued > 0) && f.nature != idle && age < pollAge
	if r.parked || r.hasBegun() || !r.work && !f.isSuspect() && !isFlood {
		return 0
	}
	lasts := cmp.Or(f.time, pollAge)
	if r.work {
		lasts = cmp.Or(f.workTime, workGuess)
	} else if !isFlood && f.time < age {
		lasts = workGuess
	}
	return min(max(lasts-age, age), abandonedMax)
}

// endAbandoned ends those whose time is over.
func (m *Member) endAbandoned(now float64) {
	m.abandoned = slices.DeleteFunc(m.abandoned, func(a abandoned) bool {
		if now >= a.until {
			m.release(a.Request, false, now)
		}
		return !a.HasPlace()
	})
}
