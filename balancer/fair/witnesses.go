package fair

import (
	"math"
	"slices"
)

const (
	// countEvery is the shortest time between two witnesses for which all requests in flight are counted.
	countEvery = 0.005
	// A witness that comes with less than this part of its fellows too many says little by being late.
	weakMiss = 0.4
	// A response can be seen so many seconds after its worker has begun the next request.
	seenLate = 0.012
	// A miss takes back this part of a hint.
	missPerHint = 0.3
)

// witnesses is what a member knows from short requests, see natures.go.
type witnesses struct {
	last      float64 // when the latest one was sent
	countedAt float64
	calmAt    float64 // until then, they can be late because the member has stalled
	ended     []span  // the last requests that can have had a worker, while tenants are judged
}

// span is when a request was sent, and when it ended.
type span struct{ sent, ended float64 }

// hear learns from a request that has ended after it had a worker for at least so many seconds.
func (m *Member) hear(r *Request, served bool, least, now float64) {
	w, t, f, took := &m.witnesses, &m.try, r.flow, now-r.sent
	if f.isSuspect() && f != t.of {
		t.shown = max(t.shown-1, m.size.given)
	}
	if len(m.judged) > 0 && (!f.isSuspect() || took < oldAge) {
		if most := int(m.size.given) + 8; len(w.ended) >= 2*most {
			w.ended = append(w.ended[:0], w.ended[len(w.ended)-most:]...)
		}
		w.ended = append(w.ended, span{r.sent, now})
	}
	if !served {
		return
	}
	if t.of != nil && t.filledAt > 0 && f.nature == unknown && r.sent > max(t.filledAt, w.last) && took > 1.5*m.size.small.slow() {
		t.missed += took / m.size.small.slow() / 2
	}
	// The member has stalled. The first stage cannot cause that, and a slow page would have been overtaken.
	if r.small && took > max(oldAge, 5*m.size.small.slow()) && w.last < r.sent+took/2 && t.filledAt == 0 {
		t.missed, w.calmAt = 0, now+oldAge
	}
	if r.small && took < pollAge || took < oldAge {
		if len(m.judged) > 0 {
			m.acquit(now)
		}
		if w.last = max(w.last, r.sent); now-w.countedAt >= countEvery && slices.ContainsFunc(m.judged, (*flow).isSuspect) {
			w.countedAt = now
			m.witness(r, least, now)
		}
	}
	m.judgeTry(now)
}

// witness learns from the requests that were sent before a witness.
func (m *Member) witness(r *Request, least, now float64) {
	t, size := &m.try, m.size.given
	long, short := 0.0, m.countOvertaken(r, now)
	if r.flow.floor.known < roundRequests { // a few of its requests can all have been slow
		least = min(least, m.size.floor.time)
	}
	for _, f := range m.judged {
		if !f.isSuspect() {
			continue
		}
		allFit := f == t.of && t.filledAt > 0 && t.missed == 0 && f.queuedPlain() == 0 && f.before >= f.held-f.heldWork+f.parked
		if float64(f.before) >= size || allFit {
			if m.setNature(f, idle, now); float64(f.before) < size {
				f.fitted, f.hints = f.before, max(f.hints, 2*hintsMin) // so more are tried at once
			}
			m.size.proven = max(m.size.proven, float64(m.held))
			return
		}
		long += float64(f.before)
	}
	// A quick witness can be seen before the response that has freed its worker.
	unseen := m.size.small.rate * max(seenLate-least, 0) / 4
	unseen = math.Floor(min(unseen+2*math.Sqrt(unseen), short/2))
	// With the witness, so many surely were in the member at a time, so many probably were, and so many were sent to it.
	sure, shown, offered := long+short+1-unseen, long+short-unseen, long+short
	late := max(0.02*least, min(seenLate, least/4))
	for _, q := range slices.Backward(m.witnesses.ended) {
		if q.ended < r.sent {
			break
		}
		if q.sent <= r.sent && q.ended >= r.sent+late {
			if offered++; q.ended >= now-least+late {
				shown++
			}
		}
	}
	for _, f := range m.judged { // what the other suspects cannot explain is a hint
		switch others := long - float64(f.before); {
		case !f.isSuspect() || shown-others <= size:
		case f == t.of && t.filledAt == 0 && t.missed > 0 && shown-others == size+1: // after a miss, one late response is more likely
		case sure-others > size:
			f.hints += 2
		case f.nature != works:
			f.hints++
		}
	}
	switch {
	case t.of == nil || t.filledAt > 0:
	case shown == t.shown+1 && t.missed > -1: // one response that is seen very late looks the same
		if t.missed--; sure > t.shown {
			t.missed = -1
		}
	case shown > t.shown:
		t.shown, t.missed, t.missedAt, t.widened = shown, 0, 0, false
	case offered > t.shown && now > m.witnesses.calmAt:
		part := min((offered-t.shown)/(offered-long), 1)
		t.of.hints = max(t.of.hints-part*missPerHint, 0)
		if t.missed += part * min(part/weakMiss, 1); part > weakMiss/2 {
			t.missedAt = now
		}
	}
}

// countOvertaken sets how many requests of each suspect a witness has overtaken. It returns how many others that have a worker.
func (m *Member) countOvertaken(r *Request, now float64) (others float64) {
	for _, f := range m.judged {
		f.before = f.parked
	}
	for q := m.first; q != nil && q.sent < r.sent; q = q.next {
		switch f := q.flow; {
		case q.isUnsent || q.sent+q.delay > r.sent+r.delay: // it has waited for its connection, see underway.go
		case q.work:
			others++
		case f.isSuspect():
			f.before++
		case f.nature != idle && !f.isApart && !q.hasBegun() && now-q.sent < max(oldAge, 5*m.size.small.slow()):
			others++
		}
	}
	return others
}

// unanswered counts the requests of small tenants, except some, that were sent before a time, have nothing of a response, and that
// no witness has overtaken.
func (m *Member) unanswered(before float64, except []*flow) (n int) {
	for r := m.last; r != nil && r.sent > m.witnesses.last; r = r.prev {
		if r.small && r.sent < before && r.flow.nature == unknown && !r.hasBegun() && !slices.Contains(except, r.flow) {
			n++
		}
	}
	return n
}
