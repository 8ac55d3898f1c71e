package diff

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/tenant"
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
			continue
		}
		switch before, after := old.SignatureKeyFiles[c.Key], next.SignatureKeyFiles[c.Key]; {
		case before == "" && after != "":
			changes = append(changes, fmt.Sprintf("%s gives no more requests to unsigned members", c.Key))
		case before != "" && after == "":
			changes = append(changes, fmt.Sprintf("%s accepts unsigned members", c.Key))
		}
	}
	return changes
}

// LostPlans returns the plans that next removes or renames, although tenants still have them, and are guarded or placed by
// them. list has the tenants of next; nil: another directory has them.
func LostPlans(old, next *config.Config, list *tenant.List) (changes []string) {
	for i := range old.Tenants.Plans {
		p := &old.Tenants.Plans[i]
		if tenant.HasPlan(next.Tenants.Plans, p.Name) {
			continue
		}
		if uses := usesOfPlan(old, p); uses != nil && list.MayGivePlan(p.Name) {
			changes = append(changes, fmt.Sprintf("plan %s is removed, so its tenants lose its %s", p.Name, strings.Join(uses, " and ")))
		}
	}
	return changes
}

// usesOfPlan returns what a plan decides of who reaches its tenants, and where they are served.
func usesOfPlan(c *config.Config, p *tenant.Plan) (uses []string) {
	if keepsOut(p) {
		uses = append(uses, "allow_from")
	}
	if slices.ContainsFunc(c.Tenants.Residency, func(r tenant.Residency) bool { return slices.Contains(r.Plans, p.Name) }) {
		uses = append(uses, "residency")
	}
	if slices.ContainsFunc(c.Clusters, func(cl balancer.ClusterConfig) bool { return slices.Contains(cl.Plans, p.Name) }) {
		uses = append(uses, "domain")
	}
	for i := range c.Clusters {
		filters, _ := c.AccessOf(c.Clusters[i].Key)
		if slices.ContainsFunc(filters.Rules, func(r filter.Rule) bool { return slices.Contains(r.Match.Plans, p.Name) }) {
			return append(uses, "rules")
		}
	}
	return uses
}

// RenamedTenants returns the first tenant that has kept its ID under another name, while a plan, a residency or a domain of
// next lists only the former one. before and after are tenants files, and can be nil.
func RenamedTenants(next *config.Config, before, after *tenant.List) (changes []string) {
	type listing struct {
		where, name string
		all         []string
	}
	lost := map[tenant.ID][]listing{}
	look := func(where string, names []string) {
		for _, name := range names {
			was, outcome := before.Lookup([]byte(name), 0)
			if is, _ := after.Lookup([]byte(name), 0); outcome != tenant.Unknown && is.ID != was.ID {
				lost[was.ID] = append(lost[was.ID], listing{where, name, names})
			}
		}
	}
	for i := range next.Tenants.Plans {
		look("plan "+next.Tenants.Plans[i].Name, next.Tenants.Plans[i].Tenants)
	}
	for _, r := range next.Tenants.Residency {
		look("tenants.residency", r.Tenants)
	}
	for i := range next.Clusters {
		look("domain "+next.Clusters[i].Key.Domain, next.Clusters[i].Tenants)
	}
	if len(lost) == 0 || after == nil {
		return nil
	}
	after.Each(func(name []byte, f tenant.Facts) bool {
		for _, l := range lost[f.ID] {
			if !f.Inactive && !slices.Contains(l.all, string(name)) { // the end of its access must not wait
				changes = append(changes, fmt.Sprintf("tenant %s is renamed to %s, which %s does not list", l.name, name, l.where))
			}
		}
		return true
	})
	slices.Sort(changes)
	return changes[:min(len(changes), 1)]
}

// RenamedFields returns the fields of an HTTP directory that next calls differently. A wrong name is an error with a file or a
// database, but a response may leave out each of these.
func RenamedFields(old, next *config.Config) (changes []string) {
	if old.Tenants.Directory.HTTP == nil || next.Tenants.Directory.HTTP == nil {
		return nil
	}
	were, are := &old.Tenants.Directory.Columns, &next.Tenants.Directory.Columns
	for _, f := range []struct{ key, was, is, lost string }{
		{"domain_column", were.Domain, are.Domain, "domain"},
		{"state_column", were.State, are.State, "state"},
		{"settings_column", were.Settings, are.Settings, "own allow_from, limits and quotas"},
	} {
		if f.was != "" && f.is != "" && !strings.EqualFold(f.was, f.is) {
			changes = append(changes, fmt.Sprintf("%s changes from %q to %q, so tenants lose their %s unless the directory sends that field", f.key, f.was, f.is, f.lost))
		}
	}
	return changes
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
