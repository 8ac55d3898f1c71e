package diff

import (
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/balancer"
)

// largeChangeShare is the share of hosts or tenants that a changed file can take
// away from their domain without an operator. One of them is always allowed.
const largeChangeShare = 0.1

// SampleSize limits the tenants for which a changed file is tested.
const SampleSize = 1000

// DomainChanges returns the domains that next removes, the clusters that lose all their
// members, those that begin or end to require signatures, and the loss of all listeners.
func DomainChanges(old, next *config.Config) (changes []string) {
	domains := map[string]bool{}
	for _, c := range old.Clusters {
		if c.HasDomain() {
			domains[c.Key.Domain] = true
		}
	}
	for _, c := range next.Clusters {
		delete(domains, c.Key.Domain)
	}
	for _, domain := range slices.Sorted(maps.Keys(domains)) {
		changes = append(changes, fmt.Sprintf("domain %s is removed", domain))
	}
	changes = append(changes, lostListeners(old, next)...)
	changes = append(changes, emptiedClusters(old, next)...)
	return append(changes, signatureChanges(old, next)...)
}

// lostListeners notices a file that ends before its listeners. The default ones are open to all networks.
func lostListeners(old, next *config.Config) []string {
	if !next.HasDefaultListeners() {
		return nil
	}
	for _, was := range old.Proxy.Listeners {
		for _, is := range next.Proxy.Listeners {
			if was.Address == is.Address {
				return nil
			}
		}
	}
	return []string{"the default listeners replace all others"}
}

// emptiedClusters returns the clusters of next that lose all their members, for example
// because of a typo in the domain of a static member.
func emptiedClusters(old, next *config.Config) (changes []string) {
	if next.Gossip != nil || len(next.MemberSources) > 0 { // members can come from there
		return nil
	}
	before, after := clustersWithMembers(old), clustersWithMembers(next)
	fromElsewhere := old.Gossip != nil || len(old.MemberSources) > 0
	for _, c := range next.Clusters {
		if c.HasDomain() && !c.Key.IsGuest() && (before[c.Key] || fromElsewhere) && !after[c.Key] {
			changes = append(changes, fmt.Sprintf("%s loses all its members", c.Key))
		}
	}
	return changes
}

// clustersWithMembers returns the clusters that have static members.
func clustersWithMembers(c *config.Config) map[balancer.ClusterID]bool {
	all := map[balancer.ClusterID]bool{}
	for _, m := range c.StaticMembers {
		for _, sub := range m.SubDomains {
			all[balancer.ClusterID{Domain: m.Domain, SubDomain: sub}] = true
		}
	}
	return all
}

// signatureChanges returns the clusters that begin or end to require signatures.
// Members without one would lose all requests, or an attacker could get them.
func signatureChanges(old, next *config.Config) (changes []string) {
	clusters := clustersByKey(next)
	for _, c := range old.Clusters {
		if clusters[c.Key] == nil {
			if old.SignatureKeyFiles[c.Key] != "" {
				changes = append(changes, unsignedSuccessors(&c, old, next)...)
			}
			continue
		}
		switch before, after := old.SignatureKeyFiles[c.Key], next.SignatureKeyFiles[c.Key]; {
		case before == "" && after != "":
			changes = append(changes, fmt.Sprintf("%s gives no more requests to unsigned members", c.Key))
		case before != "" && after == "":
			changes = append(changes, fmt.Sprintf("%s accepts unsigned members", c.Key))
		case old.HasSubDomainKey(c.Key) && isKeyOfDomain(after, c.Key):
			changes = append(changes, fmt.Sprintf("%s has lost its own key, and accepts members with that of its domain", c.Key))
		}
	}
	return changes
}

func isKeyOfDomain(path string, c balancer.ClusterID) bool {
	return filepath.Base(path) == c.Domain+config.PublicKeyExtension
}

// unsignedSuccessors returns the new clusters with weaker or no signatures that get the domain or a host of a removed one. A key file
// that has the name of its cluster does not follow a rename.
func unsignedSuccessors(removed *balancer.ClusterConfig, old, next *config.Config) (changes []string) {
	before := clustersByKey(old)
	for _, c := range next.Clusters {
		if !c.HasDomain() || c.Key.IsGuest() || before[c.Key] != nil {
			continue
		}
		switch key := next.SignatureKeyFiles[c.Key]; {
		case c.Key.Domain != removed.Key.Domain && !slices.ContainsFunc(c.Hosts, func(h string) bool { return slices.Contains(removed.Hosts, h) }):
		case key == "":
			changes = append(changes, fmt.Sprintf("%s accepts unsigned members, unlike %s", c.Key, removed.Key))
		case old.HasSubDomainKey(removed.Key) && isKeyOfDomain(key, c.Key):
			changes = append(changes, fmt.Sprintf("%s accepts members with the key of its domain, unlike %s", c.Key, removed.Key))
		}
	}
	return changes
}

// TakenOwnHosts names the own hosts of tenants that only next gives to a service or to the admin API, which come first.
func TakenOwnHosts(old, next *config.Config, ownHosts iter.Seq[string]) []string {
	had, added := hostNames(old), hostNames(next)
	if maps.DeleteFunc(added, func(name string, _ bool) bool { return had[name] }); len(added) == 0 {
		return nil
	}
	var taken []string
	for host := range ownHosts {
		if isAmong(added, host) && !isAmong(had, host) {
			taken = append(taken, host)
		}
	}
	if slices.Sort(taken); taken == nil {
		return nil
	}
	return []string{"the configuration takes own hosts from their tenants, whose states, limits and bills then may not count there: " + fewOf(taken)}
}

// hostNames returns the names in the host patterns, with a wildcard as ".example.com".
func hostNames(c *config.Config) map[string]bool {
	names := map[string]bool{c.Admin.Host: true}
	for i := range c.Clusters {
		for _, pattern := range c.Clusters[i].Hosts {
			name, _, _ := strings.Cut(pattern, "/")
			names[strings.TrimPrefix(name, "*")] = true
		}
	}
	delete(names, "") // own hosts come before "*"
	return names
}

func isAmong(names map[string]bool, host string) bool {
	for i := range host {
		if (i == 0 || host[i] == '.') && names[host[i:]] {
			return true
		}
	}
	return false
}

// LargeMoves returns what after takes away from where it is served, if that is more
// than a small share: host patterns, and those of the named tenants.
func LargeMoves(before, after *Side, names []string) (changes []string) {
	d := newChanges()
	d.compareHosts(before, after)
	hosts := 0
	for _, h := range d.Hosts {
		if h.Before != "" {
			hosts++
		}
	}
	if isLargeShare(hosts, len(before.hosts)) {
		changes = append(changes, fmt.Sprintf("%d of %d hosts are removed or move to another service", hosts, len(before.hosts)))
	}
	d.compareTenants(before, after, names)
	moved := countMovedTenants(d.Moves)
	if !isLargeShare(moved, len(names)) {
		return changes
	}
	what := "move to another domain"
	if slices.ContainsFunc(d.Moves, func(m Move) bool { return isTenantMove(m) && strings.HasPrefix(m.After, noDestination) }) {
		what = "are no longer served or " + what
	}
	if len(names) >= SampleSize {
		return append(changes, fmt.Sprintf("about %d %% of the active tenants %s", 100*moved/len(names), what))
	}
	d = newChanges() // the numbers that "jetway check --against" has, too
	d.compareTenants(before, after, allTenantNames(before, after))
	return append(changes, fmt.Sprintf("%d of %d tenants %s", d.MovedTenants, d.KnownTenants, what))
}

func isLargeShare(n, all int) bool { return n > 1 && float64(n) > largeChangeShare*float64(all) }

func isTenantMove(m Move) bool {
	return m.TenantKind == "tenants" && !strings.HasPrefix(m.Before, noDestination) && m.After != noDestination+string(balancer.UnknownHost)
}

// countMovedTenants counts the tenants that some host serves from another
// domain. Hosts that are removed are counted separately.
func countMovedTenants(moves []Move) int {
	moved := map[string]bool{}
	for _, m := range moves {
		if !isTenantMove(m) {
			continue
		}
		for _, name := range m.Tenants {
			moved[name] = true
		}
	}
	return len(moved)
}
