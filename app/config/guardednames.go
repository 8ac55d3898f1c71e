package config

import (
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/value"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// GuardedNames has the rules and host patterns that keep clients out and have a tenant in their path, host or other conditions, by its name. They do not follow a rename.
type GuardedNames map[string][]nameGuard

// AnyName is the key of the guards whose regular expression decides for which names they are.
const AnyName = "*"

type nameGuard struct {
	service              string
	host, path           string // with {tenant} in place of the name
	isFolder             bool
	headers, query       map[string]string // its conditions
	hostRegex, pathRegex string
	isFor                func(name string) bool    // only under AnyName
	paths                *regexp.Regexp            // all that it guards, if path is only a sample
	only                 string                    // see otherConditions
	isLostAt             func(pattern string) bool // only for a host pattern of a cluster
}

// GuardedNames returns those of all services.
func (c *Config) GuardedNames() GuardedNames {
	all := GuardedNames{}
	for i := range c.Clusters {
		identify := c.identifyIn(c.Clusters[i].Service)
		for _, whole := range c.guardsOf(&c.Clusters[i]) {
			for k := range identify {
				g := whole
				if some := g.byRegex(&identify[k]); some != nil {
					all[AnyName] = append(all[AnyName], some...)
				} else if name := g.cutName(&identify[k]); tenant.ValidName(name) {
					all[name] = append(all[name], g)
				}
			}
		}
	}
	return all
}

// RouteByName describes a rule or a host pattern that chooses servers, and has a tenant in its path or Host; empty: there is none.
func (c *Config) RouteByName(name string) string {
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		hasName := func(host, path string) bool {
			return slices.ContainsFunc(c.identifyIn(cl.Service), func(r tenant.Rule) bool {
				return (&nameGuard{host: host, path: strings.ToLower(path)}).cutName(&r) == name
			})
		}
		for _, r := range c.filters[cl.Key].Rules {
			if (r.Route.Portions() != nil || r.Route.SubDomain != "") && hasName(hostOfRule(&r), r.Match.Path+r.Match.Folder()) {
				return "a rule of service " + cl.Service
			}
		}
		for _, pattern := range cl.Hosts {
			if at := strings.Index(pattern, "/"); at >= 0 && cl.HasDomain() && hasName("", pattern[at:]) {
				return pattern
			}
		}
	}
	return ""
}

// GuardsDomainOf reports whether a domain that lists a plan keeps any clients out.
func (c *Config) GuardsDomainOf(plan string) bool {
	return slices.ContainsFunc(c.Clusters, func(cl balancer.ClusterConfig) bool { return slices.Contains(cl.Plans, plan) && c.guardsOf(&cl) != nil })
}

// guardsOf returns all hosts and paths at which a cluster keeps clients out, with or without a name in them.
func (c *Config) guardsOf(cl *balancer.ClusterConfig) (list []nameGuard) {
	filters := c.filters[cl.Key]
	for i := range filters.Rules {
		if r := &filters.Rules[i]; r.IgnoresCase() {
			m := &r.Match
			list = append(list, nameGuard{service: cl.Service, host: hostOfRule(r), path: strings.ToLower(m.Path+m.Folder()) + m.Regex,
				isFolder: m.Path+m.Regex == "", headers: m.Headers, query: m.Query, hostRegex: m.HeaderRegexes["host"], pathRegex: m.Regex, only: otherConditions(*m)})
		}
	}
	if len(list)+len(GuardKeys(&filters))+len(cl.AllowFrom)+len(cl.Listeners) == 0 {
		return nil
	}
	for _, pattern := range cl.Hosts {
		host, _, _ := strings.Cut(pattern, "/")
		list = append(list, nameGuard{service: cl.Service, host: host, path: strings.ToLower(pattern[len(host):]),
			isLostAt: func(other string) bool { return c.losesGuardBelow(cl, other) }})
	}
	return list
}

// losesGuardBelow is losesGuardAt for an address and all folders below it that have a host pattern.
func (c *Config) losesGuardBelow(old *balancer.ClusterConfig, address string) bool {
	name, _, _ := strings.Cut(address, "/")
	names := append(widerNames(name), name)
	for i := range c.Clusters {
		for _, pattern := range c.Clusters[i].Hosts {
			host, _, _ := strings.Cut(pattern, "/")
			if below := name + strings.ToLower(pattern[len(host):]); slices.Contains(names, host) && strings.HasPrefix(below, address+"/") && c.losesGuardAt(old, below) {
				return true
			}
		}
	}
	return c.losesGuardAt(old, address)
}

// losesGuardAt reports whether the requests for a host and path get a cluster that may lack a guard of old.
func (c *Config) losesGuardAt(old *balancer.ClusterConfig, address string) bool {
	for _, pattern := range patternsFor(address) {
		hasPattern := func(cl balancer.ClusterConfig) bool {
			return slices.ContainsFunc(cl.Hosts, func(host string) bool { return strings.EqualFold(host, pattern) })
		}
		lacksGuard := func(next balancer.ClusterConfig) bool { return hasPattern(next) && !c.guardsAlike(old, &next) }
		if slices.ContainsFunc(c.Clusters, hasPattern) {
			return !hasPattern(*old) && slices.ContainsFunc(c.Clusters, lacksGuard)
		}
	}
	return false
}

// guardsAlike reports whether next surely keeps out all whom old does. Any other rule can be an exception to a guard, and the same
// rule can lead to another sub-domain.
func (c *Config) guardsAlike(old, next *balancer.ClusterConfig) bool {
	was, is := c.filters[old.Key], c.filters[next.Key]
	proofsIn := func(service string) []tenant.Rule {
		return slices.DeleteFunc(slices.Clone(c.identifyIn(service)), func(r tenant.Rule) bool { return !r.Proves() })
	}
	return len(balancer.LostKeys(old, next, was.Guards(), is.Guards())) == 0 && reflect.DeepEqual(was.Rules, is.Rules) &&
		!slices.ContainsFunc(was.Rules, func(r filter.Rule) bool { return r.Restricted }) &&
		slices.EqualFunc(proofsIn(old.Service), proofsIn(next.Service), func(a, b tenant.Rule) bool { return reflect.DeepEqual(a, b) })
}

// otherConditions describes those beside host and path; empty: there are none.
func otherConditions(m filter.Match) string {
	m.Path, m.Prefix, m.Regex, m.Headers, m.HeaderRegexes = "", "", "", maps.Clone(m.Headers), maps.Clone(m.HeaderRegexes)
	delete(m.Headers, "host")
	delete(m.HeaderRegexes, "host")
	return strings.TrimPrefix(m.String(), new(filter.Match).String())
}

func hostOfRule(r *filter.Rule) string {
	host, _, _ := strings.Cut(r.Match.Headers["host"], ":")
	return strings.TrimSuffix(strings.ToLower(value.ASCIIHost(host)), ".")
}

func (c *Config) identifyIn(service string) []tenant.Rule {
	if own, hasOwn := c.Tenants.Services[service]; hasOwn {
		return own
	}
	return c.Tenants.Identify
}

// checkLoginByHost warns of a guard for the Host, header or parameter that names one tenant. It cannot simply count for own hosts, because these can be
// meant to be public.
func (d *decoder) checkLoginByHost(c *Config, r *filter.Rule, service string) {
	if !r.IgnoresCase() || c.Tenants.Directory.Kind() == "none" {
		return
	}
	for _, identify := range c.identifyIn(service) {
		if m, header := &r.Match, strings.ToLower(identify.Header); m.Headers[header]+m.HeaderRegexes[header]+m.Query[identify.Query]+m.QueryRegexes[identify.Query] != "" {
			d.warn(d.at(r), "the rule guards only one way to name a tenant, which would be open in other capitals, and at any own host", "a rule for a plan that lists the tenant")
			return
		}
		g := nameGuard{host: hostOfRule(r)}
		if name := g.cutName(&identify); tenant.ValidName(name) {
			d.warn(d.at(r), "the rule guards only this Host, so a tenant "+name+" would be open at any own host", "a rule for a plan that lists the tenant, or a service for this host")
			return
		}
		if matchesSomeHost(r.Match.HeaderRegexes["host"], &identify) {
			d.warn(d.at(r), "the rule guards only some values of Host, so its tenants would be open at any own host", "a rule for a plan that lists the tenants, or a service for these hosts")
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
	} else if r.Header != "" {
		name = strings.ToLower(g.headers[strings.ToLower(r.Header)])
	} else if r.Query != "" {
		name = strings.ToLower(g.query[r.Query])
	}
	return name
}

// of returns the guards of a name.
func (all GuardedNames) of(name string) []nameGuard {
	return append(slices.DeleteFunc(slices.Clone(all[AnyName]), func(g nameGuard) bool { return !g.isFor(name) }), all[name]...)
}

// LostBy returns a service in which a rename leaves a guarded path without any guard; empty: there is none.
func (all GuardedNames) LostBy(old, next string) (service string) {
	remaining := all.of(next)
	for _, was := range all.of(old) {
		if isRule := was.isLostAt == nil; isRule && !slices.ContainsFunc(remaining, func(g nameGuard) bool { return was.isCoveredBy(g, next) }) ||
			!isRule && was.isLostAt(strings.Replace(was.host+was.path, "{tenant}", next, 1)) {
			return was.service
		}
	}
	return ""
}

func (g nameGuard) isCoveredBy(other nameGuard, name string) bool {
	hasPath := other.path == g.path || matcherOf(other.paths, g.path)(name)
	isAsWide := func(its, ours string) bool { return its == "" || its == ours }
	return other.isLostAt == nil && g.service == other.service && isAsWide(other.only, g.only) && isAsWide(other.host, g.host) && isAsWide(other.hostRegex, g.hostRegex) &&
		(!g.isFolder && hasPath || other.isFolder && (other.path == "" || strings.HasPrefix(g.path+"/", other.path+"/")))
}
