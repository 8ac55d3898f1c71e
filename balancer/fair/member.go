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
	"cmp"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// few is how many requests each tenant may have at a member in any case. Smaller shares mean nothing.
	few = 3
	// Request.Pause is this part of the time of a request, and at most so many seconds.
	pausePart, pauseMax = 0.05, 0.01
	// tidyEvery is the time between two calls of tidy.
	tidyEvery = 0.05
)

// Claim says whose a request is, and what this tenant is entitled to.
type Claim struct {
	Tenant     int64
	Client     uint64 // the clients of a tenant take turns in its queue
	Path       uint64 // a hash, with IDs folded together
	Weight     int    // its share, compared with the other tenants; at least 1
	Waits      bool   // the tenant has many waiting requests in the cluster
	Guaranteed bool   // the request never waits
	Work       bool   // it keeps a worker busy for as long as it lasts
	Class      Class
	In         *Tenant // the result of Cluster.Use; may be nil
}

// Member shares the places of one member. Its zero value is ready, and safe for concurrent use.
type Member struct {
	waitingNow atomic.Int64 // for those who take no lock

	mu sync.Mutex // guards all below
	shares
	clock          clock
	size           size
	polls          polls
	judged         []*flow // those whose nature is not unknown
	blamedAt       float64 // see blame
	common         common
	witnesses      witnesses
	try            try
	peers          Peers
	abandoned      []abandoned
	underWay       underWay
	first, last    *Request // in flight and not parked, in the order of sending
	heavy          int      // how many of them are heavy
	work           int      // and how many are work
	workSince      float64  // since when there is some
	meanHeld       float64  // the number of all, as an average
	meanOthers     float64  // the same without work and floods
	backlog        float64  // the largest of all flows
	nextStart      float64  // see startWaiting
	contestedUntil float64  // requests have waited a short time before
	stalled        float64  // for how many seconds in all this process did not run
	tidiedAt       float64
	checkedAt      float64 // see tick
	nextStranded   float64 // when moveStranded looks again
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
	waited     float64 // for its place
	delay      float64 // it has then waited so long for its connection, see Send
	stalled    float64 // Member.stalled when it got the place
	found      int     // requests that the member had when it was sent, with itself
	ended      uint64  // requests that had ended by then
	unqueued   bool    // the member had a free worker for it, as far as is known
	heavy      bool    // its tenant has to wait
	small      bool    // see isSmall
	parked     bool
	pieces     atomic.Int32 // see Stream
	runsSince  float64      // see Member.ageOf
	path       uint64
	isBlamed   bool    // see Member.convict
	lingers    bool    // see Linger
	work       bool    // see Claim.Work
	isUnsent   bool    // see Send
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
	m.place(r, f, &c, now)
	return true
}

// place gives a place to a request.
func (m *Member) place(r *Request, f *flow, c *Claim, now float64) {
	m.held++
	f.held++
	*r = Request{member: m, flow: f, prev: m.last, sent: now, stalled: m.stalled, found: m.held - m.underWay.unsent, ended: m.size.ends.count,
		unqueued: m.size.isUnqueued(float64(m.held)), heavy: now-f.waitedAt < 1, small: !c.Work && m.isSmall(f, now), work: c.Work, path: c.Path}
	if len(m.judged) > 0 {
		if held, limit, isApart := m.room(f); isApart {
			r.unqueued = held <= limit+0.5
		}
	}
	if c.Work {
		if m.work++; m.work == 1 {
			m.workSince = m.clock.now()
		}
		f.heldWork++
	}
	beyond := !r.unqueued || m.size.known > 0 && float64(m.held) > m.size.known
	if now < m.contestedUntil || beyond && m.size.isDominated() && len(m.flows) > 1 {
		r.pause = min(max(f.time, m.size.small.mean)*pausePart, pauseMax)
	}
	if r.isUnsent = r.pause > 0; r.isUnsent {
		m.underWay.unsent++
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
	m := r.member
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(nanos)
	m.release(r, served, now)
	m.startWaiting(now)
}

// release is End, but starts no waiting request.
func (m *Member) release(r *Request, served bool, now float64) {
	f := r.flow
	// On a busy machine, responses are seen late and in any order, which would prove any size.
	if served = served && m.stalled-r.stalled < (now-r.sent)/4+1e-9; served && !r.lingers {
		m.polls.record(r, now)
	}
	if served && r.work {
		f.workTime = (cmp.Or(f.workTime, now-r.sent) + now - r.sent) / 2
	}
	if r.parked || r.isBlamed {
		f.mayBeAcquitted = false
	}
	if r.parked {
		f.parked--
	} else {
		r.small = r.small && m.isSmall(f, now)
		m.unlink(r)
		if least, hadWorker := m.size.record(r, served, now); hadWorker && m.size.given > 0 && f.nature != idle {
			m.hear(r, served, least, now)
		}
	}
	r.member, r.flow = nil, nil
	m.forgetIfIdle(f)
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
	m.underWay.drop(r)
	m.held--
	r.flow.held--
	r.flow.ended++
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
	if m.endAbandoned(now); m.size.given > 0 {
		m.findPaths(now)
	}
	m.park(now, passed)
	part := min(passed/0.5, 1)
	m.meanHeld += (float64(m.held) - m.meanHeld) * part
	u := use{peers: m.peers, inFlight: float64(m.held), light: m.size.light + (float64(m.held-m.heavy)-m.size.light)*part,
		large: float64(m.heavy) + m.peers.InFlight - m.peers.Light, waiting: len(m.waiting) > 0, onlyHeavy: true}
	m.meanOthers -= m.meanOthers * min(passed/memory, 1)
	for _, f := range m.flows {
		f.usual -= f.usual * min(passed/memory, 1)
		if f.oldest = 0; f.queuedPlain() == 0 && f.nature == unknown {
			n := float64(f.held-f.heldWork) * min(passed/memory, 1)
			m.meanOthers, f.usual = m.meanOthers+n, f.usual+n
		}
		if keep := 1 - min(passed/memory, 1); now-f.waitedAt < habitTime {
			f.spent, f.ended = f.spent*keep+float64(f.held)*min(passed, 2*tidyEvery), f.ended*keep
		}
		f.meanHeld += (float64(f.held) - f.meanHeld) * part
		u.onlyHeavy = u.onlyHeavy && (f.held == 0 || f.queued > 0)
		if u.large = max(u.large, float64(f.held)); float64(f.held+f.queued) > u.largest {
			u.largest, u.largestTenant = float64(f.held+f.queued), f.tenant
		}
	}
	if m.first != nil {
		u.oldest = now - m.first.sent
	}
	for r := m.first; r != nil && u.waiting; r = r.next {
		if f := r.flow; f.queued > 0 {
			if u.oldestHeavy = max(u.oldestHeavy, now-r.sent); !r.work {
				if f.oldest == 0 {
					f.isSilent, f.isBusy = r.isSilent(now), r.hasBegun() && !r.isSilent(now)
				}
				f.oldest = max(f.oldest, m.ageOf(r, now))
			}
		}
	}
	u.noQueue = u.waiting && m.size.given == 0 && m.hasBegunNewest()
	m.judge(now)
	for _, f := range m.waiting {
		if f.lent > 0 && f.oldest > max(2*oldAge, 4*f.time) {
			f.lent = 0
		}
		if f.waitedAt = now; f.nature != idle || !f.seemsToPoll() {
			u.heavyTime = max(u.heavyTime, f.time)
		}
		u.work = u.work || f.queuedPlain() < f.queued
		u.polls = u.polls || f.queuedPlain() > 0 && !f.isSuspect() && (f.seemsToPoll() || f.nature == idle && now-f.natureAt < habitTime || f.isSilent && now < m.common.sureUntil)
	}
	m.size.update(u, now, passed)
	m.backlog = 0
	for _, f := range m.waiting {
		m.backlog = max(m.backlog, f.backlog())
	}
}

// hasBegunNewest reports whether the responses have begun to the newest request of the waiting tenants, and to all later ones.
// Then the earlier requests are in no queue either.
func (m *Member) hasBegunNewest() bool {
	for r := m.last; r != nil && r.hasBegun(); r = r.prev {
		if r.flow.queued > 0 {
			return true
		}
	}
	return false
}

// Waiting returns how many requests wait for the member.
func (m *Member) Waiting() int64 { return m.waitingNow.Load() }
