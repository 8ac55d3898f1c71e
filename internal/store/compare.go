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

// comparison is the state of compare.
type comparison struct {
	store *Store
	with  Contact
	link  *link
	at    cursor
	// sumOfLast is ours at the beginning. What comes later, as from a third one, is passed on as changes, and so keeps its order.
	sumOfLast  uint64
	lacking    []byte // records for the next call
	given, got part   // the next ones; their Copy is 0 if the kinds with GoesLast are the same
	pace       pace
}

// compare takes the records of all shards that differ, and gives those that the other side lacks.
func (s *Store) compare(ctx context.Context, with Contact, l *link) (cursor, error) {
	far := with.Path == Site
	c := &comparison{store: s, with: with, link: l, at: cursor{sent: s.newest()}, sumOfLast: s.sumOfLast(far), pace: newPace()}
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
	m := &message{First: first, Count: count, Last: p.last, Size: c.pace.size, Part: c.given.next(), records: append(s.first(p.far), c.lacking...)}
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
	c.pace.note(time.Since(began), m, reply)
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
	if len(reply.Shards) > 0 {
		s.noteReply(reply.Node, true, began)
	}
	done := c.takeLacking(m, reply, p, sums)
	if len(reply.records) >= batchSize {
		s.Save() // Run reports an error
	}
	return done, err
}

// takeLacking encodes what the other side lacks in the shards of a reply, as far as it fits the next call, and returns how
// many shards are done then. sums are those of the records in the reply.
func (c *comparison) takeLacking(m, reply *message, p scope, sums []uint64) (done int) {
	slices.Sort(sums)
	n := 0
	for size := 0; n < len(reply.Shards) && size < c.pace.size; n++ {
		size += c.store.sizeOfShard(reply.Shards[n], p, sums)
	}
	if c.lacking = c.store.appendShards(nil, reply.Shards[:n], p, sums); n < len(reply.Shards) {
		return (reply.Shards[n] - m.First + shardCount) % shardCount
	}
	return reply.Count
}

func (s *Store) answerComparison(m, reply *message, far bool) {
	reply.Newest, reply.SumOfLast = s.newest(), s.sumOfLast(far)
	p := scope{far, m.Last}
	sums, _ := s.checksums(p, 0)
	for size := 0; len(m.Sums) == len(sums) && reply.Count < min(m.Count, shardCount) && len(reply.Shards) < m.Most && size < m.sizeOfReply(); {
		shard := int(uint(m.First+reply.Count) % shardCount)
		if reply.Count++; string(sums[8*shard:][:8]) != string(m.Sums[8*shard:][:8]) {
			reply.Shards, size = append(reply.Shards, shard), size+s.sizeOfShard(shard, p, nil)
		}
	}
	reply.records = s.appendShards(s.first(far), reply.Shards, p, nil)
	if m.Part.Ends {
		reply.records = s.appendLate(reply.records, m.Change, m.Run, far)
	}
}

// appendLate adds the first changes since a copy began. Its later shards have some of them, which can depend on those that it has missed.
func (s *Store) appendLate(records []byte, after, run uint64, far bool) []byte {
	late, _, _ := s.changesAfter(after, run, far, batchSize) // all follow as changes in any case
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

// checksums encodes those of all shards, and returns how many shards have size bytes on average.
func (s *Store) checksums(p scope, size int) (sums []byte, most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of := &s.sums[number(p.far)][number(p.last)]
	for _, sum := range &of.ofShard {
		sums = binary.LittleEndian.AppendUint64(sums, sum)
	}
	return sums, int(min(max(int64(size)*shardCount/(of.size+1), 1), shardCount))
}

// appendShards encodes the records of shards, except those with these sorted checksums.
func (s *Store) appendShards(records []byte, shards []int, p scope, except []uint64) []byte {
	s.eachOfShards(shards, p, except, func(e *entry) { records = e.appendTo(records) })
	return records
}

// sizeOfShard returns about how many bytes appendShards adds for one.
func (s *Store) sizeOfShard(shard int, p scope, except []uint64) (size int) {
	s.eachOfShards([]int{shard}, p, except, func(e *entry) { size += int(e.size()) })
	return size
}

func (s *Store) eachOfShards(shards []int, p scope, except []uint64, visit func(*entry)) {
	for _, t := range s.allTables() {
		for _, shard := range shards {
			if !t.travels(p.far) || t.GoesLast != p.last || shard < 0 || shard >= shardCount {
				continue
			}
			t.byKey.each(shard, func(e *entry) bool {
				if _, has := slices.BinarySearch(except, e.sum); !has {
					visit(e)
				}
				return true
			})
		}
	}
}
