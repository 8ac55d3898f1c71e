package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/proxy/filter"
)

// This file finds the requests that lose a login, a refusal or allow_from, because only one host pattern applies.

// hostAccess is what keeps clients out of one host pattern.
type hostAccess struct {
	pattern  string
	at       *yaml.Node
	clusters []*clusterAt
	keys     map[string]*clusterAt  // of its clusters
	ofRules  map[string]*ruleGuards // by key
	named    map[string]bool        // the keys that its rules have or switch off
}

// ruleGuards finds the rules that keep clients out of a folder, or out of a part of it.
type ruleGuards struct {
	guards
	below map[string]*filter.Rule // by each folder above its path, in lower case
}

// checkHostAccess warns of each pattern that takes a part of a host from one that keeps clients out, and says nothing about this.
func (d *decoder) checkHostAccess(c *Config, clusters []clusterAt) {
	hosts, hasPaths := map[string]*hostAccess{}, false
	for i := range clusters {
		cl := &clusters[i]
		for j, pattern := range cl.Hosts {
			if hosts[pattern] == nil {
				hosts[pattern] = &hostAccess{pattern: pattern, at: d.at(&cl.Hosts[j])}
				hasPaths = hasPaths || strings.Contains(pattern, "/")
			}
			hosts[pattern].clusters = append(hosts[pattern].clusters, cl)
		}
	}
	if !hasPaths {
		return
	}
	byRules := map[*RuleAccess]*hostAccess{}
	guarded := map[[2]string][]*hostAccess{} // those with a path, by service and name
	for _, pattern := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[pattern]
		h.collect(c, byRules)
		if name, _, hasPath := strings.Cut(h.pattern, "/"); hasPath && len(h.keys)+len(h.ofRules) > 0 {
			key := [2]string{h.clusters[0].Service, name}
			guarded[key] = append(guarded[key], h)
		}
	}
	for _, h := range hosts {
		name, _, hasPath := strings.Cut(h.pattern, "/")
		if from := patternAbove(hosts, h.pattern); hasPath && from != nil {
			d.compareHosts(from, h, h.pattern[len(name):])
		}
		var same []*clusterAt                    // one comparison with these is enough
		for _, wider := range widerNames(name) { // the name counts before the path
			for _, from := range guarded[[2]string{h.clusters[0].Service, wider}] {
				folder := from.pattern[len(wider):]
				if !slices.Equal(from.clusters, h.clusters) && !slices.Equal(from.clusters, same) && hosts[name+folder] == nil && patternAbove(hosts, name+folder) == h {
					d.compareHosts(from, h, folder)
					same = from.clusters
				}
			}
		}
	}
}

// widerNames returns the wildcards that match a name, as requests try them.
func widerNames(name string) (list []string) {
	if name == "*" {
		return nil
	}
	for _, rest, ok := strings.Cut(strings.TrimPrefix(name, "*."), "."); ok; _, rest, ok = strings.Cut(rest, ".") {
		list = append(list, "*."+rest)
	}
	return append(list, "*")
}

// patternAbove returns the pattern that the requests of another one would get without it; nil: none.
func patternAbove(hosts map[string]*hostAccess, pattern string) *hostAccess {
	for _, other := range patternsFor(pattern)[1:] {
		if h := hosts[other]; h != nil {
			return h
		}
	}
	return nil
}

// patternsFor returns a pattern and all wider ones, as its requests try them.
func patternsFor(pattern string) (list []string) {
	name, _, _ := strings.Cut(pattern, "/")
	for _, other := range append([]string{name}, widerNames(name)...) {
		for folder := pattern[len(name):]; folder != ""; folder = folder[:strings.LastIndexByte(folder, '/')] {
			list = append(list, other+folder)
		}
		list = append(list, other)
	}
	return list
}

// compareHosts warns of what the requests for a folder lose by getting the pattern to in place of from.
func (d *decoder) compareHosts(from, to *hostAccess, folder string) {
	warn := func(key, owner string) {
		lacksIt := func(cl *clusterAt) bool {
			responds := !cl.HasDomain() || (cl.settings.Respond != nil || cl.settings.Redirect != nil) && len(cl.settings.Rules) == 0
			return !responds && !d.clusterMentions(cl, key) && !slices.Contains(from.clusters, cl)
		}
		if to.named[key] || !slices.ContainsFunc(to.clusters, lacksIt) {
			return
		}
		d.warn(to.at, fmt.Sprintf("%s takes the requests for %s from %s, so they do not get the %s of %s", quote(to.pattern), folder, quote(from.pattern), key, owner),
			fmt.Sprintf("%s beside these hosts too: with a value, or %s if that is meant", key, noValueOf(key)))
	}
	for _, key := range slices.Sorted(maps.Keys(from.keys)) {
		warn(key, from.keys[key].Key.String())
	}
	for _, key := range slices.Sorted(maps.Keys(from.ofRules)) {
		if r := from.ofRules[key].in(folder); r != nil && from.keys[key] == nil {
			warn(key, fmt.Sprintf("the rule at line %d column %d", d.at(r).Line, d.at(r).Column))
		}
	}
}

// noValueOf returns the value that switches one of the guardKeys off.
func noValueOf(key string) string {
	switch key {
	case "allow_from", "listeners":
		return "[]"
	case "credential":
		return "optional"
	}
	return "off"
}

// collect fills in the keys. A refusal of all requests is none of them, because other patterns are there to be its exceptions.
// byRules has a pattern for each list of rules that was seen.
func (h *hostAccess) collect(c *Config, byRules map[*RuleAccess]*hostAccess) {
	h.keys, h.ofRules, h.named = map[string]*clusterAt{}, map[string]*ruleGuards{}, map[string]bool{}
	for _, cl := range slices.Backward(h.clusters) {
		for _, key := range cl.guardKeys() {
			h.keys[key] = cl
		}
	}
	delete(h.keys, "respond")
	access := c.ruleAccess[h.clusters[0].Key] // all clusters of a host have the same rules
	if access == nil {
		return
	}
	if same := byRules[access]; same != nil {
		h.ofRules, h.named = same.ofRules, same.named
		return
	}
	byRules[access] = h
	for _, r := range access.order {
		for _, key := range [...]string{"credential", "basic_auth", "forward_auth", "respond"} {
			h.named[key] = h.named[key] || mentions(&r.Filters, key)
		}
		for _, key := range r.guardKeys {
			if key == "respond" && r.hasOnlyFolder() && r.Match.Folder() == "" {
				continue
			}
			if h.ofRules[key] == nil {
				h.ofRules[key] = &ruleGuards{guards{byPath: map[string][]*rulePaths{}}, map[string]*filter.Rule{}}
			}
			h.ofRules[key].add(r)
		}
	}
}

func (g *ruleGuards) add(r *rulePaths) {
	g.guards.add(r)
	for folder := strings.TrimPrefix(r.pathKey(), "="); folder != ""; folder = folder[:strings.LastIndexByte(folder, '/')] {
		g.below[folder] = r.Rule
	}
}

// in returns a rule that can match a path in a folder; nil: there is none.
func (g *ruleGuards) in(folder string) *filter.Rule {
	if r := g.below[strings.ToLower(folder)]; r != nil {
		return r
	}
	return g.overlapping(&rulePaths{Rule: &filter.Rule{Match: filter.Match{Prefix: folder}}})
}

// guardKeys returns all keys by which a cluster keeps clients out.
func (c *clusterAt) guardKeys() []string {
	keys := GuardKeys(&c.settings)
	if len(c.AllowFrom) > 0 {
		keys = append(keys, "allow_from")
	}
	if len(c.Listeners) > 0 {
		keys = append(keys, "listeners")
	}
	return keys
}

// clusterMentions reports whether a cluster has a value for one of the guardKeys, or switches it off.
func (d *decoder) clusterMentions(c *clusterAt, key string) bool {
	return slices.Contains(c.guardKeys(), key) || mentions(&c.settings, key) || slices.ContainsFunc(c.levels, func(b *block) bool {
		return key == "allow_from" && d.at(&b.Cluster.AllowFrom) != nil || key == "listeners" && d.at(&b.Cluster.Listeners) != nil
	})
}
