package filter

import (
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

// PeekAddedRule returns the rule that a chain has for a request, before Begin; nil: none. ok is as for Rule.
func (r *Runner) PeekAddedRule(c *Chain, request *http1.Request) (_ *balancer.AddedRule, ok bool) {
	if c == nil || c.rules == nil {
		return nil, true
	}
	r.Request = request
	found, ambiguous := c.rules.findInAllReadings(&r.Exchange, request.Path)
	if r.Request = nil; found == nil {
		return nil, !ambiguous
	}
	return found.Route.Added, !ambiguous
}
