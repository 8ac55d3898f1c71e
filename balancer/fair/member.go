// Package fair shares the places of a member between tenants. A place is one request in flight.
//
// While a member has free places, requests only count themselves. When it has none, tenants within
// their share still pass. The others are heavy: they wait, and the one that has least for its weight goes
// next. size.go finds out how many places a member has.
//
// This package knows neither HTTP nor routing, and starts no goroutines. Its interface has times in
// Unix nanoseconds; inside they are seconds.
package fair

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// few is how many requests each tenant may have at a member in any case. Smaller shares mean nothing.
	few = 3
	// pauseMax is the longest result of Request.Pause.
	pauseMax = 0.01
	// tidyEvery is the time between two calls of tidy.
	tidyEvery = 0.05
)

// Claim says whose a request is, and what this tenant is entitled to.
type Claim struct {
	Tenant     int64
	Client     uint64 // the clients of a tenant take turns in its queue
	Weight     int    // its share, compared with the other tenants; at least 1
	Waits      bool   // the tenant has many waiting requests in the cluster
	Guaranteed bool   // the request never waits
	Work       bool   // it keeps a worker busy for as long as it lasts
	Class      Class
}

// Member shares the places of one member. Its zero value is ready, and safe for concurrent use.
type Member struct {
	waitingNow atomic.Int64 // for those who take no lock

	mu sync.Mutex // guards all below
	shares
	clock          clock
	size           size
	polls          polls
	peers          Peers
	first, last    *Request // in flight and not parked, in the order of sending
	heavy          int      // how many of them are heavy
	work           int      // and how many are work
	meanHeld       float64  // the number of all, as an average
	meanOthers     float64  // the same without work and floods
	backlog        float64  // the largest of all flows
	nextStart      float64  // see startWaiting
	contestedUntil float64  // requests have waited a short time before
	stalled        float64  // for how many seconds in all this process did not run
	tidiedAt       float64
	checkedAt      float64 // see tick
}

// Request is a request that has a place, or waits for one. Its zero value is ready, and can be
// used again after End.
type Request struct {
	// IsFile may be set before End: the response looks like a file, which often needs no worker.
	IsFile bool

	member     *Member // nil: it has no place
	flow       *flow
	prev, next *Request
	sent       float64
	stalled    float64 // Member.stalled then
	found      int     // requests in flight when it was sent, with itself
	ended      uint64  // requests that had ended by then
	unqueued   bool    // the member had a free worker for it, as far as is known
	heavy      bool    // its tenant has to wait
	small      bool    // see isSmall
	parked     bool
	work       bool    // see Claim.Work
	pause      float64 // see Pause
}

// HasPlace reports whether the request has a place. Do not call it while the request waits.
func (r *Request) HasPlace() bool { return r.member != nil }

// Pause returns how long a connection must have been idle before it may carry the request; 0: it does not matter.
//
// A worker of Tomcat looks for the next request on its connection before it goes back to the queue. If that
// request is there already, it overtakes all others, and in a flood they would wait for ever.
func (r *Request) Pause() time.Duration {
	if r.member == nil {
		return 0
	}
	return time.Duration(r.pause * 1e9)
}

// Start takes a place. If it returns false, the request must wait: call Wait. Otherwise the caller
// must call End. shared says that other tenants use the cluster; if not, nothing waits.
func (m *Member) Start(r *Request, c Claim, shared bool, nanos int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(nanos)
	f := m.flowOf(c)
	if shared && !c.Guaranteed && m.mustWait(f, c.Work, now) {
		return false
	}
	m.place(r, f, c.Work, now)
	return true
}

// mustWait reports whether the next request of a flow has to wait.
func (m *Member) mustWait(f *flow, work bool, now float64) bool {
	if work && m.isWorkHeldBack(f) {
		return true
	} else if !work && f.heldWork+f.queued > 0 && f.queuedPlain() == 0 && f.held-f.heldWork < few {
		return false
	}
	return f.queued > 0 || f.held >= f.burst() && (len(m.waiting) > 0 || !m.hasRoom(f, now)) && !m.isWithinShare(f, f.held+1, now)
}

// burst returns how many requests a flow may have in any case. Otherwise eight tenants that flood a cluster of
// small members could have three each at all of them.
func (f *flow) burst() int {
	if f.waitsElsewhere {
		return 0
	}
	return few
}

// hasRoom reports whether there is a place for a tenant that is over its share.
func (m *Member) hasRoom(f *flow, now float64) bool {
	// A flood may ask for other pages than the tenant did before, and the quick ones end first.
	time := max(f.time, m.size.oldestHeavy/2)
	if f.time == 0 || f.queued == 0 && now-f.waitedAt > 1 {
		time = 0
	}
	return float64(m.held)+0.5 <= m.size.limit() && (m.isMinor(f) || float64(max(m.heavy, f.held))+0.5 <= m.size.heavyMax(time))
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

// isOverfull reports whether far more requests are in flight than should be, for example because slow
// ones keep all workers.
func (m *Member) isOverfull() bool { return float64(m.held) > m.overfullAt() }

func (m *Member) overfullAt() float64 { return 1.25*m.shareOf() + few }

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
	if wants <= f.burst() {
		return true
	}
	sum, rivals, limit, held := float64(wants), 0.0, m.shareOf(), float64(m.held)
	for _, g := range m.flows {
		if g != f {
			sum += min(float64(g.held+g.queued), float64(wants)*g.weight/f.weight)
			rivals += g.weight * float64(min(g.queued, 1))
		}
	}
	if rivals == 0 && sum > held { // it is the largest
		return sum <= limit && m.hasRoom(f, now)
	}
	return sum <= min(max(limit, held), m.overfullAt()) || rivals > 0 && !m.isOverfull() && float64(wants) <= limit*f.weight/(f.weight+rivals)+float64(f.burst())
}

// isSmall reports whether a tenant is one of those that sharing protects, so that its times show harm.
func (m *Member) isSmall(f *flow, now float64) bool {
	return now-f.waitedAt > habitTime && !f.waitsElsewhere && (f.held <= few || 3*f.held <= m.held)
}

// place gives a place to a request.
func (m *Member) place(r *Request, f *flow, work bool, now float64) {
	m.held++
	f.held++
	*r = Request{member: m, flow: f, prev: m.last, sent: now, stalled: m.stalled, found: m.held, ended: m.size.ends.count,
		unqueued: m.size.isUnqueued(float64(m.held)), heavy: now-f.waitedAt < 1, small: !work && m.isSmall(f, now), work: work}
	if work {
		m.work++
		f.heldWork++
	}
	beyond := !r.unqueued || m.size.known > 0 && float64(m.held) > m.size.known
	if now < m.contestedUntil || beyond && m.size.isDominated() && len(m.flows) > 1 {
		r.pause = min(max(f.time, m.size.small.mean)/20, pauseMax)
	}
	if r.heavy {
		m.heavy++
	}
	if m.last != nil {
		m.last.next = r
	} else {
		m.first = r
	}
	m.last = r
}

// End gives the place of a request back, if it has one. served says that the member has sent a whole
// response in the usual way, so that its time says something about the member.
func (r *Request) End(served bool, nanos int64) {
	m, f := r.member, r.flow
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(nanos)
	// On a busy machine, responses are seen late and in any order, which would prove any size.
	if served = served && m.stalled-r.stalled < (now-r.sent)/4+1e-9; served {
		m.polls.record(r, now)
	}
	if r.parked {
		f.parked--
	} else {
		r.small = r.small && m.isSmall(f, now)
		m.unlink(r)
		m.size.record(r, served, now)
	}
	r.member, r.flow = nil, nil
	m.forgetIfIdle(f)
	m.startWaiting(now)
}

// unlink ends the count of a request.
func (m *Member) unlink(r *Request) {
	if r.prev != nil {
		r.prev.next = r.next
	} else {
		m.first = r.next
	}
	if r.next != nil {
		r.next.prev = r.prev
	} else {
		m.last = r.prev
	}
	r.prev, r.next = nil, nil
	m.held--
	r.flow.held--
	if r.heavy {
		m.heavy--
	}
	if r.work {
		m.work--
		r.flow.heldWork--
	}
}

// advance returns the time, and does what is due.
func (m *Member) advance(nanos int64) (now float64) {
	before := m.clock.now()
	now = m.clock.read(nanos)
	if gap := now - before - 2*TickEvery.Seconds(); gap > 0 && len(m.waiting) > 0 {
		m.stalled += gap // Tick would have come meanwhile
	}
	if passed := now - m.tidiedAt; passed >= tidyEvery {
		if m.tidiedAt = now; m.size.proven == 0 {
			m.size.reset(0, now)
		}
		m.tidy(now, passed)
	}
	return now
}

// tidy does all that is not done for each request.
func (m *Member) tidy(now, passed float64) {
	m.park(now, passed)
	part := min(passed/0.5, 1)
	m.meanHeld += (float64(m.held) - m.meanHeld) * part
	u := use{peers: m.peers, inFlight: float64(m.held), light: m.size.light + (float64(m.held-m.heavy)-m.size.light)*part,
		large: float64(m.heavy) + m.peers.InFlight - m.peers.Light, waiting: len(m.waiting) > 0, onlyHeavy: true}
	m.meanOthers -= m.meanOthers * min(passed/memory, 1)
	for _, f := range m.flows {
		if f.queuedPlain() == 0 {
			m.meanOthers += float64(f.held-f.heldWork) * min(passed/memory, 1)
		}
		f.meanHeld += (float64(f.held) - f.meanHeld) * part
		u.onlyHeavy = u.onlyHeavy && (f.held == 0 || f.queued > 0)
		u.largest, u.large = max(u.largest, float64(f.held+f.queued)), max(u.large, float64(f.held))
	}
	for _, f := range m.waiting {
		f.waitedAt, u.heavyTime = now, max(u.heavyTime, f.time)
		if f.queuedPlain() < f.queued {
			u.work = true
		}
		if f.queuedPlain() > 0 {
			u.polls = u.polls || f.hasPolls || f.time > 2*pollAge && f.heldWork == 0
		}
	}
	if m.first != nil {
		u.oldest = now - m.first.sent
	}
	for r := m.first; r != nil && u.waiting; r = r.next {
		if r.flow.queued == 0 {
			continue
		}
		if u.oldestHeavy = max(u.oldestHeavy, now-r.sent); !r.work && r.flow.queuedPlain() > 0 {
			u.polls = u.polls || now-r.sent > max(pollAge, 6*u.heavyTime)
			break
		}
	}
	m.size.update(u, now, passed)
	m.backlog = 0
	for _, f := range m.waiting {
		m.backlog = max(m.backlog, f.backlog())
	}
}

// Waiting returns how many requests wait for the member.
func (m *Member) Waiting() int64 { return m.waitingNow.Load() }

// Cost says how bad the member is for a request of a tenant, while requests wait in the cluster. Requests avoid
// a member that tries a step, and one of which their tenant has much. waits says that this one would wait.
func (m *Member) Cost(c Claim, nanos int64) (cost float64, waits bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, own := m.advance(nanos), 0
	if f := m.byTenant[c.Tenant]; f != nil {
		own, waits = f.held+f.queued, m.mustWait(f, c.Work, now)
	}
	limit := max(m.size.limit(), 1)
	safe := limit
	if m.size.isFull() {
		safe = min(limit, m.size.base())
	}
	return float64(m.held+1)/safe + float64(own)/limit, waits
}
