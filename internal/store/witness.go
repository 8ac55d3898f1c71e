package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"jetway/internal/loop"
)

// This file says when a database stands in for load balancers that are silent: for one that joins, and in a decision.

// DatabaseHeir is the Heir of a load balancer that has left everything to the database.
const DatabaseHeir = "database"

// The keys of Store.ofDatabase, whose records are written after all others.
const (
	// filledKey says that a load balancer that has joined has written all that it had.
	filledKey = "filled"
	// refilledKey has the last run that has got the records of all.
	refilledKey = "refilled"
	// doubtKey says when a load balancer has last begun with a database that may lack the last records.
	doubtKey = "doubt"
)

// standing is what the last pass has found.
type standing struct {
	hasUs    bool // the database has our entry, and we have all that it had then
	listing  int  // see joining
	isFilled bool
}

func (s *Store) noteStandingLocked(d *remote, listing int) {
	next := standing{d.hasLocked(s.list, s.node) && s.list.Get(s.node).IsOn(), listing, d.hasLocked(s.ofDatabase, filledKey)}
	if next != d.standing {
		d.standing = next
		s.Wake()
	}
	if s.Joined() && s.ofDatabase.Get(filledKey).Key == "" && d == s.remote {
		s.noteOfDatabaseLocked(filledKey, "")
	}
}

func (s *Store) noteOfDatabaseLocked(key, value string) {
	s.mergeLocked(s.ofDatabase, Record{Key: key, Version: s.ofDatabase.nextVersion(key), Value: value}, source{origin: Here})
}

// hasUsLocked reports whether the database has given its records since this load balancer was last listed.
func (s *Store) hasUsLocked() bool {
	return s.remote != nil && s.remote.hasUs && s.remote.listing == s.listing
}

// awaitsDatabaseLocked reports whether the records of the peers cannot count as all yet. A folder that has joined once
// waits only as it would for a peer. It does so also without peers, because others can have used the database meanwhile.
func (s *Store) awaitsDatabaseLocked(age time.Duration) bool {
	d := s.remote
	return d != nil && !s.hasUsLocked() && (s.isBlank || d.isCopyingLocked() || d.failure == nil && age < startWait)
}

// hasOnlyListLocked reports whether nobody has given any order, so that new load balancers need not wait for each other.
func (s *Store) hasOnlyListLocked() bool {
	for _, t := range s.tables {
		if t != s.list && t != s.own && t.Len() > 0 {
			return false
		}
	}
	return s.hasUsLocked()
}

// noteDoubtLocked is for a process that takes its records and those of the database as all. That can be silent, have been
// restored, or have been down when the last load balancers ended. An empty one can be waiting for its backup. Only one that has
// stayed listed can trust its folder, because another that began without it has left a gap.
func (s *Store) noteDoubtLocked(hasReachedAll bool) {
	d, last := s.remote, s.DoubtedAt()
	if d == nil || hasReachedAll && s.Joined() {
		return
	}
	isLost := func(b Balancer) bool { return b.End != 0 && b.End != Left && b.EndedAt > last }
	if !hasReachedAll || !s.hasUsLocked() || s.ofDatabase.Get(refilledKey).Value != d.at.Run || slices.ContainsFunc(s.Balancers(), isLost) {
		s.noteOfDatabaseLocked(doubtKey, "")
	}
}

// DoubtedAt returns a number that grows whenever the last records may have been lost. Leave a gap in what is counted up.
func (s *Store) DoubtedAt() int64 { return s.ofDatabase.Get(doubtKey).Number }

// keepRefilled gives each run of the database the records of all.
func (s *Store) keepRefilled(ctx context.Context) {
	for loop.Pause(ctx, time.Second) {
		v, ok := s.DatabaseState()
		if ok && v.Problem == "" && s.Joined() && !s.leaving.Load() && v.Run != s.ofDatabase.Get(refilledKey).Value {
			s.refill(ctx, s.Ask(ctx, Question{}))
		}
	}
}

// refill notes that the run of a round has got the records of all, if they have answered.
func (s *Store) refill(ctx context.Context, r Round) {
	if r.Err() != nil || r.run == "" || r.run == s.ofDatabase.Get(refilledKey).Value || !s.Joined() {
		return
	}
	if run, _ := s.SyncDatabase(ctx); run == r.run {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.noteOfDatabaseLocked(refilledKey, run)
	}
}

// errHeld means that another order holds a key in the database.
var errHeld = errors.New("another load balancer is deciding the same")

// holdInDatabase keeps two orders apart that cannot reach each other. Then it takes the records of the last one. release
// reports whether nobody else has had the keys meanwhile.
func (t *Table) holdInDatabase(ctx context.Context, keys ...string) (release func() bool, run string, err error) {
	s, d, holder := t.store, t.store.database(), rand.Uint64()
	if d == nil {
		return nil, "", errors.New("the configuration has changed")
	}
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	for i := range keys {
		keys[i] = t.Name + " " + keys[i]
	}
	release = func() bool {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readTimeout)
		defer cancel()
		wasHeld, err := d.Release(ctx, holder, len(keys)) // after an error, the hold runs out
		return wasHeld && err == nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	ok, err := d.Hold(ctx, holder, keys)
	if err == nil && !ok {
		err = errHeld
	}
	if err == nil {
		run, err = s.SyncDatabase(ctx)
	}
	if err != nil {
		release()
		return nil, "", err
	}
	return release, run, nil
}

// databaseError is a *SilentError for the database alone.
func databaseError(problem string) error {
	return Round{Silent: []Answer{{Name: "the database", Problem: problem}}}.Err()
}

// leaveToDatabase takes this load balancer off the list, if the database has all that it has.
func (s *Store) leaveToDatabase(ctx context.Context, handOver func(ctx context.Context, heir string) error) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout) // a peer can still be its heir
	defer cancel()
	if run, _ := s.SyncDatabase(ctx); run == "" {
		return false
	}
	s.leaving.Store(true)
	if handOver(ctx, DatabaseHeir) != nil {
		return false
	}
	if run, _ := s.SyncDatabase(ctx); run == "" || !s.endWithHeir(s.node, Left, DatabaseHeir) {
		return false
	}
	if s.Save() != nil { // its folder will say that it has stayed listed, so the others must leave the gap
		s.doubt()
	}
	s.Ask(context.WithoutCancel(ctx), Question{only: s.working()})
	s.SyncDatabase(ctx) // after an error, a peer writes it, or it stays listed
	return true
}
