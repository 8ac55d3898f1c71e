package fair

import (
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
)

// All times of the simulation are in seconds. Usual traffic runs from 0, and the event of a scene from
// eventBegin to its end.
const eventBegin = 20.0

// scene is a cluster, its usual traffic, and an event such as a flood.
type scene struct {
	seed             uint64
	workers          []int     // of each member
	speed            []float64 // factor on the work at each member
	slices           bool      // the members work on all requests at once, like a processor, instead of having a queue
	spread           int       // of the work: 0 fixed, 1 within 25 %, 2 exponential, 3 log-normal, 4 exponential down to no time
	mean             float64   // work of a request
	slowPart, slowBy float64   // a part of the requests goes to a page that is so much slower
	polls            float64   // part of the requests that are long polls
	files            float64   // requests for files, which need no worker, for each other one
	load             float64   // part of the capacity that the usual traffic takes
	jitter           float64   // responses are seen so much later on average, and some far more
	connect          float64   // in a contest, requests wait so long for their connection on average
	tenants          []simTenant
	paths            int  // onePath, ownPaths, or else one for each kind of request
	sticky           bool // the usual traffic has sessions

	end             float64
	floods          []flood
	surge, database float64 // factors on the usual traffic and on all work during the event
	dies            bool    // the first member dies 10 s into the event
	cold            bool    // the load balancer starts with the event
	balancers       int
}

// In most scenes, long requests have a path of their own. In some, all requests have the same, or each long one has another.
const (
	onePath = iota + 1
	ownPaths
)

type simTenant struct {
	part, pace float64 // its part of the usual requests, and a factor on their work
	weight     int
}

type flood struct {
	tenant      int
	connections int     // each sends the next request after a response; 0: they come at the rate
	rate        float64 // per second
	work        float64 // of its page; 0: the usual pages
	ramp        float64 // how long it takes to open the connections
	after       float64 // they open so much later
	givesUp     float64 // a client leaves after so long, and the member goes on; 0: never
	clients     int
	session     bool // all requests go to the first member
	polls       bool
	streams     bool   // its responses begin at once, and go on
	silent      bool   // their member sends nothing for seconds
	twoWay      bool   // the client goes on sending, as with gRPC, so they never linger
	ruled       bool   // a rule says whether it is work
	path        uint64 // 0: see world.pathOf
	early       bool   // it grows evenly before the event
}

func floodKinds() []string {
	return []string{"closed", "open", "other page", "ramp", "session", "invented", "several", "weights", "dies", "two balancers", "long polls", "cold", "low rate", "files"}
}

const (
	slowPages    = "slow pages"
	manyStreams  = "many streams"
	commonPolls  = "common polls"            // all tenants have some
	streamsOfAll = "streams of all"          // many tenants open a few, beside their pages
	ofSeveral    = "long streams of several" // their first requests can take all workers
	besideOwn    = "long pages beside own idle streams"
	amongPolls   = "long pages among polls" // this needs a rule
)

// longKinds are floods of work that takes from 1 s to 2 minutes. In the first two, rules say which requests are work, and which idle.
func longKinds() []string {
	return []string{"long work", "long work beside idle streams", "long pages", "long streams", "long pages beside idle streams", "long streams beside idle streams",
		besideOwn, ofSeveral, amongPolls}
}

func isRuled(kind string) bool { return strings.HasPrefix(kind, "long work") }

func harmlessKinds() []string {
	return []string{"batch", "surge", "database", "alone", "jump", "many polls", manyStreams, commonPolls, streamsOfAll}
}

// capacity returns how many requests the members can handle: at the same time, and per second.
func (s *scene) capacity() (workers, rate float64) {
	for i, n := range s.workers {
		workers, rate = workers+float64(n), rate+float64(n)/s.speed[i]/s.mean
	}
	return workers, rate
}

// dice draws the figures of a scene.
type dice struct{ *rand.Rand }

func (d dice) even(from, to float64) float64 { return from + (to-from)*d.Float64() }
func (d dice) wide(from, to float64) float64 { return from * math.Pow(to/from, d.Float64()) }

// newScene draws a scene of a kind. Its usual traffic takes up to 60 % of members with 4 to 500 workers.
func newScene(kind string, seed uint64, rateMax float64) *scene {
	h := fnv.New64()
	h.Write([]byte(kind))
	d := dice{rand.New(rand.NewPCG(seed, h.Sum64()))}
	s := &scene{seed: d.Uint64(), end: eventBegin + 40, surge: 1, database: 1, balancers: 1, spread: d.IntN(4), sticky: d.IntN(4) == 0, load: d.even(.05, .6), slowBy: 1}
	if d.IntN(2) == 0 {
		s.slowPart, s.slowBy = d.even(.03, .3), d.wide(3, 15)
	}
	switch kind {
	case "batch", "many polls", manyStreams, streamsOfAll:
		s.load = d.wide(.01, .3)
	case "surge":
		s.surge, s.load = 3, d.even(.05, .25)
	case "database":
		s.database = d.wide(3, 10)
		s.load = d.even(.1, .7) / s.database
	case "alone", "jump":
		s.load = d.even(.01, .05)
	case "dies", "session":
		s.dies, s.load = kind == "dies", d.even(.05, .45)
	}
	for !s.drawMembers(kind, d, rateMax) {
	}
	s.drawTenants(d)
	if s.drawEvent(kind, d); kind != besideOwn {
		s.paths = d.IntN(8)
	}
	return s
}

// drawMembers reports whether the members fit the kind, and are cheap to simulate.
func (s *scene) drawMembers(kind string, d dice, rateMax float64) bool {
	n, each, unequal := int(d.wide(1, 21)), d.wide(4, 500), d.IntN(3) == 0
	s.workers, s.speed, s.mean = nil, nil, d.wide(.002, 2)
	for range n {
		workers, speed := each, 1.0
		if unequal {
			workers, speed = each*d.wide(.5, 2), d.wide(.8, 1.25)
		}
		s.workers, s.speed = append(s.workers, min(max(int(workers), 4), 500)), append(s.speed, speed)
	}
	_, rate := s.capacity()
	fits := rate <= rateMax && rate*s.load >= 5
	if kind == "low rate" {
		s.load = 2 / rate
		fits = s.load >= .05 && s.load <= .6
	}
	slowest := s.mean * s.database * s.slowBy / (1 + s.slowPart*(s.slowBy-1))
	return fits && slowest <= 5 && (n > 1 || kind != "dies" && kind != "session") && (kind != slowPages && !slices.Contains(longKinds(), kind) || s.mean < .5) && (kind != "files" || s.mean > .05)
}

// drawTenants draws 2 to 1,000 tenants, a few large and many small ones.
func (s *scene) drawTenants(d dice) {
	if slices.Min(s.workers) != slices.Max(s.workers) && s.load*s.surge*s.database > .5 {
		s.sticky = false // sessions alone could overload a member
	}
	parts, work, differ := 0.0, 0.0, d.IntN(2) == 0
	for i := range int(d.wide(2, 1001)) {
		t := simTenant{1 / float64(i+1), 1, 1}
		if differ {
			t.pace = d.wide(.5, 2)
		}
		s.tenants, parts, work = append(s.tenants, t), parts+t.part, work+t.part*t.pace
	}
	for i, t := range s.tenants {
		s.tenants[i] = simTenant{t.part / parts, t.pace * parts / work, 1}
	}
}

func (s *scene) drawEvent(kind string, d dice) {
	workers, rate := s.capacity()
	f := flood{tenant: int(d.wide(1, float64(len(s.tenants)+1))) - 1, clients: 1, connections: int(min(max(workers*d.wide(3, 30), 100), 5000+2*workers))}
	newTenant := func() int {
		s.tenants = append(s.tenants, simTenant{0, 1, 1})
		return len(s.tenants) - 1
	}
	open := func(load float64) {
		if f.connections, f.rate = 0, load*rate/s.tenants[f.tenant].pace; f.work > 0 {
			f.rate = load * rate * s.mean / f.work
		}
	}
	if slices.Contains(longKinds(), kind) {
		f.work, f.ruled, f.streams = d.wide(1, 120), isRuled(kind), strings.HasPrefix(kind, "long streams")
		s.end, s.jitter = s.end+4*f.work, 0.001
		if d.IntN(3) == 0 {
			open(d.wide(1, 3))
		}
		if strings.HasSuffix(kind, "idle streams") {
			s.floods = append(s.floods, flood{tenant: newTenant(), clients: 1, connections: int(d.wide(100, 2000)), ramp: d.even(0, 30), polls: true, streams: true, ruled: f.ruled})
		}
	}
	switch kind {
	case besideOwn:
		s.floods[0].tenant = f.tenant
	case ofSeveral:
		f.connections, f.rate = int(workers*d.wide(.5, 3)), 0
		for range 1 + d.IntN(min(4, int(workers)/4)) {
			other := f
			other.tenant, other.ramp = newTenant(), d.even(0, 5)
			s.floods = append(s.floods, other)
		}
	case streamsOfAll:
		f.polls, f.streams, f.ramp = true, true, d.even(0, 40)
		for f.tenant = min(int(d.wide(1, 50)), len(s.tenants)-1); ; f.tenant-- {
			if f.connections = 1 + int(workers*d.even(.1, 1)); f.tenant == 0 {
				break
			}
			s.floods = append(s.floods, f)
		}
	case "open":
		open(d.wide(1.1, 3))
	case "other page":
		f.work = min(s.mean*d.wide(.3, 5), 5)
	case "ramp":
		f.ramp = d.even(20, 40)
	case "session":
		f.session, f.connections, s.sticky = true, int(float64(s.workers[0])*d.wide(3, 30)), true
	case "invented":
		f.tenant, f.clients = newTenant(), int(d.wide(1, 500))
	case "several", "weights":
		for range 1 + d.IntN(7) {
			s.floods = append(s.floods, flood{tenant: newTenant(), clients: 1, connections: int(float64(f.connections) * d.wide(.1, .5)), ramp: d.even(0, 5)})
		}
		for i := range s.tenants {
			if kind == "weights" {
				s.tenants[i].weight = 1 << d.IntN(3)
			}
		}
	case "two balancers":
		s.balancers = 2
	case "long polls", amongPolls:
		s.polls = d.wide(.002, .03)
	case "files":
		s.files = d.wide(.2, 3)
	case "cold":
		s.cold = true
	case slowPages:
		f.work = d.even(3, 5)
		if d.IntN(3) > 0 {
			open(d.wide(1, 3))
		}
	case "batch":
		f.work = min(s.mean*d.wide(1, 30), 5)
		open(d.wide(.05, .5))
	case "alone", "jump":
		s.sticky, f.early = false, kind == "alone"
		open(.9 - s.load)
	case "many polls", manyStreams:
		f.polls, f.streams, f.connections = true, kind == manyStreams, int(d.wide(100, 2000))
	case commonPolls:
		s.polls = d.wide(.002, .03)
		return
	case "surge", "database":
		return
	}
	s.floods = append(s.floods, f)
	for i := range s.floods { // most idle streams are silent, and some that work
		f := &s.floods[i]
		if f.silent = d.IntN(5) > 0 == f.polls; f.polls {
			f.work = 20
		}
		if f.polls && f.streams {
			f.work = d.wide(20, 300)
		}
	}
}

// work draws the work of a request to a page with this mean; 0: to the usual pages.
func (s *scene) work(d dice, tenant int, mean float64) float64 {
	if mean == 0 {
		if mean = s.mean * s.tenants[tenant].pace / (1 + s.slowPart*(s.slowBy-1)); d.Float64() < s.slowPart {
			mean *= s.slowBy
		}
	}
	switch s.spread {
	case 0:
		return mean * d.even(.995, 1.005)
	case 1:
		return mean * d.even(.75, 1.25)
	case 2:
		return mean * (.05 + .95*d.ExpFloat64())
	case 4:
		return mean * d.ExpFloat64()
	}
	return mean * math.Exp(.7*d.NormFloat64()-.245)
}

// quiet tells which tenants must not notice the event: they do not flood, and want at most half of their share.
func (s *scene) quiet() []bool {
	wants, capacity, share := make([]float64, len(s.tenants)), 1.0, 0.0
	for i, t := range s.tenants {
		wants[i] = t.part * t.pace * s.load
	}
	for _, f := range s.floods {
		wants[f.tenant] = math.Inf(1)
	}
	if workers, _ := s.capacity(); s.dies {
		capacity -= float64(s.workers[0]) / workers
	}
	for step := .5; step > 1e-6; step /= 2 {
		sum := 0.0
		for i, t := range s.tenants {
			sum += min(wants[i], (share+step)*float64(t.weight))
		}
		if sum <= capacity {
			share += step
		}
	}
	quiet := make([]bool, len(wants))
	for i, t := range s.tenants {
		quiet[i] = wants[i] <= share*float64(t.weight)/2 && (len(s.floods) > 0 || i > 0)
	}
	return quiet
}
