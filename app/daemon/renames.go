package daemon

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/app/config/diff"
	"jetway/balancer"
	"jetway/tenant"
)

// This file refuses a configuration that would end orders because it renames their service or domain: in a reload, in an upgrade and at a start.
// A start also does not apply one that would open tenants because it renames their plan.

var (
	errEndsOrders   = errors.New("this changes a service or domain so that its orders would count no more")
	errOpensTenants = errors.New("its tenants lose its allow_from")
)

// checkRenames returns errEndsOrders with the first of these orders.
func (t *tenantComponent) checkRenames(next balancer.Config) error {
	const most = 10
	lost, err := t.router.OrdersLostBy(next)
	if len(lost) == 0 {
		return err
	}
	if len(lost) > most {
		lost = append(lost[:most], fmt.Sprintf(`and %d more, see "jetway orders"`, len(lost)-most))
	}
	return fmt.Errorf("%w; keep it as it is until none is left\n  %s", errEndsOrders, strings.Join(lost, "\n  "))
}

// checkRenamesSince compares next with the last configuration that has run with its folder for state, by the orders and tenants
// in this folder. With an error, it returns that configuration.
func checkRenamesSince(next *config.Config) (last *config.Config, err error) {
	if next.StateDir == "" || next.IsSaved() && len(diff.Guards(next)) == 0 { // the tenants file can rename a plan too
		return nil, nil
	}
	last, err = config.LoadSaved(next.StateDir, next.File)
	if err != nil {
		return nil, nil
	}
	guards := diff.Guards(last)
	removed := slices.DeleteFunc(slices.Clone(guards), func(p tenant.Plan) bool { return tenant.HasPlan(next.Tenants.Plans, p.Name) })
	mayLeave := len(guards) > 0 && next.Tenants.Directory.TenantsFile != "" && configVersion(last) != configVersion(next)
	if len(removed) == 0 && !mayLeave && len(balancer.Successors(last.Clusters, next.Clusters)) == 0 {
		return nil, nil
	}
	return last, tryChangeOffline(last, next, func(t *tenantComponent, c *change) error {
		if err := t.checkRenames(c.routing); err != nil || last.ApplyLargeChanges {
			return err
		}
		if name, plan := t.current().list.UnguardedTenant(c.directory.list, guards, next.Tenants.Plans); name != "" {
			return fmt.Errorf("the plan of %s is renamed to %s, which tenants.plans lacks, so %w", name, plan, errOpensTenants)
		}
		return t.checkUnused(removed, c.directory)
	})
}

// checkUnused returns errOpensTenants if a tenant of a file or the store still has one of some plans with allow_from. Another directory may have
// their new names already, and the former configuration would then be the one that lets all clients in.
func (t *tenantComponent) checkUnused(guards []tenant.Plan, d *tenantDirectory) error {
	var stored []string
	if d.live != nil {
		stored = slices.Collect(maps.Keys(t.stored.Plans()))
	}
	for _, p := range guards {
		if d.list != nil && d.list.MayGivePlan(p.Name) || slices.ContainsFunc(stored, func(name string) bool { return strings.EqualFold(name, p.Name) }) {
			return fmt.Errorf("plan %s is removed, so %w", p.Name, errOpensTenants)
		}
	}
	return nil
}
