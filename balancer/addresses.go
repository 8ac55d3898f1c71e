package balancer

import (
	"net/netip"
	"slices"
	"strings"
)

// A member that is given by a host name has one ID while the name has one address, and an AddressID for each while it has
// several. What an operator has ordered for the first stays with the machine at the address of that time. If the name has
// lost that address, nobody knows which machine was meant, and the order counts for all.

// AddressID returns the ID of the member at one address of a host name that has several.
func AddressID(id, host string) string { return id + "@" + host }

// IsAddressOf reports whether an ID is an AddressID of another one. Both can begin with their domain.
func IsAddressOf(id, other string) bool {
	host, has := strings.CutPrefix(id, AddressID(other, ""))
	if !has {
		return false
	}
	_, err := netip.ParseAddr(host)
	return err == nil
}

// IDs returns the ID that a member has while its host name has one address, and while it has several. Without a host
// name they are equal.
func (m *Member) IDs() (ofName, ofAddress string) {
	if m.DNSName == "" {
		return m.ID, m.ID
	}
	ofName = strings.TrimSuffix(m.ID, AddressID("", m.Host))
	return ofName, AddressID(ofName, m.Host)
}

// nameByAddress returns the name that u has while its host name has several addresses.
func (u *Upstream) nameByAddress() string {
	if u.key.dnsName == "" {
		return u.name
	}
	_, id := u.Member().IDs()
	return u.key.domain + "/" + id
}

// isAddressOf reports whether u is at one of several addresses of a host name, in the form "domain/id" or "id".
func (u *Upstream) isAddressOf(name string) bool {
	return u.key.dnsName != "" && (IsAddressOf(u.name, name) || IsAddressOf(u.key.id, name))
}

// hasOtherID reports whether u has an ID with another number of addresses, in the form "domain/id" or "id".
func (u *Upstream) hasOtherID(id string) bool {
	_, ofAddress := u.Member().IDs()
	return u.isAddressOf(id) || id == ofAddress || id == u.nameByAddress()
}

// AddressesOf returns the members at the addresses of a host name that has several. id is as for FindMember.
func (r *Router) AddressesOf(id string) (hit []*Upstream) {
	for _, u := range r.Table().upstreams {
		if u.isAddressOf(id) {
			hit = append(hit, u)
		}
	}
	return hit
}

// formerUpstreamLocked returns the upstream that a machine has had under its other ID; nil: there is none.
func (r *Router) formerUpstreamLocked(m *Member, key upstreamKey) *Upstream {
	ofName, ofAddress := m.IDs()
	if key.id = ofName; m.ID == ofName {
		key.id = ofAddress
	}
	return r.upstreams[key]
}

// isMeantLocked reports whether an order counts for m that was given for its host name while that had only the address at.
func (r *Router) isMeantLocked(m *Member, at string) bool {
	ofName, _ := m.IDs()
	if m.ID == ofName || at == m.Host {
		return true
	}
	_, isThere := slices.BinarySearchFunc(r.members, &Member{Domain: m.Domain, ID: AddressID(ofName, at), Host: at},
		func(a Member, b *Member) int { return compareMembers(&a, b) })
	return at != "" && !isThere
}

// splitEjectionsLocked gives the ejection of a host name that now has several addresses to those that are meant.
func (r *Router) splitEjectionsLocked() {
	if len(r.ejected) == 0 {
		return
	}
	had := map[string]string{}
	for _, u := range r.upstreams {
		had[u.name] = u.key.host
	}
	var split []string
	for i := range r.members {
		m := &r.members[i]
		ofName, _ := m.IDs()
		name, own := m.Domain+"/"+ofName, m.Domain+"/"+m.ID
		if until := r.ejected[name]; until != 0 && name != own && (had[name] == "" || r.isMeantLocked(m, had[name])) {
			r.ejected[own], split = max(r.ejected[own], until), append(split, name)
		}
	}
	for _, name := range split {
		delete(r.ejected, name)
	}
}
