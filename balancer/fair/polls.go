package fair

const (
	// A request is old after pollAge seconds, or after oldAge if most requests that get so old are long polls.
	pollAge, oldAge = 6.0, 1.0
	// habitTime is in how many seconds the old requests of a tenant become its habit.
	habitTime = 10.0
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
		if next = r.next; r.work {
			continue
		}
		if float64(f.parked+1) < f.habit || usual && !r.heavy && float64(f.parked) < 1.25*f.habit+1 {
			m.unlink(r)
			m.size.ends.add(now, 0)
			r.parked = true
			f.parked++
		} else {
			f.old++
		}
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
