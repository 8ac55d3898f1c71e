package store

import (
	"cmp"
	"slices"
	"strings"
)

// A Database keeps what is for one site under the name of that site. If a site gets a name, or another one, while its load
// balancers are replaced, no folder says so. But the list shows which name has followed which.

// siteLife is when a name of a site was in use.
type siteLife struct {
	firstSince, lastSince, lastEnd int64
	isListed                       bool
	renamedTo                      *string // by a load balancer that has kept its folder
}

// Sites returns the name of this site, and then those that it had before.
func (s *Store) Sites() []string {
	own, now := s.opts.Self().Site, s.opts.Now().UnixMilli()
	list := s.Balancers()
	if !slices.ContainsFunc(list, func(b Balancer) bool { return b.Site != own || b.FormerSites != "" }) {
		return []string{own}
	}
	lives := map[string]*siteLife{}
	note := func(site string, since int64) *siteLife {
		l := cmp.Or(lives[site], &siteLife{firstSince: since})
		l.firstSince, l.lastSince, lives[site] = min(l.firstSince, since), max(l.lastSince, since), l
		return l
	}
	for _, b := range list {
		l := note(b.Site, b.Since)
		l.lastEnd, l.isListed = max(l.lastEnd, b.EndedAt), l.isListed || b.End == 0
		for _, former := range b.formerSites() {
			note(former, b.Since).renamedTo = &b.Site
		}
	}
	if lives[own] == nil {
		note(own, now)
	}
	inUse := map[string]bool{own: true}
	for _, c := range s.contacts() {
		inUse[cmp.Or(c.Site, own)] = true
	}
	var former []string
	for name := range lives {
		last := name
		for range lives {
			if !inUse[last] {
				last = nextSite(last, lives)
			}
		}
		if last == own && name != own {
			former = append(former, name)
		}
	}
	slices.Sort(former)
	return append([]string{own}, former...)
}

// nextSite returns the name that has followed one: the new one that began closest to its end. Without one, it stays.
func nextSite(name string, lives map[string]*siteLife) string {
	l := lives[name]
	if l.renamedTo != nil {
		return *l.renamedTo
	}
	next, least := name, int64(0)
	for other, o := range lives {
		distance := max(o.firstSince-l.lastEnd, l.lastEnd-o.firstSince)
		if !l.isListed && other != name && o.firstSince >= l.lastSince && (next == name || distance < least || distance == least && other < next) {
			next, least = other, distance
		}
	}
	return next
}

// formerSites returns the names in FormerSites.
func (b *Balancer) formerSites() []string {
	return strings.Split(b.FormerSites, ",")[1:]
}
