package tenant

import (
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"sync/atomic"
)

// store is a table of entries by name, with a limited size. When it is full, it
// evicts an entry that was not used recently (clock algorithm). Writers need a
// lock; readWithoutLock needs none.
type store struct {
	table atomic.Pointer[table] // replaced when it grows
	// seqlock is odd while entries change their place or their content. Data that
	// was read meanwhile may be mixed from two names.
	seqlock       atomic.Uint64
	seed          maphash.Seed
	evictPosition int
	entriesMax    int
	isDense       bool // it saves memory: 70 to 80 % of the table are used
}

func (s *store) init(most int, seed maphash.Seed) {
	s.entriesMax, s.seed = max(most, 1), seed
	s.table.Store(newTable(0))
}

// readWithoutLock returns the entry of a name without a lock. If ok is false, a
// writer was active or the name is long, and the caller must read again with
// the lock.
func (s *store) readWithoutLock(k *key) (f Facts, until int64, there, ok bool) {
	before := s.seqlock.Load()
	if before&1 != 0 || k.isLong() {
		return Facts{}, 0, false, false
	}
	t := s.table.Load()
	i, there := t.find(k)
	l := &t.entries[i]
	m := l.meta.Load()
	f, until = t.factsAt(i, m), l.freshUntil.Load()
	if s.seqlock.Load() != before {
		return Facts{}, 0, false, false
	}
	if !there {
		return Facts{}, 0, false, true
	}
	if flagsOf(m)&recentlyUsed == 0 {
		l.meta.Or(uint64(recentlyUsed) << flagsShift)
	}
	return f, until, true, true
}

// get returns the entry of a name, nil if there is none. It is valid until the
// next put or remove.
func (s *store) get(k *key) *tableEntry {
	t := s.table.Load()
	if i, there := t.find(k); there {
		return &t.entries[i]
	}
	return nil
}

func (l *tableEntry) flags() entryFlags      { return flagsOf(l.meta.Load()) }
func (l *tableEntry) mark(flags entryFlags)  { l.meta.Or(uint64(flags) << flagsShift) }
func (l *tableEntry) clear(flags entryFlags) { l.meta.And(^(uint64(flags) << flagsShift)) }

// facts returns the facts of a name that the store has.
func (s *store) facts(k *key) Facts {
	t := s.table.Load()
	i, _ := t.find(k)
	return t.factsAt(i, t.entries[i].meta.Load())
}

// put stores an entry. It returns the hash of the name that it evicted; 0: none.
// A new entry counts as used only at its next use, so names that are used only
// once evict each other.
func (s *store) put(k *key, f Facts, until int64, flags entryFlags) (evicted uint64) {
	t := s.table.Load()
	if i, there := t.find(k); there {
		l := &t.entries[i]
		if t.factsAt(i, l.meta.Load()).Equal(f) { // usually nothing has changed that a reader could mix up
			l.freshUntil.Store(until)
			l.clear(refreshing | lookupFailed | refreshFailed | fromPeer)
			l.mark(flags)
			return 0
		}
		s.seqlock.Add(1)
		t.setOwn(i, f.Own)
		l.id.Store(int64(f.ID))
		l.freshUntil.Store(until)
		l.meta.Store(meta(k.hash, len(k.name), f, flags))
		s.seqlock.Add(1)
		return 0
	}
	if t.count >= s.entriesMax {
		evicted = s.evict(t)
	}
	if t.mustGrow() && (!s.isDense || 5*(t.count+1) > 4*len(t.entries)) {
		t = s.grow(t)
	}
	i, _ := t.find(k)
	t.insert(i, k, f, until, flags&^recentlyUsed)
	return evicted
}

// full reports whether a new name would evict another one.
func (s *store) full() bool { return s.len() >= s.entriesMax }

// grow replaces the table with a larger one. Readers may still use the old one
// for a moment.
func (s *store) grow(old *table) *table {
	room := old.count
	if s.isDense {
		room = room * 5 / 7
	}
	t := newTable(room + 16)
	t.longNames, t.freeLongNames = old.longNames, old.freeLongNames
	var buf [MaxName]byte
	for i := range old.entries {
		from := &old.entries[i]
		m := from.meta.Load()
		if m&0xff == 0 {
			continue
		}
		var k key
		k.set(s.seed, old.nameAt(i, buf[:0]))
		j := t.home(k.hash)
		for t.entries[j].meta.Load()&0xff != 0 {
			if j++; j == len(t.entries) {
				j = 0
			}
		}
		to := &t.entries[j]
		t.setOwn(j, old.ownAt(i))
		to.id.Store(from.id.Load())
		to.freshUntil.Store(from.freshUntil.Load())
		for w := range to.name {
			to.name[w].Store(from.name[w].Load())
		}
		to.meta.Store(m)
		t.count++
	}
	s.evictPosition = 0
	s.table.Store(t)
	return t
}

// evict removes one name from a full store and returns its hash. It needs at most
// two rounds: the first one clears the flag recentlyUsed.
func (s *store) evict(t *table) (hash uint64) {
	for {
		l := &t.entries[s.evictPosition]
		at := s.evictPosition
		s.evictPosition = (s.evictPosition + 1) % len(t.entries)
		switch m := l.meta.Load(); {
		case m&0xff == 0:
		case flagsOf(m)&recentlyUsed != 0:
			l.clear(recentlyUsed)
		default:
			var buf [MaxName]byte
			hash = maphash.Bytes(s.seed, t.nameAt(at, buf[:0]))
			s.removeAt(t, at)
			return hash
		}
	}
}

// remove removes a name.
func (s *store) remove(k *key) {
	t := s.table.Load()
	if i, there := t.find(k); there {
		s.removeAt(t, i)
	}
}

func (s *store) removeAt(t *table, i int) {
	s.seqlock.Add(1)
	t.remove(i, s.seed)
	s.seqlock.Add(1)
}

// anyBut returns any name except the given ones, "" if there is none.
func (s *store) anyBut(not ...string) string {
	t := s.table.Load()
	start := rand.IntN(len(t.entries))
	var buf [MaxName]byte
	for i := range t.entries {
		name := t.nameAt((start+i)%len(t.entries), buf[:0])
		if len(name) > 0 && !slices.Contains(not, string(name)) {
			return string(name)
		}
	}
	return ""
}

// expireAll makes all entries stale.
func (s *store) expireAll() {
	entries := s.table.Load().entries
	for n := range entries {
		entries[n].freshUntil.Store(0)
	}
}

func (s *store) len() int { return s.table.Load().count }
