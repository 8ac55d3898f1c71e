package session

import (
	"sync"

	"jetway/internal/replica"
)

// entry has the data of a session that requests rarely need: 40 bytes without
// pointers.
type entry struct {
	lo, hi       uint64        // the key
	stamp        replica.Stamp // of the last change
	memberRow    uint32        // row of the member, as in the cell; in a free slot: the next free slot
	tenantRow    uint32        // row in Store.tenants, unless it is deleted
	expiry       uint32        // may be too early by up to expiryTolerance; the cell has the exact value
	packedFields uint32        // used, deleted, rank, origin and timeout, see below
}

// The parts of entry.packedFields: 17 bits of timeout in seconds, 11 of origin,
// 2 of rank, and two flags.
const (
	timeoutMask = 1<<17 - 1
	originShift = 17
	originMask  = 1<<11 - 1
	rankShift   = 28
	rankMask    = 3
	deletedBit  = 1 << 30
	usedBit     = 1 << 31
)

// The rank of an entry. A higher rank wins regardless of the clocks.
const (
	rankLearned = 3 // learned from a response of the member
)

func (e *entry) deleted() bool  { return e.packedFields&deletedBit != 0 }
func (e *entry) rank() uint8    { return uint8(e.packedFields >> rankShift & rankMask) }
func (e *entry) origin() uint32 { return e.packedFields >> originShift & originMask }
func (e *entry) setOrigin(row uint32) {
	e.packedFields = e.packedFields&^(originMask<<originShift) | row<<originShift
}

const (
	noIndex    = 1<<32 - 1
	chunkSlots = 1 << 10 // number of entries that a shard allocates at once
	changesMax = 4 << 10 // number of changes that a peer may miss in a shard before it needs all sessions
	slotsMax   = 1<<24 - 2
	// regionEntries is how many entries are allocated from the system at once.
	// They use memory only when they are written.
	regionEntries = 1 << 20
)

// shard is one part of a Store. Its entries are in chunks that never move, so
// slot numbers stay valid. Requests read only the index, without the lock.
type shard struct {
	index
	mu            sync.Mutex // guards all below, and changes of the index
	chunks        [][]entry
	slotsUsed     uint32 // slots from here on have never been used
	freeListHead  uint32 // first free slot, plus 1; 0: none
	evictPosition uint32 // where eviction continues
	digest        uint64
	sequence      uint64
	recentChanges []uint32 // slots of the latest changes, by sequence number; nil: not recorded
	_             [32]byte // keeps two shards out of the same cache line, see TestLines
}

func (s *Store) shard(k *SessionKey) *shard { return &s.shards[k[0]%Shards] }

// at returns the entry in a slot.
func (sh *shard) at(slot uint32) *entry {
	return &sh.chunks[slot/chunkSlots][slot%chunkSlots]
}

// find returns the cell and the entry of a key, or nil. Both are valid until
// the next call of release.
func (sh *shard) find(k *SessionKey) (*cell, *entry) {
	if len(sh.cells) == 0 {
		return nil, nil
	}
	lo, hi := k.lo(), k.hi()
	for i := homePlace(hi, len(sh.cells)); ; i = sh.next(i) {
		c := &sh.cells[i]
		name := c.keyTagAndSlot.Load()
		if name == 0 {
			return nil, nil
		}
		if name&^slotMask == keyTag(lo) {
			if e := sh.at(c.slot()); e.lo == lo && e.hi == hi {
				return c, e
			}
		}
	}
}

// markIfExpired reports whether an entry has expired at a tick. If so, it also
// marks the cell, so that requests no longer find the session. It reads the
// cell only if the expiry in the entry has passed, because that one may be too
// early.
func (sh *shard) markIfExpired(slot uint32, e *entry, tick int64) bool {
	if int64(e.expiry) > tick {
		return false
	}
	for c := &sh.cells[sh.placeOf(slot, e)]; ; {
		st := c.load()
		e.expiry = st.expiry()
		if int64(e.expiry) > tick {
			return false
		}
		if c.change(st, st|cellDeletedBit) {
			return true
		}
	}
}

// update stores a change of an entry in both the entry and its cell.
func (sh *shard) update(c *cell, e *entry, expiry uint32) {
	e.expiry = expiry
	c.store(stateOf(expiry, e.memberRow, e.deleted()))
}

// takeSlotLocked returns a free slot, noIndex if the shard is full.
func (s *Store) takeSlotLocked(sh *shard) uint32 {
	if sh.freeListHead != 0 {
		slot := sh.freeListHead - 1
		sh.freeListHead = sh.at(slot).memberRow
		return slot
	}
	if sh.slotsUsed >= slotsMax {
		return noIndex
	}
	if int(sh.slotsUsed) == len(sh.chunks)*chunkSlots {
		sh.chunks = append(sh.chunks, s.newChunk())
	}
	slot := sh.slotsUsed
	sh.slotsUsed++
	return slot
}

// newChunk returns a chunk from a region that all shards share, so that a few
// sessions need little memory.
func (s *Store) newChunk() []entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unusedEntries) < chunkSlots {
		s.unusedEntries = s.allocateOffHeap[entry](regionEntries)
	}
	chunk := s.unusedEntries[:chunkSlots:chunkSlots]
	s.unusedEntries = s.unusedEntries[chunkSlots:]
	return chunk
}

// newCells returns the cells for the index of a shard.
func (s *Store) newCells() []cell {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := cellsFor(s.options.Max)
	if s.unusedCells == nil {
		s.unusedCells = s.allocateOffHeap[cell](Shards * n)
	}
	own := s.unusedCells[:n:n]
	s.unusedCells = s.unusedCells[n:]
	return own
}

// release frees a slot.
func (sh *shard) release(slot uint32) {
	e := sh.at(slot)
	sh.remove(sh.placeOf(slot, e), func(other uint32) int { return homePlace(sh.at(other).hi, len(sh.cells)) })
	*e = entry{memberRow: sh.freeListHead}
	sh.freeListHead = slot + 1
}

// recordChange records a local change, so that peers can get it.
func (sh *shard) recordChange(slot uint32) {
	sh.sequence++
	if sh.recentChanges != nil {
		sh.recentChanges[sh.sequence%changesMax] = slot
	}
}

// addToDigest and removeFromDigest update the digest. It is the exclusive or of
// all entries, so their order does not matter.
func (sh *shard) addToDigest(e *entry)      { sh.digest ^= e.sum() }
func (sh *shard) removeFromDigest(e *entry) { sh.digest ^= e.sum() }

// sum returns the hash of an entry for the digest. The stamp changes with every
// change of the entry, so the other fields are not needed.
func (e *entry) sum() uint64 {
	if e.stamp == 0 {
		return 0
	}
	h := e.lo ^ uint64(e.stamp)*0x9e3779b97f4a7c15
	h ^= h >> 32
	h *= 0xd6e8feb86659fd93
	h ^= h >> 32
	return h + e.hi
}
