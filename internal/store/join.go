package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"jetway/internal/loop"
)

// How long a process waits after its start for others that do not answer.
const (
	startWait = 2 * time.Second
	// joinWait is for one that has not joined, while an address is silent without being down.
	joinWait = 5 * time.Second
	// resumeWait is how long after the start a copy that breaks gets startWait again, as its source can be restarting.
	resumeWait = 30 * time.Second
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

// firstCopy is one for which requests wait.
type firstCopy struct{ seenAt time.Time }

// goesOn reports whether it runs, or has done so a moment ago. age is that of the wait.
func (c *firstCopy) goesOn(runs bool, age time.Duration) bool {
	if runs {
		c.seenAt = time.Now()
	}
	return runs || time.Since(c.seenAt) < startWait && age < resumeWait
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

// Accept counts the records so far as all, because an earlier release has had no others.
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

// decideLocked begins a new installation if that is right, and returns whether requests must wait.
func (s *Store) decideLocked(contacts []Contact, listed []Balancer) (waiting bool) {
	var lacking []string
	listsSelf, isCopying, copyGoesOn, allDown := false, false, false, true
	self, othersLack := s.opts.Self(), false
	reached := map[[2]string]bool{{self.Name, self.Site}: true} // by name, because each can have lost earlier folders
	s.hasPeers, s.copiesPeer = false, false
	for _, c := range contacts {
		l := s.linkLocked(c)
		listsSelf, isCopying = listsSelf || c.IsSelf, isCopying || l.isJoined && c.Path != Process
		s.hasPeers = s.hasPeers || c.Path == Peer && !c.IsSelf
		s.copiesPeer = s.copiesPeer || c.Path == Peer && l.isJoined && !l.inStep
		copyGoesOn = copyGoesOn || c.Path != Process && l.isJoined && !l.inStep
		switch b, _ := s.Balancer(c.Node); {
		case c.IsSelf || c.Path == Process:
		case l.inStep:
			reached[[2]string{b.Name, b.Site}], othersLack = true, othersLack || l.lacks
		default:
			lacking, allDown = append(lacking, cmp.Or(c.Name, c.Address)), allDown && (c.IsDown || c.Path == Site && l.failed)
		}
	}
	for _, b := range listed { // those of other sites are a matter of their peers
		if b.Site == self.Site && !reached[[2]string{b.Name, b.Site}] && !slices.Contains(lacking, b.Name) && !s.hasOnlyListLocked() {
			lacking = append(lacking, b.Name)
		}
	}
	s.whyNotJoined, s.reachedAll = strings.Join(lacking, ", "), len(lacking) == 0
	if s.reachedAll && othersLack {
		s.whyNotJoined = "its peers have not reached all that they know"
	}
	age := time.Since(s.began)
	copiesDatabase := s.Waiting() && s.remote != nil && !s.hasUsLocked() && s.fromDatabase.goesOn(s.remote.isCopyingLocked(), age)
	copyGoesOn = s.Waiting() && s.fromOthers.goesOn(copyGoesOn, age) || copiesDatabase
	awaitsDatabase := copiesDatabase || s.awaitsDatabaseLocked(age)
	if awaitsDatabase {
		s.whyNotJoined, isCopying = strings.Join(append(lacking, "the database"), ", "), isCopying || s.isBlank && s.Waiting() || s.remote.isCopyingLocked()
	}
	// A list of addresses without our own can be one-sided, so others get the time to call us.
	hasAll := s.whyNotJoined == "" && (!s.opts.HasOthers || listsSelf || age >= startWait)
	isVouchedFor := s.hasUsLocked() && s.remote.isFilled && (!s.opts.HasOthers || age >= startWait && !s.copiesPeer)
	if (hasAll || isVouchedFor) && s.list.Get(s.node).IsOn() {
		s.caughtUp = true
		s.joined.Store(true)
	}
	switch {
	case s.caughtUp && s.mayBeBehind && s.whyNotJoined != "":
		return copyGoesOn || s.Waiting() && age < startWait
	case s.caughtUp || !s.opts.HasOthers && !awaitsDatabase:
		return false
	case copyGoesOn || isCopying && (!s.Joined() || s.Waiting()):
		return true
	case s.Joined() || allDown:
		return s.Waiting() && age < startWait
	}
	return s.Waiting() && age < joinWait
}

// NodeOfFolder returns the load balancer that has last used the folder; empty: none.
func (s *Store) NodeOfFolder() string {
	var f folderState
	json.Unmarshal([]byte(s.own.Get(folderKey).Value), &f) // without the record, the folder is new
	return f.Node
}
