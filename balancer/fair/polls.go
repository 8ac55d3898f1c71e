package fair

const (
	// A request is old after pollAge seconds, or after oldAge if most requests that get so old are long polls.
	pollAge, oldAge = 6.0, 1.0
	// habitTime is in how many seconds the old requests of a tenant become its habit.
	habitTime = 10.0
	// A silent stream gets a piece at most once in so many seconds.
	heartbeatMin = 4.0
	// With more tenants at a member, the streams of those that have few are forgotten. Otherwise tidy would visit them all.
	flowsMany = 1000
)

// polls is what a member knows about requests that only wait in it, such as long polls.
type polls struct {
	part      float64 // of the requests that took longer than oldAge
	overtaken float64 // when the last request was sent that has ended; those before it are in no queue
}

// record learns from a request that has ended.
func (p *polls) record(r *Request, now float64) {
	switch took := now - r.sent; {
	case r.work:
	case took > pollAge && (r.parked || !r.heavy) && p.overtaken > now-pollAge/2:
		p.part += (1 - p.part) / 8
	case took > oldAge && !r.heavy:
		p.part -= p.part / 8
	}
	p.overtaken = max(p.overtaken, r.sent)
}

// park stops counting long polls. Otherwise a tenant with thousands of them would seem to be the one
// that floods.
//
// An old request could as well keep a worker busy. So a tenant's old requests are parked only as far as
// they are its habit: it has had as many for a while, without filling the member.
func (m *Member) park(now, passed float64) {
	age, usual := pollAge, m.polls.part > 0.6
	if usual {
		age = oldAge
	}
	var next *Request
	for r := m.first; r != nil && m.polls.overtaken-r.sent > age; r = next {
		f := r.flow
		if next = r.next; r.work || f.isSuspect() {
			continue
		}
		if float64(f.parked+1) < f.habit || f.nature == idle && now-r.sent > pollAge || usual && !r.heavy && float64(f.parked) < 1.25*f.habit+1 {
			m.parkRequest(r, now)
		} else {
			f.old++
		}
	}
	if m.size.given > 0 {
		m.noteCommon(now)
	}
	for _, f := range m.flows {
		old := f.old + f.parked
		if !m.size.isFull() || now-f.waitedAt > habitTime {
			f.habit += (float64(old) - f.habit) * min(passed/habitTime, 1)
		}
		// A few requests to a slow page can be old by chance.
		slowPage := old < 8 && f.time >= pollAge/4 && f.time <= 2*pollAge
		f.hasPolls, f.old = f.hasPolls && old > 0 || 2*old > f.held+f.parked && !slowPage, 0
	}
}

// Stream says that a piece of the response has come, and that it goes on. It takes no lock.
func (r *Request) Stream() { r.pieces.Add(1) }

func (r *Request) hasBegun() bool { return r.pieces.Load() > 0 }

// isSilent reports whether the member has sent hardly more than the beginning of the response, as is usual for an idle stream.
func (r *Request) isSilent(now float64) bool {
	return r.hasBegun() && now-r.sent > oldAge && !r.hasManyPieces(now)
}

func (r *Request) hasManyPieces(now float64) bool {
	return float64(r.pieces.Load()) > 2+(now-r.sent)/heartbeatMin
}

// Linger says that the response has begun long ago, and goes on. If it is silent, it does not count any more, unless its tenant has to wait.
func (r *Request) Linger(nanos int64) {
	m := r.member
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(nanos)
	f := r.flow // advance can change it
	r.lingers = true
	isIdle := f.nature == idle || now < m.common.sureUntil
	if r.work || f.isSuspect() || !isIdle && now-f.waitedAt <= habitTime {
		return
	}
	forget := len(m.flows) > flowsMany && float64(f.held+f.parked) <= max(m.size.given/4, few)
	if !r.parked && (forget || r.isSilent(now) || isIdle || m.size.given == 0) {
		m.parkRequest(r, now)
	}
	if forget {
		r.member, r.flow, f.parked = nil, nil, f.parked-1
		m.forgetIfIdle(f)
	}
	m.startWaiting(now)
}

func (m *Member) parkRequest(r *Request, now float64) {
	m.unlink(r)
	m.size.ends.add(now, 0)
	r.parked = true
	r.flow.parked++
	r.flow.parkedPaths.add(r.path)
}

// seemsToPoll reports whether the requests of a waiting tenant could be long polls.
func (f *flow) seemsToPoll() bool {
	isLong := f.time > 2*pollAge || f.time > pollAge && f.nature != unknown && !f.isBusy
	return f.hasPolls || isLong && f.heldWork == 0 || f.oldest > max(pollAge, 6*f.time) || f.oldest > pollAge && f.hardlyEnds()
}

// hardlyEnds reports whether a waiting tenant gets few responses for its places, as if most of its requests were long polls.
func (f *flow) hardlyEnds() bool { return f.heldWork == 0 && f.spent > 2*pollAge*(f.ended+1) }
