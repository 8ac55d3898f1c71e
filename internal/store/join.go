package store

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"jetway/internal/loop"
)

// folderState is the record in which a folder describes itself.
type folderState struct {
	ID        string `json:"id"`
	Node      string `json:"node"`
	Joined    bool   `json:"joined"`
	HasJoined bool   `json:"has_joined,omitempty"` // once
}

const folderKey = "self"

// joining says how far a process has got with rule 8.
type joining struct {
	formerNode   string // see endFormerName; only Load and Run use it
	folder       string
	isNew        bool                 // its namesakes are still to be replaced
	isBlank      bool                 // its folder has never had all records
	storedAs     string               // the name of its site, since a database has agreed to it in this run
	began        time.Time            // to wait for answers
	listing      int                  // how often it has found that it is not listed
	joined       atomic.Bool          // it has been listed ever since it had all records; Joined reads it without the lock
	hasStayed    atomic.Bool          // it had joined before this run, and has been listed since
	confirmed    atomic.Pointer[term] // of the last whole round; nil: none since it was off the list
	hasReturned  bool                 // this run has found that its folder was off the list
	caughtUp     bool                 // in this run, and since the last listing, it has had all records
	mayBeBehind  bool                 // that was only by those that had just started too, and can lack the same orders
	reachedAll   bool
	hasPeers     bool
	copiesPeer   bool // one that has joined is giving its records
	whyNotJoined string

	fromOthers, fromDatabase firstCopy
}

// begin continues as the load balancer that the folder was, if that is whole.
func (s *Store) begin(whole bool) {
	var f folderState
	json.Unmarshal([]byte(s.own.Get(folderKey).Value), &f) // without the record, the folder is new
	if f.ID == "" || !whole {
		f = folderState{ID: strings.ToLower(rand.Text()[:12]), Node: s.node}
	}
	if f.Node != s.node {
		s.formerNode = f.Node
	}
	s.endFormerName()
	b, isKnown := s.Balancer(s.node)
	s.mu.Lock()
	s.folder, s.isNew, s.hasReturned, s.began = f.ID, !f.Joined, f.Node != s.node, time.Now()
	s.joined.Store(f.Joined && (!isKnown || b.End == 0))
	s.hasStayed.Store(s.Joined())
	s.caughtUp, s.isBlank = s.opts.Continues && s.Joined(), !f.Joined && !f.HasJoined
	s.waiting.Store((s.opts.HasOthers || s.remote != nil) && !s.opts.Continues)
	s.mu.Unlock()
}

// endFormerName takes the name that the folder has had off the list. In an upgrade, the old process would put it back until it is replaced.
func (s *Store) endFormerName() {
	if s.formerNode != "" && s.maySave() == nil {
		s.endAsRenamed(s.formerNode)
		s.formerNode = ""
	}
}

// Accept counts the records so far as all, because the load balancer has run before it had a store.
func (s *Store) Accept() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.joined.Store(true)
	s.hasStayed.Store(true)
	s.isNew, s.isBlank = false, false
}

// Joined reports whether the load balancer has had all records once, and has been listed since.
func (s *Store) Joined() bool { return s.joined.Load() }

// askJoined is Ask for what must reach all. Only one that has joined knows who they are. Without an answer of such a one, this load
// balancer counts as silent, once a new installation has had the time to begin. A site by itself is all that its addresses name.
func (s *Store) askJoined(ctx context.Context, q Question) Round {
	for began := time.Now(); ; {
		r := s.Ask(ctx, q)
		if q.Reach != AllSites || slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.Joined }) {
			return r
		}
		if len(r.Silent) > 0 || time.Since(began) >= startWait+readTimeout || !loop.Pause(ctx, reconnectEvery) {
			r.Silent = append(r.Silent, Answer{Name: s.opts.Self().Name, Problem: "it has not reached one that has all orders"})
			return r
		}
	}
}

// CaughtUp reports whether this run has had all records once. Until then, its folder can be an older copy.
func (s *Store) CaughtUp() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.caughtUp
}

// HasReturned reports whether this run has found its folder off the list. Then an heir can know more than the folder.
func (s *Store) HasReturned() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasReturned || s.list.Get(s.node).Ended
}

// Waiting reports whether requests must wait, because the others are about to give this process orders that it lacks.
func (s *Store) Waiting() bool { return s.waiting.Load() }

// noteCopyLocked notes that we have all records of a process, and that it has our entry.
func (s *Store) noteCopyLocked(c Contact, a Answer) {
	if c.Path == Process {
		s.joined.Store(s.Joined() || a.Joined)
		s.caughtUp = s.Joined()
		return
	}
	if a.Joined && s.list.Get(s.node).IsOn() && (c.Path == Peer || !s.lacksPeerLocked()) {
		s.caughtUp, s.mayBeBehind = true, a.IsWaiting && (s.mayBeBehind || !s.caughtUp)
		s.joined.Store(s.Joined() || a.Unsaved == "")
	}
}

// lacksPeerLocked reports whether a peer may still give us the records that other sites do not have.
func (s *Store) lacksPeerLocked() bool {
	return s.hasPeers && (time.Since(s.began) < startWait || s.copiesPeer)
}

// keepListed puts this load balancer on the list, joins, and decides whether requests wait.
func (s *Store) keepListed(contacts []Contact) {
	if s.leaving.Load() {
		return
	}
	if s.endFormerName(); s.maySave() == nil && s.listSelf() && s.opts.OnReturn != nil {
		s.opts.OnReturn()
	}
	listed, isSearching := s.Listed(), s.opts.IsSearching != nil && s.Waiting() && s.opts.IsSearching()
	s.mu.Lock()
	if isSearching {
		s.began = time.Now()
	}
	waiting := s.decideLocked(contacts, listed)
	s.isBlank = s.isBlank && !s.Joined()
	state, _ := json.Marshal(folderState{s.folder, s.node, s.Joined(), !s.isBlank}) // it has only plain values
	joined, isNew := s.Joined(), s.isNew
	s.isNew = isNew && !joined
	s.mu.Unlock()
	if joined {
		s.replaceNamesakes(s.opts.Self(), isNew, listed)
	}
	if s.own.Get(folderKey).Value != string(state) {
		s.own.Take(Here, Record{Key: folderKey, Version: s.own.nextVersion(folderKey), Value: string(state)})
	}
	if s.waiting.Swap(waiting) != waiting && s.opts.OnWaiting != nil {
		s.opts.OnWaiting()
	}
}

// listSelf reports whether Options.OnReturn is due.
func (s *Store) listSelf() (returns bool) {
	want := s.opts.Self()
	want.StoredAs, want.RestoredAt = s.storedAsOfFolder(), s.lastRestore()
	old, isKnown := s.Balancer(s.node)
	s.mu.Lock()
	defer s.mu.Unlock()
	want.HasDatabase = s.remote != nil
	if want.Folder, want.Since = s.folder, old.Since; want == old {
		return false
	}
	if old.End != 0 || old.Folder != s.folder {
		want.Since = s.opts.Now().UnixMilli()
	}
	if isKnown && old.End != 0 { // orders have passed it over since
		returns, s.caughtUp, s.hasReturned = s.caughtUp, false, true
		s.joined.Store(false)
		s.hasStayed.Store(false)
		s.confirmed.Store(nil)
		for _, l := range s.links {
			l.inStep = false
		}
	}
	s.listing++
	s.mergeLocked(s.list, want.record(s.list.nextVersion(s.node)), source{origin: Here})
	return returns
}

// NodeOfFolder returns the load balancer that has last used the folder; empty: none.
func (s *Store) NodeOfFolder() string {
	var f folderState
	json.Unmarshal([]byte(s.own.Get(folderKey).Value), &f) // without the record, the folder is new
	return f.Node
}
