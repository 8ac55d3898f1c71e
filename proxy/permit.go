package proxy

import (
	"context"
	"errors"
	"sync"
	"time"

	"jetway/balancer"
	"jetway/internal/loop"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file ends the running requests that Jetway would not let begin any more.
//
// A request gets a permit when it turns out to take long, so the others pay nothing. Jetway reviews it once the request
// is old enough, again after each change of orders, tenants or members, and at the end of a drain. A request that fails
// its review is cut off as by a pause.

const (
	// finishTime is how long a request runs before its first review, so that only streams and the like are cut off.
	// WebSockets and server-sent events never finish, and get no such time.
	finishTime = 5 * time.Second
	// cachedReviewEvery is the time between two reviews if the directory is a database or a service. It reports no
	// change, and only a lookup refreshes an entry that is too old.
	cachedReviewEvery = 5 * time.Second
)

// permit has what a request was let in by. Other goroutines cannot read the request itself.
type permit struct {
	tenant        tenant.Found
	key           tenant.KeyHash // zero: it has shown none
	client        http1.Forwarding
	service       string
	isOpenAnyway  bool          // for a suspended tenant
	member        balancer.Stay // zero: it is no stream, so it can finish at any member
	upload        *upload       // nil: it has none
	tunnel        *tunnel       // nil: it is none
	firstReviewAt time.Time

	mu sync.Mutex // serialises reviews

	shard     *flightShard // its lock guards all below
	isDropped bool         // flight and upload can be those of another request by now
	flight    *flight
	timer     *time.Timer // for the next review
}

// permitStage says how far a request had come when it got its permit.
type permitStage uint8

const (
	noPermit permitStage = iota
	permitToWait
	permitAtMember
	permitToRespond
)

// newPermit returns a permit for a request that has passed all guards.
func (r *request) newPermit() *permit {
	return &permit{tenant: r.decision.Tenant, key: r.filters.Key(), service: r.decision.Service(),
		client:       http1.Forwarding{Client: r.forwarding.Client, IsHidden: r.forwarding.IsHidden},
		isOpenAnyway: r.isOpenWhen("suspended"), firstReviewAt: r.routedAt().Add(finishTime)}
}

// notePermitIfSlow is notePermit for a response that has begun. Most of them end a moment later.
func (a *attempt) notePermitIfSlow(now time.Time) {
	if a.request.permitStage != noPermit || now.Sub(a.bodySince) > clientWatchDelay {
		a.notePermit(nil)
	}
}

// notePermit gives the request a permit, unless it has one for this stage. t is nil unless it has become a tunnel.
func (a *attempt) notePermit(t *tunnel) {
	r, stage := a.request, permitAtMember
	if a.response.started {
		stage = permitToRespond
	}
	if r.permitStage >= stage {
		return
	}
	p := r.newPermit()
	if p.tunnel = t; a.upload.started {
		p.upload = &a.upload
	}
	if t != nil || a.response.isEvents {
		p.firstReviewAt = time.Time{}
	}
	if t != nil || a.response.started && a.hasOpenEnd() {
		p.member = r.decision.StayAt(a.endpoint)
	}
	if r.enterLate() {
		if r.flight.use(a.mc); a.response.started {
			r.flight.responded()
		}
	}
	r.usePermit(p, stage)
}

// hasOpenEnd reports whether the member has not said how long its response is.
func (a *attempt) hasOpenEnd() bool {
	if s := a.mc.http2Stream(); s != nil && s.Length() >= 0 {
		return false
	}
	return a.body.Framing == http1.Chunks || a.body.Framing == http1.UntilClose
}

// enterLate adds a request without a tenant to the flights. It returns false if the request is there already.
func (r *request) enterLate() bool {
	f := &r.flight
	if f.shard != nil {
		return false
	}
	f.tenant, f.id, f.writes, f.isCall = nil, 0, !r.changesNothing(), r.grpc.is
	r.server.flights.enter(f, r.conn.shardKey)
	return true
}

// usePermit replaces the permit of a request among the flights.
func (r *request) usePermit(p *permit, stage permitStage) {
	f, s := &r.flight, r.server
	p.flight, p.shard, r.permitStage = f, f.shard, stage
	f.shard.mu.Lock()
	defer f.shard.mu.Unlock()
	f.dropPermitLocked()
	f.permit, p.timer = p, time.AfterFunc(time.Until(p.firstReviewAt), func() { s.review(p) })
}

func (f *flight) dropPermitLocked() {
	if f.permit != nil {
		f.permit.timer.Stop()
		f.permit.isDropped, f.permit = true, nil
	}
}

// reviewAfterChanges reviews all permits after each change, until ctx ends.
func (s *Server) reviewAfterChanges(ctx context.Context) {
	for {
		orders, began := s.router.Table().Orders().Changed(), time.Now()
		for _, p := range s.flights.permitsAt(began) {
			s.review(p)
		}
		if !loop.Pause(ctx, 10*time.Since(began)) { // many changes and many streams must not cost a core
			return
		}
		select {
		case <-orders:
		case <-s.router.Changed():
		case <-ctx.Done():
			return
		}
	}
}

// permitsAt returns those whose first review is due at now.
func (fs *flights) permitsAt(now time.Time) (list []*permit) {
	for i := range fs.shards {
		shard := &fs.shards[i]
		shard.mu.Lock()
		for f := shard.first; f != nil; f = f.next {
			if p := f.permit; p != nil && !now.Before(p.firstReviewAt) && !f.isCut() {
				list = append(list, p)
			}
		}
		shard.mu.Unlock()
	}
	return list
}

// review cuts a request off if its permit has ended. It can block until the timeout of the directory.
func (s *Server) review(p *permit) {
	defer func() { s.logPanic("review of a running request", recover()) }()
	p.mu.Lock()
	defer p.mu.Unlock()
	table, now, why := s.router.Table(), time.Now(), noFault
	left, ends := table.LeftOf(&p.member, now.UnixNano())
	if !s.hasAccess(table, p, now.UnixNano()) {
		why = accessEnded
	} else if ends && left <= 0 {
		why = streamMoved
	}
	if p.tenant.Outcome != tenant.None && table.Tenants().IsCached() && (!ends || left > cachedReviewEvery) {
		left, ends = cachedReviewEvery, true
	}
	p.shard.mu.Lock()
	defer p.shard.mu.Unlock()
	if p.isDropped {
		return
	}
	switch state := p.flight.state.Load(); {
	case why == noFault && ends:
		p.timer.Reset(left)
	case why == noFault:
	case state == flightAwaited && (p.upload == nil || p.upload.ending.Load()):
		// The member has the whole write, so the client must learn its result. A long response gets a new permit.
	default:
		s.flights.cutLocked(p.flight, state, why, table.Tenants().Pause().Abandoned)
	}
}

// hasAccess reports whether the client would still get in. A directory that fails ends nothing.
func (s *Server) hasAccess(table *balancer.Table, p *permit, now int64) bool {
	tenants, was, client := table.Tenants(), &p.tenant, p.client.Client
	if s.router.Blocks.Has(client, 0, now) {
		return false
	}
	name := string(was.Name())
	if p.key != (tenant.KeyHash{}) {
		owner, err := tenants.TenantOfKey(p.key, 0, now)
		if err == nil {
			name = owner // it can have been renamed
		} else if !errors.Is(err, tenant.ErrLookupFailed) {
			return false
		}
	}
	if was.Outcome == tenant.None {
		return true
	}
	is := tenants.Peek(name)
	if is.Outcome == tenant.NotCached {
		tenants.Fetch(&is, 0)
	}
	switch {
	case is.Outcome == tenant.LookupFailed:
		is = *was
	case is.Outcome == tenant.Inactive,
		is.Outcome == tenant.Unknown && was.Outcome == tenant.Known && tenants.HasDirectory():
		return false
	}
	if hasName := name == string(was.Name()); hasName && tenants.IsPast(was) || !hasName && is.Who() != was.Who() {
		return false
	}
	if id := is.Identity(); id != 0 && s.router.Blocks.Has(client, id, now) {
		return false
	}
	if terms := tenants.Terms(&is); !p.client.Passes(terms.Allows) && !terms.AllowFromDryRun {
		return false
	}
	return p.isOpenAnyway || table.ConditionOf(&is, table.OrdersOf(&is), p.service).State != tenant.Suspended
}
