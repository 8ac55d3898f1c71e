package stored

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"jetway/internal/loop"
	"jetway/internal/store"
	"jetway/tenant"
)

// The limits of one tenant. Each change writes all of it.
const (
	HostsMax     = 1000
	KeysMax      = 1000
	IssuerIDsMax = 100
	recordMax    = 512 << 10 // with the traces of what was removed
)

// ErrNotJoined means that the load balancer may lack tenants, and so cannot say what is free.
var ErrNotJoined = errors.New("this load balancer may lack tenants, because it has not reached its peers yet, or its database")

// TakenError means that another tenant has something.
type TakenError struct {
	Kind, Value string // as in a Conflict
	Owner       string // empty: a deleted tenant
}

// Error implements error.
func (e *TakenError) Error() string {
	switch {
	case e.Owner == "":
		return fmt.Sprintf("a deleted tenant had the ID %s, and an ID never returns", e.Value)
	case e.Kind == "name":
		return fmt.Sprintf("there is already a tenant %s", e.Value)
	}
	return fmt.Sprintf("tenant %s already has the %s %s", e.Owner, e.Kind, e.Value)
}

// Draft is the changes of one call.
type Draft struct {
	d       *Directory
	now     int64
	tenants []*Tenant
	byID    map[tenant.ID]*Tenant
	read    []string // what it depends on, for Hold
}

// keysOfRecords returns those of the tenants that it has read.
func (w *Draft) keysOfRecords() (keys []string) {
	for id := range w.byID {
		keys = append(keys, keyOf(id))
	}
	return keys
}

// Named returns the tenant with a name, whose changes count. It may not exist.
func (w *Draft) Named(name string) *Tenant {
	w.read = append(w.read, markName+name)
	return w.WithID(w.d.owner(claim{markName, name}))
}

// WithID is like Named.
func (w *Draft) WithID(id tenant.ID) *Tenant {
	t := w.byID[id]
	if t == nil {
		t = w.d.WithID(id)
		if t.now = w.now; id != 0 {
			w.add(t)
		}
	}
	return t
}

func (w *Draft) add(t *Tenant) {
	if w.tenants = append(w.tenants, t); t.ID != 0 {
		w.byID[t.ID], w.read = t, append(w.read, keyOf(t.ID))
	}
}

// Create adds a tenant with a valid name. id can be 0. call is the key with which the caller can repeat this; empty: none.
func (w *Draft) Create(name string, id tenant.ID, call string) (*Tenant, error) {
	if t := w.WithID(id); t.Exists() {
		return nil, &TakenError{"id", keyOf(id), t.Name}
	} else if w.d.WasDeleted(id) {
		return nil, &TakenError{"id", keyOf(id), ""}
	}
	t := w.byID[id]
	if t == nil {
		t = &Tenant{now: w.now}
		w.add(t)
	}
	t.fields = fields{{markBirth, w.now, shortHash(name) + shortHash(call)}}
	t.Rename(name)
	return t, nil
}

// CreatedBy returns the tenant that Create has made with these arguments, also after a rename; nil: there is none.
func (w *Draft) CreatedBy(name string, id tenant.ID, call string) *Tenant {
	if t := w.Named(name); t.Exists() && (t.ID == id || id == 0 && t.IsFromCall(call)) {
		return t
	}
	if id == 0 {
		w.d.mu.Lock()
		id = w.d.renamed[shortHash(name)+shortHash(call)]
		w.d.mu.Unlock()
	}
	if t := w.WithID(id); t.Exists() && t.FormerName() != "" && t.WasCreatedAs(name) {
		return t
	}
	return nil
}

// Retire makes sure that no tenant gets an ID, unless one has it.
func (w *Draft) Retire(id tenant.ID) {
	if t := w.WithID(id); len(t.fields) == 0 {
		t.set(markBirth, flag(true), true)
	}
}

// Dismiss ends the Conflict of a tenant that has lost its ID. It reports whether there is one.
func (w *Draft) Dismiss(name string) (found bool) {
	for _, c := range w.d.Conflicts() {
		if c.Kind != "id" || c.Tenant != name {
			continue
		}
		t := w.WithID(idOf(c.Value))
		for _, f := range t.fields.marked(markDisplaced) {
			if f.value == name {
				found = true
				t.set(markDisplaced+f.name, "", true)
			}
		}
	}
	return found
}

// AnswerConflicts ends the reports of what a tenant has lost.
func (t *Tenant) AnswerConflicts() {
	for _, f := range t.fields.marked(markWanted) {
		t.set(markWanted+f.name, "", true)
	}
	for _, birth := range t.fields.unanswered() {
		t.set(markAnswered+birth, flag(true), true)
	}
}

// check returns why the draft cannot count, and adds the new claims to what it has read.
func (w *Draft) check() error {
	wanted := map[claim]*Tenant{}
	for _, t := range w.tenants {
		before := decode(w.d.table.Get(keyOf(t.ID)).Value)
		for _, c := range t.fields.claims() {
			if c.mark == markHost && before.has(c) && before.get(c.field()) != t.fields.get(c.field()) {
				if err := w.checkNewTarget(c, t.ID); err != nil {
					return err
				}
			}
			if before.has(c) && (c.mark != markName || t.Name != c.what || w.d.owner(c) == t.ID) {
				continue
			}
			w.read = append(w.read, c.mark+c.what)
			other, owner := wanted[c], w.d.owner(c)
			if changed := w.byID[owner]; other == nil && owner != t.ID && (changed == nil || changed.fields.has(c) || changed.Exists() && changed.Name == c.what) {
				other = w.d.WithID(owner)
			}
			canWait := other != nil && other.fields.isUnproved(c) && t.fields.isUnproved(c)
			if wanted[c] = t; other != nil && other.Exists() && !canWait {
				kind, what := c.words()
				return &TakenError{kind, what, other.Name}
			}
		}
		if err := t.checkLimits(before); err != nil {
			return err
		}
	}
	return nil
}

// checkNewTarget refuses one for a host that another tenant also claims. Its new time would make that one the first.
func (w *Draft) checkNewTarget(c claim, id tenant.ID) error {
	w.d.mu.Lock()
	defer w.d.mu.Unlock()
	rivals := w.d.provedRivalsLocked(c)
	if !slices.Contains(rivals, id) {
		return nil
	}
	for _, rival := range rivals {
		if changed := w.byID[rival]; rival != id && (changed == nil || changed.fields.has(c)) {
			return fmt.Errorf("%w too, since a partition; remove it from one of them first", &TakenError{"host", c.what, w.d.tenantLocked(rival).Name})
		}
	}
	return nil
}

func (t *Tenant) checkLimits(before fields) error {
	for _, l := range []struct {
		mark, what string
		most       int
	}{{markHost, "hosts", HostsMax}, {markKey, "keys", KeysMax}, {markIssuerID, "issuer's IDs", IssuerIDsMax}} {
		if n := len(t.fields.marked(l.mark)); n > l.most && n > len(before.marked(l.mark)) {
			return fmt.Errorf("tenant %s would have %d %s; expected at most %d", t.Name, n, l.what, l.most)
		}
	}
	hasGrown := func(c claim) bool {
		return c.mark != markName && len(t.fields.get(c.field()).value) > len(before.get(c.field()).value)
	}
	if len(t.fields) > 100 && slices.ContainsFunc(t.fields.claims(), hasGrown) && len(t.Version()) > recordMax {
		return fmt.Errorf("tenant %s would need more than %d KiB, with the hosts and keys that it has had", t.Name, recordMax>>10)
	}
	return nil
}

// Change is what a caller asks for.
type Change struct {
	By     string
	DryRun bool
	// Edit changes the draft. It is called several times, and the last call counts.
	Edit func(*Draft) error
	// Before is called when new tenants have their IDs, but requests cannot find them yet. It must not wait. What it adds
	// counts only together with the change. May be nil.
	Before func(*store.Batch)
	// GivesUp is called like Before, with each tenant that is about to free a name. What it stores is saved and shared no later
	// than the change, but stays if that fails. May be nil.
	GivesUp func(name string, t *Tenant)
	// Takes is called after GivesUp and like it, with each tenant that is about to get a name. May be nil.
	Takes func(name string, id tenant.ID, isRename bool)
	// Then is called when the tenants are changed here, and before the others are told. May be nil.
	Then func()
	// Confirm is the question with which the others are told. One that answers with an error lacks the change. May be zero.
	Confirm store.Question
}

// Change makes all changes of a draft, or after an error none. It returns when they are saved and all others have them, as
// far as they can. No other change of the same tenants or claims runs meanwhile, on any load balancer that answers.
func (d *Directory) Change(ctx context.Context, c Change) (store.Round, error) {
	if !d.store.Joined() {
		return store.Round{}, ErrNotJoined
	}
	draft := func() (*Draft, error) {
		w := &Draft{d: d, now: time.Now().UnixMilli(), byID: map[tenant.ID]*Tenant{}}
		err := c.Edit(w)
		if err == nil {
			err = w.check()
		}
		return w, err
	}
	w, _ := draft() // others can know what we lack, so only the next attempt can fail
	for {
		held, began := slices.Compact(slices.Sorted(slices.Values(w.read))), time.Now()
		release, isWhole, err := d.table.Hold(ctx, held)
		if err != nil {
			return store.Round{}, err
		}
		if err := d.table.AwaitCopyOf(ctx, w.keysOfRecords(), nil, began); err != nil {
			release()
			return store.Round{}, err
		}
		freesName := false
		w.eachFreedName(func(string, *Tenant) { freesName = true })
		if freesName && isWhole && !c.DryRun { // a partition can have ended a moment ago
			d.SettleConflicts(ctx)
		}
		if err := loop.CheckAbandoned(ctx); err != nil {
			release()
			return store.Round{}, err
		}
		lackingIDs := 0
		err = d.store.Update(true, func(b *store.Batch) (err error) {
			if w, err = draft(); err != nil || c.DryRun {
				return err
			}
			if slices.ContainsFunc(w.read, func(key string) bool { _, has := slices.BinarySearch(held, key); return !has }) {
				return errNeedsMore
			}
			if d.store.IsLeaving() && slices.ContainsFunc(w.tenants, func(t *Tenant) bool { return t.ID == 0 }) {
				return ErrLeaving
			}
			if lackingIDs = d.giveIDs(w.tenants, isWhole); lackingIDs > 0 {
				return errNeedsMore
			}
			if c.Before != nil {
				c.Before(b)
			}
			if c.GivesUp != nil {
				w.eachFreedName(c.GivesUp)
			}
			if c.Takes != nil {
				w.eachNewName(c.Takes)
			}
			b.Add(d.table, w.records(c.By)...)
			return nil
		})
		var round store.Round
		if err == nil && !c.DryRun {
			if c.Then != nil {
				c.Then()
			}
			round = d.table.ConfirmHeld(ctx, c.Confirm)
		}
		if release(); !errors.Is(err, errNeedsMore) {
			return round, err
		}
		if err := d.decideBlocks(ctx, lackingIDs, c.By); err != nil {
			return round, err
		}
	}
}

// ErrLeaving is the error for a new ID during a stop, which would cost a gap.
var ErrLeaving = errors.New("this load balancer is stopping")

// errNeedsMore means that a draft needs IDs, or must hold more than it seemed before the records of others came.
var errNeedsMore = errors.New("the tenants have changed")

// eachFreedName calls f with the tenants that the draft renames or deletes, and the names that they still have.
func (w *Draft) eachFreedName(f func(name string, t *Tenant)) {
	for _, t := range w.tenants {
		if was := w.d.WithID(t.ID); was.Exists() && (!t.Exists() || t.Name != was.Name) {
			f(was.Name, t)
		}
	}
}

// eachNewName calls f with the tenants that the draft creates or renames.
func (w *Draft) eachNewName(f func(name string, id tenant.ID, isRename bool)) {
	for _, t := range w.tenants {
		if t.Exists() && w.d.owner(claim{markName, t.Name}) != t.ID {
			f(t.Name, t.ID, w.d.table.Get(keyOf(t.ID)).Key != "")
		}
	}
}

// records returns those of the tenants that have changed.
func (w *Draft) records(by string) (list []store.Record) {
	for _, t := range w.tenants {
		old := w.d.table.Get(keyOf(t.ID))
		if r := t.fields.record(t.ID, by); r.Value != old.Value {
			r.Number = max(r.Number, old.Number+1)
			list = append(list, r)
		}
	}
	return list
}
