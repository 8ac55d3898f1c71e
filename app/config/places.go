package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/internal/sheet"
	"jetway/internal/value"
	"jetway/tenant"
)

// domainLists are the tenants that a domain names.
type domainLists struct {
	// tenants of this domain by name, see [placement](placement.md); with this key or plans, tenant_range is `none` by default
	Tenants []string `key:"tenants" is:"tenant name"`
	// all tenants with one of these plans, unless something else places them
	Plans []string `key:"plans" is:"name"`
}

// checkDomainLists checks the lists of a domain. If it has one, it does not get all other tenants by default.
func (d *decoder) checkDomainLists(c *Config, domain *domain) {
	l := &domain.Lists
	if d.at(&l.Tenants) == nil && d.at(&l.Plans) == nil {
		return
	}
	d.checkPlanNames(c, l.Plans)
	if d.at(&domain.TenantRanges) != nil {
		return
	}
	domain.TenantRanges = tenant.Ranges{}
	for i := range domain.SubDomains {
		if sub := &domain.SubDomains[i]; d.at(&sub.TenantRanges) == nil {
			sub.TenantRanges = tenant.Ranges{}
		}
	}
}

func (d *decoder) checkPlanNames(c *Config, names []string) {
	var known []string
	for _, p := range c.Tenants.Plans {
		known = append(known, p.Name)
	}
	for i, name := range names {
		if !slices.Contains(known, name) {
			d.problem(d.at(&names[i]), "no plan is called "+quote(name), similarOr(name, known, "a plan of tenants.plans; it can be empty, such as "+name+": {}"))
		}
	}
}

// similarOr returns what was expected in place of a name that is not known.
func similarOr(name string, known []string, otherwise string) string {
	if near := value.Nearest(name, known); near != "" {
		return quote(near)
	}
	return otherwise
}

// checkListsOfHost rejects a tenant or a plan that two domains of one host pattern list.
func (d *decoder) checkListsOfHost(clusters []*clusterAt) {
	first := map[[2]string]string{}
	for _, c := range clusters {
		for kind, names := range map[string][]string{"tenant": c.Tenants, "plan": c.Plans} {
			for i, name := range names {
				key := [2]string{kind, name}
				if other := first[key]; other != "" && other != c.Key.Domain {
					d.problem(d.at(&names[i]), fmt.Sprintf("%s %s is in the domains %s and %s", kind, quote(name), quote(other), quote(c.Key.Domain)), "each "+kind+" in one domain per host")
				}
				first[key] = c.Key.Domain
			}
		}
	}
}

// HasIDRanges reports whether a tenant_range has numbers.
func (c *Config) HasIDRanges() bool {
	return slices.ContainsFunc(c.Clusters, func(cl balancer.ClusterConfig) bool { return len(cl.TenantRanges.IDRanges()) > 0 })
}

// checkPlaces checks and completes what places tenants, when the clusters are known.
func (d *decoder) checkPlaces(c *Config) {
	t, columns := &c.Tenants, &c.Tenants.Directory.Columns
	hasLists := slices.ContainsFunc(c.Clusters, func(cl balancer.ClusterConfig) bool { return len(cl.Tenants)+len(cl.Plans) > 0 })
	t.PlacesByName, t.DirectoryPlaces = hasLists || len(t.Residency) > 0, columns.Domain != "" || t.Directory.Store
	// A lost ID must not take a tenant out of its range unnoticed.
	columns.IDCellOptional = hasLists || t.DirectoryPlaces
	columns.IDColumnOptional = columns.IDCellOptional || !c.HasIDRanges()
	for _, name := range []*string{&columns.Domain, &columns.State, &columns.Settings} {
		switch sql := t.Directory.SQL; {
		case *name == "":
		case slices.Contains([]string{"name", "id", "active", "plan", "hosts"}, strings.ToLower(*name)), name == &columns.State && strings.EqualFold(*name, columns.Domain),
			name == &columns.Settings && (strings.EqualFold(*name, columns.Domain) || strings.EqualFold(*name, columns.State)):
			d.problem(d.at(name), "the column "+quote(*name)+" already has a meaning", "a column of its own")
		case sql != nil && sql.Query == "":
			d.problem(d.at(name), "the default query has no column "+quote(*name), "a query that returns it")
		}
	}
	d.checkTerms(c)
	if identify := d.at(&t.Identify); identify != nil && d.at(&t.Directory) == nil && !t.RefuseUnknown && !t.PlacesByName {
		d.warn(identify, "no tenant can be known, because there is no tenant directory", "tenants.directory")
	}
	d.checkResidency(c)
}

// checkResidency checks that each tenant and plan has one list of sites, and that these exist.
func (d *decoder) checkResidency(c *Config) {
	var sites []string
	for _, s := range c.Proxy.Sites {
		sites = append(sites, s.Name)
	}
	first := map[[2]string]*yaml.Node{}
	for i := range c.Tenants.Residency {
		r := &c.Tenants.Residency[i]
		if len(r.Tenants)+len(r.Plans) == 0 {
			d.problem(d.at(r), "this binds nobody", "tenants or plans")
		}
		for i, name := range r.Sites {
			if !slices.Contains(sites, name) {
				d.problem(d.at(&r.Sites[i]), "site "+quote(name)+" is not in loadbalancer.sites", similarOr(name, sites, "one of loadbalancer.sites, see docs/failover.md#sites"))
			}
		}
		d.checkPlanNames(c, r.Plans)
		for kind, names := range map[string][]string{"tenant": r.Tenants, "plan": r.Plans} {
			for i, name := range names {
				if at := first[[2]string{kind, name}]; at != nil {
					d.problem(d.at(&names[i]), fmt.Sprintf("%s %s is already bound in line %d", kind, quote(name), at.Line), "one list of sites for each "+kind)
				}
				first[[2]string{kind, name}] = d.at(&names[i])
			}
		}
	}
}

// domainNames returns the names of all domains.
func (c *Config) domainNames() map[string]bool {
	all := map[string]bool{}
	for i := range c.Clusters {
		if c.Clusters[i].HasDomain() {
			all[c.Clusters[i].Key.Domain] = true
		}
	}
	return all
}

// checkFilePlaces returns an error if a tenants file lacks a column that the configuration names, and else warns of
// domains and tenants that only one of the two has.
func (c *Config) checkFilePlaces(path string, f *TenantsFile) (warnings []Problem, err error) {
	columns := &c.Tenants.Directory.Columns
	for name, has := range map[string]bool{columns.Domain: f.HasDomains, columns.State: f.HasStates, columns.Settings: f.HasSettings} {
		if name != "" && !has && len(f.Entries) > 0 && IsTable(path) {
			return nil, Problems{{File: path, Line: 1, Message: "the file has no column " + quote(name), Expected: "a header with the columns that domain_column, state_column and settings_column name"}}
		}
	}
	const shownMax = 10
	domains, seen := c.domainNames(), map[string]bool{"": true}
	for i := 0; i < len(f.Entries) && len(warnings) < shownMax; i++ {
		e := &f.Entries[i]
		if seen[e.Domain] {
			continue
		}
		seen[e.Domain] = true
		for name := range strings.FieldsSeq(e.Domain) {
			if !domains[name] {
				what := fmt.Sprintf("no domain is called %s, so tenant %s and all others in it get 503", quote(name), quote(e.Name))
				warnings = append(warnings, problemInLine(path, &sheet.LineError{Line: int(f.lines[i]), Err: problem.New(what, similarOr(name, slices.Sorted(maps.Keys(domains)), "a domain of a service"))}))
			}
		}
	}
	return slices.Concat(warnings, c.missingTenants(path, f), c.unknownQuotaServices(path, f), c.unknownOwnAmounts(path, f)), nil
}

// missingTenants warns of the first tenants that the configuration lists, but the tenants file does not have.
func (c *Config) missingTenants(path string, f *TenantsFile) (warnings []Problem) {
	const shownMax, comparisonsMax = 20, 200_000 // each reload pays for the suggestions
	var known []string
	seen := map[string]bool{}
	missing := func(where string, names []string) {
		for _, name := range names {
			if _, outcome := f.List.Lookup([]byte(name), 0); outcome != tenant.Unknown || strings.EqualFold(name, cmp.Or(c.Tenants.Super, tenant.WSO2Super)) || seen[where+name] || len(warnings) == shownMax {
				continue
			}
			want := "the same name in both"
			if known == nil {
				known = tenant.Names(f.Entries)
			}
			if len(warnings)*len(known) < comparisonsMax {
				want = similarOr(name, known, want)
			}
			seen[where+name] = true
			warnings = append(warnings, Problem{File: path, Line: 1, Message: where + " lists the tenant " + quote(name) + ", which is not in this file", Expected: want})
		}
	}
	for i := range c.Clusters {
		missing("domain "+c.Clusters[i].Key.Domain, c.Clusters[i].Tenants)
	}
	for _, r := range c.Tenants.Residency {
		missing("tenants.residency", r.Tenants)
	}
	for i := range c.Tenants.Plans {
		missing("plan "+c.Tenants.Plans[i].Name, c.Tenants.Plans[i].Tenants)
	}
	return warnings
}

// takePlace removes the keys for domain and state from a tenant of a YAML file, and returns their values.
func (d *decoder) takePlace(n *yaml.Node, columns *tenant.Columns) (domain string, state tenant.State) {
	take := func(name string) *yaml.Node {
		value := valueOf(n, name)
		if name == "" || value == nil {
			return nil
		}
		if remove(n, name); value.Kind != yaml.ScalarNode {
			d.problem(value, "found "+kindName(value)+" as the value of "+quote(name), "a text")
		}
		if value.Tag == "!!null" {
			return nil
		}
		return value
	}
	if value := take(columns.Domain); value != nil {
		domain = strings.TrimSpace(value.Value)
	}
	if value := take(columns.State); value != nil {
		var err error
		if state, err = tenant.ParseState(value.Value); err != nil {
			d.problem(value, problem.Of(err).What, problem.Of(err).Want)
		}
	}
	return domain, state
}
