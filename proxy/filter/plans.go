package filter

import (
	"bytes"
	"slices"

	"jetway/tenant"
)

// This file has what rules say about the plan and the state of a tenant.

// HasPlanRules reports whether the rule of the request can depend on the plan of its tenant.
func (r *Runner) HasPlanRules() bool {
	return r.ofHost != nil && r.ofHost.rules != nil && r.ofHost.rules.hasPlans
}

// UsePlan chooses the rule again, now that the plan is known. If the new rule checks other credentials, it returns false,
// and the request must begin again with this Plan.
func (r *Runner) UsePlan(plan string) (ok bool) {
	r.Plan = plan
	old := r.rule
	next, ambiguous := r.ofHost.rules.findForRequest(&r.Exchange, r.Path)
	if r.ambiguous = ambiguous; next == old {
		return true
	}
	for i, f := range r.ofHost.filters {
		if r.DryRun && f != nil && f.rules != nil {
			r.slots[i].notes = []string{next.describe()}
		}
	}
	if slices.ContainsFunc([]string{"credential", "forward_auth"}, func(key string) bool { return old.names(key) || next.names(key) }) {
		return false
	}
	if r.rule, r.override = next, nil; next != nil {
		r.Use(next.chain)
	}
	return true
}

// IsPlainPath reports whether all members read a path in the same way.
func IsPlainPath(path []byte) bool {
	return !bytes.ContainsAny(path, `;\`) && !bytes.Contains(path, []byte("%25")) && tenant.PathAmbiguity(path) == "" && tenant.OtherReadings(path) == nil
}
