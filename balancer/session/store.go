// Package session finds the member of a client's session. It has the store of
// learned sessions, and the encryption of cookies that contain the member.
//
// Store is a sharded hash table without pointers, so that ten million sessions
// cost the garbage collector nothing. Its size is limited. When it is full, it
// evicts sessions of the tenants with more than their share, so that one tenant
// cannot evict all others. Entries have a hybrid logical clock and their origin
// for replication. Keyring has the keys for cookies and for the hash.
//
// This package knows neither HTTP nor routes nor peers. It starts no
// goroutines; the caller starts Run, which ends with its context.
package session

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/replica"
)

// Shards is the number of independent parts of a Store. It must be the same on
// all peers.
const Shards = 64

// SessionKey identifies a session. It is a keyed hash of the tenant and the
// value of the application's cookie, so its bytes look random.
type SessionKey [16]byte

func (k *SessionKey) lo() uint64 { return binary.LittleEndian.Uint64(k[:8]) }
func (k *SessionKey) hi() uint64 { return binary.LittleEndian.Uint64(k[8:]) }

// MemberID returns the number of a member in sessions. It is the same on all
// load balancers, and stays the same if the member leaves and returns.
func MemberID(domain, id string) uint64 {
	sum := sha256.Sum256([]byte("member\x00" + domain + "\x00" + id))
	return binary.LittleEndian.Uint64(sum[:])
}

// ShortTenantID converts a tenant ID to Session.Tenant; 0: no tenant.
func ShortTenantID(id int64) uint32 { return uint32(id) ^ uint32(id>>32) }

// NodeID returns the number of a load balancer in sessions.
func NodeID(node string) uint32 {
	sum := sha256.Sum256([]byte("node\x00" + node))
	return binary.LittleEndian.Uint32(sum[:])
}

// Options configure a Store.
type Options struct {
	// Max is the largest number of sessions, including deleted ones that peers
	// must still learn about. Default 1,000,000.
	Max int
	// Node is the origin of the sessions that this Store learns, see NodeID.
	Node uint32
	// Replicated records changes for peers. It also keeps deleted sessions, as
	// long as a peer could send them back.
	Replicated bool
}

// Session is one learned session.
type Session struct {
	Key     SessionKey
	Member  uint64 // see MemberID
	Tenant  uint32 // its share includes the session
	Timeout time.Duration
}

// Store is the table of learned sessions. All methods are safe for concurrent
// use. The caller passes the time, so that a request reads the clock only once.
type Store struct {
	options Options
	start   time.Time // zero point of all expiry times; uses the monotonic clock
	clock   replica.Clock
	count   atomic.Int64 // entries in use
	members idTable[uint64]
	origins idTable[uint32]
	tenants tenantTable
	stats   counters
	shards  [Shards]shard

	mu            sync.Mutex // guards unusedEntries and unusedCells; locked after the mutex of a shard
	unusedEntries []entry    // not used by a shard yet
	unusedCells   []cell     // not used by a shard yet
}

type counters struct {
	learned, expired, evicted, refused, deleted, fromPeers atomic.Uint64
}

const (
	defaultMax = 1_000_000
	// maxEntries is the limit of 24-bit slot numbers in 64 shards, with a reserve
	// because shards are not equally full.
	maxEntries = 512 << 20
	// expiryUnit is the precision of expiry times. With 32 bits they reach 13
	// years.
	expiryUnit = 100 * time.Millisecond
)

// New returns an empty Store and starts nothing. It allocates memory only when
// sessions arrive.
func New(o Options) (*Store, error) {
	if o.Max == 0 {
		o.Max = defaultMax
	}
	if o.Max < 0 || o.Max > maxEntries {
		return nil, fmt.Errorf("cannot keep %d sessions: expected 1 to %d", o.Max, maxEntries)
	}
	s := &Store{options: o, start: time.Now()}
	s.members.max, s.origins.max = memberRowsMax, originRowsMax
	s.origins.add(o.Node) // row 0 is this load balancer
	if o.Replicated {
		for i := range s.shards {
			s.shards[i].recentChanges = make([]uint32, changesMax)
		}
	}
	return s, nil
}

// expiryUnitsAt converts a time to units since the start, rounded down.
func (s *Store) expiryUnitsAt(now time.Time) int64 { return int64(now.Sub(s.start) / expiryUnit) }

// expiryAfter returns the expiry of a session that lives for left from now on,
// rounded up.
func (s *Store) expiryAfter(now time.Time, left time.Duration) uint32 {
	return uint32(min(max(int64((now.Sub(s.start)+left+expiryUnit-1)/expiryUnit), 0), math.MaxUint32))
}

// Get returns the member of a session. It needs a lock only while the session
// is being changed.
func (s *Store) Get(k SessionKey, now time.Time) (member uint64, ok bool) {
	sh := s.shard(&k)
	_, st, sure := sh.lookup(&k)
	if !sure {
		sh.mu.Lock()
		_, st, _ = sh.lookup(&k)
		sh.mu.Unlock()
	}
	if !st.alive(s.expiryUnitsAt(now)) {
		return 0, false
	}
	return s.members.id(st.row()), true
}

// Info describes one session.
type Info struct {
	Member         uint64
	Left           time.Duration // until it expires, without further requests
	Timeout        time.Duration
	ChangedLocally bool // this load balancer made the last change, not a peer
}

// Peek returns all data of a session. Unlike GetAndExtend, it does not extend
// the session.
func (s *Store) Peek(k SessionKey, now time.Time) (v Info, ok bool) {
	sh := s.shard(&k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c, e := sh.find(&k)
	if e == nil || !c.load().alive(s.expiryUnitsAt(now)) {
		return v, false
	}
	return Info{Member: s.members.id(e.memberRow), Timeout: e.timeout(), ChangedLocally: e.origin() == 0,
		Left: s.start.Add(time.Duration(c.load().expiry()) * expiryUnit).Sub(now)}, true
}

// expiryTolerance is how much earlier the expiry in an entry may be than the
// exact one in its cell. So most requests change only the cell.
func expiryTolerance(timeout time.Duration) uint32 { return uint32(max(timeout/(16*expiryUnit), 1)) }

// GetAndExtend returns the member of a session for a request, and extends the
// session by timeout from now.
func (s *Store) GetAndExtend(k SessionKey, now time.Time, timeout time.Duration) (member uint64, ok bool) {
	sh := s.shard(&k)
	c, st, sure := sh.lookup(&k)
	expiry, grain := s.expiryAfter(now, timeout), expiryTolerance(timeout)
	for sure {
		if !st.alive(s.expiryUnitsAt(now)) {
			return 0, false
		}
		if expiry < st.expiry() || expiry/grain != st.expiry()/grain {
			break
		}
		if expiry == st.expiry() || c.change(st, stateOf(expiry, st.row(), false)) {
			return s.members.id(st.row()), true
		}
		c, st, sure = sh.lookup(&k)
	}
	return s.extendLocking(sh, &k, expiry, now, timeout)
}

// extendLocking is GetAndExtend with an update of the entry. It reports the
// session to peers before a quarter of the timeout has passed since the last
// report. Peers keep it for a quarter longer.
func (s *Store) extendLocking(sh *shard, k *SessionKey, expiry uint32, now time.Time, timeout time.Duration) (member uint64, ok bool) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c, e := sh.find(k)
	if c == nil || !c.load().alive(s.expiryUnitsAt(now)) {
		return 0, false
	}
	sh.update(c, e, expiry)
	due := timeout/4 - time.Duration(expiryTolerance(timeout))*expiryUnit
	isRaised := e.timeout() < min(timeout, timeoutMask*time.Second) // by a reload; the copies of peers would end first
	if s.options.Replicated && (isRaised || now.Sub(e.stamp.Time()) >= max(due, time.Millisecond)) {
		sh.removeFromDigest(e)
		e.stamp = s.clock.Next(now, e.stamp)
		e.setTimeout(timeout)
		e.setOrigin(0)
		sh.addToDigest(e)
		sh.recordChange(c.slot())
	}
	return s.members.id(e.memberRow), true
}

// Learn stores the member of a session, new or existing. It returns false if
// there is no room for this tenant.
func (s *Store) Learn(l Session, now time.Time) (stored bool) {
	row, ok := s.members.findOrAdd(l.Member)
	if !ok {
		s.stats.refused.Add(1)
		return false
	}
	sh := s.shard(&l.Key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c, e := sh.find(&l.Key)
	if c == nil {
		if c, e = s.insertLocked(sh, &l.Key, l.Tenant, row, now); c == nil {
			s.stats.refused.Add(1)
			return false
		}
	} else {
		sh.removeFromDigest(e)
		s.reassignLocked(e, l.Tenant, row)
	}
	e.stamp = s.clock.Next(now, e.stamp)
	e.packedFields = usedBit | rankLearned<<rankShift
	e.setTimeout(l.Timeout)
	sh.update(c, e, s.expiryAfter(now, l.Timeout))
	sh.addToDigest(e)
	sh.recordChange(c.slot())
	s.stats.learned.Add(1)
	return true
}

// Delete removes a session that the application has ended.
func (s *Store) Delete(k SessionKey, now time.Time) {
	sh := s.shard(&k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c, e := sh.find(&k)
	if e == nil || e.deleted() {
		return
	}
	s.stats.deleted.Add(1)
	if !s.options.Replicated {
		s.freeLocked(sh, c.slot())
		return
	}
	// Keep it as deleted, until no peer can send it back.
	sh.removeFromDigest(e)
	s.removeCounts(e)
	e.stamp = s.clock.Next(now, e.stamp)
	e.packedFields |= deletedBit
	e.setOrigin(0)
	sh.update(c, e, s.expiryAfter(now, e.timeout()+e.timeout()/4))
	sh.addToDigest(e)
	sh.recordChange(c.slot())
}

// CountOfTenant returns the number of sessions with this Session.Tenant.
func (s *Store) CountOfTenant(tenant uint32) int {
	_, n := s.tenants.find(tenant)
	return n
}

// DeleteOfTenants removes all sessions of some tenants. It reads all sessions, and holds no lock for long.
func (s *Store) DeleteOfTenants(tenants map[uint32]bool, now time.Time) {
	var r record
	for i := range s.shards {
		var keys []SessionKey
		s.shards[i].visit(0, func(slot uint32) bool {
			if s.recordLocked(&s.shards[i], slot, now, &r) && !r.deleted && tenants[r.tenant] {
				keys = append(keys, r.key)
			}
			return true
		})
		for _, k := range keys {
			s.Delete(k, now)
		}
	}
}

// reassignLocked changes the tenant and the member of an entry in use.
func (s *Store) reassignLocked(e *entry, tenant, row uint32) {
	if !e.deleted() {
		s.removeCounts(e)
	}
	e.packedFields &^= deletedBit
	s.assignAndCount(e, tenant, row)
}

// assignAndCount sets the tenant and the member of an entry and adds it to
// their counts. removeCounts removes it from them.
func (s *Store) assignAndCount(e *entry, tenant, row uint32) {
	e.tenantRow, e.memberRow = s.tenants.addSession(tenant), row
	s.members.row(row).count.Add(1)
}

func (s *Store) removeCounts(e *entry) {
	s.tenants.removeSession(e.tenantRow)
	s.members.row(e.memberRow).count.Add(-1)
}

// insertLocked returns a cell and an entry for a new session. If the store is
// full, it evicts another session. It returns nil if none may be evicted.
func (s *Store) insertLocked(sh *shard, k *SessionKey, tenant, row uint32, now time.Time) (*cell, *entry) {
	// Evict two sessions for each new one after the limit was lowered, until it is
	// reached.
	for range 2 {
		if (s.count.Load() >= int64(s.options.Max) || sh.full()) && !s.evictLocked(sh, tenant, now) {
			return nil, nil
		}
	}
	if sh.cells == nil {
		sh.setCells(s.newCells())
	}
	slot := s.takeSlotLocked(sh)
	if slot == noIndex {
		return nil, nil
	}
	s.count.Add(1)
	e := sh.at(slot)
	*e = entry{lo: k.lo(), hi: k.hi(), packedFields: usedBit}
	s.assignAndCount(e, tenant, row)
	return sh.add(slot, e), e
}

// freeLocked removes an entry.
func (s *Store) freeLocked(sh *shard, slot uint32) {
	e := sh.at(slot)
	sh.removeFromDigest(e)
	if !e.deleted() {
		s.removeCounts(e)
	}
	sh.release(slot)
	s.count.Add(-1)
}

// Stats are the counters of a Store.
type Stats struct {
	Sessions  int    // current number, including deleted ones that are kept for peers
	Max       int    // largest number
	Learned   uint64 // new sessions, and sessions with a new member
	Expired   uint64 // ended by their timeout
	Evicted   uint64 // removed because the store was full
	Refused   uint64 // not stored: the tenant has reached its share, or there are too many members
	Deleted   uint64 // ended by their application
	FromPeers uint64 // received from peers
	Tenants   int    // with at least one session
}

// Stats returns the current counters.
func (s *Store) Stats() Stats {
	c := &s.stats
	return Stats{Sessions: int(s.count.Load()), Max: s.options.Max, Learned: c.learned.Load(), Expired: c.expired.Load(),
		Evicted: c.evicted.Load(), Refused: c.refused.Load(), Deleted: c.deleted.Load(), FromPeers: c.fromPeers.Load(), Tenants: s.tenants.len()}
}

// CountOfMember returns the number of sessions of a member.
func (s *Store) CountOfMember(id uint64) int {
	if row, ok := s.members.find(id); ok {
		return int(s.members.row(row).count.Load())
	}
	return 0
}
