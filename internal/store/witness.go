package store

import (
	"cmp"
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
		s.noteLocked(s.ofDatabase, filledKey, "")
	}
}

func (s *Store) noteLocked(t *Table, key, value string) {
	s.mergeLocked(t, Record{Key: key, Version: t.nextVersion(key), Value: value}, source{origin: Here})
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

// isWitness reports whether this load balancer has the records of all that have left to the database. Either it has run ever since
// a whole round, or it has stayed listed and none has left. One that it has never heard of has had no whole round.
func (s *Store) isWitness() bool {
	if s.list.Get(s.node).Ended {
		return false
	}
	return s.confirmed.Load() != nil || s.hasStayed.Load() && !slices.ContainsFunc(s.Balancers(), func(b Balancer) bool { return b.End == Left && s.isOther(b) })
}

// isRefilled reports whether a run has got the records of all. It is true for no run.
func (s *Store) isRefilled(run string) bool {
	return run == "" || run == s.ofDatabase.Get(refilledKey).Value
}

// refill notes that the run of a round has got the records of all, if they have answered. Each run can be a backup, and an empty
// one can be waiting for its backup, so it is doubted unless there is a witness.
func (s *Store) refill(ctx context.Context, r Round) {
	if r.Err() != nil || s.isRefilled(r.run) || !s.Joined() {
		return
	}
	run, _ := s.SyncDatabase(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if run != r.run || s.isRefilled(run) {
		return
	}
	if !slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.IsWitness }) {
		s.noteLocked(s.doubts, doubtKey, "")
	}
	s.noteLocked(s.ofDatabase, refilledKey, run)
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
	s.saveHeir()
	s.Ask(context.WithoutCancel(ctx), Question{only: s.working()})
	s.SyncDatabase(ctx) // after an error, a peer writes it, or it stays listed
	return true
}

// lateDatabaseWait is how long a stop without another heir waits for the database. In a restart, clients wait too.
const lateDatabaseWait = 5 * time.Second

// leaveToLateDatabase is leaveToDatabase for one that is slow, or has come back since its last failure.
func (s *Store) leaveToLateDatabase(ctx context.Context, handOver func(ctx context.Context, heir string) error) bool {
	if !s.HasDatabase() {
		return false
	}
	s.mu.Lock()
	if d := s.remote; d != nil && !d.callBegan.IsZero() && time.Since(d.callBegan) >= readTimeout {
		d.cancelCall() // its connection can be lost, and it would outlast the wait
	}
	s.mu.Unlock()
	for end := time.Now().Add(lateDatabaseWait); time.Now().Before(end) && loop.Pause(ctx, lookEvery); {
		if s.leaveToDatabase(ctx, handOver) {
			return true
		}
	}
	v, _ := s.DatabaseState()
	s.opts.Log.Warn().Str("error", cmp.Or(v.Problem, "it has not taken all in time")).Msg("cannot hand over to the database; keep the folder for state, because only it may have the newest orders")
	return false
}
