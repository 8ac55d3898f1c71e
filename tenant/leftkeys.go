package tenant

import (
	"errors"
	"fmt"
	"maps"
)

// This file keeps a new tenant from the API keys of an earlier one with its name, also across a restart.

// ErrLeftKey means that a key was in the keys file while its tenant was not in the tenants file.
var ErrLeftKey = errors.New("it is of an earlier tenant")

// LeftKeysAdvice says what an operator can do about such keys.
const LeftKeysAdvice = "remove its keys there; if it is the same tenant, give it its old ID, or put the keys back after a reload"

// LeftBy is the tenant that has left a key behind.
type LeftBy struct {
	Tenant string `json:"tenant"`
	ID     int64  `json:"id,omitempty"` // 0: it had none, or Jetway has not seen it
}

// IsIn reports whether a list has this very tenant again.
func (by LeftBy) IsIn(l *List) bool {
	f, _ := l.Lookup([]byte(by.Tenant), 0)
	return by.ID > 0 && by.ID == f.ID.Public()
}

// leftKeys is immutable.
type leftKeys struct {
	by      map[KeyHash]LeftBy
	warning string // about those whose name is in use again; empty: none
}

// NoteLeft finds the keys of a file whose tenant is missing in a list. They count no more, until they have left the file or
// the tenant is back with its ID. before is the previous list; nil: none.
func (r *RevokedKeys) NoteLeft(keys *Aliases, before, tenants *List) {
	old, next := r.allLeft(), &leftKeys{by: map[KeyHash]LeftBy{}}
	for i := 0; keys.Len() > 0 && tenants != nil && i < len(keys.list.entries); i++ {
		e := &keys.list.entries[i]
		name := keys.list.names[e.at:][:e.length]
		if name == "" || r.Has(e.hash) {
			continue
		}
		_, outcome := tenants.Lookup([]byte(name), 0)
		switch by := old[e.hash]; {
		case by.Tenant == name && !by.IsIn(tenants):
			if next.by[e.hash] = by; outcome != Unknown {
				next.warning = fmt.Sprintf("tenant %q is new, so key %.12s in the keys file is refused; %s", name, e.hash, LeftKeysAdvice)
			}
		case outcome == Unknown:
			f, _ := before.Lookup([]byte(name), 0)
			next.by[e.hash] = LeftBy{name, f.ID.Public()}
		}
	}
	if r.left.Store(next); !maps.Equal(old, next.by) {
		r.changes.Add(1)
	}
}

func (r *RevokedKeys) allLeft() map[KeyHash]LeftBy {
	if r != nil {
		if l := r.left.Load(); l != nil {
			return l.by
		}
	}
	return nil
}

// LeftBy returns who has left a key behind; zero: nobody.
func (r *RevokedKeys) LeftBy(hash KeyHash) LeftBy { return r.allLeft()[hash] }

// Left returns what NoteLeft has found, by the hash of each key.
func (r *RevokedKeys) Left() map[string]LeftBy {
	all := map[string]LeftBy{}
	for hash, by := range r.allLeft() {
		all[hash.String()] = by
	}
	return all
}

// RestoreLeft takes the result of Left from before a restart, or before a change that was undone. Call NoteLeft next.
func (r *RevokedKeys) RestoreLeft(saved map[string]LeftBy) {
	l := &leftKeys{by: map[KeyHash]LeftBy{}}
	for text, by := range saved {
		if hash, ok := ParseKeyHash(text); ok {
			l.by[hash] = by
		}
	}
	if old := r.allLeft(); !maps.Equal(old, l.by) {
		r.left.Store(l)
		r.changes.Add(1)
	}
}

// Warnings has a line if such a key is refused although a tenant has its name.
func (r *RevokedKeys) Warnings() []string {
	if l := r.left.Load(); l != nil && l.warning != "" {
		return []string{l.warning}
	}
	return nil
}
