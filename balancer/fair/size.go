package fair

import "math"

// How many requests can a member handle at the same time? Times alone cannot tell, because a slow page
// looks like a queue. The order of the responses can: a member with 20 workers and a queue begins a request
// only when all but 19 of the earlier ones have ended.
//
//  1. Each response proves a size: the requests that were in flight when it was sent, less those that ended
//     before the member can have begun it. A quick response beside 500 slow requests proves 500.
//  2. The limit is a step above the proven size. A proof beyond it raises it at once, and doubles the step. So
//     harmless load, long polls too, is let in within a few response times.
//  3. If enough requests were sent beyond the proven size and none has proved more, the member is full. The
//     limit rests at its size, for longer each time, and then tries a small step again.
//  4. Steps are only as large as small tenants can bear, because a step too far is a queue in the member.
//  5. Proofs need the shortest time of a request, the floor. It never rises by itself, or a queue would become
//     part of it. It is measured anew in a dip below the size, at every third rest.
//  6. A worker that a slow page has cannot be taken back. So during a rest, heavy tenants leave free what
//     the small ones need, unless their own requests end soon enough.
//
// A given size is a rest that ends only for long polls. Members that have no queue, but get slower with each
// request, prove any size; slowdown.go is for them.
const (
	firstSize = 4.0 // the smallest members have about so many workers
	// The first step is from firstStepMin to 1, and later ones from stepMin to stepMax, as parts of the size.
	firstStepMin, stepMin, stepMax = 0.45, 0.1, 0.4
	passPart                       = 0.3 // a proof of this part of a step passes it
	// The member is full when so many requests would have passed the step if it were not.
	missedMax = 5.0
	// So many requests of small tenants that took hurtTimes longer than their slow ones end all doubt.
	hurtMin, hurtTimes = 4, 3.0
	restMax            = 24 // rounds
	// A request that takes this part of the time of others, and at most so many seconds, may have needed no worker,
	// like a file beside PHP. It shows nothing.
	bypassPart, bypassMax = 0.02, 0.01
	roundRequests         = 40
	dipPart               = 0.8
	memory                = 5.0 // seconds in which a size that is not needed is forgotten; size.known stays
	bestRequests          = 100 // the best proof is that of so many requests, or up to twice as many
)

// size finds out how many requests a member can handle at the same time. Member.mu guards it.
type size struct {
	use
	given    float64 // by the operator or the member; 0: none
	known    float64 // of all load balancers, when it was last full; 0: it never was
	proven   float64 // of this load balancer
	step     float64
	lent     float64 // factor on the limit while there are no responses to learn from
	stops    int     // how often in a row it was found full
	rest     int     // rounds until the next step
	dip      bool
	slowdown slowdown

	// The current round began at the size from, and has had so many requests, which took so long together.
	began, from, requests, took float64
	missed                      float64 // see missedMax
	hurt                        int     // see hurtMin
	triedAt                     float64 // when the current step began

	best        [2]struct{ proof, of float64 } // the best proof of so many requests, now and before
	ends        ends
	floor       floor   // of all requests
	floorsSince float64 // when the floors were last measured anew
	small       times   // of small tenants
	// A dip has not been reached since dipAt, although heavy tenants are out. dipFrom were in flight then.
	dipAt, dipFrom float64
	dipFails       bool
}

// use is how a member is used, see Member.tidy.
type use struct {
	peers         Peers
	inFlight      float64
	light         float64 // requests in flight of tenants that do not wait, as an average
	largest       float64 // requests of the tenant that wants most
	largestTenant int64
	large         float64 // requests in flight of heavy tenants, or of the largest one
	heavyTime     float64 // how long the requests of the slowest waiting tenant take; 0: not known
	oldest        float64 // age of the oldest request in flight
	oldestHeavy   float64 // the same of waiting tenants
	waiting       bool
	onlyHeavy     bool // all requests in flight are of waiting tenants
	noQueue       bool // streams show that none of them waits in the member; for a given size, see natures.go
	work          bool // one asks for work, see work.go
	polls         bool // a waiting tenant seems to have long polls
}

func (s *size) isFixed() bool     { return s.given > 0 && !s.polls }
func (s *size) isRaised() bool    { return s.given > 0 && (s.polls || s.proven > s.given) }
func (s *size) isResting() bool   { return s.rest > 0 || s.isFixed() }
func (s *size) isDominated() bool { return s.largest >= floodMin && s.largest > 0.4*s.inFlight }
func (s *size) isFull() bool      { return s.stops > 0 || s.isSurelyFull() }

// isSurelyFull reports whether more heavy requests are known to harm the others. A given size counts
// when heavy requests have ended, so that they are no long polls.
func (s *size) isSurelyFull() bool {
	return s.stops > 1 || s.slowdown.helped || s.isFixed() && (s.work || s.heavyTime > 0 && s.oldestHeavy < max(pollAge/2, 6*s.heavyTime))
}

// base returns the part of the size that is for this load balancer.
func (s *size) base() float64 {
	if s.given > 0 {
		return max(s.proven, s.givenPart())
	}
	// The best proof is from a moment in which the peers happened to have few of the workers.
	return s.proven - min(1.3*math.Sqrt(s.proven*s.peers.InFlight/(s.proven+s.peers.InFlight)), 0.4*s.proven)
}

func (s *size) givenPart() float64 {
	return s.light + (s.given-s.light-s.peers.Light)/float64(1+s.peers.Queues)
}

// limit returns from how many requests in flight heavy tenants wait.
func (s *size) limit() float64 {
	if c := s.slowdown.ceiling; c > 0 {
		return min(c, s.limitByProofs())
	}
	return s.limitByProofs()
}

func (s *size) limitByProofs() float64 {
	const one = 0.6 // at least one request more, after rounding
	switch {
	case s.dip:
		return s.base() * dipPart
	case s.isResting():
		return s.base()
	case s.given > 0:
		return (s.base()*(1+s.step) + one) * s.lent
	}
	upToKnown := min(s.proven*(1+s.largestStep()), s.known-s.peers.InFlight)
	return (max(s.proven*(1+s.step), upToKnown) + one) * s.lent
}

// bearableStep returns the step that makes small tenants wait for this part of the time that their slowest
// requests take anyway (rule 4).
func (s *size) bearableStep(part float64) float64 {
	if s.heavyTime == 0 || s.small.known == 0 {
		return 1
	}
	return part * s.small.slowest() / s.heavyTime
}

func (s *size) smallestStep() float64 { return min(max(s.bearableStep(0.1), stepMin), stepMax) }
func (s *size) largestStep() float64  { return min(max(s.bearableStep(0.4), firstStepMin), 1) }

// heavyMax returns how many places heavy tenants may have whose requests take so long; 0: it is not
// known (rule 6).
func (s *size) heavyMax(time float64) float64 {
	if !s.isResting() || s.small.known == 0 {
		return math.Inf(1)
	}
	all, need, balancers := s.base(), s.small.places(), 1
	if s.given > 0 && s.proven <= s.given {
		all, need, balancers = s.given, need+s.peers.Light, 1+s.peers.Queues
	}
	return (all - s.spareBeside(time, all, need)) / float64(balancers)
}

// spareBeside returns how many of all workers stay free beside requests that take so long, for small tenants that need so many.
func (s *size) spareBeside(time, all, need float64) float64 {
	spare := need + 2*math.Sqrt(need) + 1
	if time > 0 {
		spare -= 0.35 * s.small.slowest() * all / time // so many become free while a small tenant can wait
		spare = min(spare, need+all*0.07*time/s.small.slow())
	}
	return spare
}

// isUnqueued reports whether a request that finds so many in flight gets a worker at once.
func (s *size) isUnqueued(found float64) bool {
	if s.dip {
		return found <= s.limit()+0.5
	}
	return found <= s.base()+0.5
}

// record learns from a request that has ended. It returns whether it seems to have had a worker, and for how long at least.
func (s *size) record(r *Request, served bool, now float64) (least float64, hadWorker bool) {
	took, found, f := now-r.sent, float64(r.found), r.flow
	atMember := took - r.delay
	slow := s.small.slow()
	bypass := min(slow*bypassPart, bypassMax)
	if atMember < bypass || r.IsFile && atMember < slow/4 {
		return 0, false
	}
	if s.ends.add(now, s.proven); !served {
		return 0, true
	}
	least = max(s.floor.time, f.floor.time-max(f.time-f.floor.time, 0)*3/(f.floor.known+1))
	if atMember < least || least < 2*bypass { // such a floor only shows where the times were cut off
		least = 0
	}
	proof := found - max(float64(s.ends.count-r.ended)-s.ends.since(now-0.98*least), 0) // rule 1
	s.learnTimes(r, took, now)
	s.noteProof(proof, found)
	if s.isFixed() {
		return least, true
	}
	s.proven = max(s.proven, proof)
	switch mark := s.from * (1 + s.step*passPart); {
	case proof >= mark:
		s.pass(now)
	case found > mark && !s.isResting() && r.sent >= s.triedAt-took:
		// The more the times of a tenant vary, the fewer of its requests can prove a size.
		spread := 1.0
		if f.time > 0 {
			spread = max(1-least/f.time, 0.01)
		}
		if r.small && took > hurtTimes*s.small.slow() {
			s.hurt++
		}
		if s.missed += min((1-s.proven/found)/spread, 1); s.missed >= missedMax {
			s.stop(now)
		}
	}
	return least, true
}

func (s *size) learnTimes(r *Request, took, now float64) {
	f := r.flow
	if r.sent >= s.floorsSince {
		s.floor.learn(took-r.delay, r.unqueued || s.dipFails || s.floorsSince == 0, s.floorsSince) // the first requests found an idle member
		// A heavy tenant always finds the member at its limit. If that is too high, the queue must not become part of the floor.
		f.floor.learn(took-r.delay, r.unqueued && (s.given > 0 || s.stops == 0 || float64(r.found) <= s.base()*dipPart+0.5), s.floorsSince)
	}
	if r.unqueued { // each request counts by its time, because that is how long it keeps a worker
		f.time += (took - f.time) * max(took/(took+4*f.time+1e-9), 0.01)
	}
	if r.sent >= s.began {
		s.requests, s.took = s.requests+1, s.took+took
	}
	if s.slowdown.compare(r, took); r.small {
		s.small.add(took, r.unqueued && (took < pollAge || took < 5*s.small.slow())) // not a rare long poll
		if s.given == 0 && float64(r.found) <= s.proven+0.5 {
			s.slowdown.record(s, took, float64(r.found), now)
		}
	} else {
		s.slowdown.large++
	}
}

// noteProof keeps the best proof of the last requests that could prove the size.
func (s *size) noteProof(proof, found float64) {
	b := &s.best[0]
	if b.proof = max(b.proof, proof); found >= 0.9*s.proven {
		b.of++
	}
	if b.of >= bestRequests {
		s.best[1], b.proof, b.of = *b, 0, 0
	}
}

// atMost returns how large the size can be. The best proof of a few requests can be far below it.
func (s *size) atMost() float64 {
	return max(s.best[0].proof, s.best[1].proof) * (1 + 8/(s.best[0].of+s.best[1].of+1e-9))
}

// pass ends a step that the member has borne (rule 2).
func (s *size) pass(now float64) {
	if s.proven > s.known-s.peers.InFlight {
		s.step = min(2*s.step, s.largestStep())
	}
	s.stops, s.rest, s.dip, s.lent, s.triedAt = 0, 0, false, 1, now
	s.beginRound(now)
}

// stop ends a step that was too far (rule 3).
func (s *size) stop(now float64) {
	s.proven = max(min(s.proven, s.atMost()), s.proven/2, 1)
	s.known, s.step, s.lent = s.base()+s.peers.InFlight, s.smallestStep(), 1
	if s.given == 0 && s.stops%3 == 0 {
		s.dip, s.floorsSince, s.dipAt = true, now, now
	}
	if s.hurt >= hurtMin {
		s.stops = max(s.stops, 2)
	}
	s.stops++
	s.rest = min(1<<min(s.stops, 8), restMax) * (1 + 3*min(s.peers.Queues, 1)) // the steps of peers add up
	s.beginRound(now)
}

func (s *size) beginRound(now float64) {
	s.began, s.from, s.requests, s.took, s.missed, s.hurt = now, max(s.proven, s.base()), 0, 0, 0, 0
}

// reset begins anew, with a given size or without.
func (s *size) reset(given, now float64) {
	s.given, s.proven, s.step, s.lent, s.stops, s.rest, s.dip = given, firstSize, 1, 1, 0, 0, false
	if given > 0 {
		s.proven, s.slowdown = 1, slowdown{}
	}
	if given > 0 || s.known > 0 {
		s.step = (stepMin + stepMax) / 2
	}
	s.beginRound(now)
}

// update does what is not done for each request.
func (s *size) update(u use, now, passed float64) {
	s.use = u
	s.step = min(s.step, s.largestStep())
	s.small.update(passed)
	s.watchDip(now)
	s.slowdown.update(s, now)
	switch {
	case !u.waiting || s.isResting():
		s.triedAt = now
	case (u.onlyHeavy || u.noQueue) && s.stops == 0 && s.missed == 0 && now-s.triedAt > 2:
		// Nothing has ended that could tell, and no small tenant waits for a worker. Without evidence,
		// nobody is held back for long.
		s.lent, s.triedAt = 2*s.lent, now
	}
	if s.requests >= 3 {
		t, age := max(s.took/s.requests, 0.7*u.heavyTime), now-s.began
		if age >= max(1, 3*t) || s.requests >= roundRequests && age >= 1.5*t {
			s.endRound(now)
		}
	}
}

// watchDip notices if the requests in flight stay above a limit that is too low, although the large tenants
// are out. Then everything has become slower, for example because of a database, and the times of now are
// the new floors.
func (s *size) watchDip(now float64) {
	if s.dipFrom = max(s.dipFrom, s.inFlight); !s.dip || s.inFlight < 0.7*s.dipFrom || s.inFlight < s.limit() || s.large > s.inFlight/2 {
		s.dipFrom, s.dipAt = s.inFlight, now
	}
	s.dipFails = s.dip && (s.dipFails || now-s.dipAt > max(1, s.oldest))
}

func (s *size) endRound(now float64) {
	switch {
	case s.dip && s.floor.known < floorRequests:
		return
	case s.dip:
		s.dip, s.rest = false, s.rest-1
	case s.isResting() && (s.waiting || s.rest > 0):
		if s.rest = max(s.rest-1, 0); s.atMost() < 0.7*s.proven { // it has shrunk, or the floors are too low
			s.stops = 0
			s.stop(now)
		}
	case s.waiting || s.missed > 0 && s.inFlight > s.proven:
		return // the step is not decided
	default: // nobody needs more. Long polls may have proved far more than there are workers.
		s.lent, s.stops = 1, 0
		s.proven = max(s.proven*math.Exp((s.began-now)/memory), min(max(s.inFlight, firstSize), s.proven))
	}
	s.beginRound(now)
}
