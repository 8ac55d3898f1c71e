package balancer

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Override is what operators have set for one member, in the form in which it is stored.
type Override struct {
	Domain  string `json:"domain"`
	ID      string `json:"id"`
	Drained bool   `json:"drained"`
	Weight  int    `json:"weight"` // 0: the announced weight
}

// Overrides returns the drains and weights that are set, sorted by member.
func (r *Router) Overrides() []Override {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]Override, 0, len(r.overrides))
	for key, o := range r.overrides {
		list = append(list, Override{key.domain, key.id, o.drained, o.weight})
	}
	slices.SortFunc(list, func(a, b Override) int { return cmp.Or(cmp.Compare(a.Domain, b.Domain), cmp.Compare(a.ID, b.ID)) })
	return list
}

// RestoreOverrides sets the drains and weights of the previous process. Call it before there are members. All that
// peers know of a member counts more.
func (r *Router) RestoreOverrides(list []Override) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range list[:min(len(list), overridesMax)] {
		weight := min(max(o.Weight, 0), MaxWeight)
		r.Shared.Overrides.Restore(o.Domain+"/"+o.ID, fmt.Sprint(o.Drained, weight), time.Unix(1, 0))
		r.setOverrideLocked(memberKey{o.Domain, o.ID}, override{o.Drained, weight})
	}
}
