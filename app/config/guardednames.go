package config

import (
	"strings"

	"jetway/tenant"
)

// GuardedNames counts, by service and name, the rules that keep clients out and have a tenant in their path or Host. These rules do not
// follow a rename.
func (c *Config) GuardedNames() map[string]map[string]int {
	all := map[string]map[string]int{}
	for i := range c.Clusters {
		service, identify := c.Clusters[i].Service, c.Tenants.Identify
		if own := c.Tenants.Services[service]; own != nil {
			identify = own
		}
		rules := c.filters[c.Clusters[i].Key].Rules
		for k := range rules {
			for j := 0; j < len(identify) && rules[k].IgnoresCase(); j++ {
				m := &rules[k].Match
				if name, ok := tenant.CleanName(nameBy(&identify[j], m.Headers["host"], m.Path+m.Folder())); ok {
					if all[service] == nil {
						all[service] = map[string]int{}
					}
					all[service][name]++
				}
			}
		}
	}
	return all
}

// nameBy returns what stands for {tenant} in a host or path; empty: nothing does.
func nameBy(r *tenant.Rule, host, path string) string {
	if before, after, has := strings.Cut(strings.ToLower(r.Host), "{tenant}"); has {
		host, _, _ = strings.Cut(strings.ToLower(host), ":")
		if rest, begins := strings.CutPrefix(host, before); begins && strings.HasSuffix(rest, after) {
			return strings.TrimSuffix(rest, after)
		}
	} else if before, _, has := strings.Cut(strings.ToLower(r.Path), "{tenant}"); has {
		before, isAnywhere := strings.CutPrefix(before, "**")
		if skipped, rest, _ := strings.Cut(strings.ToLower(path), before); isAnywhere || skipped == "" {
			name, _, _ := strings.Cut(rest, "/")
			return name
		}
	}
	return ""
}
