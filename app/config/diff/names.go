package diff

import (
	"fmt"
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// The configuration and the directory refer to each other by names. This file finds the names that change on only one side.

// LostPlans says which plans that guard or place tenants are removed, or renamed in only one of the two files. before and after
// have the tenants; nil: another directory has them.
func LostPlans(old, next *config.Config, before, after *tenant.List) (changes []string) {
	var guards []tenant.Plan
	for _, p := range old.Tenants.Plans {
		uses := usesOfPlan(old, &p)
		if uses == nil {
			continue
		}
		if guards = append(guards, p); !tenant.HasPlan(next.Tenants.Plans, p.Name) && after.MayGivePlan(p.Name) {
			changes = append(changes, fmt.Sprintf("plan %s is removed, so its tenants lose its %s", p.Name, strings.Join(uses, " and ")))
		}
	}
	if name, plan := before.UnguardedTenant(after, guards, next.Tenants.Plans); name != "" {
		changes = append(changes, fmt.Sprintf("tenant %s leaves a plan that guards or places it, and tenants.plans has no %s", name, plan))
	}
	return changes
}

// AwaitedPlans returns the plans that guard or place tenants and that only next has, if the directory can be ahead of old.
// The store has its plans from a peer's configuration. Other directories can have had a name for long, so only a rename counts there.
func AwaitedPlans(old, next *config.Config) []string {
	onlyIn := func(c, other *config.Config) (names []string) {
		for _, p := range c.Tenants.Plans {
			if !tenant.HasPlan(other.Tenants.Plans, p.Name) && usesOfPlan(c, &p) != nil {
				names = append(names, p.Name)
			}
		}
		return names
	}
	if d := old.Tenants.Directory; d.Store || (d.SQL != nil || d.HTTP != nil) && onlyIn(old, next) != nil {
		return onlyIn(next, old)
	}
	return nil
}

// Guards returns the plans that keep clients out, or tenants at their sites.
func Guards(c *config.Config) []tenant.Plan {
	return slices.DeleteFunc(slices.Clone(c.Tenants.Plans), func(p tenant.Plan) bool {
		return !keepsOut(&p) && !isBound(c, &p) && !c.GuardsDomainOf(p.Name) && !hasRule(c, &p, (*filter.Rule).IgnoresCase)
	})
}

func hasRule(c *config.Config, p *tenant.Plan, counts func(*filter.Rule) bool) bool {
	for i := range c.Clusters {
		filters, _ := c.AccessOf(c.Clusters[i].Key)
		if slices.ContainsFunc(filters.Rules, func(r filter.Rule) bool { return slices.Contains(r.Match.Plans, p.Name) && counts(&r) }) {
			return true
		}
	}
	return false
}

func isBound(c *config.Config, p *tenant.Plan) bool {
	return slices.ContainsFunc(c.Tenants.Residency, func(r tenant.Residency) bool { return slices.Contains(r.Plans, p.Name) })
}

// usesOfPlan returns what a plan decides of who reaches its tenants, and where they are served.
func usesOfPlan(c *config.Config, p *tenant.Plan) (uses []string) {
	if keepsOut(p) {
		uses = append(uses, "allow_from")
	}
	if isBound(c, p) {
		uses = append(uses, "residency")
	}
	if slices.ContainsFunc(c.Clusters, func(cl balancer.ClusterConfig) bool { return slices.Contains(cl.Plans, p.Name) }) {
		uses = append(uses, "domain")
	}
	if hasRule(c, p, func(*filter.Rule) bool { return true }) {
		uses = append(uses, "rules")
	}
	return uses
}

// RenamedTenants returns the first tenant that has kept its ID under another name, while a plan, a residency, a domain or a guard of
// next lists only the former one. before and after are tenants files, and can be nil.
func RenamedTenants(next *config.Config, before, after *tenant.List) (changes []string) {
	type listing struct {
		where, name string
		all         []string
	}
	lost := map[tenant.ID][]listing{}
	look := func(where string, names []string) {
		for _, name := range names {
			was, outcome := before.Lookup([]byte(name), 0)
			if is, _ := after.Lookup([]byte(name), 0); outcome != tenant.Unknown && is.ID != was.ID {
				lost[was.ID] = append(lost[was.ID], listing{where, name, names})
			}
		}
	}
	for i := range next.Tenants.Plans {
		look("plan "+next.Tenants.Plans[i].Name, next.Tenants.Plans[i].Tenants)
	}
	for _, r := range next.Tenants.Residency {
		look("tenants.residency", r.Tenants)
	}
	for i := range next.Clusters {
		look("domain "+next.Clusters[i].Key.Domain, next.Clusters[i].Tenants)
	}
	guards, guarded := next.GuardedNames(), map[tenant.ID]string{}
	for name := range guards {
		if was, outcome := before.Lookup([]byte(name), 0); outcome != tenant.Unknown {
			guarded[was.ID] = name
		}
	}
	if guards[config.AnyName] != nil && before != nil && before != after {
		before.Each(func(name []byte, was tenant.Facts) bool {
			if is, _ := after.Lookup(name, 0); is.ID != was.ID {
				guarded[was.ID] = string(name)
			}
			return true
		})
	}
	if len(lost)+len(guarded) == 0 || after == nil {
		return nil
	}
	after.Each(func(name []byte, f tenant.Facts) bool {
		endsAccess := func(old string) bool { // that must not wait
			was, _ := before.Lookup([]byte(old), 0)
			return f.Inactive && !was.Inactive
		}
		if old := guarded[f.ID]; old != "" && old != string(name) && !endsAccess(old) {
			if service := guards.LostBy(old, string(name)); service != "" {
				changes = append(changes, fmt.Sprintf("tenant %s is renamed to %s, and so loses its guard in service %s", old, name, service))
			}
		}
		for _, l := range lost[f.ID] {
			if !endsAccess(l.name) && !slices.Contains(l.all, string(name)) {
				changes = append(changes, fmt.Sprintf("tenant %s is renamed to %s, which %s does not list", l.name, name, l.where))
			}
		}
		return true
	})
	slices.Sort(changes)
	return changes[:min(len(changes), 1)]
}

// RenamedFields returns the fields of an HTTP directory that next calls differently. A wrong name is an error with a file or a
// database, but a response may leave out each of these.
func RenamedFields(old, next *config.Config) (changes []string) {
	if old.Tenants.Directory.HTTP == nil || next.Tenants.Directory.HTTP == nil {
		return nil
	}
	were, are := &old.Tenants.Directory.Columns, &next.Tenants.Directory.Columns
	for _, f := range []struct{ key, was, is, lost string }{
		{"domain_column", were.Domain, are.Domain, "domain"},
		{"state_column", were.State, are.State, "state"},
		{"settings_column", were.Settings, are.Settings, "own allow_from, limits and quotas"},
	} {
		if f.was != "" && f.is != "" && !strings.EqualFold(f.was, f.is) {
			changes = append(changes, fmt.Sprintf("%s changes from %q to %q, so tenants lose their %s unless the directory sends that field", f.key, f.was, f.is, f.lost))
		}
	}
	return changes
}
