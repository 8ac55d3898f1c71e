package config

import (
	"fmt"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/tenant"
)

// warnOfTenantHosts warns of hosts such as git.example.com beside *.example.com, which tenants.identify takes for those of
// tenants. All their requests would be refused, or count for a tenant that happens to have this name.
func (d *decoder) warnOfTenantHosts(c *Config, clusters []clusterAt) {
	rules, err := tenant.NewIdentifier(c.Tenants.Identify)
	if err != nil || d.at(&c.Tenants.Directory) == nil {
		return
	}
	wildcards, listed := map[string]bool{}, map[string]bool{c.Tenants.Super: true}
	for _, p := range c.Tenants.Plans {
		for _, name := range p.Tenants {
			listed[name] = true
		}
	}
	for i := range clusters {
		for _, name := range clusters[i].Tenants {
			listed[name] = true
		}
		for _, pattern := range clusters[i].Hosts {
			host, _, _ := strings.Cut(pattern, "/")
			wildcards[host] = clusters[i].HasDomain() || wildcards[host]
		}
	}
	for i := range clusters {
		cl := &clusters[i]
		if _, hasOwnRules := c.Tenants.Services[cl.Service]; hasOwnRules || !cl.HasDomain() || len(cl.TenantRanges.IDRanges()) > 0 {
			continue
		}
		for j, pattern := range cl.Hosts {
			host, _, _ := strings.Cut(pattern, "/")
			_, parent, _ := strings.Cut(host, ".")
			names := rules.AllNames(&tenant.Request{Host: []byte(host)})
			if at := d.at(&cl.Hosts[j]); at != nil && wildcards["*."+parent] && len(names) > 0 && !slices.ContainsFunc(names, func(n string) bool { return listed[n] }) {
				d.warn(at, tenantHostText(host, names[0], c.Tenants.RefuseUnknown), `"identify: []" in a service for this host; if it is the tenant's, repeat the rule there`)
			}
		}
	}
}

func tenantHostText(host, name string, refuseUnknown bool) string {
	text := fmt.Sprintf("tenants.identify finds the tenant %s in host %s, so all requests count for that tenant", quote(name), quote(host))
	if refuseUnknown {
		text += ", or get 403 if there is none"
	}
	return text
}

// strayOwnHosts warns of the first own host whose target names another tenant, as after a rename. All its requests get 400.
func (c *Config) strayOwnHosts(f *TenantsFile) []Problem {
	rules, err := tenant.NewIdentifier(c.Tenants.Identify)
	if err != nil || !f.HasHosts {
		return nil
	}
	hasOwnRules := func(target string) bool {
		return slices.ContainsFunc(c.Clusters, func(cl balancer.ClusterConfig) bool {
			_, has := c.Tenants.Services[cl.Service]
			return has && slices.ContainsFunc(cl.Hosts, func(pattern string) bool {
				host, _, _ := strings.Cut(pattern, "/")
				return host == target || slices.Contains(widerNames(target), host)
			})
		})
	}
	for i := range f.Entries {
		hosts, _ := tenant.ParseOwnHosts(f.Entries[i].Name, f.Entries[i].Hosts) // the list has checked them
		for _, h := range hosts {
			names := rules.AllNames(&tenant.Request{Host: []byte(h.Target), Path: []byte(h.Path + "/")})
			if len(names) > 0 && !slices.Contains(names, h.Tenant) && !hasOwnRules(h.Target) {
				return []Problem{{File: c.tenantsFile, Line: int(f.lines[i]), Expected: "a target with the name " + quote(h.Tenant),
					Message: fmt.Sprintf("the target of host %s names the tenant %s, so its requests get 400", quote(h.Host), quote(names[0]))}}
			}
		}
	}
	return nil
}
