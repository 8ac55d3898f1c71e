package balancer

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"jetway/tenant"
)

// This file finds out whom one domain would let in that another one keeps out.

// ProtectionLost returns what keeps strangers out of the domain from, but not out of the domain to, on the hosts of a
// service that both list. Each entry is a sentence, such as "web/worker has basic_auth, and new/worker does not". An order
// that takes tenants from one to the other must not go unnoticed if there is one.
func (t *Table) ProtectionLost(service, from, to string) []string {
	found := map[string]bool{}
	compare := func(olds, nexts []*Cluster, lost func(old, next *ClusterConfig) []string) {
		note := func(old, next *Cluster) {
			for _, key := range lost(old.Config, next.Config) {
				text := "%s has %s, and %s does not"
				if slices.ContainsFunc(next.Config.guards(), func(g Guard) bool { return g.Key == key }) {
					text = "%s has %s, and %s has it with other settings"
				}
				found[fmt.Sprintf(text, old.Config.Key.WithGuest(), key, next.Config.Key.WithGuest())] = true
			}
		}
		for _, old := range olds {
			for _, next := range nexts {
				note(old, next)
				for name, sub := range old.subDomains { // rules can lead there
					if other := next.subDomains[name]; other != nil {
						note(sub, other)
					}
				}
			}
		}
	}
	all := func(old, next *ClusterConfig) []string { return LostKeys(old, next, old.guards(), next.guards()) }
	ofFilters := func(old, next *ClusterConfig) []string { return LostGuards(old.guards(), next.guards()) }
	for _, h := range t.HostsOf(service) {
		olds, nexts := h.ClustersIn(from), h.ClustersIn(to)
		if len(olds) == 0 || len(nexts) == 0 {
			continue
		}
		compare(olds, nexts, all)
		for _, s := range h.splitRules() { // an order can take a tenant out of a split, or put it into one
			if s.canTake(h, from) && s.canLeave(h, to) {
				compare(t.clustersOfSplit(h, s.Split), nexts, all)
			}
			if s.canLeave(h, from) && s.canTake(h, to) { // allow_from of the tenant's own domain applies before a split
				compare(olds, t.clustersOfSplit(h, s.Split), ofFilters)
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// canTake reports whether the split can choose the domain for a tenant of this one, see splitTakes.
func (s *SplitRule) canTake(h *Host, domain string) bool {
	return !s.listsShared(h) || h.anyTenant.Config.Key.Domain == domain
}

// canLeave reports whether the split can leave a tenant in its domain, see splitTakes.
func (s *SplitRule) canLeave(h *Host, domain string) bool {
	return s.listsShared(h) || s.Split.Has(domain)
}

func (s *SplitRule) listsShared(h *Host) bool {
	return h.anyTenant != nil && s.Split.Has(h.anyTenant.Config.Key.Domain)
}

// clustersOfSplit returns the clusters to which a split can send the requests for a host.
func (t *Table) clustersOfSplit(h *Host, split Split) (list []*Cluster) {
	for _, p := range split {
		switch own, usual := h.ClustersIn(p.Domain), t.clusterIn(h.Service, p.Domain, DefaultSubDomain); {
		case p.Weight == 0:
		case len(own) > 0:
			list = append(list, own...)
		case usual != nil:
			list = append(list, usual)
		default:
			list = append(list, slices.DeleteFunc(slices.Clone(t.clusters), func(c *Cluster) bool { return c.Config.Key.Domain != p.Domain })...)
		}
	}
	return list
}

// Guard is a login or a refusal. Only equal ones are known to keep the same clients out.
type Guard struct {
	Key      string
	Settings string // all that can decide who gets in; it can have secrets
}

// LostGuards returns the keys of the old guards that are not among the next ones.
func LostGuards(old, next []Guard) (lost []string) {
	for _, g := range old {
		if !slices.Contains(next, g) {
			lost = append(lost, g.Key)
		}
	}
	return lost
}

// LostKeys returns the keys that keep clients out of one cluster, and cannot be shown to keep them out of the next one. Orders,
// check and check --against all decide by it.
func LostKeys(old, next *ClusterConfig, guards, nextGuards []Guard) []string {
	lost := LostGuards(guards, nextGuards)
	switch {
	case !AllowsMoreClients(old.AllowFrom, next.AllowFrom):
	case len(next.AllowFrom) == 0:
		lost = append(lost, "allow_from")
	default:
		lost = append(lost, fmt.Sprint("allow_from ", old.AllowFrom))
	}
	if allowsMoreListeners(old.Listeners, next.Listeners) {
		lost = append(lost, fmt.Sprint("listeners ", old.Listeners))
	}
	return lost
}

// AllowsMoreClients reports whether the next list of networks allows a client that the old one does not. An empty list allows all.
func AllowsMoreClients(old, next []netip.Prefix) bool {
	return len(old) > 0 && (len(next) == 0 || slices.ContainsFunc(next, func(n netip.Prefix) bool { return !coverAll(old, n) }))
}

// coverAll reports whether networks have all addresses of another, alone or together.
func coverAll(networks []netip.Prefix, whole netip.Prefix) bool {
	var parts []netip.Prefix
	for _, p := range networks {
		if p.Bits() <= whole.Bits() && p.Contains(whole.Addr()) {
			return true
		} else if p.Overlaps(whole) {
			parts = append(parts, p)
		}
	}
	if parts == nil {
		return false
	}
	lower, bits := whole.Masked().Addr(), whole.Bits()
	octets := lower.AsSlice()
	octets[bits/8] |= 0x80 >> (bits % 8)
	upper, _ := netip.AddrFromSlice(octets)
	return coverAll(parts, netip.PrefixFrom(lower, bits+1)) && coverAll(parts, netip.PrefixFrom(upper, bits+1))
}

// allowsMoreListeners reports whether the next list has a listener that the old one lacks. An empty list has all.
func allowsMoreListeners(old, next []string) bool {
	return len(old) > 0 && (len(next) == 0 || slices.ContainsFunc(next, func(name string) bool { return !slices.Contains(old, name) }))
}

// ClustersIn returns the clusters of a domain that have this host.
func (h *Host) ClustersIn(domain string) []*Cluster {
	return slices.DeleteFunc(slices.Clone(h.clusters), func(c *Cluster) bool { return c.Config.Key.Domain != domain })
}

// guardFilters is what Filters say about the paths at which they keep clients out.
type guardFilters interface {
	// HasGuard reports whether they have a login or a refusal, apart from those of rules.
	HasGuard() bool
	// RuleGuards returns a function that reports whether a rule for a path, as it was sent, keeps clients out; nil: no rule does.
	RuleGuards() func(path []byte) bool
}

func (c *ClusterConfig) guards() []Guard {
	if f, ok := c.Filters.(interface{ Guards() []Guard }); ok {
		return f.Guards()
	}
	return nil
}

// OwnHostsLost returns a note if the own hosts of tenants work in the domain from, but not in the domain to.
func (t *Table) OwnHostsLost(service, from, to string) (notes []string) {
	for _, h := range t.HostsOf(service) {
		nexts := h.ClustersIn(to)
		i := slices.IndexFunc(nexts, (*Cluster).IsRestricted)
		if i >= 0 && t.tenants.HasOwnHosts() && slices.ContainsFunc(h.ClustersIn(from), func(c *Cluster) bool { return !c.IsRestricted() }) {
			return []string{fmt.Sprintf("own hosts of tenants get 404 in %s, because it has allow_from or listeners", nexts[i].Config.Key.WithGuest())}
		}
	}
	return nil
}

// CheckProtection returns an error if ProtectionLost has something. With force, it returns notes in its place.
func (t *Table) CheckProtection(service, from, to string, force bool) (notes []string, err error) {
	lost := t.ProtectionLost(service, from, to)
	if len(lost) > 0 && !force {
		return nil, errors.New(lostText(lost) + "; give the new domain the same, or add --force")
	} else if len(lost) > 0 {
		notes = []string{lostText(lost)}
	}
	return notes, nil
}

// ProtectionLostByEntry returns a note if the new entry of a tenant gives it a place that lets more clients in.
// With hasHosts, it adds those of OwnHostsLost.
func (t *Table) ProtectionLostByEntry(was, is *tenant.Found, hasHosts bool) (notes []string) {
	var lost []string
	compared := map[[3]string]bool{}
	for _, old := range t.RoutesOf(was) {
		next := t.PlaceOf(old.Host, is).Cluster
		if old.Cluster == nil || next == nil || old.Cluster == next {
			continue
		}
		if step := [3]string{old.Host.Service, old.Cluster.Config.Key.Domain, next.Config.Key.Domain}; !compared[step] {
			compared[step], lost = true, append(lost, t.ProtectionLost(step[0], step[1], step[2])...)
			if hasHosts {
				notes = append(notes, t.OwnHostsLost(step[0], step[1], step[2])...)
			}
		}
	}
	if len(lost) == 0 {
		return notes
	}
	return append(notes, lostText(lost))
}

func lostText(lost []string) string { return "this lets more clients in: " + strings.Join(lost, "; ") }
