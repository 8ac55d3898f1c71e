package store

import (
	"maps"
	"time"
)

// sign is what the messages of another load balancer have shown, on any way.
type sign struct {
	at       time.Time // of the last one
	wholeAt  time.Time // we have all changes that it had then
	calledAt time.Time // when it has last brought changes
	hasMore  bool      // the last records that it has given us were only a part
}

// owes reports whether its records are still coming, or have broken off only a moment ago.
func (s sign) owes() bool { return s.hasMore && time.Since(s.at) < holdPatience }

// noteLife follows any message of a node.
func (s *Store) noteLife(node string) { s.changeSign(node, func(*sign) {}) }

// NoteSlowReply is for a Network, while a reply is arriving that takes long. So a narrow link does not count as a broken one.
func (s *Store) NoteSlowReply(from Contact) {
	if from.Node != "" {
		s.changeSign(from.Node, func(next *sign) { next.hasMore = true })
	}
}

// noteReply follows a reply whose records are merged. Its call has begun at a time.
func (s *Store) noteReply(node string, hasMore bool, began time.Time) {
	s.changeSign(node, func(next *sign) { next.take(hasMore, began) })
}

// noteCall is noteReply for a call with changes. That can have been on its way since the one before it.
func (s *Store) noteCall(m *message) {
	s.changeSign(m.Node, func(next *sign) {
		next.take(m.More, next.calledAt)
		next.calledAt = next.at
	})
}

func (s *sign) take(hasMore bool, sentAfter time.Time) {
	if s.hasMore = hasMore; !hasMore && sentAfter.After(s.wholeAt) {
		s.wholeAt = sentAfter
	}
}

func (s *Store) changeSign(node string, change func(*sign)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, isKnown := s.signs[node]
	if !isKnown {
		maps.DeleteFunc(s.signs, func(_ string, old sign) bool { return time.Since(old.at) >= holdPatience })
	}
	if next.at = time.Now(); node != s.node {
		change(&next)
		s.signs[node] = next
	}
}

// awaited returns the nodes whose records are still coming.
func (s *Store) awaited() (nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node, sign := range s.signs {
		if sign.owes() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (l *link) noteAwaits(nodes []string) {
	maps.DeleteFunc(l.awaits, func(_ string, at time.Time) bool { return time.Since(at) >= 2*holdPatience })
	for _, node := range nodes {
		l.awaits[node] = l.repliedAt
	}
}

// awaitedByOthersLocked is awaited for those who pass their records on to us. We can have no contact of our own with such a node.
// What has reached them after a time can still be on its way to us, so it counts too.
func (s *Store) awaitedByOthersLocked(since time.Time) (nodes []string) {
	for _, l := range s.links {
		for node, at := range l.awaits {
			if node != s.node && (!at.Before(since) || at.Equal(l.repliedAt) && time.Since(at) < holdPatience) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

// IsBehind reports whether another load balancer has records that are still to come.
func (s *Store) IsBehind() bool { return len(s.awaited()) > 0 }
