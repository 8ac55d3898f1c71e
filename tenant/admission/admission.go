// Package admission enforces the request limits of tenants, and counts their requests.
//
// One Admission serves all routing tables, so a reload keeps the current use of the limits. Its size is limited; the
// caller must start its Run.
package admission

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"jetway/internal/loop"
	"jetway/internal/replica"
	"jetway/tenant"
)

// Result says whether a request is within the limits of its tenant.
type Result uint8

const (
	Admitted     Result = iota
	OverInFlight        // too many requests at the same time
	OverRate            // too many requests per second
)

// Ticket identifies a counted request until Leave. The zero value is a request
// that is not counted.
type Ticket struct {
	key     ticketKey
	counted bool
}

// Counted reports whether the caller must call Leave.
func (t *Ticket) Counted() bool { return t.counted }

type ticketKey struct {
	service string
	id      tenant.ID
}

// ExceededLimit describes the limit that refused a request, and when to try
// again.
type ExceededLimit struct {
	Limit      int           // number of requests per window
	Window     time.Duration // 0: the limit is on requests at the same time
	RetryAfter time.Duration // time until the next request would be admitted
}

const (
	admissionShards = 64
	sweepEvery      = time.Second
)

// Admission enforces the request limits of tenants. Each request calls Enter at
// its beginning and Leave at its end. It uses memory only for tenants with
// requests in flight or a recent request. It is safe for concurrent use.
//
// All load balancers together enforce the limits. Each grants the part of a limit that it
// has of the tenant's requests in the last seconds.
type Admission struct {
	Usage UsageCounter
	// Demand has the recent requests of the busiest tenants with limits, by service.
	Demand replica.Reports[map[string]map[tenant.ID]float64]
	shards [admissionShards]admissionShard
	clock  loop.ClockWatch // only sweep uses it
}

type admissionShard struct {
	mu     sync.Mutex // guards states
	states map[ticketKey]admissionState
}

// admissionState is the state of one tenant of one service.
type admissionState struct {
	inFlight int
	// A tenant gets another rate or burst with a new plan, and in a domain with other limits. What it owes under one limit says
	// nothing about another. Most tenants need only one bucket, which costs no allocation.
	first     bucket
	others    []bucket // copies of the state share them, so they need the lock too
	arrivals  float64  // requests since the last sweep, including refused ones
	demand    float64  // requests of about the last 3 s
	peersPart float64  // part of the limits that peers grant; 0: all of it is for this load balancer
}

// bucket is the token bucket of one limit.
type bucket struct {
	rate  float64
	burst int
	// theoreticalArrival is the time at which the tenant's requests so far would
	// have come at exactly the allowed rate, in Unix nanoseconds. This is a token
	// bucket in one number (GCRA). The bucket is full when this time has passed.
	theoreticalArrival int64
}

// New returns an Admission without active tenants.
func New() *Admission {
	a := &Admission{}
	for i := range a.shards {
		a.shards[i].states = map[ticketKey]admissionState{}
	}
	a.Usage.init()
	return a
}

func (a *Admission) shard(id tenant.ID) *admissionShard {
	return &a.shards[uint64(id)*0x9e3779b97f4a7c15>>58]
}

// Enter checks the limits for a request of a tenant, and counts it if it is
// admitted. With dryRun it always counts it. If it was counted, the caller must
// call Leave with the same ticket.
func (a *Admission) Enter(t *Ticket, service string, id tenant.ID, l *tenant.Limits, dryRun bool, now int64) (Result, ExceededLimit) {
	t.counted = false
	if l.InFlight <= 0 && l.Rate <= 0 {
		return Admitted, ExceededLimit{}
	}
	t.key = ticketKey{service, id}
	sh := a.shard(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	st := sh.states[t.key]
	st.arrivals++
	result, left, next := st.decide(l, now)
	if result == Admitted && l.Rate > 0 {
		*st.bucketFor(l, now) = bucket{l.Rate, l.BurstSize(), next}
	}
	if result != Admitted && !dryRun {
		sh.states[t.key] = st
		return result, left
	}
	st.inFlight++
	sh.states[t.key] = st
	t.counted = true
	return result, left
}

// Refund gives back what an admitted request has taken of the rate, because another limit has refused it. The caller must still
// call Leave.
func (a *Admission) Refund(t *Ticket, l *tenant.Limits) {
	if !t.counted || l.Rate <= 0 {
		return
	}
	sh := a.shard(t.key.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	st := sh.states[t.key]
	if b := st.find(func(b bucket) bool { return b.isFor(l) }); b != nil {
		b.theoreticalArrival -= st.step(l)
	}
	sh.states[t.key] = st
}

// Peek returns the result that Enter would have. It counts nothing.
func (a *Admission) Peek(service string, id tenant.ID, l *tenant.Limits, now int64) (Result, ExceededLimit) {
	sh := a.shard(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	st := sh.states[ticketKey{service, id}]
	result, left, _ := st.decide(l, now)
	return result, left
}

// RateLeft is the state of a limit on the rate.
type RateLeft struct {
	Limit, Left       int // requests per Window, and how many more are allowed at once
	Window, FullAfter time.Duration
}

// Left returns what is left of the rate for which Enter has set a ticket, also after Leave. has is false if there is no such limit.
func (a *Admission) Left(t *Ticket, l *tenant.Limits, now int64) (_ RateLeft, has bool) {
	if l.Rate <= 0 || t.key.service == "" {
		return RateLeft{}, false
	}
	sh := a.shard(t.key.id)
	sh.mu.Lock()
	st := sh.states[t.key]
	fullAfter := time.Duration(max(st.fullAt(l)-now, 0))
	sh.mu.Unlock()
	burst, taken := l.BurstSize(), int(math.Ceil(fullAfter.Seconds()*l.Rate-1e-6))
	return RateLeft{burst, max(burst-taken, 0), time.Duration(float64(burst) / l.Rate * float64(time.Second)), fullAfter}, true
}

// decide checks one request. If it is admitted, next is the theoreticalArrival without its token.
func (st *admissionState) decide(l *tenant.Limits, now int64) (_ Result, _ ExceededLimit, next int64) {
	part := 1 - st.peersPart
	if l.InFlight > 0 && float64(st.inFlight) >= max(float64(l.InFlight)*part, 1) {
		return OverInFlight, ExceededLimit{Limit: l.InFlight, RetryAfter: time.Second}, 0
	}
	if l.Rate <= 0 {
		return Admitted, ExceededLimit{}, 0
	}
	step := st.step(l)
	burst := l.BurstSize()
	window := int64(max(float64(burst)*part, 1) * float64(step))
	fullAt := st.fullAt(l)
	if fullAt > now+window+int64(time.Minute) { // the clock was set back, or this load balancer had a smaller part
		fullAt = now
	}
	next = max(fullAt, now) + step
	if over := next - now - window; over > 0 {
		return OverRate, ExceededLimit{Limit: burst, Window: time.Duration(float64(burst) / l.Rate * float64(time.Second)), RetryAfter: time.Duration(over)}, 0
	}
	return Admitted, ExceededLimit{}, next
}

// step returns the time between two requests at this load balancer's part of the rate.
func (st *admissionState) step(l *tenant.Limits) int64 {
	return int64(float64(time.Second) / (l.Rate * (1 - st.peersPart)))
}

// fullAt returns the theoreticalArrival of a limit; 0: it has no bucket.
func (st *admissionState) fullAt(l *tenant.Limits) int64 {
	if b := st.find(func(b bucket) bool { return b.isFor(l) }); b != nil {
		return b.theoreticalArrival
	}
	return 0
}

// bucketFor returns the bucket of a limit, or else one that is full.
func (st *admissionState) bucketFor(l *tenant.Limits, now int64) *bucket {
	if b := st.find(func(b bucket) bool { return b.isFor(l) }); b != nil {
		return b
	}
	if b := st.find(func(b bucket) bool { return b.theoreticalArrival <= now }); b != nil {
		return b
	}
	st.others = append(st.others, bucket{})
	return &st.others[len(st.others)-1]
}

// find returns the first bucket that fits; nil: none.
func (st *admissionState) find(fits func(bucket) bool) *bucket {
	if fits(st.first) {
		return &st.first
	}
	if i := slices.IndexFunc(st.others, fits); i >= 0 {
		return &st.others[i]
	}
	return nil
}

func (b bucket) isFor(l *tenant.Limits) bool { return b.rate == l.Rate && b.burst == l.BurstSize() }

// Leave counts the end of a request. A second call does nothing.
func (a *Admission) Leave(t *Ticket) {
	if !t.counted {
		return
	}
	t.counted = false
	sh := a.shard(t.key.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	st := sh.states[t.key]
	if st.inFlight--; st.inFlight < 0 {
		panic("BUG: a tenant's requests in flight below zero")
	}
	sh.states[t.key] = st // sweep removes it later
}

// Run divides the limits with the peers, and removes tenants without recent requests from
// memory, until ctx ends.
func (a *Admission) Run(ctx context.Context) error {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case now := <-tick.C:
			a.sweep(now)
		}
	}
}

const (
	// demandMemory is the share of a tenant's demand that is left after a sweep.
	demandMemory = 2.0 / 3
	// ownPartMin is the smallest part of a limit that each load balancer grants, for tenants
	// whose requests come to another one now.
	ownPartMin = 0.1
	// reportedTenantsMax is the largest number of tenants in Admission.Demand.
	reportedTenantsMax = 2000
)

func (a *Admission) sweep(at time.Time) {
	now, setBack := at.UnixNano(), int64(a.clock.SetBackBy(at))
	own, count := map[string]map[tenant.ID]float64{}, 0
	peers := a.Demand.OfPeers()
	for i := range a.shards {
		sh := &a.shards[i]
		sh.mu.Lock()
		for k, st := range sh.states {
			st.first.theoreticalArrival -= setBack
			for n := range st.others {
				st.others[n].theoreticalArrival -= setBack
			}
			st.demand, st.arrivals = st.demand*demandMemory+st.arrivals, 0
			if st.demand >= 1 && count < reportedTenantsMax {
				if own[k.service] == nil {
					own[k.service] = map[tenant.ID]float64{}
				}
				own[k.service][k.id] = math.Round(st.demand)
				count++
			}
			idle := st.inFlight == 0 && st.find(func(b bucket) bool { return b.theoreticalArrival > now }) == nil
			if idle && (len(peers) == 0 || st.demand < 1) {
				delete(sh.states, k)
				continue
			}
			elsewhere := 0.0
			for _, p := range peers {
				if !p.ConnectedSince.IsZero() {
					elsewhere += p.Value[k.service][k.id]
				}
			}
			st.peersPart = min(elsewhere/max(elsewhere+st.demand, 1), 1-ownPartMin)
			sh.states[k] = st
		}
		sh.mu.Unlock()
	}
	a.Demand.Publish(own)
}

// InFlight returns the requests in flight of each tenant with limits, in all
// services together.
func (a *Admission) InFlight() map[tenant.ID]int {
	all := map[tenant.ID]int{}
	for i := range a.shards {
		sh := &a.shards[i]
		sh.mu.Lock()
		for k, st := range sh.states {
			if st.inFlight > 0 {
				all[k.id] += st.inFlight
			}
		}
		sh.mu.Unlock()
	}
	return all
}

// TrackedTenants returns how many tenants are in memory, and the number of
// their requests in flight.
func (a *Admission) TrackedTenants() (tenants, inFlight int) {
	for i := range a.shards {
		sh := &a.shards[i]
		sh.mu.Lock()
		tenants += len(sh.states)
		for _, st := range sh.states {
			inFlight += st.inFlight
		}
		sh.mu.Unlock()
	}
	return tenants, inFlight
}
