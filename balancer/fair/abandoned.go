package fair

import "slices"

// Most members go on with a request whose connection was closed, and nothing tells when they are done. If its place went
// to the next request, a tenant with impatient clients would get all workers. So the place stays in use for an estimated time.
// An incomplete upload keeps no place. A new process, after a crash or an upgrade, knows nothing of these requests.

const (
	// If no such request has ended, it is taken to last guessTimes as long as its client has waited, but at most guessMax seconds.
	guessTimes, guessMax = 8, 30.0
	// abandonedMax is for how many seconds a place stays in use at most.
	abandonedMax = 60.0
)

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
		m.underWay.drop(a.Request)
		m.abandoned = append(m.abandoned, a)
	}
	m.release(r, false, now)
	m.startWaiting(now)
}

// restOf estimates how long the member goes on with a request; 0: it does not matter. A stream ends with its next piece.
//
// Users also cancel at members that stop. So only a tenant that waits, or gives up again and again, gets a long guess.
func (m *Member) restOf(r *Request, now float64) float64 {
	f, age := r.flow, now-r.sent
	waits := r.heavy || f.queued > 0
	isWork, isFlood := r.work || f.isSuspect(), m.size.given > 0 && waits && f.nature != idle && age < pollAge
	if r.parked || r.hasBegun() && (!r.work || r.hasManyPieces(now)) || !isWork && !isFlood {
		return 0
	}
	lasts, most := f.time, guessMax
	switch {
	case r.work:
		lasts = f.workTime
	case isFlood:
		most = pollAge
	case lasts < age: // it is that of other pages
		lasts = 0
	}
	if lasts == 0 && (waits || slices.ContainsFunc(m.abandoned, func(a abandoned) bool { return a.flow == f })) {
		lasts = min(guessTimes*(r.waited+age), most)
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
