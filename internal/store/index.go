package store

import "sync/atomic"

// shardCount is part of the protocol. A copy compares and sends whole shards.
const (
	shardBits  = 10
	shardCount = 1 << shardBits
)

// index finds entries by a hash, which several can have. Any number of goroutines can read it without a lock while
// one changes it.
type index struct {
	hashOf func(*entry) uint32
	shards [shardCount]atomic.Pointer[slots]
}

// slots are filled from the place of a hash onward, and are never emptied. At least a third of them is nil.
type slots struct {
	cells  []atomic.Pointer[entry] // a power of 2
	hashes []uint32                // of the cells, and set before them; reading each entry would miss the CPU's cache
	used   int
}

// find returns the cell of the first entry with this hash for which match is true; nil: there is none.
func (x *index) find(h uint32, match func(*entry) bool) (*atomic.Pointer[entry], *entry) {
	s := x.shards[h%shardCount].Load()
	for i := int(h >> shardBits); s != nil; i++ {
		i &= len(s.cells) - 1
		e := s.cells[i].Load()
		if e == nil {
			break
		}
		if s.hashes[i] == h && match(e) {
			return &s.cells[i], e
		}
	}
	return nil, nil
}

// replace puts next in the place of old, which can be nil.
func (x *index) replace(old, next *entry) {
	h := x.hashOf(next)
	if old != nil && x.hashOf(old) == h {
		cell, _ := x.find(h, func(e *entry) bool { return e == old })
		cell.Store(next)
		return
	}
	s := x.shards[h%shardCount].Load()
	if s == nil || 3*(s.used+1) > 2*len(s.cells) {
		s = x.rebuild(int(h%shardCount), func(*entry) bool { return true })
	}
	s.add(h, next)
	if old != nil {
		x.rebuild(int(x.hashOf(old)%shardCount), func(e *entry) bool { return e != old })
	}
}

func (s *slots) add(h uint32, e *entry) {
	last := len(s.cells) - 1
	i := int(h>>shardBits) & last
	for s.cells[i].Load() != nil {
		i = (i + 1) & last
	}
	s.hashes[i] = h
	s.cells[i].Store(e)
	s.used++
}

// rebuild replaces a shard by one with the entries to keep, and with room for more.
func (x *index) rebuild(shard int, keep func(*entry) bool) *slots {
	old, size := x.shards[shard].Load(), 4
	if old == nil {
		old = &slots{}
	}
	for size < 2*(old.used+1) {
		size *= 2
	}
	s := &slots{cells: make([]atomic.Pointer[entry], size), hashes: make([]uint32, size)}
	for i := range old.cells {
		if e := old.cells[i].Load(); e != nil && keep(e) {
			s.add(old.hashes[i], e)
		}
	}
	x.shards[shard].Store(s)
	return s
}

// each calls yield with the entries of a shard, and reports whether it always returned true.
func (x *index) each(shard int, yield func(*entry) bool) bool {
	if s := x.shards[shard].Load(); s != nil {
		for i := range s.cells {
			if e := s.cells[i].Load(); e != nil && !yield(e) {
				return false
			}
		}
	}
	return true
}
