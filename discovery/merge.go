package discovery

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sort"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/discovery/announce"
)

// rejectionsMax limits the rejections that are kept. Otherwise a malicious node
// could fill the memory.
const rejectionsMax = 1000

// MemberID identifies a member among all sources.
type MemberID struct{ domain, id string }

func IDOf(m *balancer.Member) MemberID { return MemberID{m.Domain, m.ID} }

// memberAddress is an address at which a domain has a member.
type memberAddress struct {
	domain string
	addr   netip.Addr
	port   uint16
}

// mergedList is the list of all sources.
type mergedList struct {
	members   []balancer.Member
	origins   []origin // of the member with the same index
	ids       map[MemberID]int
	addresses map[memberAddress]int
	rejected  []Rejection
}

// origin is where a member comes from.
type origin struct {
	source *sourceState
	node   Node // zero: the source itself
}

// merge joins the lists of all sources, with IP addresses instead of host names.
func merge(sources []*sourceState, names *hostNames, isOwnListener func(string, *balancer.Member) bool) ([]balancer.Member, []Rejection) {
	l := mergedList{ids: map[MemberID]int{}, addresses: map[memberAddress]int{}}
	for _, s := range sources {
		for _, r := range s.found.Rejected {
			r.source = s.name
			l.rejected = append(l.rejected, r)
		}
		for i, m := range s.found.Members {
			from := origin{source: s}
			if len(s.found.Nodes) > 0 {
				from.node = s.found.Nodes[i]
			}
			if addr, err := netip.ParseAddr(m.Host); err == nil || m.Socket() != "" {
				l.add(m, addr.Unmap(), from)
				continue
			}
			addrs, other := preferIPv4(names.addresses(m.Host, s.name))
			if other.IsValid() && m.Source != balancer.SourceGossip && !isOwnListener(other.String(), &m) {
				m.OtherHost = other.String()
			}
			for _, addr := range addrs { // one member for each address
				if s.source != nil && isOwnListener(addr.String(), &m) { // the name can have changed since rejectOwnListeners
					l.rejected = append(l.rejected, Rejection{Node: Node{m.ID, m.Host}, source: s.name, Reason: ownListenerReason})
					continue
				}
				resolved := m
				resolved.Host, resolved.DNSName = addr.String(), m.Host
				if len(addrs) > 1 {
					resolved.ID = balancer.AddressID(m.ID, resolved.Host)
				}
				l.add(resolved, addr, from)
			}
		}
	}
	sort.Slice(l.members, func(i, j int) bool { return CompareMembers(l.members[i], l.members[j]) < 0 })
	return l.members, l.rejected
}

// preferIPv4 omits the IPv6 addresses from the sorted addresses of a name if there are IPv4 addresses,
// because they usually belong to the same machines. If there is only one machine, other is its IPv6
// address.
func preferIPv4(addrs []netip.Addr) (used []netip.Addr, other netip.Addr) {
	switch n := slices.IndexFunc(addrs, netip.Addr.Is6); {
	case n == 1:
		return addrs[:1], addrs[1]
	case n > 1:
		return addrs[:n], other
	}
	return addrs, other
}

// add adds a member unless it is known.
//
// Two sources that know the same address of a domain know the same member. The
// first source decides how it is used, because an operator wrote the
// configuration. If any source says that it is draining, it is, unless that needs a
// signature with another key. Of two different members with the same ID, only the first one is used.
func (l *mergedList) add(m balancer.Member, addr netip.Addr, from origin) {
	ports := announce.MemberPorts(&m)
	for _, port := range ports {
		if i, ok := l.addresses[memberAddress{m.Domain, addr, port}]; ok && l.origins[i].source != from.source {
			if m.Draining && from.source.found.DomainKeys.MayDrain(&m, &l.members[i]) {
				l.members[i].Draining = true
			}
			return
		}
	}
	if i, ok := l.ids[IDOf(&m)]; ok {
		by := l.origins[i].source.name + " at " + l.members[i].Host
		if node := l.origins[i].node; node.Name != "" {
			by = fmt.Sprintf("node %q at %s", node.Name, node.Address)
		}
		l.rejected = append(l.rejected, Rejection{Node: cmp.Or(from.node, Node{m.ID, m.Host}), source: from.source.name,
			Reason: fmt.Sprintf("id %q of domain %q is already taken by %s", m.ID, m.Domain, by)})
		return
	}
	l.ids[IDOf(&m)] = len(l.members)
	for _, port := range ports {
		l.addresses[memberAddress{m.Domain, addr, port}] = len(l.members)
	}
	l.members = append(l.members, m)
	l.origins = append(l.origins, from)
}

// CompareMembers sorts by domain and ID, which together are unique.
func CompareMembers(a, b balancer.Member) int {
	return cmp.Or(strings.Compare(a.Domain, b.Domain), strings.Compare(a.ID, b.ID))
}

// setRejectedLocked replaces the rejections. It logs each new one once.
func (m *Membership) setRejectedLocked(next []Rejection) {
	slices.SortFunc(next, func(a, b Rejection) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Address, b.Address), strings.Compare(a.Reason, b.Reason))
	})
	next = next[:min(len(next), rejectionsMax)]
	since := make(map[[2]string]time.Time, len(m.rejected))
	for _, r := range m.rejected {
		since[[2]string{r.Name, r.Reason}] = r.Since
	}
	for i := range next {
		r := &next[i]
		if r.Since = since[[2]string{r.Name, r.Reason}]; !r.Since.IsZero() {
			continue
		}
		r.Since = time.Now()
		text := "member rejected; Jetway does not use it"
		if r.source == balancer.SourceGossip {
			text = "node of the gossip pool rejected; Jetway does not use it"
		}
		if ok, dropped := m.rejectLog.Allow(r.Since); ok {
			m.log.Warn().Str("node", r.Name).Str("address", r.Address).Str("source", r.source).Str("reason", r.Reason).Int("suppressed_lines", dropped).Msg(text)
		}
	}
	m.rejected = next
}
