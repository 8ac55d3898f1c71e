package balancer

import (
	"fmt"
	"slices"
	"strings"

	"jetway/tenant"
)

// This file says where the splits of rules send a tenant, without a request. A cutover must know that.

// SplitRule is a rule with a domain or a split.
type SplitRule struct {
	Conditions string // in words
	MatchesAll bool
	Split      Split
	ByRequest  bool
	Unsplit    string // the conditions of a rule that leaves tenants at their places; empty: there is none
}

// splitRules returns the rules of the host that have a domain or a split. All its clusters have the same.
func (h *Host) splitRules() []SplitRule { return h.clusters[0].Config.SplitRules }

// domain returns the domain of the place, even if it does not exist; empty: it has none.
func (p *Place) domain() string {
	if p.Cluster == nil {
		return p.Missing
	}
	return p.Cluster.Config.Key.Domain
}

// domainsOf returns all domains that can get the requests for the rule of a tenant with this place.
func (s *SplitRule) domainsOf(h *Host, f *tenant.Found, p Place) (domains []string) {
	d := RoutingDecision{Host: h, Place: p}
	if p.By == ByMove {
		d.move = new(activeMove)
	}
	if p.Missing != "" || !d.splitTakes(&Rule{Split: s.Split}, p.Cluster) {
		return []string{p.domain()}
	}
	key, stable := splitKey(f)
	chosen := s.Split.choose(key)
	for i, portion := range s.Split {
		if i == chosen || portion.Weight > 0 && (s.ByRequest || !stable) {
			domains = append(domains, portion.Domain)
		}
	}
	slices.Sort(domains)
	return slices.Compact(domains)
}

// servingDomain returns the domain that serves a tenant with this place: another one if a rule for all requests takes it there.
func (h *Host) servingDomain(f *tenant.Found, p Place) string {
	for _, s := range h.splitRules() {
		if domains := s.domainsOf(h, f, p); s.MatchesAll && len(domains) == 1 {
			return domains[0]
		}
	}
	return p.domain()
}

// splitsAgree reports whether each rule does the same with a tenant at both places.
func (h *Host) splitsAgree(f *tenant.Found, a, b Place) bool {
	return !slices.ContainsFunc(h.splitRules(), func(s SplitRule) bool { return !slices.Equal(s.domainsOf(h, f, a), s.domainsOf(h, f, b)) })
}

// checkSplits returns an error unless all requests of a tenant go to from now, and to next after a cutover. A rule for
// some requests may also send them to a domain without this host both times; notes has these.
func (t *Table) checkSplits(h *Host, f *tenant.Found, from string, next *Cluster) (notes []string, err error) {
	now, unmoved, to := t.PlaceOf(h, f), t.placeWithoutMove(h, f), next.Config.Key.Domain
	hasHost := func(domain string) bool { return h.byDomain[domain] != nil }
	for _, s := range h.splitRules() {
		before, after := s.domainsOf(h, f, now), s.domainsOf(h, f, Place{Cluster: next, By: ByCutover})
		isInFrom := slices.Equal(before, []string{from})
		if now.By == ByMove { // it has taken the tenant out of the split, but not its data
			if isInFrom = slices.Equal(before, []string{now.domain()}); isInFrom {
				before = s.domainsOf(h, f, unmoved)
				isInFrom = slices.Equal(before, []string{unmoved.domain()})
			}
		}
		rule := fmt.Sprintf("the rule of %s for %s", h.Pattern, s.Conditions)
		switch {
		case isInFrom && s.Unsplit != "" && now.By != ByMove && now.domain() != from:
			return nil, fmt.Errorf("the rule of %s for %s has no split, and can send the tenant to %s, so it is not certain that its data is in %s; change the rule first", h.Pattern, s.Unsplit, now.domain(), from)
		case isInFrom && slices.Equal(after, []string{to}):
		case !s.MatchesAll && slices.Equal(before, after) && !slices.ContainsFunc(before, hasHost):
			notes = append(notes, fmt.Sprintf("%s: stays in %s", rule, strings.Join(before, " or ")))
		case !isInFrom:
			return nil, fmt.Errorf("%s can send the tenant to %s, so it is not certain that its data is in %s; change the rule first", rule, strings.Join(before, " or "), from)
		default:
			return nil, fmt.Errorf("%s would send the tenant to %s also after the cutover; change the rule first", rule, strings.Join(after, " or "))
		}
	}
	return notes, nil
}

// Detour is a rule that sends requests of a tenant elsewhere than to its place.
type Detour struct {
	Conditions string   `json:"conditions"`   // in words
	MatchesAll bool     `json:"all_requests"` // of those that no other rule takes
	Domains    []string `json:"domains"`      // several: chance decides for each session
}

// Detours returns the rules of the host that take requests of a tenant from its place.
func (h *Host) Detours(f *tenant.Found, p Place) (list []Detour) {
	for _, s := range h.splitRules() {
		if domains := s.domainsOf(h, f, p); !slices.Equal(domains, []string{p.domain()}) {
			list = append(list, Detour{s.Conditions, s.MatchesAll, domains})
		}
	}
	return list
}

// DomainNow returns the domain that now gets the requests for these hosts that a tenant has sent to was.
func (t *Table) DomainNow(hosts []*Host, f *tenant.Found, was string) string {
	now := was
	for _, h := range hosts {
		if h.byDomain[was] == nil {
			continue
		}
		p := t.PlaceOf(h, f)
		serving := h.servingDomain(f, p)
		if serving == was || slices.ContainsFunc(h.Detours(f, p), func(d Detour) bool { return slices.Contains(d.Domains, was) }) {
			return was
		}
		if now == was || serving < now { // the hosts have no order
			now = serving
		}
	}
	return now
}
