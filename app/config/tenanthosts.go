package config

import (
	"fmt"
	"slices"
	"strings"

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
	if !f.HasHosts {
		return nil
	}
	rulesAt := c.rulesByHost()
	for i := range f.Entries {
		hosts, _ := tenant.ParseOwnHosts(f.Entries[i].Name, f.Entries[i].Hosts) // the list has checked them
		for _, h := range hosts {
			if other := otherTenantAt(&h, rulesAt); other != "" {
				return []Problem{{File: c.tenantsFile, Line: int(f.lines[i]), Expected: "a target with the name " + quote(h.Tenant),
					Message: fmt.Sprintf("the target of host %s names the tenant %s, so its requests get 400", quote(h.Host), quote(other))}}
			}
		}
	}
	return nil
}

// serviceAt is a service, and the path of one of its host patterns.
type serviceAt struct{ service, path string }

// rulesByHost returns those of each service at a name in the host patterns.
func (c *Config) rulesByHost() map[string]map[serviceAt]*tenant.Identifier {
	all := map[string]map[serviceAt]*tenant.Identifier{}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		rules, err := tenant.NewIdentifier(c.identifyIn(cl.Service))
		for j := 0; err == nil && j < len(cl.Hosts); j++ {
			name, path, _ := strings.Cut(cl.Hosts[j], "/")
			if all[name] == nil {
				all[name] = map[serviceAt]*tenant.Identifier{}
			}
			all[name][serviceAt{cl.Service, strings.TrimSuffix("/"+path, "/") + "/"}] = rules
		}
	}
	return all
}

// otherTenantAt returns the tenant that all services at the target of a host find in place of its owner; empty: there is none.
func otherTenantAt(h *tenant.OwnHost, rulesAt map[string]map[serviceAt]*tenant.Identifier) (other string) {
	for _, name := range slices.Insert(widerNames(h.Target), 0, h.Target) {
		for at, rules := range rulesAt[name] {
			if !strings.HasPrefix(h.Path+"/", at.path) {
				continue
			}
			names := rules.AllNames(&tenant.Request{Host: []byte(h.Target), Path: []byte(h.Path + "/")})
			if len(names) == 0 || names[0] == h.Tenant {
				return ""
			}
			other = max(other, names[0])
		}
		if other != "" {
			break
		}
	}
	return other
}
