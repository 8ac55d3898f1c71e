package store

import (
	"context"
	"slices"
	"time"

	"jetway/internal/loop"
)

// HasHandedOver reports whether this process has left the folder to the next one of an upgrade.
func (s *Store) HasHandedOver() bool { return s.maySave() != nil }

// PassOn is for the round that has confirmed an order. If this process has handed over meanwhile, the order lasts only if the
// next one saves it, which PassOn reports. The round then counts that as our own saving.
func (s *Store) PassOn(ctx context.Context, r *Round) (lasts bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTimeout)
	defer cancel()
	for s.HasHandedOver() { // a failed upgrade gives the folder back
		contacts := s.ownContacts()
		next := slices.IndexFunc(contacts, func(c Contact) bool { return c.Path == Process && !c.IsReplaced })
		if next < 0 {
			return false
		}
		answers, err := s.visit(ctx, contacts[next], Question{}, nil)
		if err == nil && len(answers) > 0 && answers[0].Problem == "" && (answers[0].Unsaved == "" || s.disk == nil) {
			if len(r.Answers) > 0 && r.Answers[0].Node == s.node {
				r.Answers[0].Unsaved = answers[0].Unsaved
			}
			return true
		}
		if !loop.Pause(ctx, 10*time.Millisecond) { // it may be about to take over
			return false
		}
	}
	return true
}
