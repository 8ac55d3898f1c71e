package tenant

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"jetway/internal/text"
	"jetway/internal/value"
)

// This file has the rules that keep a change of a tenant from lifting a guard in passing. The API, the commands and
// the imports all ask them, for the store and for a tenants file.

// ChoosePlan returns the plan of a tenant that is new or leaves its plan, as the configuration writes it. If given is
// empty, that is the default plan. The result is empty only if there are no plans, or if one of them lists the tenant.
func (r *Resolver) ChoosePlan(tenant, given string) (string, error) {
	given = cmp.Or(given, r.defaultPlan)
	switch p := r.PlanNamed(given); {
	case p != nil:
		return p.Name, nil
	case given != "":
		return "", fmt.Errorf("no plan is called %s; expected one of tenants.plans%s",
			text.Quote(given), value.DidYouMean(given, r.PlanNames()))
	case len(r.plans.all) > 0 && r.plans.byTenantName[tenant] == nil:
		return "", errors.New("a tenant needs a plan, because it has no limits without one; " +
			"expected one of tenants.plans, or tenants.default_plan in the configuration")
	}
	return "", nil
}

// CheckResidency returns an error if a change of plan lets a site serve a tenant that must not serve it now. Callers
// make such a change only while the tenant is paused in all services, which is when its data can move.
func (r *Resolver) CheckResidency(tenant, from, to string) error {
	if r.residencies.byName[tenant] != nil || r.plans.byTenantName[tenant] != nil {
		return nil // its entry does not decide
	}
	was, is := r.sitesOfPlan(from), r.sitesOfPlan(to)
	isNew := func(site string) bool { return !slices.Contains(was, site) }
	if was == nil || is != nil && !slices.ContainsFunc(is, isNew) {
		return nil
	}
	return fmt.Errorf("plan %s binds tenant %s to %s, and the plan %s would end that; list the new plan for the same "+
		`sites in tenants.residency, or if the tenant is to move, first run "jetway tenants pause %[2]s"`,
		from, tenant, strings.Join(was, " and "), text.Quote(to))
}

func (r *Resolver) sitesOfPlan(name string) []string {
	if p := r.PlanNamed(name); p != nil {
		return r.residencies.byPlan[p.Name]
	}
	return nil
}

// CheckAllowFrom returns an error if a change of plan opens a tenant to all clients. own has its settings, and can be
// nil.
func (r *Resolver) CheckAllowFrom(tenant, from, to string, own *Own) error {
	keepsOut := func(plan string) bool {
		p := r.PlanNamed(plan)
		return p != nil && len(p.AllowFrom) > 0 && !p.AllowFromDryRun
	}
	if !keepsOut(from) || keepsOut(to) || r.plans.byTenantName[tenant] != nil || own != nil && own.has(keyAllowFrom) {
		return nil
	}
	return fmt.Errorf("plan %s keeps clients away from tenant %s by allow_from, and the plan %s would end that; "+
		`first run "jetway tenants set %[2]s --set allow_from=LIST", with 0.0.0.0/0,::/0 to let all clients in`,
		from, tenant, text.Quote(to))
}

// OwnOf returns valid settings as CheckAllowFrom takes them.
func OwnOf(settings string) *Own {
	own, _ := parseOwn(settings)
	return own
}

// MayReplace reports whether s may take the place of another state. Only Active ends a suspension.
func (s State) MayReplace(old State) bool { return old != Suspended || s == Suspended || s == Active }

// KeepAllowFrom returns the valid settings next, with the allow_from of old if they have none. An import replaces the
// settings of a tenant, and a row that was written for its limits must not open it to all clients.
func KeepAllowFrom(old, next string) string {
	was, _ := parseOwn(old) // both are valid
	is, _ := parseOwn(next)
	if was.valueOf(keyAllowFrom) == "" || is.valueOf(keyAllowFrom) != "" {
		return next
	}
	return strings.TrimSpace(is.Text() + " allow_from=" + was.valueOf(keyAllowFrom))
}
