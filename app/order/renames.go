package order

import (
	"cmp"
	"slices"

	"jetway/app/release"
	"jetway/tenant"
)

// This file shows stored tenants under their names of today, where Jetway has kept an earlier one beside the ID.

// StoredName returns the name of a tenant in the store; empty: the directory is another one, or lacks it.
func (e *Env) StoredName(id tenant.ID) string {
	if !e.usesStore() {
		return ""
	}
	return e.Stored.WithID(id).Name
}

// withNamesOfToday also leaves out deleted tenants, because a release does not take the next one with such a name.
func (e *Env) withNamesOfToday(list []release.Status) []release.Status {
	for i := range list {
		list[i].Stages = slices.Clone(list[i].Stages)
		for k := range list[i].Stages {
			s := &list[i].Stages[k]
			s.Tenants, s.IDs = slices.Clone(s.Tenants), slices.Clone(s.IDs)
			for n := min(len(s.IDs), len(s.Tenants)) - 1; n >= 0; n-- {
				if e.Book.DeletedAt([]byte(s.Tenants[n]), tenant.KeyOf(s.Tenants[n], s.IDs[n].Public())) >= s.Since.UnixMilli() {
					s.Tenants, s.IDs = slices.Delete(s.Tenants, n, n+1), slices.Delete(s.IDs, n, n+1)
				} else {
					s.Tenants[n] = cmp.Or(e.StoredName(s.IDs[n]), s.Tenants[n])
				}
			}
		}
	}
	return list
}
