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
}

// matches takes the entries that tenants share for those of every host.
func (p *Purge) matches(e *entry) bool {
	name, rest, _ := strings.Cut(e.key, "\n")
	host, target, _ := strings.Cut(rest, "\n")
	if p.Tenant != "" && p.Tenant != name && p.Tenant != e.onlyFor || p.Host != "" && p.Host != host && !e.shared {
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
	s.purges[s.purged.Load()%uint64(len(s.purges))] = p
	s.purged.Add(1)
	return s.removeIfLocked(p.matches)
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
	s.changes[hash%uint64(len(s.changes))].Add(1)
	// An entry that put is adding now has passed isOutdatedLocked, so wait for it.
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.shardOf(hash).entries[string(key)] {
		s.removeLocked(e)
	}
}

// moment is how many changes of a URL and purges there were.
type moment struct {
	changes uint32
	purges  uint64
}

func (s *Store) now(hash uint64) moment {
	return moment{s.changes[hash%uint64(len(s.changes))].Load(), s.purged.Load()}
}

func (s *Store) isOutdatedLocked(e *entry, since moment) bool {
	now, kept := s.now(e.hash), uint64(len(s.purges))
	if now.changes != since.changes || now.purges-since.purges > kept {
		return true
	}
	for i := since.purges; i < now.purges; i++ {
		if s.purges[i%kept].matches(e) {
			return true
		}
	}
	return false
}
