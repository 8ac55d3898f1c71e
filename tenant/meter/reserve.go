package meter

import (
	"cmp"
	"hash/maphash"
	"time"

	"jetway/tenant"
)

// This file checks the quotas of amounts. What a request uses is known only at its end, so it reserves an estimate until then.
// A request whose estimate does not fit into what is left passes only if no other such one runs in this process.

// amountUse is the part of a scopeUse for an amount.
type amountUse struct {
	reserved  int64
	hasLast   bool  // a request runs whose estimate did not fit
	estimate  int64 // 0: no request has used any
	minute    int64
	inMinute  int64 // used in that minute
	perMinute bool  // a quota limits that
}

// note takes a report.
func (u *amountUse) note(n, minute int64) {
	if u.minute != minute {
		u.minute, u.inMinute = minute, 0
	}
	u.inMinute += n
}

// NextEstimate returns an estimate after a request has used n. It rises faster than it falls.
func NextEstimate(estimate, n int64) int64 {
	switch {
	case estimate == 0:
		return n
	case n > estimate:
		return (estimate + n + 1) / 2
	}
	return estimate - (estimate-n+7)/8
}

// Reservation is what one request holds. It can be used again after Release.
type Reservation struct {
	// Cost has the estimates that are certain. Usual has the names that a member can report, with what requests of all
	// tenants use; 0: not known.
	Cost  tenant.Amounts
	Usual Amounts
	Kind  Kind

	limits []tenant.AmountLimit
	shard  *shard
	holds  []hold
	uses   []*scopeUse // of all holds, also the released ones
}

type hold struct {
	use    *scopeUse
	n      int64
	isLast bool
}

// Reserve checks the quotas of a tenant's amounts for a request to a service. If the request may go on and keep is set, call Release at its end.
func (m *Meter) Reserve(label []byte, service string, plan *tenant.Plan, r *Reservation, keep bool) (over Exceeded, admitted bool) {
	sh := &m.shards[maphash.Bytes(m.seed, nameIn(label))%shardCount]
	r.limits, r.shard, r.holds, r.uses = plan.AppendAmountLimits(r.limits[:0]), sh, r.holds[:0], r.uses[:0]
	peers := m.ofPeers.Load()
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for i := range r.limits {
		l := &r.limits[i]
		if !l.Limits(service) {
			continue
		}
		e, u := m.boundUse(sh, label, l)
		u.hasQuota, u.perMinute = true, u.perMinute || l.Period == tenant.Minute
		left := l.Limit - m.usedOf(sh, e, u, l.Period)
		n := m.estimate(sh, e, u, r, left <= l.Limit/5)
		fits := n == 0 || u.reserved+peers.Reserved[u.account]+n <= left
		if left <= 0 || !fits && u.hasLast && over.Limit == 0 {
			over = Exceeded{Period: l.Period, Amount: l.Name, Limit: l.Limit, IsReserved: left > 0}
		}
		if left <= 0 {
			break
		}
		r.add(hold{u, n, !fits})
	}
	if over.Limit > 0 || !keep {
		r.holds = r.holds[:0]
	}
	for _, h := range r.holds {
		r.uses = append(r.uses, h.use)
		h.use.running++
		m.noteCurrent()
		h.use.reserved, h.use.hasLast = h.use.reserved+h.n, h.use.hasLast || h.isLast
	}
	return over, over.Limit == 0
}

// add holds an amount once, also if several periods limit it.
func (r *Reservation) add(h hold) {
	for i := range r.holds {
		if old := &r.holds[i]; old.use == h.use {
			old.n, old.isLast = max(old.n, h.n), old.isLast || h.isLast
			return
		}
	}
	r.holds = append(r.holds, h)
}

// Learn takes what the request has used in all, for the estimates of the tenant's next requests.
func (r *Reservation) Learn(used Amounts) {
	if len(r.uses) == 0 || len(used) == 0 {
		return
	}
	r.shard.mu.Lock()
	defer r.shard.mu.Unlock()
	for _, u := range r.uses {
		if n := used.Get(u.amount); n > 0 {
			u.estimate = NextEstimate(u.estimate, int64(n))
		}
	}
}

// Release ends a reservation. Count what the request has used first. A second call does nothing.
func (r *Reservation) Release() {
	r.ReleaseExcept(nil)
	r.uses = r.uses[:0]
}

// ReleaseExcept is Release, but not for the amounts that stay. That function can be nil, and must not call the Meter.
func (r *Reservation) ReleaseExcept(stays func(amount string) bool) {
	if len(r.holds) == 0 {
		return
	}
	r.shard.mu.Lock()
	defer r.shard.mu.Unlock()
	kept := r.holds[:0]
	for _, h := range r.holds {
		if stays != nil && stays(h.use.amount) {
			kept = append(kept, h)
			continue
		}
		h.use.running--
		h.use.reserved, h.use.hasLast, h.use.hasQuota = h.use.reserved-h.n, h.use.hasLast && !h.isLast, true
	}
	r.holds = kept
}

// hasReserved reports whether a request holds a reservation, which can be 0.
func (e *entry) hasReserved() bool {
	for u := e.uses; u != nil; u = u.next {
		if u.running > 0 {
			return true
		}
	}
	return false
}

// boundUse returns the use for a limit, after OnTenant has got its account. It unlocks the shard for that.
func (m *Meter) boundUse(sh *shard, label []byte, l *tenant.AmountLimit) (*entry, *scopeUse) {
	e := sh.entry(label)
	u := e.use(scope{l.Service, l.Name})
	if m.OnTenant != nil && !u.isBound {
		e.running++ // or BeginMinute could remove it
		sh.mu.Unlock()
		m.OnTenant(u.account)
		sh.mu.Lock()
		e.running--
		u.isBound = true
	}
	return e, u
}

// usedOf returns what all load balancers have used of an amount. e can be nil.
func (m *Meter) usedOf(sh *shard, e *entry, u *scopeUse, period tenant.Period) (n int64) {
	if period != tenant.Minute {
		s := e.spent(sh.spent[u.account], u.scope, m.day.Load(), true)
		return [...]Use{s.Month, s.Day}[period][useAmount]
	}
	minute := m.minute.Load()
	if u.minute == minute {
		n = u.inMinute
	}
	if peers := m.ofPeers.Load(); peers.Minute == minute {
		n += peers.Used[u.account]
	}
	return n
}

// estimate returns what a request reserves.
func (m *Meter) estimate(sh *shard, e *entry, u *scopeUse, r *Reservation, isNearlyEmpty bool) int64 {
	if n, isCertain := r.Cost.Get(u.amount); isCertain {
		return n
	}
	for _, usual := range r.Usual {
		if usual.Name != u.amount || !m.mayUse(r.Kind, u.amount, isNearlyEmpty || usual.N == 0 && u.estimate == 0) {
			continue
		}
		if u.estimate > 0 {
			return u.estimate
		}
		requests := e.spent(sh.spent[e.label], scope{}, m.day.Load(), true).Month[UseRequests] // from before a restart, or from peers
		return cmp.Or(max(m.usedOf(sh, e, u, tenant.Month)/max(requests, 1), int64(usual.N)), 1)
	}
	return 0
}

// AmountUsed returns what a tenant has used on all load balancers of the amount of a limit.
func (m *Meter) AmountUsed(label []byte, l *tenant.AmountLimit) int64 {
	sh, of := &m.shards[maphash.Bytes(m.seed, nameIn(label))%shardCount], scope{l.Service, l.Name}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e := sh.tenants[string(label)]
	if u := e.findUse(of); u != nil {
		return m.usedOf(sh, e, u, l.Period)
	}
	return m.usedOf(sh, e, &scopeUse{scope: of, account: of.account(string(label))}, l.Period)
}

// AmountSpent returns what a tenant has used of a limit on all load balancers, also if it has had no request under this name.
func (m *Meter) AmountSpent(label string, l *tenant.AmountLimit) int64 {
	if m.OnTenant != nil {
		m.OnTenant(scope{l.Service, l.Name}.account(label))
	}
	return m.AmountUsed([]byte(label), l)
}

// Bounds returns the beginning and the end of the period that is being counted.
func (m *Meter) Bounds(p tenant.Period) (from, to time.Time) {
	if p != tenant.Minute {
		return Bounds(m.day.Load(), p == tenant.Month)
	}
	from = time.Unix(m.minute.Load()*60, 0).UTC()
	return from, from.Add(time.Minute)
}
