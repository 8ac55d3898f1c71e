package fair

import (
	"cmp"
	"math"
	"math/rand/v2"
	"sort"
)

const (
	clientTimeout = 10.0 // a quiet tenant's request that takes longer has failed
	lingerAfter   = 10.0 // as in package proxy
)

// job is a request in the simulation.
type job struct {
	tenant, client, member, balancer int // member is -1 until one is chosen
	arrived, sent, work              float64
	poll, session, isOver            bool
	cancel                           func() // ends its wait
	path                             uint64
	moves                            int
	flood                            *flood // nil: usual traffic
	request                          Request
	state                            any
}

// sharing is a load balancer in the simulation. It calls world.send or world.refuse once for each job.
type sharing interface {
	arrive(j *job)
	linger(j *job)
	giveUp(j *job)
	end(j *job)
	tick()
}

type event struct {
	at float64
	do func()
}

// events is a heap by time.
type events []event

func (e *events) add(at float64, do func()) {
	list := append(*e, event{})
	i := len(list) - 1
	for ; i > 0 && list[(i-1)/2].at > at; i = (i - 1) / 2 {
		list[i] = list[(i-1)/2]
	}
	list[i], *e = event{at, do}, list
}

func (e *events) next() event {
	n := len(*e) - 1
	first, last, list, i := (*e)[0], (*e)[n], (*e)[:n], 0
	for child := 1; child < n; i, child = child, 2*child+1 {
		if child+1 < n && list[child+1].at < list[child].at {
			child++
		}
		if list[child].at >= last.at {
			break
		}
		list[i] = list[child]
	}
	if *e = list; n > 0 {
		list[i] = last
	}
	return first
}

// server is a member as it really is.
type server struct {
	workers, jobs int
	queue         []*job
	running       events  // with scene.slices, by the progress at which they end
	progress      float64 // work that each running request has got
	at            float64
	plan          int
	dead          bool
	inFlight      [2]int // of each load balancer
}

// result is what the clients saw during the event.
type result struct {
	quiet            [][2]float64 // when a request came, and how long it took
	quietRefused     int
	lastQuietTimeout float64 // when the last request came that took longer than clientTimeout
	busy             float64 // seconds of workers
	// Of the tenants that flood, or else of the largest one.
	large, largeRefused int
	largeTime           float64
	largeStall          float64 // the longest wait of one of their usual requests
	// The first long requests are those that were sent before any had ended. They all had at firstEndAt, counted from the event.
	anyEndAt, firstEndAt float64
	idleRefused          int
}

// world plays a scene.
type world struct {
	*scene
	result
	now            float64
	events         events
	servers        []server
	balancers      []sharing
	usual, other   dice
	isQuiet, isBig []bool
	turn           int
}

// play plays a scene with these load balancers; without the event if calm is set.
func play(s *scene, calm bool, newSharing func(*world) []sharing) *result {
	w := &world{scene: s, isQuiet: s.quiet(), isBig: make([]bool, len(s.tenants)), usual: dice{rand.New(rand.NewPCG(s.seed, 1))}, other: dice{rand.New(rand.NewPCG(s.seed, 2))}}
	for _, n := range s.workers {
		w.servers = append(w.servers, server{workers: n})
	}
	w.balancers, w.isBig[0] = newSharing(w), len(s.floods) == 0
	if s.cold {
		w.events.add(eventBegin, func() { w.balancers = newSharing(w) })
	}
	if s.dies {
		w.events.add(eventBegin+10, func() {
			w.advance(&w.servers[0])
			w.servers[0].dead = true
		})
	}
	for i := range s.floods {
		if w.isBig[s.floods[i].tenant] = true; !calm {
			w.startFlood(&s.floods[i])
		}
	}
	w.startUsual()
	var tick func()
	tick = func() {
		for _, b := range w.balancers {
			b.tick()
		}
		if _, isDirect := w.balancers[0].(direct); !isDirect && (w.now < w.end || len(w.events) > 0 && w.now < w.end+60) {
			w.events.add(w.now+TickEvery.Seconds(), tick)
		}
	}
	for tick(); len(w.events) > 0; {
		e := w.events.next()
		w.now = e.at
		e.do()
	}
	return &w.result
}

func (w *world) nanos() int64 { return int64(w.now*1e9) + 1e18 }

func (w *world) startUsual() {
	var upTo []float64
	sum := 0.0
	for _, t := range w.tenants {
		sum += t.part
		upTo = append(upTo, sum)
	}
	workers, capacity := w.capacity()
	var next func()
	next = func() {
		j := &job{tenant: min(sort.SearchFloat64s(upTo, w.usual.Float64()*sum), len(upTo)-1), member: -1, client: -1 - w.usual.IntN(20)}
		if j.work = w.work(w.usual, j.tenant, 0); w.usual.Float64() < w.polls {
			j.poll, j.work = true, w.usual.even(5, 25)
		}
		for x := w.usual.Float64() * workers; w.sticky && x >= 0; x -= float64(w.workers[j.member]) {
			j.member++
		}
		w.arrive(j, w.usual)
		for n := w.files; n > 0 && w.usual.Float64() < n; n-- {
			file := &job{tenant: j.tenant, member: -1, client: j.client, poll: true, work: w.usual.even(.0003, .001)}
			w.events.add(w.now+w.usual.Float64(), func() { w.arrive(file, w.usual) })
		}
		rate := capacity * w.load
		if w.now >= eventBegin {
			rate *= w.surge
		}
		if at := w.now + w.usual.ExpFloat64()/rate; at < w.end {
			w.events.add(at, next)
		}
	}
	w.events.add(0, next)
}

func (w *world) startFlood(f *flood) {
	for i := range f.connections {
		w.events.add(eventBegin+f.after+.001+(f.ramp+.02)*float64(i)/float64(f.connections), func() { w.sendFlood(f) })
	}
	var next func()
	next = func() {
		if w.sendFlood(f); w.now < w.end {
			w.events.add(w.now+w.other.ExpFloat64()/f.rate/min(w.now/15, 1), next)
		}
	}
	if f.early {
		w.events.add(1, next)
	} else if f.connections == 0 {
		w.events.add(eventBegin, next)
	}
}

func (w *world) sendFlood(f *flood) {
	if w.now >= w.end {
		return
	}
	j := &job{tenant: f.tenant, flood: f, path: f.path, work: w.work(w.other, f.tenant, f.work), member: -1, client: w.other.IntN(f.clients)}
	if f.polls {
		j.poll, j.work = true, f.work*w.other.even(.75, 1.25)
	}
	if f.session {
		j.member = 0
	}
	if w.arrive(j, w.other); f.givesUp > 0 {
		w.events.add(w.now+f.givesUp, func() {
			if !j.isOver {
				w.balancers[j.balancer].giveUp(j)
				w.record(j, false)
			}
		})
	}
}

func (w *world) arrive(j *job, d dice) {
	if j.arrived, j.balancer = w.now, d.IntN(len(w.balancers)); j.member >= 0 && w.servers[j.member].dead {
		j.member = -1
	}
	if j.session = j.member >= 0; j.path == 0 {
		j.path = w.pathOf(j)
	}
	w.balancers[j.balancer].arrive(j)
}

// pathOf returns the path of a new job. Usual requests go to a few pages.
func (w *world) pathOf(j *job) uint64 {
	own := math.Float64bits(j.work)>>8 | 1<<62
	switch isLong := j.flood != nil && j.flood.work > 0; {
	case w.paths == onePath:
		return 1
	case w.paths == ownPaths && isLong:
		return own
	case j.poll:
		return 2
	case isLong:
		return 3
	}
	return 4 + own%8
}

// choose gives a job without a session the living member with the lowest cost.
func (w *world) choose(j *job, cost func(member int) float64) {
	if j.member >= 0 {
		return
	}
	best := math.Inf(1)
	w.turn++
	for k := range w.servers {
		i := (k + w.turn) % len(w.servers)
		if c := cost(i); c < best && !w.servers[i].dead {
			best, j.member = c, i
		}
	}
}

// send sends a job to its member.
func (w *world) send(j *job, by sharing) {
	v := &w.servers[j.member]
	v.inFlight[j.balancer]++
	j.state = by
	if w.connect > 0 && j.request.Pause() > 0 {
		w.events.add(w.now+w.connect*w.other.ExpFloat64(), func() {
			j.request.Send(false, w.nanos())
			w.deliver(j, v)
		})
		return
	}
	if m := j.request.member; m != nil {
		m.send(&j.request, false, m.clock.now()) // the caller may have the lock
	}
	w.deliver(j, v)
}

func (w *world) deliver(j *job, v *server) {
	if j.sent = w.now; j.poll {
		w.stream(j, j.work)
		w.events.add(w.now+j.work, func() { w.respond(j) })
		return
	}
	w.advance(v)
	switch v.jobs++; {
	case w.slices:
		v.running.add(v.progress+w.workOf(j), func() { w.respond(j) })
		w.planSlices(v)
	case v.jobs <= v.workers:
		w.run(j)
	default:
		v.queue = append(v.queue, j)
	}
}

func (w *world) workOf(j *job) float64 {
	if w.now >= eventBegin {
		return j.work * w.speed[j.member] * w.database
	}
	return j.work * w.speed[j.member]
}

// stream plans what the proxy does with a response that begins now, and lasts so long.
func (w *world) stream(j *job, lasts float64) {
	if j.flood == nil || !j.flood.streams {
		return
	}
	w.events.add(w.now+min(.001, lasts/2), func() {
		for j.request.Stream(); !j.flood.silent && float64(j.request.pieces.Load()) < lasts; {
			j.request.Stream()
		}
	})
	if at := max(j.sent+lingerAfter, w.now); at < w.now+lasts && !j.flood.twoWay {
		w.events.add(at, func() { j.state.(sharing).linger(j) })
	}
}

func (w *world) run(j *job) {
	w.stream(j, w.workOf(j))
	w.events.add(w.now+w.workOf(j), func() {
		v := &w.servers[j.member]
		w.advance(v)
		if v.jobs--; len(v.queue) > 0 {
			w.run(v.queue[0])
			v.queue = v.queue[1:]
		}
		switch {
		case w.jitter == 0:
			w.respond(j)
		case w.other.IntN(30) == 0:
			w.events.add(w.now+10*w.jitter*w.other.ExpFloat64(), func() { w.respond(j) })
		default:
			w.events.add(w.now+w.jitter*w.other.ExpFloat64(), func() { w.respond(j) })
		}
	})
}

func (w *world) advance(v *server) {
	if !v.dead {
		w.busy += float64(min(v.jobs, v.workers)) * max(min(w.now, w.end)-max(v.at, eventBegin), 0)
	}
	if v.jobs > 0 {
		v.progress += (w.now - v.at) * min(1, float64(v.workers)/float64(v.jobs))
	}
	v.at = w.now
}

// planSlices plans the next end of a request at a member that works on all at once.
func (w *world) planSlices(v *server) {
	if v.plan++; v.jobs == 0 {
		return
	}
	plan := v.plan
	w.events.add(w.now+max(v.running[0].at-v.progress, 0)*max(1, float64(v.jobs)/float64(v.workers)), func() {
		if plan == v.plan {
			w.advance(v)
			ended := v.running.next()
			v.jobs--
			w.planSlices(v)
			ended.do()
		}
	})
}

func (w *world) respond(j *job) {
	w.servers[j.member].inFlight[j.balancer]--
	j.state.(sharing).end(j)
	w.record(j, false)
}

func (w *world) refuse(j *job) { w.record(j, true) }

func (w *world) record(j *job, refused bool) {
	if j.isOver {
		return
	}
	j.isOver = true
	if f := j.flood; f != nil && f.connections > 0 {
		pause := .001
		if refused {
			pause = .5
		}
		w.events.add(w.now+pause, func() { w.sendFlood(f) })
	}
	if f := j.flood; f != nil && f.polls && refused {
		w.idleRefused++
	} else if f != nil && !f.polls && !refused && (w.anyEndAt == 0 || j.sent < w.anyEndAt) {
		w.anyEndAt, w.firstEndAt = cmp.Or(w.anyEndAt, w.now), w.now-eventBegin
	}
	took := w.now - j.arrived
	switch {
	case j.arrived < eventBegin:
	case w.isBig[j.tenant]:
		if j.flood == nil {
			w.largeStall = max(w.largeStall, took-w.workOf(j))
		}
		if w.large, w.largeTime = w.large+1, w.largeTime+took; refused {
			w.largeRefused++
		}
	case !w.isQuiet[j.tenant]:
	case refused:
		w.quietRefused++
	case !j.poll && !w.servers[j.member].dead:
		if w.result.quiet = append(w.result.quiet, [2]float64{j.arrived - eventBegin, took}); took > clientTimeout+w.workOf(j) {
			w.lastQuietTimeout = max(w.lastQuietTimeout, j.arrived-eventBegin)
		}
	}
}
