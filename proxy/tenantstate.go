package proxy

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/tenant"
	"jetway/tenant/admission"
	"jetway/tenant/orders"
)

// This file refuses and holds the requests of tenants that are not active.

// changesNothing reports whether the method is safe (RFC 9110, 9.2.1), and the connection stays one for HTTP.
func (r *request) changesNothing() bool {
	return r.head.IsSafe() && (r.decision.Cluster == nil || !r.asksForTunnel())
}

// asksForTunnel reports whether the member would get a request for an upgrade.
func (r *request) asksForTunnel() bool {
	before := r.head.Upgrade
	r.head.SelectUpgrade(r.decision.Cluster.Config.Upgrades)
	asks := r.head.Upgrade != ""
	r.head.Upgrade = before // the step selectUpgrade sets it
	return asks
}

// condition returns the state of the tenant.
func (r *request) condition() balancer.Condition {
	d := &r.decision
	if r.isOpenWhen("suspended") {
		return r.table.ConditionUpTo(tenant.Maintenance, &d.Tenant, d.Orders, d.Service())
	}
	return r.table.ConditionOf(&d.Tenant, d.Orders, d.Service())
}

// isOpenWhen reports whether the rule of the request has this word in open_when, and no member can take its path for another.
func (r *request) isOpenWhen(word string) bool {
	rule := r.routing.Rule
	return rule != nil && slices.Contains(rule.OpenWhen, word) && filter.IsPlainPath(r.routing.Path) && !r.namesOtherPath()
}

// namesOtherPath reports whether the request has a header that some frameworks use in place of its path. A trusted proxy can
// have passed it on from its client.
func (r *request) namesOtherPath() bool {
	return r.head.HasAnySpelling("x-original-url") || r.head.HasAnySpelling("x-rewrite-url")
}

// checkState refuses what the state of the tenant does not allow.
func (x *exchange) checkState() fault {
	r := &x.request
	if r.decision.Tenant.State == tenant.Active && r.decision.Orders == "" || x.routed == unknownHost || x.routed == inactiveTenant {
		return noFault
	}
	switch r.condition().State {
	case tenant.Suspended:
		return tenantSuspended
	case tenant.Maintenance:
		return tenantInMaintenance
	case tenant.ReadOnly:
		return faultIf(!r.changesNothing(), tenantReadOnly)
	}
	return noFault
}

// isTenantState reports whether f is a result of checkState.
func (f fault) isTenantState() bool {
	return f == tenantSuspended || f == tenantInMaintenance || f == tenantReadOnly
}

// findDomain finds tenant and cluster. It holds the request of a paused tenant, and afterwards checks and routes it
// like a new one.
func (x *exchange) findDomain() (f fault) {
	r := &x.request
	var held heldAs
	for heldSince := (time.Time{}); ; {
		if f = x.route(); f != noFault {
			r.counted.keptOut = true // it can know the tenant, but no guard has seen the client
			return f
		}
		if f = x.checkClient(); f != noFault {
			r.counted.keptOut = true
			break
		}
		if held.id != 0 && r.decision.Cluster != nil && r.isNoLongerOf(held) {
			if f = x.refuseBeforeHold(); f != noFault { // such as for a revoked key
				return f
			}
			r.counted.keptOut, f = true, tenantPaused
			break
		}
		if x.routed == unknownHost || r.decision.Cluster == nil && r.decision.Orders == "" || !r.hasTenantName() || x.checkState() != noFault && !r.table.Orders().Waiting() {
			break // no member gets it
		}
		table := r.enterFlight()
		// A whole pause, with its change of the place, can have passed while the request waited for a login or a lookup.
		isCurrent := table.OrdersOf(&r.decision.Tenant) == r.decision.Orders && !table.PlacesElsewhere(r.table, &r.routing, &r.decision)
		if isCurrent && (r.dryRun && r.hasHeldPlace() || !table.Orders().Waiting() && !r.decision.Orders.Holds(r.decision.Service(), r.isPassedOn())) {
			break
		}
		if r.flight.leave(); isCurrent {
			if heldSince.IsZero() {
				heldSince = time.Now()
			}
			if held.id == 0 && r.decision.Orders.Holds(r.decision.Service(), r.isPassedOn()) {
				held = heldAs{r.decision.Tenant.Identity(), r.decision.Orders}
			}
			if f = x.refuseBeforeHold(); f != noFault {
				return f
			}
			if f = r.hold(table, heldSince); f != noFault {
				r.counted.gaveUp = f == clientGone
				break
			}
		}
		if f = x.beginAgain(); f != noFault {
			return f
		}
	}
	r.decision.WasHeld = held.orders != ""
	r.chooseFilters()
	return f
}

// heldAs is the tenant of a held request, with the orders that have paused it.
type heldAs struct {
	id     tenant.ID
	orders orders.Orders
}

// isNoLongerOf reports whether a held request would go on as that of another tenant, or of none, because its name or host has changed
// hands. A tenant that has only got another ID has kept its orders, and so that pause.
func (r *request) isNoLongerOf(held heldAs) bool {
	t := &r.decision.Tenant
	id := t.Identity()
	return id != held.id && (id == 0 || string(t.Name()) != held.orders.Tenant() ||
		r.table.Orders().Of(t.Name(), id).Decode().Pause.Since != held.orders.Decode().Pause.Since)
}

// refuseBeforeHold gives the responses for which a request need not wait, such as that for a missing login. A login that
// is unavailable can be so because of the pause, so that request waits.
func (x *exchange) refuseBeforeHold() fault {
	r := &x.request
	r.chooseFilters()
	if f := x.redirectDomain(); f != noFault {
		return f
	}
	if f := x.filterRouted(); f == noFault || f == clientGone || r.reply.Status < 500 {
		return f
	}
	r.reply = nil // it stays kept out until it is routed again
	return noFault
}

// beginAgain forgets what rules and credentials have said, and repeats the steps before findDomain with the newest table.
func (x *exchange) beginAgain() fault {
	r := &x.request
	r.consent = cmp.Or(r.filters.GivenConsent(), r.consent)
	r.endFilters()
	r.recordWait()
	r.table, r.added, x.routed = r.server.router.Table(), nil, noFault
	r.generation, r.affinity.sessionState = r.table.Generation(), sessionState{}
	r.decision.Forget()
	for _, step := range [...]func(*exchange) fault{(*exchange).checkBlock, (*exchange).checkPath, (*exchange).findHost, (*exchange).filterEarly} {
		if f := step(x); f != noFault {
			return f
		}
	}
	return noFault
}

func (r *request) hasTenantName() bool {
	t := &r.decision.Tenant
	return t.Outcome != tenant.None && len(t.Name()) > 0 && r.table.Tenants().NamesMatter()
}

// enterFlight makes the request one in flight of its tenant, and returns the table whose orders count for it.
func (r *request) enterFlight() *balancer.Table {
	if r.dryRun {
		return r.table
	}
	f := &r.flight
	f.tenant, f.id = r.decision.Tenant.Name(), r.decision.Tenant.Identity()
	f.routedTo, f.writes, f.isCall = routedTo{service: r.decision.Service()}, !r.changesNothing(), r.grpc.is
	if h := r.decision.Host; h != nil && h.Service != "" {
		f.host = h.Pattern
	}
	r.server.flights.enter(f, r.conn.shardKey)
	return r.server.router.Table()
}

// heldPlaces limits the held requests of each tenant. Those with proof have places of their own, because anybody can send
// the others.
type heldPlaces struct {
	mu    sync.Mutex
	taken map[heldKind]int
}

type heldKind struct {
	tenant string
	proven bool
}

func (p *heldPlaces) take(k heldKind, limit int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.taken[k] >= limit {
		return false
	}
	if p.taken == nil {
		p.taken = map[heldKind]int{}
	}
	p.taken[k]++
	return true
}

func (p *heldPlaces) count(k heldKind) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.taken[k]
}

func (r *request) heldKind() heldKind {
	return heldKind{string(r.decision.Tenant.Name()), r.routing.Proven != ""}
}

// hasHeldPlace reports whether hold would let the request wait.
func (r *request) hasHeldPlace() bool {
	return r.server.heldPlaces.count(r.heldKind()) < r.table.Tenants().Pause().Requests
}

func (p *heldPlaces) free(k heldKind) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.taken[k]--; p.taken[k] == 0 {
		delete(p.taken, k)
	}
}

// stopPoll is how often a held request looks whether Jetway stops.
const stopPoll = 500 * time.Millisecond

// hold waits until the tenant has other orders than when the request was routed. It does not read the body.
func (r *request) hold(table *balancer.Table, since time.Time) fault {
	limits, name, fs := table.Tenants().Pause(), string(r.decision.Tenant.Name()), &r.server.flights
	kind := r.heldKind()
	if r.conn.background || r.dryRun || !r.server.heldPlaces.take(kind, limits.Requests) {
		return tenantPaused
	}
	defer r.server.heldPlaces.free(kind)
	fs.countHeld(name, 1, math.MaxInt)
	began := time.Now()
	defer func() {
		fs.countHeld(name, -1, 0)
		r.counted.queueTime += time.Since(began)
	}()
	by, d := since.Add(limits.Time), &r.decision
	if end := r.endByOfRoute(); !end.IsZero() && end.Before(by) {
		by = end
	}
	return r.waitWhile(func() bool {
		return table.OrdersOf(&d.Tenant) == d.Orders && (table.Orders().Waiting() || d.Orders.Holds(d.Service(), r.isPassedOn()))
	}, stopPoll, by, tenantPaused)
}

// turnPoll is how often a request that a pause has held looks whether its tenant has room for it.
const turnPoll = 20 * time.Millisecond

// admitHeld is Table.Admit for a request that a pause has held. These all go on at once, through no fault of their
// clients. So no rate counts for them, and they take turns within tenant_in_flight for the rest of the time of a hold.
func (r *request) admitHeld() (f fault) {
	d, began, isAdmitted := &r.decision, time.Now(), false
	waits := func() bool {
		now := time.Now().UnixNano()
		if _, result, _ := r.table.PeekAdmission(d, now); result == admission.Admitted ||
			d.Cluster.Config.LimitsDryRun {
			isAdmitted = r.table.Admit(d, now) == admission.Admitted
		}
		return !isAdmitted && !r.flight.isCut()
	}
	if waits() {
		f = r.waitWhile(waits, turnPoll, r.waitUntil(r.startedAt, r.table.Tenants().Pause().Time), tenantPaused)
		r.counted.queueTime += time.Since(began)
	}
	if isAdmitted {
		return noFault
	}
	return cmp.Or(f, r.flight.cutFor())
}

// waitWhile waits until waits returns false. It asks after each change of orders, and at least every poll. At by, it returns late.
func (r *request) waitWhile(waits func() bool, poll time.Duration, by time.Time, late fault) fault {
	book, gone := r.table.Orders(), make(chan struct{})
	r.watchClient(func() { close(gone) })
	defer r.recordWait()
	defer r.watch.stop(r.conn, nil)
	for changed := book.Changed(); waits(); changed = book.Changed() {
		if last := time.Now().Add(r.config.Timeouts.Drain / 4); r.server.draining.Load() && last.Before(by) {
			by = last // the client gets a response before Jetway closes its connection
		}
		if end := r.server.drainBy.Load(); end != nil { // likewise in an upgrade, see LeaveClients
			last := slices.MaxFunc([]time.Time{*end, r.startedAt.Add(r.config.Timeouts.Drain)}, time.Time.Compare)
			by = slices.MinFunc([]time.Time{by, last}, time.Time.Compare)
		}
		if !time.Now().Before(by) {
			return late
		}
		select {
		case <-changed:
		case <-gone:
			return clientGone
		case <-time.After(min(time.Until(by), poll)):
		}
	}
	return noFault
}

// awaitsMember reports whether the member must finish the request although its client has left, so that a pause knows
// when it has.
func (r *request) awaitsMember() bool {
	f := &r.flight
	return f.state.Load() == flightAwaited && r.table.Orders().Of(f.tenant, f.id).Holds(f.service, false)
}

// endFlightAttempt notes the end of an attempt with result f, and returns the result to use. open says that the member
// may have the request and has not responded, or has done so before its end. isLost says that it has not closed the connection itself.
func (r *request) endFlightAttempt(f fault, open, isLost bool) (_ fault, mayReuse bool) {
	if open && r.flight.writes && r.flight.shard != nil && !r.flight.isCut() && (f != memberDisconnected || isLost || r.conn.left.Load()) {
		r.server.flights.abandon(&r.flight, r.table.Tenants().Pause().Abandoned)
	}
	if mayReuse = r.flight.release(); !mayReuse && f != noFault {
		f = r.flight.cutFor()
	}
	return f, mayReuse
}
