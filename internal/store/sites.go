package store

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
)

// A Database keeps what is for one site under the name of that site, and a site can get a name, or another one. Two names
// are those of one site if
//
//   - a load balancer has changed from one to the other and kept its folder, or has had a peer with the other, while its
//     configuration had no other site of that name; or
//   - the first was the only site, all its load balancers had ended, and the second is the next that began.
//
// Nothing else is taken for a rename, because a site must never get the orders or the bill of one that has run beside it.

// Sites returns the name of this site, and then the others that it has had.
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

// siteLife is when a site had load balancers.
type siteLife struct {
	names       map[string]bool
	began, ends int64
}

// namesOfSite is Sites. others are the sites that the configuration has beside this one.
func namesOfSite(own string, others []string, list []Balancer, now int64) []string {
	lives := map[string]*siteLife{}
	lifeOf := func(name string) *siteLife {
		if lives[name] == nil {
			lives[name] = &siteLife{names: map[string]bool{name: true}, began: math.MaxInt64}
		}
		return lives[name]
	}
	join := func(a, b *siteLife) {
		a.began, a.ends = min(a.began, b.began), max(a.ends, b.ends)
		for name := range b.names {
			a.names[name], lives[name] = true, a
		}
	}
	isOther := func(name string) bool { return name != own && slices.Contains(others, name) }
	for _, b := range list {
		l := lifeOf(b.Site)
		if l.began, l.ends = min(l.began, cmp.Or(b.Before, b.Since)), max(l.ends, b.EndedAt); b.End == 0 {
			l.ends = math.MaxInt64
		}
		for _, former := range b.formerSites() {
			if !isOther(former) && !isOther(b.Site) {
				join(l, lifeOf(former))
			}
		}
	}
	site := lifeOf(own)
	if site.ends = math.MaxInt64; site.began == math.MaxInt64 {
		site.began = now
	}
	for before := site.predecessor(lives); before != nil && !slices.ContainsFunc(others, before.has); before = site.predecessor(lives) {
		join(site, before)
	}
	return append([]string{own}, slices.DeleteFunc(slices.Sorted(maps.Keys(site.names)), func(name string) bool { return name == own })...)
}

func (l *siteLife) has(name string) bool { return l.names[name] }

// predecessor returns the site that began last before this one, if it was the only one until it ended; nil: there is none.
func (l *siteLife) predecessor(all map[string]*siteLife) (last *siteLife) {
	for _, other := range all {
		if other != l && other.began <= l.began && (last == nil || other.began > last.began) {
			last = other
		}
	}
	for _, other := range all {
		if last == nil || other != last && other.began < last.ends && other.ends > last.began {
			return nil
		}
	}
	return last
}

// formerSitesLocked returns FormerSites for the entry of this load balancer, which has been old so far.
func (s *Store) formerSitesLocked(site string, old Balancer, contacts []Contact) string {
	note := func(b Balancer) {
		if b.Since != 0 && b.Site != site && !slices.Contains(old.formerSites(), b.Site) && !slices.Contains(otherSites(contacts), b.Site) {
			old.FormerSites += "," + b.Site
		}
	}
	note(old)
	for _, c := range contacts {
		if c.Path == Peer && !c.IsSelf && s.linkLocked(c).inStep {
			if peer, _ := s.Balancer(c.Node); peer.Folder != "" {
				note(peer)
			}
		}
	}
	return old.FormerSites
}

// formerSites returns the names in FormerSites.
func (b *Balancer) formerSites() []string {
	return strings.Split(b.FormerSites, ",")[1:]
}
