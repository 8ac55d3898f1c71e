package cache

import (
	"bytes"
	"hash/maphash"
	"slices"
	"strings"
	"sync"

	"jetway/tenant"
)

// Purge selects entries. They must meet all conditions that are not empty.
type Purge struct {
	Tenant string `json:"tenant,omitempty"` // name in lower case
	Host   string `json:"host,omitempty"`   // name in lower case, without a port
	Prefix string `json:"prefix,omitempty"` // beginning of the path and query that the client has sent
	// ID is that of Tenant, for its entries under former names; 0: not known.
	ID tenant.ID `json:"tenant_id,omitempty"`
}

// matches takes the entries that tenants share for those of every host.
func (p *Purge) matches(e *entry) bool {
	name, rest, _ := strings.Cut(e.key, "\n")
	host, target, _ := strings.Cut(rest, "\n")
	isOfTenant := p.Tenant == "" || p.Tenant == name || p.Tenant == e.onlyFor || p.ID != 0 && p.ID == e.who.ID
	if !isOfTenant || p.Host != "" && p.Host != host && !e.shared {
		return false
	}
	if strings.HasPrefix(target, p.Prefix) {
		return true
	}
	var sent, wanted [128]byte
	return bytes.HasPrefix(tenant.AppendNormalPath(sent[:0], []byte(target)), tenant.AppendNormalPath(wanted[:0], []byte(p.Prefix)))
}

// Purge removes entries, and returns how many. Responses that are on their way are not stored either.
func (s *Store) Purge(p Purge) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.removeIfLocked(p.matches)
	s.purges[s.purged.Load()%uint64(len(s.purges))] = p
	s.purged.Add(1)
	return n
}

// PurgeTenants removes the entries of some tenants.
func (s *Store) PurgeTenants(is func(tenant.Who) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeIfLocked(func(e *entry) bool { return e.who.ID != 0 && is(e.who) })
}

// changeList has the keys of the URLs that clients have changed, until the peers get them.
type changeList struct {
	mu    sync.Mutex // guards all below
	wake  func()     // nil: there are no peers
	keys  [][]byte
	bytes int
}

// changeBytesMax limits a changeList. Peers never learn of the changes above it.
const changeBytesMax = 4 << 20

// OnChanges makes the Store collect keys for TakeChanges. wake must not block.
func (s *Store) OnChanges(wake func()) {
	s.forPeers.mu.Lock()
	defer s.forPeers.mu.Unlock()
	s.forPeers.wake = wake
}

// TakeChanges returns the keys for Invalidate at the peers, each one once.
func (s *Store) TakeChanges() [][]byte {
	l := &s.forPeers
	l.mu.Lock()
	keys := l.keys
	l.keys, l.bytes = nil, 0
	l.mu.Unlock()
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// noteChange is Invalidate for a client of this load balancer.
func (s *Store) noteChange(key []byte) {
	s.Invalidate(key)
	l := &s.forPeers
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wake != nil && l.bytes < changeBytesMax {
		l.keys, l.bytes = append(l.keys, bytes.Clone(key)), l.bytes+len(key)+32
		l.wake()
	}
}

// Invalidate removes the entries of a URL that a client has changed (RFC 9111, 4.4).
func (s *Store) Invalidate(key []byte) {
	hash := maphash.Bytes(s.seed, key)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeByAliasLocked(key)
	for _, e := range s.shardOf(hash).entries[string(key)] {
		s.removeLocked(e)
	}
	s.changes[s.changed.Load()%uint64(len(s.changes))] = hash
	s.changed.Add(1)
}

// moment is how many changes of URLs and purges there were. Each counts only when its entries are gone. Otherwise a
// request could find one after that moment, and store it again when a member responds with 304.
type moment struct{ changes, purges uint64 }

func (s *Store) now() moment { return moment{s.changed.Load(), s.purged.Load()} }

func (s *Store) isOutdatedLocked(e *entry, since moment) bool {
	now := s.now()
	alias := maphash.String(s.seed, e.alias)
	return mayHave(s.changes[:], since.changes, now.changes, func(hash uint64) bool { return hash == e.hash || hash == alias }) ||
		mayHave(s.purges[:], since.purges, now.purges, func(p Purge) bool { return p.matches(e) })
}

// mayHave reports whether one of the events with the numbers from begin to end matches, or is no longer in the ring.
func mayHave[T any](ring []T, begin, end uint64, matches func(T) bool) bool {
	for i, kept := begin, uint64(len(ring)); i < end; i++ {
		if end-begin > kept || matches(ring[i%kept]) {
			return true
		}
	}
	return false
}
