package tenant

import (
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Limits are the limits of one tenant for one service. 0 means no limit.
type Limits struct {
	// largest request body; larger ones get 413; 0B: no limit
	Body int64 `key:"body" is:"size"`
	// largest number of requests and WebSockets of one tenant at the same time; others get 429; 0: no limit, and such requests do not count for a later one.
	// A peer does not see those that run at others, so each can grant it all in turn
	InFlight int `key:"tenant_in_flight"`
	// requests of one tenant per second, such as 50 or 0.5; others get 429; 0: no limit. Peers without a direct link can each grant it all
	Rate float64 `key:"tenant_rate" is:"rate"`
	// requests of one tenant allowed at once after a pause; 0: as many as in one second. For the first seconds, each peer grants all of both. Peers divide the rate by recent demand, and do not share what is used up. So batches that go to each in turn can get it all at each, and a client that changes its peer can get 429 below the limit for some seconds. A changed burst begins full. If two rates are used up, `RateLimit` can name the faster one
	Burst int `key:"tenant_burst" max:"1000000"`
}

// BurstSize returns how many requests are allowed at once after a pause: Burst,
// or the requests of one second, but at least one.
func (l *Limits) BurstSize() int {
	if l.Burst > 0 {
		return l.Burst
	}
	return max(int(l.Rate+0.5), 1)
}

// Inherit means that a plan does not change the limit of the service.
const Inherit = -1

// Plan replaces limits of a service for some tenants, and says what they get of a busy cluster.
type Plan struct {
	Name string
	// tenants with this plan, regardless of the directory. These are names: before a rename in SQL or over HTTP, list the new one too, or the tenant loses the plan
	// and its `allow_from`. Refusals of a listed name can count for its deleted tenant
	Tenants []string `key:"tenants" is:"tenant name"`
	Limits  `key:",inline"`
	// share of a busy cluster; tenants without a plan have 1
	Weight int `key:"weight" default:"1" min:"1" max:"1000"`
	// requests of a tenant at the same time that never wait for other tenants
	Guaranteed int `key:"guaranteed" max:"100000"`
	// what a tenant may use on a day of UTC; after that it gets 429 with the end of the day in `Retry-After`, for which some client libraries wait; see [quotas](usage.md#quotas)
	Daily Quota `key:"daily_quota"`
	// the same for a month of UTC. A peer that starts with an old folder can grant a used quota again until it has the figures of the others. The bytes of refused requests count if they have a valid credential, also from a blocked address
	Monthly Quota `key:"monthly_quota"`
	// the same for a minute, only for amounts
	Minute AmountQuota `key:"minute_quota"`
	// only clients in these networks reach the tenant; others get 403, see [settings](tenant-settings.md#allowed-networks); empty: all
	AllowFrom []netip.Prefix `key:"allow_from,optional"`
	// only log and count the other clients, but serve them. As a setting of a tenant it also lifts the list of its plan, until you remove this key
	AllowFromDryRun bool `key:"allow_from_dry_run,optional"`

	// reported has the names of SetAmounts if the plan has a tenant's own settings, which can have others; nil: all count.
	reported *[]string
}

// plansMax is the largest number of plans.
const plansMax = 255

// PlanNumbers gives each plan name a short number, which saves memory for
// millions of tenants. It never removes a name. It has at most 255; tenants
// with further plans have no plan. It does the same for the domains that a
// directory names.
type PlanNumbers struct {
	mu      sync.Mutex // guards numbers
	numbers map[string]uint8
	// anyCase has for each number the first one whose name differs at most in case.
	anyCase [plansMax + 1]atomic.Uint32
	// awaited has the numbers in anyCase of the plans of SetAwaited; nil: none.
	awaited atomic.Pointer[[]uint32]
	domains domainNumbers
	ids     textIDs
	quotas  quotaNotice
}

// FindOrAdd returns the number of a plan, and gives it one if it is new; 0 for
// "".
func (p *PlanNumbers) FindOrAdd(name string) uint8 {
	if name == "" || p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if n, ok := p.numbers[name]; ok {
		return n
	}
	if len(p.numbers) == plansMax || len(name) > MaxName {
		return 0
	}
	if p.numbers == nil {
		p.numbers = map[string]uint8{}
	}
	n := uint8(len(p.numbers) + 1)
	first := n
	for other, m := range p.numbers {
		if strings.EqualFold(other, name) {
			first = min(first, m)
		}
	}
	p.anyCase[n].Store(uint32(first))
	p.numbers[strings.Clone(name)] = n // name can be part of a large file
	return n
}

// SetAwaited names the plans that guard or place tenants in a configuration that is not in use yet.
func (p *PlanNumbers) SetAwaited(names []string) {
	if len(names) == 0 {
		p.awaited.Store(nil)
		return
	}
	var numbers []uint32
	for _, name := range names {
		numbers = append(numbers, p.anyCase[p.FindOrAdd(name)].Load())
	}
	p.awaited.Store(&numbers)
}

// AwaitsPlan reports whether the tenant in f has a plan of SetAwaited, and would be served without it.
func (r *Resolver) AwaitsPlan(f *Found) bool {
	p := r.plans.numbers
	if f.Plan == 0 || p == nil {
		return false
	}
	awaited := p.awaited.Load()
	return awaited != nil && slices.Contains(*awaited, p.anyCase[f.Plan].Load()) && r.Plan(f) == nil
}

// WithoutPlan says what tenants get whose plan the configuration lacks, and what to do.
func (r *Resolver) WithoutPlan(name string) string {
	if r.AwaitsPlan(&Found{Facts: Facts{Plan: r.plans.numbers.FindOrAdd(name)}}) {
		return "503; put the changed configuration into effect"
	}
	return "the limits of the service; add it to tenants.plans"
}

// planIndex has the plans of one configuration.
type planIndex struct {
	byNumber     map[uint8]*Plan
	byTenantName map[string]*Plan
	byAnyCase    map[uint32]*Plan // nil for plans that differ only in case
	numbers      *PlanNumbers
	all          []Plan
}

// SetPlans sets the plans of the configuration. numbers must be the same as in
// the directory. Call it before the resolver is used.
func (r *Resolver) SetPlans(plans []Plan, numbers *PlanNumbers) {
	r.plans = planIndex{map[uint8]*Plan{}, map[string]*Plan{}, map[uint32]*Plan{}, numbers, plans}
	for i := range plans {
		p := &plans[i]
		if n := numbers.FindOrAdd(p.Name); n > 0 {
			r.plans.byNumber[n] = p
			r.plans.byAnyCase[numbers.anyCase[n].Load()] = onlyPlanLike(plans, p.Name)
		}
		for _, name := range p.Tenants {
			r.plans.byTenantName[name] = p
		}
	}
}

// Plan returns the plan of the tenant in f; nil: it has none.
func (r *Resolver) Plan(f *Found) *Plan {
	if len(r.plans.byTenantName) > 0 {
		if p := r.plans.byTenantName[string(f.Name())]; p != nil {
			return p
		}
	}
	if f.Plan == 0 || len(r.plans.byNumber) == 0 {
		return nil
	}
	if p := r.plans.byNumber[f.Plan]; p != nil {
		return p
	}
	return r.plans.byAnyCase[r.plans.numbers.anyCase[f.Plan].Load()]
}

// QuotaPlan returns the Terms whose quotas count for the tenant in f; nil: none. One that lists the name needs no directory.
func (r *Resolver) QuotaPlan(f *Found) *Plan {
	if f.Outcome != Unknown && !r.HasLimits(f) {
		return nil
	}
	return r.Terms(f)
}

// PlanName returns the plan of a tenant with this Facts.Plan, also one that the configuration lacks; empty: none.
func (r *Resolver) PlanName(tenant string, number uint8) string {
	f := Found{Facts: Facts{Plan: number}}
	f.nameLength = uint8(copy(f.name[:], tenant))
	if p := r.Plan(&f); p != nil {
		return p.Name
	}
	return r.plans.numbers.PlanOf(&f.Facts)
}

// PlanNamed returns the plan that a directory entry with this name gets; nil: none.
func (r *Resolver) PlanNamed(name string) *Plan {
	if i := slices.IndexFunc(r.plans.all, func(p Plan) bool { return p.Name == name }); i >= 0 {
		return &r.plans.all[i]
	}
	return onlyPlanLike(r.plans.all, name)
}

// PlanNames returns those of the configuration.
func (r *Resolver) PlanNames() (names []string) {
	for i := range r.plans.all {
		names = append(names, r.plans.all[i].Name)
	}
	return names
}

// NamesInPlans returns the tenants that a plan lists.
func (r *Resolver) NamesInPlans() iter.Seq[string] { return maps.Keys(r.plans.byTenantName) }

// ListsName returns the key of the section tenants that lists a name; empty: none does.
func (r *Resolver) ListsName(name string) string {
	if p := r.plans.byTenantName[name]; p != nil {
		return "tenants.plans." + p.Name
	} else if r.residencies.byName[name] != nil {
		return "tenants.residency"
	}
	return ""
}

// HasPlan reports whether a tenant whose directory entry has this name gets one of plans.
func HasPlan(plans []Plan, name string) bool {
	return slices.ContainsFunc(plans, func(p Plan) bool { return p.Name == name }) || onlyPlanLike(plans, name) != nil
}

// onlyPlanLike returns the plan that has this name in any case; nil: none or several do.
func onlyPlanLike(plans []Plan, name string) (found *Plan) {
	for i := range plans {
		if strings.EqualFold(plans[i].Name, name) {
			if found != nil {
				return nil
			}
			found = &plans[i]
		}
	}
	return found
}

// Replace returns the limits of a tenant with this plan. base are those of the service.
func (p *Plan) Replace(base Limits) Limits {
	if p == nil {
		return base
	}
	if p.InFlight != Inherit {
		base.InFlight = p.InFlight
	}
	if p.Rate != Inherit {
		base.Rate = p.Rate
		base.Burst = 0 // the burst of the service belongs to its own rate
	}
	if p.Burst != Inherit {
		base.Burst = p.Burst
	}
	if p.Body != Inherit {
		base.Body = p.Body
	}
	return base
}

// PlanOf returns the name of a tenant's plan, "" if it has none.
func (p *PlanNumbers) PlanOf(f *Facts) string {
	if p == nil || f.Plan == 0 {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, n := range p.numbers {
		if n == f.Plan {
			return name
		}
	}
	return ""
}
