package fair

import "math"

const (
	// slowdownMax is how much longer the requests of small tenants may take, as a logarithm: 1.35 times.
	slowdownMax = 0.3
	// usualMin requests show what is usual, and about usualMax are remembered.
	usualMin, usualMax = 12, 200
	rateRequests       = 40 // so many responses show their rate
	trialsMax          = 3  // so many measurements of the rate must show that a ceiling helps
	// On a busy processor, times fall with the places. A ceiling must show this part of that, as a logarithm.
	gainMin = 0.3
)

// slowdown limits members that have no queue, but work on all requests at once, as a busy processor
// does. There the order of the responses proves any size.
//
// If small tenants take far longer than usual while another one has much of the member, a ceiling first stops
// the growth, and then falls to where they would not (Little's law). It stays only if it costs little: with
// far fewer places, the large tenants must get nearly as many responses, and get each one sooner. Otherwise they
// were not the cause.
type slowdown struct {
	// Usual are these times, as logarithms, from so many requests, which found so many in flight.
	usual, variance, known, level float64
	// By how much the last requests were too slow in all (Page's CUSUM), their number, and the sums of their
	// slowness and of the logarithm of the requests in flight.
	excess, requests, slow, inFlight float64

	ceiling float64 // 0: none
	wanted  float64 // the ceiling that small tenants need; 0: they are fine
	// At the first ceiling, large tenants got so many responses a second with so many places; 0: not measured yet.
	rate, places float64
	// Since the current measurement began, large tenants got so many responses. They had so many places then.
	began, large, placesThen float64
	trials                   int
	helped                   bool
	failures                 int // ceilings in a row that did not help

	// The times of the largest tenant: of its requests that were sent from setAt to cutAt, and of those below the lowered ceiling.
	tenant        int64
	setAt, cutAt  float64
	before, after logTimes
	highest       float64 // requests in flight at cutAt
}

// logTimes sums up the logarithms of times.
type logTimes struct{ count, sum float64 }

func (t *logTimes) add(took float64) { t.count, t.sum = t.count+1, t.sum+logTime(took) }

// logTime ignores a few milliseconds, which nobody notices.
func logTime(took float64) float64 { return math.Log(took + 0.005) }

// compare learns from a request of any tenant.
func (d *slowdown) compare(r *Request, took float64) {
	switch {
	case d.ceiling == 0 || r.flow.tenant != d.tenant || r.sent < d.setAt:
	case d.rate == 0 || r.sent < d.cutAt:
		d.before.add(took)
	case float64(r.found) < d.highest/2:
		d.after.add(took)
	}
}

// isInVain reports whether the requests of the largest tenant have hardly become faster with fewer places.
func (d *slowdown) isInVain() bool {
	if d.before.count < few || d.after.count < few {
		return false
	}
	return d.after.sum/d.after.count-d.before.sum/d.before.count > gainMin*math.Log(min(d.ceiling/d.highest, 0.5))
}

// record learns from a request of a small tenant.
func (d *slowdown) record(s *size, took, found, now float64) {
	x := logTime(took) - d.usual
	if d.known == 0 {
		d.usual, d.variance, d.level, x = x, 0.5, found, 0
	}
	suspect := d.ceiling > 0 || s.waiting || s.isDominated()
	if d.ceiling == 0 && (!suspect || d.known < usualMin || found <= 1.25*d.level+2) {
		d.known = min(d.known+1, usualMax)
		d.usual += x / d.known
		d.variance += (min(x*x, 4) - d.variance) / (d.known + 1)
		d.level += (found - d.level) / d.known
	}
	if suspect && d.known >= usualMin {
		if d.excess += min(x, 2) - slowdownMax - 2*math.Sqrt(d.variance/d.known); d.excess > 0 {
			d.requests, d.slow, d.inFlight = d.requests+1, d.slow+x, d.inFlight+math.Log((found+s.inFlight)/2)
			if d.excess <= 8*d.variance+1.5 {
				return
			}
			if d.wanted = max(math.Exp(slowdownMax+(d.inFlight-d.slow)/d.requests), s.small.places()+few); d.ceiling == 0 {
				d.ceiling, d.rate, d.trials, d.began, d.large = max(s.inFlight, 1), 0, 0, now, 0
				d.tenant, d.setAt, d.before, d.after = s.largestTenant, now, logTimes{}, logTimes{}
			}
		}
	}
	d.excess, d.requests, d.slow, d.inFlight = 0, 0, 0, 0
}

// update moves the ceiling after each measurement of the rate.
func (d *slowdown) update(s *size, now float64) {
	passed, longest := now-d.began, 2*s.small.slow()+3
	if d.rate > 0 {
		longest = min(longest, 2*rateRequests/d.rate)
	}
	isOut := !d.helped && s.large < s.inFlight/4 && s.inFlight > 2*d.ceiling // the large tenants, and the others are as slow as before
	if d.ceiling > 0 && d.rate > 0 && (isOut || d.isInVain()) {
		*d = slowdown{}
	}
	if d.ceiling == 0 || passed < longest && (d.large < rateRequests || passed < s.small.slow()) {
		return
	}
	switch rate := d.large / passed; {
	case d.rate == 0:
		d.cut(s, rate)
		d.cutAt, d.highest = now, s.inFlight
	case !d.helped:
		d.try(s, rate)
	default:
		d.hold(s, rate)
	}
	d.began, d.large, d.placesThen = now, 0, s.large
}

// cut lowers the first ceiling, if it is so much that the rate can show whether it helps.
func (d *slowdown) cut(s *size, rate float64) {
	working := min(s.inFlight, s.proven) // the others are in a queue
	if d.ceiling = 0; rate > 0 && s.large >= max(floodMin, s.inFlight/2) && d.wanted < working/2.5 {
		d.ceiling, d.wanted, d.rate, d.places = d.wanted, 0, rate, s.large*working/s.inFlight
	}
}

// try finds out whether the ceiling helps. It takes a while until so few requests are in flight.
func (d *slowdown) try(s *size, rate float64) {
	part := d.placesThen / d.places
	if part > 0.4 && s.large < d.placesThen && rate > d.rate/2 {
		return
	}
	d.helped = s.waiting && part <= 0.4 && rate > d.rate*math.Pow(max(part, 0.05), 0.6)
	switch d.trials++; {
	case d.helped:
		d.failures = 0
	case d.trials >= trialsMax && d.failures > 0, part <= 0.4 && rate < 1.2*part*d.rate:
		*d = slowdown{} // the times of now are usual
	case d.trials >= trialsMax:
		d.ceiling, d.failures = 0, 1
	}
}

// hold keeps the ceiling where small tenants are just fine, and removes it when it is not needed any more.
func (d *slowdown) hold(s *size, rate float64) {
	switch {
	case s.inFlight > 1.2*d.ceiling && s.large > s.inFlight/2: // it is not reached yet
	case d.wanted > 0 && d.wanted < d.ceiling:
		d.ceiling = max(d.wanted, d.ceiling/2)
	case !s.waiting || rate < 0.6*d.rate || s.small.rate < 0.1:
		d.ceiling, d.rate = 1.2*d.ceiling, 0.95*d.rate
	default:
		d.ceiling *= 1.02
	}
	if d.wanted = 0; d.ceiling > d.places+s.small.places() && !s.waiting || d.ceiling > 2*s.limitByProofs() {
		d.ceiling, d.helped = 0, false
	}
}
