package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"time"
)

// This file makes the records of two processes equal if they do not know which changes the other one has.

// shardSums has the checksums and the size of some kinds.
type shardSums struct {
	ofShard [shardCount]uint64
	ofAll   uint64
	size    int64
}

// count adds an entry, or takes it away.
func (s *shardSums) count(e *entry, sign int64) {
	s.ofShard[e.keyHash()%shardCount] ^= e.sum
	s.ofAll, s.size = s.ofAll^e.sum, s.size+sign*e.size()
}

// scope says which kinds one walk through the shards compares.
type scope struct{ far, last bool }

// A step of a comparison has so many bytes of records that they add about stepTime to its call. On a narrow link, larger ones
// would hold up all other calls, or never arrive in time.
const (
	stepSizeMin, stepSizeMax = 32 << 10, 2 * batchSize
	stepTime                 = 500 * time.Millisecond
)

// comparison is the state of compare.
type comparison struct {
	store *Store
	with  Contact
	link  *link
	at    cursor
	// sumOfLast is ours at the beginning. What comes later, as from a third one, is passed on as changes, and so keeps its order.
	sumOfLast  uint64
	lacking    []byte        // records for the next call
	given, got part          // the next ones; their Copy is 0 if the kinds with GoesLast are the same
	size       int           // of the next step
	quickest   time.Duration // of its calls
}

// compare takes the records of all shards that differ, and gives those that the other side lacks.
func (s *Store) compare(ctx context.Context, with Contact, l *link) (cursor, error) {
	far := with.Path == Site
	c := &comparison{store: s, with: with, link: l, at: cursor{sent: s.newest()}, sumOfLast: s.sumOfLast(far), size: 2 * stepSizeMin, quickest: callTimeout}
	err := c.walk(ctx, scope{far, false})
	if err == nil && c.got.Copy != 0 {
		err = c.walk(ctx, scope{far, true})
	}
	if err == nil && (c.got.Copy != 0 || len(c.lacking) > 0) {
		c.given.Ends, c.got.Ends = true, true
		_, err = c.step(ctx, scope{far, true}, 0, 0)
	}
	return c.at, err
}

// walk goes through all shards. The other side may do the same meanwhile, so each begins anywhere.
func (c *comparison) walk(ctx context.Context, p scope) error {
	for first, done := rand.IntN(shardCount), 0; done < shardCount; {
		n, err := c.step(ctx, p, (first+done)%shardCount, shardCount-done)
		if err != nil || n <= 0 {
			return cmp.Or(err, errors.New("it has sent an invalid message"))
		}
		done += n
	}
	return nil
}

// step makes one call for up to count shards, and returns how many it has compared.
func (c *comparison) step(ctx context.Context, p scope, first, count int) (int, error) {
	s := c.store
	m := &message{First: first, Count: count, Last: p.last, Size: c.size, Part: c.given.next(), records: append(s.first(p.far), c.lacking...)}
	if m.Sums, m.Most = s.checksums(p, m.Size); c.at.run == 0 && s.Waiting() {
		m.Most = 1 // requests wait for a copy only after its first reply, so that one must be quick
	}
	if m.Part.Ends {
		m.Change, m.records = c.at.got, s.appendLate(m.records, c.at.sent, c.at.run, p.far)
	}
	began := time.Now()
	reply, err := s.call(ctx, c.with, c.link, m)
	if err != nil {
		return 0, err
	}
	c.adaptSize(time.Since(began), max(len(m.records), len(reply.records)))
	switch {
	case c.at.run == 0:
		if c.at.run, c.at.got = reply.Run, reply.Newest; reply.SumOfLast != c.sumOfLast {
			c.given = part{Copy: rand.Uint64() | 1, Line: hash(s.run, c.with.Way)}
			c.got = c.given
		}
	case c.at.run != reply.Run:
		return 0, errors.New("it has restarted")
	}
	sums, err := s.mergePart(c.got.next(), reply.records, sentBy(reply, c.with.Path))
	slices.Sort(sums)
	c.lacking = s.appendShards(nil, reply.Shards, p, sums)
	if len(reply.records) >= batchSize {
		s.Save() // Run reports an error
	}
	return reply.Count, err
}

// adaptSize follows a call that has carried so many bytes in one direction.
func (c *comparison) adaptSize(took time.Duration, carried int) {
	switch c.quickest = min(c.quickest, took); {
	case took-c.quickest > stepTime:
		c.size = max(c.size/2, stepSizeMin)
	case took-c.quickest < stepTime/2 && carried > c.size/4:
		c.size = min(2*c.size, stepSizeMax)
	}
}

func (s *Store) answerComparison(m, reply *message, far bool) {
	reply.Newest, reply.SumOfLast = s.newest(), s.sumOfLast(far)
	p := scope{far, m.Last}
	sums, most := s.checksums(p, cmp.Or(m.Size, stepSizeMax))
	for len(m.Sums) == len(sums) && reply.Count < min(m.Count, shardCount) && len(reply.Shards) < min(most, m.Most) {
		shard := int(uint(m.First+reply.Count) % shardCount)
		if reply.Count++; string(sums[8*shard:][:8]) != string(m.Sums[8*shard:][:8]) {
			reply.Shards = append(reply.Shards, shard)
		}
	}
	reply.records = s.appendShards(s.first(far), reply.Shards, p, nil)
	if m.Part.Ends {
		reply.records = s.appendLate(reply.records, m.Change, m.Run, far)
	}
}

// appendLate adds the first changes since a copy began. Its later shards have some of them, which can depend on those that it has missed.
func (s *Store) appendLate(records []byte, after, run uint64, far bool) []byte {
	late, _, _ := s.changesAfter(after, run, far) // all follow as changes in any case
	return append(records, late...)
}

// first encodes the records that are on, of the kinds with GoesFirst.
func (s *Store) first(far bool) (records []byte) {
	for _, t := range s.allTables() {
		for shard := 0; shard < shardCount && t.GoesFirst && t.travels(far); shard++ {
			t.byKey.each(shard, func(e *entry) bool {
				if !e.Ended {
					records = e.appendTo(records)
				}
				return true
			})
		}
	}
	return records
}

func (s *Store) sumOfLast(far bool) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sums[number(far)][1].ofAll
}

// checksums encodes those of all shards, and returns how many shards have size bytes.
func (s *Store) checksums(p scope, size int) (sums []byte, most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of := &s.sums[number(p.far)][number(p.last)]
	for _, sum := range &of.ofShard {
		sums = binary.LittleEndian.AppendUint64(sums, sum)
	}
	return sums, int(min(max(int64(min(size, stepSizeMax))*shardCount/(of.size+1), 1), shardCount))
}

// appendShards encodes the records of shards, except those with these sorted checksums.
func (s *Store) appendShards(records []byte, shards []int, p scope, except []uint64) []byte {
	for _, t := range s.allTables() {
		for _, shard := range shards {
			if !t.travels(p.far) || t.GoesLast != p.last || shard < 0 || shard >= shardCount {
				continue
			}
			t.byKey.each(shard, func(e *entry) bool {
				if _, has := slices.BinarySearch(except, e.sum); !has {
					records = e.appendTo(records)
				}
				return true
			})
		}
	}
	return records
}
