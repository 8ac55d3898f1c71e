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

func (e *Env) withNamesOfToday(list []release.Status) []release.Status {
	for i := range list {
		list[i].Stages = slices.Clone(list[i].Stages)
		for k := range list[i].Stages {
			s := &list[i].Stages[k]
			s.Tenants = slices.Clone(s.Tenants)
			for n := range min(len(s.IDs), len(s.Tenants)) {
				s.Tenants[n] = cmp.Or(e.StoredName(s.IDs[n]), s.Tenants[n])
			}
		}
	}
	return list
}
