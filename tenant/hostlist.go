package tenant

import (
	"cmp"
	"hash/maphash"
	"iter"
	"maps"
	"math/bits"
	"strings"
	"sync/atomic"
)

// HostList has the own hosts of the tenants in a file. It is a Directory in which the ID of a
// host is its number. Once it is in use, only Prefer and PreferFirst change it. A nil one is empty.
type HostList struct {
	seed   maphash.Seed
	hosts  []OwnHost           // their texts are parts of the file
	slots  []atomic.Uint32     // open addressing, half full: the number of a host, from 1; 0: free
	claims []uint32            // hosts that an earlier entry has, too
	rivals map[string][]uint32 // all numbers of each such host
}

// newHostList returns the hosts of entries; nil: there are none.
func newHostList(entries []Entry) (*HostList, error) {
	n := 0
	for i := range entries {
		for range strings.FieldsSeq(entries[i].Hosts) {
			n++
		}
	}
	if n == 0 {
		return nil, nil
	}
	l := &HostList{seed: maphash.MakeSeed(), hosts: make([]OwnHost, 0, n), slots: make([]atomic.Uint32, 2*n)}
	for i := range entries {
		var err error
		if l.hosts, err = appendOwnHosts(l.hosts, entries[i].Name, entries[i].Hosts); err != nil {
			return nil, &EntryError{i, err}
		}
	}
	for i := range l.hosts {
		if slot := l.slot([]byte(l.hosts[i].Host)); slot.Load() == 0 {
			slot.Store(uint32(i + 1))
		} else {
			if l.rivals == nil {
				l.rivals = map[string][]uint32{}
			}
			if host := l.hosts[i].Host; l.rivals[host] == nil {
				l.rivals[host] = []uint32{slot.Load(), uint32(i + 1)}
			} else {
				l.rivals[host] = append(l.rivals[host], uint32(i+1))
			}
			l.claims = append(l.claims, uint32(i+1))
		}
	}
	return l, nil
}

// slot returns the slot of a host, or the free one where it belongs.
func (l *HostList) slot(name []byte) *atomic.Uint32 {
	at, _ := bits.Mul64(maphash.Bytes(l.seed, name), uint64(len(l.slots)))
	for l.slots[at].Load() != 0 && l.hosts[l.slots[at].Load()-1].Host != string(name) {
		at = (at + 1) % uint64(len(l.slots))
	}
	return &l.slots[at]
}

// Lookup implements Directory.
func (l *HostList) Lookup(name []byte, _ int64) (Facts, Outcome) {
	if l != nil {
		if n := l.slot(name).Load(); n > 0 {
			return Facts{ID: ID(n)}, Known
		}
	}
	return Facts{}, Unknown
}

// Fetch implements Directory.
func (l *HostList) Fetch(name []byte, _ uint64) (Facts, Outcome) { return l.Lookup(name, 0) }

// Len returns the number of hosts.
func (l *HostList) Len() int {
	if l == nil {
		return 0
	}
	return len(l.hosts) - len(l.claims)
}

// Find returns the host with this name; nil: there is none.
func (l *HostList) Find(name string) *OwnHost {
	if f, outcome := l.Lookup([]byte(name), 0); outcome == Known {
		return &l.hosts[f.ID-1]
	}
	return nil
}

// All returns the hosts in no certain order.
func (l *HostList) All() iter.Seq[*OwnHost] {
	return func(yield func(*OwnHost) bool) {
		for i := 0; l != nil && i < len(l.slots); i++ {
			if n := l.slots[i].Load(); n > 0 && !yield(&l.hosts[n-1]) {
				return
			}
		}
	}
}

// Of returns the hosts that a tenant has.
func (l *HostList) Of(tenant string) (hosts []string) {
	for i := 0; l != nil && i < len(l.hosts); i++ {
		if h := &l.hosts[i]; h.Tenant == tenant && l.Find(h.Host) == h {
			hosts = append(hosts, h.Host)
		}
	}
	return hosts
}

// Contested returns the hosts that are listed more than once.
func (l *HostList) Contested() iter.Seq[string] {
	return maps.Keys(cmp.Or(l, &HostList{}).rivals)
}

// IsContested reports whether a host is one of these.
func (l *HostList) IsContested(host string) bool { return l != nil && l.rivals[host] != nil }

// Prefer gives a contested host to a tenant, and reports whether that lists it.
func (l *List) Prefer(host string, id ID) bool {
	for _, n := range cmp.Or(l.Hosts(nil), &HostList{}).rivals[host] {
		if f, _ := l.Lookup([]byte(l.hosts.hosts[n-1].Tenant), 0); f.ID == id {
			l.hosts.slot([]byte(host)).Store(n)
			return true
		}
	}
	return false
}

// PreferFirst gives a contested host to the first tenant that lists it.
func (l *List) PreferFirst(host string) { l.hosts.slot([]byte(host)).Store(l.hosts.rivals[host][0]) }

// OwnerOf returns the tenant that has a host; zero: none has, or it has been deleted since the file was written.
func (l *List) OwnerOf(host string, deletedAt DeletedAt) Who {
	h := l.Hosts(nil).Find(host)
	if h == nil {
		return Who{}
	}
	name := []byte(h.Tenant)
	f, _ := l.Lookup(name, 0)
	if since, isThere := l.since(f.ID, deletedAt(name, f.ID)); isThere {
		return Who{f.ID, since}
	}
	return Who{}
}

// countMissingIn returns how many hosts of l are missing in next, without those whose loss is meant.
func (l *HostList) countMissingIn(next *HostList, isMeant func(*OwnHost) bool) (lost int) {
	for i := 0; l != nil && i < len(l.slots); i++ {
		if n := l.slots[i].Load(); n > 0 {
			if _, o := next.Lookup([]byte(l.hosts[n-1].Host), 0); o == Unknown && !isMeant(&l.hosts[n-1]) {
				lost++
			}
		}
	}
	return lost
}

// Hosts returns the tenants' own hosts; nil: there are none. If two tenants have the same host,
// it stays with its owner in before, an earlier result, or else it belongs to the first one.
// Call it before l is in use.
func (l *List) Hosts(before *HostList) *HostList {
	if l == nil || l.hosts == nil {
		return nil
	}
	for i := 0; before != nil && i < len(l.hosts.claims); i++ {
		n := l.hosts.claims[i]
		h := &l.hosts.hosts[n-1]
		if f, _ := before.Lookup([]byte(h.Host), 0); f.ID > 0 && before.hosts[f.ID-1].Tenant == h.Tenant {
			l.hosts.slot([]byte(h.Host)).Store(n)
		}
	}
	return l.hosts
}

// RepeatedHosts returns the first host that is listed again, and how many are.
func (l *List) RepeatedHosts() (first OwnHost, count int) {
	if l.Hosts(nil) == nil || len(l.hosts.claims) == 0 {
		return OwnHost{}, 0
	}
	return l.hosts.hosts[l.hosts.claims[0]-1], len(l.hosts.claims)
}
