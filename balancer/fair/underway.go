package fair

import "math"

// Requests do not reach a member in the order in which they get their places: each waits for its connection, and the member has to
// accept a new one. A request that overtakes 100 others would prove 100 workers too many. The next step would then begin even more
// at once, and so on. And a file that needs no worker would look like a page that has found one. So a proof counts only the requests
// that the member has had, and only the time for which it has had them.

// underWay has the requests that have a place, but may not have reached the member.
type underWay struct {
	unsent int
	opened float64 // those on new connections; they count less as time passes
	burst  float64 // the same for all that were sent
	lastAt float64
}

// Send says that a request has got its connection, which can be a new one.
func (r *Request) Send(isNew bool, nanos int64) {
	if m := r.member; m != nil && r.pause > 0 { // otherwise nobody competes for the member
		m.mu.Lock()
		defer m.mu.Unlock()
		m.send(r, isNew, m.advance(nanos))
	}
}

func (m *Member) send(r *Request, isNew bool, now float64) {
	u := &m.underWay
	if !u.drop(r) {
		return
	}
	r.found, r.ended, r.delay = m.held-u.unsent, m.size.ends.count, now-r.sent
	u.opened *= math.Exp((u.lastAt - now) / pauseMax)
	u.burst *= math.Exp((u.lastAt - now) / r.pause)
	// A step begins many at once, and a member reads them in any order. A steady flow has up to this part within a pause.
	overtaken := max(u.burst-float64(m.held)*pausePart, 0)
	if u.burst, u.lastAt = u.burst+1, now; isNew {
		u.opened++
	} else {
		overtaken = max(overtaken, u.opened)
	}
	r.found = max(r.found-int(overtaken), 1)
}

// drop reports whether a request has counted as unsent until now.
func (u *underWay) drop(r *Request) bool {
	if !r.isUnsent {
		return false
	}
	r.isUnsent = false
	u.unsent--
	return true
}
