package store

import (
	"cmp"
	"slices"
)

// The list of a new or restored folder can lack a load balancer that is silent. Then only an address in a configuration tells of
// it, and not every configuration has all addresses. So each reply names such addresses, and they count for the caller too.

// unreached is a configured address of which the list knows nothing.
type unreached struct {
	Address string
	Site    string `json:",omitempty"`
	Path    Path   `json:",omitempty"`
}

// unreachedAddresses returns those for a reply. One that has joined speaks only of its own site, and only if a folder was restored.
func (s *Store) unreachedAddresses(hasJoined bool) (list []unreached) {
	if hasJoined && !slices.ContainsFunc(s.Listed(), func(b Balancer) bool { return b.RestoredAt != 0 }) {
		return nil
	}
	site := s.opts.Self().Site
	for _, c := range s.ownContacts() {
		u := unreached{c.Address, cmp.Or(c.Site, site), c.Path}
		if c.Configured && !c.IsSelf && (u.Site == site || !hasJoined) && s.list.Get(c.Node).Key == "" && !s.knowsAddress(u) {
			list = append(list, u)
		}
	}
	return list
}

func (s *Store) knowsAddress(u unreached) bool {
	return slices.ContainsFunc(s.Balancers(), func(b Balancer) bool { return b.Address == u.Address && b.Site == u.Site })
}

// reportedContacts returns what only the replies of our own contacts name. None can be called.
func (s *Store) reportedContacts(own []Contact) (list []Contact) {
	site := s.opts.Self().Site
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, from := range own {
		l := s.links[from.Way]
		if l == nil || l.failed || from.Problem != "" || from.Path == Process || s.Joined() && !l.isJoined {
			continue
		}
		for _, u := range l.unreached {
			isSame := func(c Contact) bool { return c.Address == u.Address && cmp.Or(c.Site, site) == u.Site }
			isOurs := u.Site == site && (u.Path == Site || from.Path == Site) // it can be a second address of this one, or of a peer that answers
			if isOurs || s.knowsAddress(u) || slices.ContainsFunc(own, isSame) || slices.ContainsFunc(list, isSame) {
				continue
			}
			c := Contact{Way: "reported " + u.Address, Address: u.Address, Configured: true, Problem: l.name + " has this address, and has not reached it"}
			if u.Site != site {
				c.Path, c.Site = Site, u.Site
			}
			list = append(list, c)
		}
	}
	return list
}
