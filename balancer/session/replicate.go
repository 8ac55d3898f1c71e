package session

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"time"

	"jetway/internal/replica"
)

// record is a session as peers exchange it and as it is in a file.
type record struct {
	key     SessionKey
	member  uint64
	tenant  uint32 // 0 if it is deleted
	stamp   replica.Stamp
	origin  uint32        // NodeID of the load balancer that changed it last
	rank    uint8         // the record with the higher rank wins, then the newer stamp, then the higher origin
	deleted bool          // the application ended the session
	left    time.Duration // time until it expires
	timeout time.Duration // time without requests after which it ends; in whole seconds
}

// recordBytes is the size of an encoded record: key 16, member 8, tenant 4, stamp
// 8, origin 4, remaining time in units 4, timeout in seconds 4, rank and deleted 1.
// Numbers are little-endian.
const recordBytes = 49

func (r *record) append(b []byte) []byte {
	b = append(b, r.key[:]...)
	b = binary.LittleEndian.AppendUint64(b, r.member)
	b = binary.LittleEndian.AppendUint32(b, r.tenant)
	b = binary.LittleEndian.AppendUint64(b, uint64(r.stamp))
	b = binary.LittleEndian.AppendUint32(b, r.origin)
	b = binary.LittleEndian.AppendUint32(b, uint32((r.left+expiryUnit-1)/expiryUnit))
	b = binary.LittleEndian.AppendUint32(b, uint32(r.timeout/time.Second))
	flags := r.rank << 1
	if r.deleted {
		flags |= 1
	}
	return append(b, flags)
}

func (r *record) read(b []byte) {
	copy(r.key[:], b)
	r.member = binary.LittleEndian.Uint64(b[16:])
	r.tenant = binary.LittleEndian.Uint32(b[24:])
	r.stamp = replica.Stamp(binary.LittleEndian.Uint64(b[28:]))
	r.origin = binary.LittleEndian.Uint32(b[36:])
	r.left = time.Duration(binary.LittleEndian.Uint32(b[40:])) * expiryUnit
	r.timeout = time.Duration(binary.LittleEndian.Uint32(b[44:])) * time.Second
	r.rank, r.deleted = b[48]>>1, b[48]&1 != 0
}

// Shards implements replica.State.
func (s *Store) Shards() int { return Shards }

// Digest implements replica.State. Two peers with the same sessions have the same
// digest, except for sessions that one of them has not received yet or has already
// removed.
func (s *Store) Digest(shard int) (sum, newest uint64) {
	sh := &s.shards[shard]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.digest, sh.sequence
}

// LocalChanges implements replica.State. A session that changed several times may
// appear several times, with its current value.
func (s *Store) LocalChanges(shard int, after uint64, b *replica.Batch) (upTo uint64, ok bool) {
	return s.localChanges(shard, after, time.Now(), b)
}

func (s *Store) localChanges(shard int, after uint64, now time.Time, b *replica.Batch) (upTo uint64, ok bool) {
	sh := &s.shards[shard]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if after > sh.sequence || sh.sequence-after > changesMax || sh.recentChanges == nil && after != sh.sequence {
		return after, false
	}
	for upTo = after; upTo < sh.sequence && s.appendLocked(sh, sh.recentChanges[(upTo+1)%changesMax], now, b); {
		upTo++
	}
	return upTo, true
}

// Walk implements replica.State.
func (s *Store) Walk(shard int, from uint64, b *replica.Batch) (next uint64, more bool) {
	return s.walk(shard, from, time.Now(), b)
}

func (s *Store) walk(shard int, from uint64, now time.Time, b *replica.Batch) (next uint64, more bool) {
	sh := &s.shards[shard]
	slot, more := sh.visit(uint32(min(from, slotsMax)), func(slot uint32) bool { return s.appendLocked(sh, slot, now, b) })
	return uint64(slot), more
}

// visit calls f for the slots of a shard, beginning at slot, until f returns
// false. It returns the slot at which it stopped; more is false at the end. It
// holds the lock for at most sweepSlotsMax slots at a time, because requests may
// need it.
func (sh *shard) visit(slot uint32, f func(slot uint32) bool) (next uint32, more bool) {
	for {
		sh.mu.Lock()
		end := min(slot+sweepSlotsMax, sh.slotsUsed)
		for slot < end && f(slot) {
			slot++
		}
		more = slot < sh.slotsUsed
		sh.mu.Unlock()
		if !more || slot < end {
			return slot, more
		}
	}
}

// Each calls f for every session that is not deleted. f must not use the Store.
func (s *Store) Each(f func(member uint64, tenant uint32)) {
	now := time.Now()
	var r record
	for i := range s.shards {
		sh := &s.shards[i]
		sh.visit(0, func(slot uint32) bool {
			if s.recordLocked(sh, slot, now, &r) && !r.deleted {
				f(r.member, r.tenant)
			}
			return true
		})
	}
}

// appendLocked appends the session in a slot, if there is one. It returns false if
// the batch is full.
func (s *Store) appendLocked(sh *shard, slot uint32, now time.Time, b *replica.Batch) bool {
	var r record
	var buf [recordBytes]byte
	return !s.recordLocked(sh, slot, now, &r) || b.Append(r.append(buf[:0]))
}

// recordLocked fills r. It returns false if the slot is not in use or its
// session has expired.
func (s *Store) recordLocked(sh *shard, slot uint32, now time.Time, r *record) bool {
	e := sh.at(slot)
	if e.packedFields&usedBit == 0 {
		return false
	}
	left := s.start.Add(time.Duration(sh.cells[sh.placeOf(slot, e)].load().expiry()) * expiryUnit).Sub(now)
	if left <= 0 {
		return false
	}
	*r = record{key: e.key(), member: s.members.id(e.memberRow), stamp: e.stamp, origin: s.origins.id(e.origin()),
		rank: e.rank(), deleted: e.deleted(), left: left, timeout: e.timeout()}
	if !r.deleted {
		r.tenant = s.tenants.id(e.tenantRow)
	}
	return true
}

func (e *entry) key() (k SessionKey) {
	binary.LittleEndian.PutUint64(k[:8], e.lo)
	binary.LittleEndian.PutUint64(k[8:], e.hi)
	return k
}

// Apply implements replica.State.
func (s *Store) Apply(_, n int, records []byte) (changed int, err error) {
	return s.applyAll(n, records, time.Now())
}

// Relay implements replica.Relay.
func (s *Store) Relay(_, n int, records []byte) (changed int, err error) {
	return s.applyEach(n, records, time.Now(), func(k SessionKey) {
		sh := s.shard(&k)
		sh.mu.Lock()
		defer sh.mu.Unlock()
		if c, _ := sh.find(&k); c != nil {
			sh.recordChange(c.slot())
		}
	})
}

func (s *Store) applyAll(n int, records []byte, now time.Time) (changed int, err error) {
	return s.applyEach(n, records, now, func(SessionKey) {})
}

func (s *Store) applyEach(n int, records []byte, now time.Time, onChange func(SessionKey)) (changed int, err error) {
	if len(records) != n*recordBytes {
		return 0, fmt.Errorf("cannot read %d sessions: %w", n, replica.ErrInvalidRecord)
	}
	var r record
	for ; len(records) > 0; records = records[recordBytes:] {
		r.read(records)
		if !r.deleted {
			r.left += r.timeout / 4 // the peer may report the next renewal later than this, see extendLocking
		}
		if s.apply(&r, now) {
			changed++
			onChange(r.key)
		}
	}
	s.stats.fromPeers.Add(uint64(changed))
	return changed, nil
}

// apply stores a session, unless this load balancer has a newer state.
func (s *Store) apply(r *record, now time.Time) (changed bool) {
	s.clock.Observe(now, r.stamp)
	most := r.timeout + r.timeout/4 + time.Second
	left := min(r.left, most)
	row, ok := s.members.findOrAdd(r.member)
	origin, known := s.origins.findOrAdd(r.origin)
	if left <= 0 || r.rank > rankMask || r.stamp == 0 || !ok || !known {
		return false
	}
	sh := s.shard(&r.key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c, e := sh.find(&r.key)
	if c == nil {
		if c, e = s.insertLocked(sh, &r.key, r.tenant, row, now); c == nil {
			s.stats.refused.Add(1)
			return false
		}
	} else {
		if int64(c.load().expiry()) > s.expiryUnitsAt(now) && !r.replaces(e, s.origins.id(e.origin())) {
			return false
		}
		sh.removeFromDigest(e)
		s.reassignLocked(e, r.tenant, row)
	}
	e.stamp = r.stamp
	e.packedFields = usedBit | uint32(r.rank)<<rankShift | origin<<originShift
	e.setTimeout(r.timeout)
	if r.deleted {
		s.removeCounts(e)
		e.packedFields |= deletedBit
	}
	sh.update(c, e, s.expiryAfter(now, left))
	sh.addToDigest(e)
	return true
}

// replaces reports whether a record replaces an entry.
func (r *record) replaces(e *entry, origin uint32) bool {
	return cmp.Or(cmp.Compare(r.rank, e.rank()), cmp.Compare(r.stamp, e.stamp), cmp.Compare(r.origin, origin)) > 0
}
