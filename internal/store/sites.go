package store

import (
	"cmp"
	"fmt"
	"slices"
)

// A Database keeps what is for one site under one name, which only the configuration chooses. Nothing is taken for a rename.
// The list has that name for each load balancer that has used the database. Where list and configuration disagree, the
// load balancer leaves the database alone until an operator has said what is meant.

// Unnamed is the name in a Database of a site without one.
const Unnamed = "unnamed"

// Sites is what the configuration says of them.
type Sites struct {
	Own string
	// StoredAs has all sites, each with the name that was given for a Database; empty: none was.
	StoredAs map[string]string
}

// NameOf returns the name of a site in a Database.
func (c Sites) NameOf(site string) string { return cmp.Or(c.StoredAs[site], site, Unnamed) }

func (c Sites) has(site string) bool {
	_, has := c.StoredAs[site]
	return has || site == c.Own
}

// uses reports whether a site has this name in a Database.
func (c Sites) uses(name string) bool {
	for site := range c.StoredAs {
		if c.NameOf(site) == name {
			return true
		}
	}
	return c.NameOf(c.Own) == name
}

// check returns why a load balancer must not use a Database. had is the name that its folder has used there; empty: none.
func (c Sites) check(had string, list []Balancer) error {
	name, isGiven := c.NameOf(c.Own), c.StoredAs[c.Own] != ""
	step := func(name string) string {
		if c.Own == "" {
			return "give this load balancer its site, with stored_as: " + name
		}
		return fmt.Sprintf("set sites.%s.stored_as to %q on all load balancers", c.Own, name)
	}
	if had == name {
		return nil
	} else if had != "" {
		return fmt.Errorf("the database has the orders and usage of this site under the name %q; %s, or empty the state folder if this load balancer has moved to another site", had, step(had))
	}
	isKnown := func(name string) bool {
		return slices.ContainsFunc(list, func(b Balancer) bool { return b.StoredAs == name })
	}
	ifNew := ""
	if c.Own != "" && !isKnown(c.Own) {
		ifNew = fmt.Sprintf(", and if this site is new, to %q", c.Own)
	}
	// Any other unknown name can be a typing mistake.
	isSettled := isKnown(name) || isGiven && (name == c.Own || isKnown(c.Own))
	for _, b := range slices.Backward(slices.SortedFunc(slices.Values(list), func(a, b Balancer) int { return cmp.Compare(a.Since, b.Since) })) {
		switch {
		case b.StoredAs == name && !isGiven && b.Site != c.Own && c.has(b.Site):
			return fmt.Errorf("the database has the orders and usage of site %s under the name %q; set sites.%[1]s.stored_as to %[2]q, and that of this site to a new name", b.Site, name)
		case b.StoredAs != "" && !isSettled && !c.uses(b.StoredAs):
			return fmt.Errorf("the database has orders and usage under the name %q, which no site has now; if they are those of this site, %s%s", b.StoredAs, step(b.StoredAs), ifNew)
		}
	}
	return nil
}

func (s *Store) sites() Sites {
	if s.opts.Sites == nil {
		return Sites{Own: s.opts.Self().Site}
	}
	return s.opts.Sites()
}

// CheckSites returns why this load balancer must not use a Database with a configuration, as far as its list says.
func (s *Store) CheckSites(c Sites) error { return c.check(s.storedAsOfFolder(), s.Balancers()) }

func (s *Store) storedAsOfFolder() string {
	b, _ := s.Balancer(s.node)
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.Folder != s.folder {
		b.StoredAs = ""
	}
	return cmp.Or(s.storedAs, b.StoredAs)
}

// StoredAs returns the name of this site in a Database.
func (s *Store) StoredAs() string {
	c := s.sites()
	return cmp.Or(s.storedAsOfFolder(), c.NameOf(c.Own))
}

// OfThisSite returns the Balancers of this site, also from before it got its name.
func (s *Store) OfThisSite() []Balancer {
	site, name := s.opts.Self().Site, s.StoredAs()
	return slices.DeleteFunc(slices.Clone(s.Balancers()), func(b Balancer) bool { return b.StoredAs != name && (b.StoredAs != "" || b.Site != site) })
}

// ListsWholeSite reports whether the list has a load balancer for each address of this site. Only an answer tells which.
func (s *Store) ListsWholeSite() bool {
	site := s.opts.Self().Site
	addresses := slices.DeleteFunc(s.contacts(), func(c Contact) bool { return c.Path != Site || c.Site != site })
	return len(addresses) <= len(slices.DeleteFunc(s.OfThisSite(), func(b Balancer) bool { return b.End != 0 }))
}
