package store

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// A Database keeps what is for one site under the name of that site, and a site can get a name, or another one. A name has
// followed another if
//
//   - a load balancer has changed from that one and kept its folder, or a new one has found it at its peers, while its
//     configuration had no other site of that name; or
//   - that one was the only site, all its load balancers had ended, and this is the next that began.
//
// Nothing else is taken for a rename, because a site must never get the orders or the bill of one that has run beside it. And
// a site has only the names that lead to its own: two sites can both have begun without one.

// Sites returns the name of this site, and then those that it has had with a database.
func (s *Store) Sites() []string {
	own, list := s.opts.Self().Site, s.Balancers()
	if !slices.ContainsFunc(list, func(b Balancer) bool { return b.Site != own || b.FormerSites != "" }) {
		return []string{own}
	}
	return namesOfSite(own, otherSites(s.contacts()), list, s.opts.Now().UnixMilli())
}

func otherSites(contacts []Contact) (names []string) {
	for _, c := range contacts {
		if c.Path == Site && c.Site != "" {
			names = append(names, c.Site)
		}
	}
	return names
}

// siteLife is when a name was in use.
type siteLife struct {
	began, ends int64
	hadDatabase bool
	former      []string
}

// namesOfSite is Sites. others are the sites that the configuration has beside this one.
func namesOfSite(own string, others []string, list []Balancer, now int64) []string {
	lives := map[string]*siteLife{}
	for _, b := range list {
		l := cmp.Or(lives[b.Site], &siteLife{began: math.MaxInt64})
		if l.began, l.ends = min(l.began, cmp.Or(b.Before, b.Since)), max(l.ends, b.EndedAt); b.End == 0 {
			l.ends = math.MaxInt64
		}
		l.hadDatabase, l.former, lives[b.Site] = l.hadDatabase || b.HasDatabase, append(l.former, namesIn(b.FormerSites)...), l
	}
	lives[own] = cmp.Or(lives[own], &siteLife{began: now})
	lives[own].ends = math.MaxInt64
	names := []string{own}
	add := func(name string) {
		if !slices.Contains(names, name) && !slices.Contains(others, name) {
			names = append(names, name)
		}
	}
	for i := 0; i < len(names); i++ {
		if l := lives[names[i]]; l != nil {
			for _, name := range l.former {
				add(name)
			}
			if name, has := l.predecessor(lives); has {
				add(name)
			}
		}
	}
	slices.Sort(names[1:])
	return names
}

// predecessor returns the name that began last before this one, if it had a database, and no other site ran while it was in use.
func (l *siteLife) predecessor(all map[string]*siteLife) (name string, has bool) {
	var last *siteLife
	for n, other := range all {
		if other != l && other.began <= l.began && (last == nil || other.began > last.began) {
			name, last = n, other
		}
	}
	for n, other := range all {
		if last == nil || other != last && other.began < last.ends && other.ends > last.began && (other == l || !slices.Contains(last.former, n)) {
			return "", false
		}
	}
	return name, last.hadDatabase
}

// noteFormerSitesLocked completes the entry of this load balancer, which has been old so far.
func (s *Store) noteFormerSitesLocked(entry *Balancer, old Balancer, contacts []Contact) {
	entry.FormerSites, entry.FormerSitesWithout = old.FormerSites, old.FormerSitesWithout
	note := func(b Balancer) {
		names := &entry.FormerSitesWithout
		if b.HasDatabase {
			names = &entry.FormerSites
		}
		if b.Since != 0 && b.Site != entry.Site && !slices.Contains(namesIn(*names), b.Site) && !slices.Contains(otherSites(contacts), b.Site) {
			*names += "," + b.Site
		}
	}
	note(old)
	for _, c := range contacts {
		if s.beganBlank && c.Path == Peer && !c.IsSelf && s.linkLocked(c).inStep {
			if peer, _ := s.Balancer(c.Node); peer.Folder != "" && !peer.hasHad(entry.Site) && (old.Since == 0 || peer.Since < old.Since) {
				note(peer)
			}
		}
	}
}

// wasSiteOf reports whether a name is that of the site of b, or was so before a rename.
func (s *Store) wasSiteOf(b Balancer, name string) bool {
	return name == b.Site || !slices.Contains(otherSites(s.contacts()), name) &&
		slices.ContainsFunc(s.Balancers(), func(other Balancer) bool { return other.Site == b.Site && other.hasHad(name) })
}

func (b *Balancer) hasHad(site string) bool {
	return slices.Contains(namesIn(b.FormerSites+b.FormerSitesWithout), site)
}

func namesIn(list string) []string { return strings.Split(list, ",")[1:] }
