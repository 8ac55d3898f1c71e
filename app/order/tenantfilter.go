package order

import (
	"bytes"
	"errors"
	"maps"
	"math/bits"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/text"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// tenantFilter has the conditions of a query, for one look at all tenants.
//
// State, plan and domain take many lookups. But few tenants have orders, or are named in the configuration. The others fall into
// a few classes, and the filter decides once for each class.
type tenantFilter struct {
	*TenantQuery
	table      *balancer.Table
	search     []byte
	owners     map[string]bool // of the hosts that the search finds
	plan       string
	gonePlan   uint8  // the number of the plan of the query, if only tenants have it
	goneDomain string // the domain of the query, if only tenants have it
	state      string
	conflicts  map[tenant.ID]bool
	domain     *balancer.DomainFilter // nil: any
	special    idSieve                // the tenants that are in no class; nil: the query has only a search or an ID
	verdicts   [1 << verdictBits]verdict
}

const (
	paused      = "paused"
	verdictBits = 12
	spreading   = 0x9e3779b97f4a7c15 // multiplied with a number, it gives a hash
)

// verdict says which tenants of a class match.
type verdict struct {
	class uint64 // 0: it is free
	all   bool
	some  func(*tenant.Found) bool // nil: all or none
}

// idSieve is a set of IDs, which also has a few others. It is small enough to stay in the CPU's cache.
type idSieve []uint64

func (s idSieve) place(id tenant.ID) (word *uint64, marks uint64) {
	hash := uint64(id) * spreading
	i, rest := bits.Mul64((hash^hash>>32)*spreading, uint64(len(s)))
	return &s[i], 1<<(rest>>58) | 1<<(rest>>52&63) | 1<<(rest>>46&63)
}

func (e *Env) filterFor(q *TenantQuery) (x *tenantFilter, err error) {
	x = &tenantFilter{TenantQuery: q, table: e.Router.Table(), search: []byte(strings.ToLower(q.Search)), state: q.State, conflicts: map[tenant.ID]bool{}}
	if state, err := tenant.ParseState(q.State); err == nil && q.State != "" {
		x.state = state.String()
	} else if err != nil && q.State != Disabled && q.State != paused {
		return nil, &FieldError{"state", errors.New(`parameter "state" is ` + text.Quote(q.State) + "; expected active, read-only, maintenance, suspended, disabled or paused")}
	}
	if q.Plan != nil && *q.Plan != "" {
		x.plan, err = x.table.Tenants().ChoosePlan("", *q.Plan)
	}
	if err != nil {
		if x.gonePlan = planInUse(x.table.Tenants(), *q.Plan); x.gonePlan == 0 {
			return nil, inField("plan", err)
		}
	}
	if q.Domain != "" {
		if err := e.checkDomains([]string{q.Domain}); err == nil {
			x.domain = x.table.FilterFor(q.Domain)
		} else if isDomainInUse(x.table.Tenants(), q.Domain) {
			x.goneDomain = q.Domain
		} else {
			return nil, inField("domain", err)
		}
	}
	if strings.Contains(q.Search, ".") { // a few letters could be in millions of hosts
		x.owners = x.table.Tenants().OwnersOfHosts(string(x.search))
	}
	if q.Conflicts {
		for _, c := range e.Stored.Conflicts() {
			x.conflicts[c.ID] = true
		}
	}
	if q.State != "" || q.Plan != nil || q.Domain != "" || q.Suffering || q.Conflicts {
		ids := e.specialTenants(x)
		x.special = make(idSieve, len(ids)/2+64)
		for _, id := range ids {
			word, marks := x.special.place(id)
			*word |= marks
		}
	}
	return x, nil
}

// planInUse returns the number of a plan that the directory gives a tenant; 0: it gives it to none.
func planInUse(tenants *tenant.Resolver, name string) uint8 {
	var used [256]bool
	tenants.Scan(func(f *tenant.Found) { used[f.Plan] = true })
	for number, is := range used {
		if is && tenants.PlanName("", uint8(number)) == name {
			return uint8(number)
		}
	}
	return 0
}

// isDomainInUse reports whether the directory places a tenant in a domain.
func isDomainInUse(tenants *tenant.Resolver, name string) (is bool) {
	tenants.Scan(func(f *tenant.Found) { is = is || slices.Contains(tenants.Domains(f), name) })
	return is
}

// specialTenants returns those for which a condition can have another result than for their class.
func (e *Env) specialTenants(x *tenantFilter) []tenant.ID {
	ids, tenants := slices.Collect(maps.Keys(x.conflicts)), x.table.Tenants()
	add := func(name string) { ids = append(ids, tenants.IDInScan(name)) }
	for name := range x.Troubles {
		add(name)
	}
	for name := range tenants.NamesInPlans() {
		add(name)
	}
	if x.state != "" || x.domain != nil {
		x.table.Orders().EachHolder(func(name string, id tenant.ID) {
			if add(name); ids[len(ids)-1] != id {
				ids = append(ids, id)
			}
		})
	}
	if x.domain != nil {
		e.Router.EachMove(func(m *balancer.Move) { ids = append(ids, m.ID) })
		for _, name := range x.domain.Listed {
			add(name)
		}
	}
	return ids
}

func (x *tenantFilter) matches(f *tenant.Found) bool {
	if x.ID != 0 && f.ID != tenant.ID(x.ID) || len(x.search) > 0 && !bytes.Contains(f.Name(), x.search) && !x.owners[string(f.Name())] {
		return false
	}
	if x.special == nil {
		return true
	}
	if word, marks := x.special.place(f.ID); *word&marks == marks {
		return x.matchesBesideDomain(f, x.table.OrdersOf(f)) && (x.domain == nil || x.domain.Serves(f))
	}
	class := 1 | uint64(f.State)<<1 | uint64(f.Outcome)<<4 | uint64(f.Plan)<<8 | uint64(f.Domain)<<16
	if x.domain != nil {
		class |= uint64(x.domain.RangeOf(f.ID)) << 32
	}
	v := &x.verdicts[class*spreading>>(64-verdictBits)]
	if v.class != class {
		if *v = (verdict{class: class, all: x.matchesBesideDomain(f, "")}); v.all && x.domain != nil {
			v.all, v.some = x.domain.ServesAlike(f)
		}
	}
	return v.all || v.some != nil && v.some(f)
}

func (x *tenantFilter) matchesBesideDomain(f *tenant.Found, o orders.Orders) bool {
	if x.Conflicts && !x.conflicts[f.ID] || x.Suffering && x.Troubles[string(f.Name())] == nil {
		return false
	}
	if x.gonePlan != 0 && f.Plan != x.gonePlan || x.goneDomain != "" && !slices.Contains(x.table.Tenants().Domains(f), x.goneDomain) {
		return false
	}
	if x.Plan != nil && x.gonePlan == 0 {
		if p := x.table.Tenants().Plan(f); p == nil && x.plan != "" || p != nil && p.Name != x.plan {
			return false
		}
	}
	if x.state == "" {
		return true
	}
	s := StandingOf(&f.Facts, o)
	if s.Paused && (x.state == paused || x.state == tenant.Active.String()) {
		return x.state == paused
	}
	return s.Current == x.state
}
