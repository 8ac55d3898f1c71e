package usage

import (
	"cmp"
	"maps"
	"slices"
)

// Domain is a domain with its load. Loads are times at members.
type Domain struct {
	Name    string
	Members int
	Tenants map[string]float64
	Fixed   float64 // load that cannot move
	IsSpare bool    // the configuration sends no tenant there
	IsOwn   bool    // it is meant for certain tenants, so it gets no others
}

// Load returns the sum of all loads.
func (d *Domain) Load() float64 {
	sum := d.Fixed
	for _, load := range d.Tenants {
		sum += load
	}
	return sum
}

// Busiest returns the tenants, the busiest first.
func (d *Domain) Busiest() []string {
	return slices.SortedFunc(maps.Keys(d.Tenants), func(a, b string) int {
		return cmp.Or(cmp.Compare(d.Tenants[b], d.Tenants[a]), cmp.Compare(a, b))
	})
}

// Step is a move of one tenant.
type Step struct {
	Tenant, From string
	To           string  // empty: it needs a domain that does not exist yet
	Share        float64 // that it has of the load of From
	Alone        bool    // it gets the domain to itself
}

const (
	// dominantShare is from which share of a domain a tenant should have its own, if there are at least
	// two others.
	dominantShare = 0.5
	// unevenFactor is by how much the load of a member may exceed that of another one.
	unevenFactor = 1.25
	// StepsMax limits the steps for one service.
	StepsMax = 20
)

// Advise returns moves that even out the load of the members of one service, and changes the domains as they
// would. No tenant moves twice. mayMove says whether a move is possible.
func Advise(domains []*Domain, mayMove func(tenant, from, to string) bool) (steps []Step) {
	moved, before := map[string]bool{}, map[*Domain]float64{}
	for _, d := range domains {
		before[d] = d.Load()
	}
	move := func(tenant string, from, to *Domain, alone bool) {
		load := from.Tenants[tenant]
		steps = append(steps, Step{tenant, from.Name, to.Name, load / before[from], alone})
		to.Tenants[tenant] += load
		delete(from.Tenants, tenant)
		moved[tenant], to.IsOwn = true, to.IsOwn || alone
	}
	var homeless []Step
	for _, d := range domains {
		if len(d.Tenants) < 3 {
			continue
		}
		tenant := d.Busiest()[0]
		if load := d.Tenants[tenant]; load > dominantShare*d.Load() {
			i := slices.IndexFunc(domains, func(to *Domain) bool {
				// It must not be worse off there.
				return to.IsSpare && to.Load() == 0 && load*float64(d.Members) <= d.Load()*float64(to.Members) && to.Members > 0 && mayMove(tenant, d.Name, to.Name)
			})
			if i >= 0 {
				move(tenant, d, domains[i], true)
			} else {
				homeless = append(homeless, Step{Tenant: tenant, From: d.Name, Share: load / d.Load(), Alone: true})
			}
		}
	}
	for len(steps) < StepsMax {
		tenant, from, to := bestMove(domains, func(tenant, from, to string) bool { return !moved[tenant] && mayMove(tenant, from, to) })
		if from == nil {
			break
		}
		move(tenant, from, to, false)
	}
	return append(steps, slices.DeleteFunc(homeless, func(s Step) bool { return moved[s.Tenant] })...)
}

// bestMove returns the move that helps the busiest domain most that can be helped.
func bestMove(domains []*Domain, mayMove func(tenant, from, to string) bool) (tenant string, from, to *Domain) {
	const candidatesMax = 200 // for which it asks mayMove
	load := map[*Domain]float64{}
	list := slices.DeleteFunc(slices.Clone(domains), func(d *Domain) bool { load[d] = d.Load(); return d.Members == 0 })
	each := func(d *Domain, more float64) float64 { return (load[d] + more) / float64(d.Members) }
	slices.SortStableFunc(list, func(a, b *Domain) int { return cmp.Compare(each(b, 0), each(a, 0)) })
	for _, from := range list {
		for _, to := range slices.Backward(list) {
			if to.IsOwn || from.IsOwn || each(from, 0) <= unevenFactor*each(to, 0) {
				continue
			}
			worst := func(tenant string) float64 {
				return max(each(from, -from.Tenants[tenant]), each(to, from.Tenants[tenant]))
			}
			// A move must be worth the trouble.
			candidates := slices.DeleteFunc(slices.Collect(maps.Keys(from.Tenants)), func(t string) bool { return worst(t) > 0.998*each(from, 0) })
			slices.SortFunc(candidates, func(a, b string) int { return cmp.Or(cmp.Compare(worst(a), worst(b)), cmp.Compare(a, b)) })
			for _, tenant := range candidates[:min(len(candidates), candidatesMax)] {
				if mayMove(tenant, from.Name, to.Name) {
					return tenant, from, to
				}
			}
		}
	}
	return "", nil, nil
}
