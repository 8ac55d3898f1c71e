package diff

import (
	"fmt"
	"net/netip"
	"slices"

	"jetway/balancer"
)

// access is who may reach a domain.
type access struct {
	domain    string
	networks  []netip.Prefix // sorted; none: all
	listeners []string       // sorted; none: all
}

func accessOf(clusters []*balancer.ClusterConfig) (list []access) {
	for _, c := range clusters {
		networks := slices.Compact(slices.SortedFunc(slices.Values(c.AllowFrom), netip.Prefix.Compare))
		list = append(list, access{c.Key.Domain, networks, slices.Sorted(slices.Values(c.Listeners))})
	}
	return list
}

func (a access) letsInLike(b access) bool {
	return slices.Equal(a.networks, b.networks) && slices.Equal(a.listeners, b.listeners)
}

// accessChange says how the listeners and networks differ that may reach the clusters of a host. It is empty if they do not.
func accessChange(before, after []*balancer.ClusterConfig) string {
	old, next := accessOf(before), accessOf(after)
	all := slices.Concat(old, next)
	if !slices.ContainsFunc(all, func(a access) bool { return !a.letsInLike(all[0]) }) {
		return "" // it makes no difference which domain a request gets
	}
	from, kept := changedAccess(old, next)
	to, _ := changedAccess(next, old)
	if len(from)+len(to) == 0 {
		return ""
	}
	if len(from) == 0 || len(to) == 0 { // domains only come or go, so their tenants use the others on one side
		from, to = append(from, kept...), append(to, kept...)
	}
	common := commonNetworks(slices.Concat(from, to))
	return "access changes from " + describeAccess(from, common) + " to " + describeAccess(to, common)
}

// changedAccess divides a list by whether the other side has the same domain with the same access.
func changedAccess(list, other []access) (changed, kept []access) {
	byDomain := map[string][]access{}
	for _, a := range other {
		byDomain[a.domain] = append(byDomain[a.domain], a)
	}
	for _, a := range list {
		if slices.ContainsFunc(byDomain[a.domain], a.letsInLike) {
			kept = append(kept, a)
		} else {
			changed = append(changed, a)
		}
	}
	return changed, kept
}

// commonNetworks returns the networks that all of a list have, if they are too many to name.
func commonNetworks(list []access) []netip.Prefix {
	common := slices.Clone(list[0].networks)
	for _, a := range list[1:] {
		common = slices.DeleteFunc(common, func(n netip.Prefix) bool { return !hasNetwork(a.networks, n) })
	}
	if len(common) < few/2 {
		return nil
	}
	return common
}

func hasNetwork(sorted []netip.Prefix, n netip.Prefix) bool {
	_, has := slices.BinarySearchFunc(sorted, n, netip.Prefix.Compare)
	return has
}

func describeAccess(list []access, common []netip.Prefix) string {
	var parts []string
	for _, a := range list {
		text := a.domain + ": " + describeClients(a.networks, common)
		if len(a.listeners) > 0 {
			text += fmt.Sprint(" of the listeners ", a.listeners)
		}
		parts = append(parts, text)
	}
	return fewOf(parts)
}

// describeClients names the first networks, and only counts the common ones.
func describeClients(networks, common []netip.Prefix) string {
	if len(networks) == 0 {
		return "all clients"
	}
	unchanged := fmt.Sprint(len(common), " unchanged networks")
	own := slices.DeleteFunc(slices.Clone(networks), func(n netip.Prefix) bool { return hasNetwork(common, n) })
	if len(own) == 0 {
		return "clients in " + unchanged
	}
	text := fmt.Sprint("clients in ", own[:min(len(own), few)])
	if len(own) > few {
		text += fmt.Sprintf(" and %d more", len(own)-few)
	}
	if len(common) > 0 {
		text += " and " + unchanged
	}
	return text
}
