package tenant

import (
	"sync/atomic"
	"time"
)

// Quota limits what a tenant uses in a day or a month, on all peers together.
type Quota struct {
	// requests that Jetway has not refused; those with `respond` count, whatever their status. Running ones count too, so `Retry-After` can be too long
	// if Jetway then refuses them; 0: no limit
	Requests int `key:"requests" max:"1000000000000"`
	// bytes from and to clients, without the framing of chunks in uploads; 0B: no limit
	Bytes int64 `key:"bytes" is:"size"`
	// time at members, see [what counts](usage.md#what-counts); 0s: no limit
	MemberTime  time.Duration `key:"member_time"`
	AmountQuota `key:",inline"`
}

// HasQuota reports whether the plan has a quota. p may be nil.
func (p *Plan) HasQuota() bool {
	return p != nil && (p.Daily.limits() || p.Monthly.limits() || p.LimitsAmounts())
}

func (q *Quota) limits() bool { return q.Requests > 0 || q.Bytes > 0 || q.MemberTime > 0 }

// Limits reports whether the quota limits requests, bytes or time for a service.
func (q *Quota) Limits(service string) bool {
	return q.limits() && (q.Service == "" || q.Service == service)
}

// Counting says what must be counted for quotas. Each value includes those before it.
type Counting uint32

const (
	CountNothing Counting = iota
	CountTenants
	CountServices // of each tenant
)

// Counting returns what the quotas of the plan need.
func (p *Plan) Counting() Counting {
	switch {
	case p.Daily.Service != "" || p.Monthly.Service != "" || p.Minute.Service != "":
		return CountServices
	case p.HasQuota():
		return CountTenants
	}
	return CountNothing
}

// quotaNotice has what the own quotas of all tenants so far have needed.
type quotaNotice struct {
	tenants, services atomic.Bool
	tell              atomic.Pointer[func(Counting)]
}

func (n *quotaNotice) note(p *Plan) {
	c := p.Counting()
	if c == CountTenants && !n.tenants.Swap(true) || c == CountServices && !n.services.Swap(true) {
		if tell := n.tell.Load(); tell != nil {
			(*tell)(c)
		}
	}
}

// OnOwnQuota calls tell when the settings of a tenant first need something counted, also if that was earlier. tell must not
// block.
func (p *PlanNumbers) OnOwnQuota(tell func(Counting)) {
	if p.quotas.tell.Store(&tell); p.quotas.services.Load() {
		tell(CountServices)
	} else if p.quotas.tenants.Load() {
		tell(CountTenants)
	}
}
