package diff

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/tenant"
)

// compareStatesAndSites adds a remark for each group of tenants that get another state, lose their plan, or are bound to other sites.
func (d *Changes) compareStatesAndSites(before, after *Side, names []string) {
	groups := map[string][]string{}
	for _, name := range names {
		was, is := before.table.Tenants().Peek(name), after.table.Tenants().Peek(name)
		if was.State != is.State && is.Outcome == tenant.Known {
			what := fmt.Sprintf("the directory changes the state from %s to %s", was.State, is.State)
			groups[what] = append(groups[what], name)
		}
		if plan := before.table.Tenants().Plan(&was); plan != nil && is.Outcome == tenant.Known && after.table.Tenants().Plan(&is) == nil &&
			after.table.Tenants().PlanNamed(plan.Name) == nil {
			what := fmt.Sprintf("plan %s is removed, so they get the limits of the service, and none of its quotas", plan.Name)
			groups[what] = append(groups[what], name)
		}
		if old, next := before.table.Tenants().Sites(&was), after.table.Tenants().Sites(&is); !slices.Equal(old, next) {
			what := fmt.Sprintf("tenants.residency changes from %s to %s", sitesText(old), sitesText(next))
			groups[what] = append(groups[what], name)
		}
	}
	for _, what := range slices.Sorted(maps.Keys(groups)) {
		who := "tenant " + groups[what][0]
		if n := len(groups[what]); n > 1 {
			who = fmt.Sprintf("%d tenants, such as %s", n, groups[what][0])
		}
		d.Remarks = append(d.Remarks, who+": "+what)
	}
}

func sitesText(sites []string) string {
	if sites == nil {
		return "all sites"
	}
	return strings.Join(sites, " and ")
}
