package filter

import (
	"iter"
	"math/rand/v2"
	"slices"

	"jetway/balancer"
	"jetway/proxy/http1"
)

// This file has what routes that are added at run time need, see balancer.Added.

// Beside returns a Set for filters that change at other times than those of s.
func (s *Set) Beside() *Set {
	other := &Set{common: s.common, changed: make(chan struct{}, 1), isBeside: true}
	other.current.Store(other.Prepare(nil))
	return other
}

// New creates the filters of a Config; nil: it has none.
func (c *Chains) New(settings Config) (balancer.Filters, error) {
	chain, err := c.newChain(settings.Entries())
	if err != nil {
		return nil, err
	}
	return chain.orNone(), nil
}

// Keep takes over what New of the Chains in use has returned.
func (c *Chains) Keep(filters balancer.Filters) {
	if chain, ok := filters.(*Chain); ok {
		for _, f := range chain.filters {
			if f != nil {
				c.keep(f)
			}
		}
	}
}

// AddedRule is a Rule that many hosts and many Chains can share. Its settings must not change.
type AddedRule struct {
	in      *Chains // the last ones that have its filters
	filters []*instance
	made    *rule
	random  uint64 // see Chain.id
	Rule
}

// Use creates the filters of a rule, or takes them over from the Chains in use.
func (c *Chains) Use(r *AddedRule) error {
	switch r.in {
	case c:
	case c.set.Current():
		for _, f := range r.filters {
			c.keep(f)
		}
	default:
		env := &Env{chains: c}
		made, err := newRule(&r.Rule, 0, env)
		if err != nil {
			return err
		}
		r.made, r.filters, r.random = made, env.inner, rand.Uint64()
		made.id = r.random
	}
	r.in = c
	return nil
}

// WithRules returns the filters of a host: those from New, and rules that have passed Use. Unlike in the configuration, the
// rules have different owners, so the login of one removes no headers from the requests of another.
func WithRules(filters balancer.Filters, rules []*AddedRule) balancer.Filters {
	entries := Config{}.Entries()
	chain := &Chain{filters: make([]*instance, len(entries)), off: make([]bool, len(entries))}
	if others, ok := filters.(*Chain); ok {
		*chain = *others
		chain.filters = slices.Clone(others.filters)
	}
	all, f := make([]*rule, len(rules)), &instance{key: "rules"}
	for i, r := range rules {
		all[i], f.random = r.made, f.random*31+r.random
	}
	f.Filter = chooseAmong(all)
	chain.put(slices.IndexFunc(entries, func(e Entry) bool { return e.Key == f.key }), f)
	return chain
}

// PeekAddedRule returns the rule that the host of a route has for a request, before Begin; nil: none. ok is as for Rule.
func (r *Runner) PeekAddedRule(table *balancer.Table, routed *balancer.Request, route *balancer.RoutingDecision, request *http1.Request) (_ *balancer.AddedRule, ok bool) {
	c, _ := route.Host.Filters.(*Chain)
	if c == nil || c.rules == nil {
		return nil, true
	}
	r.Request, r.Route, r.Table, r.peeksFor = request, route, table, routed
	found, ambiguous := c.rules.findForRequest(&r.Exchange, request.Path)
	if r.Request, r.Route, r.Table, r.peeksFor = nil, nil, nil, nil; found == nil {
		return nil, !ambiguous
	}
	return found.Route.Added, !ambiguous
}

// widerRules returns those of the hosts that get the requests for which the own one has no rule.
func (x *Exchange) widerRules(routed *balancer.Request) iter.Seq[*ruleIndex] {
	return func(yield func(*ruleIndex) bool) {
		for h := x.Table.NextHost(routed, x.Route.Host); h != nil; h = x.Table.NextHost(routed, h) {
			if c, _ := h.Filters.(*Chain); c != nil && c.rules != nil && !yield(c.rules) {
				return
			}
		}
	}
}

// findWider is find for a request as a member could read it, which no rule of its own host matches.
func (x *Exchange) findWider(path []byte) *rule {
	if x.peeksFor == nil {
		return nil
	}
	x.asMember = true
	defer func() { x.asMember = false }()
	for index := range x.widerRules(x.peeksFor) {
		if r := index.find(x, path); r != nil {
			return r
		}
	}
	return nil
}

// hasWiderGuard reports whether one of widerRules keeps clients out.
func (x *Exchange) hasWiderGuard(routed *balancer.Request) bool {
	for index := range x.widerRules(routed) {
		if index.protects {
			return true
		}
	}
	return false
}

// enter counts the request among those of its client until End, if its rule limits them.
func (r *Runner) enter() *Reply {
	if r.rule == nil || r.rule.Route.Added == nil || r.rule.Route.Added.Limit == nil || r.DryRun || r.Background {
		return nil
	}
	r.place.Leave()
	var ok bool
	if r.place, ok = r.rule.Route.Added.Limit.Enter(r.Client); ok {
		return nil
	}
	return &Reply{Status: 429, Reason: "limited", Text: "This address has too many requests at the same time.", Header: [][2]string{{"Retry-After", "1"}}}
}
