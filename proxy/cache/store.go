// Package cache is a shared HTTP cache in memory (RFC 9111) that keeps tenants and users apart.
//
// A Store has the entries. Each request is a Visit, which finds an entry, waits for one, or makes one from the
// response of a member. The package knows no connections and no routes.
//
// It fails these required tests of http-cache-tests on purpose: headers-store-Set-Cookie and -Set-Cookie2 (such responses are not
// stored), cdn-fresh-cc-nostore (CDN-Cache-Control does not override no-store), headers-store-Transfer-Encoding (an unknown
// coding gets 502), and four of stale-close-* (old responses need stale_if_error).
package cache

import (
	"container/heap"
	"container/list"
	"hash/maphash"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Budget is the memory that the process can spare.
type Budget interface {
	ReserveMemory(n int64) bool
	ReleaseMemory(n int64)
}

// Store has the entries of all services. A hit only takes the read lock of one shard.
//
// Each byte belongs to an owner, usually a tenant: also those of a body that is arriving, and of one that is gone from
// the Store while a client still reads it. If room is needed, the owner that has most loses first.
type Store struct {
	budget Budget
	seed   maphash.Seed
	shards [64]shard

	refusals [1 << 14]atomic.Uint64 // see noteRefusal
	changed  atomic.Uint64          // number of times that clients have changed a URL
	purged   atomic.Uint64          // number of purges
	forPeers changeList

	mu        sync.Mutex // guards all below; it comes before the lock of a shard
	size      int64
	used      int64
	garbage   int64 // freed since collectLocked last ran the garbage collector
	entries   int
	evictions uint64
	owners    map[string]*owner
	byAlias   map[string][]*entry
	largest   ownerHeap
	purges    [64]Purge       // the last ones, by their number
	changes   [1 << 14]uint64 // the same, as hashes of keys
	sweeper   *time.Timer
}

type shard struct {
	mu      sync.RWMutex
	entries map[string][]*entry // by key, that of the latest request first
	flights map[uint64]*flight
	results [results]atomic.Uint64
	_       [64]byte // keeps the locks in different cache lines
}

type owner struct {
	bytes   int64
	index   int       // in Store.largest
	entries list.List // the oldest first
}

const (
	// variantsMax is the number of entries for one URL.
	variantsMax = 256
	// garbageShare: this part of the size stays free for entries that the garbage collector has not found yet.
	garbageShare = 3
	// sweepEvery is how long an entry stays at least if there is room, although nobody uses it.
	sweepEvery = 6 * time.Hour
)

// The marks of an entry that was used: since it was last the next to go, and since the last sweep.
const usedSinceTurn, usedSinceSweep = 1, 2

// NewStore returns a Store without room, see Resize.
func NewStore(budget Budget) *Store {
	return &Store{budget: budget, seed: maphash.MakeSeed(), owners: map[string]*owner{}, byAlias: map[string][]*entry{}}
}

// Resize sets how many bytes the Store may use.
func (s *Store) Resize(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.size = size
	s.shrinkLocked(s.used - s.roomLocked())
}

// Shrink gives up to n bytes back to the budget, and returns how many.
func (s *Store) Shrink(n int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shrinkLocked(n)
}

func (s *Store) shrinkLocked(n int64) int64 {
	before := s.used
	for before-s.used < n && s.evictLocked(s.largestWithEntriesLocked()) {
	}
	return before - s.used
}

func (s *Store) roomLocked() int64 { return s.size - s.size/garbageShare }

// Stats describes a Store.
type Stats struct {
	Size, Bytes int64
	Entries     int
	Evictions   uint64
	Results     [results]uint64 // requests
}

// Stats returns the figures of now.
func (s *Store) Stats() Stats {
	var sums [results]uint64
	for i := range s.shards {
		for r := range s.shards[i].results {
			sums[r] += s.shards[i].results[r].Load()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return Stats{s.size, s.used, s.entries, s.evictions, sums}
}

func (s *Store) shardOf(hash uint64) *shard { return &s.shards[hash%uint64(len(s.shards))] }

// reserve takes n bytes for an owner, from those that have more than it will have.
func (s *Store) reserve(name string, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reserveLocked(name, n)
}

func (s *Store) reserveLocked(name string, n int64) bool {
	for before := s.used; ; {
		fits := s.used+n <= s.roomLocked()
		if fits && s.budget.ReserveMemory(n) {
			s.countLocked(name, n)
			return true
		}
		victim, own := s.largestWithEntriesLocked(), s.owners[name]
		if victim == nil || victim.bytes < n || fits && before-s.used >= n { // the last: clients need the memory
			return false
		}
		if own != nil && victim.bytes < own.bytes+n {
			victim = own
		}
		if !s.evictLocked(victim) {
			return false
		}
	}
}

func (s *Store) release(name string, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseLocked(name, n)
}

func (s *Store) releaseLocked(name string, n int64) {
	s.budget.ReleaseMemory(n)
	s.countLocked(name, -n)
	if s.garbage += n; s.garbage > s.size/garbageShare/4 { // more comes while it runs
		s.collectLocked()
	}
}

// collectLocked starts the garbage collector, which would otherwise let the cache grow to twice its size. It does not
// if the rest of the process is so large that this would cost much and save little.
func (s *Store) collectLocked() {
	scanned := []metrics.Sample{{Name: "/gc/scan/heap:bytes"}}
	if metrics.Read(scanned); uint64(s.garbage) > max(scanned[0].Value.Uint64()/4, 4<<20) {
		s.garbage = 0
		go runtime.GC()
	}
}

// countLocked adds n to the bytes of an owner, which exists while it has some.
func (s *Store) countLocked(name string, n int64) {
	o := s.owners[name]
	if o == nil {
		o = new(owner)
		s.owners[name] = o
		heap.Push(&s.largest, o)
	}
	s.used += n
	if o.bytes += n; o.bytes > 0 {
		heap.Fix(&s.largest, o.index)
		return
	}
	heap.Remove(&s.largest, o.index)
	delete(s.owners, name)
}

func (s *Store) largestWithEntriesLocked() (largest *owner) {
	for i, o := range s.largest {
		if o.entries.Len() > 0 && (largest == nil || o.bytes > largest.bytes) {
			if largest = o; i == 0 {
				break
			}
		}
	}
	return largest
}

// evictLocked removes the oldest entry of an owner that was not used since its last turn, if it has any entry.
func (s *Store) evictLocked(o *owner) bool {
	if o == nil || o.entries.Len() == 0 {
		return false
	}
	for range o.entries.Len() {
		if o.entries.Front().Value.(*entry).marks.And(^uint32(usedSinceTurn))&usedSinceTurn == 0 {
			break
		}
		o.entries.MoveToBack(o.entries.Front())
	}
	s.evictions++
	oldest := o.entries.Front().Value.(*entry)
	oldest.isEvicted = true
	s.removeLocked(oldest)
	return true
}

// put adds an entry in place of old, which can be nil, and of those with the same variant. reserved bytes of its
// owner become its own. It does not if the URL was changed or purged since the request began, or a later request was faster.
func (s *Store) put(e, old *entry, reserved int64, since moment) (why refusal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shardOf(e.hash)
	isLate := s.isOutdatedLocked(e, since) || old != nil && s.isWithdrawnLocked(old) || slices.ContainsFunc(sh.entries[e.key], func(other *entry) bool { // only holders of s.mu change them
		return other != old && other.askedAt.After(e.askedAt) && other.sameVariant(e)
	})
	for _, other := range sh.entries[e.key] {
		if other == old || !isLate && other.sameVariant(e) {
			s.removeLocked(other)
		}
	}
	switch {
	case isLate:
		why = changedMeanwhile
	case e.size > reserved && !s.reserveLocked(e.owner, e.size-reserved):
		why = noRoom
	}
	if why != none {
		if reserved > 0 {
			s.releaseLocked(e.owner, reserved)
		}
		return why
	}
	if reserved > e.size {
		s.releaseLocked(e.owner, reserved-e.size)
	}
	if all := sh.entries[e.key]; len(all) == variantsMax {
		s.removeLocked(leastUsed(all))
	}
	e.users.Store(1)
	e.marks.Store(usedSinceSweep)
	e.place = s.owners[e.owner].entries.PushBack(e)
	s.entries++
	s.addAliasLocked(e)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.entries == nil {
		sh.entries = map[string][]*entry{}
	}
	all := append([]*entry{e}, sh.entries[e.key]...)
	slices.SortStableFunc(all, func(a, b *entry) int { return b.askedAt.Compare(a.askedAt) })
	sh.entries[e.key] = all
	if s.sweeper == nil {
		s.sweeper = time.AfterFunc(sweepEvery, s.sweep)
	}
	return none
}

// isWithdrawnLocked reports whether an entry is removed, not for room, and has no successor.
func (s *Store) isWithdrawnLocked(e *entry) bool {
	return e.place == nil && !e.isEvicted && !slices.ContainsFunc(s.shardOf(e.hash).entries[e.key], e.sameVariant)
}

// leastUsed returns the oldest entry that had no hit, or else the oldest one.
func leastUsed(all []*entry) *entry {
	for _, e := range slices.Backward(all) {
		if e.marks.Load()&usedSinceTurn == 0 {
			return e
		}
	}
	return all[len(all)-1]
}

func (s *Store) removeLocked(e *entry) {
	if e.place == nil {
		return
	}
	s.owners[e.owner].entries.Remove(e.place)
	e.place = nil
	s.entries--
	s.removeAliasLocked(e)
	sh := s.shardOf(e.hash)
	sh.mu.Lock()
	if rest := slices.DeleteFunc(slices.Clone(sh.entries[e.key]), func(other *entry) bool { return other == e }); len(rest) > 0 {
		sh.entries[e.key] = rest
	} else {
		delete(sh.entries, e.key)
	}
	sh.mu.Unlock()
	if e.users.Add(-1) == 0 {
		s.releaseLocked(e.owner, e.size)
	}
}

// removeIfLocked removes entries, and returns how many.
func (s *Store) removeIfLocked(must func(*entry) bool) int {
	var found []*entry
	for _, o := range s.largest {
		for at := o.entries.Front(); at != nil; at = at.Next() {
			if e := at.Value.(*entry); must(e) {
				found = append(found, e)
			}
		}
	}
	for _, e := range found {
		s.removeLocked(e)
	}
	return len(found)
}

// sweep removes the entries that nobody has used since the last time, such as those of a service that is gone.
func (s *Store) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeIfLocked(func(e *entry) bool { return e.marks.And(^uint32(usedSinceSweep))&usedSinceSweep == 0 })
	if s.sweeper = nil; s.entries > 0 {
		s.sweeper = time.AfterFunc(sweepEvery, s.sweep)
	}
}

// ownerHeap has the owner with the most bytes first.
type ownerHeap []*owner

func (h ownerHeap) Len() int           { return len(h) }
func (h ownerHeap) Less(i, k int) bool { return h[i].bytes > h[k].bytes }

func (h ownerHeap) Swap(i, k int) {
	h[i], h[k] = h[k], h[i]
	h[i].index, h[k].index = i, k
}

func (h *ownerHeap) Push(o any) {
	o.(*owner).index = len(*h)
	*h = append(*h, o.(*owner))
}

func (h *ownerHeap) Pop() any {
	last := len(*h) - 1
	(*h)[last], *h = nil, (*h)[:last]
	return nil
}
