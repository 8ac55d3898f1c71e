package config

import (
	"slices"
	"strings"

	"jetway/tenant"
)

// GuardedNames has the rules that keep clients out and have a tenant in their path or Host, by its name. They do not follow a rename.
type GuardedNames map[string][]nameGuard

type nameGuard struct {
	service    string
	host, path string // with {tenant} in place of the name
	isFolder   bool
}

// GuardedNames returns those of all services.
func (c *Config) GuardedNames() GuardedNames {
	all := GuardedNames{}
	for i := range c.Clusters {
		service, identify := c.Clusters[i].Service, c.Tenants.Identify
		if own := c.Tenants.Services[service]; own != nil {
			identify = own
		}
		rules := c.filters[c.Clusters[i].Key].Rules
		for k := range rules {
			for j := 0; j < len(identify) && rules[k].IgnoresCase(); j++ {
				m := &rules[k].Match
				host, _, _ := strings.Cut(strings.ToLower(m.Headers["host"]), ":")
				g := nameGuard{service, host, strings.ToLower(m.Path+m.Folder()) + m.Regex, m.Path+m.Regex == ""}
				if name := g.cutName(&identify[j]); tenant.ValidName(name) && !slices.Contains(all[name], g) {
					all[name] = append(all[name], g)
				}
			}
		}
	}
	return all
}

// cutName takes out what stands for {tenant}; empty: nothing does.
func (g *nameGuard) cutName(r *tenant.Rule) (name string) {
	const mark = "{tenant}"
	if before, after, has := strings.Cut(strings.ToLower(r.Host), mark); has {
		if rest, begins := strings.CutPrefix(g.host, before); begins && strings.HasSuffix(rest, after) {
			name, g.host = strings.TrimSuffix(rest, after), r.Host
		}
	} else if before, _, has := strings.Cut(strings.ToLower(r.Path), mark); has {
		before, isAnywhere := strings.CutPrefix(before, "**")
		if skipped, rest, _ := strings.Cut(g.path, before); isAnywhere || skipped == "" {
			name, _, _ = strings.Cut(rest, "/")
			g.path = skipped + before + mark + rest[len(name):]
		}
	}
	return name
}

// LostBy returns a service in which a rename leaves a guarded path without any guard; empty: there is none.
func (all GuardedNames) LostBy(old, next string) (service string) {
	for _, was := range all[old] {
		if !slices.ContainsFunc(all[next], was.isCoveredBy) {
			return was.service
		}
	}
	return ""
}

func (g nameGuard) isCoveredBy(other nameGuard) bool {
	return g.service == other.service && (other.host == "" || other.host == g.host) &&
		(!g.isFolder && other.path == g.path || other.isFolder && (other.path == "" || strings.HasPrefix(g.path+"/", other.path+"/")))
}
