package fair

// shares counts what each tenant has of something, and keeps the requests that wait for it in a fair
// order. Its owner guards it with a lock.
type shares struct {
	held     int
	byTenant map[int64]*flow
	apart    map[int64][]*flow // see paths.go
	flows    []*flow           // both in a list
	waiting  []*flow           // those with queued requests
	spare    []*flow           // to be used again
}

// flow is a tenant that has requests in flight or in the queue, or a part of one, see paths.go.
type flow struct {
	tenant       int64
	weight       float64
	index        int // in shares.flows
	held, queued int
	lanes        *lanes // nil: nothing has been queued

	// Only a Member uses these.
	waitsElsewhere bool // see Claim.Waits
	meanHeld       float64
	waitedAt       float64
	time           float64 // how long its requests keep a worker; 0: not known
	floor          floor
	spent, ended   float64 // since it waits, its requests have had places for so many seconds, and so many have ended
	// See Member.park.
	parked, old int
	habit       float64 // how many old requests it usually has
	hasPolls    bool
	// See paths.go.
	in                    *Tenant
	isApart               bool
	path                  uint64 // of all its requests, if it is apart
	isBesideWork          bool   // it is the rest of a tenant whose other flows may work
	aged                  int    // so many of its requests in flight are long
	oldPaths, parkedPaths vote   // of these, and of the parked ones
	// See work.go.
	heldWork int
	workTime float64 // how long its work lasts; 0: none has ended
	usual    float64 // its part of Member.meanOthers
	// See natures.go.
	nature           nature
	natureAt         float64 // since when
	verdict          *verdict
	mayBeAcquitted   bool // see Member.convict
	hasHarmed        bool // see Member.convict
	wasRetried       bool // see retrySilent
	fitted           int  // it counts as idle only because so few requests did no harm; 0: it does not
	hints            float64
	isSilent, isBusy bool    // its oldest request is a silent stream, or another stream
	oldest           float64 // age of its oldest request that counts and is no work, while it waits
	before, long     int     // see Member.countLong
	// See Member.checkFlood.
	checks, queuedThen        int
	checkedAt                 float64
	firstCheckAt, waitingThen float64
	lent                      float64 // it may have so many places, even spare ones; negative: that has not helped
}

// Waiter is a queued request.
type Waiter struct {
	Claim   Claim
	Movable bool  // another member could serve it
	Bytes   int64 // its size in memory
	// IsStranded reports whether its member has failed since the wait began. It can be nil, and must take no lock.
	IsStranded func(nanos int64) bool
	// Done is called once, unless the wait is cancelled. It must not block or use this package.
	Done func(Result)

	request *Request // at a Member
	pass    *Pass    // in a Lobby
	flow    *flow    // nil: it does not wait any more
	since   float64
}

// Result is how a wait ends.
type Result int

const (
	Started Result = iota // the request has a place
	Refused               // it has waited too long
	Moved                 // another member should serve it
)

// flowOf returns the flow of a tenant. The caller must give it a request, or call forgetIfIdle.
func (s *shares) flowOf(c Claim) *flow {
	f, apart := s.find(c)
	if f == nil {
		if n := len(s.spare) - 1; n >= 0 {
			f, s.spare = s.spare[n], s.spare[:n]
		} else {
			f = new(flow)
		}
		if s.byTenant == nil {
			s.byTenant = map[int64]*flow{}
		}
		*f = flow{tenant: c.Tenant, index: len(s.flows)}
		s.byTenant[c.Tenant], s.flows = f, append(s.flows, f)
	}
	f.weight, f.waitsElsewhere, f.isBesideWork = float64(max(c.Weight, 1)), c.Waits, false
	if f.in = c.In; c.In != nil && !f.isApart {
		f.verdict = &c.In.verdict
	}
	if len(apart) > 0 {
		s.divide(f, apart)
	}
	return f
}

// spareMax is how many unused flows are kept.
const spareMax = 256

func (s *shares) forgetIfIdle(f *flow) {
	if f.held+f.queued+f.parked > 0 || f.nature != unknown {
		return
	}
	n := len(s.flows) - 1
	s.flows[f.index], s.flows[n].index = s.flows[n], f.index
	s.flows[n], s.flows = nil, s.flows[:n]
	if f.isApart {
		s.forgetApart(f)
	} else {
		delete(s.byTenant, f.tenant)
	}
	if len(s.spare) < spareMax {
		s.spare = append(s.spare, f)
	}
}

// add queues a request.
func (s *shares) add(w *Waiter, f *flow, now float64) {
	if f.queued++; f.queued == 1 {
		s.waiting = append(s.waiting, f)
	}
	if f.lanes == nil {
		f.lanes = new(lanes)
	}
	q := f.lanes.of(w.Claim)
	q.queued++
	q.classes[w.Claim.Class].add(w)
	w.flow, w.since = f, now
}

// remove takes a request out of the queue, and returns its flow.
func (s *shares) remove(w *Waiter) *flow {
	f := w.flow
	q := f.lanes.of(w.Claim)
	q.queued--
	q.classes[w.Claim.Class].remove(w)
	if f.queued--; f.queued == 0 {
		s.waiting = without(s.waiting, f)
	}
	w.flow = nil
	return f
}

// neediest returns the waiting flow that has least for its weight; of equal ones, that which wants least.
// If may is set, it only looks at those that this allows; nil: there is none.
func (s *shares) neediest(may func(*flow) bool) (best *flow) {
	for _, f := range s.waiting {
		if (best == nil || f.isBefore(best)) && (may == nil || may(f)) {
			best = f
		}
	}
	return best
}

func (f *flow) isBefore(g *flow) bool {
	a, b := (float64(f.held)+f.meanHeld)*g.weight, (float64(g.held)+g.meanHeld)*f.weight
	return a < b || a == b && f.queued < g.queued
}

// Load is what a tenant uses now.
type Load struct {
	Tenant            int64
	InFlight, Waiting int
	Full              bool // the requests wait because the member was found full
}

func (s *shares) loads(full bool, report func(Load)) {
	for _, f := range s.flows {
		report(Load{f.tenant, f.held + f.parked, f.queued, full && f.queued > 0})
	}
}
