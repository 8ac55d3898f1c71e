package ingress

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// apply puts into effect what differs between two translations. A rule or backend that package filter refuses gets 500, so only
// the configuration can make it fail.
func (c *Controller) apply(last, t *translation) (err error) {
	chains := c.Filters.Prepare(t.base.ReadFile)
	if t.defaults = last.defaults; last.base == t.base {
		chains.Keep(t.defaults)
	} else if t.defaults, err = chains.New(t.base.Filters); err != nil {
		return err
	}
	var change balancer.Added
	if change.Domains, err = c.changedDomains(last, t, chains); err != nil {
		return err
	}
	if change.Hosts, err = changedHosts(last, t, chains); err != nil {
		return err
	}
	for _, l := range t.listeners {
		change.Listeners = append(change.Listeners, balancer.Listener{Name: l.Name, PublicPort: l.PublicPort, TLS: l.TLS != nil})
	}
	c.Server.SetAddedCertificates(t.certs)
	c.Router.ChangeAdded(change)
	c.Filters.Commit(chains)
	c.unbound = c.Server.SetAddedListeners(t.listeners)
	return nil
}

func (c *Controller) changedDomains(last, t *translation, chains *filter.Chains) (_ map[string]*balancer.AddedCluster, err error) {
	var fresh []*backend
	var clusters []balancer.ClusterConfig
	changed := map[string]*balancer.AddedCluster{}
	for _, b := range t.backends {
		if b.cluster == nil {
			chains.Keep(b.filters)
			continue
		}
		if o := &b.options; o.RequestHeaders != nil || o.ResponseHeaders != nil {
			own := t.base.Filters
			own.RequestHeaders, own.ResponseHeaders = slices.Concat(own.RequestHeaders, o.RequestHeaders), slices.Concat(own.ResponseHeaders, o.ResponseHeaders)
			if b.filters, err = chains.New(own); err != nil {
				changed[b.domain], t.refusedDomains = nil, append(t.refusedDomains, fmt.Sprintf("Service %s: a route cannot change its headers: %v", b.service.Key(), err))
				continue
			}
		}
		b.cluster.Config.Filters = cmp.Or(b.filters, t.defaults)
		fresh, clusters = append(fresh, b), append(clusters, b.cluster.Config)
	}
	if err := c.AddKeys(clusters); err != nil {
		return nil, err
	}
	for i, b := range fresh {
		b.cluster.Config = clusters[i]
		changed[b.domain], b.cluster = b.cluster, nil
	}
	for domain := range last.backends {
		if t.backends[domain] == nil {
			changed[domain] = nil
		}
	}
	return changed, nil
}

func changedHosts(last, t *translation, chains *filter.Chains) (changed []balancer.AddedHost, _ error) {
	type made struct {
		rules   []*rule
		filters balancer.Filters
	}
	byPattern, stay := map[string]made{}, 0 // most hosts have the same rules on all listeners
	for i, h := range t.hostList {
		key := h.hostKey
		for _, r := range h.rules {
			if err := t.useRule(r, chains); err != nil {
				return nil, fmt.Errorf("%s: %w", r.Route.Added.Origin, err)
			}
		}
		var old *host
		if i < len(last.hostList) && last.hostList[i].hostKey == key {
			old = last.hostList[i]
		} else {
			old = last.hosts[key]
		}
		if old != nil {
			stay++
		}
		if old != nil && last.base == t.base && old.next == h.next && old.ofGateway == h.ofGateway && slices.Equal(old.rules, h.rules) {
			continue
		}
		m, ok := byPattern[key.pattern]
		if !ok || !slices.Equal(m.rules, h.rules) {
			m = made{h.rules, filter.WithRules(t.defaults, oldestRulesFirst(h.rules))}
			byPattern[key.pattern] = m
		}
		changed = append(changed, balancer.AddedHost{Listener: key.listener, Pattern: key.pattern, OneLabel: !h.ofGateway, Filters: m.filters, Next: h.next})
	}
	if stay == len(last.hosts) {
		return changed, nil
	}
	for key := range last.hosts {
		if t.hosts[key] == nil {
			changed = append(changed, balancer.AddedHost{Listener: key.listener, Pattern: key.pattern})
		}
	}
	return changed, nil
}

// oldestRulesFirst lets the oldest object win among equal rules, whatever its kind is.
func oldestRulesFirst(rules []*rule) []*filter.AddedRule {
	rules = slices.Clone(rules)
	slices.SortStableFunc(rules, func(a, b *rule) int { return strings.Compare(a.created, b.created) })
	list := make([]*filter.AddedRule, len(rules))
	for i, r := range rules {
		if list[i] = &r.AddedRule; r.refused != nil {
			list[i] = &r.refused.AddedRule
		}
	}
	return list
}

// refusedRule takes the place of a rule that package filter refuses, so that its requests do not reach a wider one.
type refusedRule struct {
	filter.AddedRule
	fault *fault
}

// useRule creates the filters of a rule, or else refuses its requests.
func (t *translation) useRule(r *rule, chains *filter.Chains) error {
	if r.refused == nil {
		err := chains.Use(&r.AddedRule)
		if err == nil {
			return nil
		}
		origin := r.Route.Added.Origin
		_, part, _ := strings.Cut(origin, ", ")
		closed := filter.Rule{Match: r.Match, Rank: r.Rank, Order: r.Order, Restricted: true, Route: balancer.Rule{Added: &balancer.AddedRule{Origin: origin}, Split: refusal()}}
		r.refused = &refusedRule{filter.AddedRule{Rule: closed}, faultf("Refused", "its requests for %.200s get 500: %v", part, err)}
		if m := &r.refused.Match; checkMatch(m) != nil || checkMatch(&filter.Match{Regex: m.Also}) != nil {
			m.HeaderRegexes, m.QueryRegexes, m.Also = nil, nil, ""
			if rest, isAnchored := strings.CutPrefix(strings.TrimPrefix(m.Regex, "(?i)"), "^"); isAnchored && checkMatch(m) != nil {
				m.Regex = "^" + regexp.QuoteMeta(certainStart(rest))
			} else if checkMatch(m) != nil {
				m.Regex = "^/"
			}
		}
	}
	t.refusedRules = append(t.refusedRules, r.refused)
	return chains.Use(&r.refused.AddedRule)
}

// reportRefused tells the owners of what apply has refused in a translation.
func (t *translation) reportRefused(in *translation) {
	t.problems = append(t.problems, slices.Sorted(slices.Values(in.refusedDomains))...)
	seen := map[*refusedRule]bool{}
	for _, r := range in.refusedRules {
		object, _, _ := strings.Cut(r.Route.Added.Origin, ",")
		kind, key, _ := strings.Cut(object, " ")
		switch routes := map[string]map[string]*route{"HTTPRoute": t.HTTPRoutes, "GRPCRoute": t.GRPCRoutes}[kind]; {
		case seen[r]:
		case routes[key] != nil:
			t.report(kind, &routes[key].Metadata, r.fault)
		case t.Ingresses[key] != nil:
			t.report(kind, &t.Ingresses[key].Metadata, r.fault)
		}
		seen[r] = true
	}
}
