package store

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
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
type scope struct{ far, withoutLast bool }

// compare takes the records of all shards that differ, and gives those that the other side lacks.
func (s *Store) compare(ctx context.Context, c Contact, l *link) (at cursor, err error) {
	far := c.Path == Site
	at.sent = s.newest()
	ours := s.sumOfLast(far) // what comes later, as from a third one, is passed on as changes, and so keeps its order
	theirs, err := s.walk(ctx, c, l, scope{far: far, withoutLast: true}, &at)
	if err == nil && theirs != ours {
		_, err = s.walk(ctx, c, l, scope{far: far}, &at)
	}
	return at, err
}

// walk goes through all shards, and completes the cursor. sumOfLast is of the same reply. The other side may do the same
// meanwhile, so each begins anywhere.
func (s *Store) walk(ctx context.Context, c Contact, l *link, p scope, at *cursor) (sumOfLast uint64, _ error) {
	var lacking []byte
	for first, done := rand.IntN(shardCount), 0; done < shardCount || len(lacking) > 0; {
		m := &message{First: (first + done) % shardCount, Count: shardCount - done, WithoutLast: p.withoutLast, records: append(s.first(p.far), lacking...)}
		if m.Sums, m.Most = s.checksums(p); at.run == 0 && s.Waiting() {
			m.Most = 1 // requests wait for a copy only after its first reply, so that one must be quick
		}
		reply, sums, err := s.call(ctx, c, l, m)
		switch {
		case err != nil:
			return 0, err
		case at.run == 0:
			at.run, at.got, sumOfLast = reply.Run, reply.Newest, reply.SumOfLast
		case at.run != reply.Run:
			return 0, errors.New("it has restarted")
		}
		if done += reply.Count; reply.Count <= 0 && done < shardCount {
			return 0, errors.New("it has sent an invalid message")
		}
		slices.Sort(sums)
		lacking = s.appendShards(nil, reply.Shards, p, sums)
		if len(reply.records) >= batchSize {
			s.Save() // Run reports an error
		}
	}
	return sumOfLast, nil
}

func (s *Store) answerComparison(m, reply *message, far bool) {
	reply.Newest, reply.SumOfLast = s.newest(), s.sumOfLast(far)
	p := scope{far, m.WithoutLast}
	sums, most := s.checksums(p)
	for len(m.Sums) == len(sums) && reply.Count < min(m.Count, shardCount) && len(reply.Shards) < min(most, m.Most) {
		shard := int(uint(m.First+reply.Count) % shardCount)
		if reply.Count++; string(sums[8*shard:][:8]) != string(m.Sums[8*shard:][:8]) {
			reply.Shards = append(reply.Shards, shard)
		}
	}
	reply.records = s.appendShards(s.first(far), reply.Shards, p, nil)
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

// checksums encodes those of all shards, and returns how many shards fill a message.
func (s *Store) checksums(p scope) (sums []byte, most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	usual, last := &s.sums[number(p.far)][0], &s.sums[number(p.far)][1]
	if p.withoutLast {
		last = &shardSums{}
	}
	for shard, sum := range usual.ofShard {
		sums = binary.LittleEndian.AppendUint64(sums, sum^last.ofShard[shard])
	}
	return sums, int(min(max(2*batchSize*shardCount/(usual.size+last.size+1), 1), shardCount))
}

// appendShards encodes the records of shards, except those with these sorted checksums.
func (s *Store) appendShards(records []byte, shards []int, p scope, except []uint64) []byte {
	for _, t := range s.allTables() {
		for _, shard := range shards {
			if !t.travels(p.far) || t.GoesLast && p.withoutLast || shard < 0 || shard >= shardCount {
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
