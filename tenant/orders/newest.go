package orders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// A database that is restored loses its newest tenants, and gives their IDs to the next ones. That looks like a rename. So the
// store has the names for the highest IDs, each with the run of the database that has last had it. Another name is another
// tenant if the run has changed since, the ID has never had that name, and neither the old name nor a higher ID has survived.
// The lost tenant is then deleted.

const (
	newestMax      = 1000 // IDs that begin to be watched; those that fall behind stay
	newestLifetime = 93 * 24 * time.Hour
	witnessesMax   = 8 // higher IDs that are looked up
	formerMax      = 4 // names that a restore can bring back
	newestTimeout  = 5 * time.Second
	// The pause between two questions for the run grows with their cost: a database can have a schema for each tenant.
	newestPause, newestPauseMax = time.Second, 30 * time.Second
)

// Restorable is a directory that can say when it may have been restored.
type Restorable interface {
	tenant.Source
	// Run returns a text without spaces that changes with each restore.
	Run(ctx context.Context) (string, error)
}

// sighting is a record of Book.newest, whose key is the ID. Its number is when it was first made.
type sighting struct {
	store.Record
	id                      tenant.ID
	name, firstRun, lastRun string // empty: there is none, or it has ended
	former                  string // the results of markOf for its last names
}

func markOf(name string) string { return fmt.Sprintf("%016x", tenant.HashName(name)) }

func (s *sighting) value() string {
	return s.firstRun + " " + s.lastRun + " " + s.former + " " + s.name
}

func sightingOf(r store.Record) sighting {
	id, _ := strconv.ParseInt(r.Key, 10, 64)
	s := sighting{Record: r, id: tenant.ID(id)}
	if parts := strings.SplitN(r.Value, " ", 4); len(parts) == 4 {
		s.firstRun, s.lastRun, s.former, s.name = parts[0], parts[1], parts[2], parts[3]
	}
	return s
}

func (b *Book) sighting(id tenant.ID) sighting {
	return sightingOf(b.newest.Get(strconv.FormatInt(int64(id), 10)))
}

// sightingsAbove returns those with a higher ID, the highest first.
func (b *Book) sightingsAbove(id tenant.ID) (list []sighting) {
	for r := range b.newest.All() {
		if s := sightingOf(r); s.id > id && s.name != "" {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b sighting) int { return cmp.Compare(b.id, a.id) })
	return list
}

// noteSighting stores that a run has a tenant. Unless isNew, it is the one that has had the ID.
func (b *Book) noteSighting(id tenant.ID, name, run string, isNew bool) {
	switch s := b.sighting(id); {
	case isNew || s.name == "":
		s.firstRun, s.lastRun, s.former, s.name = run, run, "", name
		number := max(time.Now().UnixMilli(), s.Number+1, b.DeletedAt([]byte(name), id)+1)
		b.newest.Take(store.Here, store.Record{Key: strconv.FormatInt(int64(id), 10), Version: store.Version{Number: number}, Value: s.value()})
	case s.name != name || s.lastRun != run:
		if mark := markOf(s.name); s.name != name {
			s.former = mark + s.former[:min(len(s.former), (formerMax-1)*len(mark))]
		}
		s.lastRun, s.name = run, name
		b.newest.Follow(s.Key, s.Record, store.Record{Version: store.Version{Step: s.Step + 1}, Value: s.value()})
	}
}

// wasJustDeleted reports whether a lookup that is still to be noted can have found a tenant that has been deleted since.
func (b *Book) wasJustDeleted(name string, id tenant.ID) bool {
	return time.Since(time.UnixMilli(b.DeletedAt([]byte(name), id))) < 2*newestTimeout+newestPauseMax
}

// endSighting takes the name of a deleted tenant out of the store.
func (b *Book) endSighting(d *Deletion) {
	if s := b.sighting(d.ID); s.name != "" && s.Number <= d.At {
		b.newest.Follow(s.Key, s.Record, store.Record{Version: store.Version{Step: s.Step + 1}, Ended: true})
	}
}

// RestoreWatch is a tenant.Source that deletes a tenant which its directory has lost, before it returns the next one with that ID.
type RestoreWatch struct {
	Directory Restorable
	Book      *Book
	Deleted   func(Deletion) // must call Book.EndDeleted

	lowest     atomic.Int64 // of the newestMax highest IDs
	deciding   sync.Mutex
	checkedRun string // only for noteFound

	mu      sync.Mutex           // guards unnoted
	unnoted map[tenant.ID]string // nil: note is not running
}

// Lookup implements tenant.Source. It waits for more than one query only if an ID has got another name.
func (w *RestoreWatch) Lookup(ctx context.Context, name string) (tenant.Entry, error) {
	e, err := w.Directory.Lookup(ctx, name)
	if err != nil || e.ID <= 0 {
		return e, err
	}
	s := w.Book.sighting(e.ID)
	if s.name != "" && s.name != name {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), newestTimeout) // else a distant database is never in time
		defer cancel()
		if hasBoth, err := w.stillHas(ctx, s); err != nil {
			return e, err
		} else if !hasBoth {
			return e, w.decide(ctx, s, name)
		}
	}
	if s.name != "" || int64(e.ID) >= w.lowest.Load() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.unnoted == nil {
			w.unnoted = map[tenant.ID]string{}
			go w.note()
		}
		w.unnoted[e.ID] = cmp.Or(s.name, name)
	}
	return e, nil
}

// note stores what lookups have found, until there is no more.
func (w *RestoreWatch) note() {
	for {
		w.mu.Lock()
		found := w.unnoted
		if w.unnoted = nil; len(found) > 0 {
			w.unnoted = map[tenant.ID]string{}
		}
		w.mu.Unlock()
		if len(found) == 0 {
			return
		}
		began := time.Now()
		w.noteFound(found)
		time.Sleep(min(newestPause+100*time.Since(began), newestPauseMax))
	}
}

func (w *RestoreWatch) noteFound(found map[tenant.ID]string) {
	ctx, cancel := context.WithTimeout(context.Background(), newestTimeout)
	defer cancel()
	run, err := w.Directory.Run(ctx)
	if err != nil { // the next lookup tries again
		return
	}
	all := w.Book.sightingsAbove(0)
	if len(all) >= newestMax {
		w.lowest.Store(int64(all[newestMax-1].id))
	}
	if len(all) > 0 && all[0].lastRun != run && run != w.checkedRun { // nobody can vouch for the highest, and it may have no requests
		if has, _ := w.stillHas(ctx, all[0]); has {
			found[all[0].id] = all[0].name
		}
	}
	w.checkedRun = run
	w.deciding.Lock()
	defer w.deciding.Unlock()
	for id, name := range found {
		if s := w.Book.sighting(id); s.name == name || s.name == "" && !w.Book.wasJustDeleted(name, id) {
			w.Book.noteSighting(id, name, run, false)
		}
	}
}

// decide notes the new name of an ID, and deletes the tenant that had it, unless that was renamed.
func (w *RestoreWatch) decide(ctx context.Context, s sighting, name string) error {
	run, err := w.Directory.Run(ctx)
	if err != nil {
		return fmt.Errorf("cannot tell whether the ID %d was given again: %w", s.id, err)
	}
	isLost := s.lastRun != run && !strings.Contains(s.former, markOf(name))
	if isLost {
		w.Book.newest.CatchUp(ctx) // a peer can have decided it
		if isLost, err = w.isAboveSurvivors(ctx, s.id, run); err != nil {
			return err
		}
	}
	w.deciding.Lock()
	defer w.deciding.Unlock()
	now := w.Book.sighting(s.id)
	if isLost = isLost && now.name == s.name && now.lastRun != run; isLost {
		d := Deletion{Tenant: s.name, ID: s.id}
		w.Book.Delete(d)
		w.Deleted(d)
	}
	w.Book.noteSighting(s.id, name, run, isLost)
	return nil
}

// isAboveSurvivors reports whether the directory has none of the next higher IDs that it had in an earlier run.
func (w *RestoreWatch) isAboveSurvivors(ctx context.Context, id tenant.ID, run string) (bool, error) {
	higher := slices.DeleteFunc(w.Book.sightingsAbove(id), func(s sighting) bool { return s.firstRun == run })
	for _, s := range higher[max(len(higher)-witnessesMax, 0):] {
		if has, err := w.stillHas(ctx, s); has || err != nil {
			return false, err
		}
	}
	return true, nil
}

// stillHas reports whether the name of a sighting still has its ID.
func (w *RestoreWatch) stillHas(ctx context.Context, s sighting) (bool, error) {
	e, err := w.Directory.Lookup(ctx, s.name)
	if errors.Is(err, tenant.ErrNotFound) || errors.Is(err, tenant.ErrInvalidResponse) {
		return false, nil
	}
	return err == nil && e.ID == s.id, err
}
