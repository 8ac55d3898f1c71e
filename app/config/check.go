package config

import (
	"cmp"
	"fmt"
	"slices"

	"jetway/tenant"
)

// checkClusters finds conflicts between clusters that are valid on their own.
func (d *decoder) checkClusters(clusters []clusterAt, hasDirectory bool) {
	for _, sharing := range d.checkAndGroupByHost(clusters) {
		d.checkRanges(sharing)
		d.checkListsOfHost(sharing)
		d.checkFiltersOfHost(sharing)
	}
	if !hasDirectory {
		d.warnUnusedRanges(clusters)
	}
}

// checkAndGroupByHost rejects a host pattern that belongs to two services, or to
// two sub-domains of a domain with the same tenants. It returns the clusters of each
// pattern.
func (d *decoder) checkAndGroupByHost(clusters []clusterAt) [][]*clusterAt {
	type use struct {
		clusters []*clusterAt
		line     int
		column   int
	}
	uses := make(map[string]*use)
	var patterns []string
	for i := range clusters {
		c := &clusters[i]
		for j, pattern := range c.Hosts {
			at := d.at(&c.Hosts[j])
			u := uses[pattern]
			if u == nil {
				uses[pattern] = &use{[]*clusterAt{c}, at.Line, at.Column}
				patterns = append(patterns, pattern)
				continue
			}
			// Clusters of a domain are next to each other.
			if f := u.clusters[len(u.clusters)-1]; f.Service != c.Service || f.Key.Domain == c.Key.Domain && f.rangeAt == c.rangeAt {
				d.problem(at, fmt.Sprintf("host %s belongs to %s of service %s, but at line %d column %d to %s of service %s",
					quote(pattern), c.Key, quote(c.Service), u.line, u.column, f.Key, quote(f.Service)), "each host in one service, unless the paths differ (HOST/PATH), and in one sub-domain unless the tenant ranges differ")
				continue
			}
			u.clusters, u.line, u.column = append(u.clusters, c), at.Line, at.Column
		}
	}
	sharing := make([][]*clusterAt, 0, len(patterns))
	for _, p := range patterns {
		sharing = append(sharing, uses[p].clusters)
	}
	return sharing
}

// checkRanges rejects tenants that two clusters of one host pattern serve. If
// clusters share several patterns, it reports the same problem several times,
// and sorting removes the duplicates.
func (d *decoder) checkRanges(clusters []*clusterAt) {
	type span struct {
		tenant.IDRange
		of *clusterAt
	}
	var spans []span
	var star *clusterAt
	for _, c := range clusters {
		for _, s := range c.TenantRanges.IDRanges() {
			spans = append(spans, span{s, c})
		}
		if !c.TenantRanges.HasWildcard() {
			continue
		}
		if star == nil {
			star = c
			continue
		}
		d.problem(c.rangeAt, fmt.Sprintf(`domain %s has the tenant range "*", but domain %s at line %d column %d already has it`,
			quote(c.Key.Domain), quote(star.Key.Domain), star.rangeAt.Line, star.rangeAt.Column), `one domain with "*" per host, which is the default, and "tenant_range: none" in the others`)
	}
	slices.SortStableFunc(spans, func(a, b span) int { return cmp.Compare(a.Lo, b.Lo) })
	type pair struct{ a, b *clusterAt }
	reported := make(map[pair]bool)
	for i, a := range spans {
		for _, b := range spans[i+1:] {
			if b.Lo > a.Hi || len(reported) > problemsShownMax {
				break
			}
			earlier, later := a.of, b.of
			if comesBeforeInFile(later, earlier) {
				earlier, later = later, earlier
			}
			if earlier != later && !reported[pair{earlier, later}] {
				reported[pair{earlier, later}] = true
				d.reportOverlap(earlier, later)
			}
		}
	}
}

// comesBeforeInFile reports whether a comes before b in the file.
func comesBeforeInFile(a, b *clusterAt) bool {
	return cmp.Or(cmp.Compare(a.rangeAt.Line, b.rangeAt.Line), cmp.Compare(a.rangeAt.Column, b.rangeAt.Column)) < 0
}

func (d *decoder) reportOverlap(earlier, later *clusterAt) {
	ids, _ := later.TenantRanges.Overlap(earlier.TenantRanges)
	verb := "overlaps"
	switch {
	case isWithin(later.TenantRanges, earlier.TenantRanges):
		verb = "is shadowed by"
	case isWithin(earlier.TenantRanges, later.TenantRanges):
		verb = "shadows"
	}
	d.problem(later.rangeAt, fmt.Sprintf("the tenant range of domain %s %s that of domain %s at line %d column %d: both include %s",
		quote(later.Key.Domain), verb, quote(earlier.Key.Domain), earlier.rangeAt.Line, earlier.rangeAt.Column, ids), "each tenant in one domain per host")
}

// isWithin reports whether a is part of b, without "*".
func isWithin(a, b tenant.Ranges) bool {
	rest := b.IDRanges()
	for _, s := range a.IDRanges() {
		for len(rest) > 0 && rest[0].Hi < s.Hi {
			rest = rest[1:]
		}
		if len(rest) == 0 || rest[0].Lo > s.Lo {
			return false
		}
	}
	return !a.HasWildcard() || b.HasWildcard()
}

// warnUnusedRanges warns about tenant ranges with numbers, because there is no
// tenant directory.
func (d *decoder) warnUnusedRanges(clusters []clusterAt) {
	for _, c := range clusters {
		if len(c.TenantRanges.IDRanges()) > 0 {
			d.warn(c.rangeAt, fmt.Sprintf("domain %s gets no requests by tenant ID, because there is no tenant directory", quote(c.Key.Domain)), "tenants.directory")
		}
	}
}
