package balancer

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"jetway/tenant"
)

// Split divides requests between domains by weight.
type Split []Portion

// Portion is one domain of a Split.
type Portion struct {
	Domain string // of any service; if it does not exist, its requests get InvalidBackend
	Weight int    // 0: it gets nothing
}

// choose returns the index of the portion for a key; -1: all weights are 0. All load balancers
// choose the same, the order does not matter, and a higher weight only takes keys from the other
// portions (rendezvous hashing, as in HashEndpoint).
func (s Split) choose(key uint64) int {
	best, highest := -1, math.Inf(-1)
	for i, p := range s {
		if p.Weight <= 0 {
			continue
		}
		if len(s) == 1 {
			return 0
		}
		hash := hashString(key, p.Domain)
		if slices.ContainsFunc(s[:i], func(other Portion) bool { return other.Domain == p.Domain }) {
			hash = mix(hash + uint64(i)) // the weights of a repeated domain add up
		}
		if score := math.Log((float64(hash>>11)+0.5)/(1<<53)) / float64(p.Weight); score > highest {
			best, highest = i, score
		}
	}
	return best
}

// Has reports whether the split lists a domain, with any weight.
func (s Split) Has(domain string) bool {
	return slices.ContainsFunc(s, func(p Portion) bool { return p.Domain == domain })
}

// splitKey returns the key of a tenant for Split.choose. ok is false if the request names none.
func splitKey(f *tenant.Found) (key uint64, ok bool) {
	switch {
	case f.Outcome == tenant.Known:
		return hashTenant(f.ID), true
	case f.Outcome == tenant.Unknown && len(f.Name()) > 0:
		return hashBytes(1, f.Name()), true
	}
	return 0, false
}

// splitTakes reports whether the split of the rule chooses the domain in place of c, which can be nil.
// A split that lists the domain for all tenants divides only the requests of that domain.
func (d *RoutingDecision) splitTakes(rule *Rule, c *Cluster) bool {
	if rule == nil || rule.Split == nil {
		return false
	}
	if c != nil && d.Place.By == ByCutover && rule.Split.Has(c.Config.Key.Domain) {
		return false // its data is only there
	}
	shared, moves := d.Host.anyTenant, d.move != nil
	if moves && d.move == d.Place.move { // a release, which has it in From only to look for a session
		c, moves = d.Place.Cluster, false
	}
	return c == nil || shared == nil || c == shared && !moves || !rule.Split.Has(shared.Config.Key.Domain)
}

// routeSplit completes the decision for a request whose rule has a split.
func (t *Table) routeSplit(r *Request, d *RoutingDecision) RouteResult {
	d.move, d.rule = nil, r.Rule
	key, stable := splitKey(&d.Tenant)
	switch several := len(r.Rule.Split) > 1; {
	case several && !r.Rule.SplitByRequest && d.Tenant.Outcome == tenant.LookupFailed:
		return DirectoryUnavailable
	case several && (r.Rule.SplitByRequest || !stable):
		key, d.byChance = rand.Uint64(), true
	}
	return t.ChoosePortion(r, d, key)
}

// SplitByChance returns the split if chance has chosen among its domains; nil: it has not. A session
// in one of them counts more: look for it with UsePortion.
func (d *RoutingDecision) SplitByChance() Split {
	if !d.byChance {
		return nil
	}
	return d.rule.Split
}

// DescribeSplit says how the rule has chosen the domain; empty: it has not.
func (d *RoutingDecision) DescribeSplit() string {
	if d.Portion < 0 {
		return ""
	}
	split, sum, by := d.rule.Split, 0, "by the hash of the tenant"
	if len(split) == 1 {
		return "named by the rule"
	}
	for _, p := range split {
		sum += p.Weight
	}
	if d.byChance {
		by = "by the session, or else by chance"
	}
	return fmt.Sprintf("weight %d of %d in the split of the rule, %s", split[d.Portion].Weight, sum, by)
}

// ChoosePortion changes the decision to the domain that the split of the rule has for a key.
func (t *Table) ChoosePortion(r *Request, d *RoutingDecision, key uint64) RouteResult {
	return t.UsePortion(r, d, r.Rule.Split.choose(key))
}

// UsePortion changes the decision to the domain with index i in the split of the rule.
func (t *Table) UsePortion(r *Request, d *RoutingDecision, i int) RouteResult {
	if d.Cluster, d.View, d.Portion = nil, nil, i; i < 0 {
		return InvalidBackend
	}
	domain := r.Rule.Split[i].Domain
	c := d.Host.clusterOf(domain, &d.Tenant)
	if c == nil {
		c = t.clusterIn(d.Host.Service, domain, cmp.Or(r.Rule.SubDomain, DefaultSubDomain))
	}
	switch {
	case c == nil || !c.Config.HasDomain():
		return InvalidBackend
	case c.refuses(r):
		return UnknownHost
	}
	return d.useCluster(c, r)
}
