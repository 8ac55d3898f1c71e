package daemon

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/app/config/diff"
	"jetway/tenant"
)

// This file keeps a start or an upgrade from opening tenants to all clients or sites because their plan is renamed in only one place.

var errOpensTenants = errors.New("its tenants lose its allow_from, rules, domain or residency")

// mayOpenTenants reports whether checkPlanGuards can fail, without reading the tenants.
func mayOpenTenants(old, next *config.Config) bool {
	return len(removedGuards(old, next)) > 0 ||
		len(diff.Guards(old)) > 0 && next.Tenants.Directory.TenantsFile != "" && configVersion(old) != configVersion(next)
}

func removedGuards(old, next *config.Config) []tenant.Plan {
	return slices.DeleteFunc(diff.Guards(old), func(p tenant.Plan) bool { return tenant.HasPlan(next.Tenants.Plans, p.Name) })
}

// checkPlanGuards returns errOpensTenants for tenants of a file or the store. Another directory may have the new name already,
// and the former configuration would then be the one that lets all clients in.
func (t *tenantComponent) checkPlanGuards(c *change) error {
	if c.old.ApplyLargeChanges {
		return nil
	}
	list := c.directory.list
	if name, plan := t.current().list.UnguardedTenant(list, diff.Guards(c.old), c.next.Tenants.Plans); name != "" {
		return fmt.Errorf("the plan of %s is renamed to %s, which tenants.plans lacks, so %w", name, plan, errOpensTenants)
	}
	var stored []string
	if c.directory.live != nil {
		stored = slices.Collect(maps.Keys(t.stored.Plans()))
	}
	for _, p := range removedGuards(c.old, c.next) {
		if list != nil && list.MayGivePlan(p.Name) || slices.ContainsFunc(stored, func(name string) bool { return strings.EqualFold(name, p.Name) }) {
			return fmt.Errorf("plan %s is removed, so %w", p.Name, errOpensTenants)
		}
	}
	return nil
}

// checkResidencies returns a largeChange if an editor has ended a residency by another plan in the tenants file.
func (t *tenantComponent) checkResidencies(c *change) (err error) {
	old, next, tenants := t.current().list, c.directory.list, c.routing.Tenants
	if old == nil || next == nil || old == next || !tenants.BindsPlans() {
		return nil
	}
	book := t.router.Table().Orders()
	old.Each(func(name []byte, was tenant.Facts) bool {
		is, outcome := next.Lookup(name, 0)
		if outcome == tenant.Unknown || is.Plan == was.Plan || book.Get(string(name), is.ID).Pause.Covers("") {
			return true
		}
		if ended := tenants.CheckResidency(string(name), t.plans.PlanOf(&was), t.plans.PlanOf(&is)); ended != nil {
			err = largeChange(ended.Error())
		}
		return err == nil
	})
	return err
}

// awaitPlansOfFile does before the first request what a refused reload does, for a process that starts with a saved configuration.
func (t *tenantComponent) awaitPlansOfFile(saved *config.Config) {
	if next, _ := loadNext(saved); next != nil { // the reloader reports the error
		t.plans.SetAwaited(diff.AwaitedPlans(saved, next))
	}
}

// hasMovedOn reports whether the stored tenants have left all plans that next removes, and some have a guard that only next knows.
// Peers have renamed a plan then, and it is the old configuration that lets all clients in.
func (t *tenantComponent) hasMovedOn(old, next *config.Config) bool {
	if !old.Tenants.Directory.Store || !next.Tenants.Directory.Store {
		return false
	}
	names := slices.Collect(maps.Keys(t.stored.Plans()))
	isUsed := func(p tenant.Plan) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, p.Name) })
	}
	added := removedGuards(next, old)
	isLeftOut := func(name string) bool {
		return !slices.ContainsFunc(added, func(p tenant.Plan) bool { return slices.Contains(p.Tenants, name) })
	}
	return slices.ContainsFunc(added, isUsed) && !slices.ContainsFunc(old.Tenants.Plans, func(p tenant.Plan) bool {
		return !tenant.HasPlan(next.Tenants.Plans, p.Name) && (isUsed(p) || slices.ContainsFunc(p.Tenants, isLeftOut))
	})
}
