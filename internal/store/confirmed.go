package store

import (
	"context"
	"slices"
	"time"

	"jetway/internal/loop"
)

// Whoever counts on from the last record must know that it is the last one. No folder can say so, because it lacks all that has
// happened while its disk was full or its process was down. So there is one proof: a whole round, in which every other load
// balancer and the database have given their records, and have saved ours with our entry. From then on, nobody else has a whole
// round without this process, unless it leaves, or they take it off the list, which raises DoubtedAt.
//
// The proof is in memory only. No restart and no upgrade passes it on.

const doubtKey = "last"

// term is that for which a whole round counts.
type term struct {
	listing   int // see joining
	doubtedAt int64
}

func (s *Store) term() term {
	s.mu.Lock()
	defer s.mu.Unlock()
	return term{s.listing, s.DoubtedAt()}
}

// DoubtedAt returns a number that grows whenever the last copy of a record may have been lost, so that even a whole round lacks it.
func (s *Store) DoubtedAt() int64 { return s.doubts.Get(doubtKey).Number }

// doubt raises DoubtedAt.
func (s *Store) doubt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteLocked(s.doubts, doubtKey, "")
}

// IsConfirmed reports whether this process has had a whole round since it was listed, and since DoubtedAt has grown.
// It calls read, which can only read the Store's tables, while these are as it has judged them.
func (s *Store) IsConfirmed(read func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	read()
	confirmed := s.confirmed.Load()
	return confirmed != nil && *confirmed == term{s.listing, s.DoubtedAt()} && !s.leaving.Load() && !s.list.Get(s.node).Ended
}

// IsLeaving reports whether this process has begun to leave the list, which ends its proof.
func (s *Store) IsLeaving() bool { return s.leaving.Load() }

// HasHadOthers reports whether another load balancer with a store has ever been listed.
func (s *Store) HasHadOthers() bool { return slices.ContainsFunc(s.Balancers(), s.isOther) }

// isOther is false for the former names of this load balancer, too.
func (s *Store) isOther(b Balancer) bool {
	return b.Node != s.node && b.Folder != "" && b.Folder != s.folder
}

// keepConfirmed gets the proof before a peer fails, and gives each run of the database the records of all.
func (s *Store) keepConfirmed(ctx context.Context) {
	for pause := reconnectEvery; loop.Pause(ctx, pause); pause = min(pause+reconnectEvery, time.Second) {
		v, _ := s.DatabaseState()
		if v.Problem == "" && s.Joined() && !s.leaving.Load() && (!s.IsConfirmed(func() {}) || !s.isRefilled(v.Run)) {
			s.confirm(ctx, s.Ask(ctx, Question{isUrgent: true}))
		}
	}
}

// confirm takes a round of all sites as the proof, if it is whole.
func (s *Store) confirm(ctx context.Context, r Round) (isWhole bool) {
	if s.refill(ctx, r); s.isWhole(r) && r.term != s.term() {
		r = s.Ask(ctx, Question{isUrgent: true})
	}
	if isWhole = s.isWhole(r) && r.term == s.term(); isWhole {
		s.confirmed.Store(new(r.term))
	}
	return isWhole
}

// isWhole leaves our own disk out, because that saves all earlier records before the next one. A silent load balancer
// without a store counts, because it can have been upgraded since.
func (s *Store) isWhole(r Round) bool {
	r.Answers = slices.DeleteFunc(slices.Clone(r.Answers), func(a Answer) bool { return a.Node == s.node })
	return s.Joined() && r.Unsaved().Err() == nil && r.NotInDatabase == "" && s.isRefilled(r.run)
}
