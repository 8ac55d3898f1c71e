package tenant

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"jetway/internal/replica"
)

// directoryRecord is the directory entry of a tenant, as load balancers
// exchange it.
type directoryRecord struct {
	Entry
	freshFor time.Duration // how long it is fresh; 0: it is stale
	removed  bool          // the directory no longer has the tenant; only Name is valid
	columns  string        // see DirectoryExchange.SetPlaces
}

// recentNamesMax is how many names are remembered, in the order in which they
// were looked up.
const recentNamesMax = 1 << 13

// DirectoryExchange shares the results of tenant directories with the peers. It
// stays the same when a reload creates a new Cache. It is safe for concurrent use.
//
// Each load balancer prefers its own results to those of its peers, and each
// knows different tenants. So their contents are never equal, and the checksum is
// always 0: there are no repairs. A lost record arrives with the next change or
// the next connection.
type DirectoryExchange struct {
	mu          sync.Mutex // guards all below
	cache       *Cache     // the current cache; nil: the directory has none
	columns     string     // see SetPlaces
	sequence    uint64
	recentNames []string // name number n is at n-1 modulo recentNamesMax
}

// SetCache sets the Cache whose entries are exchanged with peers; nil: none.
func (a *DirectoryExchange) SetCache(c *Cache) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cache != nil {
		a.cache.exchange.Store(nil)
	}
	a.cache = c
	if c != nil {
		c.exchange.Store(a)
	}
}

// SetPlaces makes the records have the domain, the state and the settings, and ignores those from other columns.
// Call it while there is no cache.
func (a *DirectoryExchange) SetPlaces(c *Columns) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.columns = c.Domain + "\n" + c.State; c.Settings != "" {
		a.columns += "\n" + c.Settings
	}
}

func (a *DirectoryExchange) currentCache() (_ *Cache, columns string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.cache, a.columns
}

func (a *DirectoryExchange) add(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sequence++
	if len(a.recentNames) < recentNamesMax {
		a.recentNames = append(a.recentNames, name)
		return
	}
	a.recentNames[(a.sequence-1)%recentNamesMax] = name
}

// Shards implements replica.State.
func (a *DirectoryExchange) Shards() int { return 1 }

// Digest implements replica.State.
func (a *DirectoryExchange) Digest(int) (sum, newest uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return 0, a.sequence
}

// LocalChanges implements replica.State.
func (a *DirectoryExchange) LocalChanges(_ int, after uint64, b *replica.Batch) (upTo uint64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if after > a.sequence || a.sequence-after > recentNamesMax {
		return after, false
	}
	if a.cache == nil || after == a.sequence {
		return a.sequence, true
	}
	now, plans := time.Now().UnixNano(), a.cache.planNumbers.names()
	for upTo = after; upTo < a.sequence && b.Append(a.cache.record(a.recentNames[upTo%recentNamesMax], plans, now).from(a.columns).encode()); {
		upTo++
	}
	return upTo, true
}

// Walk implements replica.State.
func (a *DirectoryExchange) Walk(_ int, from uint64, b *replica.Batch) (next uint64, more bool) {
	cache, columns := a.currentCache()
	if cache == nil {
		return from, false
	}
	now, plans := time.Now().UnixNano(), cache.planNumbers.names()
	return cache.walk(from, func(name string, f Facts, l *tableEntry) bool {
		return b.Append(recordOf(cache.planNumbers.entry(name, f, plans), l, now).from(columns).encode())
	})
}

// Apply implements replica.State. This load balancer uses the entries only if its
// own are not fresh, and until it has looked up the tenants itself.
func (a *DirectoryExchange) Apply(_, n int, records []byte) (changed int, err error) {
	cache, columns := a.currentCache()
	now := time.Now().UnixNano()
	r := &replica.Decoder{Bytes: records}
	for range n {
		e := decodeRecord(r)
		if cache != nil && !r.Invalid && e.columns == columns && cache.applyRecord(&e, now) {
			changed++
		}
	}
	if !r.Done() {
		return changed, fmt.Errorf("cannot read %d tenants: %w", n, replica.ErrInvalidRecord)
	}
	return changed, nil
}

const (
	recordRemoved = 1 << iota
	recordInactive
	recordWithPlace
	recordWithSettings
)

// freshTimeMax is the longest time that a record can be fresh.
const freshTimeMax = 30 * 24 * time.Hour

func (a directoryRecord) from(columns string) directoryRecord {
	a.columns = columns
	return a
}

func (a directoryRecord) encode() []byte {
	flags := uint64(0)
	if a.removed {
		flags |= recordRemoved
	}
	if a.Inactive {
		flags |= recordInactive
	}
	if a.columns != "" {
		flags |= recordWithPlace
	}
	if a.Settings != "" {
		flags |= recordWithSettings
	}
	var w replica.Encoder
	w.Uint(flags)
	w.Uint(uint64(a.ID))
	w.Uint(uint64(a.freshFor.Milliseconds()))
	if a.TextID != "" { // a name has no space
		a.Name += " " + a.TextID
	}
	w.Text(a.Name)
	w.Text(a.Plan)
	if a.columns != "" {
		w.Text(a.columns)
		w.Text(a.Domain)
		w.Uint(uint64(a.State))
	}
	if a.Settings != "" {
		w.Text(a.Settings)
	}
	return w.Bytes
}

func decodeRecord(r *replica.Decoder) (a directoryRecord) {
	flags := r.Uint()
	a.removed, a.Inactive = flags&recordRemoved != 0, flags&recordInactive != 0
	a.ID = ID(r.Uint()) // applyRecord refuses invalid IDs
	a.freshFor = time.Duration(min(r.Uint(), uint64(freshTimeMax.Milliseconds()))) * time.Millisecond
	a.Name, a.Plan = string(r.Text()), string(r.Text())
	a.Name, a.TextID, _ = strings.Cut(a.Name, " ")
	if flags&recordWithPlace != 0 {
		a.columns, a.Domain, a.State = string(r.Text()), string(r.Text()), State(r.Int(int(Suspended)))
	}
	if flags&recordWithSettings != 0 {
		a.Settings = string(r.Text())
	}
	return a
}

// record returns the current entry of a name.
func (c *Cache) record(name string, plans map[uint8]string, now int64) directoryRecord {
	var k key
	sh := c.keyAndShard(&k, []byte(name))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if l := sh.known.get(&k); l != nil {
		return recordOf(c.planNumbers.entry(name, sh.known.facts(&k), plans), l, now)
	}
	return directoryRecord{Entry: Entry{Name: name}, removed: true}
}

func recordOf(e Entry, l *tableEntry, now int64) directoryRecord {
	a := directoryRecord{Entry: e}
	if l.flags()&refreshFailed == 0 {
		a.freshFor = max(0, time.Duration(l.freshUntil.Load()-now))
	}
	return a
}

// The position of a walk has the shard in its upper half. The lower half is the
// position in the order of hashes. Tables keep about this order when they grow.
const walkBits = 32

// walk calls f for the known tenants, beginning at a position, until f returns
// false. It returns the position at which to continue; more is false at the end.
func (c *Cache) walk(from uint64, f func(name string, f Facts, l *tableEntry) bool) (next uint64, more bool) {
	shard := from >> walkBits
	sh := &c.shards[shard]
	sh.mu.Lock()
	at, more := sh.known.table.Load().walk(from&(1<<walkBits-1), f)
	sh.mu.Unlock()
	if more {
		return shard<<walkBits | at, true
	}
	return (shard + 1) << walkBits, shard+1 < cacheShards
}

// walkEntriesMax is how many entries one call looks at, because it holds a lock
// that requests may need.
const walkEntriesMax = 4096

func (t *table) walk(from uint64, f func(name string, f Facts, l *tableEntry) bool) (next uint64, more bool) {
	size := uint64(len(t.entries))
	i := from * size >> walkBits
	end := min(i+walkEntriesMax, size)
	var buf [MaxName]byte
	for ; i < end; i++ {
		if name := t.nameAt(int(i), buf[:0]); len(name) > 0 && !f(string(name), t.factsAt(int(i), t.entries[i].meta.Load()), &t.entries[i]) {
			break
		}
	}
	return (i<<walkBits + size - 1) / size, i < size // the smallest position from which the next walk begins at entry i
}

// applyRecord stores an entry from a peer and reports whether it was new.
func (c *Cache) applyRecord(a *directoryRecord, now int64) bool {
	if !ValidName(a.Name) || !a.removed && c.checkID(&a.Entry) != nil {
		return false // the peer should have checked this
	}
	if !a.removed && c.DeletedAt != nil && c.DeletedAt([]byte(a.Name), a.Key()) != 0 {
		return false
	}
	var k key
	sh := c.keyAndShard(&k, []byte(a.Name))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	l := sh.known.get(&k)
	fresh := l != nil && now < l.freshUntil.Load() && l.flags()&refreshFailed == 0
	if a.removed {
		if l == nil || fresh && l.flags()&fromPeer == 0 {
			return false
		}
		l.freshUntil.Store(0) // look it up again: a peer's report alone does not remove a tenant
		return true
	}
	facts := c.factsOf(&a.Entry)
	if l != nil && sh.known.facts(&k).ID == facts.ID {
		facts.Own = facts.Own.orLast(sh.known.facts(&k).Own)
	}
	until := now + min(int64(a.freshFor), c.lifetime(&k))
	if a.freshFor <= 0 {
		until = 0
	}
	if fresh && l.flags()&fromPeer != 0 && !sh.known.facts(&k).Equal(facts) && time.Duration(until-l.freshUntil.Load()).Abs() <= c.cfg.TTL/10 {
		select { // lifetimes differ by that much, so only the source knows which is newer
		case c.namesToRefresh <- strings.Clone(a.Name):
		default:
		}
	}
	switch {
	case l == nil && sh.recentlyNotFoundLocked(&k, now):
		return false
	case l == nil && sh.known.full():
		sh.addNoRoomLocked(k.hash)
		return false
	case fresh && (l.flags()&fromPeer == 0 || l.freshUntil.Load() >= until): // this load balancer has its own or a newer entry
		return false
	case l != nil && until == 0: // both entries are stale
		return false
	}
	news := l == nil || !sh.known.facts(&k).Equal(facts)
	sh.known.put(&k, facts, until, fromPeer)
	sh.unknown.remove(&k)
	if news {
		c.stats.fromPeers.Add(1)
	}
	return news
}

// recentlyNotFoundLocked reports whether a recent lookup of this load balancer
// found that the tenant does not exist.
func (sh *cacheShard) recentlyNotFoundLocked(k *key, now int64) bool {
	l := sh.unknown.get(k)
	return l != nil && now < l.freshUntil.Load() && l.flags()&lookupFailed == 0
}
