package config

import (
	"slices"
	"strings"

	"jetway/proxy/filter"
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
		service := c.Clusters[i].Service
		identify := c.identifyIn(service)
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

func (c *Config) identifyIn(service string) []tenant.Rule {
	if own := c.Tenants.Services[service]; own != nil {
		return own
	}
	return c.Tenants.Identify
}

// checkLoginByHost warns of a login for the Host of one tenant. It cannot simply count for own hosts, because these can be
// meant to be public.
func (d *decoder) checkLoginByHost(c *Config, r *filter.Rule, service string) {
	if r.Filters.Logins() == nil && !r.Restricted || c.Tenants.Directory.Kind() == "none" {
		return
	}
	for _, identify := range c.identifyIn(service) {
		g := nameGuard{host: strings.ToLower(r.Match.Headers["host"])}
		if name := g.cutName(&identify); tenant.ValidName(name) {
			d.warn(d.at(r), "the rule guards only this Host, so tenant "+name+" is open at any own host that it gets", "a rule for a plan that lists the tenant, or a service for this host")
			return
		}
	}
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
