package daemon

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/app/config/diff"
	"jetway/balancer"
	"jetway/tenant"
)

// largeChange is the error for a valid configuration that an operator must
// apply. It says what the configuration changes.
type largeChange string

func (c largeChange) Error() string { return string(c) }

// checkLargeChange returns a largeChange if next removes a domain, changes who
// must be signed, takes many hosts or tenants away from where they are served, loses the value of a variable or a
// plan that guards or places tenants, takes an own host, renames a tenant that it lists or a field of the directory, or changes tenants by one of tenant.Gaps.
// The file may be half-written: it can be valid although its end is missing.
func checkLargeChange(old, next *config.Config, oldTenants, nextTenants *tenantDirectory) error {
	changes := append(diff.DomainChanges(old, next), diff.RenamedFields(old, next)...)
	if loss := lostVariables(old, next); loss != "" {
		changes = append(changes, loss)
	}
	if d := next.Tenants.Directory; nextTenants.list != nil || d.Store && !nextTenants.hasMovedOn || d.SQL != nil || d.HTTP != nil {
		changes = append(changes, diff.LostPlans(old, next, oldTenants.list, nextTenants.list)...)
	}
	changes = slices.Concat(changes, doubtsOfFile(next, oldTenants, nextTenants), takenOwnHosts(old, next, oldTenants, nextTenants))
	names, known, err := cachedTenants(oldTenants.directory(), true)
	if err != nil {
		return err
	}
	lists := [2]*tenant.List{oldTenants.list, nextTenants.list}
	if oldTenants.list == nil || nextTenants.list == nil { // not from files: use the same IDs for both
		lists = [2]*tenant.List{known, known}
		if old.Tenants.DirectoryPlaces && !next.Tenants.DirectoryPlaces {
			if _, lists[1], err = cachedTenants(oldTenants.directory(), false); err != nil {
				return err
			}
		}
	}
	before, err := diff.NewSide(old, lists[0])
	if err != nil {
		return err
	}
	after, err := diff.NewSide(next, lists[1])
	if err != nil {
		return err
	}
	changes = append(changes, diff.LargeMoves(before, after, names)...)
	if len(changes) == 0 {
		return nil
	}
	return largeChange(strings.Join(changes, "; "))
}

// doubtsOfFile returns the large changes of a tenants file that can open a tenant, and are seldom meant.
func doubtsOfFile(next *config.Config, oldTenants, nextTenants *tenantDirectory) []string {
	changes := diff.RenamedTenants(next, oldTenants.list, nextTenants.list)
	for _, lost := range oldTenants.list.LostColumns(nextTenants.list, next.Tenants.Plans) {
		changes = append(changes, fmt.Sprintf("the tenants file has lost its column %q, which restricts %d of %d tenants, such as %q", lost.Name, lost.Tenants, oldTenants.list.Len(), lost.First))
	}
	if name := oldTenants.list.CutTenant(nextTenants.list); name != "" {
		changes = append(changes, fmt.Sprintf("tenant %s changes in the last line of the tenants file, which has no line end and may be cut off", name))
	}
	if name := oldTenants.list.ReturningTenant(nextTenants.list, nextTenants.deletedAt); name != "" {
		changes = append(changes, fmt.Sprintf("tenant %s gets the ID of the deleted one that had this name, so the tenants file may be an older copy", name))
	}
	return changes
}

// checkAppliedTenants refuses an apply of the very tenants file that waits because it can open a tenant. With peers an apply
// follows each edit, so it does not show that anybody has seen the reason. text is empty if the apply has no tenants file.
func (t *tenantComponent) checkAppliedTenants(c *change, text string) error {
	now := t.current()
	if c.old.ApplyLargeChanges || now.list == nil || c.directory == nil || c.directory.list == nil {
		return nil
	}
	doubts := doubtsOfFile(c.next, now, c.directory)
	if name, plan := now.list.UnguardedTenant(c.directory.list, diff.Guards(c.old), c.next.Tenants.Plans); name != "" {
		doubts = append(doubts, fmt.Sprintf("the plan of %s is renamed to %s, which tenants.plans lacks, so %v", name, plan, errOpensTenants))
	}
	if len(doubts) == 0 {
		return nil
	}
	waits := c.directory.cfg.TenantsFile == now.cfg.TenantsFile
	if text != "" {
		there, _ := os.ReadFile(now.cfg.TenantsFile) // one that cannot be read does not wait
		waits = string(there) == text
	}
	if !waits {
		return nil
	}
	return fmt.Errorf("the tenants file waits, because %s; correct it, or if you want that, first run jetway reload there", strings.Join(doubts, "; "))
}

// halfRenames returns the tenants and guarding plans that a prepared change renames in only one of the two files.
func (t *tenantComponent) halfRenames(c *change) []string {
	now := t.current()
	if c.old.ApplyLargeChanges || now.list == nil || c.directory == nil || c.directory.list == nil {
		return nil
	}
	next, guards := c.directory.list, diff.Guards(c.old)
	list := diff.RenamedTenants(c.next, now.list, next)
	if name, plan := now.list.UnguardedTenant(next, guards, c.next.Tenants.Plans); name != "" {
		list = append(list, fmt.Sprintf("tenant %s leaves a plan that guards it, and tenants.plans has no %s", name, plan))
	}
	for _, p := range guards {
		if !tenant.HasPlan(c.next.Tenants.Plans, p.Name) && next.MayGivePlan(p.Name) {
			list = append(list, fmt.Sprintf("plan %s guards tenants that still have it, but tenants.plans lacks it", p.Name))
		}
	}
	return list
}

// allLosses returns what a prepared change takes from clients or members: why it is large, and its other losses.
func (t *tenantComponent) allLosses(c *change) ([]string, error) {
	if c.directory == nil {
		return nil, nil
	}
	err := checkLargeChange(c.old, c.next, t.current(), c.directory)
	large, ok := errors.AsType[largeChange](err)
	if !ok {
		return c.losses, err
	}
	others := slices.DeleteFunc(slices.Clone(c.losses), func(loss string) bool { return strings.Contains(string(large), loss) })
	return slices.Insert(others, 0, string(large)), nil
}

func takenOwnHosts(old, next *config.Config, oldTenants, nextTenants *tenantDirectory) []string {
	if oldTenants.hostCache != nil && nextTenants.hostCache != nil { // a changed directory has cached nothing yet
		nextTenants = oldTenants
	}
	return diff.TakenOwnHosts(old, next, nextTenants.knownHosts)
}

// checkWaitingFile is checkLargeChange, if the change of the tenants file is large by itself. A large change of the
// configuration alone passes, because it can include keys that only a new process can apply.
func (t *tenantComponent) checkWaitingFile(c *change) error {
	now := t.current()
	if c.old.ApplyLargeChanges || now.list == nil || c.directory.list == nil || checkLargeChange(c.next, c.next, now, c.directory) == nil {
		return nil
	}
	return checkLargeChange(c.old, c.next, now, c.directory)
}

// lostVariables says which variables lose their values; empty: none does.
func lostVariables(old, next *config.Config) string {
	names := old.LostVariables(next)
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("%q has lost the value of %s", config.VariablesFile(old.File), strings.Join(names, ", "))
}

// checkAppliedVariables keeps "jetway apply" from taking defaults. Its operator has checked the files that it sends, but not
// the file "environment" of each load balancer.
func checkAppliedVariables(old, next *config.Config) error {
	if loss := lostVariables(old, next); loss != "" && !old.ApplyLargeChanges {
		return fmt.Errorf("%s; restore that value, or else run jetway reload on that load balancer", loss)
	}
	return nil
}

// storedLosses says which domains, plans, quotas and hosts a prepared change takes from the tenants in the store, which own hosts from any,
// and how many tenants another file lacks.
func (t *tenantComponent) storedLosses(c *change) []string {
	ownHosts := takenOwnHosts(c.old, c.next, t.current(), c.directory)
	if c.directory.live == nil {
		return append(ownHosts, missingInOtherFile(t.current(), c.directory)...)
	}
	return slices.Concat(t.lossesBetween(c.old, c.next, storedUse{}), t.takenHosts(c.old, c.next), ownHosts)
}

// missingInOtherFile is for a change of the file's name, to which max_shrink does not apply.
func missingInOtherFile(now, next *tenantDirectory) []string {
	if now.list == nil || next.list == nil || now.cfg.TenantsFile == next.cfg.TenantsFile {
		return nil
	}
	if lost := now.list.CountMissingIn(next.list); lost > 0 {
		return []string{fmt.Sprintf("the new tenants file %q lacks %d of the %d tenants in %q", next.cfg.TenantsFile, lost, now.list.Len(), now.cfg.TenantsFile)}
	}
	return nil
}

// takenHosts says which hosts a change takes from a wildcard, and gives to another service or the admin API, although a stored tenant has their name.
func (t *tenantComponent) takenHosts(old, next *config.Config) (list []string) {
	serviceOf := map[string]string{}
	for _, c := range old.Clusters {
		for _, host := range c.Hosts {
			serviceOf[host] = c.Service
		}
	}
	look := func(host, service, to string) {
		name, parent, _ := strings.Cut(host, ".")
		parent, _, _ = strings.Cut(parent, "/")
		if was := serviceOf["*."+parent]; was != "" && was != service && serviceOf[host]+serviceOf[name+"."+parent] == "" && t.stored.Named(name).Exists() {
			serviceOf[host] = to
			list = append(list, fmt.Sprintf("%s has the name of a stored tenant, and goes from service %s to %s", host, was, to))
		}
	}
	for _, c := range next.Clusters {
		for _, host := range c.Hosts {
			look(host, c.Service, c.Service)
		}
	}
	if next.Admin.Host != old.Admin.Host {
		look(next.Admin.Host, "", "the admin API")
	}
	return list
}

// storedUse is how many tenants each plan and domain has, if the store is the directory.
type storedUse struct{ plans, domains map[string]int }

func (t *tenantComponent) storedUse() storedUse {
	if t.current().live == nil {
		return storedUse{}
	}
	return storedUse{t.stored.Plans(), t.stored.Domains()}
}

// lossesBetween says what a change takes from stored tenants. earlier is the use when next was last in effect: so many lacked the same then.
func (t *tenantComponent) lossesBetween(old, next *config.Config, earlier storedUse) (list []string) {
	plans, domains := t.stored.Plans(), t.stored.Domains()
	for _, name := range slices.Sorted(maps.Keys(domains)) {
		isIt := func(cluster balancer.ClusterConfig) bool { return cluster.Key.Domain == name }
		if domains[name] > earlier.domains[name] && slices.ContainsFunc(old.Clusters, isIt) && !slices.ContainsFunc(next.Clusters, isIt) {
			list = append(list, fmt.Sprintf("%d stored tenants get 503, because they are placed in %s, unless they have another domain too", domains[name], name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(plans)) {
		if plans[name] > earlier.plans[name] && tenant.HasPlan(old.Tenants.Plans, name) && !tenant.HasPlan(next.Tenants.Plans, name) {
			lost := "limits and quotas"
			if tenant.HasPlan(diff.Guards(old), name) {
				lost = "guards (allow_from, rules, domain or residency), " + lost
			}
			list = append(list, fmt.Sprintf("%d stored tenants lose the %s of plan %s", plans[name], lost, name))
		}
	}
	return append(list, t.lostOwnQuotas(old, next)...)
}

// lostOwnQuotas says how many tenants in the store have a quota for a service or an amount that a change removes.
func (t *tenantComponent) lostOwnQuotas(old, next *config.Config) (list []string) {
	gone := map[tenant.QuotaNeed]bool{}
	for _, name := range old.Proxy.Amounts {
		gone[tenant.QuotaNeed{Name: name, IsAmount: true}] = name != tenant.Cost && !slices.Contains(next.Proxy.Amounts, name)
	}
	for _, cluster := range old.Clusters {
		gone[tenant.QuotaNeed{Name: cluster.Service}] = true
	}
	for _, cluster := range next.Clusters {
		delete(gone, tenant.QuotaNeed{Name: cluster.Service})
	}
	for need, n := range t.stored.QuotaNeeds() {
		if gone[need] {
			list = append(list, fmt.Sprintf("%d stored tenants lose their own quota for %s", n, need))
		}
	}
	slices.Sort(list)
	return list
}

// cachedTenants returns active tenants that the directory knows without a lookup, and
// a list that also has the inactive ones.
func cachedTenants(d tenant.Directory, withPlaces bool) (names []string, list *tenant.List, err error) {
	known, ok := d.(tenant.Inspector)
	if !ok {
		return nil, nil, nil
	}
	var entries []tenant.Entry
	numbers := known.Numbers()
	ids := map[tenant.ID]bool{} // a tenant that was renamed can be cached with both names
	known.Each(func(name []byte, f tenant.Facts) bool {
		if !ids[f.ID] {
			ids[f.ID] = true
			e := tenant.Entry{Name: string(name), TextID: numbers.TextID(f.ID), Inactive: f.Inactive, Plan: numbers.PlanOf(&f)}
			if withPlaces {
				e.Domain = strings.Join(numbers.DomainsOf(&f), " ")
			}
			if !f.ID.IsOfText() {
				e.ID = tenant.ID(f.ID.Public())
			}
			entries = append(entries, e)
			if !f.Inactive {
				names = append(names, string(name))
			}
		}
		return len(names) < diff.SampleSize
	})
	slices.Sort(names)
	list, err = tenant.NewList(entries, new(tenant.PlanNumbers))
	return names, list, err
}
