package store

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"jetway/internal/loop"
)

// A copy, or a backlog of changes, can take longer than an order waits for a silent peer. An order whose meaning depends on a few
// records therefore asks for these ahead of the copy. It takes none of them, because half a copy is a state that nobody has ordered.

// ErrBehind means that a copy has kept AwaitCopyOf waiting for too long.
var ErrBehind = errors.New("another load balancer has changed this tenant, and this one is still copying that; use the other one, or")

// AwaitCopyOf returns when no unfinished copy would change the records with these keys. A source that is silent for holdPatience does not count.
func (t *Table) AwaitCopyOf(ctx context.Context, keys []string) error {
	coming := t.store.preview(ctx, t, keys)
	isNews := func(r Record) bool {
		old := t.Get(r.Key)
		return t.merged(old, r) != old
	}
	for began := time.Now(); slices.ContainsFunc(coming, isNews); {
		if time.Since(began) >= holdPatience || !loop.Pause(ctx, reconnectEvery) {
			return ErrBehind
		}
	}
	return nil
}

// preview returns what the sources of unfinished copies have for some keys.
func (s *Store) preview(ctx context.Context, t *Table, keys []string) []Record {
	ctx, cancel := context.WithTimeout(ctx, holdPatience)
	defer cancel()
	contacts := s.ownContacts()
	parts := make([][]Record, len(contacts))
	var all sync.WaitGroup
	for i, c := range contacts {
		if len(keys) == 0 || !s.isCopying(c) {
			continue
		}
		all.Go(func() {
			if reply, err := s.call(ctx, c, s.linkTo(c), &message{Preview: &wanted{t.Name, keys}}); err == nil {
				decodeRecords(reply.records, func(_ []byte, _ Reach, r Record) { parts[i] = append(parts[i], r) }) // the copy reports an error
			}
		})
	}
	all.Wait()
	return slices.Concat(parts...)
}

// isCopying reports whether a load balancer is there, and can have records that are yet to come. Only replies show that of another site.
func (s *Store) isCopying(c Contact) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.linkLocked(c)
	return (l.run == 0 || l.got < l.newest) && !l.isEarlier && !c.IsSelf && c.Problem == "" && (c.Path == Peer || c.Path == Site && time.Since(l.repliedAt) < holdPatience)
}

// wanted names the records of a preview. Its texts must be UTF-8.
type wanted struct {
	Kind string
	Keys []string
}

func (s *Store) answerPreview(w *wanted, far bool) (records []byte) {
	s.mu.Lock()
	t := s.tables[w.Kind]
	s.mu.Unlock()
	for i := 0; t != nil && t.travels(far) && i < len(w.Keys) && len(records) < batchSize; i++ {
		if e := t.find(w.Keys[i]); e != nil {
			records = e.appendTo(records)
		}
	}
	return records
}
